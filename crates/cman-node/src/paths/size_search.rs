//! Finds the largest datagram that passes between this node and another one.
//!
//! A tunnel or a firewall may silently drop large datagrams while small ones pass. To detect that,
//! the search sends padded probes. It first tries a size that every network should carry, and then
//! `FULL_SIZE`, the largest that a node ever sends. If that fails, it bisects between the two.
//!
//! The other node answers each probe twice, with a short reply and with one of the probe's size. A
//! size *passes* if the large reply arrives. If only the short one does, the size is lost on the
//! way back.

use cman_wire::FULL_SIZE;

/// The first size to try, in bytes.
const SIZE_MIN: u16 = 1200;
/// A size has failed when this many probes of it in a row did not pass.
const TRIES: u8 = 3;
/// The search is repeated after this many rounds of probing, because routes change, and because
/// probes may have been lost for other reasons than their size.
const RESTART_AFTER: u32 = 256;

/// The largest datagram that passes between this node and another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SizeLimit {
    /// Its size in bytes.
    pub bytes: u16,
    /// Whether larger ones are lost on the way to the other node; otherwise on the way from it.
    pub outbound: bool,
}

/// The results so far, and the search that is updating them.
#[derive(Debug)]
pub(super) struct SizeSearch {
    /// The largest size that passes, or 0 if none is known. It grows as soon as a larger size
    /// passes, but shrinks only when a search ends.
    found: u16,
    /// The result of the last complete search, if it lay below `FULL_SIZE`.
    limit: Option<SizeLimit>,
    /// `None` until `FULL_SIZE` has passed or some size has failed.
    carries_full_size: Option<bool>,
    current: Bisection,
}

/// The state of one search. The result is at least `passes`, and below `fails`.
#[derive(Debug)]
struct Bisection {
    /// The largest size that has passed, or 0 if none has.
    passes: u16,
    /// The smallest size that has failed, or `FULL_SIZE + 1` if none has.
    fails: u16,
    /// The largest size that has reached the other node, whether or not it came back.
    arrives: u16,
    /// The number and the size of the last probe, until it has passed.
    awaited: Option<(u64, u16)>,
    /// How many probes of the present size did not pass.
    failed_tries: u8,
    rounds: u32,
}

impl SizeSearch {
    pub(super) const fn new() -> Self {
        Self { found: 0, limit: None, carries_full_size: None, current: Bisection::new() }
    }

    /// Called once in each round. If a probe is needed, returns its size and remembers its
    /// `number`.
    pub(super) fn next(&mut self, number: u64) -> Option<u16> {
        let current = &mut self.current;
        // If the probe of the last round is still awaited, it did not pass.
        if let Some((_, size)) = current.awaited.take() {
            current.failed_tries += 1;
            if current.failed_tries == TRIES {
                current.fails = size;
                current.failed_tries = 0;
                self.carries_full_size = Some(false);
            }
        }

        current.rounds += 1;
        if current.rounds >= RESTART_AFTER {
            *current = Bisection::new();
        }

        let Some(size) = current.size_to_try() else {
            // The search is complete, so its result replaces that of the previous one.
            self.found = current.passes;
            self.limit = current.limit();
            return None;
        };
        current.awaited = Some((number, size));
        Some(size)
    }

    /// Handles one of the two replies to a probe. `is_padded` is true for the large one.
    pub(super) fn on_reply(&mut self, number: u64, is_padded: bool) {
        let current = &mut self.current;
        let Some((awaited, size)) = current.awaited else { return };
        if awaited != number {
            return;
        }

        current.arrives = current.arrives.max(size);
        if !is_padded {
            return;
        }

        current.passes = size;
        current.failed_tries = 0;
        current.awaited = None;
        self.found = self.found.max(size);
        if size == FULL_SIZE {
            self.carries_full_size = Some(true);
        }
    }

    pub(super) const fn found(&self) -> u16 {
        self.found
    }

    pub(super) const fn limit(&self) -> Option<SizeLimit> {
        self.limit
    }

    pub(super) const fn carries_full_size(&self) -> Option<bool> {
        self.carries_full_size
    }
}

impl Bisection {
    const fn new() -> Self {
        Self {
            passes: 0,
            fails: FULL_SIZE + 1,
            arrives: 0,
            awaited: None,
            failed_tries: 0,
            rounds: 0,
        }
    }

    /// Returns `None` when the search is complete.
    const fn size_to_try(&self) -> Option<u16> {
        let has_any_passed = self.passes > 0;
        let has_any_failed = self.fails <= FULL_SIZE;

        if !has_any_passed {
            // If even the smallest size fails, the search gives up.
            return if self.fails > SIZE_MIN { Some(SIZE_MIN) } else { None };
        }
        if self.fails - self.passes <= 1 {
            return None;
        }
        // Most paths carry everything, so the full size is tried before any bisecting.
        Some(if has_any_failed { u16::midpoint(self.passes, self.fails) } else { FULL_SIZE })
    }

    /// The limit that a complete search has found, if any.
    const fn limit(&self) -> Option<SizeLimit> {
        if self.passes == 0 || self.passes >= FULL_SIZE {
            return None;
        }
        let did_larger_size_arrive = self.arrives > self.passes;
        Some(SizeLimit { bytes: self.passes, outbound: !did_larger_size_arrive })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT_REPLY: bool = false;
    const PADDED_REPLY: bool = true;

    const UNLIMITED: u16 = 9000;
    /// Enough for a search to end, but fewer than `RESTART_AFTER`.
    const ROUNDS: u64 = 200;

    /// Probes a path that carries datagrams up to these sizes in its two directions. Returns the
    /// limit that was found, and how many probes that took.
    fn run(search: &mut SizeSearch, out_max: u16, back_max: u16) -> (Option<SizeLimit>, u32) {
        let mut probes = 0;
        for number in 0..ROUNDS {
            let Some(size) = search.next(number) else { continue };
            probes += 1;
            if size <= out_max {
                search.on_reply(number, SHORT_REPLY);
                if size <= back_max {
                    search.on_reply(number, PADDED_REPLY);
                }
            }
        }
        (search.limit(), probes)
    }

    /// One probe has `SIZE_MIN`, and the other `FULL_SIZE`.
    #[test]
    fn a_path_without_a_limit_needs_two_probes() {
        assert_eq!(run(&mut SizeSearch::new(), UNLIMITED, UNLIMITED), (None, 2));
    }

    /// The result is exact, and takes few probes.
    #[test]
    fn the_largest_size_and_the_direction_are_found() {
        for bytes in [SIZE_MIN, 1272, FULL_SIZE - 1] {
            let (limit, probes) = run(&mut SizeSearch::new(), bytes, UNLIMITED);
            assert_eq!(limit, Some(SizeLimit { bytes, outbound: true }));
            assert!(probes <= 25, "{probes} probes for {bytes} bytes");

            let (limit, _) = run(&mut SizeSearch::new(), UNLIMITED, bytes);
            assert_eq!(limit, Some(SizeLimit { bytes, outbound: false }));
        }
    }

    #[test]
    fn the_search_gives_up_if_the_smallest_size_fails() {
        assert_eq!(run(&mut SizeSearch::new(), 1000, UNLIMITED), (None, u32::from(TRIES)));
    }

    #[test]
    fn a_repeated_search_finds_a_new_limit() {
        let mut search = SizeSearch::new();
        run(&mut search, UNLIMITED, UNLIMITED);
        assert_eq!(search.found(), FULL_SIZE);

        // The route changes. Two runs are enough for the search to restart and to end.
        run(&mut search, 1272, UNLIMITED);
        run(&mut search, 1272, UNLIMITED);
        assert_eq!(search.found(), 1272);
    }
}
