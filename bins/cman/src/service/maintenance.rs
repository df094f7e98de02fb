//! The part of `cman maintenance` that concerns the keepers.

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
        let (now, config) =
            (Snapshot::read(&mut self.common.connect_admin()?)?, self.configuration()?);
        let mut uncovered = config.services.iter().filter(|it| !wanted.covers(&it.name));
        uncovered.try_for_each(|service| now.refuse_paused(&service.name))?;
        let answer = self.change(|file| cman_edit::begin_maintenance(file, wanted))?;
        self.wait_for_keepers(&self.configuration()?)?;
        Ok(answer)
    }

    /// Ends the maintenance. If it `waits`, the stopped units run again afterwards.
    pub(crate) fn end_maintenance(&self, waits: bool) -> Result<Answer, Failure> {
        let resumed = self.announce_starts()?;
        let answer = with_started(self.change(cman_edit::end_maintenance)?, &resumed);
        let awaited: Vec<_> = resumed.iter().filter(|_| waits).map(|it| &*it.name).collect();
        self.conclude(answer, &awaited, Goal::Runs)
    }

    /// Names the stopped units, which the end starts.
    fn announce_starts(&self) -> Result<Vec<Paused>, Failure> {
        let now = Snapshot::read(&mut self.common.connect_admin()?)?;
        let paused = |name: String| {
            let (holder, units) = now.paused_on(&name)?;
            Some(Paused { node: now.name(holder), name, units })
        };
        let names = self.configuration()?.services.into_iter().map(|service| service.name);
        let resumed: Vec<_> = names.filter_map(paused).collect();
        self.tell(resumed.iter().map(|Paused { name, node, units }| {
            format!("Service {name} is stopped, so this starts {} on {node}.", listed(units))
        }));
        Ok(resumed)
    }

    /// MT-02. A keeper without a request reads the configuration before it starts anything (KP-11).
    fn wait_for_keepers(&self, config: &Config) -> Result<(), Failure> {
        let mut daemon = self.common.connect_admin()?;
        loop {
            let now = Snapshot::read(&mut daemon)?;
            let mut nodes = Vec::new();
            for service in &config.services {
                nodes.extend(now.reports(&service.name).iter().map(|report| report.node()));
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
                    format!("Timed out waiting for cman-services on {}.", now.name(silent)),
                    "The maintenance is still active, but do not start your work yet. See \
                     `journalctl -u cman-services` on that node.",
                ));
            }
        }
    }
}

impl Snapshot {
    /// Only a command that is meant to start it may start a unit in the middle of an upgrade.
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
    let started_units = resumed.iter().flat_map(|it| &it.units).map(String::as_str).collect();
    answer.with_fields(StartedJson { started_units })
}
