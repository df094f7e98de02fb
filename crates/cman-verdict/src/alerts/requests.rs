//! How the nodes coordinate the sending of alerts (AL-02, AL-07, AL-09).
//!
//! Every node can run the operator's alert command, but only one of them, the *sender*, should do
//! so. The nodes therefore publish *notices*: an offer to be the sender, a failure of the command,
//! or a message about a test of the command.
//!
//! A notice travels as a request for a cluster-wide lock that is never granted (LK-19). All members
//! list such requests in the same order, and a request vanishes with its process or its node.
//! Unlike a lock that is held, it needs no fencing, and delays neither a drain nor a shutdown.

use cman_config::Config;
use cman_ipc::{
    locks::ListedLock,
    problems::{Problem, ProblemCode},
};
use cman_reports::{Clause, Content, Topic};
use cman_types::{
    NodeId,
    lock::{BadLockName, LockName, LockTerms},
};
use serde::{Deserialize, Serialize};

/// What one node tells the others about alerts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Notice {
    /// The node offers to send the alerts.
    Offer,
    /// The last run of the command on the node has failed for this reason.
    Failing(Clause),
    /// Every node is asked to send a test message.
    Test {
        /// Unique among the open tests.
        id: String,
        /// A node answers when it has this version of the configuration, or a later one.
        config_version: u64,
    },
    /// The node has tried to send the test message.
    Tested {
        /// The id of the test.
        id: String,
        /// Whether the command has succeeded, or why not.
        outcome: Result<(), Clause>,
    },
}

impl Content for Notice {
    const TOPIC: Topic = Topic::Alert;
}

impl Notice {
    /// All notices are requests for this lock, so that they have one order.
    pub fn lock() -> Result<LockName, BadLockName> {
        LockName::internal("alerts")
    }

    pub fn to_request(&self) -> Result<LockTerms, BadLockName> {
        Ok(self.to_message(Self::lock()?))
    }
}

/// Whether the node `own` leaves the alerts to another node. A node without quorum never does,
/// because it cannot rely on the others. The oldest offer wins, so a node that returns does not
/// displace the sender, which still has to report that return.
#[must_use]
pub fn is_standby(own: NodeId, is_quorate: bool, locks: &[ListedLock]) -> bool {
    let first_offer = Notice::all(locks).find(|(_, notice)| *notice == Notice::Offer);
    is_quorate && first_offer.is_some_and(|(sender, _)| sender != own)
}

/// An alarm for each node on which the alert command has failed.
#[must_use]
pub fn alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let alarm = |(node, notice)| {
        let Notice::Failing(Clause(reason)) = notice else { return None };
        let text = format!("{} cannot send alerts: {reason}", config.node(node)?.name);
        let problem = Problem::new(ProblemCode::AlertFailing, text).on(node);
        Some(problem.advising(". After the repair, run", "cman alert test"))
    };
    Notice::all(locks).filter_map(alarm).collect()
}
