//! The inputs of a [`Service`](super::Service), and the actions that it returns.

use super::{Disk, DiskState, Plan};
use crate::{
    check_result::CheckResult,
    drbd::{DrbdAction, DrbdInput},
    failures::Interruption,
    past_fencing,
    reports::{Report, Reports},
    units::Observation,
};
use cman_config::{ReadyCheck, ServiceCheck};
use cman_ipc::{forecast::RetryPause, locks::ListedLock};
use cman_types::{
    NodeId,
    holder_state::HolderState,
    lock_message::{DepartureNotice, LockMessage},
};
use std::collections::BTreeSet;

/// An event that concerns one service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// A configuration is in force. `None` if it does not have this work for this node.
    Planned(Option<Plan>),
    /// The wall clock shows these seconds since 1970. It decides only when a maintenance ends.
    WallClock(u64),
    /// The keeper is to hand its services over, and to end.
    KeeperEnds,
    /// A daemon accepts requests.
    Connected,
    /// The connection has ended, and the request with it.
    Disconnected,
    /// The request holds the lock.
    Granted,
    /// The daemon has ended the request.
    Refused,
    /// The lock was still held at the time of this input. To be sure of that, the caller reads the
    /// clock first, and then the lease page.
    Holds,
    /// The lock is to move. It is held until the release.
    Revoked,
    /// The lock is lost for good.
    Lost,
    /// Nodes have joined the view.
    Merged,
    /// What the other nodes report. See [`needs_peers`](super::Service::needs_peers).
    Peers(Peers),
    /// Whether another node publishes an [`Action::ShowFencing`]. The caller reports each change.
    FencingShownElsewhere(bool),
    /// An earlier keeper of this machine has left an [`Action::StoreFencing`] in force.
    FencingWasStored,
    /// The same for an [`Action::StoreFailedStart`].
    FailedStartWasStored,
    /// Whether the watchdog is running down, and will soon reset this machine.
    ResetImpending(bool),
    /// This node has been counted as fenced since the units were started. The caller repeats this
    /// until they have stopped.
    Replaced {
        /// Whether a watchdog is running, which the guard will let reset this machine.
        is_reset_expected: bool,
    },
    /// An operator ends the back-off, and gives this node another turn.
    Retry,
    /// An operator restarts the service on its holder.
    Restart,
    /// Why one of the addresses cannot be on this node, if one cannot.
    Network(Option<String>),
    /// The interface of an address has changed, or has lost the address.
    InterfaceChanged,
    /// The state of the units, read after systemd has received all earlier actions.
    Observed(Observation),
    /// An address could not be added, or the start of the units was refused.
    Failed(String),
    /// The result of an [`Action::ProbeDisk`].
    DiskProbed {
        /// The directory of the disk.
        directory: String,
        /// The error says why its device cannot be read.
        result: Result<DiskState, String>,
    },
    /// The result of the check.
    Checked(CheckResult),
    /// The result of the readiness check.
    ReadyChecked(CheckResult),
    /// This probe has no result, because the node lacks processes, threads or file descriptors.
    NoResult(ProbeKind),
    /// An event of its DRBD resource.
    Drbd(DrbdInput),
}

/// Something with which the keeper tests a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProbeKind {
    /// The health check.
    Check,
    /// The readiness check.
    Readiness,
    /// The probe of a disk.
    Disk {
        /// The directory of that disk.
        directory: String,
    },
}

/// What the table of locks shows about a service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Peers {
    /// The state on the node that holds the lock.
    pub holder: Option<HolderState>,
    /// Whether that is this node. The table can show that before the grant arrives.
    pub is_held_here: bool,
    /// Whether another node would get the lock if it were free.
    pub has_candidate: bool,
    /// Whether one of those nodes has not had its turn since the service last worked (KP-17).
    pub has_untried_candidate: bool,
}

impl Peers {
    /// What the reports about a service mean for the keeper of the node `own`.
    pub fn of(reports: &Reports<'_>, own: NodeId) -> Self {
        let holder = reports.holder();
        // While this node occupies the lock itself, the others are only waiting for its stop.
        let is_blocked = reports.occupiers().any(|report| report.node() != own);
        let could_take_over = |report: Report<'_>| report.node() != own && !is_blocked;
        Self {
            is_held_here: holder.as_ref().is_some_and(|holder| holder.node == own),
            holder: holder.map(|holder| holder.state),
            has_candidate: reports.waiting().any(could_take_over),
            has_untried_candidate: reports.untried().any(could_take_over),
        }
    }
}

/// What the other nodes have put into the table of locks for all keepers to see.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Notices {
    /// Whether a node is waiting to leave, after which the others will have no quorum (LK-17).
    pub is_quorum_ending: bool,
    /// The services that have cost a fencing, according to the other nodes.
    past_fencings: BTreeSet<String>,
}

impl Notices {
    /// Reads the requests below [`crate::inquiry::PREFIX`] for the keeper of the node `own`.
    pub fn of(requests: &[ListedLock], own: NodeId) -> Self {
        let ends_quorum = |request: &ListedLock| {
            LockMessage::decode(&request.terms)
                == Some(LockMessage::Departure(DepartureNotice::EndsQuorum))
        };
        let of_others = requests.iter().filter(|request| request.node != own);
        Self {
            is_quorum_ending: requests.iter().any(ends_quorum),
            past_fencings: of_others.filter_map(past_fencing::service_of).map(From::from).collect(),
        }
    }

    /// What the service with this name has to know of them.
    pub fn input_for(&self, service: &str) -> Input {
        Input::FencingShownElsewhere(self.past_fencings.contains(service))
    }
}

/// What the caller has to do for one service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// Requests the lock.
    Request {
        /// The place of this node in the order of preference.
        rank: u32,
        /// Why this node is not a candidate; `None` if it is one.
        obstacle: Option<String>,
    },
    /// Makes a request with this note that keeps every node from getting the lock. The former
    /// request is released only afterwards, so that no node can win in between.
    Occupy(String),
    /// Reports the state of the holder.
    Describe(HolderState),
    /// Replaces the [warnings](crate::warnings) about the service on this node.
    Warn(Vec<String>),
    /// Replaces the [published](crate::failures) time until this node tries the service again.
    ShowPause(Option<RetryPause>),
    /// Publishes what has interrupted the service, before any [`Self::Describe`] shows the effect,
    /// or withdraws that.
    ShowInterruption(Option<Interruption>),
    /// Publishes the last lines that this unit has logged, or withdraws them.
    ShowLog(Option<String>),
    /// [Publishes](crate::past_fencing) that the service has cost a fencing, or withdraws that.
    ShowFencing(bool),
    /// Stores on this machine, across reboots, whether the service has cost it a fencing.
    StoreFencing(bool),
    /// Stores in the same way whether the last start of the service here has failed.
    StoreFailedStart(bool),
    /// Ends the request. Its further events are not passed on.
    Release,
    /// Moves the lock here if [`should_fail_back`](super::should_fail_back) agrees.
    Failback,
    /// Adds the addresses, or renews their lifetime.
    PutAddress,
    /// Tells the neighbours where the addresses are.
    Announce,
    /// Removes the addresses.
    RemoveAddress,
    /// Records and permits the units, and starts those that do not run. [`Input::Observed`]
    /// follows.
    StartUnits,
    /// Lets systemd refuse each further start of the units.
    WithdrawPermits,
    /// Asks systemd to stop these units, in this order. [`Input::Observed`] follows.
    StopUnits(Vec<String>),
    /// Sends SIGTERM to the processes of these control groups.
    Terminate(Vec<String>),
    /// Kills the processes of these control groups, without the help of systemd.
    Kill(Vec<String>),
    /// Kills the processes that use the file systems of the service.
    KillUsers,
    /// Makes the stop of each mount, agent and DRBD resource fail without doing anything, or
    /// allows it again.
    HoldSteps(bool),
    /// Thaws the file systems on these directories.
    Thaw(Vec<String>),
    /// Removes the record of the units.
    ForgetUnits,
    /// Tests a disk in the background. [`Input::DiskProbed`] follows, unless the disk hangs.
    ProbeDisk {
        /// The disk.
        disk: Disk,
        /// Whether the service may have mounted it on this node.
        is_in_use: bool,
    },
    /// Runs the health check. [`Input::Checked`] follows, unless the check is cancelled.
    RunCheck(ServiceCheck),
    /// Ends the check that runs.
    CancelCheck,
    /// Runs the readiness check. [`Input::ReadyChecked`] follows, unless the check is cancelled.
    RunReadyCheck(ReadyCheck),
    /// Ends the readiness check that runs.
    CancelReadyCheck,
    /// An action for its DRBD resource.
    Drbd(DrbdAction),
    /// Writes a line about the service.
    Log(String),
}
