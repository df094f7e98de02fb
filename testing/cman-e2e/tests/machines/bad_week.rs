//! Follows the manual's page "While one of two nodes is dead" (`survivor.md`), and checks what a
//! web client notices.
//!
//! A pair runs nginx. n1 dies, and the administrator keeps working on n2 until n1 is replaced. Most
//! of that work must cause no *gap*, which is a time in which the client's requests fail.
//!
//! The *witness* is a log on shared storage that gives a pair its third vote. That storage, the
//! *store*, is an S3 bucket if MinIO is installed, and otherwise a directory.

use crate::handbook::{IS_LIKE_NEW, Reader, Step, by_section, is_in_witness_chapter, steps};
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

/// A third host in the network, which runs the bucket and the client.
const OUTSIDE: usize = 3;
const STORE_AWAY_FOR: Duration = Duration::from_secs(60);
/// How long the test waits after a step before it looks for a gap. If the step had cost n2 the vote
/// of the witness, the service would have stopped by then.
const AFTERMATH: Duration = Duration::from_secs(5);
/// The timeout for a failover. It is long because a node that dies soon after a join is fenced only
/// after `post_join_delay`.
const TAKEOVER_MAX: Duration = Duration::from_secs(240);

/// Where the witness keeps its log.
enum Store {
    Bucket {
        server: Option<Process>,
        /// The nodes reach the server through this proxy, which can make it unreachable.
        relay: Relay,
    },
    /// A directory that both nodes share.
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

    /// Returns the steps, or blocks of commands, of a page of the manual. The manual assumes a
    /// bucket, so for a directory they get another URL and no keys.
    fn steps(&self, page: &str) -> Result<Vec<Step>> {
        let mut steps = steps(page)?;
        if matches!(self, Self::Directory) {
            steps.retain(|step| !step.section.script.contains("witness keys"));
            for step in steps.iter_mut().filter(|step| step.section.script.contains("witness add"))
            {
                step.section.script = "cman witness add file:///mnt/shared/nas/pair".to_owned();
                step.shown.clear();
            }
        }
        Ok(steps)
    }

    /// Restarts the bucket with a new secret, and gives n2 the file with the new keys.
    fn revoke_keys(&mut self, machines: &mut Machines) -> Result<()> {
        if let Self::Bucket { server, .. } = self {
            *server = None;
            let lab = machines.lab_mut();
            *server = Some(servers::start_with_secret(lab, OUTSIDE, Kind::Minio, "new-secret")?.0);
        }
        hand_out_keys(machines, 2)
    }

    fn set_reachable(&self, machines: &Machines, is_reachable: bool) -> Result<()> {
        // The directory is reached through the link `nas`. If that points to itself, each access
        // fails.
        let (fault, target) =
            if is_reachable { (Fault::None, "disk") } else { (Fault::Away, "nas") };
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

/// The pair, its store and its client. The fields are dropped in this order.
struct PairWithStore {
    client: WebClient,
    store: Store,
    reader: Reader,
}

impl PairWithStore {
    /// Sets up the pair as in the manual's page on two nodes. Its service runs on n1.
    fn begin() -> Result<Self> {
        let mut machines = Machines::new(Lab::new(OUTSIDE)?, &from_environment(INSTALLED)?);
        machines.share_directory()?;
        set_up(&machines, &[1, 2])?;
        let store = Store::start(&mut machines)?;
        let client = WebClient::start(machines.lab_mut(), OUTSIDE, "10.77.0.50:80".parse()?)?;

        let mut reader = Reader::new(machines, 2);
        // The section "Try it" is about a power cut, which must come later here.
        let is_part_of_setup =
            |step: &&Step| is_in_witness_chapter(step) && step.section.title != "5. Try it";
        for step in store.steps("two-nodes")?.iter().filter(is_part_of_setup) {
            reader.follow(step)?;
        }
        client.gap_until("n1", TIMEOUT)?;
        Ok(Self { client, store, reader })
    }

    /// Follows each section of the page, and then checks that the replacement of n1 can take over.
    fn follow_manual(&mut self) -> Result<()> {
        // The page begins with a survivor that is drained, which means that it may run no service.
        self.reader.machines.run(1, "cman node drain n2")?;
        self.expect_no_gap("the drain", "n1")?;

        for (title, steps) in by_section(&self.store.steps("survivor")?) {
            let may_cause_gap = self.prepare(title)?;
            for step in steps {
                self.reader.follow(step)?;
            }
            if may_cause_gap {
                println!("{title}: a gap of {:.1?}", self.client.gap_until("n2", TAKEOVER_MAX)?);
            }
            self.expect_no_gap(title, "n2")?;
        }

        // The new n1 takes over, including the address 10.77.0.51 that the page has added.
        self.reader.machines.cut_power(2)?;
        println!("The failover: a gap of {:.1?}", self.client.gap_until("n1", TAKEOVER_MAX)?);
        self.reader.machines.repeat(1, "ip address | grep 10.77.0.51/", TIMEOUT)?;
        self.expect_no_gap("the failover", "n1")?;
        self.reader.machines.ensure_no_reset()
    }

    /// Tests `cman reset`. That is done here because no other test has a machine with watchdog
    /// fencing, a witness and running services.
    fn reset(&self) -> Result<()> {
        let machines = &self.reader.machines;
        machines.run(1, "systemctl enable nginx cman-key-rotation.timer && cman --yes reset")?;
        // Nothing of the cluster is left, and nginx runs only after it has been unblocked.
        machines.run(1, IS_LIKE_NEW)?;
        machines.run(1, "! pidof nginx && ! ip address | grep 10.77.0.5")?;
        machines.run(1, "! systemctl is-enabled cman-key-rotation.timer")?;
        machines.run(1, "systemctl start nginx && ! pidof nginx")?;
        machines
            .run(1, "cman --yes service unblock && systemctl start nginx && pidof nginx")
            .map(drop)
    }

    /// Causes the situation that a section of the page is about. Returns whether the client may see
    /// a gap during that section.
    fn prepare(&mut self, title: &str) -> Result<bool> {
        let machines = &mut self.reader.machines;
        match title {
            "Resume a drained survivor" => {
                machines.cut_power(1)?;
                machines.repeat(2, "cman log | grep 'n1 was fenced'", TAKEOVER_MAX)?;
                Ok(true)
            }
            "Stop and start a service" => Ok(true),
            "Change the keys of the bucket" => {
                self.store.revoke_keys(machines)?;
                Ok(false)
            }
            "Boot the survivor" => {
                self.lose_store()?;
                self.reader.machines.shut_down(2)?;
                self.reader.machines.boot(&[2])?;
                Ok(true)
            }
            "Replace the dead machine" => {
                machines.renew(1)?;
                set_up(machines, &[1])?;
                Ok(false)
            }
            _ => Ok(false),
        }
    }

    /// Makes the store unreachable for a minute, in which n2 must keep serving.
    fn lose_store(&self) -> Result<()> {
        let machines = &self.reader.machines;
        machines.repeat(2, "cman witness status", TIMEOUT)?;
        self.store.set_reachable(machines, false)?;
        sleep(STORE_AWAY_FOR);
        machines.run(2, "! cman witness status")?;
        self.store.set_reachable(machines, true)?;
        machines.repeat(2, "cman witness status", TIMEOUT)?;
        self.expect_no_gap("the minute without the store", "n2")
    }

    /// Checks that no request has failed since the last check, and that `server` answers. `step`
    /// names what has happened, for the error message.
    fn expect_no_gap(&self, step: &str, server: &str) -> Result<()> {
        sleep(AFTERMATH);
        let gap =
            self.client.gap_until(server, TIMEOUT).with_context(|| format!("after {step:?}"))?;
        ensure!(gap.is_zero(), "the client saw a gap of {gap:.1?} at {step:?}");
        Ok(())
    }
}

#[test]
#[ignore = "takes minutes"]
fn a_client_sees_only_the_death_the_stop_the_boot_and_the_failover() -> Result<()> {
    let mut pair = PairWithStore::begin()?;
    let watch = OverlapWatch::start(&pair.reader.machines, &[1, 2]);
    let result = pair.follow_manual().and_then(|()| pair.reset());
    let result = watch.ensure_none(["nginx"]).and(result);
    let report = |machine| {
        let script = "cman status; journalctl --boot --lines 60 --unit 'cman*'";
        pair.reader.machines.diagnose(machine, script)
    };
    result.with_context(|| [1, 2].map(report).concat())
}
