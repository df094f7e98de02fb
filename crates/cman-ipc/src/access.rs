//! Decides which permission a client needs for each request to the daemon.
//!
//! A client's permissions depend on the socket to which it has connected. `admin.sock` grants all
//! of them. `status.sock` is for monitoring, and `cman.sock`, the *public* socket, for programs
//! that use the cluster. `users.sock` serves corosync's libraries, for the users that the daemon
//! admits.
//!
//! The matches in this file have no wildcard, so a new request does not compile until somebody has
//! decided who may send it. SECURITY.md has the same table for administrators, and a test compares
//! it with the answers of the daemon. The daemon translates the commands of the old C library into
//! these requests, so the table applies to them too.

use crate::{ClassicRequest, CorosyncRequest, Request, corosync::device_key, locks::KeeperRequest};
use cman_types::lock::LockKind;

/// What a client must be allowed to do in order to send a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Permission {
    /// Read the members, the quorum and the links. Every socket grants this.
    Membership,
    /// Read the rest of the cluster's state, without secrets: `status.sock` and `cman.sock`.
    Monitoring,
    /// Use process groups, follow the quorum and read the key map: `cman.sock` and `users.sock`.
    Groups,
    /// Use the locks of programs, barriers and ports, and read the daemon's log: `cman.sock`.
    Coordination,
    /// The routine requests of corosync's libraries that write something: `users.sock`.
    CorosyncData,
    /// Change the cluster in the ways that corosync allows its clients: `users.sock`.
    CorosyncControl,
    /// Join a process group whose members are trusted to be root. Root may do that on `cman.sock`
    /// too.
    RootGroups,
    /// Join a process group of Pacemaker. Besides root, only Pacemaker's own user may do that.
    PacemakerGroups,
    /// Read something that may contain passwords. Only for administrators.
    Secrets,
    /// Report on behalf of one of cman's own services. Programs that run as root trust such
    /// reports, so this is only for administrators.
    Internal,
    /// Change the cluster in any other way. Only for administrators.
    Administration,
}

impl Permission {
    /// Returns whether requests with this permission change the cluster, so that the daemon logs
    /// who sent them.
    #[must_use]
    pub const fn changes_cluster(self) -> bool {
        matches!(self, Self::CorosyncControl | Self::Administration)
    }

    /// Returns whether `status.sock` grants this.
    #[must_use]
    pub const fn is_for_monitors(self) -> bool {
        matches!(self, Self::Membership | Self::Monitoring)
    }

    /// Returns whether `cman.sock` grants this to every user who can connect.
    #[must_use]
    pub const fn is_public(self) -> bool {
        matches!(self, Self::Membership | Self::Monitoring | Self::Groups | Self::Coordination)
    }

    /// Returns whether `users.sock` grants this to every admitted user.
    #[must_use]
    pub const fn is_for_corosync_users(self) -> bool {
        matches!(self, Self::Membership | Self::Groups | Self::CorosyncData | Self::CorosyncControl)
    }
}

/// The prefixes of the process groups that only root may join: those of cman's fence service, and
/// those of `dlm_controld`, from which the daemon learns that a shared file system is mounted.
const ROOT_GROUP_PREFIXES: [&[u8]; 2] = [b"cman-fence-", b"dlm:"];

/// The process groups of Pacemaker's daemons. Their messages contain Pacemaker's configuration with
/// its passwords, and can make it run any agent as root. Its ACLs do not apply to them.
const PACEMAKER_GROUPS: [&[u8]; 5] =
    [b"attrd\0", b"cib\0", b"crmd\0", b"pacemakerd\0", b"stonith-ng\0"];

/// The keys with this prefix describe the quorum device or the witness of each node.
const DEVICE_KEYS: &str = "runtime.votequorum.qdevice";

/// The permission for writing a key. The first prefix that matches decides, and a key that matches
/// none belongs to the programs.
///
/// Most of these prefixes hold corosync's configuration, which programs that run as root obey. For
/// example, `corosync-qdevice` runs the commands in `quorum.device.heuristics`.
const KEY_PREFIXES: &[(&str, Permission)] = &[
    ("quorum.cancel_wait_for_all", Permission::CorosyncControl),
    ("quorum.expected_votes", Permission::CorosyncControl),
    (device_key::MASTER_WINS, Permission::CorosyncControl),
    (device_key::EXTRA_INFO, Permission::CorosyncData),
    (device_key::POLLED, Permission::CorosyncData),
    // Written by `libsam` and by `corosync-blackbox`.
    ("resources.process.", Permission::CorosyncData),
    ("runtime.blackbox.", Permission::CorosyncData),
    ("config.", Permission::Administration),
    ("internal_configuration.", Permission::Administration),
    ("logging.", Permission::Administration),
    ("nodelist.", Permission::Administration),
    ("nozzle.", Permission::Administration),
    ("qb.", Permission::Administration),
    ("quorum.", Permission::Administration),
    ("resources.", Permission::Administration),
    ("runtime.", Permission::Administration),
    ("service.", Permission::Administration),
    ("system.", Permission::Administration),
    ("totem.", Permission::Administration),
    ("uidgid.", Permission::Administration),
];

fn permission_to_write(key: &str) -> Permission {
    let listed = KEY_PREFIXES.iter().find(|(prefix, _)| key.starts_with(prefix));
    listed.map_or(Permission::CorosyncData, |(_, permission)| *permission)
}

impl Request {
    /// Returns the permission that this request needs.
    #[must_use]
    pub fn permission(&self) -> Permission {
        // For a few requests, it depends on the name of the group, the key or the lock.
        match self {
            Self::GroupJoin { group, .. }
                if ROOT_GROUP_PREFIXES.iter().any(|root| group.as_bytes().starts_with(root)) =>
            {
                Permission::RootGroups
            }
            Self::GroupJoin { group, .. } if PACEMAKER_GROUPS.contains(&group.as_bytes()) => {
                Permission::PacemakerGroups
            }
            Self::Corosync(CorosyncRequest::KeyGet { key }) if key.starts_with(DEVICE_KEYS) => {
                Permission::Membership
            }
            Self::Corosync(
                CorosyncRequest::KeySet { key, .. }
                | CorosyncRequest::KeyDelete { key }
                | CorosyncRequest::KeyAdd { key, .. },
            ) => permission_to_write(key),
            Self::Keeper(request) => request.permission(),
            other => other.usual_permission(),
        }
    }

    /// The permission for this request, unless a name in it makes it an exception.
    const fn usual_permission(&self) -> Permission {
        match self {
            Self::NetworkPaths | Self::Nodes | Self::Status => Permission::Membership,
            Self::ClusterState { .. }
            | Self::LockChanges { .. }
            | Self::LockList { .. }
            | Self::MemberEvents
            | Self::PastEvents
            | Self::RedactedConfiguration
            | Self::Subscribe
            | Self::Version => Permission::Monitoring,
            Self::GroupFlush
            | Self::GroupJoin { .. }
            | Self::GroupLeave { .. }
            | Self::GroupList
            | Self::GroupMembers { .. }
            | Self::GroupSend { .. } => Permission::Groups,
            Self::Logs => Permission::Coordination,
            Self::Leave { remove: false, .. } => Permission::CorosyncControl,
            Self::Configuration | Self::Recorder => Permission::Secrets,
            Self::FenceForecasts { .. } | Self::OutageReported { .. } => Permission::Internal,
            Self::ClearOverlap { .. }
            | Self::Kill { .. }
            | Self::Leave { remove: true, .. }
            | Self::LockMove { .. }
            | Self::RemoveSilent => Permission::Administration,
            Self::Classic(request) => request.permission(),
            Self::Corosync(request) => request.usual_permission(),
            Self::Keeper(request) => request.usual_permission(),
        }
    }

    /// Returns whether this request only reads the state of the cluster, so that the status socket
    /// accepts it whatever its arguments are.
    #[must_use]
    pub const fn monitors(&self) -> bool {
        self.usual_permission().is_for_monitors()
    }

    /// Returns whether the public socket refuses this request.
    #[must_use]
    pub fn needs_admin(&self) -> bool {
        !self.permission().is_public()
    }
}

impl ClassicRequest {
    const fn permission(&self) -> Permission {
        match self {
            Self::DeviceGet => Permission::Membership,
            Self::FenceGet { .. } | Self::FenceOpen | Self::FenceState | Self::GuardWaits => {
                Permission::Monitoring
            }
            Self::ShutdownReply { .. } => Permission::Groups,
            Self::BarrierChange { .. }
            | Self::BarrierCheck { .. }
            | Self::BarrierDelete { .. }
            | Self::BarrierRegister { .. }
            | Self::BarrierWait { .. }
            | Self::Notify { .. }
            | Self::NotifyViews { .. }
            | Self::PortBind { .. }
            | Self::PortIsBound { .. }
            | Self::PortSend { .. } => Permission::Coordination,
            Self::DevicePoll { .. } => Permission::CorosyncData,
            // `SetConfigVersion` with version 0 is corosync's reload, which reads only root's
            // files.
            Self::DeviceRegister { .. }
            | Self::DeviceUnregister
            | Self::DeviceUpdate { .. }
            | Self::SetConfigVersion { version: 0 }
            | Self::SetExpectedVotes { .. }
            | Self::SetVotes { .. }
            | Self::Shutdown { remove: false, .. } => Permission::CorosyncControl,
            Self::FenceChecked { .. }
            | Self::FenceFailed { .. }
            | Self::FenceGuard { .. }
            | Self::FenceSettle { .. }
            | Self::GuardFollows { .. }
            | Self::GuardDoubts { .. }
            | Self::GuardSees { .. } => Permission::Internal,
            Self::FenceDone { .. }
            | Self::FenceLifted { .. }
            | Self::FenceSet { .. }
            | Self::FenceStart { .. }
            | Self::ProposeConfig { .. }
            | Self::SetConfigVersion { version: 1.. }
            | Self::SetDebug { .. }
            | Self::SetDirty
            | Self::Shutdown { remove: true, .. } => Permission::Administration,
        }
    }

    /// Returns whether the public socket refuses this request.
    #[must_use]
    pub const fn needs_admin(&self) -> bool {
        !self.permission().is_public()
    }
}

impl CorosyncRequest {
    const fn usual_permission(&self) -> Permission {
        match self {
            Self::CloseSession
            | Self::IsQuorate
            | Self::KeyGet { .. }
            | Self::KeyNext { .. }
            | Self::KeyTrack { .. }
            | Self::KeyUntrack { .. }
            | Self::RingGet
            | Self::TrackQuorum { .. }
            | Self::VoteOnShutdown { .. }
            | Self::WatchRings => Permission::Groups,
            Self::WitnessAsk => Permission::Coordination,
            Self::KeyAdd { .. }
            | Self::KeyDelete { .. }
            | Self::KeySet { .. }
            | Self::PollDevice { .. }
            | Self::ShareMemory => Permission::CorosyncData,
            Self::KillBecause { .. } => Permission::CorosyncControl,
            Self::PollDeviceDated { .. }
            | Self::WitnessRegister
            | Self::WitnessShare
            | Self::WitnessStreak { .. }
            | Self::WitnessVote { .. }
            | Self::WitnessVoteWithTerms { .. } => Permission::Internal,
        }
    }

    /// Returns whether the public socket refuses this request.
    #[must_use]
    pub const fn needs_admin(&self) -> bool {
        !self.usual_permission().is_public()
    }
}

impl KeeperRequest {
    fn permission(&self) -> Permission {
        match self {
            // Requests for reserved lock names serve as internal messages, which make the programs
            // that run services execute commands. Locks of any kind other than `Process` belong to
            // services, and can stay blocked indefinitely.
            Self::Acquire { terms, .. } | Self::AcquireWithPayload { terms, .. }
                if terms.name.is_reserved() || terms.kind != LockKind::Process =>
            {
                Permission::Internal
            }
            other => other.usual_permission(),
        }
    }

    const fn usual_permission(&self) -> Permission {
        match self {
            Self::Acquire { .. }
            | Self::AcquireWithPayload { .. }
            | Self::Amend { .. }
            | Self::Describe { .. }
            | Self::Release { .. } => Permission::Coordination,
            Self::Sweep { .. } => Permission::Internal,
        }
    }

    /// Returns whether the public socket refuses this request.
    #[must_use]
    pub fn needs_admin(&self) -> bool {
        !self.permission().is_public()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admitted_users_cannot_write_keys_that_root_obeys() {
        for key in [
            "quorum.device.heuristics.exec_check",
            "quorum.device.net.host",
            "quorum.two_node",
            "logging.logfile",
            "config.reload_status",
            "resources.watchdog_device",
            "runtime.members.2.ip",
            "runtime.votequorum.qdevice.2.name",
            "totem.token",
            "uidgid.uid.1000",
        ] {
            assert!(!permission_to_write(key).is_for_corosync_users(), "{key}");
        }
    }

    #[test]
    fn admitted_users_can_write_the_keys_of_the_libraries() {
        for key in [
            "myprogram.state",
            "resources.process.worker:17.state",
            "stats.clear.all",
            "quorum.expected_votes",
            "runtime.votequorum.qdevice_extra_info.2",
            device_key::POLLED,
        ] {
            assert!(permission_to_write(key).is_for_corosync_users(), "{key}");
        }
    }
}
