//! `cman service add` and `cman service set`.

use super::{Goal, Services, composition, find, free_address, listing::Snapshot, undo};
use crate::{
    config::wrong_options::{self, service_option},
    ui::Answer,
};
use cman_cli::Failure;
use cman_config::{Config, SERVICE_NEEDS, ServiceConfig};
use cman_edit::{EditableFile, NewService};
use cman_keeper_core::Work;

impl Services<'_> {
    pub(crate) fn add(&self, service: &NewService<'_>) -> Result<Answer, Failure> {
        refuse_unused(service, None, &[])?;
        free_address::check(self.daemon()?, service)?;
        let real_name = service.unit.and_then(composition::real_name);
        let service = NewService { unit: real_name.as_deref().or(service.unit), ..*service };
        let answer = self.change(|file| cman_edit::add_service(file, &service))?;
        self.conclude(self.tell_units(answer, service.name)?, &[service.name], Goal::Runs)
    }

    /// `unset` names attributes.
    pub(crate) fn set(&self, given: &NewService<'_>, unset: &[&str]) -> Result<Answer, Failure> {
        let (name, file) = (given.name, self.cluster.configuration()?.config);
        let config = cman_config::parse(file.name(), file.bytes())?.config;
        let old = find(&config, name)?;
        refuse_empty(given)?;
        refuse_unused(given, Some(old), unset)?;
        refuse_taken(given, &config)?;
        let interface = given.interface.or(old.interface.as_deref());
        free_address::check(self.daemon()?, &NewService { interface, ..*given })?;
        let real_name = given.unit.and_then(composition::real_name);
        let given = NewService { unit: real_name.as_deref().or(given.unit), ..*given };
        let edit = |file: &EditableFile| cman_edit::change_service(file, &given, unset);
        let Some(mut daemon) = self.daemon()? else { return self.change(edit) };

        let next_file = EditableFile::read(file.name(), &edit(&file)?.bytes)?;
        wrong_options::refuse(&file, next_file.bytes())?;
        let next = cman_config::parse(file.name(), next_file.bytes())?.config;
        let (new, before) = (find(&next, name)?, Snapshot::read(&mut daemon)?);
        if before.holder(name).is_some() && starts_anew(old, new, &next, &before) {
            self.try_out(new, &next, &before)?;
        }
        self.follow_change(self.change(edit)?, name, &config, &before).map_err(|failure| {
            let Some(command) = undo::command(name, &file, &next_file) else { return failure };
            failure.then(&format!("To undo the change: {command}"))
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
        if old.unit != new.unit {
            self.tell(self.describe(config, name)?.after_removing());
        }
        let has_other_work = Work::of(old) != Work::of(new);
        if has_other_work || (&old.nodes, old.admits_others) != (&new.nodes, new.admits_others) {
            answer = self.tell_units(answer, name)?;
        }
        self.end_back_off(name)?;
        let goal = if !new.enabled {
            Goal::Gone
        } else if starts_anew(old, new, &changed, before) {
            Goal::RunsAnew(before)
        } else {
            Goal::Runs
        };
        self.conclude(answer, &[name], goal)
    }

    fn tell_units(&self, answer: Answer, name: &str) -> Result<Answer, Failure> {
        let description = self.describe(&self.configuration()?, name)?;
        self.tell(description.overview(name));
        Ok(description.add_to(answer))
    }
}

/// Whether a change stops the service where it runs.
fn starts_anew(old: &ServiceConfig, new: &ServiceConfig, config: &Config, now: &Snapshot) -> bool {
    let holder = now.holder(&old.name).and_then(|it| config.node(it.node));
    Work::of(old) != Work::of(new) || holder.is_some_and(|node| new.rank(node).is_none())
}

/// An empty variable of a script must not remove a setting.
fn refuse_empty(given: &NewService<'_>) -> Result<(), Failure> {
    let empty = given.attributes().find(|(_, value)| value.trim().is_empty());
    empty.map_or(Ok(()), |(name, _)| {
        let sentence = format!("`{}` is empty.", service_option(name));
        Err(Failure::new(sentence, format!("Give it a value, or use `--unset {name}`.")))
    })
}

/// The check of the file would name the first of both services as the owner.
fn refuse_taken(given: &NewService<'_>, config: &Config) -> Result<(), Failure> {
    let address = given.address.and_then(|it| it.trim().parse().ok());
    let is_given = |unit: &str| given.unit.is_some_and(|it| composition::names_unit(it, unit));
    for other in config.services.iter().filter(|it| it.name != given.name) {
        let address = other.address.filter(|it| Some(*it) == address).map(|it| it.to_string());
        if let Some(taken) = address.or_else(|| other.unit.clone().filter(|it| is_given(it))) {
            let sentence = format!("{taken} belongs to the service {}.", other.name);
            return Err(Failure::new(sentence, "Give each service its own address and unit."));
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
    let is_given = |name: &str| given.attributes().any(|(it, _)| it == name);
    if let Some(name) = unset.iter().find(|name| is_given(name)) {
        let sentence = format!("`{}` is both given and unset.", service_option(name));
        return Err(Failure::new(sentence, "Leave one of them out."));
    }
    let kept = |name: &str| old.filter(|_| !unset.contains(&name));
    let lacks = |name| !is_given(name) && !kept(name).is_some_and(|old| has(old, name));
    if let Some((name, needed)) = SERVICE_NEEDS.iter().find(|it| is_given(it.0) && lacks(it.1)) {
        let (option, needed) = (service_option(name), service_option(needed));
        let sentence = format!("`{option}` has no effect in a service without `{needed}`.");
        return Err(Failure::new(sentence, format!("Leave it out, or add `{needed}`.")));
    }
    let old_fencing = kept("fencing").filter(|old| old.unit.is_some()).map(|old| old.fencing);
    if given.stop_time.is_some() && given.fencing.or(old_fencing) != Some(false) {
        return Err(Failure::new(
            "`--stop-time` has no effect in a service whose successor waits for fencing.",
            "Leave it out; or, if the unit writes no shared data, add `--fencing off`.",
        ));
    }
    Ok(())
}

/// Whether a service has one of the attributes that others need.
fn has(service: &ServiceConfig, attribute: &str) -> bool {
    match attribute {
        "address" => service.address.is_some(),
        "unit" => service.unit.is_some(),
        "nodes" => !service.nodes.is_empty(),
        "check" => service.check.is_some(),
        _ => false,
    }
}
