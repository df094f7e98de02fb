//! Calculates how long a starting daemon must wait for the promises of its predecessors.
//!
//! A *lease* is the time-limited permission of a node to act. A node helps to renew the leases of
//! other nodes by promising not to support a rival majority for the length of a lease. Each run of
//! the daemon is an *incarnation*, and a new one has forgotten these promises. So it must not vote
//! until they have certainly expired.

use cman_config::MAINTENANCE_TOKEN_MAX;
use cman_io::state_file::StoredState;
use cman_types::Instant;
use core::time::Duration;

/// What is known about former incarnations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FormerIncarnations<'a> {
    /// When the promises end, if the last daemon has left that time behind. A reboot erases it.
    pub(crate) published: Option<Instant>,
    /// The state file; `None` if no daemon ever ran here, or if its state was lost.
    pub(crate) state: Option<&'a StoredState>,
    /// The id of the current boot.
    pub(crate) boot_id: &'a str,
    /// The start of this machine or container, if it is known.
    pub(crate) system_start: Option<Instant>,
}

impl FormerIncarnations<'_> {
    /// The time at which all their promises have expired. `lease` is the length of the longest
    /// possible promise.
    pub(crate) fn promised_until(self, now: Instant, lease: Duration) -> Instant {
        // Former releases stored no boot id, so an empty one proves nothing.
        let is_other_boot =
            |state: &StoredState| !state.boot_id.is_empty() && state.boot_id != self.boot_id;

        // If the state was written in another boot, the last daemon ended before this system
        // started. Otherwise it may have ended a moment ago. That also holds if there is no state:
        // the node may have run in a container without a volume, or on another machine.
        let ended_by = match self.system_start {
            Some(system_start) if self.state.is_some_and(is_other_boot) => system_start,
            _ => now,
        };
        let until = self.published.unwrap_or_else(|| ended_by + lease);

        // The published time may be more than `lease` away, because the last daemon may have had a
        // longer token timeout, from which the length of a lease follows. So the published time is
        // limited only by the longest timeout that is possible, which is that during a maintenance.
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

    /// The result at second 100, in the boot "b", which began at second 3. `boot_of_state` is the
    /// boot in which the state file was written, if there is one.
    fn promised_until(published: Option<Instant>, boot_of_state: Option<&str>) -> Instant {
        let state = boot_of_state
            .map(|boot| StoredState { boot_id: boot.to_owned(), ..StoredState::default() });
        let state = state.as_ref();
        let system_start = Some(at(3));
        let former = FormerIncarnations { published, state, boot_id: "b", system_start };
        former.promised_until(at(100), LEASE)
    }

    /// A wait that is too short could give two partitions quorum.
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
        assert_eq!(promised_until(None), at(120), "the start of the container is unknown");
    }
}
