//! Asks the keepers whether a service could run with new settings, before they come into force.

use super::{
    Services, composition::Description, copies, find, free_address, inquiry, listing::Snapshot,
    settings::starts_anew, waiting::has_no_candidate,
};
use cman_config::{Config, ServiceConfig};
use cman_service::{
    Work,
    inquiry::Question,
    reports::Role,
    steps::{StepList, Trial},
};
use cman_tool_support::Failure;
use cman_types::{FeatureLevel, NodeId};

/// The nodes that could get a service now.
pub(super) fn present_nodes(
    service: &ServiceConfig,
    config: &Config,
    now: &Snapshot,
) -> Vec<NodeId> {
    let meant = config.nodes.iter().filter(|it| service.is_meant_for(it) && !it.drained);
    meant.map(|it| it.id).filter(|id| now.is_member(*id)).collect()
}

impl Services<'_> {
    /// Fails if a whole new configuration would break a service that is running. A file may well
    /// describe the others before their programs are installed.
    pub(crate) fn try_configuration(&self, present: &[u8], next: &[u8]) -> Result<(), Failure> {
        let [Ok(present), Ok(next)] = [present, next].map(|file| cman_config::parse("", file))
        else {
            return Ok(());
        };
        for new in next.config.services.iter().filter(|service| service.enabled) {
            let old = find(&present.config, &new.name).ok().filter(|old| *old != new);
            let Some(old) = old else { continue };
            let Some(mut daemon) = self.daemon()? else { break };
            let now = Snapshot::read(&mut daemon)?;
            if now.is_quorate && now.holder(&new.name).is_some() {
                free_address::check(&mut daemon, new)?;
                self.try_change(old, new, &next.config, &now)?;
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
        now: &Snapshot,
    ) -> Result<(), Failure> {
        self.try_check(Some(old), new, config, now)?;
        if (&old.steps, &old.nodes, old.admits_others)
            != (&new.steps, &new.nodes, new.admits_others)
        {
            self.try_steps(Some(old), new, config, now)?;
        }
        if now.holder(&new.name).is_some() && starts_anew(old, new, config, now) {
            now.refuse_paused(&new.name)?;
            self.try_out(new, config, now)?;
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
        now: &Snapshot,
    ) -> Result<(), Failure> {
        let Some(trial) = Trial::of(service, config) else { return Ok(()) };
        let has_new_copy = copies::has_new_copy(old, service);
        let nodes =
            if has_new_copy { service.nodes.clone() } else { present_nodes(service, config, now) };
        let question = Question::Steps(Trial { has_new_copy, ..trial });
        let mut answers = inquiry::ask(self.common, &nodes, &question)?;
        let is_refused = nodes.iter().any(|&node| inquiry::obstacle(&answers, node).is_some());
        // The keepers of releases 0.3.0 and 0.4.0 read no questions at the first feature level.
        if !is_refused
            && answers.len() < nodes.len()
            && self.configuration()?.feature_level < FeatureLevel::SERVICES
        {
            self.change(|file| cman_edit::require_level(file, FeatureLevel::SERVICES))?;
            answers = inquiry::ask(self.common, &nodes, &question)?;
        }
        if let Some(silent) = nodes.iter().find(|node| has_new_copy && !answers.contains_key(node))
        {
            let node = now.name(*silent);
            return Err(Failure::new(
                format!("The DRBD resource cannot be checked on {node}, which does not answer."),
                format!("No service was changed. Start cman on {node}, or upgrade it there."),
            ));
        }
        let has_suitable_node =
            answers.keys().any(|&node| inquiry::obstacle(&answers, node).is_none());
        let advice = if has_suitable_node && service.drbd().is_none() {
            "No service was changed. Correct that, or name the suitable nodes with `--nodes`."
        } else {
            "No service was changed. Correct that, and repeat the command."
        };
        let names = nodes.iter().map(|&node| (node, now.name(node).to_string()));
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

    /// KP-36: removes a new service whose steps have failed on all nodes. Some wrong parameters
    /// show only when the earlier steps run.
    pub(super) fn take_back(&self, name: &str, failure: Failure) -> Failure {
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

    pub(super) fn have_steps_failed(&self, name: &str) -> Result<bool, Failure> {
        let (config, now) =
            (self.configuration()?, Snapshot::read(&mut self.common.connect_admin()?)?);
        let service = find(&config, name)?;
        let nodes = present_nodes(service, &config, &now);
        let reports = now.reports(name);
        let has_failed = |&node: &NodeId| {
            reports.iter().any(|report| {
                let has_not_tried = matches!(
                    report.role(),
                    Role::NotReady(_) | Role::Occupied(_) | Role::ForeignUse(_)
                );
                report.node() == node && !has_not_tried
            })
        };
        Ok(StepList::new(name, &service.steps).is_some()
            && now.is_quorate
            && has_no_candidate(&now, name)
            && !nodes.is_empty()
            && nodes.iter().all(has_failed))
    }

    /// Fails if each of its nodes that answers has an obstacle.
    fn try_out(
        &self,
        service: &ServiceConfig,
        config: &Config,
        now: &Snapshot,
    ) -> Result<(), Failure> {
        let mut ready = present_nodes(service, config, now);
        let mut obstacles = Vec::new();
        if ready.is_empty() {
            obstacles.push("all its nodes are absent or drained".to_owned());
        }
        let work = Work::of(service);
        let addresses = service
            .addresses
            .iter()
            .filter(|address| !work.may_create_interface_of(address))
            .map(|address| Question::Address(address.ip, address.interface.clone()));
        // A list of steps has its own trial.
        let unit =
            service.unit().filter(|_| StepList::new(&service.name, &service.steps).is_none());
        for question in addresses.chain(unit.map(Question::Describe)) {
            let answers = inquiry::ask(self.common, &ready, &question)?;
            ready.clear();
            for &node in answers.keys() {
                match inquiry::obstacle(&answers, node) {
                    Some(text) => obstacles.push(format!("{}: {text}", now.name(node))),
                    None => ready.push(node),
                }
            }
        }
        if !ready.is_empty() || obstacles.is_empty() {
            return Ok(());
        }
        let (name, obstacles) = (&service.name, obstacles.join("; "));
        Err(Failure::new(
            format!("No node could run {name} with these settings ({obstacles})."),
            format!(
                "Nothing was changed. To store these settings anyway, run `cman service stop \
                 {name}` first."
            ),
        ))
    }
}
