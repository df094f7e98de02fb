//! Tries out the new settings of a service before they come into force (KP-36).
//!
//! A mistake in the settings would stop a service that is running. So the command first asks the
//! *keepers*, the programs that run the services on each node, whether they could run it. What is
//! tried depends on what changes: the checks, the *steps* (DRBD resources, mounts, systemd units
//! and OCF agents), or anything that restarts the service. A keeper that sees a problem answers
//! with an *obstacle*.
//!
//! Some mistakes show only when the steps really start. This module therefore also removes a new
//! service again whose steps have failed on all nodes.

use super::{
    Services, composition::Description, copies, data_safety, find, free_address, inquiry,
    listing::Snapshot, outages, settings::change_restarts, waiting::has_no_candidate,
};
use cman_config::{Config, ServiceConfig};
use cman_service::{
    Work,
    inquiry::Question,
    reports::Role,
    steps::{StepList, Trial},
};
use cman_tool_support::Failure;
use cman_types::NodeId;

/// The nodes that could get a service now: the members for which it is meant, unless the operator
/// has drained them of all work.
pub(super) fn present_nodes(
    service: &ServiceConfig,
    config: &Config,
    snapshot: &Snapshot,
) -> Vec<NodeId> {
    let meant = config.nodes.iter().filter(|node| service.is_meant_for(node) && !node.drained);
    meant.map(|node| node.id).filter(|id| snapshot.is_member(*id)).collect()
}

impl Services<'_> {
    /// Fails if replacing the configuration file would risk data, or break a service that is
    /// running. Other services are not tried, because a file may well describe them before their
    /// programs are installed.
    pub(crate) fn try_configuration(&self, present: &[u8], next: &[u8]) -> Result<(), Failure> {
        let [Ok(present), Ok(next)] = [present, next].map(|file| cman_config::parse("", file))
        else {
            return Ok(());
        };

        for new in &next.config.services {
            let old = find(&present.config, &new.name).ok();
            if old == Some(new) {
                continue;
            }
            let Some(mut daemon) = self.daemon()? else { break };
            let snapshot = Snapshot::read(&mut daemon)?;
            if snapshot.is_quorate {
                self.check_data(old, new, &next.config, &snapshot)?;
            }
            if let Some(old) = old
                && new.enabled
                && snapshot.is_quorate
                && snapshot.holder(&new.name).is_some()
            {
                free_address::check(&mut daemon, new)?;
                self.try_change(old, new, &next.config, &snapshot)?;
            }
        }
        Ok(())
    }

    /// Fails if the keepers show that a service could not run with new settings.
    pub(super) fn try_change(
        &self,
        old: &ServiceConfig,
        new: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        self.try_check(Some(old), new, config, snapshot)?;

        // The steps are tried if they are new, or if other nodes may have to run them.
        if (&old.steps, &old.nodes, old.admits_others)
            != (&new.steps, &new.nodes, new.admits_others)
        {
            self.try_steps(Some(old), new, config, snapshot)?;
        }

        if snapshot.holder(&new.name).is_some() && change_restarts(old, new, config, snapshot) {
            // A restart must not start units that the operator has stopped for a maintenance.
            snapshot.refuse_paused(&new.name)?;
            outages::refuse_stop(self.common, &new.name)?;
            self.try_addresses_and_unit(new, config, snapshot)?;
        }
        Ok(())
    }

    /// Fails if one of its nodes could not run its list of steps (KP-36). `old` has the settings
    /// that are in force.
    pub(super) fn try_steps(
        &self,
        old: Option<&ServiceConfig>,
        service: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        let Some(trial) = Trial::of(service, config) else { return Ok(()) };
        // DRBD keeps a copy of the data on each of two nodes. If the change adds a copy, both nodes
        // must answer, even an absent one.
        let has_new_copy = copies::has_new_copy(old, service);
        let nodes = if has_new_copy {
            service.nodes.clone()
        } else {
            present_nodes(service, config, snapshot)
        };
        let question = Question::Steps(Trial { has_new_copy, ..trial });
        let answers = inquiry::ask(self.common, &nodes, &question)?;

        if let Some(silent) = nodes.iter().find(|node| has_new_copy && !answers.contains_key(node))
        {
            let node = snapshot.name(*silent);
            return Err(Failure::new(
                format!("The DRBD resource cannot be checked on {node}, which does not answer."),
                format!("No service was changed. Start cman on {node}."),
            ));
        }

        data_safety::refuse_different_disks(&answers, snapshot)?;

        let has_suitable_node =
            answers.keys().any(|&node| inquiry::obstacle(&answers, node).is_none());
        let advice = if has_suitable_node && service.drbd().is_none() {
            "No service was changed. Correct that, or name the suitable nodes with `--nodes`."
        } else {
            "No service was changed. Correct that, and repeat the command."
        };
        let names = nodes.iter().map(|&node| (node, snapshot.name(node).to_string()));
        let obstacles = Description::new(names.collect(), answers).obstacles();
        if obstacles.is_empty() {
            return Ok(());
        }
        // A DRBD resource may need several changes, which are hard to tell apart on one line.
        let separator = if obstacles.len() > 1 { "\n  " } else { " " };
        let obstacles = obstacles.join(separator);
        Err(Failure::new(
            format!("The steps of {} are refused.{separator}{obstacles}", service.name),
            advice,
        ))
    }

    /// Handles the failure of a new service to start. If its steps have failed on all nodes, the
    /// service is removed again, and the advice says so. A wrong parameter may show only at this
    /// point, because a step cannot be tried fully until the steps before it are running (KP-36).
    pub(super) fn remove_if_steps_failed(&self, name: &str, failure: Failure) -> Failure {
        if !self.have_steps_failed(name).unwrap_or(false) {
            return failure;
        }
        match self.remove(name) {
            Ok(answer) => {
                self.tell(answer.messages);
                failure.with_advice(
                    "The service was removed again. Correct that, and repeat the command.",
                )
            }
            Err(other) => failure.with_advice(format!(
                "The service could not be removed completely. {}",
                other.sentence
            )),
        }
    }

    /// Whether the steps of a service have failed on every node that could run it. This is never
    /// true of a service that has no steps, or only a single unit.
    pub(super) fn have_steps_failed(&self, name: &str) -> Result<bool, Failure> {
        let config = self.configuration()?;
        let snapshot = Snapshot::read(&mut self.common.connect_admin()?)?;
        let service = find(&config, name)?;
        let nodes = present_nodes(service, &config, &snapshot);
        let reports = snapshot.reports(name);

        // In these cases, something keeps the node from even trying. As there is no
        // candidate (see below), any other report means that the node has failed.
        let has_failed = |&node: &NodeId| {
            reports.iter().any(|report| {
                let has_not_tried = report.is_not_ready()
                    || matches!(report.role(), Role::Occupied(_) | Role::ForeignUse(_));
                report.node() == node && !has_not_tried
            })
        };
        // A candidate is a node that is willing to run the service.
        Ok(StepList::new(name, &service.steps).is_some()
            && snapshot.is_quorate
            && has_no_candidate(&snapshot, name)
            && !nodes.is_empty()
            && nodes.iter().all(has_failed))
    }

    /// Asks the nodes whether they could have the service's addresses and start its unit. Fails if
    /// none of them is shown to be ready, and some obstacle is known.
    fn try_addresses_and_unit(
        &self,
        service: &ServiceConfig,
        config: &Config,
        snapshot: &Snapshot,
    ) -> Result<(), Failure> {
        let mut ready = present_nodes(service, config, snapshot);
        let mut obstacles = Vec::new();
        if ready.is_empty() {
            obstacles.push("all its nodes are absent or drained".to_owned());
        }

        // An address cannot be tried if its interface may appear only when the steps run.
        let work = Work::of(service);
        let addresses = service
            .addresses
            .iter()
            .filter(|address| !work.may_create_interface_of(address))
            .map(|address| Question::Address(address.ip, address.interface.clone()));
        // Only a single unit is tried here. Any other list of steps is left to `try_steps`.
        let has_step_list = StepList::new(&service.name, &service.steps).is_some();
        let unit = if has_step_list { None } else { service.unit() };

        // Each question goes only to the nodes that have passed the previous ones.
        for question in addresses.chain(unit.map(Question::Describe)) {
            let answers = inquiry::ask(self.common, &ready, &question)?;
            ready.clear();
            for &node in answers.keys() {
                match inquiry::obstacle(&answers, node) {
                    Some(text) => obstacles.push(format!("{}: {text}", snapshot.name(node))),
                    None => ready.push(node),
                }
            }
        }

        if !ready.is_empty() || obstacles.is_empty() {
            return Ok(());
        }
        let name = &service.name;
        let obstacles = obstacles.join("; ");
        Err(Failure::new(
            format!("No node could run {name} with these settings ({obstacles})."),
            format!(
                "Nothing was changed. To store these settings anyway, run `cman service stop \
                 {name}` first."
            ),
        ))
    }
}
