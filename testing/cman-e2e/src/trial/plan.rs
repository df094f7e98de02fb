//! Chooses the faults of a trial from a seed.
//!
//! A trial is a series of *episodes*. Each begins with a healthy cluster, has one to three
//! *events*, and ends when all faults are repaired and the cluster has recovered. A later event of
//! an episode begins at a moment that is hard for the cluster: during the failover that the
//! previous event has caused, at its repair, or while its machine boots.

use super::{action::Action, storage::Storage};
use fastrand::Rng;
use std::{fmt, time::Duration};

/// Of a hundred episodes that could have several events, this many do.
const OVERLAPPING_PERCENT: u8 = 70;
/// Of a hundred of those, this many have a third event.
const THIRD_EVENT_PERCENT: u8 = 30;
/// Of a hundred first events that could hit any machine, this many hit the one with the database.
const HOLDER_PERCENT: u8 = 67;
/// The longest pause before an episode.
const REST_MAX: Duration = Duration::from_secs(5);

/// The moment of the previous event from which the delay of an event counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cue {
    /// Its fault has begun.
    Start,
    /// Its repair begins.
    Repair,
    /// Its machine answers again, after it has been switched on if necessary.
    Boot,
}

/// One action with its circumstances.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Event {
    pub(super) action: Action,
    /// The machine, counted from the one that ran the database when the episode began. A
    /// machine that only votes comes last.
    pub(super) offset: usize,
    /// The time until the fault is repaired.
    pub(super) length: Duration,
    /// The first event of an episode ignores this, and counts its delay from the last recovery.
    pub(super) cue: Cue,
    pub(super) delay: Duration,
}

/// What the machine that an event hits was doing when the episode began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// It served the clients.
    Holder,
    /// It was ready to take over.
    Standby,
    /// It only voted.
    Voter,
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl Event {
    pub(super) const fn role(&self, storage: Storage) -> Role {
        match (self.offset, storage) {
            (0, _) => Role::Holder,
            (1, _) | (_, Storage::SharedDisk) => Role::Standby,
            (_, Storage::Copies) => Role::Voter,
        }
    }
}

/// The endless series of episodes of one seed.
#[derive(Debug)]
pub(super) struct Plan {
    random: Rng,
    actions: Vec<Action>,
    /// The actions that have not begun an episode yet in this round. So none is left out for long.
    round: Vec<Action>,
    machines: usize,
    storage: Storage,
    takeover: Duration,
}

impl Plan {
    /// `actions` must not be empty. `takeover` is the time in which cman replaces a silent node.
    pub(super) fn new(
        seed: u64,
        actions: Vec<Action>,
        machines: usize,
        storage: Storage,
        takeover: Duration,
    ) -> Self {
        Self {
            random: Rng::with_seed(seed),
            actions,
            round: Vec::new(),
            machines,
            storage,
            takeover,
        }
    }

    pub(super) fn next_episode(&mut self) -> Vec<Event> {
        let first = self.first_event();
        let mut episode = vec![first];
        if first.action.may_overlap(self.storage) && self.chance(OVERLAPPING_PERCENT) {
            let count = if self.chance(THIRD_EVENT_PERCENT) { 2 } else { 1 };
            for _ in 0..count {
                episode.extend(self.later_event(&episode));
            }
        }
        episode
    }

    fn first_event(&mut self) -> Event {
        if self.round.is_empty() {
            self.round.clone_from(&self.actions);
            self.random.shuffle(&mut self.round);
        }
        let action = self.round.remove(0);
        let hits_holder = self.chance(HOLDER_PERCENT) || action.needs_holder(self.storage);
        Event {
            action,
            offset: if hits_holder { 0 } else { self.random.usize(1..self.targets(action)) },
            length: action.length(self.random.f64(), self.takeover),
            cue: Cue::Start,
            delay: REST_MAX.mul_f64(self.random.f64()),
        }
    }

    fn later_event(&mut self, earlier: &[Event]) -> Option<Event> {
        let fits = |action: &&Action| action.may_overlap(self.storage);
        let candidates: Vec<_> = self.actions.iter().filter(fits).copied().collect();
        let action = self.random.choice(candidates)?;

        let cue = self.random.choice([Cue::Start, Cue::Start, Cue::Repair, Cue::Boot])?;
        let delay_max = match cue {
            // The failover begins up to a takeover after the fault, or after a timeout of the disk.
            Cue::Start => earlier.last()?.length.max(self.takeover.mul_f64(1.3)),
            Cue::Repair | Cue::Boot => self.takeover / 3,
        };
        Some(Event {
            action,
            offset: self.random.usize(..self.targets(action)),
            length: action.length(self.random.f64(), self.takeover),
            cue,
            delay: delay_max.mul_f64(self.random.f64()),
        })
    }

    /// On how many machines an action can have an effect.
    const fn targets(&self, action: Action) -> usize {
        if action.needs_database() {
            self.storage.database_machines(self.machines)
        } else {
            self.machines
        }
    }

    fn chance(&mut self, percent: u8) -> bool {
        self.random.u8(..100) < percent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIONS: [Action; 5] =
        [Action::LongPause, Action::CablePulled, Action::Hang, Action::Backup, Action::Move];
    const TAKEOVER: Duration = Duration::from_secs(15);

    fn episodes(seed: u64, count: usize) -> Vec<Vec<Event>> {
        let mut plan = Plan::new(seed, ACTIONS.to_vec(), 2, Storage::SharedDisk, TAKEOVER);
        (0..count).map(|_| plan.next_episode()).collect()
    }

    #[test]
    fn a_seed_repeats_its_episodes() {
        assert_eq!(episodes(1, 20), episodes(1, 20));
        assert_ne!(episodes(1, 20), episodes(2, 20));
    }

    #[test]
    fn each_action_begins_an_episode_in_each_round() {
        let round = episodes(1, ACTIONS.len());
        for action in ACTIONS {
            assert!(round.iter().any(|episode| episode[0].action == action), "{action}");
        }
    }

    /// Only this fault shows whether a successor waits for the fencing.
    #[test]
    fn a_hang_hits_the_holder_and_outlasts_the_takeover() {
        for episode in episodes(1, 50).iter().filter(|episode| episode[0].action == Action::Hang) {
            assert!(episode[0].offset == 0 && episode[0].length > TAKEOVER, "{episode:?}");
        }
    }

    #[test]
    fn a_fault_of_the_database_hits_either_copy_but_never_the_voter() {
        let actions = vec![Action::DataFull, Action::PowerCut];
        let mut plan = Plan::new(1, actions, 3, Storage::Copies, TAKEOVER);

        let events: Vec<_> = (0..100).flat_map(|_| plan.next_episode()).collect();

        let hits = |action, role| {
            events.iter().any(|event| event.action == action && event.role(Storage::Copies) == role)
        };
        assert!(hits(Action::DataFull, Role::Holder) && hits(Action::DataFull, Role::Standby));
        assert!(!hits(Action::DataFull, Role::Voter));
        assert!(hits(Action::PowerCut, Role::Voter));
    }

    #[test]
    fn events_overlap_at_every_cue_but_not_with_a_backup() {
        let episodes = episodes(1, 500);
        for cue in [Cue::Start, Cue::Repair, Cue::Boot] {
            assert!(
                episodes.iter().any(|episode| episode.get(1).is_some_and(|event| event.cue == cue))
            );
        }

        for episode in &episodes {
            let has = |action| episode.iter().any(|event| event.action == action);
            assert!(!has(Action::Backup) || episode.len() == 1, "{episode:?}");
        }
    }
}
