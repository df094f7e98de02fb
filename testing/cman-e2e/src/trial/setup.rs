//! Sets up the cluster of a trial, by running the commands that the guide for PostgreSQL prints.
//!
//! The guide's example names, disk and address are replaced by those of the [`Settings`]. Its step
//! for the hypervisor is replaced by the user's own commands for fencing.
//!
//! [`Settings`]: super::Settings

use super::{
    inspection::{OWN_NAME, own_address_towards},
    observer::JOB_LOCK,
    servers::{Servers, WAIT_MAX},
    testbed::{DEFAULT_TOLERANCE, Operation, WITNESS_PARTITION},
};
use crate::{
    machines::debian::Debian,
    page::{self, Place, Section},
};
use anyhow::{Context, Result, ensure};
use std::{fs::File, path::Path, time::Duration};

const GUIDE: &str = "docs/manual/postgresql.md";

/// Goes before each block of the guide. It answers all questions with yes, and gives a slow machine
/// more time for the commands that wait.
const CONSENT: &str = r#"apt() { command apt --yes "$@"; }
cman() {
    case "$1 $2" in "join "* | "fence watchdog" | "service add" | "service move")
        set -- "$@" --timeout 8m
    esac
    command cman --yes "$@"
}"#;

/// Stops what an earlier trial has left running. The database stops first, so that nothing is
/// fenced.
const STOP_EARLIER_TRIAL: &str = "test -e /etc/cluster/cluster.conf || exit 0
systemctl disable --now trial-job || true
cman --yes service stop db || true";
const REMOVE_EARLIER_TRIAL: &str = "test -e /etc/cluster/cluster.conf || exit 0
systemctl stop cman cman-guard
dpkg --purge cmand || test -d /var/lib/cman
rm -rf /etc/cluster /var/lib/cman/*";

/// Follows the guide on the machines of a trial.
pub(super) struct Setup<'a> {
    servers: Servers<'a>,
    debian: Debian,
    guide: Vec<Section>,
}

impl<'a> Setup<'a> {
    pub(super) fn new(servers: Servers<'a>, debian: Debian) -> Result<Self> {
        Ok(Self { servers, debian, guide: page::read(GUIDE)? })
    }

    /// Takes the machines to a running database. Returns the time that cman promises for a
    /// takeover.
    pub(super) fn run(&self, package: &Path) -> Result<Duration> {
        let servers = self.servers;
        let settings = servers.settings();
        self.erase()?;

        servers.on_all(|machine| upload(servers, machine, package))?;
        self.follow("Install cman")?;
        servers.on_all(|machine| {
            servers.run_long(machine, "command -v nft || apt-get install --yes nftables")?;
            servers.testbed.after_installation(machine)
        })?;
        if settings.watchdog.is_some() && servers.testbed.has_own_kernels() {
            self.follow("Load the watchdog driver")?;
        }
        if settings.partitions_disk() {
            self.follow("Partition the disk")?;
        }

        self.create_cluster()?;
        let takeover = self.add_fencing()?;

        self.follow("Install PostgreSQL")?;
        self.trust_client()?;
        self.follow("Copy the data")?;
        servers.run(1, &format!("e2label {} {OWN_NAME}", settings.database_device()))?;
        self.follow("Add the service")?;
        self.follow("Test each node")?;
        servers.on_all(|machine| servers.run_long(machine, &job_unit(takeover)))?;
        Ok(takeover)
    }

    /// Removes the cluster and the data of an earlier trial. The inspection has found no others.
    fn erase(&self) -> Result<()> {
        let servers = self.servers;
        let settings = servers.settings();
        // Whoever presses Ctrl-C now may have noticed a mistake, so it counts before each step.
        for script in [STOP_EARLIER_TRIAL, REMOVE_EARLIER_TRIAL] {
            servers.interrupt.check()?;
            servers.on_all(|machine| servers.run_long(machine, script))?;
        }

        servers.interrupt.check()?;
        let disk = &settings.disk;
        if settings.partitions_disk() {
            let partitions =
                format!("$(lsblk --noheadings --list --paths --output NAME {disk} | tac)");
            servers.run(1, &format!("wipefs --all --force --quiet {partitions}"))?;
        } else {
            // The label marks the disk as the trial's, in case the set-up is interrupted.
            servers.run_long(1, &format!("mkfs.ext4 -qF -L {OWN_NAME} {disk} 8M"))?;
        }
        if let Some(witness) = settings.witness_disk() {
            servers.interrupt.check()?;
            servers.run(1, &format!("dd if=/dev/zero of={witness} bs=1M count=1 oflag=direct"))?;
        }
        Ok(())
    }

    fn create_cluster(&self) -> Result<()> {
        let servers = self.servers;
        let settings = servers.settings();
        let [init, join, add_witness] = self.blocks("Create the cluster")?;

        let names = format!("{OWN_NAME} {}", settings.names.join(" "));
        let invitations = self.run_block(1, &init.script.replace("pair n1 n2", &names))?;
        let lines = invitations.split_whitespace().filter(|word| word.starts_with("cman-invite"));
        for (machine, line) in servers.others(1).zip(lines) {
            self.run_block(machine, &join.script.replace("LINE", line))?;
        }
        let all_are_members = format!(
            "test $(cman_tool nodes | grep -c ' M ') = {}; cman wait --quorum",
            settings.names.len()
        );
        servers.retry(WAIT_MAX, || servers.run(1, &all_are_members))?;

        if settings.tolerance != DEFAULT_TOLERANCE {
            self.run_block(1, &format!("cman config tolerate {}s", settings.tolerance.as_secs()))?;
        }
        if let Some(witness) = &settings.witness {
            self.run_block(1, &format!("cman witness add {witness}"))?;
        } else if settings.partitions_disk() {
            self.run_block(1, &self.with_settings(&add_witness.script))?;
        }
        if let Some(poll) = settings.witness_poll {
            let editor = format!(r#"sed -i 's|poll=.[0-9]*.|poll=\"{}\"|'"#, poll.as_millis());
            self.run_block(1, &format!(r#"export EDITOR="{editor}"; cman config edit"#))?;
        }
        Ok(())
    }

    /// Returns the time that cman promises for a takeover. The promise for a fence device leaves
    /// out the time that the device takes. So if there is a watchdog too, its longer time counts.
    fn add_fencing(&self) -> Result<Duration> {
        let settings = self.servers.settings();
        let mut takeover = Duration::ZERO;
        if settings.watchdog.is_some() {
            let [arm, test, _] = self.blocks("Fence by the watchdog")?;
            self.run_block(1, &arm.script)?;
            if self.servers.testbed.has_own_kernels() {
                for machine in 1..=settings.names.len() {
                    self.test_watchdog(machine, test)?;
                }
            }
            takeover = self.promised_takeover()?;
        }
        if let Some(fencing) = &settings.fencing {
            self.run_block(1, fencing)?;
            takeover = takeover.max(self.promised_takeover()?);
        }
        Ok(takeover)
    }

    /// Lets the watchdog reset a machine, and prints how long that took.
    fn test_watchdog(&self, machine: usize, test: &Section) -> Result<()> {
        let servers = self.servers;
        let boot_before = servers.boot_id(machine)?;
        // The connection breaks at the reset, so only the new boot shows whether the test has run.
        let outcome = self.run_block(machine, &test.script);
        servers.retry(WAIT_MAX, || {
            let boot = servers.boot_id(machine);
            if boot.is_err() && servers.testbed.offers(Operation::PowerOn) {
                let _is_on_already = servers.testbed.operate(machine, Operation::PowerOn);
            }
            ensure!(boot? != boot_before, "{} was not reset: {outcome:?}", servers.name(machine));
            Ok(())
        })?;

        servers.retry(WAIT_MAX, || servers.run(machine, "cman wait --quorum --timeout 30"))?;
        print!("{}", self.run_block(machine, "cman-guard --test-result")?);
        Ok(())
    }

    fn promised_takeover(&self) -> Result<Duration> {
        let explained: serde_json::Value =
            serde_json::from_str(&self.servers.run(1, "cman config explain --json")?)?;
        let promised = explained["fencing"]["takeover_ms"].as_u64();
        promised.map(Duration::from_millis).context(
            "`cman config explain` promises no takeover; does each machine have a fence method?",
        )
    }

    /// Lets this machine's client in without a password.
    fn trust_client(&self) -> Result<()> {
        let client = own_address_towards(self.servers.settings().address.into())?;
        let script = format!(
            "sed -i '1i host all postgres {client}/32 trust' /etc/postgresql/17/main/pg_hba.conf"
        );
        self.servers.on_all(|machine| self.run_block(machine, &script)).map(drop)
    }

    /// Runs all blocks of the step whose title contains this text. What the guide does on n2 is
    /// done on all machines but the first.
    fn follow(&self, title: &str) -> Result<()> {
        let servers = self.servers;
        for block in self.guide.iter().filter(|block| block.title.contains(title)) {
            let script = self.with_settings(&block.script);
            let is_meant = |machine| match block.place {
                Place::Every => true,
                Place::One(number) => (number == 1) == (machine == 1),
            };
            let run = |machine| {
                if is_meant(machine) { self.run_block(machine, &script).map(drop) } else { Ok(()) }
            };
            servers
                .on_all(run)
                .with_context(|| format!("step \"{}\" of the guide", block.title))?;
        }
        Ok(())
    }

    /// The blocks of a step that has exactly `N` of them.
    fn blocks<const N: usize>(&self, title: &str) -> Result<[&Section; N]> {
        let blocks: Vec<_> =
            self.guide.iter().filter(|block| block.title.contains(title)).collect();
        blocks
            .try_into()
            .ok()
            .with_context(|| format!("the step \"{title}\" of {GUIDE} does not have {N} blocks"))
    }

    /// Replaces the examples of the guide.
    fn with_settings(&self, script: &str) -> String {
        let settings = self.servers.settings();
        let service_options = settings.service_options.as_deref().unwrap_or_default();
        script
            // The name of a partition depends on the kind of its disk, but its label does not.
            .replace("/dev/vdb1", WITNESS_PARTITION)
            .replace("\nname=", &format!("\nname={OWN_NAME}-"))
            .replace("/dev/disk/by-partlabel/witness", WITNESS_PARTITION)
            .replace("/dev/vdb", &settings.disk)
            .replace("/dev/disk/by-partlabel/db", settings.database_device())
            .replace("mkfs.ext4 -q", "mkfs.ext4 -qF")
            .replace("10.77.0.50", &settings.address.to_string())
            .replace("i6300esb", settings.watchdog.as_deref().unwrap_or_default())
            .replace("--check-port", &format!("{service_options} --check-port"))
    }

    fn run_block(&self, machine: usize, script: &str) -> Result<String> {
        self.servers.interrupt.check()?;
        self.servers.run_long(machine, &format!("{CONSENT}\n{}", self.debian.adapt(script)))
    }
}

/// Puts the package into root's home directory, where the guide expects exactly one.
pub(super) fn upload(servers: Servers<'_>, machine: usize, package: &Path) -> Result<()> {
    let file = File::open(package).with_context(|| format!("cannot read {}", package.display()))?;
    servers
        .run_with(machine, "rm -f cmand_*.deb; cat >cmand_trial.deb", file.into(), WAIT_MAX)
        .map(drop)
}

/// The script that makes a machine repeat a job under `cman run`. The job outlasts a takeover, and
/// holds a file lock by which the observer sees it.
fn job_unit(takeover: Duration) -> String {
    let seconds = 2 * takeover.as_secs();
    format!(
        "cat >/etc/systemd/system/trial-job.service <<END
[Unit]
After=cman.service
StartLimitIntervalSec=0
[Service]
ExecStart=cman run job -- flock --no-fork {JOB_LOCK} sleep {seconds}
Restart=always
RestartSec=1
[Install]
WantedBy=multi-user.target
END
systemctl enable --now trial-job
sync --file-system /etc"
    )
}
