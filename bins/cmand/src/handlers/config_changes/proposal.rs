//! Proposes a new configuration to the cluster, and waits until the members have switched to it or
//! refused it (CF-02). It comes from a client, or from the *operator's file*, which is this node's
//! `cluster.conf`.

use super::{overridden, run_command, written_files};
use crate::{
    blocking::in_thread,
    clients::queue::error_replies::error_reply,
    configuration::{difference_text::difference_text, parse_content, selection::ReadFile},
    context::Context,
};
use cman_config::Parsed;
use cman_ipc::{ErrorCode, Reply};
use cman_node::Command;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long a refused file of the operator waits for the next attempt.
const PROPOSE_AGAIN_INTERVAL: Duration = Duration::from_secs(30);

/// How long to wait for the decision. The protocol normally gives up much earlier, but a slow disk
/// may delay the news.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(60);

/// The largest configuration that the cluster distributes, in bytes.
const CONTENT_MAX: usize = 1_000_000;

/// Called when the node first has quorum. If the daemon started with a file that is newer than the
/// configuration in force, this proposes it (CF-07). A refused proposal is repeated, because the
/// refusing member may still be starting.
pub(super) async fn propose_started_file(context: Arc<Context>) {
    let Some((parsed, content)) = context.configuration.take_started_file() else { return };
    let version = parsed.config.config_version;
    let path = context.configuration.path().display();
    let changes = difference_text(context.configuration.state().content(), &content);
    tracing::warn!("this node proposes version {version} of {path} to the cluster: {changes}");

    let mut reported = None;
    while version > context.configuration.version() {
        let Err(reply) = propose(&context, parsed.clone(), content.clone()).await else { return };
        let why = refusal_text(reply);
        if reported.as_ref() != Some(&why) {
            tracing::warn!("version {version} of {path} is proposed again later: {why}");
            reported = Some(why);
        }

        sleep(PROPOSE_AGAIN_INTERVAL).await;
        let is_same = |(_, on_disk): ReadFile| on_disk == content;
        if !context.configuration.read_file().await.is_ok_and(is_same) {
            return; // The operator has changed the file meanwhile.
        }
    }
}

pub(super) fn refusal_text(reply: Reply) -> String {
    match reply {
        Reply::Error(error) => error.text,
        other => format!("{other:?}"),
    }
}

/// Handles a client's change of the configuration, which was made on top of `base_version`. No file
/// is touched before the members have agreed, so a change that fails leaves no trace.
pub(crate) async fn propose_content(
    context: &Context,
    base_version: u64,
    content: Vec<u8>,
) -> Reply {
    let path = context.configuration.path().to_owned();
    let (parsed, content) = match in_thread(move || parse_content(&path, content)).await {
        Ok(file) => file,
        Err(error) => {
            let (problem, advice) = error.first_problem();
            return error_reply(ErrorCode::Invalid, problem, advice);
        }
    };

    let version = parsed.config.config_version;
    let in_force = context.configuration.version();
    if base_version != in_force || version <= in_force {
        let text = format!("version {version} cannot follow version {in_force}, which is in force");
        return error_reply(
            ErrorCode::Invalid,
            text,
            "make the change to the present configuration",
        );
    }
    tracing::info!("a client requested version {version} of the configuration");
    // A node that removes itself ends soon after the switch, so the reply must not wait for a file.
    let on_disk = context.configuration.read_file().await;
    let has_waiting_edit = on_disk.is_ok_and(|(file, _)| file.config.config_version > version);
    if let Err(refusal) = propose(context, parsed, content).await {
        return refusal;
    }
    if has_waiting_edit {
        written_files::replace_waiting_edit(context).await;
    }
    Reply::Done
}

/// Handles a client's request that all members use a version, by proposing the operator's file.
/// That file must have at least the requested version. 0 means whichever version the file has.
pub(crate) async fn set_version(context: &Context, requested_version: u64) -> Reply {
    request_version(context, requested_version).await.err().unwrap_or(Reply::Done)
}

async fn request_version(context: &Context, requested_version: u64) -> Result<(), Reply> {
    let in_force = context.configuration.version();
    let on_disk = context.configuration.read_file().await;

    // The operator may have edited the file, and another change has replaced it since.
    let replaced_edit = context.configuration.state().take_replaced_edit();
    if let Some(kept) = replaced_edit
        && on_disk.as_ref().is_ok_and(|(parsed, _)| parsed.config.config_version == in_force)
    {
        let kept = kept.display();
        let text =
            format!("version {in_force} has replaced the edited file, which is kept as {kept}");
        let advice = format!("see `cman config diff {kept}`, and make the change again");
        return Err(error_reply(ErrorCode::Invalid, text, &advice));
    }

    if requested_version == in_force {
        // There is nothing to propose, so an unreadable file is no error. But the operator should
        // learn of a file that was edited without raising its version.
        return on_disk.map_or(Ok(()), |on_disk| check_for_new_version(context, &on_disk));
    }

    let on_disk = on_disk.map_err(|error| {
        let (problem, advice) = error.first_problem();
        let text = format!("version {in_force} stays in force: {problem}");
        error_reply(ErrorCode::Invalid, text, advice)
    })?;
    check_for_new_version(context, &on_disk)?;

    let (parsed, content) = on_disk;
    let file_version = parsed.config.config_version;
    let requested = if requested_version == 0 { file_version } else { requested_version };
    // Neither the request nor the file may go back behind the version in force.
    let oldest = requested.min(file_version);
    if oldest < in_force {
        let text = format!("version {oldest} is older than version {in_force}, which is in force");
        return Err(stale_file(context, text));
    }
    if requested > file_version {
        return Err(missing_version(context, requested, file_version));
    }
    if file_version == in_force {
        return Ok(());
    }

    tracing::info!("a client requested version {file_version} of the configuration");
    propose(context, parsed, content).await
}

/// Proposes a configuration, and returns once it is in force. The error is the reply for the
/// client.
pub(super) async fn propose(
    context: &Context,
    mut parsed: Parsed,
    content: Vec<u8>,
) -> Result<(), Reply> {
    if content.len() > CONTENT_MAX {
        let text = format!("the file has more than {CONTENT_MAX} bytes");
        return Err(error_reply(ErrorCode::Invalid, text, "remove what the cluster does not need"));
    }
    let failed = |why| error_reply(ErrorCode::Failed, why, "");
    parsed.config = overridden(context, parsed.config).map_err(failed)?;

    // This node makes one proposal at a time.
    let _exclusive = context.configuration.own_proposal.wait_for_turn().await;
    // The lineage lists the versions that led to this one, so that members can detect lost changes.
    let lineage = context.configuration.state().lineage().followed_by(&parsed);
    let proposer = context.startup.own_node.id;
    // The proposal travels in encrypted form.
    let file = context.keys.seal_proposal(&parsed, &content, &lineage, proposer).map_err(failed)?;
    let decision = context.configuration.own_proposal.next_decision(file.id);
    run_command(context, Command::ProposeConfig(file)).await?;
    let Ok(Ok(decision)) = timeout(PROPOSAL_TIMEOUT, decision).await else {
        return Err(failed("the members did not decide in time".to_owned()));
    };

    // What follows only explains a refusal.
    let Err(why) = decision else { return Ok(()) };
    let (why, advice) = match late_member(context).await {
        Some(late) => (
            format!("{why}; {late}"),
            "each member has to store a change; try again when that node answers or is removed",
        ),
        None => (why, ""),
    };
    let in_force = context.configuration.version();
    let text = format!("version {in_force} stays in force on all nodes: {why}");
    Err(error_reply(ErrorCode::Refused, text, advice))
}

/// Describes a member that has stopped answering but has not been removed yet, as can happen for a
/// long time during a maintenance (MT-06). Such a member makes every proposal fail.
async fn late_member(context: &Context) -> Option<String> {
    let waits = cman_diagnosis::LongWaits::of(
        &context.engine.status().await.ok()?.status,
        &context.announcements.for_diagnosis(),
    );
    Some(waits.late_members(&context.configuration.config()).into_iter().next()?.text)
}

/// Refuses a file that was changed but has the version in force: no node would use the change.
fn check_for_new_version(context: &Context, (on_disk, _): &ReadFile) -> Result<(), Reply> {
    if !context.configuration.state().lacks_new_version(on_disk) {
        return Ok(());
    }
    let (file, version) = (context.configuration.path().display(), on_disk.config.config_version);
    let text = format!("{file} was changed, but it still has version {version}, which is in force");
    Err(stale_file(context, text))
}

/// The reply for an out-of-date file. It does not simply advise raising the version, because the
/// file would then revert whatever the cluster has changed since.
fn stale_file(context: &Context, text: String) -> Reply {
    let file = context.configuration.path().display();
    let advice = format!(
        "change the present configuration with `cman config edit`; or see \
         `cman config diff {file}`, and raise config_version in {file}"
    );
    error_reply(ErrorCode::Invalid, text, &advice)
}

fn missing_version(context: &Context, requested: u64, found: u64) -> Reply {
    let file = context.configuration.path().display();
    error_reply(
        ErrorCode::Invalid,
        format!("version {requested} was requested, but {file} on this node has version {found}"),
        "copy the new file to this node first, or omit the number to use the version of this file",
    )
}
