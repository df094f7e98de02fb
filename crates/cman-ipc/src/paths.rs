//! The names of the sockets and files through which the daemon and other programs of cman
//! communicate.
//!
//! Most are in the daemon's *run directory*. The other programs are:
//!
//! - the *keeper*, which runs services under their locks;
//! - the *guard*, which stops protected programs when the node loses quorum, or else lets the
//!   watchdog reset the machine;
//! - the program of the *witness*, a quorum device on shared storage.

/// The default run directory.
pub const RUN_DIR: &str = "/run/cman";
/// The environment variable that overrides the run directory.
pub const RUN_DIR_ENV: &str = "CMAN_RUN_DIR";
/// The longest path of a socket that the system supports, in bytes.
pub const SOCKET_PATH_MAX: usize = 107;
/// The socket for queries and groups, in the run directory; mode 0660.
pub const PUBLIC_SOCKET: &str = "cman.sock";
/// The socket for all requests, in the run directory; mode 0600.
pub const ADMIN_SOCKET: &str = "admin.sock";
/// The socket that every user can connect to, in the run directory; mode 0666. The daemon checks
/// who the user is, and grants permissions accordingly.
pub const USERS_SOCKET: &str = "users.sock";
/// The socket for queries about the state of the cluster, in the run directory; mode 0660. The
/// package gives it to a group for monitoring.
pub const STATUS_SOCKET: &str = "status.sock";
/// New keys of the witness that are not in the configuration yet, in the run directory.
pub const WITNESS_KEYS: &str = "witness-keys";
/// The last known addresses of the witness's server, in the state directory. The name of the
/// server follows after a dot.
pub const WITNESS_ADDRESSES: &str = "witness-addresses";
/// The socket of the original C library for queries, messages and events, in the run directory;
/// mode 0660.
pub const OLD_CLIENT_SOCKET: &str = "cman_client";
/// The socket of the original C library for changes, in the run directory; mode 0600.
pub const OLD_ADMIN_SOCKET: &str = "cman_admin";
/// The directory in which the original C library looks for its sockets.
pub const OLD_DIR: &str = "/var/run";
/// The page with the quorum lease, in the run directory.
pub const LEASE_PAGE: &str = "lease";
/// The daemon's process id as text, in the run directory.
pub const PID_FILE: &str = "cmand.pid";
/// The file in the run directory that the daemon locks while it runs, with its process id. It
/// remains when the daemon ends.
pub const LOCK_FILE: &str = "cmand.lock";
/// This file in the run directory marks a node whose clients have state, such as locks, that must
/// not be merged with that of another partition. It remains when the daemon crashes.
pub const DIRTY_FILE: &str = "dirty";
/// This directory in the run directory has a file for each service whose unit may run on this
/// machine, with the name of the service. A new daemon holds their locks until a keeper reports
/// that the units have stopped.
pub const SERVICES_DIR: &str = cman_types::service_record::DIRECTORY;
/// The socket on which the keeper of services answers the fence-peer handler of DRBD, in the run
/// directory; mode 0600.
pub const DRBD_SOCKET: &str = "drbd";

/// The drop-in with which the unit of a replicated PostgreSQL starts only as a standby.
pub const STANDBY_DROP_IN: &str = "cman-standby.conf";
/// The prefix of the files with which the keeper registers a service with the guard.
pub const GUARDED_SERVICE_PREFIX: &str = "service-";
/// In the guard's list of programs, this marks one that was still running when its node turned out
/// to have been fenced (FR-22).
pub const REPLACED_PROGRAM_PREFIX: &str = "replaced ";
/// A daemon creates this empty file in the run directory before it ends because the cluster has
/// removed its node. The next daemon deletes it.
pub const REMOVED_FILE: &str = "removed";
/// The file with the process id of a daemon that waits for other nodes before it leaves.
pub const WAITING_FILE: &str = "waiting";
/// The default directory of the guard, for state that lasts until the next reboot.
pub const GUARD_DIR: &str = "/run/cman-guard";
/// Each file in this directory of the guard stands for a program that must not run without quorum.
pub const GUARD_MARKS_DIR: &str = "programs";
/// The guard holds this lock file in its directory while its watchdog is running (KP-42).
pub const GUARD_ARMED_FILE: &str = "armed";
/// The directory of *permits*. systemd refuses to start a unit of a service unless the keeper has
/// created a file with the unit's name here (KP-15). `packaging/block-generator` names this path
/// too. systemd empties the directory when the keeper ends.
pub const PERMITS_DIR: &str = "/run/cman-permits";
