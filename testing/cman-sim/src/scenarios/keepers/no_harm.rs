//! Scenarios with a problem that no failover can cure, because the service would have it on every
//! node. The cluster must not make things worse by restarts, moves or resets (INV-NO-HARM).
//!
//! "The check" is the health check of the service, and the holder is the node that runs it. The
//! array is the shared storage. This file only lists the cases. Their steps and checks are in
//! `Deployment::suffer_shared`.

use cman_config::combinations::{Arbiter, FenceKind};
use cman_service::check_result::FailureKind::{Busy, NodeFault, Unexplained};

use super::deployed;
use crate::{
    deployment::{
        layout::Layout,
        no_harm::{
            SharedProblem::{self, *},
            Standbys,
        },
    },
    scenarios::Scenario,
};

/// The name, description and problem of each scenario. A description begins with the rule in
/// `docs/spec` that it tests. `Unexplained`, `Busy` and `NodeFault` are what the failing check
/// reports.
const CASES: &[(&str, &str, SharedProblem)] = &[
    ("recovery", "KP-17: a long recovery comes to rest", LongRecovery(Unexplained)),
    ("known-recovery", "KP-43: the check reports a recovery", LongRecovery(Busy)),
    ("overload", "KP-17: the load follows the service", Overload(Unexplained)),
    ("known-overload", "KP-43: the check reports an overload", Overload(Busy)),
    ("wrong-check", "KP-43: the check blames each node", WrongCheck(NodeFault)),
    ("failing-check", "KP-17: the check fails on every node", WrongCheck(Unexplained)),
    ("full", "KP-43: the file system is full", FullFileSystem),
    ("freeze", "KP-43: a backup freezes the file system", Freeze),
    ("frozen-move", "KP-45: a move waits for the thaw", MoveDuringFreeze),
    ("slow-array", "KP-27: checks time out on a slow array", SlowArray),
    ("staggered-array", "KP-27: the array returns for the holder last", StaggeredArray),
    ("wrong-stop", "KP-44: the stop fails on every node", WrongStop),
    ("shortage", "KP-46: the holder can start no process", Shortage),
    ("slow-stop", "KP-45: a kill prevents the reset", SlowStopWithoutQuorum),
    ("shutdown", "LK-17: all machines shut down", Shutdown),
];

/// The same without a standby, where the holder is its own successor.
const CASES_ALONE: &[(&str, &str, SharedProblem)] = &[
    ("lone-recovery", "KP-27: a recovery is not restarted", LongRecovery(Busy)),
    ("lone-overload", "KP-27: a busy program is not restarted", Overload(Busy)),
    ("lone-full", "KP-27: a full file system causes no restart", FullFileSystem),
    ("lone-freeze", "KP-27: a backup causes no restart", Freeze),
    ("lone-failing-check", "KP-27: a wrong check causes no loop", WrongCheck(Unexplained)),
];

/// Each scenario runs on three nodes that are fenced by their watchdogs.
pub(super) fn all() -> Vec<Scenario> {
    let layout = Layout::new(3, Arbiter::Majority, FenceKind::Guard);
    let mut scenarios = Vec::new();
    for (cases, standbys) in [(CASES, Standbys::Ready), (CASES_ALONE, Standbys::Drained)] {
        for &(name, text, problem) in cases {
            scenarios.extend(deployed(
                format!("no-harm-{name}"),
                text,
                layout,
                move |deployment| deployment.suffer_shared(problem, standbys),
            ));
        }
    }
    scenarios
}
