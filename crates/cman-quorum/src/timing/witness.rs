//! The times that keep two halves of a cluster from using the witness's vote at once.
//!
//! The *witness* is a log on shared storage, which gives one extra vote to the nodes that its last
//! record names. That breaks the tie when a cluster splits into equal halves. Each node checks the
//! log regularly, and keeps the vote for two poll intervals (`poll`) after each successful check.
//!
//! Suppose that n1 and n2 lose contact, and n1 writes a record that names only itself. n2 may never
//! see that record. It can use the old vote for two more poll intervals, and a lease that it
//! obtains in the last moment runs on after that. This total is the *hold* of the old record, and
//! n1 must let it pass before it counts its new vote.
//!
//! A *lease* is a node's permission to act. `base_lease` is its length without a *tolerance*, which
//! is the longest network outage that must have no effect.

use core::time::Duration;

use super::Timing;

impl Timing {
    /// The longest lease that may depend on the witness's vote. `is_for_majority` says whether the
    /// nodes that the record names are a majority even without that vote.
    ///
    /// A configured tolerance makes leases long. While both nodes of a pair are members, they give
    /// each other these long leases without the witness. The record that names both therefore has
    /// to support only short leases, and has a short hold. That matters when n2 dies. n1 has
    /// already waited for the tolerance before it declares n2 dead, and a long hold would make it
    /// wait for the tolerance a second time (W-21).
    #[must_use]
    pub fn witness_lease(&self, is_for_majority: bool) -> Duration {
        if is_for_majority && self.follows_tolerance() { self.base_lease() } else { self.lease }
    }

    /// For how long a node may act on the witness's vote after its last successful check, with an
    /// allowance for clock drift (W-02).
    #[must_use]
    pub fn witness_hold(&self, poll: Duration, is_for_majority: bool) -> Duration {
        let vote_lifetime = poll * 2;
        self.lengthened(vote_lifetime + self.witness_lease(is_for_majority))
    }

    /// How long a node waits before it counts a new vote, even if the old record's hold is shorter
    /// (W-02). The other half keeps its old vote for two poll intervals, and then has one lease
    /// left. Half an interval is added as a margin.
    #[must_use]
    pub fn witness_wait(&self, poll: Duration) -> Duration {
        poll * 5 / 2 + self.base_lease()
    }

    /// Estimates how long it takes from the death of half of the nodes until the other half
    /// continues with the witness's vote. All nodes are assumed to have been members before.
    #[must_use]
    pub fn view_by_witness(&self, poll: Duration) -> Duration {
        let was_majority = true;
        let old_hold = self.witness_hold(poll, was_majority);
        let wait_for_vote = self.witness_wait(poll).max(old_hold);

        // The death is detected, the new vote begins to count, and a heartbeat brings a lease.
        self.token + wait_for_vote + self.heartbeat_interval
    }
}
