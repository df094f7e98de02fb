//! View changes. Joins, departures, failures and merges use one algorithm.
//!
//! A *ballot* is the attempt of one node, the proposer, to install a view that it coordinates.
//!
//! 1. **Propose.** The proposer chooses an epoch above all that it has seen, and sends the member
//!    list (`start_ballot`).
//! 2. **Flush.** A member that has promised no higher ballot freezes the messages of its view. It
//!    replies with the messages that it holds, its votes, and the leases that it has supported.
//! 3. **Recover.** When all members have replied, and no excluded member can hold a lease, the
//!    proposer sends a plan: how each last view ends, and how votes count. Each member fetches the
//!    messages that it lacks, stores the votes, and confirms.
//! 4. **Install.** When all members have confirmed, the proposer installs and announces the view.
//!
//! A member that refuses or does not answer is left out of a new ballot with a higher epoch.
//!
//! | module | contents |
//! |---|---|
//! | `proposer` | the four steps at the proposer |
//! | `participant` | the four steps at the other members, and the reasons to refuse a ballot |
//! | `retries` | ballots that do not advance: resends, deadlines, the next ballot |
//! | `excluded_leases` | the wait for the leases of members that a ballot leaves out |
//! | `plan` | from the replies to the plan, and to the earlier views that must be installed first |
//! | `merge_conflict` | from the replies to the members whose state must not be merged |
//! | `install` | what changes in a node when it installs a view |
//!
//! # Invariants
//!
//! 1. The ballots that a node promises only grow, and so do the epochs of its views (INV-VIEWS).
//! 2. The member list of a ballot never changes. Another list is another ballot.
//! 3. A frozen node never returns into its old view. Only the heartbeats of that view go
//!    on, so that a view change does not interrupt quorum.
//! 4. A plan is made only when no excluded member can hold a lease (INV-QUORUM).
//! 5. A node keeps each ballot that it has confirmed until it installs a view. If another member
//!    of a later ballot has installed that view, this node installs it first.

mod excluded_leases;
mod install;
mod merge_conflict;
mod participant;
mod plan;
mod proposer;
mod retries;
