//! Supervises one attempt to fence a node.
//!
//! The *claim* is the exclusive right to fence a node, so that no two programs do it at the same
//! time. The daemon grants it, and it has to be renewed (FR-07).
//!
//! The *decision* records the state of the cluster in which the fencing was decided. The attempt
//! ends if the decision no longer holds, for example because the node has rejoined (FR-10).
//!
//! A node may also be fenced by its own *guard*, which promises to stop the node's programs, or to
//! let the watchdog reset it, within a certain time. The attempt can keep track of that time.

use crate::fencing::agent::{Moment, Supervisor};
use cman_client::{
    Connection, Error, Socket,
    ipc::{ErrorCode, problems::ProblemCode},
};
use cman_io::{clock, lease_page::LeaseReader};
use cman_replicated::fencing::{CLAIM_TIMEOUT, Decision, FencingStatus, GuardWait, Standing};
use cman_types::NodeId;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// How long to wait for a reply of the daemon. A fencing is either *automatic*, or was *requested*
/// by an operator or a program. A requested one goes ahead without a reply, because other programs
/// are waiting for it.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn connect(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open_within(run_dir, Socket::Admin, "fence_node", TIMEOUT)
}

/// The daemon's fencing status, or `None` if it does not answer.
pub(crate) fn status(run_dir: &Path) -> Option<FencingStatus> {
    connect(run_dir).and_then(|mut daemon| daemon.fencing_status()).ok()
}

/// Whether a member has been silent for unusually long. During a maintenance, a dead node can stay
/// a member for minutes (MT-06).
pub(crate) fn is_late(run_dir: &Path, node: NodeId) -> bool {
    let diagnosis = connect(run_dir).and_then(|mut daemon| daemon.diagnosis()).ok();
    let mut problems = diagnosis.iter().flat_map(|diagnosis| &diagnosis.problems);
    problems.any(|problem| problem.code == ProblemCode::NodeLate && problem.node == Some(node))
}

/// Why this program does not have the claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The node has been fenced already, or needs no fencing.
    Needless,
    /// Another program is fencing the node.
    Taken,
    /// The daemon is busy, so the request should be repeated.
    Busy,
    /// The daemon did not answer, or has failed for another reason.
    Unknown,
}

/// One attempt to fence a node.
#[derive(Debug)]
pub(crate) struct Claim {
    run_dir: PathBuf,
    node: NodeId,
    /// `None` if no daemon answered at the beginning.
    decision: Option<Decision>,
    /// The connection that holds the claim, once it has been granted.
    pub(crate) held: Option<Connection>,
    /// The result of the last check. Once a check has failed, all later ones fail too.
    last_check: Result<(), String>,
    /// Whether the attempt itself waits for the guard, instead of running the guard's agent.
    pub(crate) follows_guard: bool,
    /// How much longer the guard needed at the last check. `None` if it has promised nothing, or
    /// unless the attempt follows the guard.
    pub(crate) guard_time_left: Option<Duration>,
}

impl Claim {
    /// An attempt that does not have the claim yet.
    pub(crate) fn new(run_dir: &Path, node: NodeId, decision: Option<Decision>) -> Self {
        Self {
            run_dir: run_dir.to_owned(),
            node,
            decision,
            held: None,
            last_check: Ok(()),
            follows_guard: false,
            guard_time_left: None,
        }
    }

    /// A daemon that stalls revokes nothing as long as its node has quorum. So an automatic fencing
    /// waits for an answer until the lease ends.
    fn connect(&self) -> Result<Connection, Error> {
        let lease_end = LeaseReader::open(&self.run_dir).ok().and_then(|page| page.deadline());
        let timeout = match lease_end {
            Some(end) if self.is_automatic() => {
                end.since(clock::now()).clamp(TIMEOUT, CLAIM_TIMEOUT)
            }
            _ => TIMEOUT,
        };
        Connection::open_within(&self.run_dir, Socket::Admin, "fence_node", timeout)
    }

    /// Reads the state of fencing, and notes the time that the guard has left.
    fn read_status(&mut self) -> Result<FencingStatus, Error> {
        self.guard_time_left = None;
        let mut daemon = self.connect()?;
        let status = daemon.fencing_status()?;
        if self.follows_guard
            && let Some(victim) = status.of(self.node)
            && victim.guard_ms.is_some()
        {
            self.guard_time_left = GuardWait::left(&daemon.guard_waits()?, victim);
        }
        Ok(status)
    }

    /// The *membership period* in which the fencing was decided. A new period begins whenever a
    /// node joins, so it tells one loss of a node from the next.
    pub(crate) fn period(&self) -> Option<u64> {
        self.decision.map(|decision| decision.victim().period)
    }

    fn is_automatic(&self) -> bool {
        self.decision.is_some_and(|decision| decision.is_automatic())
    }

    /// Takes the claim, or renews it.
    pub(crate) fn take(&mut self) -> Result<(), Refusal> {
        let was_held = self.held.is_some();
        let daemon = self.held.take().or_else(|| self.connect().ok());
        let mut daemon = daemon.ok_or(Refusal::Unknown)?;

        let only_if_lost = self.is_automatic();
        match daemon.start_fencing(self.node, only_if_lost) {
            Ok(()) => {}
            // A renewal that the daemon has no time for does not end the claim.
            Err(error) if error.is_busy() && was_held => {}
            Err(error) if error.is_busy() => return Err(Refusal::Busy),
            Err(error) if error.code() == Some(ErrorCode::Exists) => return Err(Refusal::Needless),
            Err(error) if error.code() == Some(ErrorCode::Already) => return Err(Refusal::Taken),
            Err(_) => return Err(Refusal::Unknown),
        }
        self.held = Some(daemon);
        Ok(())
    }

    /// Tells all members that the node could not be fenced.
    pub(crate) fn report_failure(&mut self, problem: &str) {
        if let Some(mut daemon) = self.held.take() {
            // An error does no harm: closing the connection also reports the failure, only without
            // the reason.
            let _unknown = daemon.fencing_failed(self.node, problem);
        }
    }

    /// Checks that the decision still holds, and renews the claim. If the daemon does not answer,
    /// an automatic fencing ends, but one that was requested goes on.
    fn ask_daemon(&mut self, moment: Moment) -> Result<(), String> {
        let Some(decision) = self.decision else { return Ok(()) };
        let validity = match (self.read_status().ok(), moment) {
            (Some(status), Moment::Before) => decision.may_begin(&status),
            (Some(status), Moment::During) => decision.may_continue(&status),
            (None, _) if self.is_automatic() => return Err("the daemon does not answer".to_owned()),
            (None, _) => Ok(()),
        };
        validity.map_err(|revoked| revoked.to_string())?;

        let is_claim_lost = self.held.is_some() && self.take().is_err();
        if is_claim_lost && self.is_automatic() {
            return Err("the claim of this node has ended".to_owned());
        }
        Ok(())
    }
}

impl Supervisor for Claim {
    fn check(&mut self, moment: Moment) -> Result<(), String> {
        if self.last_check.is_ok() {
            self.last_check = self.ask_daemon(moment);
        }
        self.last_check.clone()
    }

    fn is_victim_absent(&self) -> bool {
        self.decision.is_some_and(|decision| decision.victim().standing != Standing::Member)
    }
}
