//! Proposes a cluster key that a tool has written into the key file. `pcs cluster authkey corosync`
//! writes the file on all nodes, and then requests a reload on one of them.
//!
//! The new key comes into force through a key rotation, which travels with a new version of the
//! configuration and rewrites the key file of each member. If the rotation fails, this node
//! restores its earlier key file, because it could not rejoin with the new file. pcs then requests
//! the reload on the next node, which does the same.

use super::proposal::{propose, refusal_text};
use crate::{
    blocking::in_thread, clients::queue::error_replies::error_reply, configuration::parse_content,
    context::Context,
};
use cman_crypto::ClusterKey;
use cman_edit::EditableFile;
use cman_ipc::{ErrorCode, Reply};
use std::fs;

/// Runs `reload`, and then proposes the key in the key file if the cluster uses another one.
pub(crate) async fn propose_after(context: &Context, reload: impl Future<Output = Reply>) -> Reply {
    // A new configuration rewrites the key file, so the key is read first.
    let keys = context.keys.clone();
    let key_file_before = context.keys.path();
    let key = match in_thread(move || keys.replacement()).await {
        Ok(Some(key)) => key,
        Ok(None) => return reload.await,
        Err(error) => return refuse(context, &error.to_string()).await,
    };

    let proposed = match reload.await {
        Reply::Error(error) => Err(error.text),
        // The new configuration has another key file, or none.
        reply if context.keys.path() != key_file_before => return reply,
        _ => propose_key(context, key).await,
    };
    match proposed {
        Ok(()) => Reply::Done,
        Err(why) => refuse(context, &why).await,
    }
}

/// Proposes the present configuration with the next version number and the new key.
async fn propose_key(context: &Context, key: ClusterKey) -> Result<(), String> {
    check_all_are_members(context).await?;
    tracing::info!("the key file has another key, so this node proposes it");

    let present = context.configuration.state().content().to_vec();
    let keys = context.keys.clone();
    let path = context.configuration.path().to_owned();
    // *Staging* writes the new key to a separate file, where the proposal of this content finds it.
    let staged = in_thread(move || {
        let present =
            EditableFile::read("cluster.conf", &present).map_err(|error| error.to_string())?;
        let raised = cman_edit::raise_version(&present).map_err(|error| error.to_string())?;
        let (parsed, content) =
            parse_content(&path, raised.bytes).map_err(|error| error.refusal())?;
        let staged_file = keys.stage(key, &content);
        let staged_file =
            staged_file.map_err(|error| format!("the new key cannot be stored: {error}"))?;
        Ok::<_, String>((parsed, content, staged_file))
    });
    let (parsed, content, staged_file) = staged.await?;

    let proposed = propose(context, parsed, content).await;
    // Remove the file in which the key was staged. After a successful switch it is gone already.
    let _gone = in_thread(move || staged_file.map(fs::remove_file)).await;
    proposed.map_err(refusal_text)
}

/// Fails unless all configured nodes are members. A rotation gives the key an id, which the
/// tool's key file lacks. An absent node would be left with the tool's file, and could not rejoin.
/// The operator would not notice that, so the key is changed only while all nodes are members.
async fn check_all_are_members(context: &Context) -> Result<(), String> {
    let view = context.engine.status().await.map_err(|error| error.to_string())?.status.view;
    let config = context.configuration.config();
    let is_absent = |id| view.as_ref().is_none_or(|view| view.member_of_node(id).is_none());
    let Some(node) = config.nodes.iter().find(|node| is_absent(node.id)) else { return Ok(()) };
    Err(format!("a reload changes it only while all nodes are members, but {} is not", node.name))
}

/// Restores the key file, and returns the error for the client.
async fn refuse(context: &Context, why: &str) -> Reply {
    let keys = context.keys.clone();
    let state = match in_thread(move || keys.restore_file()).await {
        Ok(()) => "the key file of this node is as before".to_owned(),
        Err(error) => format!("the key file of this node cannot be restored: {error}"),
    };
    let text = format!("the cluster key was not changed: {why}; {state}");
    tracing::warn!("{text}");
    let advice = "a node that has received the new file cannot rejoin with it: reload on each \
                  member, and copy the key file of a member to each other node";
    error_reply(ErrorCode::Failed, text, advice)
}
