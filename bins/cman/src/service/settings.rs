//! `cman service add` and `cman service set`.

use super::{Goal, Services, composition, find, free_address, listing::Snapshot};
use crate::{config::wrong_options::service_option, ui::Answer};
use cman_cli::Failure;
use cman_config::{SERVICE_NEEDS, ServiceConfig};
use cman_edit::NewService;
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
        let (name, config) = (given.name, self.configuration()?);
        let old = find(&config, name)?;
        refuse_unused(given, Some(old), unset)?;
        let interface = given.interface.or(old.interface.as_deref());
        free_address::check(self.daemon()?, &NewService { interface, ..*given })?;
        let real_name = given.unit.and_then(composition::real_name);
        let given = NewService { unit: real_name.as_deref().or(given.unit), ..*given };
        let before = self.daemon()?.as_mut().map(Snapshot::read).transpose()?;
        let mut answer = self.change(|file| cman_edit::change_service(file, &given, unset))?;
        let Some(before) = before else { return Ok(answer) };

        let changed = self.configuration()?;
        let new = find(&changed, name)?;
        if old.unit != new.unit {
            self.tell(self.describe(&config, name)?.after_removing());
        }
        let has_other_work = Work::of(old) != Work::of(new);
        if has_other_work || (&old.nodes, old.admits_others) != (&new.nodes, new.admits_others) {
            answer = self.tell_units(answer, name)?;
        }
        self.end_back_off(name)?;
        let holder = before.holder(name).and_then(|it| changed.node(it.node));
        let goal = if !new.enabled {
            Goal::Gone
        } else if has_other_work || holder.is_some_and(|node| new.rank(node).is_none()) {
            Goal::RunsAnew(&before)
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
