//! View changes: how the nodes agree on the next list of members. One algorithm handles joins,
//! departures, failures and merges.
//!
//! A *ballot* is the attempt of one node, the *proposer*, to install a new view. The other members
//! of the ballot are its *participants*. Ballots are ordered by their *epoch*, a number that only
//! grows. A ballot has four steps:
//!
//! 1. **Propose.** The proposer chooses an epoch above all that it has seen, and sends the list of
//!    members.
//! 2. **Flush.** A member that has accepted no higher ballot *freezes*: it stops delivering the
//!    messages of its old view. Its *flush reply* tells the proposer which messages it holds, what
//!    it knows about votes, and which leases may depend on it. A *lease* is a node's permission to
//!    act, which expires unless a majority renews it.
//! 3. **Recover.** When all members have replied, and the leases of the nodes that the ballot
//!    leaves out have ended, the proposer sends a *plan*. It says with which messages each old view
//!    ends, and how votes are counted in the new one. Each member fetches the messages that it
//!    lacks, stores the votes, and confirms.
//! 4. **Install.** When all members have confirmed, the proposer installs the view, and tells the
//!    participants to do the same.
//!
//! If a member refuses or does not answer, the proposer starts another ballot without it.
//!
//! # Structure
//!
//! [`Proposer`] and [`Participant`] hold the state of a ballot and make the decisions. They do not
//! know the engine: their methods take facts as arguments, and return a list of actions.
//!
//! | module | contents |
//! |---|---|
//! | `role` | the facts that the two types are given, and the actions that they return |
//! | `participant` | the four steps at a participant |
//! | `proposer` | the four steps at the proposer |
//! | `retries` | what the proposer does when members refuse or do not answer |
//! | `excluded_leases` | how the proposer waits for the leases of the nodes that it leaves out |
//! | `plan` | computes the plan from the replies |
//! | `merge_conflict` | finds the members whose programs have state that must not be merged |
//!
//! The other modules are the engine's side:
//!
//! | module | contents |
//! |---|---|
//! | `acceptance` | whether this node accepts a proposal |
//! | `freeze` | how this node becomes a proposer or a participant |
//! | `driver` | passes frames and timeouts to the two types, and performs their actions |
//! | `install` | what changes in the engine when it installs a view |
//! | `view_event` | how the new view is described to the engine's caller |
//!
//! # Invariants
//!
//! 1. Each ballot that a node accepts is higher than the one before, and so the epochs of its views
//!    grow (INV-VIEWS).
//! 2. The members of a ballot never change. Another list of members needs another ballot.
//! 3. A frozen node never returns to its old view. Only the heartbeats of that view
//!    continue, because they renew the leases. So a view change does not interrupt quorum.
//! 4. The proposer makes a plan only when no node outside the ballot can hold a lease (INV-QUORUM).
//! 5. A node remembers each ballot that it has confirmed, until it installs a view. If a later
//!    ballot shows that another member has installed such a view, this node installs it too, before
//!    the later ballot continues.

mod acceptance;
mod driver;
mod excluded_leases;
mod freeze;
mod install;
mod merge_conflict;
mod participant;
mod plan;
mod proposer;
mod retries;
mod role;
#[cfg(test)]
mod tests;
mod view_event;

pub(crate) use excluded_leases::leaves_out_members;
pub(crate) use participant::Participant;
pub(crate) use proposer::Proposer;
