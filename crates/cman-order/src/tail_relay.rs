//! Relays the end of the sequence. A member that receives nothing from the coordinator, while no
//! other member sends, would otherwise not notice that it lacks the last messages.

/// How often the coordinator repeats an announcement before other members relay it.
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
    /// Records the coordinator's announcement that the sequence ends at `end` and that some member
    /// lacks part of it.
    pub(crate) fn on_announcement(&mut self, end: u64) {
        self.repetitions = if end == self.end { self.repetitions.saturating_add(1) } else { 0 };
        (self.end, self.is_new) = (end, true);
    }

    /// Whether this node, which holds everything up to `end`, can relay the announcement. A view
    /// of two members has nobody to relay it to.
    pub(crate) fn should_relay(&mut self, end: u64, members: usize) -> bool {
        let is_new = core::mem::take(&mut self.is_new);
        is_new && self.end == end && self.repetitions >= RELAY_AFTER && members > 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relays_after_some_repetitions_and_once_for_each() {
        let mut tail_relay = TailRelay::default();
        let mut relays = |announced: Option<u64>, members| {
            announced.into_iter().for_each(|end| tail_relay.on_announcement(end));
            tail_relay.should_relay(7, members)
        };
        assert_eq!([1, 2].map(|_| relays(Some(7), 3)), [false, false]);
        assert_eq!([relays(Some(7), 3), relays(None, 3), relays(Some(7), 2)], [true, false, false]);
        assert!(!relays(Some(8), 3));
        assert!(!relays(Some(7), 3));
    }
}
