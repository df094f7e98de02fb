//! Collects everything that a daemon needs, or returns the reason why it cannot start.
//!
//! The steps are ordered so that a failed start changes as little as possible:
//!
//! 1. Read the files and resolve names, which may take long. Nothing is created yet.
//! 2. Create and lock the directories, before any file in them changes.
//! 3. Clear the *lease* (the time until which this node may act) that the last daemon has published
//!    to its clients, and open the sockets.
//! 4. Store the new *incarnation*, the number that distinguishes this run of the daemon.
//!
//! If a step fails, everything created before is removed ([`crate::state_dir::locked_directory`]).

use crate::{
    clients::access::client_limits::DESCRIPTORS_WANTED,
    configuration::{
        cluster_keys::ClusterKeys,
        longest_token::token_of,
        selection::Selection,
        storage::{ConfigStorage, TOKEN_FILE},
    },
    context::StartupInfo,
    flag_files::{blockade_mark::BlockadeMark, dirty_flag::DirtyFlag},
    start::{
        args::Args,
        daemonize::ParentProcess,
        first_sockets::{self, FirstSockets},
        inherited_state,
        initial_config::{self, InitialConfig},
        own_node,
        run_dir::RunDir,
        startup_lock,
    },
    start_error::StartError,
    state_dir::StateDir,
};
use cman_io::{clock, lease_page::LeaseWriter, state_file::StoredState};
use cman_types::Incarnation;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{fmt::Display, io, time::Duration};

/// Enough for a few clients and everything else.
const DESCRIPTORS_MIN: u64 = 64;

/// Everything that was found and opened.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) startup: StartupInfo,
    /// The configuration file with which the node starts, and where it comes from.
    pub(crate) selection: Selection,
    pub(crate) keys: ClusterKeys,
    pub(crate) dirty_flag: DirtyFlag,
    pub(crate) lease: LeaseWriter,
    pub(crate) sockets: FirstSockets,
    /// The state of the last incarnation; empty if there is none that can be used.
    pub(crate) state: StoredState,
    pub(crate) incarnation: Incarnation,
    /// The id of the current boot.
    pub(crate) boot_id: String,
}

/// Runs all steps up to the creation of the node. `on_wait` is told what the start waits for.
pub(crate) fn prepare(
    args: &Args,
    parent: ParentProcess,
    on_wait: impl Fn(&str),
) -> Result<(RunDir, StateDir, Prepared), StartError> {
    raise_descriptor_limit()?;
    let InitialConfig {
        selection,
        config,
        newer,
        earlier,
        own_node,
        configured_id,
        keys,
        unreadable,
    } = initial_config::read(args)?;

    RunDir::check(&args.run_dir)?;
    // This lock needs no file. It keeps a second start out until the run directory is locked.
    let startup_lock = startup_lock::acquire(&args.run_dir)?;
    let mut startup = StartupInfo {
        interface: own_node::interface(&config, &own_node, &args.state_dir, on_wait)?,
        longest_token: token_of(&config),
        run_dir: args.run_dir.clone(),
        config,
        config_file: args.config.display().to_string(),
        state_dir: args.state_dir.display().to_string(),
        corosync_file: args.corosync_file(),
        requested_votes: args.requested_votes.vote_changes(own_node.id),
        overrides: args.overrides.clone().into(),
        configured_id,
        own_node,
        warnings: Vec::new(),
    };

    // Files are created from here on, so this process must no longer be killed when its parent
    // ends.
    parent.release_lifetime()?;
    let mut run_dir = RunDir::acquire(&args.run_dir)?;
    drop(startup_lock);
    // Fails if the clients of a former daemon have left cluster state on this machine.
    let dirty_flag = DirtyFlag::check(&args.run_dir, args.force_clean)?;
    let mut state_dir = StateDir::acquire(&args.state_dir)?;

    let own = &startup.interface;
    if startup.own_node.written_address() == Some(own.address) && own.up {
        super::last_interface::store(&args.state_dir, own);
    }

    let lease = LeaseWriter::create(run_dir.lease_page_dir(), startup.own_node.id)?;
    let earlier_token = earlier.iter().map(token_of).max().unwrap_or_default();
    let (sockets, problems) =
        first_sockets::open(&mut startup.config, newer, earlier, &startup.interface)?;
    for problem in problems {
        log_and_keep(&mut startup.warnings, Err(problem));
    }

    let boot_id = clock::boot_id()?;
    startup.longest_token =
        raise_longest_token(args, &mut state_dir, token_of(&startup.config), earlier_token);
    let state =
        inherited_state::read(&args.state_dir, &selection, unreadable.as_deref(), &mut startup);
    let incarnation = state_dir.start_incarnation(&state, &boot_id);
    // A node that has left because it could not write its state stays out while that still fails.
    BlockadeMark::in_run_dir(&args.run_dir).check(state_dir.status().get())?;

    let prepared = Prepared {
        startup,
        selection,
        keys,
        dirty_flag,
        lease,
        sockets,
        state,
        incarnation,
        boot_id,
    };
    Ok((run_dir, state_dir, prepared))
}

/// Returns the longest *token timeout* (after which a silent member counts as dead) that this
/// daemon or an earlier one may have used, and stores it for the next daemon.
///
/// A restarted node must not vote until the leases that it has helped to renew have expired, and
/// their length follows from that timeout. `token` is the timeout of this daemon. If no
/// value is stored, `earlier` takes its place: the longest timeout of the earlier configurations.
fn raise_longest_token(
    args: &Args,
    state_dir: &mut StateDir,
    token: Duration,
    earlier: Duration,
) -> Duration {
    let storage = ConfigStorage::new(&args.state_dir);
    let found = storage.longest_token();
    let token = found.unwrap_or(earlier).max(token);
    if found != Some(token)
        && state_dir.claim_file(TOKEN_FILE)
        && let Err(error) = storage.store_longest_token(token)
    {
        let path = args.state_dir.join(TOKEN_FILE);
        tracing::warn!("cannot write {}: {error}; continuing without it", path.display());
    }
    token
}

/// Raises the limit of descriptors as far as needed and allowed. If there are too few, this is the
/// place for a clear error: libraries panic when they run out of descriptors.
fn raise_descriptor_limit() -> Result<(), StartError> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` means unlimited.
    let limit = DESCRIPTORS_WANTED.min(maximum.unwrap_or(u64::MAX));
    if current.is_some_and(|current| current < limit) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(limit), maximum })
            .map_err(io::Error::from)?;
    }
    if limit < DESCRIPTORS_MIN {
        return Err(StartError::Descriptors { allowed: limit, needed: DESCRIPTORS_MIN });
    }
    Ok(())
}

/// Logs an error as a warning, and adds it to the `warnings` that `cman status` shows. Returns true
/// if `result` is `Ok`.
pub(crate) fn log_and_keep(warnings: &mut Vec<String>, result: Result<(), impl Display>) -> bool {
    let Err(error) = result else { return true };
    tracing::warn!("{error}");
    warnings.push(error.to_string());
    false
}
