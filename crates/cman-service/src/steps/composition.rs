//! Finds the systemd units of a service that consists of several steps (KP-30).
//!
//! A *step* is a mount, a DRBD resource, an OCF agent or a systemd unit. cman generates a unit for
//! each step that has none, and a target that starts all steps. A [`Composition`] lists the units
//! that belong to a service, and what they need in order to start.

use super::{StepList, order};
use crate::units::{
    Boot, Catalog, Composition, Definition, Dependencies, Former, ServiceUnit, is_within,
};
use cman_config::Step;

impl Composition {
    /// Reads each step as if it were a service of its own, and joins the results. This works before
    /// any unit file has been generated. `former` is what belonged to the service the last time.
    pub fn of_steps<C: Catalog>(
        catalog: &mut C,
        boot: &Boot,
        list: &StepList,
        former: &Former,
    ) -> Result<Self, C::Error> {
        let catalog = &mut WithoutStepMounts { inner: catalog, list };

        // `former.running` lists earlier units of the service that may still be running. `read`
        // adds them to whatever it reads, so each step would claim them. They are therefore left
        // out here, and added once, with the target below.
        let former_units = Former { units: former.units.clone(), ..Former::default() };
        let read = |index| Self::read(catalog, boot, &list.unit(index), &former_units);
        let parts: Vec<_> = (0..list.steps.len()).map(read).collect::<Result<_, _>>()?;

        let step_units = parts.iter().map(|part| part.main.clone()).collect();
        let mut service = Self { main: list.target(), step_units, ..Self::default() };
        for (index, part) in parts.into_iter().enumerate() {
            service.add_step(list, index, part);
        }

        // The target, its other parts, and the former units that are still running belong to no
        // step. They go to the front of the list, so that they stop first.
        let mut rest = Self::read(catalog, boot, &service.main, former)?.units;
        rest.retain(|unit| !service.has(&unit.name));
        service.units.splice(..0, rest);

        if service.obstacle.is_none() {
            service.obstacle = order::conflict(catalog, boot, list, &service)?;
        }
        Ok(service)
    }

    fn has(&self, name: &str) -> bool {
        self.units.iter().any(|unit| unit.name == name)
    }

    /// Adds `part`, the composition of the step with this index.
    fn add_step(&mut self, list: &StepList, index: usize, mut part: Self) {
        let step = &list.steps[index];
        let is_generated = step.unit().is_none();
        if self.has(&part.main) {
            part.obstacle = Some(format!("{} is named by two steps", part.main));
        }

        // A unit belongs to the step that names it, or else to the first step that includes it.
        part.units.retain(|ServiceUnit { name, .. }| {
            !self.has(name) && (*name == part.main || !self.step_units.contains(name))
        });
        for unit in &mut part.units {
            unit.step = Some(index);
            if unit.name == part.main && is_generated {
                unit.title = Some(list.title(index));
                // `has_lasting_work` is for units whose work only systemd can stop. The keeper, the
                // program that runs the services, tracks the work of a generated unit in a file,
                // and stops it itself if necessary, even after an interrupted start (KP-31).
                unit.has_lasting_work = false;
            }
        }
        // The units are listed in the order in which they stop, so later steps come first.
        self.units.splice(..0, part.units);
        self.used_mounts.extend(part.used_mounts);
        self.disk_users.extend(part.disk_users);

        // An earlier unit, agent or DRBD resource may create a device or a file, which therefore
        // need not exist before the service starts.
        let is_prepared = list.is_prepared(index);
        if let Step::Mount(mount) = step
            && !is_prepared
        {
            self.needed_files.push((mount.device.clone(), step.to_string()));
        }
        // The rest concerns unit files that an operator has written.
        if is_generated {
            return;
        }

        let is_on_earlier_mount =
            |file: &str| list.mounts_before(index).any(|mount| is_within(file, &mount.directory));
        let may_appear = |file: &str| {
            // An earlier step may activate a device, or mount software in /opt.
            let can_be_created = is_within(file, "/dev") || is_within(file, "/opt");
            is_on_earlier_mount(file) || (can_be_created && is_prepared)
        };
        let files = part.needed_files.into_iter();
        self.needed_files.extend(files.filter(|(file, _)| !may_appear(file)));
        // These are environment files and working directories, which any earlier program may
        // create.
        if !is_prepared {
            let files = part.preparable_files.into_iter();
            self.preparable_files.extend(files.filter(|(file, _)| !is_on_earlier_mount(file)));
        }

        self.needed_accounts.extend(part.needed_accounts);
        self.obstacle = self.obstacle.take().or(part.obstacle);
        self.remarks.extend(part.remarks);
    }
}

/// A catalog of units that hides the mounts which the steps have made.
///
/// For each mounted directory, systemd shows a mount unit that has no unit file. Suppose that a
/// step mounts /srv/db, and a later unit depends on that directory. It would then seem to depend on
/// a mount that does not belong to the service, and so does not move with it.
struct WithoutStepMounts<'a, C> {
    inner: &'a mut C,
    list: &'a StepList,
}

impl<C: Catalog> Catalog for WithoutStepMounts<'_, C> {
    type Error = C::Error;

    fn definition(&mut self, name: &str) -> Result<Definition, C::Error> {
        let mut unit = self.inner.definition(name)?;
        if !unit.has_file {
            unit.mount.take_if(|found| {
                self.list.mounts().any(|mount| mount.directory == found.directory)
            });
        }
        Ok(unit)
    }

    fn dependencies(&mut self, name: &str) -> Result<Dependencies, C::Error> {
        self.inner.dependencies(name)
    }

    fn is_order_generated(&mut self, later: &str, earlier: &str) -> Result<bool, C::Error> {
        self.inner.is_order_generated(later, earlier)
    }
}
