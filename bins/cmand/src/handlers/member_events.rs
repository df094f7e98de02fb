//! Collects the event histories of all members for a client, and answers the daemons that request
//! the history of this node.

use crate::context::Context;
use bytes::Bytes;
use cman_types::NodeId;
use std::sync::Arc;

/// The encoded events that this node and the other members remember, this node's first. `None` for
/// members that do not answer in time.
pub(crate) async fn collect(context: &Context) -> Vec<(NodeId, Option<Vec<Bytes>>)> {
    let own_node = context.startup.own_node.id;
    let status = context.engine.status().await.ok().map(|snapshot| snapshot.status);
    // If quorum depends on members that have fallen silent (`awaited`), the node waits for them to
    // return, and no message is delivered meanwhile. The other members are then not asked.
    let view = status.filter(|status| status.awaited.is_empty()).and_then(|status| status.view);
    let other_nodes = view.iter().flat_map(|view| view.nodes()).filter(|node| *node != own_node);

    let other_events = context.clients.member_events.request(other_nodes.collect()).await;
    let own_events = context.events.history.latest();
    [(own_node, Some(own_events))].into_iter().chain(other_events).collect()
}

/// Finds out whether the lost runs of jobs have been repeated without this node (LK-21).
pub(crate) async fn catch_up_on_jobs(context: Arc<Context>) {
    let histories = collect(&context).await;
    context.events.learn_of_runs(histories.into_iter().filter_map(|(_, events)| events).flatten());
}

/// Handles a message of another daemon.
pub(crate) fn on_message(context: &Arc<Context>, from: NodeId, payload: &[u8]) {
    // A request to all nodes reaches its sender, too.
    if from == context.startup.own_node.id {
        return;
    }
    if let Some(request) = context.clients.member_events.on_message(from, payload) {
        let context = Arc::clone(context);
        tokio::spawn(async move {
            let events = context.events.history.latest();
            context.clients.member_events.answer(request, events).await;
        });
    }
}
