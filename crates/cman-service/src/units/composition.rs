//! Finds the systemd units that belong to a service, and therefore move with it (KP-14).
//!
//! The configuration names only one unit, the *main* unit. Stopping that one is often not enough: a
//! socket could start it again, or its disk could stay mounted. So for each unit of the service,
//! these belong to the service too:
//!
//! - its *parts*, which systemd stops together with it;
//! - the units that it triggers, and the timers, sockets and paths that trigger it;
//! - the mounts that it pulls in, directly or through *helpers*, which are units that only this
//!   service pulls in;
//! - the directories that its stop commands unmount.
//!
//! On a node without the lock, a drop-in *blocks* these units, so that nothing can start them
//! (KP-15).

use super::{
    Account, Boot, Remark, advice,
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
    /// Its real name, which is not an alias.
    pub name: String,
    /// Whether cman starts it explicitly. That applies to the main unit, and to an enabled unit
    /// that the main unit does not pull in.
    pub is_started: bool,
    /// Whether it is the main unit, or is pulled in by that.
    pub is_wanted: bool,
    /// Whether it has to stay active, so that even an end without an error is a failure of the
    /// service.
    pub must_stay: bool,
    /// Whether it runs only on demand, so that its failure is not a failure of the service.
    pub is_on_demand: bool,
    /// Whether it is blocked on the nodes without the lock. Units that come and go at run time are
    /// not.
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
    /// If the service is a list of *steps*, such as mounts, OCF agents and units: the index of the
    /// step to which this unit belongs.
    pub step: Option<usize>,
    /// Set only for a unit that cman generates for a step: the name of that step in messages.
    pub title: Option<String>,
}

impl fmt::Display for ServiceUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.title.as_ref().unwrap_or(&self.name))
    }
}

/// What belonged to a service when it was last read. cman has to remember that, because systemd
/// forgets aliases, and unloads the units to which nothing refers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Former {
    /// The real name of its main unit, which is not an alias.
    pub main: Option<String>,
    /// Units that belonged to it. They still do only if their files say so.
    pub units: BTreeSet<String>,
    /// Units that belong to it whatever their files say now, because they may run.
    pub running: BTreeSet<String>,
}

/// A unit outside of the service on which one of its units depends. It may belong to another
/// service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Requirement {
    /// The unit that is required, directly or through further ones.
    pub unit: String,
    /// The unit of the service that depends on it.
    pub required_by: String,
    /// The units of which it is a part, and to whose service it therefore belongs.
    pub part_of: Vec<String>,
    /// Whether it is only wanted. systemd would start it, but the service can do without it.
    pub is_optional: bool,
}

/// What a service consists of on this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Composition {
    /// The real name of its main unit, which is not an alias.
    pub main: String,
    /// Its units, in the order in which they stop.
    pub units: Vec<ServiceUnit>,
    /// For a service with several steps, the real name of the unit of each step. Otherwise empty.
    pub step_units: Vec<String>,
    /// Why it cannot start, in words for operators.
    pub obstacle: Option<String>,
    /// The files without which it cannot start, each with the unit that needs it.
    pub needed_files: Vec<(String, String)>,
    /// Further needed files, of a kind that is often created by a command before the start. They
    /// are listed only for units that have no such command.
    pub preparable_files: Vec<(String, String)>,
    /// The accounts without which it cannot start, each with the unit that runs as that account.
    pub needed_accounts: Vec<(Account, String)>,
    /// The other units that it requires, except for those of the boot.
    pub requirements: Vec<Requirement>,
    /// The directories of the mounts that it uses, but that stay on the node when it moves.
    pub used_mounts: Vec<String>,
    /// What will not work as an operator expects.
    pub remarks: Vec<Remark>,
    /// The units that have to check the generation of the service's mount units when they start.
    pub disk_users: Vec<String>,
}

impl Composition {
    /// Reads what belongs to the unit with this name or alias.
    pub fn read<C: Catalog>(
        catalog: &mut C,
        boot: &Boot,
        unit: &str,
        former: &Former,
    ) -> Result<Self, C::Error> {
        let mut main = catalog.definition(unit)?;
        // An alias may have vanished, or may now name another unit while the old one is running.
        let keeps_former_main = main.load_problem.is_some() || !former.running.is_empty();
        if keeps_former_main && let Some(name) = &former.main {
            main = catalog.definition(name)?;
        }

        let mut family = Family { main: main.name, ..Family::default() };
        let refusal = family.collect_units(catalog, boot, former)?;
        // A refused service claims no units, except for those that may still be running.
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
            needed_accounts: advice::needed_accounts(&family),
            requirements: family.requirements(catalog, boot)?,
            used_mounts: family.used_mounts(),
            remarks: advice::remarks(&family),
            disk_users: advice::disk_users(&family),
            main: family.main,
            step_units: Vec::new(),
        })
    }

    /// Gives up the units that also belong to `other`, the composition of the service `owner`. If
    /// this service needs one of them, it gets an obstacle. Returns whether any unit was shared.
    pub fn cede_to(&mut self, other: &Self, owner: &str) -> bool {
        let is_shared =
            |own: &mut ServiceUnit| other.units.iter().any(|unit| unit.name == own.name);
        let shared: Vec<_> = self.units.extract_if(.., is_shared).collect();
        // The service can do without a unit that is merely an enabled part of both.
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
    /// The names of those `others` that only units of the service or further helpers pull in.
    pub(super) helpers: BTreeSet<String>,
}

impl Family {
    /// Finds all units of the service. If they cannot be a service, returns the reason.
    fn collect_units<C: Catalog>(
        &mut self,
        catalog: &mut C,
        boot: &Boot,
        former: &Former,
    ) -> Result<Option<String>, C::Error> {
        let mut to_visit = vec![self.main.clone()];
        // systemd lists the parts and triggers of a unit only if it has loaded them. So the units
        // that it may have unloaded are read by name, and their own files show whether they belong.
        let mut unloaded = BTreeMap::new();
        for name in &former.units {
            unloaded.insert(name.clone(), catalog.dependencies(name)?);
        }

        while let Some(name) = self.next_unit(&mut to_visit, catalog, boot)? {
            let unit = catalog.definition(&name)?;
            if self.units.contains_key(&unit.name) {
                continue;
            }
            if let Some(refusal) = self.refusal(&unit, boot) {
                return Ok(Some(refusal));
            }

            for name in usual_triggers(&unit) {
                unloaded.insert(name.clone(), catalog.dependencies(&name)?);
            }
            let joining = unloaded
                .iter()
                .filter(|(_, dependencies)| dependencies.owners().any(|owner| *owner == unit.name));
            to_visit.extend(joining.map(|(name, _)| name.clone()));

            let related = [&unit.parts, &unit.triggered_by, &unit.dependencies.triggers];
            to_visit.extend(related.into_iter().flatten().cloned());
            let unmounted = unit.stop.iter().flat_map(|command| command.unmounts());
            to_visit.extend(unmounted.map(mount_unit).filter(|mount| !boot.needs(mount)));
            self.units.insert(unit.name.clone(), unit);
        }

        self.others.retain(|name, _| !self.units.contains_key(name));
        Ok(None)
    }

    /// Why this unit cannot be part of a service.
    fn refusal(&self, unit: &Definition, boot: &Boot) -> Option<String> {
        let name = &unit.name;
        // A mount for data may belong to a service even if the boot would mount it.
        let is_system_mount =
            unit.mount.as_ref().is_some_and(|mount| is_system_directory(&mount.directory));
        if boot.needs(name) && (is_system_mount || !is_mount_point(name)) {
            Some(format!("the machine needs {name} to boot; if it does not, disable the unit"))
        } else if unit.refuses_stop && *name == self.main {
            Some(format!("{name} could not be stopped, because it has RefuseManualStop="))
        } else if self.units.len() == UNITS_MAX {
            Some(format!("more than {UNITS_MAX} units belong to {}", self.main))
        } else {
            None
        }
    }

    /// Takes the next unit to visit. When the list is empty, it is refilled with the mounts that
    /// the units and their helpers pull in. Mounts come last, because a unit is known to be a
    /// helper only when all its users are known. A new helper may pull in further helpers and
    /// mounts, so the search is repeated until it finds a mount, or no new helper.
    fn next_unit<C: Catalog>(
        &mut self,
        to_visit: &mut Vec<String>,
        catalog: &mut C,
        boot: &Boot,
    ) -> Result<Option<String>, C::Error> {
        while to_visit.is_empty() {
            to_visit.extend(self.new_mounts(catalog, boot)?);
            let found = self.others.iter().filter(|(_, unit)| self.is_helper(unit));
            let helpers: BTreeSet<_> = found.map(|(name, _)| name.clone()).collect();
            if helpers.is_subset(&self.helpers) {
                break;
            }
            self.helpers.extend(helpers);
        }
        Ok(to_visit.pop())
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
        let earlier_mounts = users.flat_map(|user| &user.after).filter(|name| is_mount_point(name));
        let mut named: BTreeSet<_> = earlier_mounts.chain(&pulled_in).cloned().collect();
        // The units of the boot are of no interest, except for its mounts, which get a remark.
        named.retain(|name| {
            !self.units.contains_key(name) && (is_mount_point(name) || !boot.needs(name))
        });

        let mut mounts = Vec::new();
        for name in named {
            let other = catalog.definition(&name)?;
            let can_move =
                other.has_file && other.mount.as_ref().is_some_and(|mount| mount.can_move());
            let is_alias = other.name != name;
            if can_move && !is_alias && pulled_in.contains(&name) && !boot.needs(&name) {
                mounts.push(name.clone());
            }
            self.others.insert(name, other);
        }
        Ok(mounts)
    }

    /// Whether nothing but this service and its helpers would start the unit.
    fn is_helper(&self, unit: &Definition) -> bool {
        let is_own = |name| self.units.contains_key(name) || self.helpers.contains(name);
        (unit.has_type("service") || unit.has_type("target"))
            && unit.load_problem.is_none()
            && !unit.is_enabled
            && unit.triggered_by.is_empty()
            && unit.pulled_in_by.iter().all(is_own)
    }

    /// The units outside of the service and the boot on which its wanted units depend.
    fn requirements<C: Catalog>(
        &self,
        catalog: &mut C,
        boot: &Boot,
    ) -> Result<Vec<Requirement>, C::Error> {
        let mut found = Vec::<Requirement>::new();
        for own in self.wanted().into_iter().filter_map(|name| self.units.get(name)) {
            let Dependencies { requires, wants, .. } = &own.dependencies;
            // A unit may be both wanted and required. This is a stack, so the required ones are
            // visited first.
            let mut to_visit = Vec::new();
            for (units, is_optional) in [(wants, true), (requires, false)] {
                to_visit.extend(units.iter().map(|unit| (unit.clone(), is_optional)));
            }

            while let Some((unit, is_optional)) = to_visit.pop() {
                // A unit that is listed already is skipped, unless it was listed as optional and
                // now turns out to be required.
                let covers =
                    |known: &Requirement| known.unit == unit && (is_optional || !known.is_optional);
                let is_known = self.units.contains_key(&unit) || found.iter().any(covers);
                // Every unit requires its slice, and neither a slice nor a device can be a service.
                let is_passive = has_type(&unit, "slice") || has_type(&unit, "device");
                if !is_known && !is_passive && !boot.needs(&unit) {
                    let Dependencies { requires, part_of, .. } = catalog.dependencies(&unit)?;
                    to_visit.extend(requires.into_iter().map(|next| (next, is_optional)));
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

    /// The main unit, and the units of the service that it pulls in.
    fn wanted(&self) -> BTreeSet<&str> {
        self.reached(|unit| unit.dependencies.pulled_in().collect())
    }

    /// The units of the service that can be reached from the main unit by following `next`.
    pub(super) fn reached(&self, next: impl Fn(&Definition) -> Vec<&String>) -> BTreeSet<&str> {
        let mut to_visit = vec![&self.main];
        let mut reached = BTreeSet::new();
        while let Some(name) = to_visit.pop() {
            if let Some(unit) = self.units.get(name)
                && reached.insert(name.as_str())
            {
                to_visit.extend(next(unit));
            }
        }
        reached
    }

    /// The units in the order in which they stop, which is the reverse of their start.
    fn stop_order(&self) -> Vec<&Definition> {
        let mut rest = Vec::from_iter(self.units.values());
        let mut order = Vec::new();
        while !rest.is_empty() {
            // A unit can stop when none of the remaining ones starts after it.
            let used: BTreeSet<_> = rest.iter().flat_map(|unit| &unit.after).collect();
            let unused = rest.iter().position(|unit| !used.contains(&unit.name));
            // In a cycle no unit is unused, and any of them has to go first.
            order.push(rest.remove(unused.unwrap_or(0)));
        }
        order
    }

    fn service_unit(&self, unit: &Definition, wanted: &BTreeSet<&str>) -> ServiceUnit {
        let is_main = unit.name == self.main;
        let is_wanted = wanted.contains(unit.name.as_str());

        let triggers =
            || self.units.values().filter(|other| other.dependencies.triggers.contains(&unit.name));
        let is_triggered = triggers().next().is_some();
        let may_end = (unit.is_oneshot && !unit.remains) || is_triggered;
        // A socket with `Accept=yes` has an instance of a template for each connection.
        let is_connection = unit.name.contains('@')
            && triggers().any(|trigger| trigger.has_type("socket") && !trigger.name.contains('@'));

        // A mount that is only named by a stop command has no definition while it is not mounted.
        let stop_commands = self.units.values().flat_map(|other| &other.stop);
        let mut unmounted = stop_commands.flat_map(|command| command.unmounts());
        let unmounted = unmounted.find(|directory| mount_unit(directory) == unit.name);
        let directory = unit.mount.as_ref().map(|mount| mount.directory.as_str());

        ServiceUnit {
            name: unit.name.clone(),
            // The block has kept an enabled unit from starting at boot, so cman starts it instead.
            is_started: is_main || (unit.is_enabled && !is_wanted),
            is_wanted,
            must_stay: is_main || (is_wanted && !may_end),
            is_on_demand: !is_wanted && (is_triggered || !unit.has_file),
            // The main unit is blocked even before it is installed, or its package would start it.
            is_blocked: is_main || (unit.has_file && !is_connection),
            is_enabled: unit.is_enabled,
            has_lasting_work: (unit.remains && !unit.stop.is_empty()) || unit.has_type("mount"),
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

/// The units that would trigger this one by systemd's naming convention, such as `a.timer` for
/// `a.service`.
fn usual_triggers(unit: &Definition) -> Vec<String> {
    let (stem, suffixes): (_, &[&str]) = match unit.name.rsplit_once('.') {
        Some((stem, "service")) => (stem, &["socket", "timer", "path"]),
        Some((stem, "mount")) => (stem, &["automount"]),
        _ => return Vec::new(),
    };
    suffixes.iter().map(|suffix| format!("{stem}.{suffix}")).collect()
}
