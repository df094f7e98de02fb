//! KP-30: the units of a service with a list of steps.

use super::{StepList, order};
use crate::units::{
    Boot, Catalog, Composition, Definition, Dependencies, Former, ServiceUnit, is_within,
};
use cman_config::Step;

impl Composition {
    /// Reads each step as if it were a service, and joins them. That needs no generated file.
    ///
    /// # Errors
    /// The catalog cannot be read.
    pub fn of_steps<C: Catalog>(
        catalog: &mut C,
        boot: &Boot,
        list: &StepList,
        former: &Former,
    ) -> Result<Self, C::Error> {
        let catalog = &mut WithoutMounts(catalog, list);
        let possible = Former { units: former.units.clone(), ..Former::default() };
        let read = |index| Self::read(catalog, boot, &list.unit(index), &possible);
        let parts: Vec<_> = (0..list.steps.len()).map(read).collect::<Result<_, _>>()?;
        let step_units = parts.iter().map(|part| part.main.clone()).collect();
        let mut whole = Self { main: list.target(), step_units, ..Self::default() };
        for (index, part) in parts.into_iter().enumerate() {
            whole.add_step(list, index, part);
        }
        // These are the target, its further parts, and what still runs.
        let mut rest = Self::read(catalog, boot, &whole.main, former)?.units;
        rest.retain(|unit| !whole.has(&unit.name));
        whole.units.splice(..0, rest);

        if whole.obstacle.is_none() {
            whole.obstacle = order::conflict(catalog, boot, list, &whole)?;
        }
        Ok(whole)
    }

    fn has(&self, name: &str) -> bool {
        self.units.iter().any(|unit| unit.name == name)
    }

    fn add_step(&mut self, list: &StepList, index: usize, mut part: Self) {
        let step = &list.steps[index];
        if self.has(&part.main) {
            part.obstacle = Some(format!("{} is named by two steps", part.main));
        }
        part.units.retain(|ServiceUnit { name, .. }| {
            !self.has(name) && (*name == part.main || !self.step_units.contains(name))
        });
        for unit in &mut part.units {
            unit.step = Some(index);
            if unit.name == part.main && step.unit().is_none() {
                // KP-31 covers its work, also after a start that is interrupted.
                (unit.title, unit.has_lasting_work) = (Some(list.title(index)), false);
            }
        }
        self.units.splice(..0, part.units);
        self.used_mounts.extend(part.used_mounts);
        if let Step::Mount(mount) = step
            && !list.is_prepared(index)
        {
            self.needed_files.push((mount.device.clone(), step.to_string()));
        }
        if step.unit().is_some() {
            let is_mounted = |file: &str| {
                list.mounts_before(index).any(|mount| is_within(file, &mount.directory))
            };
            let may_appear = |file: &str| {
                let can_be_created = is_within(file, "/dev") || is_within(file, "/opt");
                is_mounted(file) || (can_be_created && list.is_prepared(index))
            };
            self.needed_files
                .extend(part.needed_files.into_iter().filter(|(file, _)| !may_appear(file)));
            if !list.is_prepared(index) {
                let files = part.preparable_files.into_iter();
                self.preparable_files.extend(files.filter(|(file, _)| !is_mounted(file)));
            }
            self.needed_users.extend(part.needed_users);
            self.obstacle = self.obstacle.take().or(part.obstacle);
            self.remarks.extend(part.remarks);
        }
    }
}

/// systemd shows a unit for each directory that a step has mounted. This catalog hides what those
/// mount, so that they do not seem to be foreign mounts.
struct WithoutMounts<'a, C>(&'a mut C, &'a StepList);

impl<C: Catalog> Catalog for WithoutMounts<'_, C> {
    type Error = C::Error;

    fn definition(&mut self, name: &str) -> Result<Definition, C::Error> {
        let mut unit = self.0.definition(name)?;
        if !unit.has_file {
            unit.mount
                .take_if(|found| self.1.mounts().any(|mount| mount.directory == found.directory));
        }
        Ok(unit)
    }

    fn dependencies(&mut self, name: &str) -> Result<Dependencies, C::Error> {
        self.0.dependencies(name)
    }

    fn is_order_generated(&mut self, later: &str, earlier: &str) -> Result<bool, C::Error> {
        self.0.is_order_generated(later, earlier)
    }
}
