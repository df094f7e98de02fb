//! What the keeper knows about the units of a service from all observations so far.

use crate::units::{Activity, Member, Observation, UnitState};
use std::collections::{BTreeMap, BTreeSet};

/// An operator gets the names of this many processes.
const USERS_SHOWN_MAX: usize = 4;
const ADVICE: &str = "end its work, and run `systemctl reset-failed`";

#[derive(Debug, Default)]
pub(super) struct KnownUnits {
    last: Option<Observation>,
    /// The control groups in the record of a former keeper, until systemd has answered.
    recorded_groups: Option<Vec<String>>,
    /// The units whose work is outside of their control groups. Only their stop commands end it.
    external: BTreeSet<String>,
    /// The last start of each unit that has left processes. Its work has ended with them.
    daemons: BTreeMap<String, u64>,
}

impl KnownUnits {
    pub(super) fn recorded(control_groups: Vec<String>) -> Self {
        Self { recorded_groups: Some(control_groups), ..Self::default() }
    }

    pub(super) const fn last(&self) -> Option<&Observation> {
        self.last.as_ref()
    }

    pub(super) fn observe(&mut self, observation: Observation, is_stopping: bool) {
        let recorded = self.recorded_groups.take();
        for (member, state) in &observation.units {
            let is_empty = member.has_lasting_work && !state.has_processes;
            let was_spared = (member.has_lasting_work || member.is_engine_client)
                && recorded.as_ref().is_some_and(|groups| {
                    !groups.iter().any(|it| member.control_groups.contains(it))
                });
            if state.activity == Activity::Active && state.job.is_none() {
                if state.has_processes && !member.is_engine_client && !is_stopping {
                    self.daemons.insert(member.name.clone(), state.start);
                } else if self.daemons.get(&member.name) != Some(&state.start) {
                    self.daemons.remove(&member.name);
                }
            }
            let is_external = match state.activity {
                Activity::Active if is_empty || member.is_engine_client => true,
                Activity::Failed if state.is_down() && !state.has_failed_stop => false,
                Activity::Deactivating | Activity::Failed if was_spared => true,
                Activity::Active if state.job.is_none() && !is_stopping => false,
                Activity::Activating | Activity::Inactive => false,
                // A client that ends by itself has outlived its container.
                _ if !is_stopping && !member.has_lasting_work => false,
                _ => continue,
            };
            if is_external {
                self.external.insert(member.name.clone());
            } else {
                self.external.remove(&member.name);
            }
        }
        self.last = Some(observation);
    }

    /// KP-05: a kill of an external unit would only hit its stop command, and leave its work.
    pub(super) fn groups_to_kill(&self) -> Vec<String> {
        let members = self.last.iter().flat_map(|it| &it.units).map(|(member, _)| member);
        let members = members.filter(|member| !self.external.contains(&member.name));
        let groups = members.flat_map(|member| &member.control_groups);
        groups.chain(self.recorded_groups.iter().flatten()).cloned().collect()
    }

    /// KP-06: what remains after a stop. The state `failed` alone is nothing: many programs end
    /// with an error when they are stopped.
    pub(super) fn remainder(&self) -> Option<String> {
        let last = self.last.as_ref()?;
        let further_mount = last.further_mounts.first();
        last.units
            .iter()
            .find_map(|(member, state)| self.remainder_of(member, state, further_mount))
    }

    fn remainder_of(
        &self,
        member @ Member { name, directory, .. }: &Member,
        state: &UnitState,
        further_mount: Option<&String>,
    ) -> Option<String> {
        let may_leave_mounts =
            state.has_failed_stop || state.has_skipped_stop || state.has_failed_unmount;
        if let Some(directory) = directory.as_ref().filter(|_| state.is_mounted) {
            Some(format!("{directory} is still mounted{}", used_by(&state.users)))
        } else if !state.is_down() {
            Some(format!("{member} is still active"))
        } else if state.remainder.is_some() {
            state.remainder.clone()
        } else if state.has_processes {
            Some(format!("processes of {member} remain"))
        } else if let Some(directory) = further_mount.filter(|_| may_leave_mounts) {
            Some(format!("{name} has failed, and {directory} is still mounted"))
        } else if state.has_failed_stop
            && self.external.contains(name)
            && !self.daemons.contains_key(name)
        {
            Some(format!("the stop command of {name} has failed; {ADVICE}"))
        } else if member.is_engine_client && !member.has_stop_command && state.was_killed() {
            Some(format!("{name} was killed, which does not end its container; {ADVICE}"))
        } else {
            None
        }
    }
}

fn used_by(users: &[String]) -> String {
    match users.split_at(users.len().min(USERS_SHOWN_MAX)) {
        ([], _) => String::new(),
        (shown, []) => format!(", and used by {}", shown.join(", ")),
        (shown, rest) => format!(", and used by {} and {} more", shown.join(", "), rest.len()),
    }
}
