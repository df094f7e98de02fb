//! Sets up the cluster of a trial, by running the commands that a guide of the manual prints.
//!
//! The guide's example names, disk and address are replaced by those of the [`Settings`]. Each kind
//! of [`Storage`] has a guide and a module of its own. This module has the steps that they share.
//!
//! [`Settings`]: super::Settings

mod copies;
mod shared_disk;

use super::{
    inspection::{OWN_NAME, own_address_towards},
    observer::JOB_LOCK,
    servers::{Servers, WAIT_MAX},
    storage::Storage,
    testbed::DEFAULT_TOLERANCE,
};
use crate::{
    machines::debian::Debian,
    page::{self, Section},
};
use anyhow::{Context, Result};
use std::{fs::File, path::Path, time::Duration};

/// Goes before each block of the guide. It answers all questions with yes, and gives a slow machine
/// more time for the commands that wait.
const CONSENT: &str = r#"apt() { command apt --yes "$@"; }
cman() {
    case "$1 $2" in
    "join "* | "fence watchdog" | "service add" | "service move" | "service test")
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
        Ok(Self { servers, debian, guide: page::read(servers.settings().storage.guide())? })
    }

    /// Takes the machines to a running database. Returns the time that cman promises for a
    /// takeover.
    pub(super) fn run(&self, package: &Path) -> Result<Duration> {
        let servers = self.servers;
        self.erase()?;
        servers.on_all(|machine| upload(servers, machine, package))?;
        let takeover = match servers.settings().storage {
            Storage::SharedDisk => self.set_up_shared_disk()?,
            Storage::Copies => self.set_up_copies()?,
        };
        servers.on_all(|machine| servers.run_long(machine, &job_unit(takeover)))?;
        Ok(takeover)
    }

    /// Erases all that a machine has of the cluster and its data, as if it had been installed anew.
    pub(super) fn make_new_machine(&self, machine: usize) -> Result<()> {
        let servers = self.servers;
        let settings = servers.settings();
        let forget = "systemctl stop cman cman-guard; rm -rf /etc/cluster/* /var/lib/cman/*";
        servers.run_long(machine, forget)?;
        if settings.storage == Storage::Copies && settings.has_database(machine) {
            self.discard_copy(machine)?;
        }
        Ok(())
    }

    /// Removes the cluster and the witness of an earlier trial. The inspection has found no others.
    fn erase(&self) -> Result<()> {
        let servers = self.servers;
        // Whoever presses Ctrl-C now may have noticed a mistake, so it counts before each step.
        for script in [STOP_EARLIER_TRIAL, REMOVE_EARLIER_TRIAL] {
            servers.interrupt.check()?;
            servers.on_all(|machine| servers.run_long(machine, script))?;
        }
        if let Some(witness) = servers.settings().witness_disk() {
            servers.interrupt.check()?;
            servers.run(1, &format!("dd if=/dev/zero of={witness} bs=1M count=1 oflag=direct"))?;
        }
        Ok(())
    }

    /// Gives a machine that has just got the package what the faults need.
    fn complete_installation(&self, machine: usize) -> Result<()> {
        self.servers.run_long(machine, "command -v nft || apt-get install --yes nftables")?;
        self.servers.testbed.after_installation(machine)
    }

    /// Forms a cluster of the first machines, which have these names.
    fn form_cluster(&self, names: &[String], init: &Section, join: &Section) -> Result<()> {
        let arguments = format!("{OWN_NAME} {}", names.join(" "));
        let invitations = self.run_block(1, &init.script.replace("pair n1 n2", &arguments))?;
        self.join(2..=names.len(), join, &invitations)?;
        self.await_members(names.len())?;

        let tolerance = self.servers.settings().tolerance;
        if tolerance != DEFAULT_TOLERANCE {
            self.run_block(1, &format!("cman config tolerate {}s", tolerance.as_secs()))?;
        }
        Ok(())
    }

    /// Lets machines join. `printed` has an invitation for each of them, in the same order.
    fn join(
        &self,
        machines: impl IntoIterator<Item = usize>,
        join: &Section,
        printed: &str,
    ) -> Result<()> {
        let lines = printed.split_whitespace().filter(|word| word.starts_with("cman-invite"));
        for (machine, line) in machines.into_iter().zip(lines) {
            self.run_block(machine, &join.script.replace("LINE", line))?;
        }
        Ok(())
    }

    fn await_members(&self, count: usize) -> Result<()> {
        let script =
            format!("test $(cman_tool nodes | grep -c ' M ') = {count}; cman wait --quorum");
        self.servers.retry(WAIT_MAX, || self.servers.run(1, &script)).map(drop)
    }

    fn set_witness_poll(&self) -> Result<()> {
        let Some(poll) = self.servers.settings().witness_poll else { return Ok(()) };
        let editor = format!(r#"sed -i 's|poll=.[0-9]*.|poll=\"{}\"|'"#, poll.as_millis());
        self.run_block(1, &format!(r#"export EDITOR="{editor}"; cman config edit"#)).map(drop)
    }

    /// Makes a machine's PostgreSQL admit the trial's client without a password.
    fn trust_client(&self, machine: usize) -> Result<()> {
        let client = own_address_towards(self.servers.settings().address.into())?;
        let script = format!(
            "sed -i '1i host all postgres {client}/32 trust' /etc/postgresql/17/main/pg_hba.conf"
        );
        self.run_block(machine, &script).map(drop)
    }

    /// The blocks of a step that has exactly `N` of them.
    fn blocks<const N: usize>(&self, title: &str) -> Result<[&Section; N]> {
        let blocks: Vec<_> =
            self.guide.iter().filter(|block| block.title.contains(title)).collect();
        let guide = self.servers.settings().storage.guide();
        blocks
            .try_into()
            .ok()
            .with_context(|| format!("the step \"{title}\" of {guide} does not have {N} blocks"))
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
