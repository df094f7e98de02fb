//! Judges whether a store is suitable as a witness, and how often the nodes should poll it (W-09).
//!
//! The *witness* is a log on shared storage, the *store*. It gives its vote to the half of a split
//! cluster that creates the next record. So the store must never let two requests create the same
//! object. Before a new store gets a vote, a *trial* tests that with *races*, in which all nodes
//! try to create one object at once.
//!
//! A node keeps the vote for two *poll intervals* after it has last checked the log. The interval
//! must therefore suit the store's *delay*, which is the time that one request takes.

use core::{fmt, time::Duration};

/// The number of races in a trial.
pub const RACES: usize = 12;

/// The poll interval for a fast store. A shorter one would cost more requests, and the vote would
/// not survive a short hiccup of the store.
pub const POLL_MIN: Duration = Duration::from_secs(1);

/// A store that takes longer for a request is refused.
pub const DELAY_MAX: Duration = Duration::from_secs(3);

/// Why a store cannot be a witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unfit {
    /// This many races had several winners.
    SeveralWinners(usize),
    /// No request has won any race.
    NoWinner,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SeveralWinners(races) => write!(
                f,
                "the store let several requests create the same object, in {races} of {RACES} \
                 races, so both sides of a split could get its vote"
            ),
            Self::NoWinner => f.write_str("the store has confirmed the creation of no object"),
        }
    }
}

/// Judges the races. For each node, `wins` has the number of its successful requests in each race.
///
/// # Errors
/// Fails if any race has several winners, or if no race has one. A single race may lack a winner,
/// because the store's answer can get lost.
pub fn judge<'a>(wins: impl Iterator<Item = &'a [u8]>) -> Result<(), Unfit> {
    let mut winners = [0_u32; RACES];
    for wins_of_node in wins {
        for (sum, &won) in winners.iter_mut().zip(wins_of_node) {
            *sum += u32::from(won);
        }
    }

    match winners.iter().filter(|&&sum| sum > 1).count() {
        0 if winners.contains(&1) => Ok(()),
        0 => Err(Unfit::NoWinner),
        races => Err(Unfit::SeveralWinners(races)),
    }
}

/// Whether a node whose partner has died can get its own vote before their common vote expires.
///
/// A vote lasts two intervals. When the partner's death is noticed, the last check of the log may
/// be a quarter of an interval and two requests old. The new record takes up to three more
/// requests.
#[must_use]
pub fn leaves_no_gap(poll: Duration, delay: Duration) -> bool {
    poll / 4 + delay * 5 < poll * 2
}

/// Returns the delay to assume for a shared disk on which a read takes this long. A takeover needs
/// up to 15 accesses there, which is three times the five requests of [`leaves_no_gap`].
#[must_use]
pub fn delay_of_disk(read: Duration) -> Duration {
    read * 3
}

/// Chooses the poll interval for a store, in whole tenths of a second. With 10/3 of the delay, the
/// condition of [`leaves_no_gap`] holds with almost one request to spare.
#[must_use]
pub fn poll_for(delay: Duration) -> Duration {
    let tenths = (delay * 10 / 3).as_millis().div_ceil(100);
    Duration::from_millis(u64::try_from(tenths * 100).unwrap_or(u64::MAX)).max(POLL_MIN)
}

/// Estimates how many reads one node sends in 30 days, because cloud stores charge for them.
#[must_use]
pub fn reads_per_month(poll: Duration, delay: Duration) -> u64 {
    const MONTH_MS: u128 = 30 * 24 * 60 * 60 * 1000;
    const READS_PER_CHECK: u128 = 2;

    // A node normally checks the log twice per interval. But if a check has not succeeded within a
    // quarter of an interval, the next one begins then, so a slow store gets twice as many.
    let is_fast = delay * 2 < poll / 4;
    let checks_per_interval = if is_fast { 2 } else { 4 };
    let intervals = MONTH_MS / poll.as_millis().max(1);
    u64::try_from(intervals * checks_per_interval * READS_PER_CHECK).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row has the wins of one node in three races (W-09).
    #[test]
    fn a_race_has_at_most_one_winner_among_all_nodes() {
        let judged = |wins: [&[u8]; 2]| judge(wins.into_iter());
        assert_eq!(judged([&[1, 0, 0], &[0, 1, 0]]), Ok(()));
        assert_eq!(judged([&[1, 1, 2], &[0, 1, 0]]), Err(Unfit::SeveralWinners(2)));
        assert_eq!(judged([&[0, 0], &[]]), Err(Unfit::NoWinner));
    }

    /// This holds for every delay that is accepted (W-09).
    #[test]
    fn the_chosen_poll_interval_leaves_no_gap() {
        for delay in (0..=3000).map(Duration::from_millis) {
            assert!(leaves_no_gap(poll_for(delay), delay), "{delay:?}");
        }
        // 10/3 of 300 ms is exactly the minimum. A longer delay rounds up to the next tenth.
        assert_eq!(poll_for(Duration::from_millis(300)), POLL_MIN);
        assert_eq!(poll_for(Duration::from_millis(305)), Duration::from_millis(1100));
        assert!(!leaves_no_gap(POLL_MIN, Duration::from_millis(400)));
    }

    #[test]
    fn a_fast_store_gets_four_reads_per_second() {
        let seconds_per_month = 30 * 24 * 60 * 60;
        assert_eq!(reads_per_month(POLL_MIN, Duration::from_millis(20)), 4 * seconds_per_month);
    }
}
