//! Changes the cluster's configuration while it runs.
//!
//! One node *proposes* a new version. Each member checks and *stores* it, and may refuse it. When
//! all have stored it, they *switch* together, and the version is then *in force*. The protocol is
//! in `cman_node`. This module does the parts that need files, and informs the clients.
//!
//! | module | contents |
//! |---|---|
//! | [`proposal`] | this node proposes the operator's file |
//! | [`maintenance_end`] | this node proposes the end of a maintenance |
//! | [`acceptance`] | this node checks and stores what a member proposes |
//! | [`node_addresses`] | the addresses that no service may get |
//! | [`key_rotation`] | the steps by which a new key replaces the present one |
//! | [`replaced_key`] | this node proposes a key that a tool has written into the key file |
//! | [`overruled`] | saves a configuration that another partition has replaced |
//! | [`written_files`] | writes the configuration in force to disk |

mod acceptance;
mod key_rotation;
pub(crate) mod maintenance_end;
mod node_addresses;
mod overruled;
mod proposal;
pub(crate) mod replaced_key;
mod written_files;

pub(crate) use proposal::{propose_content, set_version};

use crate::{
    clients::queue::error_replies::error_reply,
    configuration::{
        ActiveConfig, ConfigTask,
        difference_text::{difference_text, summary_text},
        longest_token::LongestToken,
    },
    context::{Context, StartupInfo},
    engine::{engine_unavailable, peers},
    events::subscribers::Topic,
    ticks::tick,
};
use cman_config::Config;
use cman_ipc::{
    ErrorCode, Message, Notice, Reply,
    event::{ConfigEvent, Event},
    sentences::RefusedBy,
};
use cman_node::Command;
use cman_types::{ConfigId, NodeId};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use written_files::{lower_longest_token, write_files};

/// How long a configuration that could not be written to disk waits for the next attempt.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How often the node checks whether something from an earlier configuration has expired: an
/// encryption key that is still accepted, or a longer *token timeout* (the time after which a
/// silent member counts as dead). The end of a maintenance is checked just as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the tasks of [`Configuration`](crate::configuration::Configuration) until it is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    // Since when all configured nodes have been members. Earlier keys are retired a while after
    // that.
    let mut all_present_since = None;
    let mut written_at = Instant::now();
    let mut longest_token = LongestToken::new(context.startup.longest_token);
    context.key_map.set_key_file(context.keys.path().as_deref());

    loop {
        let task = tokio::select! {
            task = context.configuration.next_task() => match task {
                Some(task) => task,
                None => return,
            },
            // No task has arrived, so there is time for the periodic checks.
            () = tick(CHECK_INTERVAL) => {
                key_rotation::retire_earlier_keys(&context, &mut all_present_since).await;
                lower_longest_token(&context, &mut longest_token).await;
                overruled::check_deleted(&context).await;
                let is_missing = context.configuration.state().is_missing_on_disk();
                if is_missing && written_at.elapsed() >= WRITE_RETRY_INTERVAL {
                    written_at = Instant::now();
                    write_files(&context, None).await;
                }
                continue;
            }
        };

        // The task may bring a new key, so the wait before earlier keys are retired begins anew.
        all_present_since = None;
        match task {
            ConfigTask::Store { file, adopts, is_voter } => {
                acceptance::store(&context, &mut longest_token, file, adopts, is_voter).await;
            }
            ConfigTask::End => return,
            ConfigTask::Switched { id, agreed } => on_switched(&context, id, agreed).await,
            ConfigTask::Refused { id, by, reason } => on_refused(&context, id, by, &reason),
            ConfigTask::Agreed => {
                if context.configuration.state().agree() {
                    // The node has quorum with this configuration for the first time. Its files may
                    // still have an older version.
                    write_files(&context, None).await;
                    // The daemon may have been started with a newer file, which it can propose now.
                    tokio::spawn(proposal::propose_started_file(context.clone()));
                }
            }
        }
    }
}

/// Puts a stored configuration into force in the rest of the daemon. `agreed` says whether a
/// cluster has agreed on it.
async fn on_switched(context: &Arc<Context>, id: ConfigId, agreed: bool) {
    let Some(active) = context.configuration.state().switch(id, agreed) else { return };
    let ActiveConfig { version, restart_free, ref earlier_content, ref text, .. } = active;

    // The changes are logged on every node, because they may have been made on another one.
    let changes = difference_text(earlier_content, context.configuration.state().content());
    let changes = if changes.is_empty() { changes } else { format!("; changes: {changes}") };
    // A change that needs a restart of the daemon to take full effect deserves a warning.
    if restart_free {
        tracing::info!("{text}{changes}");
    } else {
        tracing::warn!("{text}{changes}");
    }

    let has_new_key = key_rotation::switch_to_key(context, id).await;
    // After a merge, the configuration of another partition may have replaced changes that were
    // made here. The replaced text is saved.
    if active.overrules {
        overruled::keep(context, earlier_content.clone()).await;
    }
    write_files(context, Some(&active)).await;

    let config = context.configuration.config();
    context.key_map.on_configuration(&config, context.startup.own_node.id);
    context.events.rings.on_configuration(&config);
    let own_address = context.startup.interface.address;
    if let Err(error) =
        peers::resolve(&config, context.startup.own_node.id, own_address, context.engine.clone())
    {
        tracing::warn!("cannot resolve the names of new nodes: {error}");
    }

    // If this node has proposed the configuration, its proposal is waiting for this result.
    context.configuration.own_proposal.on_decision(id, Ok(()));
    context.events.subscribers.publish(Topic::State, &Message::Notice(Notice::Config { version }));
    // The event has the version in a field, so its text only needs to say what has changed.
    let summary = summary_text(earlier_content, context.configuration.state().content());
    let key_note = if has_new_key { ", with a new key" } else { "" };
    let text = format!("{}{key_note}", if restart_free { &summary } else { text });
    let config_event = ConfigEvent { config_version: version, other: None, text };
    context.events.publish_now(Event::Config(config_event));
}

fn on_refused(context: &Context, id: ConfigId, by: NodeId, reason: &str) {
    let config = context.configuration.config();
    let name = config.node(by).map_or_else(|| by.to_string(), |node| node.name.clone());
    let why = format!("{} {reason}", RefusedBy(&name));
    let version = id.version;
    tracing::warn!("version {version} of the configuration was not applied: {why}");
    context.configuration.own_proposal.on_decision(id, Err(why));
}

/// Applies the overrides from the daemon's command line, which hold for every configuration until
/// the daemon ends.
fn overridden(context: &Context, config: Config) -> Result<Config, String> {
    let StartupInfo { configured_id, overrides, .. } = &context.startup;
    // If this node has been removed from the configuration, it is about to leave anyway.
    let Some(own_node) = config.node(*configured_id).cloned() else { return Ok(config) };
    let overridden = config.overridden(own_node, overrides);
    overridden.map(|(config, _)| config).map_err(|error| error.to_string())
}

async fn run_command(context: &Context, command: Command) -> Result<(), Reply> {
    match context.engine.run_command(command).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(why)) => Err(error_reply(ErrorCode::Refused, why.to_string(), "")),
        Err(error) => Err(Reply::Error(engine_unavailable(error))),
    }
}
