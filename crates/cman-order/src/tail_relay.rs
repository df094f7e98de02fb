//! Passes on the coordinator's announcement of where the sequence of messages ends.
//!
//! Suppose that nothing from the coordinator n1 reaches n2, and that n1 sends the last message
//! before a pause. No later frame tells n2 that it has missed something. n1 keeps announcing the
//! end of the sequence until all have acknowledged it, but n2 does not hear that either. n3 hears
//! the repetitions, and so sends the announcement to all members itself.

/// How often the coordinator must have repeated an announcement before other members relay it.
const RELAY_AFTER: u32 = 2;

/// Counts the announcements of the same end of the sequence.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct TailRelay {
    end: u64,
    repetitions: u32,
    /// Whether an announcement came since the last call of [`Self::should_relay`].
    is_new: bool,
}

impl TailRelay {
    /// Notes the coordinator's announcement that the sequence ends at `end` and that some member
    /// lacks part of it.
    pub(crate) fn on_announcement(&mut self, end: u64) {
        self.repetitions = if end == self.end { self.repetitions.saturating_add(1) } else { 0 };
        self.end = end;
        self.is_new = true;
    }

    /// Whether to relay the announcement now. It returns true at most once per announcement. `held`
    /// is the sequence number up to which this member has everything.
    pub(crate) fn should_relay(&mut self, held: u64, members: usize) -> bool {
        let is_new = core::mem::take(&mut self.is_new);
        // The member that is behind will ask this one for what it lacks.
        let can_repair = held == self.end;
        let has_third_member = members > 2;
        is_new && self.repetitions >= RELAY_AFTER && can_repair && has_third_member
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELD: u64 = 7;
    const MEMBERS: usize = 3;

    fn relays_after_announcement(relay: &mut TailRelay, end: u64, members: usize) -> bool {
        relay.on_announcement(end);
        relay.should_relay(HELD, members)
    }

    #[test]
    fn only_a_repeated_announcement_is_relayed_and_only_once() {
        let mut relay = TailRelay::default();
        assert!(!relays_after_announcement(&mut relay, HELD, MEMBERS));
        assert!(!relays_after_announcement(&mut relay, HELD, MEMBERS));
        assert!(relays_after_announcement(&mut relay, HELD, MEMBERS));
        assert!(!relay.should_relay(HELD, MEMBERS), "there was no new announcement");
        assert!(
            !relays_after_announcement(&mut relay, HELD, MEMBERS - 1),
            "there is no third member"
        );

        // Another end of the sequence makes the count start over.
        assert!(!relays_after_announcement(&mut relay, HELD + 1, MEMBERS));
        assert!(!relays_after_announcement(&mut relay, HELD, MEMBERS));
    }
}
