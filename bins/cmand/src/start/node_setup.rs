//! Builds the setup of the node.

use crate::{
    configuration::for_node::node_config,
    context::StartupInfo,
    start::{earlier_promises::FormerIncarnations, prepare::Prepared},
    start_error::StartError,
};
use cman_config::Parsed;
use cman_io::clock;
use cman_node::{Setup, Timing, WIRE_VERSIONS};
use cman_types::{Epoch, Salt};
use std::net::SocketAddr;

/// Adds fresh random numbers to the configuration.
///
/// # Errors
/// The system has no random numbers.
pub(crate) fn setup(prepared: &Prepared) -> Result<Setup, StartError> {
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
    let keys = prepared.keys.ids();
    let id = prepared.keys.identify(&Parsed { config: config.clone(), ..selection.config.clone() });
    Ok(Setup {
        me: own_node.id,
        incarnation: *incarnation,
        salt: Salt(salt),
        seed: getrandom::u64().map_err(StartError::Random)?,
        address: own,
        cluster_name: config.cluster_name.clone(),
        cluster_id: config.cluster_id,
        config: node_config(config, id, keys.first().copied().flatten(), own_node.id, own.ip()),
        wire_versions: WIRE_VERSIONS,
        keys,
        epoch_ceiling: Some(state.epoch_ceiling).filter(|ceiling| *ceiling != Epoch(0)),
        wall_seconds: clock::wall().as_secs(),
        promised_until: former.promised_until(clock::now(), Timing::new(*longest_token).lease),
        vote_state: state.vote_state.clone(),
        abstains: state.abstains,
        config_content: prepared.keys.seal(&selection.content).map_err(StartError::Random)?.into(),
        config_agreed: selection.agreed,
        observe: false,
    })
}
