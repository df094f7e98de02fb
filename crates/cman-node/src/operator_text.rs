//! The sentences with which a node explains itself to the operator, in its log and its status.

mod membership;
mod notices;
mod quorum;

pub(crate) use membership::{evidence, killer, view};
pub use notices::MULTICAST_ADVICE;
pub(crate) use notices::{datagrams_lost, notice, rejection, unknown_senders};
pub(crate) use quorum::{QuorumStatus, quorum_change, recount, why};

/// Names for tests: nodes 1 and 2 are called n1 and n2, and all others have no name.
#[cfg(test)]
static NAMES: std::sync::LazyLock<crate::NodeNames> = std::sync::LazyLock::new(|| {
    (1..=2).filter_map(cman_types::NodeId::new).map(|id| (id, format!("n{id}"))).collect()
});
