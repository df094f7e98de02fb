//! Whether a store has passed the races, and the times that fit it (W-09).

use core::{fmt, time::Duration};

/// The number of races in a trial.
pub const RACES: usize = 12;

/// The period for a fast store. A shorter one would cost more requests, and the vote would not
/// survive a short hiccup of the store.
pub const POLL_MIN: Duration = Duration::from_secs(1);

/// A store that takes longer for a request is refused.
pub const DELAY_MAX: Duration = Duration::from_secs(3);

/// Why a store cannot be a witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unfit {
    /// So many races had several winners.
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

/// Judges the races by the wins of each node. A race may lack a winner, because an answer was lost.
///
/// # Errors
/// The store is unfit.
pub fn judge<'a>(wins: impl Iterator<Item = &'a [u8]>) -> Result<(), Unfit> {
    let mut winners = [0_u32; RACES];
    for of_node in wins {
        winners.iter_mut().zip(of_node).for_each(|(sum, &won)| *sum += u32::from(won));
    }
    match winners.iter().filter(|&&sum| sum > 1).count() {
        0 if winners.contains(&1) => Ok(()),
        0 => Err(Unfit::NoWinner),
        races => Err(Unfit::SeveralWinners(races)),
    }
}

/// Whether the survivor of a failure has its own vote before the shared one ends. The shared vote
/// may be a quarter of a period and two requests old, and the new one takes up to three requests.
#[must_use]
pub fn leaves_no_gap(poll: Duration, delay: Duration) -> bool {
    poll / 4 + delay * 5 < poll * 2
}

/// The delay for which [`leaves_no_gap`] and [`poll_for`] suit a disk with this time for a read.
/// Its takeover needs up to 15 accesses in place of five requests.
#[must_use]
pub fn delay_of_disk(read: Duration) -> Duration {
    read * 3
}

/// The period for a store with this delay, in whole tenths of a second. It leaves room for one
/// lost answer.
#[must_use]
pub fn poll_for(delay: Duration) -> Duration {
    let tenths = (delay * 10 / 3).as_millis().div_ceil(100);
    Duration::from_millis(u64::try_from(tenths * 100).unwrap_or(u64::MAX)).max(POLL_MIN)
}

/// The reads of one node in 30 days: a round has two, and a slow store gets twice the rounds.
#[must_use]
pub fn reads_per_month(poll: Duration, delay: Duration) -> u64 {
    let rounds_per_poll = if delay * 2 < poll / 4 { 2 } else { 4 };
    let polls = 30 * 86_400_000 / poll.as_millis().max(1);
    u64::try_from(polls * rounds_per_poll * 2).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// W-09
    #[test]
    fn a_race_has_at_most_one_winner_among_all_nodes() {
        let judged = |wins: [&[u8]; 2]| judge(wins.into_iter());
        assert_eq!(judged([&[1, 0, 0], &[0, 1, 0]]), Ok(()));
        assert_eq!(judged([&[1, 1, 2], &[0, 1, 0]]), Err(Unfit::SeveralWinners(2)));
        assert_eq!(judged([&[0, 0], &[]]), Err(Unfit::NoWinner));
    }

    /// W-09
    #[test]
    fn the_period_fits_the_delay() {
        for delay in (0..=3000).map(Duration::from_millis) {
            assert!(leaves_no_gap(poll_for(delay), delay), "{delay:?}");
        }
        assert_eq!(poll_for(Duration::from_millis(300)), POLL_MIN);
        assert_eq!(poll_for(Duration::from_millis(305)), Duration::from_millis(1100));
        assert!(!leaves_no_gap(POLL_MIN, Duration::from_millis(400)));
        assert_eq!(reads_per_month(POLL_MIN, Duration::from_millis(20)), 10_368_000);
    }
}
