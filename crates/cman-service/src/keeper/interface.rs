//! The inputs of a [`Service`](super::Service), and the actions that it returns.
//!
//! A `Service` is the state machine that starts and stops one service on one node. It does no I/O.
//! Its caller, the *keeper*, talks to the cluster daemon, to systemd and to the kernel.
//!
//! The service runs on the node that holds its cluster-wide lock. Each node has a request for that
//! lock, and all nodes can read all requests in the *lock table*. So a request also serves to
//! *publish* the state of its node. A node is a *candidate* if its request can win the lock.

use super::{Disk, DiskState, Offer, Plan};
use crate::{
    check_result::CheckResult,
    copies::{CopyAction, CopyInput},
    details::{self, Interruption},
    drbd::{DrbdAction, DrbdInput},
    postgresql::{PostgresqlInput, Task},
    reports::{Report, Reports},
    units::Observation,
};
use cman_config::{ReadyCheck, ServiceCheck};
use cman_ipc::{locks::ListedLock, services::RetryPause};
use cman_reports::{Content, DepartureNotice, HolderState};
use cman_types::{NodeId, NodeSet};
use std::collections::BTreeSet;

/// An event that concerns one service.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "inputs are handled one at a time")]
pub enum Input {
    /// A configuration has been read. The plan is `None` if that configuration no longer gives this
    /// node the service with the same addresses and *steps*: its mounts, systemd units, OCF agents
    /// and DRBD resources.
    Planned(Option<Plan>),
    /// The wall clock shows these seconds since 1970. It decides only when a maintenance ends.
    WallClock(u64),
    /// The keeper is shutting down, and has to hand its services over first.
    KeeperEnds,
    /// The keeper has connected to the daemon, and can make requests.
    Connected,
    /// The connection has ended, and the request with it.
    Disconnected,
    /// This node has been granted the lock.
    Granted,
    /// The daemon has ended the request.
    Refused,
    /// The lock was still held at the time of this input. To be sure of that, the caller first
    /// reads the clock, and then checks that the node's lease has not expired.
    Holds,
    /// This node is asked to hand the lock over. It holds the lock until it releases it.
    Revoked,
    /// The lock is lost for good.
    Lost,
    /// Nodes have joined the cluster, for example after a split of the network has healed.
    Merged,
    /// What the other nodes report. See [`needs_peers`](super::Service::needs_peers).
    Peers(Peers),
    /// Whether another node publishes an [`Action::ShowFencing`]. The caller reports each change.
    FencingShownElsewhere(bool),
    /// At startup, the keeper has found on disk that a failed stop of the service got this machine
    /// fenced. See [`Action::StoreFencing`].
    FencingWasStored,
    /// At startup, the keeper has found on disk that the last start of the service here had failed.
    /// See [`Action::StoreFailedStart`].
    FailedStartWasStored,
    /// Whether the watchdog is running down, and will soon reset this machine.
    ResetImpending(bool),
    /// The other nodes have counted this node as fenced since the units were started, and may be
    /// running the service themselves. The caller repeats this input until the units have stopped.
    Replaced {
        /// Whether a watchdog is running that will reset this machine.
        is_reset_expected: bool,
    },
    /// An operator lets this node try the service again at once, despite earlier failures.
    Retry,
    /// An operator restarts the service on its holder.
    Restart,
    /// The interfaces have been read. The text says why an address cannot be used on this node, and
    /// `None` means that all is well.
    Network(Option<String>),
    /// The interface of an address has changed, or has lost the address.
    InterfaceChanged,
    /// The state of the units, read after systemd has received all earlier actions.
    Observed(Observation),
    /// An address could not be added, or the start of the units was refused.
    Failed(String),
    /// The result of an [`Action::ProbeDisk`].
    DiskProbed {
        /// Where the service mounts the disk.
        directory: String,
        /// The error says why its device cannot be read.
        result: Result<DiskState, String>,
    },
    /// The result of the health check.
    Checked(CheckResult),
    /// The result of the readiness check.
    ReadyChecked(CheckResult),
    /// This probe has no result, because the node lacks processes, threads or file descriptors.
    NoResult(ProbeKind),
    /// An event about this node's copy of replicated data, of either kind.
    Copy(CopyInput),
    /// An event of the service's DRBD resource.
    Drbd(DrbdInput),
    /// A result of an [`Action::Postgresql`].
    Postgresql(PostgresqlInput),
}

/// The tests that the keeper runs for a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProbeKind {
    /// The health check.
    Check,
    /// The readiness check.
    Readiness,
    /// The probe of a disk.
    Disk {
        /// Where the service mounts that disk.
        directory: String,
    },
}

/// What the lock table shows about a service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Peers {
    /// The state on the node that holds the lock.
    pub holder: Option<HolderState>,
    /// The node that holds the lock.
    pub holder_node: Option<NodeId>,
    /// The nodes that have any request for the lock.
    pub requesters: NodeSet,
    /// Whether this node is the holder. The table can show that before the grant arrives.
    pub is_held_here: bool,
    /// Whether another node would get the lock if it were free.
    pub has_candidate: bool,
    /// Whether one of those nodes has not yet failed to start the service since it last worked
    /// anywhere, so that a failover might still help (KP-17).
    pub has_untried_candidate: bool,
}

impl Peers {
    /// What the reports about a service mean for the keeper of the node `own`.
    pub fn of(reports: &Reports<'_>, own: NodeId) -> Self {
        let holder = reports.holder();

        // A node can *occupy* the lock, which keeps all nodes from winning it, for example while a
        // unit that was started by hand is stopping there. This node's own occupation does not
        // count, because it ends when the service has stopped here.
        let is_blocked = reports.occupiers().any(|report| report.node() != own);
        let could_take_over = |report: Report<'_>| report.node() != own && !is_blocked;

        Self {
            is_held_here: holder.as_ref().is_some_and(|holder| holder.node == own),
            holder_node: holder.as_ref().map(|holder| holder.node),
            requesters: reports.iter().map(Report::node).collect(),
            holder: holder.map(|holder| holder.state),
            has_candidate: reports.waiting().any(could_take_over),
            has_untried_candidate: reports.untried().any(could_take_over),
        }
    }
}

/// What the other nodes have published in the lock table for all keepers to see.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Notices {
    /// Whether a node is waiting to leave, after which the others will have no quorum (LK-17).
    pub is_quorum_ending: bool,
    /// The services whose failed stop has got a node fenced, according to the other nodes.
    past_fencings: BTreeSet<String>,
}

impl Notices {
    /// Extracts the notices for the node `own` from a list of locks.
    pub fn of(requests: &[ListedLock], own: NodeId) -> Self {
        let mut departures = DepartureNotice::all(requests);
        let of_others = details::past_fencings(requests).filter(|(_, node)| *node != own);
        Self {
            is_quorum_ending: departures.any(|(_, notice)| notice == DepartureNotice::EndsQuorum),
            past_fencings: of_others.map(|(service, _)| service).collect(),
        }
    }

    /// The input that passes these notices on to the service with this name.
    pub fn input_for(&self, service: &str) -> Input {
        Input::FencingShownElsewhere(self.past_fencings.contains(service))
    }
}

/// What the caller has to do for one service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// Requests the lock. If there is a request already, it is released afterwards, so that no node
    /// can win in between when the new one occupies the lock.
    Request(Offer),
    /// Publishes the state of the service, which this node holds.
    Describe(HolderState),
    /// Replaces the [warnings](crate::details) about the service on this node.
    Warn(Vec<String>),
    /// Replaces the published time until this node tries the service again.
    ShowPause(Option<RetryPause>),
    /// Publishes what has interrupted the service, before any [`Self::Describe`] shows the effect,
    /// or withdraws that.
    ShowInterruption(Option<Interruption>),
    /// Publishes the last lines that this unit has logged, or withdraws them.
    ShowLog(Option<String>),
    /// Publishes that a failed stop of the service has got a node fenced, or
    /// withdraws that.
    ShowFencing(bool),
    /// Stores on this machine, across reboots, whether a failed stop of the service has got it
    /// fenced.
    StoreFencing(bool),
    /// Stores in the same way whether the last start of the service here has failed.
    StoreFailedStart(bool),
    /// Ends the request, and releases the lock if it is held. The caller drops all later events of
    /// that request.
    Release,
    /// Moves the lock here if [`should_fail_back`](super::should_fail_back) agrees.
    Failback,
    /// Adds the addresses, or renews their lifetime.
    PutAddress,
    /// Tells the neighbours where the addresses are.
    Announce,
    /// Removes the addresses.
    RemoveAddress,
    /// Records the units on disk for the next keeper, permits systemd to start them, and starts
    /// those that are not running. [`Input::Observed`] follows.
    StartUnits,
    /// Makes systemd refuse any further start of the units.
    WithdrawPermits,
    /// Asks systemd to stop these units, in this order. [`Input::Observed`] follows.
    StopUnits(Vec<String>),
    /// Sends SIGTERM to the processes of these control groups.
    Terminate(Vec<String>),
    /// Kills the processes of these control groups, without the help of systemd.
    Kill(Vec<String>),
    /// Kills the processes that use the file systems of the service.
    KillUsers,
    /// With `true`, makes every attempt to stop a mount, an OCF agent or a DRBD resource of the
    /// service fail without doing anything. With `false`, allows these stops again.
    HoldSteps(bool),
    /// Thaws the file systems on these directories.
    Thaw(Vec<String>),
    /// Removes the record that [`Self::StartUnits`] has written.
    ForgetUnits,
    /// Tests a disk in the background. [`Input::DiskProbed`] follows, unless the disk hangs.
    ProbeDisk {
        disk: Disk,
        /// Whether the service may have mounted it on this node.
        is_in_use: bool,
    },
    /// Runs the health check. [`Input::Checked`] follows, unless the check is cancelled.
    RunCheck(ServiceCheck),
    /// Cancels the health check that is in progress.
    CancelCheck,
    /// Runs the readiness check. [`Input::ReadyChecked`] follows, unless the check is cancelled.
    RunReadyCheck(ReadyCheck),
    /// Cancels the readiness check that is in progress.
    CancelReadyCheck,
    /// An action for this node's copy of replicated data, of either kind.
    Copy(CopyAction),
    /// An action for the service's DRBD resource.
    Drbd(DrbdAction),
    /// Carries out a task on this node's instance of PostgreSQL in the background, and then reads
    /// its state. There is one task at a time.
    Postgresql(Task),
    /// Logs a line about the service.
    Log(String),
}
