//! Marks this node as *dirty*, at a client's request. The clients of a dirty node hold state, such
//! as locks, that must not be merged with the state of another partition.

use crate::{clients::queue::error_replies::error_reply, context::Context, engine::EngineError};
use cman_ipc::{ErrorCode, Reply};
use cman_node::Command;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// How often the node is checked for its first view (agreed list of members).
const VIEW_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Handles `SetDirty`. Clients may send it before the node has joined. The reply then waits for the
/// first view, because the mark protects state that was built up in a view.
pub(crate) async fn set_dirty(context: Arc<Context>) -> Result<Reply, EngineError> {
    while context.engine.status().await?.status.view.is_none() {
        sleep(VIEW_POLL_INTERVAL).await;
    }
    // A separate task finishes the work even if the client disconnects.
    let done = tokio::spawn(async move { write_flag(&context).await });
    done.await.map_err(|_| EngineError::Ended)?
}

/// Sets the flag in a file and then in the state machine of the cluster protocol. The file comes
/// first, so that the next daemon finds it even after a crash.
async fn write_flag(context: &Context) -> Result<Reply, EngineError> {
    let flag = &context.dirty_flag;
    if let Err(error) = flag.write() {
        let text = format!("cannot write {}: {error}", flag.path().display());
        return Ok(error_reply(ErrorCode::Failed, text, "make room in the run directory"));
    }

    let answer = context.engine.run_command(Command::SetDirty).await;
    // If the protocol's thread is stalled, it will still execute the command later. So the file
    // must stay, although the client gets an error.
    if matches!(answer, Ok(Ok(())) | Err(EngineError::Stalled)) {
        if flag.confirm() {
            tracing::info!(
                "a client marked this node as dirty: its state must not be merged until the \
                 daemon ends"
            );
        }
    } else {
        flag.undo_write();
    }

    match answer? {
        Ok(()) => Ok(Reply::Done),
        Err(why) => Ok(error_reply(ErrorCode::NotMember, why, "")),
    }
}
