//! Builds the setup of the node.

use crate::{
    configuration::storage::ConfigStorage,
    context::StartupInfo,
    events::history::History,
    start::{earlier_promises::FormerIncarnations, prepare::Prepared},
    start_error::StartError,
};
use cman_config::Parsed;
use cman_io::{
    clock,
    memory_file::{self, MEMORY_FILE},
};
use cman_ipc::paths::SERVICES_DIR;
use cman_node::{Setup, Timing, WIRE_VERSIONS};
use cman_node_config::node_config;
use cman_replicated::fencing::author_of_memory;
use cman_types::{Epoch, Salt, hash::fnv_1a, lock::LockName};
use std::{fs, net::SocketAddr, path::Path};

/// Adds fresh random numbers to the configuration.
///
/// # Errors
/// The system has no random numbers.
pub(crate) fn setup(
    prepared: &Prepared,
    run_dir: &Path,
    state_dir: &Path,
    history: &History,
) -> Result<Setup, StartError> {
    let Prepared { startup, state, incarnation, selection, .. } = prepared;
    let StartupInfo { config, own_node, interface, longest_token, .. } = startup;
    let mut salt = [0; 16];
    getrandom::fill(&mut salt).map_err(StartError::Random)?;
    let own = SocketAddr::new(interface.address, config.port);
    let former = FormerIncarnations {
        published: prepared.lease.promised_before(),
        state: Some(state),
        boot_id: &prepared.boot_id,
        system_start: clock::system_start(),
    };
    let last_seen = history.last_seen();
    let keys = prepared.keys.ids();
    let parsed = Parsed { config: config.clone(), ..selection.config.clone() };
    let id = prepared.keys.identify(&parsed);
    let lineage = ConfigStorage::new(state_dir).lineage(&parsed);
    let content = lineage.attached_to(&selection.content, config.feature_level);
    Ok(Setup {
        me: own_node.id,
        incarnation: *incarnation,
        salt: Salt(salt),
        seed: getrandom::u64().map_err(StartError::Random)?,
        address: own,
        cluster_name: config.cluster_name.clone(),
        cluster_id: config.cluster_id,
        config: node_config(&parsed, id, keys.first().copied().flatten(), own_node.id, own.ip()),
        wire_versions: WIRE_VERSIONS,
        keys,
        epoch_ceiling: Some(state.epoch_ceiling).filter(|ceiling| *ceiling != Epoch(0)),
        wall_seconds: clock::wall().as_secs(),
        promised_until: former.promised_until(clock::now(), Timing::new(*longest_token).lease),
        vote_state: state.vote_state.clone(),
        abstains: state.abstains,
        config_content: prepared.keys.seal(&content).map_err(StartError::Random)?.into(),
        config_agreed: selection.agreed,
        inherited_locks: inherited_locks(run_dir),
        last_seen: last_seen.into_iter().filter(|it| config.node(it.node).is_some()).collect(),
        machine: machine(),
        memory: memory(state_dir, state.cluster).into(),
        observe: false,
    })
}

/// The locks of the units that may run on this machine. The former lease has ended by now, and a
/// keeper checks it after it has created the file of a unit, so none is missed (LK-07).
fn inherited_locks(run_dir: &Path) -> Vec<LockName> {
    let files = fs::read_dir(run_dir.join(SERVICES_DIR)).into_iter().flatten().flatten();
    files.filter_map(|file| LockName::of_service(file.file_name().to_str()?).ok()).collect()
}

/// Machines without an id count as one (FR-16).
fn machine() -> u64 {
    fnv_1a(fs::read("/etc/machine-id").unwrap_or_default().trim_ascii())
}

/// What the last daemon has stored about fencing; empty if that is lost (FR-19).
fn memory(state_dir: &Path, cluster: u64) -> Vec<u8> {
    let memory = memory_file::load(state_dir, cluster).unwrap_or_else(|error| {
        tracing::warn!(
            "cannot use {}: {error}; this node learns from the others which nodes were fenced",
            state_dir.join(MEMORY_FILE).display()
        );
        Vec::new()
    });
    if author_of_memory(&memory).is_some_and(|author| author != machine()) {
        tracing::warn!(
            "/etc/machine-id has changed since {} was written, so the file may come from a backup \
             or a clone. This node does not rely on it, and absent nodes may be fenced again",
            state_dir.join(MEMORY_FILE).display()
        );
    }
    memory
}
