//! Votes and the quorum lease (INV-QUORUM).
//!
//! | module | contents |
//! |---|---|
//! | [`majority`] | what a majority is, also with a tie-breaker |
//! | [`votes`] | how many votes a view has and needs: a pure function |
//! | [`reports`] | what the members of a ballot know about votes, and who abstains |
//! | [`agreement`] | the vote state that the members of a ballot agree on |
//! | [`vote_change`] | votes that an administrator changes while the cluster runs |
//! | [`cluster_config`] | what all members have in common |
//! | `config_switch` | votes when the members switch to a new configuration |
//! | [`device`] | the quorum device of a node |
//! | [`guard`] | the guard that resets a machine after the loss of quorum |
//! | [`lease`] | grants, and until when a node may act |
//! | [`timing`] | the timers that follow from the token |
//!
//! A node has quorum while its view is eligible ([`votes::ViewVotes::eligible`]) *and* its lease
//! runs ([`lease::MemberLease::end`]). The crate does no I/O; callers pass the time.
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
pub use guard::{Guard, ResetWait};
pub use lease::{GrantTable, MemberLease};
pub use reports::{KnownVotes, VoteReport};
pub use timing::Timing;
pub use vote_change::VoteChangeError;
pub use votes::{ViewVotes, VoteAgreement, VoteRules};
