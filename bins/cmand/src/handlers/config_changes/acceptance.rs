//! Checks and stores a configuration before this node switches to it (CF-03).
//!
//! A configuration arrives in one of two ways. Usually a member *proposes* it, and any member may
//! refuse. A node that has been away instead *adopts* the configuration that is already in force in
//! the cluster. It then checks less, because a refusal would only keep it out of the cluster.

use super::{key_rotation::accept_key, node_addresses, overridden};
use crate::{
    blocking::in_thread,
    configuration::{
        StoredConfig,
        for_sockets::udp_config,
        lineage::{self, Lineage},
        longest_token::{LongestToken, token_of},
        parse_content,
    },
    context::Context,
    engine::{EngineCommand, EngineError},
    handlers::shutdown,
};
use cman_config::Config;
use cman_node::{Command, ConfigFile, NodeConfig};
use cman_node_config::{Arrival, check_change, node_config};
use cman_types::ConfigId;

/// Checks and stores a configuration, and tells the *node* (the state machine of the cluster
/// protocol) whether it is accepted. `is_voter` means that a quorum may still need the votes of
/// this node. It then adopts a configuration even if that no longer names it.
pub(super) async fn store(
    context: &Context,
    longest_token: &mut LongestToken,
    file: ConfigFile,
    adopts: bool,
    is_voter: bool,
) {
    let id = file.id;
    let command = match try_store(context, longest_token, file, adopts, is_voter).await {
        Ok(config) => Command::AcceptConfig(Box::new(config)),
        Err(reason) => {
            let version = id.version;
            tracing::warn!("version {version} of the configuration is refused here: {reason}");
            Command::RefuseConfig { id, reason }
        }
    };
    // The node passes on no other configuration before it has this answer.
    while matches!(context.engine.run_command(command.clone()).await, Err(EngineError::Busy)) {
        tracing::warn!(
            "the daemon is overloaded, so its answer to a configuration change is delayed"
        );
    }
}

/// Returns the settings for the protocol, or the reason for a refusal.
async fn try_store(
    context: &Context,
    longest_token: &mut LongestToken,
    file: ConfigFile,
    adopts: bool,
    is_voter: bool,
) -> Result<NodeConfig, String> {
    let ConfigFile { id, content } = file;
    // A configuration travels encrypted (*sealed*). It comes with the key that the cluster is to
    // use from then on, and with its *lineage*: the list of the versions that led to it.
    let (key, opened) = context.keys.open(&content).ok_or("it is sealed with another key")?;
    let (content, lineage) = lineage::detach(&opened);
    let content = content.to_vec();
    let path = context.configuration.path().to_owned();
    let parsed = in_thread(move || parse_content(&path, content)).await;
    let (mut parsed, content) = parsed.map_err(|error| error.refusal())?;
    // Apply the options of this daemon's command line.
    parsed.config = overridden(context, parsed.config)?;
    check(context, &parsed.config, adopts).await?;

    let lineage = Lineage::of(&parsed, lineage);
    // If the lineage bypasses the version in force here, the proposal would undo changes, so it is
    // refused (CF-15). The proposer then falls back to this node's configuration (CF-14).
    let undoes_changes = lineage.overrules(context.configuration.state().lineage());
    if undoes_changes && !adopts {
        return Err("it lacks changes that are in force here".to_owned());
    }
    if !adopts {
        // Commands show secrets as `***`. A file that was edited from such output must not replace
        // the real secrets with that mask.
        let old = context.configuration.state().content().to_vec();
        let new = content.clone();
        in_thread(move || cman_edit::refuse_masks(&old, &new))
            .await
            .map_err(|error| error.to_string())?;
    }
    // The id is calculated from the settings, so all nodes must arrive at the same one.
    if key.identify(&parsed) != id {
        return Err(format!(
            "its sender derives other votes or times from the same text: give `cmand` the same \
             options on all nodes, and the same release (this node has {})",
            env!("CARGO_PKG_VERSION")
        ));
    }

    let own_id = context.startup.own_node.id;
    let is_removed = parsed.config.node(own_id).is_none();
    if is_removed && !(adopts && is_voter) {
        check_removal(context, adopts).await?;
    }

    prepare_network(context, id, &parsed.config).await?;
    let key = accept_key(context, &parsed.config, id, key).await?;
    let own_address = context.startup.interface.address;
    let config = node_config(&parsed, id, key, own_id, own_address);

    // This node promises other nodes its support for a time that follows from the *token timeout*,
    // after which a silent member counts as dead. After a reboot it has to wait until such promises
    // have expired. So the longest timeout goes to the disk before the configuration does.
    let storage = context.configuration.storage().clone();
    let next = content.clone();
    let token = longest_token.raise(token_of(&parsed.config));
    let store = move || storage.store_longest_token(token).and_then(|()| storage.store_next(&next));
    let stored = in_thread(store).await;
    if let Err(error) = stored {
        let reason = format!("it cannot be stored: {error}; check {}", context.startup.state_dir);
        if !adopts {
            return Err(reason);
        }
        // A refusal would keep this node out of the cluster, so it goes on without the file.
        tracing::warn!("version {} of the configuration is taken over, but {reason}", id.version);
    }

    context.configuration.state().store(StoredConfig { id, parsed, content, lineage });
    Ok(config)
}

/// Checks whether the change is permitted at all, for example that it keeps the cluster's name and
/// gives no service the address of a node (CF-12).
async fn check(context: &Context, new: &Config, adopts: bool) -> Result<(), String> {
    let old = context.configuration.config();
    let checked = if adopts {
        check_change(&old, new, Arrival::Adopted)
    } else {
        let snapshot = retry_while_busy(|| context.engine.status()).await?;
        let node_addresses = &node_addresses::find(context, &snapshot, &old, new).await;
        check_change(
            &old,
            new,
            Arrival::Proposed { holders: &snapshot.service_holders, node_addresses },
        )
    };
    checked.map_err(|refusal| refusal.to_string())
}

/// Repeats a request to the thread that runs the protocol until it is answered. The refusal of a
/// configuration may be final, so a mere overload must not cause one.
async fn retry_while_busy<T, F>(request: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Result<T, EngineError>>,
{
    loop {
        match request().await {
            Err(EngineError::Busy | EngineError::Stalled) => {
                tracing::warn!(
                    "the daemon is overloaded, so checking a new configuration is delayed"
                );
            }
            answer => return answer.map_err(|error| error.to_string()),
        }
    }
}

/// Decides whether this node accepts a configuration that no longer names it.
async fn check_removal(context: &Context, adopts: bool) -> Result<(), String> {
    let name = &context.startup.own_node.name;
    if adopts {
        return Err(format!(
            "it does not name this node; to add the node again, run `cman invite {name}` on a \
             member and the line that it prints here"
        ));
    }
    shutdown::ask_before_removal(context).await.map_err(|why| {
        format!(
            "{why}; stop what needs the cluster there, or remove the node anyway with \
             `cman node remove {name} --force`"
        )
    })
}

/// Opens new sockets in advance if the configuration changes the port or the multicast settings
/// (CF-09).
async fn prepare_network(context: &Context, id: ConfigId, config: &Config) -> Result<(), String> {
    let prepare = || {
        let config = udp_config(config, &context.startup.interface);
        context.engine.request(move |answer| EngineCommand::PrepareNetwork { id, config, answer })
    };
    let prepared = retry_while_busy(prepare).await?;
    for warning in prepared.map_err(|error| error.to_string())? {
        tracing::warn!("{warning}");
    }
    Ok(())
}
