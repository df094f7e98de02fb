//! Proposes what was changed in `corosync.conf`.

use crate::{
    blocking::in_thread,
    clients::queue::error_replies::error_reply,
    context::Context,
    corosync::corosync_file::{CorosyncFile, Moment},
    handlers::config_changes::{self, replaced_key},
};
use cman_ipc::{ErrorCode, Reply};

/// Where [`CorosyncFile::restore`] keeps what it replaces.
const KEPT: &str =
    "corosync.conf is as before, and the changed one is kept as corosync.conf.old on this node";

/// The version that stands for the files on this node.
const OWN_FILES: u64 = 0;

/// Handles the request that all members use a version. With [`OWN_FILES`], what was changed in
/// `corosync.conf` and in the key file is proposed too.
pub(crate) async fn set_version(context: &Context, version: u64) -> Reply {
    let reply = match context.startup.corosync_file.clone().filter(|_| version == OWN_FILES) {
        Some(file) => {
            context.read_corosync_users().await;
            replaced_key::propose_after(context, propose_changes(context, file)).await
        }
        None => config_changes::set_version(context, version).await,
    };
    if version == OWN_FILES {
        let error = if let Reply::Error(error) = &reply { Some(&*error.text) } else { None };
        context.key_map.set_reload_error(error);
    }
    reply
}

/// If the changes are refused, `corosync.conf` and `cluster.conf` are as before.
async fn propose_changes(context: &Context, file: CorosyncFile) -> Reply {
    let path = context.configuration.path().to_owned();
    let taken_over = in_thread({
        let (file, path) = (file.clone(), path.clone());
        move || file.take_over(&path, Moment::Running)
    });
    let taken_over = match taken_over.await {
        Ok(Some(taken_over)) => taken_over,
        Ok(None) => return config_changes::set_version(context, OWN_FILES).await,
        Err(problem) => {
            restore(file).await;
            return error_reply(ErrorCode::Failed, problem, KEPT);
        }
    };
    let mut reply = if taken_over.lost.is_empty() {
        config_changes::set_version(context, OWN_FILES).await
    } else {
        let lost = taken_over.lost.join("; ");
        error_reply(ErrorCode::Failed, format!("corosync.conf cannot be used: {lost}"), "")
    };
    if let Reply::Error(error) = &mut reply {
        if let Err(error) = in_thread(move || taken_over.revert(&path)).await {
            tracing::warn!("cluster.conf cannot be restored: {error}");
        }
        restore(file).await;
        KEPT.clone_into(&mut error.advice);
    }
    reply
}

async fn restore(file: CorosyncFile) {
    if let Err(error) = in_thread(move || file.restore()).await {
        tracing::warn!("corosync.conf cannot be restored: {error}");
    }
}
