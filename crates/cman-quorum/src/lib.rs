//! Decides whether a node has quorum, that is, whether it may act on behalf of the cluster.
//!
//! When the network splits, at most one side may carry on (INV-QUORUM). Counting votes is not
//! enough for that, because a node that is cut off or paused does not know it yet. Its *view*, the
//! list of members that it last agreed on, still shows a majority. So a node has quorum only while
//! both of these are true:
//!
//! - Its view has enough votes ([`ViewVotes::eligible`]).
//! - Its *lease* has not expired ([`MemberLease::end`]). The lease lasts for a fixed time, and only
//!   a majority of the votes can renew it. A node that is cut off therefore loses quorum without
//!   needing any message.
//!
//! The crate does no I/O and reads no clock: callers pass the time. Numbers such as R-85 refer to
//! rules in `docs/spec`, most of which are in `quorum.md`.
//!
//! To learn how quorum is decided, read these modules in order:
//!
//! | module | contents |
//! |---|---|
//! | [`majority`] | which sets of nodes are a majority |
//! | [`votes`] | how many votes a view has, and how many it needs |
//! | [`lease`] | how the members renew each other's leases |
//! | [`timing`] | the length of a lease, and the other timeouts of the protocol |
//! | [`device`] | the votes of a quorum device, which is a voter that is not a node |
//! | [`guard`] | when a node that has lost quorum stops its programs or resets its machine |
//!
//! The other modules deal with votes and settings that change while the cluster runs. Each change
//! is made by a *ballot*, the round of messages in which nodes agree on their next view.
//!
//! | module | contents |
//! |---|---|
//! | [`reports`] | what the members of a ballot remember about earlier changes of the votes |
//! | [`agreement`] | how a ballot derives the votes of the next view from those reports |
//! | [`vote_change`] | changes of the votes that an administrator requests |
//! | [`cluster_config`] | the settings that must be the same on all members |
//! | `config_switch` | what happens to the votes when the members switch to a new configuration |
#![forbid(unsafe_code)]

pub mod agreement;
pub mod cluster_config;
mod config_switch;
pub mod device;
pub mod guard;
pub mod lease;
pub mod majority;
pub mod reports;
#[cfg(test)]
mod test_support;
pub mod timing;
pub mod vote_change;
pub mod votes;

pub use agreement::BallotVoteChanges;
pub use cluster_config::{ClusterConfig, Safeguards};
pub use device::{DeviceError, DeviceWatch};
pub use guard::Guard;
pub use lease::{GrantTable, MemberLease};
pub use reports::{KnownVotes, VoteReport};
pub use timing::Timing;
pub use vote_change::VoteChangeError;
pub use votes::{ViewVotes, VoteAgreement, VoteRules};
