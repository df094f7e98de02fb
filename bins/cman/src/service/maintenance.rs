//! The part of `cman maintenance` that concerns services.
//!
//! During a *maintenance*, cman leaves the services that it covers alone, so that an operator can
//! stop their systemd units, for example to upgrade them, without causing a failover. A service
//! whose units were stopped in that way is *paused*. It is started again as soon as no maintenance
//! covers it.
//!
//! The maintenance is a part of the cluster's configuration. The *keepers*, the programs that run
//! the services on each node, must have seen it before the operator begins to work.

use super::{Goal, Services, inquiry, listing::Snapshot};
use crate::ui::{Answer, deadline::timed_out};
use cman_config::{Config, Maintenance};
use cman_service::inquiry::Question;
use cman_tool_support::Failure;
use cman_verdict::words::listed;
use serde::Serialize;

#[derive(Serialize)]
struct StartedJson<'a> {
    started_units: Vec<&'a str>,
}

/// A service whose units were stopped during the maintenance.
struct Paused {
    name: String,
    node: String,
    units: Vec<String>,
}

impl Services<'_> {
    /// Begins a maintenance, or replaces the present one.
    pub(crate) fn begin_maintenance(&self, wanted: &Maintenance) -> Result<Answer, Failure> {
        let snapshot = Snapshot::read(&mut self.common.connect_admin()?)?;
        let config = self.configuration()?;
        // A paused service that the new maintenance does not cover would be started.
        for service in config.services.iter().filter(|service| !wanted.covers(&service.name)) {
            snapshot.refuse_paused(&service.name)?;
        }

        let answer = self.change(|file| cman_edit::begin_maintenance(file, wanted))?;
        self.wait_for_keepers(&self.configuration()?)?;
        Ok(answer)
    }

    /// Ends the maintenance. If `waits` is set, it returns only when the paused services run again.
    pub(crate) fn end_maintenance(&self, waits: bool) -> Result<Answer, Failure> {
        let resumed = self.announce_starts()?;
        let answer = with_started(self.change(cman_edit::end_maintenance)?, &resumed);
        let awaited = if waits {
            resumed.iter().map(|paused| paused.name.as_str()).collect()
        } else {
            Vec::new()
        };
        self.conclude(answer, &awaited, Goal::Runs)
    }

    /// Tells the operator which stopped units the end of the maintenance will start, and returns
    /// the paused services.
    fn announce_starts(&self) -> Result<Vec<Paused>, Failure> {
        let snapshot = Snapshot::read(&mut self.common.connect_admin()?)?;
        let paused = |name: String| {
            let (holder, units) = snapshot.paused_on(&name)?;
            Some(Paused { node: snapshot.name(holder), name, units })
        };
        let names = self.configuration()?.services.into_iter().map(|service| service.name);
        let resumed: Vec<_> = names.filter_map(paused).collect();
        self.tell(resumed.iter().map(|Paused { name, node, units }| {
            format!("Service {name} is stopped, so this starts {} on {node}.", listed(units))
        }));
        Ok(resumed)
    }

    /// Waits until the keepers follow this version of the configuration (MT-02). Only those are
    /// asked that have published their state for some service. Any other keeper reads the
    /// configuration before it starts anything (KP-11).
    fn wait_for_keepers(&self, config: &Config) -> Result<(), Failure> {
        let mut daemon = self.common.connect_admin()?;
        loop {
            let snapshot = Snapshot::read(&mut daemon)?;
            let mut nodes = Vec::new();
            for service in &config.services {
                nodes.extend(snapshot.reports(&service.name).iter().map(|report| report.node()));
            }
            nodes.sort_unstable();
            nodes.dedup();

            let question = Question::Version(config.config_version);
            let answers = inquiry::ask(self.common, &nodes, &question)?;
            let Some(&silent) = nodes.iter().find(|node| !answers.contains_key(node)) else {
                return Ok(());
            };
            if self.deadline.has_passed() {
                return Err(timed_out(
                    format!("Timed out waiting for cman-services on {}.", snapshot.name(silent)),
                    "The maintenance is still active, but do not start your work yet. See \
                     `journalctl -u cman-services` on that node.",
                ));
            }
        }
    }
}

impl Snapshot {
    /// Fails if the service is paused. Its units may be in the middle of an upgrade, so a command
    /// must not start them as a side effect.
    pub(super) fn refuse_paused(&self, name: &str) -> Result<(), Failure> {
        let Some((_, units)) = self.paused_on(name) else { return Ok(()) };
        let units = listed(&units);
        Err(Failure::new(
            format!("Service {name} is stopped for a maintenance; this would start {units}."),
            format!("First run `cman service start {name}` or `cman service stop {name}`."),
        ))
    }
}

fn with_started(answer: Answer, resumed: &[Paused]) -> Answer {
    let started_units =
        resumed.iter().flat_map(|paused| &paused.units).map(String::as_str).collect();
    answer.with_fields(StartedJson { started_units })
}
