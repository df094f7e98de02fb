//! Checks that no fault makes a node spin on its timers, or flood the network with control
//! datagrams.

use cman_types::NodeId;

use crate::{
    clock::Real,
    violation::{Check, Violation},
};

/// Timers that may fire at one host within one instant before it counts as spinning.
const SAME_INSTANT_MAX: u32 = 64;

/// Datagrams are counted in windows of one token timeout (the time after which a silent node counts
/// as dead), but of no more than these two seconds.
const WINDOW_MAX: Real = 2_000_000_000;

/// A host may send this many control datagrams in a window, plus [`DATAGRAMS_PER_NODE`] for each
/// node of the cluster.
const DATAGRAMS_BASE: u64 = 400;

/// A view change costs three datagrams in each direction for each node, which may be repeated every
/// 40 to 60 ms. In two seconds a host then sends about 100 to each node, and forwarding datagrams
/// for other nodes can double that. The rest is a margin.
const DATAGRAMS_PER_NODE: u64 = 300;

/// Recent activity of one host.
#[derive(Clone, Copy, Debug, Default)]
struct Activity {
    last_timer_at: Real,
    /// The number of timers that have fired at `last_timer_at`, since the last input.
    timers_in_instant: u32,
    window_began: Real,
    sent_in_window: u64,
    /// The number of datagrams that queued up during a stall. Each may get an additional answer.
    backlog: u64,
}

/// The checker for all hosts of a world.
#[derive(Debug, Default)]
pub struct Work {
    activities: Vec<Activity>,
}

impl Work {
    /// Creates the checker for this number of hosts.
    #[must_use]
    pub fn new(hosts: usize) -> Self {
        Self { activities: vec![Activity::default(); hosts] }
    }

    /// Counts a timer that fires on a host, and checks that not too many fire in the same instant.
    pub fn timer(&mut self, now: Real, host: usize, node: NodeId) -> Check {
        let Some(activity) = self.activities.get_mut(host) else {
            return Ok(());
        };
        if activity.last_timer_at != now {
            activity.last_timer_at = now;
            activity.timers_in_instant = 0;
        }

        activity.timers_in_instant += 1;
        if activity.timers_in_instant <= SAME_INSTANT_MAX {
            return Ok(());
        }
        let what = format!("{SAME_INSTANT_MAX} timers in one instant");
        Err(Violation::new("bounded work", &[node], what))
    }

    /// Records that a datagram has reached a host. It may make timers due at once, so their count
    /// starts again.
    pub fn input(&mut self, host: usize) {
        if let Some(activity) = self.activities.get_mut(host) {
            activity.timers_in_instant = 0;
        }
    }

    /// The host resumes from a stall with this number of queued datagrams. It may answer each.
    pub fn backlog(&mut self, host: usize, datagrams: u64) {
        if let Some(activity) = self.activities.get_mut(host) {
            activity.backlog += datagrams;
        }
    }

    /// Counts control datagrams that a host sends, and checks the limit of the current window.
    /// `token` is the token timeout.
    pub fn sends(
        &mut self,
        now: Real,
        token: Real,
        host: usize,
        node: NodeId,
        datagrams: u64,
    ) -> Check {
        let nodes = self.activities.len() as u64;
        let Some(activity) = self.activities.get_mut(host) else {
            return Ok(());
        };
        if now - activity.window_began > token.min(WINDOW_MAX) {
            activity.window_began = now;
            activity.sent_in_window = 0;
            activity.backlog = 0;
        }

        activity.sent_in_window += datagrams;
        let bound = DATAGRAMS_BASE + DATAGRAMS_PER_NODE * nodes + activity.backlog;
        if activity.sent_in_window <= bound {
            return Ok(());
        }
        let what = format!(
            "{} datagrams within a window, at most {bound} allowed",
            activity.sent_in_window
        );
        Err(Violation::new("bounded work", &[node], what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    #[test]
    fn steady_activity_is_allowed_but_spinning_and_flooding_are_not() {
        const TOKEN: Real = 1000;
        let mut work = Work::new(3);

        // Host 0 fires one timer per instant, and sends 100 datagrams per token timeout. With three
        // nodes, 1300 are allowed in a window.
        for at in 0..1000 {
            assert!(work.timer(at, 0, node(1)).is_ok());
            assert!(work.sends(at * TOKEN, TOKEN, 0, node(1), 100).is_ok());
        }

        // Host 0 fires 100 timers in one instant, and host 1 sends 2000 datagrams in one window.
        assert!((0..100).any(|_| work.timer(5000, 0, node(1)).is_err()));
        assert!((0..20).any(|_| work.sends(0, TOKEN, 1, node(2), 100).is_err()));

        // Host 2 may send as many, because it has a backlog to answer.
        work.backlog(2, 1_000_000);
        assert!((0..20).all(|_| work.sends(0, TOKEN, 2, node(3), 100).is_ok()));
    }
}
