//! Makes sure that no two programs fence a node at the same time (FR-07), and that the decision to
//! fence it still holds (FR-10).

use crate::fencing::agent::{Moment, Supervisor};
use cman_client::{
    Connection, Error, Socket,
    ipc::{ErrorCode, problems::ProblemCode},
};
use cman_io::clock;
use cman_quorum::ResetWait;
use cman_replicated::fencing::{Decision, FencingStatus, Standing};
use cman_types::{Epoch, NodeId};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The longest time for a reply of the daemon. After that a request is carried out all the same,
/// because programs wait for it.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A connection to the daemon.
pub(crate) fn connect(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open_within(run_dir, Socket::Admin, "fence_node", TIMEOUT)
}

/// The state of fencing; `None` without an answer.
pub(crate) fn status(run_dir: &Path) -> Option<FencingStatus> {
    connect(run_dir).and_then(|mut daemon| daemon.fencing_status()).ok()
}

/// Whether a member may have been dead for long (MT-06).
pub(crate) fn is_late(run_dir: &Path, node: NodeId) -> bool {
    let diagnosis = connect(run_dir).and_then(|mut daemon| daemon.diagnosis()).ok().flatten();
    let mut problems = diagnosis.iter().flat_map(|it| &it.problems);
    problems.any(|it| it.code == ProblemCode::NodeLate && it.node == Some(node))
}

/// Why this program does not have the claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The node was fenced since it went down, or need not be.
    Needless,
    /// Another program fences the node.
    Taken,
    /// The daemon will answer soon.
    Busy,
    /// There is no answer.
    Unknown,
}

/// One attempt to fence a node.
#[derive(Debug)]
pub(crate) struct Claim {
    run_dir: PathBuf,
    node: NodeId,
    /// `None` if no daemon answered at the beginning.
    decision: Option<Decision>,
    /// No other program fences the node as long as this connection renews the claim.
    pub(crate) held: Option<Connection>,
    /// The last verdict. A decision that has ended once does not hold again.
    verdict: Result<(), String>,
    /// The fence service has been timing the guard since the loss. Each check continues that.
    pub(crate) reset_wait: Option<ResetWait>,
    /// What the guard of the node had promised at the last check.
    promise: Option<Duration>,
}

impl Claim {
    /// An attempt that does not have the claim yet.
    pub(crate) fn new(run_dir: &Path, node: NodeId, decision: Option<Decision>) -> Self {
        Self {
            run_dir: run_dir.to_owned(),
            node,
            decision,
            held: None,
            verdict: Ok(()),
            reset_wait: None,
            promise: None,
        }
    }

    /// How long the guard of the node still needed at the last check. `None` if it has promised
    /// nothing, or if this attempt does not time it.
    pub(crate) fn guard_time_left(&self) -> Option<Duration> {
        Some(self.reset_wait.as_ref()?.remaining(self.promise?))
    }

    fn time_guard(&mut self, status: &FencingStatus) {
        let guard_ms = status.of(self.node).and_then(|victim| victim.guard_ms);
        self.promise = guard_ms.map(|ms| Duration::from_millis(ms.into()));
        if let Some(wait) = &mut self.reset_wait {
            wait.observe(clock::now(), Epoch(status.epoch), status.quorate && status.is_synced);
        }
    }

    /// The membership period to which the fencing belongs.
    pub(crate) fn period(&self) -> Option<u64> {
        self.decision.map(|decision| decision.victim().period)
    }

    fn is_automatic(&self) -> bool {
        self.decision.is_some_and(|decision| decision.is_automatic())
    }

    /// Takes the claim, or renews it.
    pub(crate) fn take(&mut self) -> Result<(), Refusal> {
        let was_held = self.held.is_some();
        let daemon = self.held.take().or_else(|| connect(&self.run_dir).ok());
        let mut daemon = daemon.ok_or(Refusal::Unknown)?;
        match daemon.start_fencing(self.node, self.is_automatic()) {
            Ok(()) => {}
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
            // The end of the connection says the same, without the reason.
            let _unknown = daemon.fencing_failed(self.node, problem);
        }
    }

    /// The cluster acts by itself only on what it knows. A request goes on without an answer.
    fn ask_daemon(&mut self, moment: Moment) -> Result<(), String> {
        let Some(decision) = self.decision else { return Ok(()) };
        let status = status(&self.run_dir).inspect(|status| self.time_guard(status));
        let verdict = match (status, moment) {
            (Some(status), Moment::Before) => decision.may_begin(&status),
            (Some(status), Moment::During) => decision.may_continue(&status),
            (None, _) if self.is_automatic() => return Err("the daemon does not answer".to_owned()),
            (None, _) => Ok(()),
        };
        verdict.map_err(|revoked| revoked.to_string())?;
        if self.held.is_some() && self.take().is_err() && self.is_automatic() {
            return Err("the claim of this node has ended".to_owned());
        }
        Ok(())
    }
}

impl Supervisor for Claim {
    fn check(&mut self, moment: Moment) -> Result<(), String> {
        if self.verdict.is_ok() {
            self.verdict = self.ask_daemon(moment);
        }
        self.verdict.clone()
    }

    fn is_victim_absent(&self) -> bool {
        self.decision.is_some_and(|decision| decision.victim().standing != Standing::Member)
    }
}
