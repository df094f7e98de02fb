//! Three guests on one network, and what every scenario does with them.

use super::{
    agent::Finished,
    guest::{Guest, Report, text},
    image::Image,
    patience::Patience,
    power::Power,
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    command::run_with_input,
    lab::Lab,
    page::{Place, Section},
};
use rustix::process::{Pid, Signal, kill_process};
use std::time::{Duration, Instant};

/// How many guests there are.
pub(super) const GUESTS: usize = 3;

/// All guests, by number.
pub(super) const ALL: [usize; GUESTS] = [1, 2, 3];

/// The guests of a cluster of two.
pub(super) const PAIR: [usize; 2] = [1, 2];

/// The time for a guest to boot while others do the same.
const BOOT_MAX: Duration = Duration::from_secs(900);

/// The time for a usual command.
pub(super) const COMMAND_MAX: Duration = Duration::from_secs(150);

/// Goes before the commands of a guide. The reader answers each question with yes, and waits longer
/// for a new service: on emulated processors, adding PostgreSQL can take longer than the default
/// limit of two minutes.
pub(super) const PATIENT_READER: &str = r#"cman() {
    case "$*" in "service add "*) set -- "$@" --timeout 5m ;; esac
    command cman --yes "$@"
}"#;

/// What explains a failure.
const STATE: &str = "set +e
    cman_tool status; cman_tool nodes --fence; dlm_tool status; dlm_tool ls; \
    systemctl --failed; journalctl --no-pager -b | grep -v qemu-ga | tail -n 60; \
    dmesg | tail -n 20; true";

/// How often a condition is checked.
const LOOK: Duration = Duration::from_millis(200);

/// How long the others waited for their locks, without the time of the fence device.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waited {
    /// From the failure until the guest was to be fenced: the part of the cluster manager.
    pub(super) detection: Duration,
    /// From its end until all others wrote again: the part of the lock manager and the file system.
    pub(super) recovery: Duration,
}

impl Waited {
    pub(super) fn total(self) -> Duration {
        self.detection + self.recovery
    }
}

/// The guests with their network. They end when it is dropped.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    pub(super) power: Power,
    /// How long the others waited after a guest was killed, if that was measured.
    pub(super) resumed: Option<Waited>,
    /// Whether the programs are optimized, so that their times count.
    pub(super) is_optimized: bool,
    /// The guests that a page means by "every machine".
    pub(super) members: &'static [usize],
    guests: Vec<Guest>,
    /// What the last block of a page has printed.
    printed: String,
    image: Image,
    interrupt: &'a Interrupt,
    /// Last, because it removes the namespaces and the files that the guests use.
    pub(super) lab: Lab,
}

impl<'a> Cluster<'a> {
    /// Makes the guests without starting them.
    pub(super) fn new(
        lab: Lab,
        image: Image,
        interrupt: &'a Interrupt,
        is_optimized: bool,
    ) -> Result<Self> {
        let power = Power::default();
        let guest = |number| Guest::new(number, &lab, &image, &power);
        let guests = ALL.into_iter().map(guest).collect::<Result<_>>()?;
        let (members, printed) = (&ALL, String::new());
        Ok(Self {
            power,
            resumed: None,
            is_optimized,
            members,
            guests,
            printed,
            image,
            interrupt,
            lab,
        })
    }

    pub(super) fn guest(&mut self, number: usize) -> Result<&mut Guest> {
        self.guests.get_mut(number - 1).with_context(|| format!("no guest {number}"))
    }

    /// Starts these guests and waits until they accept commands.
    pub(super) fn boot(&mut self, numbers: &[usize]) -> Result<()> {
        for &number in numbers {
            let guest = self.guests.get_mut(number - 1).context("no such guest")?;
            guest.start(&self.lab, &self.image)?;
        }
        for &number in numbers {
            self.wait("a guest boots", BOOT_MAX, |c| c.guest(number)?.up())?;
        }
        Ok(())
    }

    /// Boots the members that are off.
    pub(super) fn boot_missing(&mut self) -> Result<()> {
        let off = self.members.iter().copied().filter(|guest| self.power.process(*guest).is_none());
        self.boot(&off.collect::<Vec<_>>())
    }

    /// Replaces a guest that is off by a bare one with the same name and address.
    pub(super) fn renew(&self, number: usize) -> Result<()> {
        self.guests.get(number - 1).context("no such guest")?.renew_disks(&self.image)
    }

    /// Runs a script on these guests at the same time. Returns their outputs.
    pub(super) fn run_for(
        &mut self,
        numbers: &[usize],
        script: &str,
        limit: Duration,
    ) -> Result<Vec<String>> {
        self.interrupt.check()?;
        let mut running = Vec::new();
        for &number in numbers {
            running.push((number, self.guest(number)?.agent()?.start(script)?));
        }
        let mut patience = Patience::new(limit, &self.power);
        let mut outputs = Vec::new();
        for (number, command) in running {
            let short = script.trim().lines().next().unwrap_or_default();
            let Finished { status, output } = loop {
                if let Some(finished) = self.guest(number)?.agent()?.result(command)? {
                    break finished;
                }
                let is_late = patience.has_ended(&self.power);
                ensure!(!is_late, "n{number} still runs `{short}` after {limit:?}");
                self.interrupt.wait(LOOK);
                self.interrupt.check()?;
            };
            ensure!(status == 0, "n{number}: `{short}`: exit status {status}: {}", output.trim());
            outputs.push(output);
        }
        Ok(outputs)
    }

    /// The same with the usual limit.
    pub(super) fn run(&mut self, numbers: &[usize], script: &str) -> Result<Vec<String>> {
        self.run_for(numbers, script, COMMAND_MAX)
    }

    /// Runs a script on one guest.
    pub(super) fn run_on(&mut self, number: usize, script: &str) -> Result<String> {
        Ok(self.run(&[number], script)?.concat())
    }

    /// Runs the commands of a section of a page where it says.
    pub(super) fn follow(&mut self, section: &Section) -> Result<()> {
        let one;
        let numbers = match section.place {
            Place::Every => self.members,
            Place::One(number) => {
                one = [number];
                &one[..]
            }
        };
        let script = section.typed(&self.printed);
        let printed = self.run_for(numbers, &script, 2 * COMMAND_MAX);
        let printed = printed.with_context(|| format!("the commands of \"{}\"", section.title))?;
        cman_e2e::page::remember(&mut self.printed, printed.concat());
        Ok(())
    }

    /// Waits for a condition. After the limit, the error names it.
    pub(super) fn wait(
        &mut self,
        what: &str,
        limit: Duration,
        mut condition: impl FnMut(&mut Self) -> Result<bool>,
    ) -> Result<()> {
        let mut patience = Patience::new(limit, &self.power);
        while !condition(self)? {
            if patience.has_ended(&self.power) {
                bail!("gave up after {} s waiting until {what}", limit.as_secs());
            }
            self.interrupt.wait(LOOK);
            self.interrupt.check()?;
        }
        Ok(())
    }

    /// Repeats a command on these guests until it succeeds.
    pub(super) fn wait_for(&mut self, numbers: &[usize], command: &str) -> Result<()> {
        let script = format!("until {command}; do sleep 1; done >/dev/null 2>&1");
        self.run(numbers, &script).map(drop)
    }

    /// Replaces the nftables rules on the bridges that connect a guest with the networks.
    pub(super) fn set_filter(&self, number: usize, rules: &str) -> Result<()> {
        let script = format!(
            "table bridge guest
            delete table bridge guest
            table bridge guest {{
                chain faults {{ type filter hook forward priority 0; {rules} }}
            }}\n"
        );
        let namespace = self.lab.namespace(number);
        run_with_input("ip", &["netns", "exec", &namespace, "nft", "-f", "-"], &script).map(drop)
    }

    /// Fails if a guest was to be switched off after this time.
    pub(super) fn ensure_nobody_fenced(&self, since: Instant) -> Result<()> {
        let requests: Vec<_> =
            ALL.iter().flat_map(|&guest| self.power.requests(guest, since)).collect();
        ensure!(requests.is_empty(), "guests were fenced without need: {requests:?}");
        Ok(())
    }

    /// Waits for a fixed time, for tests that nothing happens.
    pub(super) fn pass(&self, time: Duration) -> Result<()> {
        self.interrupt.wait(time);
        self.interrupt.check()
    }

    /// Sends a signal to the process of a guest: `STOP` pauses it, `CONT` resumes it.
    pub(super) fn signal(&self, number: usize, signal: Signal) -> Result<()> {
        let process = self.power.process(number).and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(kill_process(process.context("the guest does not run")?, signal)?)
    }

    /// The numbers that a guest reported after this time.
    pub(super) fn reports(&mut self, number: usize, after: Instant) -> Result<Vec<Report>> {
        let reports = self.guest(number)?.reports();
        Ok(reports.iter().filter(|report| report.at > after).copied().collect())
    }

    /// Waits until one of these guests reports a number, and returns that guest.
    pub(super) fn writer(&mut self, numbers: &[usize], after: Instant) -> Result<usize> {
        let mut writer = None;
        self.wait("the service writes", 2 * COMMAND_MAX, |cluster| {
            for &number in numbers {
                if writer.is_none() && !cluster.reports(number, after)?.is_empty() {
                    writer = Some(number);
                }
            }
            Ok(writer.is_some())
        })?;
        writer.context("no guest writes")
    }

    /// The longest time between two reports of a guest after this time.
    pub(super) fn longest_gap(
        &mut self,
        number: usize,
        after: Instant,
    ) -> Result<Option<Duration>> {
        let times = self.reports(number, after)?.into_iter().map(|report| report.at);
        Ok(times.clone().zip(times.skip(1)).map(|(one, next)| next - one).max())
    }

    /// Prints the state of all guests that answer.
    pub(super) fn print_members(&mut self) {
        self.print_state(&ALL, STATE);
    }

    /// Prints the output of a script on those of these guests that answer.
    pub(super) fn print_state(&mut self, numbers: &[usize], script: &str) {
        for &number in numbers {
            if self.power.process(number).is_none() {
                println!("n{number} is off");
                continue;
            }
            match self.run_on(number, script) {
                Ok(state) => println!("n{number}:\n{state}"),
                Err(why) => println!("n{number}: {why:#}"),
            }
        }
    }

    /// How to work with the guests by hand.
    pub(super) fn advice(&self) -> Result<String> {
        let (namespace, key) = (self.lab.namespace(1), text(&self.image.key)?);
        let options =
            format!("-i {key} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null");
        let address = Lab::address(1);
        Ok(format!("n1: ip netns exec {namespace} ssh {options} root@{address}"))
    }
}
