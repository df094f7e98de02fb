//! Until when promises of former incarnations of this node may hold.

use cman_config::MAINTENANCE_TOKEN_MAX;
use cman_io::state_file::StoredState;
use cman_types::Instant;
use core::time::Duration;

/// What is known about former incarnations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FormerIncarnations<'a> {
    /// What the last daemon of this boot published about its promises.
    pub(crate) published: Option<Instant>,
    /// The state file; `None` if no daemon ever ran here, or if its state was lost.
    pub(crate) state: Option<&'a StoredState>,
    /// This boot of the machine.
    pub(crate) boot_id: &'a str,
    /// The start of this machine or container, if it is known.
    pub(crate) system_start: Option<Instant>,
}

impl FormerIncarnations<'_> {
    /// Until when their promises may hold. `lease`: how long the longest promise lasts.
    pub(crate) fn promised_until(self, now: Instant, lease: Duration) -> Instant {
        let is_other_boot =
            |state: &StoredState| !state.boot_id.is_empty() && state.boot_id != self.boot_id;
        // A missing state does not prove that the node never ran: it may have ended a moment ago,
        // in a container without a volume or on another machine.
        let ended_by = self.system_start.filter(|_| self.state.is_some_and(is_other_boot));
        let until = self.published.unwrap_or_else(|| ended_by.unwrap_or(now) + lease);
        // The last daemon may have had a longer token.
        until.min(now + MAINTENANCE_TOKEN_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(20);

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn promised_until(published: Option<Instant>, boot_of_state: Option<&str>) -> Instant {
        let state = boot_of_state
            .map(|boot| StoredState { boot_id: boot.to_owned(), ..StoredState::default() });
        let (state, system_start) = (state.as_ref(), Some(at(3)));
        let former = FormerIncarnations { published, state, boot_id: "b", system_start };
        former.promised_until(at(100), LEASE)
    }

    ///
    #[test]
    fn a_node_waits_only_while_a_promise_may_hold() {
        assert_eq!(promised_until(None, None), at(120), "it never ran, or its state was lost");
        assert_eq!(promised_until(Some(at(107)), Some("b")), at(107));
        assert_eq!(promised_until(Some(at(90)), None), at(90), "only its state was deleted");
        assert_eq!(promised_until(None, Some("a")), at(23), "the machine booted since");
        assert_eq!(promised_until(None, Some("b")), at(120), "a container started again");
        assert_eq!(promised_until(None, Some("")), at(120), "a former release stored no boot");
        assert_eq!(promised_until(Some(at(130)), None), at(130), "the token was lowered");
        assert_eq!(promised_until(Some(at(9000)), None), at(1600), "no promise lasts longer");
    }

    #[test]
    fn a_container_that_moved_waits_from_its_own_start() {
        let state = StoredState { boot_id: "a".to_owned(), ..StoredState::default() };
        let promised_until = |system_start| {
            let state = Some(&state);
            let former = FormerIncarnations { published: None, state, boot_id: "b", system_start };
            former.promised_until(at(100), LEASE)
        };
        assert_eq!(promised_until(Some(at(99))), at(119));
        assert_eq!(promised_until(None), at(120), "its first process is hidden");
    }
}
