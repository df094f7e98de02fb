//! Keeps a configuration that another part of the cluster has replaced with its own (CF-15).

use crate::{blocking::in_thread, context::Context};
use cman_config::mark;

/// Keeps the configuration that was in force until now, if members had agreed on it.
pub(super) async fn keep(context: &Context, content: Vec<u8>) {
    let configuration = &context.configuration;
    let storage = configuration.storage().clone();
    let kept = in_thread(move || {
        let agreed = storage.agreed().filter(|agreed| mark::is_same_file(agreed, &content));
        agreed.map(|agreed| storage.store_overruled(&agreed))
    });
    let Some(kept) = kept.await else { return };
    // A proposal of that file would undo the changes of the other part.
    configuration.take_started_file();
    if let Err(error) = kept {
        return tracing::warn!("the overruled configuration of this node cannot be kept: {error}");
    }
    *configuration.has_overruled.lock() = true;
    configuration.overruled_alarm().inspect(|alarm| tracing::warn!("{}", alarm.text));
}

/// Ends the alarm when the operator has deleted the file.
pub(super) async fn check_deleted(context: &Context) {
    let configuration = &context.configuration;
    if *configuration.has_overruled.lock() {
        let path = configuration.storage().overruled_path();
        let exists = in_thread(move || path.exists()).await;
        *configuration.has_overruled.lock() = exists;
    }
}
