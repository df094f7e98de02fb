//! The virtual machines of a test, and the operations that all scenarios use on them.
//!
//! The machines are called *guests*, and have the numbers 1 to 3 and the names n1 to n3. Each runs
//! in its own network namespace of the *lab*, which connects them and can inject network faults. A
//! guest that runs a workload *reports* each number that it has written to the host, so the times
//! of the reports show when a guest was able to write.

use super::guides::PATIENT_READER;
use super::{
    agent::Finished,
    guest::{Guest, NETWORKS, Report, text},
    image::Image,
    patience::Patience,
    power::Power,
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    command::run_with_input,
    lab::{Lab, Network},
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

/// Returns the other guest of a cluster of two.
pub(super) const fn partner_of(guest: usize) -> usize {
    if guest == 1 { 2 } else { 1 }
}

/// The timeout for a boot, which is slow if several guests boot at once.
const BOOT_MAX: Duration = Duration::from_secs(900);

/// The default timeout for a command or a condition.
pub(super) const COMMAND_MAX: Duration = Duration::from_secs(150);

/// Prints the state and the logs of a guest with GFS2, after a scenario has failed.
const DIAGNOSTICS: &str = "set +e
    cman_tool status; cman_tool nodes --fence; dlm_tool status; dlm_tool ls; \
    systemctl --failed; journalctl --no-pager -b | grep -v qemu-ga | tail -n 60; \
    dmesg | tail -n 20; true";

/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long the survivors waited for their locks after a guest had failed. The time that the fence
/// device took is left out.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecoveryTimes {
    /// From the failure until the request to fence the guest. The cluster manager determines this.
    pub(super) detection: Duration,
    /// From when the guest was off until all survivors wrote again. The lock manager and the file
    /// system determine this.
    pub(super) recovery: Duration,
}

impl RecoveryTimes {
    pub(super) fn total(self) -> Duration {
        self.detection + self.recovery
    }
}

/// The guests with their network. They end when it is dropped.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    pub(super) power: Power,
    /// The times of the last recovery from a killed guest, for the comparison with corosync.
    pub(super) last_recovery: Option<RecoveryTimes>,
    /// Whether cman was built with optimization, so that measured times are meaningful.
    pub(super) is_optimized: bool,
    /// The guests that a guide means by "every machine".
    pub(super) members: &'static [usize],
    guests: Vec<Guest>,
    /// The last output of a guide's commands that contained invitations to join the cluster. Later
    /// commands of the guide need them.
    invitations: String,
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
        Ok(Self {
            power,
            last_recovery: None,
            is_optimized,
            members: &ALL,
            guests,
            invitations: String::new(),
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
            self.switch_on(number)?;
        }
        for &number in numbers {
            self.wait("a guest boots", BOOT_MAX, |cluster| cluster.guest(number)?.has_booted())?;
        }
        Ok(())
    }

    /// Starts a guest, without waiting for it.
    pub(super) fn switch_on(&mut self, number: usize) -> Result<()> {
        let guest = self.guests.get_mut(number - 1).context("no such guest")?;
        guest.start(&self.lab, &self.image)
    }

    /// Whether the QEMU of a guest is running. It ends when the guest is reset, too.
    pub(super) fn is_on(&self, number: usize) -> bool {
        self.power.process(number).is_some()
    }

    /// Starts the commands of a guide that make the watchdog reset a guest, waits for the reset,
    /// and boots the guest again.
    pub(super) fn let_watchdog_fire(&mut self, section: &Section) -> Result<()> {
        let Place::One(number) = section.place else { bail!("one guest is tested at a time") };
        self.guest(number)?.agent()?.start(&format!("{PATIENT_READER}\n{}", section.typed("")))?;
        self.wait("the watchdog fires", COMMAND_MAX, |cluster| Ok(!cluster.is_on(number)))?;
        self.boot(&[number])?;
        self.wait_for(&[number], "cman wait --quorum --timeout 5")
    }

    /// Boots the members that are off.
    pub(super) fn boot_missing(&mut self) -> Result<()> {
        let off = self.members.iter().copied().filter(|guest| !self.is_on(*guest));
        self.boot(&off.collect::<Vec<_>>())
    }

    /// Replaces a guest that is off by a bare one with the same name and address.
    pub(super) fn renew(&self, number: usize) -> Result<()> {
        self.guests.get(number - 1).context("no such guest")?.renew_disks(&self.image)
    }

    /// Runs a script on these guests at the same time, and returns their outputs. Fails if it exits
    /// with an error on any of them, or exceeds `limit`.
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
            let first_line = script.trim().lines().next().unwrap_or_default();
            let Finished { status, output } = loop {
                if let Some(finished) = self.guest(number)?.agent()?.result(command)? {
                    break finished;
                }
                let is_late = patience.has_ended(&self.power);
                ensure!(!is_late, "n{number} still runs `{first_line}` after {limit:?}");
                self.interrupt.wait(POLL_INTERVAL);
                self.interrupt.check()?;
            };
            ensure!(
                status == 0,
                "n{number}: `{first_line}`: exit status {status}: {}",
                output.trim()
            );
            outputs.push(output);
        }
        Ok(outputs)
    }

    /// Like [`Self::run_for`], with the default timeout.
    pub(super) fn run(&mut self, numbers: &[usize], script: &str) -> Result<Vec<String>> {
        self.run_for(numbers, script, COMMAND_MAX)
    }

    /// Runs a script on one guest.
    pub(super) fn run_on(&mut self, number: usize, script: &str) -> Result<String> {
        Ok(self.run(&[number], script)?.concat())
    }

    /// Runs a block of commands from a guide, on the guests for which it is meant.
    pub(super) fn follow(&mut self, section: &Section) -> Result<()> {
        let numbers = match section.place {
            Place::Every => self.members,
            Place::One(number) => &[number],
        };
        let script = section.typed(&self.invitations);
        let outputs = self.run_for(numbers, &script, 2 * COMMAND_MAX);
        let outputs = outputs.with_context(|| format!("the commands of \"{}\"", section.title))?;
        cman_e2e::page::remember(&mut self.invitations, outputs.concat());
        Ok(())
    }

    /// Polls until `condition` holds. `what` describes it in the error after a timeout.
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
            self.interrupt.wait(POLL_INTERVAL);
            self.interrupt.check()?;
        }
        Ok(())
    }

    /// Repeats a command on these guests until it succeeds.
    pub(super) fn wait_for(&mut self, numbers: &[usize], command: &str) -> Result<()> {
        let script = format!("until {command}; do sleep 1; done >/dev/null 2>&1");
        self.run(numbers, &script).map(drop)
    }

    /// Splits all networks, so that each guest reaches only those of its own group.
    pub(super) fn partition(&mut self, groups: &[&[usize]]) -> Result<()> {
        for network in Network::all(NETWORKS) {
            self.lab.change_on(network, |faults| faults.partition(groups))?;
        }
        Ok(())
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

    /// Fails if there has been a request to fence any guest since this time.
    pub(super) fn ensure_nobody_fenced(&self, since: Instant) -> Result<()> {
        let requests: Vec<_> =
            ALL.iter().flat_map(|&guest| self.power.requests(guest, since)).collect();
        ensure!(requests.is_empty(), "guests were fenced without need: {requests:?}");
        Ok(())
    }

    /// Waits for a fixed time. Fails if the user presses Ctrl-C.
    pub(super) fn sleep(&self, time: Duration) -> Result<()> {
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
    pub(super) fn wait_for_writer(&mut self, numbers: &[usize], after: Instant) -> Result<usize> {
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
        self.print_state(&ALL, DIAGNOSTICS);
    }

    /// Prints the output of a script on those of these guests that answer.
    pub(super) fn print_state(&mut self, numbers: &[usize], script: &str) {
        for &number in numbers {
            if !self.is_on(number) {
                println!("n{number} is off");
                continue;
            }
            match self.run_on(number, script) {
                Ok(state) => println!("n{number}:\n{state}"),
                Err(why) => println!("n{number}: {why:#}"),
            }
        }
    }

    /// Returns the command with which the user can log in to n1.
    pub(super) fn login_command(&self) -> Result<String> {
        let namespace = self.lab.namespace(1);
        let key = text(&self.image.key)?;
        let options =
            format!("-i {key} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null");
        let address = Lab::address(1);
        Ok(format!("n1: ip netns exec {namespace} ssh {options} root@{address}"))
    }
}
