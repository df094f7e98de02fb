//! The reasons for which the cluster refuses to change its votes or its configuration.
//!
//! A *quorum device* is an extra voter that is not a node, and that votes for one partition at a
//! time. The *witness* is the quorum device that is built into cman.

use cman_types::NodeId;
use core::fmt;

use super::VOTES_MAX;

/// Why a change of the votes, or a switch to another configuration, is refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum VoteChangeError {
    /// The requested number of votes is not between 1 and [`VOTES_MAX`].
    Range(u32),
    /// The node whose votes should change is not in the configuration.
    NotConfigured(NodeId),
    /// The node whose votes should change is not in the current view.
    NotMember(NodeId),
    /// The change would take quorum away from the members that make it.
    TooHigh {
        /// The votes that quorum would need.
        needed: u32,
        /// The votes that the members would have.
        present: u32,
    },
    /// Quorum would need fewer than half of the votes that are present.
    TooLow {
        /// The votes that quorum would need.
        needed: u32,
        /// The votes that the members would have.
        present: u32,
    },
    /// Nodes that have never joined would be a majority, and could form a second cluster.
    NewMajority {
        /// The votes of those nodes.
        new: u32,
        /// The votes of all nodes.
        total: u32,
    },
    /// The view has no quorum, so another partition may have it, and would miss the change.
    NotQuorate,
    /// The view has quorum only thanks to a quorum device. The device does not store the change, so
    /// it could later give quorum to absent nodes that still count votes in the old way.
    NeedsDevice,
    /// Like [`Self::NeedsDevice`], where the device is the witness.
    NeedsWitness {
        /// The votes of the members.
        present: u32,
    },
    /// The view has quorum only thanks to the witness, and the new configuration changes timeouts
    /// on which the witness's vote depends. That would interrupt the vote (W-07).
    WitnessTimes,
    /// A maintenance would lengthen the token timeout, after which a silent node counts as dead. A
    /// quorum device other than the witness would not wait for that longer time (CF-16).
    LongTokenWithDevice,
    /// The view had enough votes for quorum when the change was requested, but no longer has.
    QuorumLost,
    /// Some nodes are *disallowed*: they are reachable, but may not join, because they ran apart
    /// from this view and hold conflicting state, such as locks.
    Disallowed,
    /// This node has not joined or formed a view yet.
    NoView,
    /// The coordinator could not start the change before the request timed out.
    NotInTime,
}

impl fmt::Display for VoteChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(votes) => write!(f, "{votes} votes are not from 1 to {VOTES_MAX}"),
            Self::NotConfigured(node) => write!(f, "there is no node {node} in the configuration"),
            Self::NotMember(node) => write!(f, "node {node} is not a member of the cluster now"),
            Self::TooHigh { needed, present } => {
                write!(
                    f,
                    "quorum would take {needed} votes, and {present} are here: start more nodes \
                     first"
                )
            }
            Self::TooLow { needed, present } => {
                write!(f, "quorum would take {needed} votes, less than half of the {present} here")
            }
            Self::NewMajority { new, total } => write!(
                f,
                "the new nodes would have {new} of {total} votes, a majority without the others: \
                 add fewer nodes, start them, and then add the rest"
            ),
            Self::NotQuorate => f.write_str(
                "without quorum no votes of nodes are changed, because others may act by the old \
                 ones",
            ),
            Self::NeedsDevice => f.write_str(
                "quorum rests on the quorum device, which may later vote for absent nodes that do \
                 not know the change",
            ),
            Self::NeedsWitness { present } => write!(
                f,
                "quorum rests on the witness, so the nodes, their votes and the witness must stay: \
                 start the absent nodes, or use `cman node replace` or `cman node remove`; to \
                 remove several that are off for good, run `cman quorum expect {present}` first"
            ),
            Self::LongTokenWithDevice => f.write_str(
                "a quorum device does not wait for the long token of a maintenance: replace it \
                 with `cman witness add`, or use `cman maintenance begin --service`",
            ),
            Self::WitnessTimes => f.write_str(
                "quorum rests on the witness, and another token or poll would interrupt its vote: \
                 start or replace the absent nodes first",
            ),
            Self::QuorumLost => f.write_str(
                "quorum was lost meanwhile, and not all was changed: see `cman status`, and \
                 ask again once there is quorum",
            ),
            Self::Disallowed => {
                f.write_str("there are disallowed nodes: nothing is changed while they are there")
            }
            Self::NoView => f.write_str("this node is in no view yet"),
            Self::NotInTime => f.write_str(
                "not all was changed in time, because some member is late, was lost a moment ago, \
                 or has not stored the last change: see `cman status`, and ask again",
            ),
        }
    }
}

impl core::error::Error for VoteChangeError {}
