//! What happens after all faults of an episode have been repaired.
//!
//! First the database has to come back without any help, and so does its second copy, if it has
//! one. Then the trial does what an administrator would do to regain a standby, so that the next
//! episode begins with a cluster that can survive a failure. This module reads cman's status to
//! learn what cman advises, but judges only by the client.

use super::{
    client::Client,
    repairs::Repairs,
    servers::{Servers, WAIT_MAX},
    storage::Storage,
};
use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use std::time::{Duration, Instant};

/// How long cman gets to become healthy, before the trial follows its advice.
const PATIENCE: Duration = Duration::from_secs(90);

/// The manual lists the combinations of faults after which a service stays down, under "Two things
/// at once" in `partial-failures.md`. Most of them end with the repair of the faults. These are the
/// commands for those that do not: a node has dropped out, or has lost its key at the disk array.
const COMMANDS_OF_EXCEPTIONS: [&str; 2] = ["reboot -f", "cman fence unfence"];

/// Further advice that the trial follows, once the database is running again.
const COMMANDS_FOR_REDUNDANCY: [&str; 2] = ["cman service start", "cman service clear"];

/// Asks the primary for the standbys that its commits wait for.
const SYNCHRONOUS_STANDBYS: &str = "SELECT pid FROM pg_stat_replication
    WHERE state = 'streaming' AND sync_state IN ('sync', 'quorum')";

/// Starts those of cman's units that have ended and that systemd does not restart, and prints their
/// names. It fails while the machine is still booting.
const START_UNITS: &str = "test $(systemctl is-system-running) != starting
units() {
    systemctl list-units --plain --no-legend --state $1 'cman*.service' | cut -d ' ' -f 1
}
before=$(units active,activating)
systemctl start cman
units active | grep -vxF \"$before\" || true";

/// The parts of `cman status --json` that are needed here. They are missing while no daemon runs.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    may_fail: Option<u32>,
    problems: Vec<Problem>,
}

#[derive(Debug, Deserialize)]
struct Problem {
    text: String,
    /// The name of the node that it concerns.
    node: Option<String>,
    command: Option<String>,
}

/// The recovery from one episode.
pub(super) struct Recovery<'a> {
    servers: Servers<'a>,
    repairs: &'a Repairs<'a>,
    client: &'a Client,
    /// What the trial has done to help, and what has remained wrong.
    pub(super) notes: Vec<String>,
    /// Whether the database stayed down until the trial gave a command.
    pub(super) was_rescued: bool,
}

impl<'a> Recovery<'a> {
    pub(super) const fn new(
        servers: Servers<'a>,
        repairs: &'a Repairs<'a>,
        client: &'a Client,
    ) -> Self {
        Self { servers, repairs, client, notes: Vec::new(), was_rescued: false }
    }

    /// Waits until the client writes. Only with a shared disk, and after several faults, may that
    /// need the command of one of the manual's exceptions.
    pub(super) fn await_database(&mut self, had_several_faults: bool) -> Result<()> {
        let Err(outage) = self.await_row() else { return Ok(()) };
        self.servers.interrupt.check()?;

        let statuses = self.describe();
        let may_need_help =
            had_several_faults && self.servers.settings().storage == Storage::SharedDisk;
        if !may_need_help || !self.follow_advice(&COMMANDS_OF_EXCEPTIONS)? {
            return Err(
                outage.context(format!("the database has not come back by itself\n{statuses}"))
            );
        }
        self.was_rescued = true;
        self.notes.push(format!("the database was down until then:\n{statuses}"));
        self.await_row().with_context(|| {
            format!("the command that cman has named did not help\n{}", self.describe())
        })
    }

    fn await_row(&self) -> Result<()> {
        let now = Instant::now();
        self.servers.retry(WAIT_MAX, || {
            if !self.client.has_written_since(now) {
                // A fencing that has begun before the repair may still switch a machine off.
                self.servers.on_all(|machine| self.repairs.revive(machine))?;
                bail!("the client cannot write");
            }
            Ok(())
        })
    }

    /// Waits until the primary has a synchronous standby again.
    pub(super) fn await_second_copy(&self) -> Result<()> {
        let returned = self.servers.retry(WAIT_MAX, || {
            let standbys = self.client.open_session()?.query(SYNCHRONOUS_STANDBYS)?;
            ensure!(!standbys.is_empty(), "commits wait for no standby");
            Ok(())
        });
        returned.with_context(|| {
            format!("the standby has not come back by itself\n{}", self.describe())
        })
    }

    /// Waits until cman reports no problem. If one remains, it is enough that a node may fail.
    pub(super) fn restore_redundancy(&mut self) -> Result<()> {
        let servers = self.servers;
        let patience = PATIENCE + servers.settings().allowance;
        if servers.retry(patience, || self.check(false)).is_ok() {
            return Ok(());
        }

        let advice = [COMMANDS_OF_EXCEPTIONS, COMMANDS_FOR_REDUNDANCY].concat();
        let mut advised_at: Option<Instant> = None;
        let restored = servers.retry(WAIT_MAX, || {
            if advised_at.is_none_or(|time| time.elapsed() > patience)
                && self.follow_advice(&advice)?
            {
                advised_at = Some(Instant::now());
            }
            self.check(true)
        });
        restored.with_context(|| {
            format!("the cluster does not regain a standby\n{}", self.describe())
        })?;

        let problems = self.status(1)?.problems;
        self.notes
            .extend(problems.iter().map(|problem| format!("cman still reports: {}", problem.text)));
        Ok(())
    }

    /// Boots the machines that are off, starts the units that have stayed out, and checks the
    /// result.
    fn check(&mut self, accepts_warnings: bool) -> Result<()> {
        let Self { servers, repairs, .. } = *self;
        let start_units = |machine| {
            let started = servers.run(machine, START_UNITS);
            if started.is_err() {
                let _is_off = repairs.revive(machine);
            }
            Ok(started)
        };
        let results = servers.on_all(start_units)?;
        for (machine, started) in servers.all().zip(&results) {
            for unit in started.iter().flat_map(|units| units.lines()) {
                self.notes.push(format!("started {unit} on {}", servers.name(machine)));
            }
        }
        results.into_iter().collect::<Result<Vec<_>>>()?;

        let check = |machine| {
            if !accepts_warnings {
                return servers.run(machine, "cman check").map(drop);
            }
            ensure!(self.status(machine)?.may_fail >= Some(1), "no node may fail");
            Ok(())
        };
        servers.on_all(check).map(drop)
    }

    /// Runs the first command that a status names and that begins like one of these. Returns
    /// whether there was one.
    fn follow_advice(&mut self, accepted: &[&str]) -> Result<bool> {
        let servers = self.servers;
        for reporter in servers.all() {
            for problem in self.status(reporter)?.problems {
                let Some(command) = problem.command else { continue };
                if !accepted.iter().any(|start| command.starts_with(start)) {
                    continue;
                }
                let is_concerned =
                    |machine: &usize| problem.node.as_deref() == Some(servers.name(*machine));
                let machine = servers.all().find(is_concerned).unwrap_or(reporter);
                // The next check shows whether it has worked. A reboot ends the connection anyway.
                let _outcome = servers.run(machine, &command.replacen("cman ", "cman --yes ", 1));
                self.notes.push(format!(
                    "ran `{command}` on {}, because: {}",
                    servers.name(machine),
                    problem.text
                ));
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The status of a machine. It is empty if the machine cannot be reached or prints nothing.
    fn status(&self, machine: usize) -> Result<Status> {
        let printed = self.servers.run(machine, "cman status --json || true").unwrap_or_default();
        if printed.trim().is_empty() {
            return Ok(Status::default());
        }
        serde_json::from_str(&printed).with_context(|| {
            format!("the status of {} cannot be read:\n{printed}", self.servers.name(machine))
        })
    }

    /// What `cman status` prints on each machine.
    fn describe(&self) -> String {
        let describe = |machine| {
            let printed = self.servers.run(machine, "cman status 2>&1 || true");
            format!(
                "--- {}\n{}",
                self.servers.name(machine),
                printed.unwrap_or_else(|error| format!("{error:#}\n"))
            )
        };
        self.servers.all().map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_node_that_is_locked_out_is_read() {
        let printed = r#"{ "may_fail": 0, "problems": [ {
            "code": "fencing-survived", "severity": "warning", "node": "n1", "service": null,
            "text": "n1 was fenced by fence_mpath, but still runs",
            "command": "cman fence unfence n1", "ends_by_itself": false } ] }"#;

        let status: Status = serde_json::from_str(printed).unwrap();

        assert_eq!(status.problems[0].node.as_deref(), Some("n1"));
        assert_eq!(status.problems[0].command.as_deref(), Some("cman fence unfence n1"));
    }

    #[test]
    fn a_machine_without_a_daemon_gives_no_advice() {
        let printed = r#"{ "error": "The cluster daemon is not running.", "advice": "Start it." }"#;

        let status: Status = serde_json::from_str(printed).unwrap();

        assert!(status.problems.is_empty());
        assert_eq!(status.may_fail, None);
    }
}
