//! What passes between the shell and the decisions.

use crate::{Plan, units::Observation};
use cman_config::{ReadyCheck, ServiceCheck};
use cman_ipc::locks::ListedLock;
use cman_types::{NodeId, holder_state::HolderState};

/// What has happened.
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
    /// The lease page showed the grant after the clock had shown the time of this input.
    Holds,
    /// The lock is to move. It is held until the release.
    Revoked,
    /// The lock is lost for good.
    Lost,
    /// Nodes have joined the view.
    Merged,
    /// The requests for the lock, while [`needs_peers`](crate::Service::needs_peers) holds.
    Peers(Peers),
    /// An operator ends the back-off.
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
    /// The result of the check.
    Checked(Result<(), String>),
    /// The result of the readiness check.
    ReadyChecked(Result<(), String>),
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
}

impl Peers {
    /// What the requests for one lock mean for the node `own`.
    pub fn of(requests: &[ListedLock], own: NodeId) -> Self {
        let holder = requests.iter().find(|it| it.token.is_some());
        Self {
            holder: holder.map(|it| HolderState::from_note(&it.terms.note)),
            is_held_here: holder.is_some_and(|it| it.node == own),
            has_candidate: requests.iter().any(|it| it.node != own && it.hindrance.is_some())
                && !requests.iter().any(|it| it.terms.is_occupied),
        }
    }
}

/// What the shell does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Requests the lock.
    Request {
        /// The place of this node in the order of preference.
        rank: u32,
        /// Why the request is no candidate.
        obstacle: Option<String>,
    },
    /// Replaces the request, without a gap, by one with this note that lets no node win.
    Occupy(String),
    /// Reports the state of the holder.
    Describe(HolderState),
    /// Ends the request. Its further events are not passed on.
    Release,
    /// Moves the lock here if its holder is a worse node.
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
    /// Removes the record of the units.
    ForgetUnits,
    /// [`Input::Checked`] follows, unless the check is cancelled.
    RunCheck(ServiceCheck),
    /// Ends the check that runs.
    CancelCheck,
    /// [`Input::ReadyChecked`] follows, unless the check is cancelled.
    RunReadyCheck(ReadyCheck),
    /// Ends the readiness check that runs.
    CancelReadyCheck,
    /// Ends the daemon, so that the other nodes fence this one.
    EndMembership,
    /// Writes a line about the service.
    Log(String),
}
