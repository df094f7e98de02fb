//! Builds the [`Setup`] of the node. The node is a state machine without I/O, so everything that it
//! needs from files, clocks and the random number generator is collected here.

use crate::{
    configuration::storage::ConfigStorage,
    context::StartupInfo,
    start::{earlier_promises::FormerIncarnations, prepare::Prepared},
    start_error::StartError,
};
use cman_config::Parsed;
use cman_io::{
    clock,
    memory_file::{self, MEMORY_FILE},
};
use cman_ipc::paths::SERVICES_DIR;
use cman_node::{Setup, Timing, WIRE_VERSION};
use cman_node_config::node_config;
use cman_replicated::fencing::{author_of_memory, upgrade_memory};
use cman_types::{Epoch, Salt, hash::fnv_1a, lock::LockName};
use std::{fs, net::SocketAddr, path::Path};

/// Combines the prepared configuration and state with fresh random numbers.
pub(crate) fn setup(
    prepared: &Prepared,
    run_dir: &Path,
    state_dir: &Path,
) -> Result<Setup, StartError> {
    let Prepared { startup, state, incarnation, selection, .. } = prepared;
    let StartupInfo { config, own_node, interface, longest_token, .. } = startup;
    let mut salt = [0; 16];
    getrandom::fill(&mut salt).map_err(StartError::Random)?;
    let own_address = SocketAddr::new(interface.address, config.port);
    // Former daemons on this machine may have promised other nodes their support for some time.
    // This one must not vote until those promises have expired.
    let former = FormerIncarnations {
        published: prepared.lease.promised_before(),
        state: Some(state),
        boot_id: &prepared.boot_id,
        system_start: clock::system_start(),
    };

    // The ids of the encryption keys, the current one first.
    let key_ids = prepared.keys.ids();
    let current_key = key_ids.first().copied().flatten();
    let parsed = Parsed { config: config.clone(), ..selection.config.clone() };
    let id = prepared.keys.identify(&parsed);
    // The node offers its configuration to others, together with its *lineage*: the list of the
    // versions that led to it.
    let lineage = ConfigStorage::new(state_dir).lineage(&parsed);
    let content = lineage.attached_to(&selection.content);

    Ok(Setup {
        me: own_node.id,
        incarnation: *incarnation,
        salt: Salt(salt),
        seed: getrandom::u64().map_err(StartError::Random)?,
        address: own_address,
        cluster_name: config.cluster_name.clone(),
        cluster_id: config.cluster_id,
        config: node_config(&parsed, id, current_key, own_node.id, own_address.ip()),
        wire_version: WIRE_VERSION,
        keys: key_ids,
        // An upper bound of the membership numbers that former daemons have used. 0 means that none
        // is stored.
        epoch_ceiling: Some(state.epoch_ceiling).filter(|ceiling| *ceiling != Epoch(0)),
        wall_seconds: clock::wall().as_secs(),
        promised_until: former.promised_until(clock::now(), Timing::new(*longest_token).lease),
        vote_state: state.vote_state.clone(),
        abstains: state.abstains,
        config_content: prepared.keys.seal(&content).map_err(StartError::Random)?.into(),
        config_agreed: selection.agreed,
        inherited_locks: inherited_locks(run_dir),
        machine: machine_id_hash(),
        memory: fencing_memory(state_dir, state.cluster).into(),
        observe: false,
    })
}

/// The locks of the services whose systemd units may still be running from the time of the last
/// daemon. The new daemon must treat these locks as held (LK-07).
///
/// The program that runs services creates a file for a service, then checks the *lease* (the time
/// until which this node may act), and only then starts the unit. The lease of the last daemon has
/// ended by now, so a unit whose file does not exist yet can no longer start.
fn inherited_locks(run_dir: &Path) -> Vec<LockName> {
    let files = fs::read_dir(run_dir.join(SERVICES_DIR)).into_iter().flatten().flatten();
    files.filter_map(|file| LockName::of_service(file.file_name().to_str()?).ok()).collect()
}

/// Identifies this machine in the cluster's records of who may be writing to shared storage. All
/// machines without `/etc/machine-id` get the same value (FR-16).
fn machine_id_hash() -> u64 {
    fnv_1a(fs::read("/etc/machine-id").unwrap_or_default().trim_ascii())
}

/// Reads what the last daemon has stored about fencing, such as which nodes were fenced. The result
/// is empty if the file is lost (FR-19).
fn fencing_memory(state_dir: &Path, cluster: u64) -> Vec<u8> {
    let memory = memory_file::load(state_dir, cluster, upgrade_memory).unwrap_or_else(|error| {
        tracing::warn!(
            "cannot use {}: {error}; this node learns from the others which nodes were fenced",
            state_dir.join(MEMORY_FILE).display()
        );
        Vec::new()
    });
    if author_of_memory(&memory).is_some_and(|author| author != machine_id_hash()) {
        tracing::warn!(
            "/etc/machine-id has changed since {} was written, so the file may come from a backup \
             or a clone. This node does not rely on it, and absent nodes may be fenced again",
            state_dir.join(MEMORY_FILE).display()
        );
    }
    memory
}
