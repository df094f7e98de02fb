//! Errors that keep the daemon from starting, each with advice.

use crate::configuration::{ConfigFileError, key_file::KeyFileError};
use cman_config::OverrideError;
use cman_io::{lease_page::LeaseError, lock_file::LockError, resolve::ResolveError, udp::UdpError};
use cman_ipc::paths::SOCKET_PATH_MAX;
use std::{io, path::PathBuf};

/// Why the start has failed. Everything that the start created before the error is removed again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error(transparent)]
    ConfigFile(#[from] ConfigFileError),
    #[error(
        "cannot read the configuration {}: {source}; to let this node rejoin its cluster, copy \
         {} there",
        .path.display(), .agreed.display()
    )]
    ConfigRemoved { path: PathBuf, source: io::Error, agreed: PathBuf },
    #[error(
        "there is no {}, and {} cannot take its place; make a cluster with `cman init` or \
         `pcs cluster setup`: {problem}",
        .config.display(), .corosync_conf.display()
    )]
    CorosyncFile { config: PathBuf, corosync_conf: PathBuf, problem: String },
    #[error(
        "the configuration {} has no node {name}, only {nodes}: start with --name and one of \
         these, or add this node",
        .path.display()
    )]
    NotANode { path: PathBuf, name: String, nodes: String },
    #[error(
        "several nodes of the configuration {} fit {name} equally well: {nodes}; start with --name \
         and one of these",
        .path.display()
    )]
    SeveralNodes { path: PathBuf, name: String, nodes: String },
    #[error(transparent)]
    Override(#[from] OverrideError),
    #[error(
        "CMAN_NOCONFIG requests a cluster without a configuration, which is no longer supported: \
         write a cluster.conf with at least the names of the cluster and of its nodes (see \
         cluster.conf(5)), and remove CMAN_NOCONFIG from the environment"
    )]
    NoConfiguration,
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    #[error(
        "cannot create the run directory {}: {}choose another with --run-dir",
        .path.display(), create_advice(.source)
    )]
    RunDir { path: PathBuf, source: io::Error },
    #[error(
        "cannot lock {}: {}choose another run directory with --run-dir",
        .path.display(), lock_advice(.source)
    )]
    RunDirLock { path: PathBuf, source: io::Error },
    #[error(
        "a daemon for the run directory {} is already starting{} and still resolves its name; wait \
         for it, or {}",
        .path.display(), pid_suffix(*.pid), stop_advice(*.pid)
    )]
    Starting { path: PathBuf, pid: Option<u32> },
    #[error(
        "the path of the run directory {} is too long: its sockets would have paths of {longest} \
         bytes, and the system allows {SOCKET_PATH_MAX} bytes; choose a shorter one with \
         --run-dir",
        .path.display()
    )]
    RunDirTooLong { path: PathBuf, longest: usize },
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(transparent)]
    Resolve(#[from] ResolveError),
    #[error("{0}")]
    NoAddress(String),
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Udp(#[from] UdpError),
    #[error(
        "{} must be the client socket, but is not a socket: move it away, or choose another run \
         directory with --run-dir",
        .path.display()
    )]
    NotASocket { path: PathBuf },
    #[error("cannot create the client socket {}: {source}", .path.display())]
    ClientSocket { path: PathBuf, source: io::Error },
    #[error(
        "cannot record to {}: {source}; an old recording is never overwritten",
        .path.display()
    )]
    Record { path: PathBuf, source: io::Error },
    #[error("cannot write {}: {source}", .path.display())]
    PidFile { path: PathBuf, source: io::Error },
    #[error(
        "this process may open {allowed} files, but needs {needed}; raise the limit with `ulimit \
         -n` or LimitNOFILE in its systemd unit"
    )]
    Descriptors { allowed: u64, needed: u64 },
    #[error(
        "this node must not join: according to {}, a former daemon of this boot ended while \
         programs on this node carried state that must not be merged (a lock manager, a mounted \
         file system); reboot or fence this node; only if none of that state is left, start with \
         --force-clean",
        .path.display()
    )]
    Dirty { path: PathBuf },
    #[error(
        "this node must not join: {} may mean that programs on this node carry state, but {what}; \
         reboot or fence this node; only if no such state is left, start with --force-clean",
        .path.display()
    )]
    DirtyDamaged { path: PathBuf, what: String },
    #[error("cannot remove {}: {source}; remove it, and start again", .path.display())]
    DirtyStays { path: PathBuf, source: io::Error },
    #[error(
        "this node has left the cluster because it blocked services on other nodes, and it still \
         {problem}; repair the state directory, and the node joins again; to let it join anyway, \
         delete {}",
        .mark.display()
    )]
    StillBlocking { problem: String, mark: PathBuf },
    /// The configuration on which the cluster has agreed is intact, but has an invalid setting.
    #[error(
        "the configuration that this node has stored for its cluster has an invalid \
         setting:\n{}\nA setting takes effect even if the file has a low `feature_level`. Nothing \
         was changed. Correct or remove the setting in {}, in the same way on every node, and \
         start cman again",
        .problems.to_string().trim_end(),
        .path.display()
    )]
    AgreedInvalid { path: PathBuf, problems: cman_config::Diagnostics },
    #[error("the start was cancelled: the process that waited for it has ended")]
    GivenUp,
    #[error("cannot get random numbers: {0}")]
    Random(getrandom::Error),
    #[error("cannot create a thread or descriptor: {0}")]
    Resources(#[from] io::Error),
}

impl StartError {
    /// Whether the node must stay out of its cluster, or has no cluster, so that another attempt is
    /// pointless. The daemon then exits with the status of a refused node, after which systemd does
    /// not restart it.
    pub(crate) const fn must_not_join(&self) -> bool {
        matches!(self, Self::Dirty { .. } | Self::DirtyDamaged { .. } | Self::CorosyncFile { .. })
            || matches!(self, Self::AgreedInvalid { .. })
            || matches!(self, Self::ConfigFile(ConfigFileError::LevelUnknown { .. }))
    }
}

/// Explains why the run directory cannot be created. The text ends with a separator, because the
/// caller appends a last piece of advice.
fn create_advice(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AlreadyExists => "it is not a directory; move it away, or ".to_owned(),
        io::ErrorKind::NotADirectory => {
            "a part of its path is not a directory; move that away, or ".to_owned()
        }
        _ => lock_advice(error),
    }
}

/// Like [`create_advice`], for the lock file in that directory.
fn lock_advice(error: &io::Error) -> String {
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied => "start as root, or ",
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "make room there, or ",
        _ => "",
    };
    format!("{error}; {remedy}")
}

/// The pid is unknown if the process runs in another container.
fn pid_suffix(pid: Option<u32>) -> String {
    pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
}

fn stop_advice(pid: Option<u32>) -> String {
    pid.map_or_else(
        || "stop it in the container in which it runs".to_owned(),
        |pid| format!("stop it with `kill {pid}`"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daemon_in_another_container_is_reported_without_a_pid() {
        let starting = |pid| StartError::Starting { path: "/x".into(), pid }.to_string();
        assert!(starting(Some(7)).contains("(pid 7)") && starting(Some(7)).contains("`kill 7`"));
        let contained = starting(None);
        assert!(
            !contained.contains("pid") && contained.contains("in the container"),
            "{contained}"
        );
    }

    #[test]
    fn run_directory_errors_are_one_sentence() {
        let path = PathBuf::from("/x");
        let read_only = || io::ErrorKind::ReadOnlyFilesystem.into();
        let make = StartError::RunDir { path: path.clone(), source: read_only() };
        assert_eq!(
            make.to_string(),
            "cannot create the run directory /x: read-only filesystem or storage medium; choose \
             another with --run-dir"
        );

        let lock = |source| StartError::RunDirLock { path: path.clone(), source }.to_string();
        assert_eq!(
            lock(read_only()),
            "cannot lock /x: read-only filesystem or storage medium; choose another run directory \
             with --run-dir"
        );
        let full = lock(io::ErrorKind::StorageFull.into());
        assert!(full.contains("; make room there, or choose another run directory"), "{full}");
        let denied = lock(io::ErrorKind::PermissionDenied.into());
        assert!(denied.contains("; start as root, or choose another"), "{denied}");
    }
}
