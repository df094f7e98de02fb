//! The units of one service: carries out its orders, and reads its state.

use super::{
    Order, Watch,
    mounts::{self, Mounts},
};
use crate::{
    log,
    systemd::{Error, Manager},
};
use cman_io::control_group::ControlGroup;
use cman_keeper_core::units::{Activity, Composition, Former, Member, Observation, UnitState};
use rustix::process::{Signal, kill_process};
use std::{collections::BTreeSet, path::Path};

#[derive(Debug)]
pub(super) struct Tracked {
    pub(super) watch: Watch,
    pub(super) former: Former,
    pub(super) composition: Composition,
    /// Whether the composition has to be read again before the next observation.
    pub(super) is_outdated: bool,
    /// Whether the units may run under a lock.
    pub(super) is_held: bool,
    /// How many orders were carried out.
    pub(super) orders: u64,
    pub(super) last: Observation,
    is_stopping: bool,
    /// The mounts from before the start, while that lasts.
    mounts_before: Option<BTreeSet<String>>,
}

impl Tracked {
    pub(super) fn new(watch: Watch, mut former: Former) -> Self {
        former.running.extend(watch.left_over.iter().flatten().cloned());
        Self {
            is_held: watch.left_over.is_some(),
            watch,
            former,
            composition: Composition::default(),
            is_outdated: true,
            orders: 0,
            last: Observation::default(),
            is_stopping: false,
            mounts_before: None,
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.composition.members.iter().map(|member| member.name.as_str())
    }

    pub(super) fn has(&self, unit: &str) -> bool {
        self.names().any(|name| name == unit)
    }

    /// Whether this is a member whose state can change without a new job.
    pub(super) fn is_live(&self, unit: &str) -> bool {
        let mut found = self.last.units.iter().filter(|(member, _)| member.name == unit);
        found.any(|(_, it)| it.activity != Activity::Inactive || it.job.is_some() || it.is_mounted)
    }

    pub(super) fn set_composition(&mut self, composition: Composition) {
        (self.composition, self.is_outdated) = (composition, false);
        self.former.main = Some(self.composition.main.clone());
        self.former.members = self.names().map(str::to_owned).collect();
    }

    /// [`Error::Refused`] means that the start has failed.
    pub(super) fn carry_out(
        &mut self,
        order: &Order,
        manager: &mut Manager,
        mounts: &Mounts,
    ) -> Result<(), Error> {
        match order {
            Order::Start => self.start(manager, mounts)?,
            Order::Stop(units) => {
                self.is_stopping = true;
                units.iter().try_for_each(|unit| manager.stop(unit))?;
            }
            Order::KillUsers => {
                let directories = self.composition.members.iter().flat_map(|it| &it.directory);
                for directory in directories.filter(|it| mounts.has(it)) {
                    for (pid, name) in mounts::users(directory) {
                        log(&format!(
                            "{}: kills {name}, which uses {directory}",
                            self.watch.service
                        ));
                        let _has_ended = kill_process(pid, Signal::KILL);
                    }
                }
            }
            Order::Forget => {
                (self.is_held, self.is_outdated, self.mounts_before) = (false, true, None);
                self.former.running.clear();
                self.last.further_mounts.clear();
            }
        }
        Ok(())
    }

    fn start(&mut self, manager: &mut Manager, mounts: &Mounts) -> Result<(), Error> {
        // systemd reads the files of a unit anew if nothing has kept it loaded.
        (self.is_held, self.is_outdated, self.is_stopping) = (true, true, false);
        self.former.running = self.names().map(str::to_owned).collect();
        self.mounts_before = Some(mounts.ordinary().cloned().collect());
        if let Some(obstacle) = self.obstacle() {
            return Err(Error::Refused(obstacle));
        }
        // Otherwise the limit of starts may refuse this one.
        self.names().try_for_each(|unit| manager.reset_failed(unit))?;
        let mut started = self.composition.members.iter().rev().filter(|it| it.is_started);
        started.try_for_each(|member| manager.start(&member.name))
    }

    pub(super) fn obstacle(&self) -> Option<String> {
        obstacle(&self.composition)
    }

    /// Whether the kernel has other mounts than the last observation.
    pub(super) fn has_other_mounts(&self, mounts: &Mounts) -> bool {
        self.last.units.iter().any(|(member, state)| is_mounted(member, mounts) != state.is_mounted)
    }

    /// The kernel is read after systemd: a unit that is down there starts no further process.
    pub(super) fn observe(
        &mut self,
        manager: &mut Manager,
        mounts: &mut Mounts,
    ) -> Result<(), Error> {
        let states = manager.states(&self.names().collect::<Vec<_>>())?;
        mounts.refresh()?;
        let complete = |(member, mut state): (&Member, UnitState)| {
            (state.has_processes, state.is_mounted) =
                (has_processes(member), is_mounted(member, mounts));
            if self.is_stopping && state.is_mounted && state.job.is_none() {
                let users = member.directory.iter().flat_map(|it| mounts::users(it));
                state.users = users.map(|(_, name)| name).collect();
            }
            (member.clone(), state)
        };
        self.last.units = self.composition.members.iter().zip(states).map(complete).collect();
        self.last.obstacle = self.obstacle();
        let Observation { units, further_mounts, .. } = &mut self.last;
        if let Some(before) = &self.mounts_before {
            *further_mounts =
                mounts.ordinary().filter(|it| !before.contains(*it)).cloned().collect();
        }
        further_mounts.retain(|directory| mounts.has(directory));
        self.mounts_before.take_if(|_| units.iter().all(|(_, state)| state.job.is_none()));
        if self.is_held {
            let left = units
                .iter()
                .filter(|(_, it)| it.runs_anything() || !it.is_down() || it.has_failed_stop);
            self.former.running = left.map(|(member, _)| member.name.clone()).collect();
        }
        Ok(())
    }
}

/// Why this node cannot start a service now.
pub(super) fn obstacle(composition: &Composition) -> Option<String> {
    let missing = || {
        let (file, unit) = composition.needed_files.iter().find(|it| !Path::new(&it.0).exists())?;
        Some(format!("{file} does not exist, and {unit} needs it"))
    };
    composition.obstacle.clone().or_else(missing)
}

fn is_mounted(member: &Member, mounts: &Mounts) -> bool {
    member.directory.as_ref().is_some_and(|directory| mounts.has(directory))
}

/// A group that cannot be read is not known to be empty.
fn has_processes(member: &Member) -> bool {
    let root = ControlGroup::root();
    let processes = |path: &String| root.as_ref()?.below(path).processes().ok();
    member.control_groups.iter().any(|path| processes(path).is_none_or(|found| !found.is_empty()))
}
