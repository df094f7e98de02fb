//! Saves a configuration that has been *overruled* (CF-15).
//!
//! Two partitions may each change the configuration while they are apart. When they merge, one
//! configuration replaces the other, whose changes are lost. So that this does not go unnoticed,
//! the losing nodes save theirs as `cluster.conf.overruled`, and show an alarm until the operator
//! deletes that file.

use crate::{blocking::in_thread, context::Context};
use cman_config::mark;

/// Saves `content`, which was in force until now, provided that members had agreed on it. That is
/// the case if the state directory has the same text as its agreed configuration.
pub(super) async fn keep(context: &Context, content: Vec<u8>) {
    let configuration = &context.configuration;
    let storage = configuration.storage().clone();
    let kept = in_thread(move || {
        let agreed = storage.agreed().filter(|agreed| mark::is_same_file(agreed, &content));
        agreed.map(|agreed| storage.store_overruled(&agreed))
    });
    let Some(kept) = kept.await else { return };

    // A daemon that starts with a newer `cluster.conf` proposes it once it has quorum. If such a
    // file is still waiting, discard it, because it would undo the changes of the other partition.
    configuration.take_started_file();
    if let Err(error) = kept {
        return tracing::warn!("the overruled configuration of this node cannot be kept: {error}");
    }
    *configuration.has_overruled.lock() = true;
    if let Some(alarm) = configuration.overruled_alarm() {
        tracing::warn!("{}", alarm.text);
    }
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
