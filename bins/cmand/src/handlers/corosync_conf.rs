//! Proposes what was changed in `corosync.conf`.

use crate::{
    blocking::in_thread,
    client_queue::error_replies::error_reply,
    context::Context,
    corosync_file::{CorosyncFile, Moment},
    handlers::config_changes,
};
use cman_ipc::{ErrorCode, Reply};

/// Where [`CorosyncFile::restore`] keeps what it replaces.
const KEPT: &str =
    "corosync.conf is as before, and the changed one is kept as corosync.conf.old on this node";

/// Handles the request that all members use a version. 0 means the files on this node: what was
/// changed in `corosync.conf` is proposed too. If that fails, both files are as before.
pub(crate) async fn set_version(context: &Context, version: u64) -> Reply {
    let Some(file) = context.startup.corosync_file.clone().filter(|_| version == 0) else {
        return config_changes::set_version(context, version).await;
    };
    let path = context.configuration.path().to_owned();
    let taken_over = in_thread({
        let (file, path) = (file.clone(), path.clone());
        move || file.take_over(&path, Moment::Running)
    });
    let taken_over = match taken_over.await {
        Ok(Some(taken_over)) => taken_over,
        Ok(None) => return config_changes::set_version(context, version).await,
        Err(problem) => {
            restore(file).await;
            return error_reply(ErrorCode::Failed, problem, KEPT);
        }
    };
    let mut reply = if taken_over.lost.is_empty() {
        config_changes::set_version(context, version).await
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
