//! How the nodes coordinate the sending of alerts (AL-02, AL-07, AL-09).
//!
//! Every node can run the operator's alert command, but only one of them, the *sender*, should do
//! so. The nodes therefore publish *notices*: an offer to be the sender, a failure of the command,
//! or a message about a test of the command.
//!
//! A notice travels as a request for a cluster-wide lock that is never granted (KP-16). All members
//! list such requests in the same order, and a request vanishes with its process or its node.
//! Unlike a lock that is held, it needs no fencing, and delays neither a drain nor a shutdown.

use cman_config::Config;
use cman_ipc::{
    locks::ListedLock,
    problems::{Problem, ProblemCode},
};
use cman_types::{NodeId, lock_message::LockMessage};

pub use cman_types::lock_message::{ALERT_PREFIX as PREFIX, AlertNotice as Notice};

/// The notices in a list of locks, each with its node.
pub fn notices(locks: &[ListedLock]) -> impl Iterator<Item = (NodeId, Notice)> {
    locks.iter().filter_map(|lock| match LockMessage::decode(&lock.terms)? {
        LockMessage::Alert(notice) => Some((lock.node, notice)),
        _ => None,
    })
}

/// Whether the node `own` leaves the alerts to another node. A node without quorum never does,
/// because it cannot rely on the others. The oldest offer wins, so a node that returns does not
/// displace the sender, which still has to report that return.
#[must_use]
pub fn is_standby(own: NodeId, is_quorate: bool, locks: &[ListedLock]) -> bool {
    let first_offer = notices(locks).find(|(_, notice)| *notice == Notice::Offer);
    is_quorate && first_offer.is_some_and(|(sender, _)| sender != own)
}

/// An alarm for each node on which the alert command has failed.
#[must_use]
pub fn alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let alarm = |(node, notice)| {
        let Notice::Failing(reason) = notice else { return None };
        let text = format!("{} cannot send alerts: {reason}", config.node(node)?.name);
        let problem = Problem::new(ProblemCode::AlertFailing, text).on(node);
        Some(problem.advising(". After the repair, run", "cman alert test"))
    };
    notices(locks).filter_map(alarm).collect()
}
