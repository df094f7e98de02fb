//! The part of `cman maintenance` that concerns the keepers.

use super::{Goal, Services, inquiry, listing::Snapshot};
use crate::ui::{Answer, deadline::timed_out};
use cman_cli::Failure;
use cman_config::{Config, Maintenance};
use cman_keeper_core::inquiry::Question;
use cman_types::NodeSet;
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
        let resumed = self.announce_starts(|name| !wanted.covers(name))?;
        let answer = self.change(|file| cman_edit::begin_maintenance(file, wanted))?;
        self.wait_for_keepers(&self.configuration()?)?;
        Ok(with_started(answer, &resumed))
    }

    /// Ends the maintenance. If it `waits`, the stopped units run again afterwards.
    pub(crate) fn end_maintenance(&self, waits: bool) -> Result<Answer, Failure> {
        let resumed = self.announce_starts(|_| true)?;
        let answer = with_started(self.change(cman_edit::end_maintenance)?, &resumed);
        let awaited: Vec<_> = resumed.iter().filter(|_| waits).map(|it| &*it.name).collect();
        self.conclude(answer, &awaited, Goal::Runs)
    }

    /// Names the stopped units of the services that will no longer be left alone.
    fn announce_starts(&self, is_uncovered: impl Fn(&str) -> bool) -> Result<Vec<Paused>, Failure> {
        let now = Snapshot::read(&mut self.common.connect_admin()?)?;
        let paused = |name: String| {
            let (holder, units) = now.paused_on(&name)?;
            Some(Paused { node: now.name(holder), name, units })
        };
        let names = self.configuration()?.services.into_iter().map(|service| service.name);
        let resumed: Vec<_> = names.filter(|name| is_uncovered(name)).filter_map(paused).collect();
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
            let requests = config.services.iter().flat_map(|service| now.requests(&service.name));
            let nodes: Vec<_> = requests.map(|it| it.node).collect::<NodeSet>().iter().collect();
            let question = Question::Version(config.config_version);
            let answers = inquiry::ask(self.common, &nodes, &question)?;
            let Some(&silent) = nodes.iter().find(|node| !answers.contains_key(node)) else {
                return Ok(());
            };
            if self.deadline.has_passed() {
                return Err(timed_out(
                    format!("The time is over, and the keeper of {} is silent.", now.name(silent)),
                    "The maintenance stays in force. Do not begin your work: see `journalctl -u \
                     cman-services` there.",
                ));
            }
        }
    }
}

fn with_started(answer: Answer, resumed: &[Paused]) -> Answer {
    let started_units = resumed.iter().flat_map(|it| &it.units).map(String::as_str).collect();
    answer.with_fields(StartedJson { started_units })
}
