//! `cman service add` and `cman service set`.
//!
//! A service consists of addresses and *steps* (DRBD resources, mounts, systemd units and OCF
//! agents). It is run by the *keepers*, one program on each node, which follow the cluster's
//! configuration. Both commands work in the same order:
//!
//! 1. They refuse options that are contradictory or useless.
//! 2. They ask the keepers whether the new settings could work.
//! 3. They change the configuration, and wait until the keepers have followed.
//! 4. If the new steps then fail on all nodes, they take them back.
//!
//! If no daemon runs on this machine, they only check the options and edit the file.

use super::{
    Goal, Services, composition, find, free_address, listing::Snapshot, step_options,
    still_blocked, undo,
};
use crate::{
    config::{
        apply, change,
        wrong_options::{self, service_option},
    },
    ui::Answer,
};
use cman_config::{
    Config, ServiceConfig, Step,
    service_settings::{CHECK, FENCING, Order, STOP_TIME, Setting, Value},
};
use cman_edit::{EditError, EditableFile, Edited, NewService};
use cman_reports::HolderState;
use cman_service::{Work, inquiry::Question};
use cman_tool_support::Failure;
use std::net::IpAddr;

/// Asks the operator to confirm a danger.
pub(super) type Confirm<'a> = &'a dyn Fn(&str) -> Result<(), Failure>;

impl Services<'_> {
    pub(crate) fn add(
        &self,
        service: &NewService<'_>,
        confirm: Confirm<'_>,
    ) -> Result<Answer, Failure> {
        let unset = [];
        refuse_unused(service, None, &unset)?;
        // An invalid configuration is reported by the change below.
        let config = self.configuration().ok();
        let existing = config.as_ref().and_then(|config| find(config, service.name).ok());
        // If the service exists, its OCF agents keep their instance names, so that repeating the
        // command gives the same steps.
        let old_steps = existing.map_or(&[][..], |existing| &existing.steps);
        let steps =
            cman_edit::with_lasting_names(service.name, old_steps, &with_real_names(service.steps));
        let service = NewService { steps: &steps, ..*service };
        if let Some(existing) = existing {
            return self.add_again(&service, existing);
        }

        let answer = match self.add_new(&service, confirm) {
            Ok(answer) => answer,
            Err(failure) => {
                // A playbook may run the same command on all nodes at once. If another node was
                // faster, the service exists now.
                let config = self.configuration().ok();
                let added_elsewhere =
                    config.as_ref().and_then(|config| find(config, service.name).ok());
                return self.add_again(&service, added_elsewhere.ok_or(failure)?);
            }
        };

        self.tell(self.remark_about_data(service.name)?);
        self.conclude_start(self.tell_units(answer, service.name)?, service.name)
            .map_err(|failure| self.remove_if_steps_failed(service.name, failure))
    }

    /// Tries a new service out, and puts it into the configuration.
    fn add_new(&self, service: &NewService<'_>, confirm: Confirm<'_>) -> Result<Answer, Failure> {
        let edit = |file: &EditableFile| {
            cman_edit::spread_new_services(file, cman_edit::add_service(file, service)?)
        };
        // Without a daemon nothing is tried, not even the addresses, because the file may be meant
        // for another network.
        if let Some(mut daemon) = self.daemon()? {
            let file = self.cluster.configuration()?.config;
            let next = preview(&file, &edit(&file)?)?;
            let new = find(&next, service.name)?;
            free_address::check(&mut daemon, new)?;
            self.try_check(None, new, &next, &Snapshot::read(&mut daemon)?)?;
            self.try_steps(None, new, &next, &Snapshot::read(&mut daemon)?)?;
            if let Some(danger) =
                self.check_data(None, new, &next, &Snapshot::read(&mut daemon)?)?
            {
                confirm(&danger)?;
            }
        }
        self.change(edit)
    }

    /// Succeeds without a change if the service exists with the same settings, so that a script can
    /// be run twice. A service that was stopped or moved in the meantime stays as it is.
    pub(super) fn add_again(
        &self,
        given: &NewService<'_>,
        existing: &ServiceConfig,
    ) -> Result<Answer, Failure> {
        let name = given.name;
        // Remove the service from a copy of the file, add it as given, and compare the parsed
        // results. That way defaults and spelling make no difference.
        let file = self.cluster.configuration()?.config;
        let without =
            EditableFile::read(file.name(), &cman_edit::remove_service(&file, name)?.bytes)?;
        let added = preview(&without, &cman_edit::add_service(&without, given)?)?;
        // These fields are state that `add` has no options for, so they are not compared.
        let wanted = ServiceConfig {
            enabled: existing.enabled,
            spread_order: existing.spread_order.clone(),
            discarded_copy: existing.discarded_copy,
            generation: existing.generation,
            replication_password: existing.replication_password.clone(),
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

        let mut answer = change::unchanged_in(&self.cluster);
        let Some(mut daemon) = self.daemon()? else { return Ok(answer) };
        let snapshot = Snapshot::read(&mut daemon)?;
        if snapshot.is_quorate {
            answer = self.tell_units(answer, name)?;
        }
        Ok(snapshot.report(answer, &[name]))
    }

    /// Changes the `given` settings of a service, and removes those in `unset`, which has the names
    /// of XML attributes and of kinds of steps.
    pub(crate) fn set(
        &self,
        given: &NewService<'_>,
        unset: &[&str],
        confirm: Confirm<'_>,
    ) -> Result<Answer, Failure> {
        let name = given.name;
        let file = self.cluster.configuration()?.config;
        let config = cman_config::parse(file.name(), file.bytes())?.config;
        let old = find(&config, name)?;
        refuse_empty(given)?;
        refuse_contradiction(given, unset)?;

        let steps = step_options::merge(&old.steps, &with_real_names(given.steps), unset)?;
        let steps = cman_edit::with_lasting_names(name, &old.steps, &steps);
        // The merge has dealt with the kinds of steps in `unset`. For the edit, an empty list of
        // steps means "unchanged", and unsetting `unit` removes all steps.
        let mut unset: Vec<_> =
            unset.iter().copied().filter(|name| !Step::KINDS.contains(name)).collect();
        if steps.is_empty() && !old.steps.is_empty() {
            unset.push("unit");
        }
        let steps = if steps == old.steps { &[][..] } else { &steps };
        let given = NewService { steps, ..*given };

        refuse_unused(&given, Some(old), &unset)?;
        refuse_taken(&given, &config)?;
        let edit = |file: &EditableFile| {
            // The edit is repeated on top of any change that overtakes it. The merged steps would
            // undo what that has done to the steps.
            if !given.steps.is_empty() || unset.contains(&"unit") {
                refuse_other_steps(file, old, given.steps)?;
            }
            cman_edit::change_service(file, &given, &unset)
        };
        let Some(mut daemon) = self.daemon()? else {
            let next = cman_config::parse(file.name(), &edit(&file)?.bytes);
            let new = next.as_ref().ok().and_then(|next| find(&next.config, name).ok());
            new.and_then(|new| apply::step_removal(old, new))
                .map_or(Ok(()), |danger| confirm(&danger))?;
            return self.change(edit);
        };

        let next = preview(&file, &edit(&file)?)?;
        let new = find(&next, name)?;
        let before = Snapshot::read(&mut daemon)?;
        free_address::check(&mut daemon, new)?;
        self.try_change(old, new, &next, &before)?;
        let local_data = self.check_data(Some(old), new, &next, &before)?;
        let dangers: Vec<_> = apply::step_removal(old, new).into_iter().chain(local_data).collect();
        if !dangers.is_empty() {
            confirm(&dangers.join(" "))?;
        }

        let answer = self.change(edit)?;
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

    /// Restores the previous steps after the new ones have failed on all nodes (KP-36). Returns
    /// `failure`, with advice that tells whether this has worked.
    fn take_steps_back(&self, old: &ServiceConfig, failure: Failure) -> Failure {
        let former = NewService { name: &old.name, steps: &old.steps, ..NewService::default() };
        // Unsetting `unit` removes all steps.
        let unset = if old.steps.is_empty() { vec!["unit"] } else { Vec::new() };
        let restore = || {
            let config = self.configuration()?;
            let before = Snapshot::read(&mut self.common.connect_admin()?)?;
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

    /// Waits until the keepers have followed a change, and reports the result. `config` and
    /// `before` are from before the change.
    fn follow_change(
        &self,
        mut answer: Answer,
        name: &str,
        config: &Config,
        before: &Snapshot,
    ) -> Result<Answer, Failure> {
        let changed = self.configuration()?;
        let old = find(config, name)?;
        let new = find(&changed, name)?;
        self.tell(still_blocked(old, &new.steps));

        // The operator is told which systemd units now make up the service. Several steps are
        // started through one generated unit, whose name stays the same when they change. Until the
        // old steps have stopped, the node that runs them would still describe those, so that has
        // to wait.
        let tell_units_later = old.steps != new.steps && old.unit() == new.unit();
        // The work of a service is what runs under its lock: its addresses and its steps.
        let has_other_work = Work::of(old) != Work::of(new);
        let has_other_nodes = old.nodes != new.nodes || old.admits_others != new.admits_others;
        if !tell_units_later && (has_other_work || has_other_nodes) {
            answer = self.tell_units(answer, name)?;
        }
        self.end_back_off(name)?;

        // Do not wait for a service that is paused for a maintenance. Nor for one that was already
        // in trouble, unless the change may cure it by restarting it or by altering a check.
        let checks = |service: &ServiceConfig| {
            let check = service.check.as_ref().map(|check| (check.command.clone(), check.port));
            (check, service.ready.as_ref().map(|ready| ready.command.clone()))
        };
        let stays_in_trouble = !change_restarts(old, new, &changed, before)
            && checks(old) == checks(new)
            && before.holder_state(name).is_some_and(|state| state != HolderState::Running);
        if before.paused_on(name).is_some() || stays_in_trouble {
            return Ok(before.report(answer, &[name]));
        }

        let goal = if !new.enabled {
            Goal::Gone
        } else if change_restarts(old, new, &changed, before) {
            Goal::RunsAnew(before)
        } else {
            Goal::Runs
        };
        let answer = self.conclude(answer, &[name], goal)?;
        if tell_units_later { self.tell_units(answer, name) } else { Ok(answer) }
    }

    /// Tells the operator which systemd units make up the service, and adds them to the answer.
    fn tell_units(&self, answer: Answer, name: &str) -> Result<Answer, Failure> {
        let config = self.configuration()?;
        // First wait until the keepers have seen the change. Otherwise one could report that the
        // systemd target which it is about to generate does not exist.
        if let Some(service) = find(&config, name).ok().filter(|service| service.unit().is_some()) {
            self.ask_keepers(service, &config, &Question::Version(config.config_version))?;
        }
        let description = self.describe(&config, name)?;
        self.tell(description.overview(name));
        Ok(description.add_to(answer))
    }
}

/// Fails if `file` gives the service neither its `old` steps nor the `wanted` ones.
fn refuse_other_steps(
    file: &EditableFile,
    old: &ServiceConfig,
    wanted: &[Step],
) -> Result<(), EditError> {
    let services = cman_config::parse(file.name(), file.bytes())?.config.services;
    let present = services.iter().find(|service| service.name == old.name);
    if present.is_some_and(|present| present.steps != old.steps && present.steps != wanted) {
        return Err(EditError::StepsOutdated(old.name.to_string()));
    }
    Ok(())
}

/// The configuration after a change that is not made yet.
pub(super) fn preview(file: &EditableFile, edited: &Edited) -> Result<Config, Failure> {
    wrong_options::refuse(file, &edited.bytes)?;
    Ok(cman_config::parse(file.name(), &edited.bytes)?.config)
}

/// Replaces aliases of systemd units with their real names.
fn with_real_names(steps: &[Step]) -> Vec<Step> {
    let real = |step: &Step| step.unit().and_then(composition::real_name).map(Step::Unit);
    steps.iter().map(|step| real(step).unwrap_or_else(|| step.clone())).collect()
}

/// Whether a change makes the service stop and start again: because its work changes, or because it
/// may no longer run on its present node.
pub(super) fn change_restarts(
    old: &ServiceConfig,
    new: &ServiceConfig,
    config: &Config,
    snapshot: &Snapshot,
) -> bool {
    let holder = snapshot.holder(&old.name).and_then(|holder| config.node(holder.node));
    Work::of(old) != Work::of(new) || holder.is_some_and(|node| !new.is_meant_for(node))
}

/// Refuses an empty value, so that an unset variable in a script does not remove a setting.
fn refuse_empty(given: &NewService<'_>) -> Result<(), Failure> {
    if let Some((name, _)) = given.attributes().find(|(_, value)| value.trim().is_empty()) {
        let sentence = format!("`{}` is empty.", service_option(name));
        return Err(Failure::new(sentence, format!("Give it a value, or use `--unset {name}`.")));
    }
    Ok(())
}

fn refuse_contradiction(given: &NewService<'_>, unset: &[&str]) -> Result<(), Failure> {
    let is_step = |name: &str| given.steps.iter().any(|step| step.kind() == name);
    // `has("unit")` is true for steps of any kind, so only `is_step` counts for that name.
    let is_given = |name: &str| is_step(name) || (name != "unit" && given.has(name));
    if let Some(name) = unset.iter().find(|name| is_given(name)) {
        let sentence = format!("`{}` is both given and unset.", service_option(name));
        return Err(Failure::new(sentence, "Leave one of them out."));
    }
    Ok(())
}

/// Refuses an address or a step that belongs to another service. Validating the file would find
/// that too, but would name whichever service comes first in it as the owner.
fn refuse_taken(given: &NewService<'_>, config: &Config) -> Result<(), Failure> {
    // An address may be followed by `/PREFIX` and `@INTERFACE`.
    let ips = given
        .addresses
        .iter()
        .filter_map(|address| address.split(['/', '@']).next()?.trim().parse().ok());
    let ips: Vec<IpAddr> = ips.collect();
    let is_given = |step: &&Step| {
        given.steps.iter().any(|new| match new.unit().zip(step.unit()) {
            Some((new_unit, unit)) => composition::names_unit(new_unit, unit),
            None => new.overlaps(step),
        })
    };

    for other in config.services.iter().filter(|other| other.name != given.name) {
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

/// Refuses an option that would have no effect, because the service lacks a setting that it depends
/// on.
pub(super) fn refuse_unused(
    given: &NewService<'_>,
    old: Option<&ServiceConfig>,
    unset: &[&str],
) -> Result<(), Failure> {
    // Returns the old service if it keeps its value of this setting.
    let kept = |setting: &Setting| if unset.contains(&setting.name) { None } else { old };
    let has_own_check = given.steps.iter().any(|step| step.postgresql().is_some());
    let will_have = |setting: &Setting| {
        given.has(setting.name)
            || (setting.name == CHECK.name && has_own_check)
            || kept(setting).is_some_and(|old| setting.is_present_in(old))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn with_unit(unit: &str) -> (EditableFile, ServiceConfig) {
        let text = format!(
            "<cluster name='a' config_version='1'><clusternodes><clusternode name='n1' nodeid='1'/>\
             </clusternodes><services><service name='web' unit='{unit}' fencing='off'/></services>\
             </cluster>"
        );
        let mut services = cman_config::parse("", text.as_bytes()).unwrap().config.services;
        (EditableFile::read("", text.as_bytes()).unwrap(), services.remove(0))
    }

    #[test]
    fn new_steps_do_not_replace_those_of_a_change_that_came_first() {
        let (unchanged, old) = with_unit("old");
        let (same_change, wanted) = with_unit("new");
        let (other_change, _) = with_unit("other");

        let is_allowed = |file| refuse_other_steps(file, &old, &wanted.steps).is_ok();
        assert!(is_allowed(&unchanged) && is_allowed(&same_change));
        assert!(!is_allowed(&other_change));
    }
}
