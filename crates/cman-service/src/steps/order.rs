//! Finds a list of steps whose order contradicts the units' own files (KP-30).
//!
//! A service is a list of *steps*, each of which has a systemd unit. cman orders each step after
//! the one before it. If a unit also has to start after a later step, that is a cycle. systemd
//! breaks a cycle by leaving out some unit, so the service would run on one day and fail on the
//! next.

use super::StepList;
use crate::units::{Boot, Catalog, Composition, Definition, ServiceUnit};
use std::collections::{BTreeMap, BTreeSet};

/// Describes why systemd could not start the steps in their order; `None` if it can. `composition`
/// lists the units of the service, and `catalog` reads their definitions.
pub(super) fn conflict<C: Catalog>(
    catalog: &mut C,
    boot: &Boot,
    list: &StepList,
    composition: &Composition,
) -> Result<Option<String>, C::Error> {
    let order = Order::read(catalog, boot, composition)?;
    for (unit, step) in &order.step_of {
        let Some(definition) = order.starting.get(*unit) else { continue };

        // systemd lists dependencies in no fixed order. They are sorted, so that the same conflict
        // is reported each time.
        for awaited in BTreeSet::from_iter(&definition.after) {
            let Some((later, later_step)) = order.find_later_step(awaited, *step) else {
                continue;
            };
            // An order that cman has generated for the previous list of steps is about to go away.
            if catalog.is_order_generated(unit, awaited)? {
                continue;
            }
            let detour = if awaited == later { String::new() } else { format!(" (via {awaited})") };
            return Ok(Some(format!(
                "systemd starts {unit} after {later}{detour}; list {} before {}",
                list.unit(later_step),
                list.unit(*step)
            )));
        }
    }
    Ok(None)
}

/// What systemd has to put in order when the service starts.
struct Order<'a> {
    /// The index of the step to which each unit of the service belongs.
    step_of: BTreeMap<&'a str, usize>,
    /// The units that get a start job. systemd ignores the order of all others.
    starting: BTreeMap<String, Definition>,
}

impl<'a> Order<'a> {
    fn read<C: Catalog>(
        catalog: &mut C,
        boot: &Boot,
        composition: &'a Composition,
    ) -> Result<Self, C::Error> {
        let in_steps = || composition.units.iter().filter(|unit| unit.step.is_some());
        let step_of: BTreeMap<_, _> =
            in_steps().filter_map(|unit| Some((unit.name.as_str(), unit.step?))).collect();
        let starts = |unit: &&ServiceUnit| unit.is_wanted || unit.is_started;
        let mut to_visit: Vec<_> =
            in_steps().filter(starts).map(|unit| unit.name.clone()).collect();

        let mut visited = BTreeSet::new();
        let mut starting = BTreeMap::new();
        while let Some(name) = to_visit.pop() {
            // The units that the machine needs to boot are running already.
            if boot.needs(&name) || !visited.insert(name.clone()) {
                continue;
            }
            let unit = catalog.definition(&name)?;
            // An enabled unit outside the service normally runs since the boot, and gets no start
            // job.
            let is_running_already = unit.is_enabled && !step_of.contains_key(name.as_str());
            if !is_running_already && unit.load_problem.is_none() {
                to_visit.extend(unit.dependencies.pulled_in().cloned());
                starting.insert(name, unit);
            }
        }
        Ok(Self { step_of, starting })
    }

    /// Follows `After=` from the unit `first`, and looks for a unit that belongs to a later step
    /// than `step`. That may be `first` itself. Returns the unit and the index of its step.
    fn find_later_step<'b>(&'b self, first: &'b str, step: usize) -> Option<(&'b str, usize)> {
        let mut to_visit = BTreeSet::from([first]);
        let mut visited = BTreeSet::new();
        while let Some(name) = to_visit.pop_first() {
            let Some(unit) = self.starting.get(name) else { continue };
            match self.step_of.get(name) {
                Some(&found) if found > step => return Some((name, found)),
                // This unit belongs to the same or an earlier step. Its own dependencies need not
                // be followed here, because the caller searches from each unit of the service.
                Some(_) => {}
                None if visited.insert(name) => {
                    to_visit.extend(unit.after.iter().map(String::as_str))
                }
                None => {}
            }
        }
        None
    }
}
