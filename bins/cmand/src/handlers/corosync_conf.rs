//! Handles a reload, as `corosync-cfgtool -R` requests it after a tool has edited `corosync.conf`.
//! The edits are imported into `cluster.conf`, which is then proposed to the cluster.

use crate::{
    blocking::in_thread,
    clients::queue::error_replies::error_reply,
    context::Context,
    corosync::corosync_file::{CorosyncFile, Moment},
    handlers::config_changes::{self, replaced_key},
};
use cman_ipc::{ErrorCode, Reply};

/// Tells the operator what [`CorosyncFile::restore`] has done.
const RESTORED_ADVICE: &str =
    "corosync.conf is as before, and the changed one is kept as corosync.conf.old on this node";

/// A request for this version means: use whatever the files on this node contain.
const OWN_FILES: u64 = 0;

/// Handles the request that all members use a version. With [`OWN_FILES`], what was changed in
/// `corosync.conf` and in the key file is proposed too.
pub(crate) async fn set_version(context: &Context, version: u64) -> Reply {
    if version != OWN_FILES {
        return config_changes::set_version(context, version).await;
    }

    let reply = match context.startup.corosync_file.clone() {
        Some(file) => {
            // A reload also picks up changes in the list of users who may use the daemon.
            context.read_corosync_users().await;
            replaced_key::propose_after(context, propose_changes(context, file)).await
        }
        None => config_changes::set_version(context, version).await,
    };
    let error = if let Reply::Error(error) = &reply { Some(&*error.text) } else { None };
    // `corosync-cfgtool` reads the result from a key of the key map (corosync's `cmap`).
    context.key_map.set_reload_error(error);
    reply
}

/// Imports and proposes the edits. If they are refused, both `corosync.conf` and `cluster.conf` are
/// restored.
async fn propose_changes(context: &Context, file: CorosyncFile) -> Reply {
    let path = context.configuration.path().to_owned();
    let import = in_thread({
        let file = file.clone();
        let path = path.clone();
        move || file.import(&path, Moment::Running)
    });
    let import = match import.await {
        Ok(Some(import)) => import,
        // There is nothing to import, but `cluster.conf` itself may have been edited.
        Ok(None) => return config_changes::set_version(context, OWN_FILES).await,
        Err(problem) => {
            restore(file).await;
            return error_reply(ErrorCode::Failed, problem, RESTORED_ADVICE);
        }
    };

    let mut reply = if import.unsupported.is_empty() {
        config_changes::set_version(context, OWN_FILES).await
    } else {
        let unsupported = import.unsupported.join("; ");
        error_reply(ErrorCode::Failed, format!("corosync.conf cannot be used: {unsupported}"), "")
    };

    if let Reply::Error(error) = &mut reply {
        if let Err(error) = in_thread(move || import.revert(&path)).await {
            tracing::warn!("cluster.conf cannot be restored: {error}");
        }
        restore(file).await;
        RESTORED_ADVICE.clone_into(&mut error.advice);
    }
    reply
}

async fn restore(file: CorosyncFile) {
    if let Err(error) = in_thread(move || file.restore()).await {
        tracing::warn!("corosync.conf cannot be restored: {error}");
    }
}
