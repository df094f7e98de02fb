//! The kernel and the systemd of one machine: what really runs there.

use cman_keeper_core::{
    Work,
    units::{Activity, Job, Member, Observation, UnitState},
};
use cman_types::Instant;
use core::{net::IpAddr, time::Duration};

use super::Chance;

/// A world has this many addresses, units and jobs. They are known by their index.
pub(crate) const RESOURCES: usize = 4;
pub(crate) const UNITS: [&str; RESOURCES] = ["a.service", "b.service", "c.service", "d.service"];

/// The kernel removes an address within this time after its last renewal.
pub(super) const ADDRESS_LIFETIME: Duration = Duration::from_secs(3);
/// The kernel ends killed processes within this time.
const KILL_TIME: Duration = Duration::from_millis(700);
const SLOW_START: Duration = Duration::from_secs(2);
/// A unit with a file system may take this long to stop.
const SLOW_STOP: Duration = Duration::from_secs(30);

pub(crate) fn address(index: usize) -> IpAddr {
    [10, 0, 1, u8::try_from(index + 1).unwrap_or(u8::MAX)].into()
}

/// The index of the address and the unit of a service.
pub(crate) fn index_of(work: &Work) -> usize {
    let is_used = |index: &usize| {
        work.address == Some(address(*index)) || work.unit.as_deref() == Some(UNITS[*index])
    };
    (0..RESOURCES).find(is_used).unwrap_or(0)
}

/// What must not exist on two machines at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Address,
    Unit,
    Job,
}

impl Part {
    pub(super) const ALL: [Self; 3] = [Self::Address, Self::Unit, Self::Job];
}

/// What systemd is asked to do.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    Start { mounts: bool },
    Stop { stop_time: Duration },
}

#[derive(Debug, Default)]
pub(crate) struct Unit {
    activity: Activity,
    /// When its start or its stop is complete.
    done_at: Instant,
    has_processes: bool,
    killed_at: Option<Instant>,
    /// Whether it has the shared disk mounted. No signal ends that.
    pub(super) is_mounted: bool,
    pub(super) is_permitted: bool,
    pub(super) orders: Vec<Order>,
    /// Before this time its processes ignore SIGTERM, and its file system cannot be unmounted.
    pub(crate) stubborn_until: Instant,
}

impl Unit {
    pub(super) fn kill(&mut self, now: Instant, chance: &mut Chance) {
        if self.has_processes {
            self.killed_at.get_or_insert(now + chance.at_most(KILL_TIME));
        }
    }

    pub(crate) const fn crash(&mut self) {
        self.has_processes = false;
    }

    /// Only a unit that belongs to no service can be started in this way.
    pub(crate) const fn start_by_hand(&mut self) {
        (self.activity, self.has_processes) = (Activity::Active, true);
    }

    fn obey(&mut self, now: Instant, order: Order, chance: &mut Chance) {
        match (order, self.activity) {
            (Order::Start { mounts }, _) if self.is_permitted => {
                (self.has_processes, self.is_mounted, self.killed_at) = (true, mounts, None);
                (self.activity, self.done_at) =
                    (Activity::Activating, now + chance.pause(SLOW_START));
            }
            (Order::Stop { stop_time }, Activity::Activating | Activity::Active) => {
                let time = chance.at_most(if self.is_mounted { SLOW_STOP } else { stop_time });
                (self.activity, self.done_at) = (Activity::Deactivating, now + time);
            }
            (Order::Stop { .. }, Activity::Failed) => {
                self.obey_stop(now);
            }
            _ => {}
        }
    }

    fn obey_stop(&mut self, now: Instant) {
        if now >= self.stubborn_until {
            (self.activity, self.has_processes, self.is_mounted) =
                (Activity::Inactive, false, false);
        } else {
            // A busy mount stays active. Processes outlive their unit, as with `KillMode=process`.
            self.activity = if self.is_mounted { Activity::Active } else { Activity::Failed };
        }
    }

    fn advance(&mut self, now: Instant, chance: &mut Chance) {
        for order in core::mem::take(&mut self.orders) {
            self.obey(now, order, chance);
        }
        match self.activity {
            Activity::Inactive | Activity::Failed => {}
            _ if !self.has_processes && !self.is_mounted => self.activity = Activity::Failed,
            Activity::Activating if now >= self.done_at => self.activity = Activity::Active,
            Activity::Deactivating if now >= self.done_at => self.obey_stop(now),
            _ => {}
        }
    }

    fn state(&self) -> UnitState {
        let Self { activity, has_processes, is_mounted, .. } = *self;
        let job = match activity {
            Activity::Activating => Some(Job::Other),
            Activity::Deactivating => Some(Job::Stop),
            _ => None,
        };
        UnitState { activity, job, has_processes, is_mounted, ..UnitState::default() }
    }
}

/// Its times are on the clock of its machine.
#[derive(Debug, Default)]
pub(crate) struct System {
    /// When the kernel removes each address.
    pub(super) addresses: [Option<Instant>; RESOURCES],
    /// When the processes of each job end.
    pub(super) jobs: [Option<Instant>; RESOURCES],
    pub(crate) units: [Unit; RESOURCES],
    /// The records of the keeper in the run directory (KP-09).
    pub(super) records: Vec<Work>,
    /// Before this time systemd does nothing, and does not answer.
    pub(crate) hangs_until: Instant,
}

impl System {
    pub(super) fn advance(&mut self, now: Instant, chance: &mut Chance) {
        for end in self.addresses.iter_mut().chain(&mut self.jobs) {
            end.take_if(|end| *end <= now);
        }
        for unit in &mut self.units {
            unit.has_processes &= unit.killed_at.take_if(|at| *at <= now).is_none();
            if now >= self.hangs_until {
                unit.advance(now, chance);
            }
        }
    }

    /// `None` until systemd has received all orders.
    pub(super) fn state(&self, now: Instant, index: usize) -> Option<UnitState> {
        let unit = &self.units[index];
        (now >= self.hangs_until && unit.orders.is_empty()).then(|| unit.state())
    }

    /// Whether others notice this part. A file system needs the storage for that.
    pub(super) const fn has(&self, part: Part, index: usize, has_storage: bool) -> bool {
        let unit = &self.units[index];
        match part {
            Part::Address => self.addresses[index].is_some(),
            Part::Job => self.jobs[index].is_some(),
            Part::Unit if unit.is_mounted => has_storage,
            Part::Unit => unit.has_processes,
        }
    }
}

/// What a keeper learns of a unit in this state.
pub(super) fn observation(index: usize, state: UnitState) -> Observation {
    let member = Member {
        name: UNITS[index].to_owned(),
        control_groups: vec![UNITS[index].to_owned()],
        directory: state.is_mounted.then(|| "/data".to_owned()),
        is_wanted: true,
        must_stay: true,
        ..Member::default()
    };
    Observation { units: vec![(member, state)], ..Observation::default() }
}
