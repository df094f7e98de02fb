//! Ends a maintenance when its announced time is over (MT-03).
//!
//! During a maintenance the cluster tolerates longer outages, so a forgotten one would leave it
//! with slow failovers. A maintenance is an element of the configuration, and ends when a node
//! proposes the configuration without that element.

use super::{
    CHECK_INTERVAL,
    proposal::{propose, refusal_text},
};
use crate::ticks::tick;
use crate::{blocking::in_thread, configuration::parse_content, context::Context};
use cman_edit::EditableFile;
use cman_io::clock;
use cman_node_config::MaintenanceEnd;
use std::sync::Arc;

/// Runs until it is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    // This decides when it is the turn of this node to propose the end, and to try again.
    let mut end = MaintenanceEnd::default();
    loop {
        tick(CHECK_INTERVAL).await;
        if context.configuration.config().maintenance.is_none() {
            continue;
        }
        let Ok(snapshot) = context.engine.status().await else { continue };
        let is_due = end.is_due(
            snapshot.at,
            clock::wall().as_secs(),
            &context.configuration.config(),
            &snapshot.status,
        );
        if is_due && let Err(why) = propose_end(&context).await {
            tracing::warn!("cannot end the maintenance yet, and will try again in a minute: {why}");
        }
    }
}

async fn propose_end(context: &Context) -> Result<(), String> {
    tracing::info!("the maintenance has expired, so this node is ending it");
    // The configuration is read before the first `await`. If a new maintenance begins after that,
    // this proposal has an outdated version, and cannot end the new maintenance by mistake.
    let present = context.configuration.state().content().to_vec();
    let path = context.configuration.path().to_owned();
    let ended = in_thread(move || {
        let present =
            EditableFile::read("cluster.conf", &present).map_err(|error| error.to_string())?;
        let ended = cman_edit::end_maintenance(&present).map_err(|error| error.to_string())?;
        parse_content(&path, ended.bytes).map_err(|error| error.refusal())
    });
    let (parsed, content) = ended.await?;
    propose(context, parsed, content).await.map_err(refusal_text)
}
