//! Replaces the key that encrypts the cluster's datagrams, without an interruption.
//!
//! A new key travels with a configuration. Each member [accepts](accept_key) datagrams with that
//! key before it stores the configuration, and [encrypts with it](switch_to_key) once the members
//! switch to the configuration. It [refuses the earlier keys](retire_earlier_keys) when no node
//! needs them any more.

use super::run_command;
use crate::{
    blocking::in_thread, configuration::cluster_keys::CarriedKey, context::Context,
    engine::Snapshot,
};
use cman_config::Config;
use cman_node::Command;
use cman_types::ConfigId;
use std::{sync::Arc, time::Instant};

/// Stores the key of a configuration, and accepts datagrams with it. Returns the id of the key, or
/// `None` without encryption.
pub(super) async fn accept_key(
    context: &Context,
    config: &Config,
    id: ConfigId,
    key: CarriedKey,
) -> Result<Option<u8>, String> {
    let keys = Arc::clone(&context.keys);
    let config = config.clone();
    in_thread(move || keys.prepare(&config, id, key)).await
}

/// Starts to use the key of the configuration to which the members have switched. Returns whether
/// that replaces an earlier key.
pub(super) async fn switch_to_key(context: &Context, id: ConfigId) -> bool {
    let keys = Arc::clone(&context.keys);
    let old_key_file = context.keys.path();
    let switched = in_thread(move || keys.switch(id)).await;
    match (&old_key_file, context.keys.path()) {
        (Some(_), None) => tracing::warn!("datagrams are NOT encrypted from now on"),
        (None, Some(_)) => tracing::info!("datagrams are encrypted from now on"),
        _ => {}
    }

    let is_replaced = matches!(switched, Ok(true)) && old_key_file.is_some();
    if let Err(error) = switched {
        let version = id.version;
        tracing::warn!("the key of version {version} cannot be written to the key file: {error}");
    } else if is_replaced {
        tracing::info!("the cluster uses a new key from now on");
    }
    context.key_map.set_key_file(context.keys.path().as_deref());
    is_replaced
}

/// Stops accepting earlier keys once all configured nodes have been members for a while. This is
/// called periodically, and keeps the start of that time in `all_present_since`.
pub(super) async fn retire_earlier_keys(
    context: &Context,
    all_present_since: &mut Option<Instant>,
) {
    // There may be no earlier keys to retire.
    if !context.keys.accepts_others() {
        return;
    }

    let Ok(Snapshot { status, .. }) = context.engine.status().await else { return };
    let config = context.configuration.config();
    let is_member = |node: &cman_config::NodeConfig| {
        status.view.as_ref().is_some_and(|view| view.member_of_node(node.id).is_some())
    };
    // While the membership is changing (not `working`), or a node is absent, the wait begins anew.
    // An absent node may have only an earlier key.
    if !status.working || !config.nodes.iter().all(is_member) {
        *all_present_since = None;
        return;
    }
    if all_present_since.get_or_insert_with(Instant::now).elapsed()
        < status.timing.earlier_keys_kept()
    {
        return;
    }

    // The node offers its configuration, with the list of the versions that led to it (*lineage*),
    // to other nodes in encrypted form. So it needs a copy that is encrypted only for the key that
    // stays.
    let content = {
        let state = context.configuration.state();
        state.lineage().attached_to(state.content())
    };
    let Ok(sealed) = context.keys.seal_for_present_key(&content) else { return };
    let retire =
        Command::RetireKeys { version: config.config_version, config_content: sealed.into() };
    // The node refuses if it has just switched to another configuration. The wait then begins
    // again.
    if run_command(context, retire).await.is_err() {
        return;
    }

    let keys = Arc::clone(&context.keys);
    if let Err(error) = in_thread(move || keys.retire_others()).await {
        tracing::warn!("earlier keys stay in the key file, which cannot be written: {error}");
    }
    tracing::info!("all nodes have the current key; earlier ones are refused from now on");
}
