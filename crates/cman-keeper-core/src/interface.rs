//! What passes between the shell and the decisions.

use crate::{Plan, units::Observation};
use cman_config::ServiceCheck;
use cman_types::holder_state::HolderState;

/// What has happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// A configuration is in force. `None` if it does not have this work for this node.
    Planned(Option<Plan>),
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
    /// Why the address cannot be on this node, if it cannot.
    Network(Option<String>),
    /// The interface of the address has changed, or has lost the address.
    InterfaceChanged,
    /// The state of the units, read after systemd has received all earlier actions.
    Observed(Observation),
    /// The address could not be added, or the start of the units was refused.
    Failed(String),
    /// The result of the check.
    Checked(Result<(), String>),
}

/// What the table of locks shows about a service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Peers {
    /// The state on the node that holds the lock.
    pub holder: Option<HolderState>,
    /// Whether another node would get the lock if it were free.
    pub has_candidate: bool,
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
    /// Adds the address, or renews its lifetime.
    PutAddress,
    /// Tells the neighbours where the address is.
    Announce,
    /// Removes the address.
    RemoveAddress,
    /// Records and permits the units, and starts them. [`Input::Observed`] follows.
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
    /// Ends the daemon, so that the other nodes fence this one.
    EndMembership,
    /// Writes a line about the service.
    Log(String),
}
