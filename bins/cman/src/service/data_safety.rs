//! Refuses settings of a service with which a failover would lose or corrupt its data, and lets the
//! operator declare a disk to be the right one.
//!
//! The configuration does not show which disks a systemd unit needs, or what a device contains. So
//! these checks ask the *keepers*, the programs that run the services on each node.

use super::{Services, find, inquiry, listing::Snapshot, trial::present_nodes};
use cman_config::{Config, ServiceConfig, Step};
use cman_reports::HolderState;
use cman_service::inquiry::{Line, Question};
use cman_tool_support::Failure;
use cman_verdict::words::listed;
use std::collections::{BTreeMap, BTreeSet};

impl Services<'_> {
    /// What the keepers say about the units of a service that need not be configured yet.
    fn describe_units(
        &self,
        service: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<Vec<Line>, Failure> {
        let nodes = present_nodes(service, config, snapshot);
        let mut lines = Vec::new();
        for unit in service.steps.iter().filter_map(Step::unit) {
            let answers = inquiry::ask(self.common, &nodes, &Question::Describe(unit.to_owned()))?;
            lines.extend(answers.into_values().flatten());
        }
        Ok(lines)
    }

    /// Fails if a member that will not block the units would start one at boot, and mount its disk
    /// (KP-50).
    fn refuse_enabled_elsewhere(
        &self,
        old: Option<&ServiceConfig>,
        service: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        let will_block =
            |node| service.is_meant_for(node) || old.is_some_and(|old| old.is_meant_for(node));
        let others = config.working_nodes().filter(|node| !will_block(node));
        let others: Vec<_> =
            others.map(|node| node.id).filter(|id| snapshot.is_member(*id)).collect();
        if others.is_empty() {
            return Ok(());
        }

        for unit in service.steps.iter().filter_map(Step::unit) {
            let question = Question::Describe(unit.to_owned());
            for (node, lines) in inquiry::ask(self.common, &others, &question)? {
                let is_enabled = lines.iter().any(|line| matches!(line, Line::Enabled(_)));
                let needs_disk = lines.iter().any(|line| matches!(line, Line::NeedsFencing(_)));
                if is_enabled && needs_disk {
                    let node = snapshot.name(node);
                    return Err(Failure::new(
                        format!(
                            "{unit} is enabled on {node}, whose next boot would mount its disk."
                        ),
                        format!(
                            "No service was changed. Disable it there, or add {node} to `--nodes`."
                        ),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Fails if a unit without fencing needs a disk. Returns the question for the operator if the
    /// units keep data that will not move with them. `old` has the settings that are in force.
    pub(super) fn check_data(
        &self,
        old: Option<&ServiceConfig>,
        service: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<Option<String>, Failure> {
        let has_new_steps = old.is_none_or(|old| old.steps != service.steps);
        if !has_new_steps && old.is_some_and(|old| old.fencing == service.fencing) {
            return Ok(None);
        }
        if service.fencing {
            self.refuse_enabled_elsewhere(old, service, config, snapshot)?;
        }

        if !has_only_movable_units(service, config) {
            return Ok(None);
        }

        let name = &service.name;
        let mut local_state = BTreeSet::new();
        for line in self.describe_units(service, config, snapshot)? {
            match line {
                Line::NeedsFencing(directory) if !service.fencing => {
                    return Err(Failure::new(
                        format!(
                            "Service {name} needs the disk on {directory}. Without fencing, a node \
                             that cannot unmount it would write to it beside its successor."
                        ),
                        "No service was changed. Set up fencing, and use `--fencing on`.",
                    ));
                }
                Line::LocalState(directory) => drop(local_state.insert(directory)),
                _ => {}
            }
        }

        Ok((has_new_steps && !local_state.is_empty()).then(|| {
            format!(
                "Service {name} keeps data in {}, and cman copies no data. After a failover, the \
                 service continues with whatever the other node has there. To take the data along, \
                 put it on a disk with `--mount`, or use `--postgresql` for such a database.",
                listed(&Vec::from_iter(local_state))
            )
        }))
    }

    /// Says that a service takes no data along, if it has only units, and none of them needs a
    /// mount. A program that replicates by itself would otherwise seem to be under cman's care.
    pub(super) fn remark_about_data(&self, name: &str) -> Result<Option<String>, Failure> {
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let Some(mut daemon) = self.daemon()? else { return Ok(None) };
        if service.steps.is_empty() || !has_only_movable_units(service, &config) {
            return Ok(None);
        }

        let lines = self.describe_units(service, &config, &Snapshot::read(&mut daemon)?)?;
        // The operator has been asked about `LocalState` already.
        let is_known = |line: &Line| matches!(line, Line::NeedsFencing(_) | Line::LocalState(_));
        Ok((!lines.iter().any(is_known)).then(|| {
            format!(
                "Service {name} has no mount, so cman moves no data with it, and cannot tell \
                 whether a node's data is current."
            )
        }))
    }

    /// `cman service start --accept-disk`: lets a node start the service once on whatever its
    /// devices contain (KP-48).
    pub(crate) fn accept_disk(
        &self,
        name: &str,
        node: &str,
        confirm: impl Fn(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let check = || {
            let snapshot = Snapshot::read(&mut self.common.connect_admin()?)?;
            if snapshot.holder_state(name) == Some(HolderState::Running) {
                return Err(Failure::new(
                    format!("Service {name} is running on a disk that has its latest data."),
                    format!("To move it to another disk, run `cman service stop {name}` first."),
                ));
            }
            let mut candidates = present_nodes(service, &config, &snapshot).into_iter();
            candidates.find(|id| config.node_name(*id) == node).ok_or_else(|| {
                let sentence = format!("{node} is absent or drained, or is not a node of {name}.");
                Failure::new(sentence, "Name a node that can run the service.")
            })
        };

        check()?;
        confirm(&format!(
            "Service {name} will start on the disk that {node} sees, whatever it contains. What \
             the service has written elsewhere is then no longer used."
        ))?;
        // The right disk may have come back while the operator was reading the question.
        let id = check()?;

        let question = Question::AcceptDisk { service: name.to_owned(), node: id.get() };
        let answers = inquiry::ask(self.common, &[id], &question)?;
        if let Some(problem) =
            inquiry::obstacle(&answers, id).or(answers.is_empty().then_some("no answer"))
        {
            let sentence = format!("cman-services on {node} has not accepted the disk: {problem}.");
            return Err(Failure::new(sentence, "Nothing was changed."));
        }
        Ok(())
    }
}

/// Whether a service can move, and has no step that is there to take its data along.
fn has_only_movable_units(service: &ServiceConfig, config: &Config) -> bool {
    service.steps.iter().all(|step| step.unit().is_some())
        && config.nodes.iter().filter(|node| service.is_meant_for(node)).count() > 1
}

/// Fails if a device has different file systems on different nodes (KP-48).
pub(super) fn refuse_different_disks(
    answers: &inquiry::Answers,
    snapshot: &Snapshot,
) -> Result<(), Failure> {
    let mut first_seen = BTreeMap::new();
    for (&node, lines) in answers {
        for line in lines {
            let Line::FileSystem { device, uuid } = line else { continue };
            let &mut (other_node, other_uuid) = first_seen.entry(device).or_insert((node, uuid));
            if other_uuid != uuid {
                return Err(Failure::new(
                    format!(
                        "{device} is not the same disk on all nodes: its file system has the UUID \
                         {other_uuid} on {}, and {uuid} on {}.",
                        snapshot.name(other_node),
                        snapshot.name(node)
                    ),
                    "No service was changed. All nodes of a service must see the same disk.",
                ));
            }
        }
    }
    Ok(())
}
