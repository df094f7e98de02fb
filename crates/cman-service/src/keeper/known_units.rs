//! What the *keeper*, the program that runs the services of a node, has learnt about the systemd
//! units of a service from all observations so far. This decides which processes it may kill, and
//! whether a stop has left anything behind.
//!
//! The work of most units is the processes in their control groups, so the kernel shows whether it
//! has ended. An *external* unit has its work somewhere else: it has mounted a disk, loaded a
//! firewall rule, or asked Docker to run a container. Only its stop command can end that work. The
//! two kinds look alike once they have stopped, so the keeper classifies them while they run.
//!
//! Two properties of a unit's definition hint at external work. With `has_lasting_work`, the unit
//! stays active without a process, as with `RemainAfterExit=yes`. With `is_engine_client`, its
//! process is only a client such as `docker run`.

use crate::units::{Activity, Observation, ServiceUnit, UnitState};
use std::collections::{BTreeMap, BTreeSet};

/// How many of the processes that keep a disk mounted are named in a message.
const USERS_SHOWN_MAX: usize = 4;
const ADVICE: &str = "end its work, and run `systemctl reset-failed`";

#[derive(Debug, Default)]
pub(super) struct KnownUnits {
    last: Option<Observation>,
    /// The control groups to kill, as an earlier keeper process has recorded them on disk. The
    /// first observation replaces them.
    recorded_groups: Option<Vec<String>>,
    /// The names of the external units.
    external: BTreeSet<String>,
    /// The units that have had processes since their latest start, each with the number that
    /// identifies that start. Such a unit, for example an init script, looks external once its
    /// processes have exited, but its work has ended with them.
    daemons: BTreeMap<String, u64>,
}

/// Where the work of a unit is, according to one observation.
#[derive(Clone, Copy, Debug)]
enum WorkLocation {
    /// In the control groups of the unit, if there is any work at all.
    ControlGroups,
    External,
    /// This observation does not show it, so the earlier classification stands.
    Unknown,
}

impl KnownUnits {
    pub(super) fn recorded(control_groups: Vec<String>) -> Self {
        Self { recorded_groups: Some(control_groups), ..Self::default() }
    }

    pub(super) const fn last(&self) -> Option<&Observation> {
        self.last.as_ref()
    }

    /// Records an observation. `is_stopping` is whether the keeper is stopping the service, in
    /// which case a process may be just a stop command.
    pub(super) fn observe(&mut self, observation: Observation, is_stopping: bool) {
        for (unit, state) in &observation.units {
            // A unit that is active, and is not about to change, shows whether it has a daemon.
            if state.is_steady() {
                if state.has_processes && !unit.is_engine_client && !is_stopping {
                    self.daemons.insert(unit.name.clone(), state.start);
                } else if self.daemons.get(&unit.name) != Some(&state.start) {
                    self.daemons.remove(&unit.name);
                }
            }

            match self.locate_work(unit, state, is_stopping) {
                WorkLocation::External => {
                    self.external.insert(unit.name.clone());
                }
                WorkLocation::ControlGroups => {
                    self.external.remove(&unit.name);
                }
                WorkLocation::Unknown => {}
            }
        }

        self.recorded_groups = None;
        self.last = Some(observation);
    }

    fn locate_work(
        &self,
        unit: &ServiceUnit,
        state: &UnitState,
        is_stopping: bool,
    ) -> WorkLocation {
        match state.activity {
            Activity::Activating | Activity::Inactive => WorkLocation::ControlGroups,
            Activity::Active if unit.is_engine_client => WorkLocation::External,
            Activity::Active if unit.has_lasting_work && !state.has_processes => {
                WorkLocation::External
            }
            // The processes of an active unit are its work, unless they may be a stop command.
            Activity::Active if state.job.is_none() && !is_stopping => WorkLocation::ControlGroups,
            // The unit has failed but its stop command has not, so no external work is assumed.
            Activity::Failed if state.is_down() && !state.has_failed_stop => {
                WorkLocation::ControlGroups
            }
            // This keeper has not seen the unit running, so it relies on the earlier keeper.
            Activity::Deactivating | Activity::Failed if self.was_recorded_as_external(unit) => {
                WorkLocation::External
            }
            // When a Docker client exits by itself, its container has already ended.
            _ if !is_stopping && !unit.has_lasting_work => WorkLocation::ControlGroups,
            _ => WorkLocation::Unknown,
        }
    }

    /// Whether the earlier keeper, which saw the unit running, left it out of the groups to kill.
    fn was_recorded_as_external(&self, unit: &ServiceUnit) -> bool {
        let Some(recorded) = &self.recorded_groups else { return false };
        let may_be_external = unit.has_lasting_work || unit.is_engine_client;
        may_be_external && !recorded.iter().any(|group| unit.control_groups.contains(group))
    }

    /// The control groups of all units except the external ones. Killing those would only hit
    /// their stop commands, and their work would then go on for ever (KP-05).
    pub(super) fn groups_to_kill(&self) -> Vec<String> {
        let Some(observation) = &self.last else {
            return self.recorded_groups.clone().unwrap_or_default();
        };
        debug_assert!(self.recorded_groups.is_none(), "an observation replaces the record");
        observation
            .units
            .iter()
            .filter(|(unit, _)| !self.external.contains(&unit.name))
            .flat_map(|(unit, _)| unit.control_groups.iter().cloned())
            .collect()
    }

    /// The units that need a stop job after a kill, so that systemd does not restart them, at a
    /// time when nothing may be unmounted.
    ///
    /// A service is a list of *steps*, such as mounts and units, which start in order. systemd
    /// spreads the stop of a unit to all later steps, so units that start before a mount are left
    /// out: their stop would unmount it. External units are left out because the kill has spared
    /// them. Containers are an exception: they have been killed as users of the mounts.
    pub(super) fn killed_programs(&self) -> Vec<String> {
        let units = self.last.as_ref().map_or(&[][..], |observation| &observation.units);
        let mounts = units.iter().filter(|(unit, _)| unit.directory.is_some());
        let last_mount = mounts.filter_map(|(unit, _)| unit.step).max();

        let mut names = Vec::new();
        for (unit, state) in units {
            // Only the units that cman generates, such as those of OCF agents, have a title.
            let is_mount_or_generated = unit.directory.is_some() || unit.title.is_some();
            let is_program = unit.name.ends_with(".service") && !is_mount_or_generated;
            let is_external = self.external.contains(&unit.name) && !unit.is_engine_client;
            if is_program && !is_external && unit.step >= last_mount && !state.is_down() {
                names.push(unit.name.clone());
            }
        }
        names
    }

    /// Describes the first thing that is left of the service after an attempt to stop it. `None`
    /// means that another node can safely start the service (KP-06).
    pub(super) fn remainder(&self) -> Option<String> {
        debug_assert!(self.last.is_some(), "only an observation can show that nothing is left");
        let last = self.last.as_ref()?;
        let further_mount = last.further_mounts.first();
        last.units.iter().find_map(|(unit, state)| self.remainder_of(unit, state, further_mount))
    }

    /// Describes what is left of one unit. `further_mount` is a directory that was mounted during
    /// the start, belongs to no known unit, and is still mounted.
    fn remainder_of(
        &self,
        unit: &ServiceUnit,
        state: &UnitState,
        further_mount: Option<&String>,
    ) -> Option<String> {
        let name = &unit.name;

        // First comes the work that can be seen directly. `is_mounted` also covers other mounts of
        // the same file system. `state.remainder` describes a mount or an agent that has not
        // stopped although its unit has.
        if let Some(directory) = &unit.directory
            && state.is_mounted
        {
            return Some(format!("{directory} is still mounted{}", used_by(&state.users)));
        }
        if !state.is_down() {
            return Some(format!("{unit} is still active"));
        }
        if let Some(work_of_step) = &state.remainder {
            return Some(work_of_step.clone());
        }
        if state.has_processes {
            return Some(format!("processes of {unit} remain"));
        }

        // A mount that appeared during the start may be unrelated to the service. It counts only
        // if a stop command that might have removed it has failed or was skipped.
        if let Some(directory) = further_mount
            && (state.has_failed_stop || state.has_skipped_stop || state.has_failed_unmount)
        {
            return Some(format!("{name} has failed, and {directory} is still mounted"));
        }

        // External work cannot be seen. Unless the unit has ended it in an orderly way, it is
        // assumed to go on until an operator confirms otherwise.
        let has_external_work = self.external.contains(name) && !self.daemons.contains_key(name);
        if has_external_work && state.has_failed_stop {
            return Some(format!("the stop command of {name} has failed; {ADVICE}"));
        }
        if unit.is_engine_client && !unit.has_stop_command && state.was_killed() {
            return Some(format!("{name} was killed, which does not end its container; {ADVICE}"));
        }
        None
    }
}

fn used_by(users: &[String]) -> String {
    match users.split_at(users.len().min(USERS_SHOWN_MAX)) {
        ([], _) => String::new(),
        (shown, []) => format!(", and used by {}", shown.join(", ")),
        (shown, rest) => format!(", and used by {} and {} more", shown.join(", "), rest.len()),
    }
}
