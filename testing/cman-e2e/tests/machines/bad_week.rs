//! The week in which one of two nodes is dead, by the manual, and as a client sees it.

use crate::handbook::{IS_RESET, Reader, Step, by_section, is_of_witness, steps};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    lab::Lab,
    machines::{
        INSTALLED, Machines, from_environment, overlaps::OverlapWatch, watchdog::FAKE_WATCHDOG,
        web_client::WebClient,
    },
    timeout::TIMEOUT,
    witness::{
        Kind, Process,
        relay::{Fault, Relay},
        servers,
    },
};
use std::{process::Command, thread::sleep, time::Duration};

/// The place of the bucket and of the client.
const OUTSIDE: usize = 3;
const STORE_AWAY_FOR: Duration = Duration::from_secs(60);
/// A step that ends the vote of the witness stops the service within this time.
const AFTERMATH: Duration = Duration::from_secs(5);
/// A death soon after a join makes the takeover wait for `post_join_delay`.
const TAKEOVER_MAX: Duration = Duration::from_secs(240);

/// Where the witness keeps its log.
enum Store {
    Bucket {
        server: Option<Process>,
        relay: Relay,
    },
    /// Without MinIO.
    Directory,
}

impl Store {
    fn start(machines: &mut Machines) -> Result<Self> {
        if Command::new("minio").arg("--version").output().is_err() {
            machines.run(1, "cd /mnt/shared && mkdir disk && ln -s disk nas")?;
            return Ok(Self::Directory);
        }
        let lab = machines.lab_mut();
        let server = Some(servers::start(lab, OUTSIDE, Kind::Minio)?.0);
        let relay = Relay::start(lab, OUTSIDE)?;
        hand_out_keys(machines, 1)?;
        Ok(Self::Bucket { server, relay })
    }

    /// The steps of a page. A directory has another URL, and no keys.
    fn steps(&self, page: &str) -> Result<Vec<Step>> {
        let mut steps = steps(page)?;
        if matches!(self, Self::Directory) {
            steps.retain(|step| !step.section.script.contains("witness keys"));
            for step in steps.iter_mut().filter(|it| it.section.script.contains("witness add")) {
                step.section.script = "cman witness add file:///mnt/shared/nas/pair".to_owned();
                step.shown.clear();
            }
        }
        Ok(steps)
    }

    fn revoke_keys(&mut self, machines: &mut Machines) -> Result<()> {
        if let Self::Bucket { server, .. } = self {
            *server = None;
            let lab = machines.lab_mut();
            *server = Some(servers::start_with_secret(lab, OUTSIDE, Kind::Minio, "new-secret")?.0);
        }
        hand_out_keys(machines, 2)
    }

    fn set_away(&self, machines: &Machines, is_away: bool) -> Result<()> {
        // A link to itself makes each request fail.
        let (fault, target) = if is_away { (Fault::Away, "nas") } else { (Fault::None, "disk") };
        match self {
            Self::Bucket { relay, .. } => relay.set(fault),
            Self::Directory => drop(machines.run(2, &format!("ln -sfT {target} /mnt/shared/nas"))?),
        }
        Ok(())
    }
}

fn hand_out_keys(machines: &mut Machines, machine: usize) -> Result<()> {
    let keys = machines.lab_mut().directory().join("keys.txt");
    machines.copy(machine, &keys, "root")
}

/// Boots new machines with what the manual requires. Each web server answers with its name.
fn set_up(machines: &Machines, new: &[usize]) -> Result<()> {
    machines.boot(new)?;
    let script = format!(
        "{FAKE_WATCHDOG}
        echo f /dev/watchdog >/etc/tmpfiles.d/fake.conf
        echo {} nas >>/etc/hosts
        systemctl disable --now nginx
        hostname >/var/www/html/index.html",
        Lab::address(OUTSIDE)
    );
    machines.run_on(new, &script).map(drop)
}

/// Dropped in the order of the fields.
struct Week {
    client: WebClient,
    store: Store,
    reader: Reader,
}

impl Week {
    /// A pair whose service runs on n1.
    fn begin() -> Result<Self> {
        let mut machines = Machines::new(Lab::new(OUTSIDE)?, &from_environment(INSTALLED)?);
        machines.share_directory()?;
        set_up(&machines, &[1, 2])?;
        let store = Store::start(&mut machines)?;
        let client = WebClient::start(machines.lab_mut(), OUTSIDE, "10.77.0.50:80".parse()?)?;
        let mut reader = Reader::new(machines, 2);
        let is_set_up = |step: &&Step| is_of_witness(step) && step.section.title != "5. Try it";
        store.steps("two-nodes")?.iter().filter(is_set_up).try_for_each(|it| reader.follow(it))?;
        client.gap_until("n1", TIMEOUT)?;
        Ok(Self { client, store, reader })
    }

    fn run(&mut self) -> Result<()> {
        self.reader.machines.run(1, "cman node drain n2")?;
        self.expect_no_gap("the drain", "n1")?;
        for (title, steps) in by_section(&self.store.steps("survivor")?) {
            let interrupts = self.prepare(title)?;
            steps.iter().try_for_each(|step| self.reader.follow(step))?;
            if interrupts {
                println!("{title}: a gap of {:.1?}", self.client.gap_until("n2", TAKEOVER_MAX)?);
            }
            self.expect_no_gap(title, "n2")?;
        }
        self.reader.machines.cut_power(2)?;
        println!("The failover: a gap of {:.1?}", self.client.gap_until("n1", TAKEOVER_MAX)?);
        self.reader.machines.repeat(1, "ip address | grep 10.77.0.51/", TIMEOUT)?;
        self.expect_no_gap("the failover", "n1")?;
        self.reader.machines.ensure_no_reset()
    }

    /// No other test has a machine with a guard, a witness and running services to reset.
    fn reset(&self) -> Result<()> {
        let machines = &self.reader.machines;
        machines.run(1, "systemctl enable nginx cman-key-rotation.timer && cman --yes reset")?;
        machines.run(1, IS_RESET)?;
        machines.run(1, "! pidof nginx && ! ip address | grep 10.77.0.5")?;
        machines.run(1, "! systemctl is-enabled nginx cman-key-rotation.timer")?;
        machines.run(1, "systemctl start nginx && pidof nginx").map(drop)
    }

    /// Makes the situation in which a section is read. Returns whether the client may see a gap.
    fn prepare(&mut self, title: &str) -> Result<bool> {
        let machines = &mut self.reader.machines;
        match title {
            "Resume a drained survivor" => {
                machines.cut_power(1)?;
                machines.repeat(2, "cman log | grep 'n1 was fenced'", TAKEOVER_MAX).map(|()| true)
            }
            "Stop and start a service" => Ok(true),
            "Change the keys of the bucket" => self.store.revoke_keys(machines).map(|()| false),
            "Boot the survivor" => {
                self.lose_store()?;
                self.reader.machines.shut_down(2)?;
                self.reader.machines.boot(&[2]).map(|()| true)
            }
            "Replace the dead machine" => {
                machines.renew(1)?;
                set_up(machines, &[1]).map(|()| false)
            }
            _ => Ok(false),
        }
    }

    fn lose_store(&self) -> Result<()> {
        let machines = &self.reader.machines;
        machines.repeat(2, "cman witness status", TIMEOUT)?;
        self.store.set_away(machines, true)?;
        sleep(STORE_AWAY_FOR);
        machines.run(2, "! cman witness status")?;
        self.store.set_away(machines, false)?;
        machines.repeat(2, "cman witness status", TIMEOUT)?;
        self.expect_no_gap("the minute without the store", "n2")
    }

    fn expect_no_gap(&self, step: &str, server: &str) -> Result<()> {
        sleep(AFTERMATH);
        let gap =
            self.client.gap_until(server, TIMEOUT).with_context(|| format!("after {step:?}"))?;
        ensure!(gap.is_zero(), "the client saw a gap of {gap:.1?} at {step:?}");
        Ok(())
    }
}

#[test]
fn a_client_sees_only_the_death_the_stop_the_boot_and_the_failover() -> Result<()> {
    let mut week = Week::begin()?;
    let watch = OverlapWatch::start(&week.reader.machines, &[1, 2]);
    let result = week.run().and_then(|()| week.reset());
    let result = watch.ensure_none(["nginx"]).and(result);
    let report = |machine| {
        let script = "cman status; journalctl --boot --lines 60 --unit 'cman*'";
        week.reader.machines.diagnose(machine, script)
    };
    result.with_context(|| [1, 2].map(report).concat())
}
