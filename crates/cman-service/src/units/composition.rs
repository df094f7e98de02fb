//! KP-14: the units that belong to a service.

use super::{
    Boot, Remark, advice,
    definition::{
        Catalog, Definition, Dependencies, has_type, is_mount_point, is_system_directory,
        mount_unit,
    },
};
use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

/// A service with more units is probably the whole machine.
const UNITS_MAX: usize = 256;

/// A unit that belongs to a service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServiceUnit {
    /// Its real name.
    pub name: String,
    /// Whether the keeper starts it: the service's own unit, or an enabled one that is not wanted.
    pub is_started: bool,
    /// Whether it starts with the service.
    pub is_wanted: bool,
    /// Whether the service has failed when it has ended without an error.
    pub must_stay: bool,
    /// Whether it runs only on demand, so that its failure is none of the service.
    pub is_on_demand: bool,
    /// Whether it gets a block (KP-15). Units that come and go at run time do not.
    pub is_blocked: bool,
    /// Whether a boot would start it.
    pub is_enabled: bool,
    /// Whether it stays active without a process, until a stop command ends its work.
    pub has_lasting_work: bool,
    /// Whether it starts a daemon and stays active when that ends, like an init script.
    pub is_daemon: bool,
    /// Whether its process only asks a daemon to run a container.
    pub is_engine_client: bool,
    /// Whether it may run containers, also through a script.
    pub uses_engine: bool,
    /// Whether it has `ExecStop=` or `ExecStopPost=`.
    pub has_stop_command: bool,
    /// Where its processes are.
    pub control_groups: Vec<String>,
    /// The directory of a mount.
    pub directory: Option<String>,
    /// The index of the step to which it belongs.
    pub step: Option<usize>,
    /// What operators call the step of a generated unit.
    pub title: Option<String>,
}

impl fmt::Display for ServiceUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.title.as_ref().unwrap_or(&self.name))
    }
}

/// What belonged to a service when it was last read. systemd forgets aliases, and the units that
/// nothing refers to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Former {
    /// The real name of its unit.
    pub main: Option<String>,
    /// Units that may belong to it.
    pub units: BTreeSet<String>,
    /// Units that belong to it whatever their files say now, because they may run.
    pub running: BTreeSet<String>,
}

/// A unit outside of a service without which systemd does not start one of the service's own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Requirement {
    /// The unit that is required, directly or through further ones.
    pub unit: String,
    /// The unit of the service.
    pub required_by: String,
    /// The units of which it is a part, and to whose service it therefore belongs.
    pub part_of: Vec<String>,
    /// Whether it is only wanted. systemd would start it, but the service can do without it.
    pub is_optional: bool,
}

/// What a service consists of on this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Composition {
    /// The real name of its unit.
    pub main: String,
    /// Its units, in the order in which they stop.
    pub units: Vec<ServiceUnit>,
    /// The real name of the unit of each step, if cman generates its unit.
    pub step_units: Vec<String>,
    /// Why it cannot start, as a clause.
    pub obstacle: Option<String>,
    /// The files without which it cannot start, each with the unit that needs it.
    pub needed_files: Vec<(String, String)>,
    /// The same for files that a command could create first, if the start had such a command.
    pub preparable_files: Vec<(String, String)>,
    /// The same for the accounts as which the units run.
    pub needed_users: Vec<(String, String)>,
    /// The other units that it requires, except for those of the boot.
    pub requirements: Vec<Requirement>,
    /// The directories of the mounts that it uses, but that stay on the node when it moves.
    pub used_mounts: Vec<String>,
    /// What will not work as an operator expects, as clauses.
    pub remarks: Vec<Remark>,
}

impl Composition {
    /// Reads what belongs to the unit with this name or alias.
    ///
    /// # Errors
    /// The catalog cannot be read.
    pub fn read<C: Catalog>(
        catalog: &mut C,
        boot: &Boot,
        unit: &str,
        former: &Former,
    ) -> Result<Self, C::Error> {
        let mut main = catalog.definition(unit)?;
        let is_kept = main.load_problem.is_some() || !former.running.is_empty();
        if let Some(name) = former.main.as_ref().filter(|_| is_kept) {
            main = catalog.definition(name)?;
        }
        let mut family = Family { main: main.name, ..Family::default() };
        let refusal = family.grow(catalog, boot, former)?;
        if refusal.is_some() {
            family.units.clear();
        }
        for name in &former.running {
            family.units.insert(name.clone(), catalog.definition(name)?);
        }
        let wanted = family.wanted();
        let units = family.stop_order().into_iter().map(|unit| family.service_unit(unit, &wanted));
        Ok(Self {
            units: units.collect(),
            obstacle: refusal.or(main.load_problem).or_else(|| advice::missing_unit(&family)),
            needed_files: advice::needed_files(&family),
            preparable_files: advice::preparable_files(&family),
            needed_users: advice::needed_users(&family),
            requirements: family.requirements(catalog, boot)?,
            used_mounts: family.used_mounts(),
            remarks: advice::remarks(&family),
            main: family.main,
            step_units: Vec::new(),
        })
    }

    /// Gives up the units that belong to the service `owner` too. It can still start if those
    /// are mere companions. Returns whether there were any.
    pub fn cede_to(&mut self, other: &Self, owner: &str) -> bool {
        let is_shared =
            |own: &mut ServiceUnit| other.units.iter().any(|unit| unit.name == own.name);
        let shared: Vec<_> = self.units.extract_if(.., is_shared).collect();
        let is_needed =
            |unit: &&ServiceUnit| unit.is_wanted || unit.is_on_demand || unit.directory.is_some();
        if let Some(ServiceUnit { name, .. }) = shared.iter().rfind(is_needed) {
            let advice = "make one service of both with a target unit";
            self.obstacle = Some(format!("{name} belongs to the service {owner}; {advice}"));
        }
        !shared.is_empty()
    }
}

/// The definitions of the service's units, and of the other units that they depend on.
#[derive(Debug, Default)]
pub(super) struct Family {
    pub(super) main: String,
    pub(super) units: BTreeMap<String, Definition>,
    pub(super) others: BTreeMap<String, Definition>,
    /// The others that only the service's units or further helpers start.
    pub(super) helpers: BTreeSet<String>,
}

impl Family {
    /// Finds all units of the service. If they cannot be a service, returns the reason.
    fn grow<C: Catalog>(
        &mut self,
        catalog: &mut C,
        boot: &Boot,
        former: &Former,
    ) -> Result<Option<String>, C::Error> {
        let mut open = vec![self.main.clone()];
        let mut possible = BTreeMap::new();
        for name in &former.units {
            possible.insert(name.clone(), catalog.dependencies(name)?);
        }
        while let Some(name) = self.next_unit(&mut open, catalog, boot)? {
            let unit = catalog.definition(&name)?;
            if self.units.contains_key(&unit.name) {
                continue;
            }
            if let Some(refusal) = self.refusal(&unit, boot) {
                return Ok(Some(refusal));
            }
            for name in usual_triggers(&unit) {
                possible.insert(name.clone(), catalog.dependencies(&name)?);
            }
            let joining = possible
                .iter()
                .filter(|(_, dependencies)| dependencies.owners().any(|owner| *owner == unit.name));
            open.extend(joining.map(|(name, _)| name.clone()));
            let related = [&unit.parts, &unit.triggered_by, &unit.dependencies.triggers];
            open.extend(related.into_iter().flatten().cloned());
            let unmounted = unit.stop.iter().flat_map(|command| command.unmounts());
            open.extend(unmounted.map(mount_unit).filter(|mount| !boot.needs(mount)));
            self.units.insert(unit.name.clone(), unit);
        }
        self.others.retain(|name, _| !self.units.contains_key(name));
        Ok(None)
    }

    fn refusal(&self, unit: &Definition, boot: &Boot) -> Option<String> {
        let name = &unit.name;
        if unit.mount.as_ref().is_some_and(|mount| is_system_directory(&mount.directory))
            && boot.needs(name)
            || boot.needs(name) && !is_mount_point(name)
        {
            Some(format!("the machine needs {name} to boot; if it does not, disable the unit"))
        } else if unit.refuses_stop && *name == self.main {
            Some(format!("{name} could not be stopped, because it has RefuseManualStop="))
        } else if self.units.len() == UNITS_MAX {
            Some(format!("more than {UNITS_MAX} units belong to {}", self.main))
        } else {
            None
        }
    }

    /// The mounts come last, because only the whole list shows which units are helpers.
    fn next_unit<C: Catalog>(
        &mut self,
        open: &mut Vec<String>,
        catalog: &mut C,
        boot: &Boot,
    ) -> Result<Option<String>, C::Error> {
        while open.is_empty() {
            open.extend(self.new_mounts(catalog, boot)?);
            let found = self.others.iter().filter(|(_, unit)| self.is_helper(unit));
            let helpers: BTreeSet<_> = found.map(|(name, _)| name.clone()).collect();
            if helpers.is_subset(&self.helpers) {
                break;
            }
            self.helpers.extend(helpers);
        }
        Ok(open.pop())
    }

    /// Reads what the units and helpers depend on. Returns the mounts that exist only for them,
    /// and do not belong to the service yet.
    fn new_mounts<C: Catalog>(
        &mut self,
        catalog: &mut C,
        boot: &Boot,
    ) -> Result<Vec<String>, C::Error> {
        let helpers = self.helpers.iter().filter_map(|name| self.others.get(name));
        let users = self.units.values().chain(helpers);
        let pulled_in: BTreeSet<_> =
            users.clone().flat_map(|user| user.dependencies.pulled_in()).cloned().collect();
        let earlier = users.flat_map(|user| &user.after).filter(|name| is_mount_point(name));
        let mut named: BTreeSet<_> = earlier.chain(&pulled_in).cloned().collect();
        named.retain(|name| {
            !self.units.contains_key(name) && (is_mount_point(name) || !boot.needs(name))
        });
        let mut mounts = Vec::new();
        for name in named {
            let other = catalog.definition(&name)?;
            let can_move =
                other.has_file && other.mount.as_ref().is_some_and(|mount| mount.can_move());
            if can_move && other.name == name && pulled_in.contains(&name) && !boot.needs(&name) {
                mounts.push(name.clone());
            }
            self.others.insert(name, other);
        }
        Ok(mounts)
    }

    fn is_helper(&self, unit: &Definition) -> bool {
        let is_own = |name| self.units.contains_key(name) || self.helpers.contains(name);
        (unit.has_type("service") || unit.has_type("target"))
            && unit.load_problem.is_none()
            && !unit.is_enabled
            && unit.triggered_by.is_empty()
            && unit.pulled_in_by.iter().all(is_own)
    }

    fn requirements<C: Catalog>(
        &self,
        catalog: &mut C,
        boot: &Boot,
    ) -> Result<Vec<Requirement>, C::Error> {
        let mut found = Vec::<Requirement>::new();
        for own in self.wanted().into_iter().filter_map(|name| self.units.get(name)) {
            let Dependencies { requires, wants, .. } = &own.dependencies;
            // The required units are taken first, because a unit may be both.
            let mut open: Vec<_> = wants.iter().map(|unit| (unit.clone(), true)).collect();
            open.extend(requires.iter().map(|unit| (unit.clone(), false)));
            while let Some((unit, is_optional)) = open.pop() {
                let is_known = self.units.contains_key(&unit)
                    || found
                        .iter()
                        .any(|known| known.unit == unit && (is_optional || !known.is_optional));
                // Every unit requires its slice, and neither a slice nor a device can be a service.
                let is_passive = has_type(&unit, "slice") || has_type(&unit, "device");
                if !is_known && !is_passive && !boot.needs(&unit) {
                    let Dependencies { requires, part_of, .. } = catalog.dependencies(&unit)?;
                    open.extend(requires.into_iter().map(|next| (next, is_optional)));
                    let required_by = own.name.clone();
                    found.push(Requirement { unit, required_by, part_of, is_optional });
                }
            }
        }
        // systemd lists dependencies in no fixed order.
        found.sort_by(|a, b| a.unit.cmp(&b.unit));
        Ok(found)
    }

    fn used_mounts(&self) -> Vec<String> {
        let mounts = self.others.values().filter_map(|unit| unit.mount.as_ref());
        mounts.map(|mount| mount.directory.clone()).collect()
    }

    fn wanted(&self) -> BTreeSet<&str> {
        self.reached(|unit| unit.dependencies.pulled_in().collect())
    }

    /// The units to which these dependencies lead from the service's own unit.
    pub(super) fn reached(&self, next: impl Fn(&Definition) -> Vec<&String>) -> BTreeSet<&str> {
        let (mut open, mut reached) = (vec![&self.main], BTreeSet::new());
        while let Some(name) = open.pop() {
            if let Some(unit) = self.units.get(name)
                && reached.insert(name.as_str())
            {
                open.extend(next(unit));
            }
        }
        reached
    }

    /// Each unit comes before those that it starts after.
    fn stop_order(&self) -> Vec<&Definition> {
        let (mut rest, mut order) = (Vec::from_iter(self.units.values()), Vec::new());
        while !rest.is_empty() {
            let used: BTreeSet<_> = rest.iter().flat_map(|unit| &unit.after).collect();
            let unused = rest.iter().position(|unit| !used.contains(&unit.name));
            order.push(rest.remove(unused.unwrap_or(0)));
        }
        order
    }

    fn service_unit(&self, unit: &Definition, wanted: &BTreeSet<&str>) -> ServiceUnit {
        let is_wanted = wanted.contains(unit.name.as_str());
        let triggers =
            || self.units.values().filter(|other| other.dependencies.triggers.contains(&unit.name));
        let is_triggered = triggers().next().is_some();
        let may_end = unit.is_oneshot && !unit.remains || is_triggered;
        // A socket with `Accept=yes` has an instance of a template for each connection.
        let is_connection = unit.name.contains('@')
            && triggers().any(|trigger| trigger.has_type("socket") && !trigger.name.contains('@'));
        let mut unmounted = self
            .units
            .values()
            .flat_map(|other| &other.stop)
            .flat_map(|command| command.unmounts());
        let unmounted = unmounted.find(|directory| mount_unit(directory) == unit.name);
        let directory = unit.mount.as_ref().map(|mount| mount.directory.as_str());
        ServiceUnit {
            name: unit.name.clone(),
            // The block has kept an enabled unit from starting at boot.
            is_started: unit.name == self.main || unit.is_enabled && !is_wanted,
            is_wanted,
            must_stay: unit.name == self.main || is_wanted && !may_end,
            is_on_demand: !is_wanted && (is_triggered || !unit.has_file),
            // The block of a unit that is not installed yet keeps its package from starting it.
            is_blocked: unit.name == self.main || unit.has_file && !is_connection,
            is_enabled: unit.is_enabled,
            has_lasting_work: unit.remains && !unit.stop.is_empty() || unit.has_type("mount"),
            is_daemon: unit.is_forking && unit.remains,
            is_engine_client: unit.is_engine_client(),
            uses_engine: unit.uses_engine(),
            has_stop_command: !unit.stop.is_empty(),
            control_groups: unit.control_groups.clone(),
            directory: unmounted.or(directory).map(str::to_owned),
            ..ServiceUnit::default()
        }
    }
}

/// The units that would trigger this one by their names alone.
fn usual_triggers(unit: &Definition) -> Vec<String> {
    let (stem, suffixes): (_, &[&str]) = match unit.name.rsplit_once('.') {
        Some((stem, "service")) => (stem, &["socket", "timer", "path"]),
        Some((stem, "mount")) => (stem, &["automount"]),
        _ => return Vec::new(),
    };
    suffixes.iter().map(|suffix| format!("{stem}.{suffix}")).collect()
}
