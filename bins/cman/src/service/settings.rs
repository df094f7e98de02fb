//! `cman service add` and `cman service set`.

use super::{
    Goal, Services, composition, find, free_address, listing::Snapshot, rebalance, step_options,
    undo,
};
use crate::{
    config::{
        change,
        wrong_options::{self, service_option},
    },
    ui::Answer,
};
use cman_config::{
    Config, Parsed, ServiceConfig, Step,
    agent_parameters::NAME,
    combinations::FenceKind,
    service_settings::{FENCING, Order, STOP_TIME, Setting, Value},
};
use cman_edit::{EditableFile, Edited, NewService};
use cman_service::{Work, inquiry::Question};
use cman_tool_support::Failure;
use cman_types::{FeatureLevel, holder_state::HolderState};
use std::net::IpAddr;

impl Services<'_> {
    pub(crate) fn add(&self, service: &NewService<'_>) -> Result<Answer, Failure> {
        refuse_unused(service, None, &[])?;
        // An invalid configuration is reported by the change below.
        let config = self.configuration().ok();
        let existing = config.as_ref().and_then(|config| find(config, service.name).ok());
        let old_steps = existing.map_or(&[][..], |existing| &existing.steps);
        let steps =
            cman_edit::with_lasting_names(service.name, old_steps, &with_real_names(service.steps));
        let service = NewService { steps: &steps, ..*service };
        if let Some(existing) = existing {
            return self.add_again(&service, existing);
        }
        let answer = match self.add_new(&service) {
            Ok(answer) => answer,
            Err(failure) => {
                // A playbook runs the same command on all nodes at once.
                let config = self.configuration().ok();
                let rival = config.as_ref().and_then(|config| find(config, service.name).ok());
                return self.add_again(&service, rival.ok_or(failure)?);
            }
        };
        let file = self.cluster.configuration()?.config;
        let parsed = cman_config::parse(file.name(), file.bytes())?;
        self.tell(split_warning(&parsed, find(&parsed.config, service.name)?));
        self.tell(rebalance::level_note(&parsed.config));
        self.conclude_start(self.tell_units(answer, service.name)?, service.name)
            .map_err(|failure| self.take_back(service.name, failure))
    }

    /// Tries a new service out, and puts it into the configuration.
    fn add_new(&self, service: &NewService<'_>) -> Result<Answer, Failure> {
        let edit = |file: &EditableFile| {
            cman_edit::spread_new_services(file, cman_edit::add_service(file, service)?)
        };
        // Without a daemon, the file may be meant for another network.
        if let Some(mut daemon) = self.daemon()? {
            let file = self.cluster.configuration()?.config;
            let next = preview(&file, &edit(&file)?)?;
            let new = find(&next, service.name)?;
            free_address::check(&mut daemon, new)?;
            self.try_check(None, new, &next, &Snapshot::read(&mut daemon)?)?;
            self.try_steps(None, new, &next, &Snapshot::read(&mut daemon)?)?;
        }
        self.change(edit)
    }

    /// Succeeds without a change if the service exists with the same settings, so that a script can
    /// be run twice. A service that was stopped or moved in the meantime stays as it is.
    fn add_again(
        &self,
        given: &NewService<'_>,
        existing: &ServiceConfig,
    ) -> Result<Answer, Failure> {
        let name = given.name;
        // Parsed settings are compared, so that defaults and spelling make no difference.
        let file = self.cluster.configuration()?.config;
        let without =
            EditableFile::read(file.name(), &cman_edit::remove_service(&file, name)?.bytes)?;
        let added = preview(&without, &cman_edit::add_service(&without, given)?)?;
        let wanted = ServiceConfig {
            enabled: existing.enabled,
            spread_order: existing.spread_order.clone(),
            discarded_copy: existing.discarded_copy,
            ..find(&added, name)?.clone()
        };
        if wanted != *existing {
            return Err(Failure::new(
                format!("Service {name} already exists with different settings."),
                format!(
                    "`cman service show {name}` lists them, and `cman service set {name}` changes \
                     them."
                ),
            ));
        }
        let mut answer = change::unchanged();
        let Some(mut daemon) = self.daemon()? else { return Ok(answer) };
        let now = Snapshot::read(&mut daemon)?;
        if now.is_quorate {
            answer = self.tell_units(answer, name)?;
        }
        Ok(now.report(answer, &[name]))
    }

    /// `unset` names attributes.
    pub(crate) fn set(&self, given: &NewService<'_>, unset: &[&str]) -> Result<Answer, Failure> {
        let (name, file) = (given.name, self.cluster.configuration()?.config);
        let config = cman_config::parse(file.name(), file.bytes())?.config;
        let old = find(&config, name)?;
        refuse_empty(given)?;
        refuse_contradiction(given, unset)?;
        let steps = step_options::merge(&old.steps, &with_real_names(given.steps), unset)?;
        let steps = cman_edit::with_lasting_names(name, &old.steps, &steps);
        let others = unset.iter().copied().filter(|name| !Step::KINDS.contains(name));
        let loses_steps = steps.is_empty() && !old.steps.is_empty();
        let unset = &others.chain(loses_steps.then_some("unit")).collect::<Vec<_>>();
        let steps = if steps == old.steps { &[][..] } else { &steps };
        let given = NewService { steps, ..*given };
        refuse_unused(&given, Some(old), unset)?;
        refuse_taken(&given, &config)?;
        let edit = |file: &EditableFile| cman_edit::change_service(file, &given, unset);
        let Some(mut daemon) = self.daemon()? else { return self.change(edit) };

        let next = preview(&file, &edit(&file)?)?;
        let (new, before) = (find(&next, name)?, Snapshot::read(&mut daemon)?);
        free_address::check(&mut daemon, new)?;
        self.try_change(old, new, &next, &before)?;
        let answer = self.change(edit).map_err(|failure| explain_names(failure, new, &config))?;
        self.follow_change(answer, name, &config, &before).map_err(|failure| {
            let has_failed =
                old.steps != new.steps && self.have_steps_failed(name).unwrap_or(false);
            let failure = if has_failed { self.take_steps_back(old, failure) } else { failure };
            match self.undo_command(&file, old) {
                Some(command) => failure.then(&command.advice()),
                None => failure,
            }
        })
    }

    /// The command that leads from the present settings to those in a former file.
    fn undo_command(&self, file: &EditableFile, old: &ServiceConfig) -> Option<undo::Command> {
        let present = self.cluster.configuration().ok()?.config;
        let config = cman_config::parse(present.name(), present.bytes()).ok()?.config;
        undo::command((file, old), (&present, find(&config, &old.name).ok()?))
    }

    /// KP-36
    fn take_steps_back(&self, old: &ServiceConfig, failure: Failure) -> Failure {
        let former = NewService { name: &old.name, steps: &old.steps, ..NewService::default() };
        let unset = Vec::from_iter(old.steps.is_empty().then_some("unit"));
        let restore = || {
            let (config, before) =
                (self.configuration()?, Snapshot::read(&mut self.common.connect_admin()?)?);
            let answer = self.change(|file| cman_edit::change_service(file, &former, &unset))?;
            self.follow_change(answer, &old.name, &config, &before)
        };
        failure.with_advice(match restore() {
            Ok(_) => "The service is running with its previous steps again.".to_owned(),
            Err(other) => {
                format!("Going back to the previous steps has failed too. {}", other.sentence)
            }
        })
    }

    /// Waits until the keepers have followed a change. `config` was in force before it.
    fn follow_change(
        &self,
        mut answer: Answer,
        name: &str,
        config: &Config,
        before: &Snapshot,
    ) -> Result<Answer, Failure> {
        let changed = self.configuration()?;
        let (old, new) = (find(config, name)?, find(&changed, name)?);
        self.tell(self.unblocked(config, name, &new.steps)?);
        let has_other_work = Work::of(old) != Work::of(new);
        // A list of steps keeps its unit, for which the holder names the old steps until they stop.
        let tells_later = old.steps != new.steps && old.unit() == new.unit();
        if !tells_later
            && (has_other_work
                || (&old.nodes, old.admits_others) != (&new.nodes, new.admits_others))
        {
            answer = self.tell_units(answer, name)?;
        }
        self.end_back_off(name)?;
        // A new time limit, for example, cannot make a service healthy that is still recovering.
        let commands = |service: &ServiceConfig| {
            let check = service.check.as_ref().map(|check| (check.command.clone(), check.port));
            (check, service.ready.as_ref().map(|ready| ready.command.clone()))
        };
        let stays_in_trouble = !starts_anew(old, new, &changed, before)
            && commands(old) == commands(new)
            && before.holder_state(name).is_some_and(|state| state != HolderState::Running);
        if before.paused_on(name).is_some() || stays_in_trouble {
            return Ok(before.report(answer, &[name]));
        }
        let goal = if !new.enabled {
            Goal::Gone
        } else if starts_anew(old, new, &changed, before) {
            Goal::RunsAnew(before)
        } else {
            Goal::Runs
        };
        let answer = self.conclude(answer, &[name], goal)?;
        if tells_later { self.tell_units(answer, name) } else { Ok(answer) }
    }

    fn tell_units(&self, answer: Answer, name: &str) -> Result<Answer, Failure> {
        let config = self.configuration()?;
        // A keeper that has not seen the change yet would report that the target which it is about
        // to generate does not exist.
        if let Some(service) = find(&config, name).ok().filter(|service| service.unit().is_some()) {
            self.ask_keepers(service, &config, &Question::Version(config.config_version))?;
        }
        let description = self.describe(&config, name)?;
        self.tell(description.overview(name));
        Ok(description.add_to(answer))
    }
}

/// With `two_node`, a node that is only cut off from its disks keeps running, with its addresses.
fn split_warning(file: &Parsed, service: &ServiceConfig) -> Option<String> {
    let mut kinds = file.config.nodes.iter().map(|node| FenceKind::of(&file.fencing, node.id));
    let survives_fencing = file.config.two_node && kinds.any(|kind| kind == FenceKind::Storage);
    (survives_fencing && !service.addresses.is_empty()).then(|| {
        format!(
            "Warning: if the two nodes lose contact, both may have the address of {}, because \
             storage fencing leaves the fenced node running. Use power fencing, or replace \
             `two_node` with a witness: see cman-two-nodes(7).",
            service.name
        )
    })
}

/// The configuration after a change that is not made yet.
fn preview(file: &EditableFile, edited: &Edited) -> Result<Config, Failure> {
    wrong_options::refuse(file, &edited.bytes)?;
    Ok(cman_config::parse(file.name(), &edited.bytes)?.config)
}

/// Adds advice to the refusal of a change that may have needed a higher feature level only to store
/// the names of agents (KP-38). `present` is the configuration in force.
fn explain_names(failure: Failure, new: &ServiceConfig, present: &Config) -> Failure {
    let is_named = |step: &Step| step.agent().is_some_and(|agent| agent.value(NAME).is_some());
    if present.feature_level >= FeatureLevel::AGENT_EXTENSIONS || !new.steps.iter().any(is_named) {
        return failure;
    }
    failure.then(&format!(
        "An agent keeps its instance name at another position only with feature level 4. Until \
         then, leave each agent at its position, or rename it: give it {NAME}={}-N, where N is its \
         new position.",
        new.name
    ))
}

fn with_real_names(steps: &[Step]) -> Vec<Step> {
    let real = |step: &Step| step.unit().and_then(composition::real_name).map(Step::Unit);
    steps.iter().map(|step| real(step).unwrap_or_else(|| step.clone())).collect()
}

/// Whether a change stops the service where it runs.
pub(super) fn starts_anew(
    old: &ServiceConfig,
    new: &ServiceConfig,
    config: &Config,
    now: &Snapshot,
) -> bool {
    let holder = now.holder(&old.name).and_then(|it| config.node(it.node));
    Work::of(old) != Work::of(new) || holder.is_some_and(|node| !new.is_meant_for(node))
}

/// An empty variable of a script must not remove a setting.
fn refuse_empty(given: &NewService<'_>) -> Result<(), Failure> {
    let empty = given.attributes().find(|(_, value)| value.trim().is_empty());
    empty.map_or(Ok(()), |(name, _)| {
        let sentence = format!("`{}` is empty.", service_option(name));
        Err(Failure::new(sentence, format!("Give it a value, or use `--unset {name}`.")))
    })
}

fn refuse_contradiction(given: &NewService<'_>, unset: &[&str]) -> Result<(), Failure> {
    let is_step = |name: &str| given.steps.iter().any(|step| step.kind() == name);
    let both = unset.iter().find(|&&name| is_step(name) || name != "unit" && given.has(name));
    both.map_or(Ok(()), |name| {
        let sentence = format!("`{}` is both given and unset.", service_option(name));
        Err(Failure::new(sentence, "Leave one of them out."))
    })
}

/// The check of the file would name the first of both services as the owner.
fn refuse_taken(given: &NewService<'_>, config: &Config) -> Result<(), Failure> {
    let ips =
        given.addresses.iter().filter_map(|it| it.split(['/', '@']).next()?.trim().parse().ok());
    let ips: Vec<IpAddr> = ips.collect();
    let is_given = |step: &&Step| {
        given.steps.iter().any(|it| match it.unit().zip(step.unit()) {
            Some((given, unit)) => composition::names_unit(given, unit),
            None => it.overlaps(step),
        })
    };
    for other in config.services.iter().filter(|it| it.name != given.name) {
        let address = other.ips().find(|ip| ips.contains(ip)).map(|ip| ip.to_string());
        if let Some(taken) =
            address.or_else(|| other.steps.iter().find(is_given).map(Step::to_string))
        {
            let sentence = format!("{taken} belongs to the service {}.", other.name);
            return Err(Failure::new(sentence, "Give each service its own addresses and steps."));
        }
    }
    Ok(())
}

/// Refuses an option that would have no effect. It might raise the feature level for nothing.
fn refuse_unused(
    given: &NewService<'_>,
    old: Option<&ServiceConfig>,
    unset: &[&str],
) -> Result<(), Failure> {
    let kept = |setting: &Setting| old.filter(|_| !unset.contains(&setting.name));
    let will_have = |setting: &Setting| {
        given.has(setting.name) || kept(setting).is_some_and(|old| setting.is_present_in(old))
    };
    for setting in Order::Validation.settings() {
        if given.has(setting.name)
            && let Some(needed) =
                setting.needs.iter().find(|needed| !needed.with_alternatives().any(will_have))
        {
            let option = service_option(setting.name);
            let needed = service_option(needed.name);
            let sentence = format!("`{option}` has no effect in a service without `{needed}`.");
            return Err(Failure::new(sentence, format!("Leave it out, or add `{needed}`.")));
        }
    }
    let fencing = given.value(&FENCING).or_else(|| kept(&FENCING).and_then(FENCING.value_in));
    if given.has(STOP_TIME.name) && fencing != Some(Value::Switch(false)) {
        return Err(Failure::new(
            "`--stop-time` has no effect while fencing is on for the service.",
            "Leave it out; or, if the unit writes no shared data, add `--fencing off`.",
        ));
    }
    Ok(())
}
