//! Detects datagrams that an attacker has recorded and sends again.
//!
//! A sender numbers the datagrams on each of its two UDP ports with a counter, and the receiver
//! accepts each number once. As datagrams can overtake each other, it remembers which of the recent
//! numbers it has seen.

/// The number of counters that the window covers.
///
/// A receiver that was paused may read all waiting unicast datagrams before older multicast ones,
/// which come through another socket. So the window must cover more datagrams than a socket holds.
pub const WINDOW: u64 = 8192;

/// The number of 64-bit words that have one bit for each counter of the window.
const WORDS: usize = 128;

/// A sliding window over the counters of one sender on one port. It ends at the highest counter
/// received, and all counters that are too old for it are rejected.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ReplayWindow {
    /// The highest received counter; 0 before the first, because counters begin at 1.
    highest: u64,
    /// Counters below this one are rejected: see [`ReplayWindow::forget_before`].
    floor: u64,
    /// One bit for each counter, at `counter % WINDOW`.
    seen: [u64; WORDS],
}

impl Default for ReplayWindow {
    fn default() -> Self {
        Self { highest: 0, floor: 0, seen: [0; WORDS] }
    }
}

impl ReplayWindow {
    /// Whether this counter is new. The datagram may still be forged: authenticate it before
    /// [`ReplayWindow::insert`].
    #[must_use]
    pub fn is_new(&self, counter: u64) -> bool {
        if counter == 0 || counter < self.floor {
            return false;
        }
        if counter > self.highest {
            return true;
        }
        if self.highest - counter >= WINDOW {
            return false;
        }
        let (word, bit) = place(counter);
        self.seen.get(word).is_some_and(|word| word & bit == 0)
    }

    /// Rejects all counters below this one from now on, even if they have not been received. A
    /// receiver calls this once the sender has proved to be live, because any datagram from before
    /// that proof may be an old recording.
    pub fn forget_before(&mut self, counter: u64) {
        self.floor = self.floor.max(counter);
    }

    /// Stores a counter. Returns false if it was not new.
    pub fn insert(&mut self, counter: u64) -> bool {
        if !self.is_new(counter) {
            return false;
        }
        if counter > self.highest {
            if counter - self.highest >= WINDOW {
                self.seen = [0; WORDS];
            } else {
                // The skipped counters reuse the bits of counters that now drop out of the window.
                for skipped in self.highest + 1..counter {
                    let (word, bit) = place(skipped);
                    if let Some(word) = self.seen.get_mut(word) {
                        *word &= !bit;
                    }
                }
            }
            self.highest = counter;
        }
        let (word, bit) = place(counter);
        if let Some(word) = self.seen.get_mut(word) {
            *word |= bit;
        }
        true
    }
}

/// Returns the index of a counter's word in [`ReplayWindow::seen`], and the mask of its bit there.
fn place(counter: u64) -> (usize, u64) {
    let word = usize::try_from(counter % WINDOW / 64).unwrap_or(0);
    (word, 1 << (counter % 64))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// The obvious implementation, which remembers every counter in a set.
    #[derive(Default)]
    struct Remembered {
        seen: BTreeSet<u64>,
        floor: u64,
    }

    impl Remembered {
        fn insert(&mut self, counter: u64) -> bool {
            let highest = self.seen.last().copied().unwrap_or(0);
            let too_old = highest.saturating_sub(counter) >= WINDOW;
            let too_old = too_old || counter < self.floor;
            counter != 0 && !too_old && self.seen.insert(counter)
        }
    }

    /// Generates sequences of counters. Most steps are small, some are about the window's size,
    /// and a few are huge. Half of the sequences begin near the highest possible counter.
    fn counters() -> impl Strategy<Value = Vec<u64>> {
        // The number before each arrow is its weight. 8191 and 8192 hit the edge of the window.
        let step = prop_oneof![
            20 => -8i64..=9,
            3 => -9000i64..=9000,
            1 => Just(8191i64),
            1 => Just(8192i64),
            1 => 0..=i64::MAX / 64,
        ];
        (any::<bool>(), prop::collection::vec(step, 1..300)).prop_map(|(from_top, steps)| {
            let mut at: u64 = if from_top { u64::MAX - 20_000 } else { 0 };
            let mut walk = Vec::with_capacity(steps.len());
            for step in steps {
                at = at.saturating_add_signed(step);
                walk.push(at);
            }
            walk
        })
    }

    proptest! {
        #[test]
        fn agrees_with_a_plain_set(walk in counters(), forget_at in 0..1000usize) {
            let mut window = ReplayWindow::default();
            let mut remembered = Remembered::default();
            for (at, counter) in walk.into_iter().enumerate() {
                if at == forget_at {
                    window.forget_before(counter);
                    remembered.floor = counter;
                }
                let expected = remembered.insert(counter);
                prop_assert_eq!(window.is_new(counter), expected, "counter {}", counter);
                prop_assert_eq!(window.insert(counter), expected, "counter {}", counter);
            }
        }
    }

    #[test]
    fn only_counters_inside_the_window_are_accepted() {
        let mut window = ReplayWindow::default();
        let highest = 50_000;
        let oldest_inside = highest - (WINDOW - 1);

        assert!(window.insert(highest));
        assert!(window.insert(oldest_inside));
        assert!(!window.insert(oldest_inside), "a repetition");
        assert!(!window.insert(oldest_inside - 1), "too old");
        assert!(!window.insert(0), "counters begin at 1");
    }
}
