//! Delays a departure that would end the quorum, until the other nodes have stopped their work
//! (LK-17).
//!
//! A node that loses quorum has only seconds to stop its services, and the other programs that need
//! quorum (*protected programs*), before its watchdog resets it. So the leaving node first gives
//! the others a *notice*: a flag that all members see, and that makes them stop that work in an
//! orderly way while they still have quorum.

use super::departure::{GIVE, set_notice, with_facts};
use crate::context::Context;
use cman_diagnosis::last_departure::{LastStep, WAIT_MAX, next_step};
use cman_ipc::paths::WAITING_FILE;
use cman_node::DepartureNotice;
use cman_types::NodeSet;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Most waits end within milliseconds, and systemd need not be told of those.
const SHORT_WAIT: Duration = Duration::from_secs(1);

/// Returns when this node may leave, or when its departure is forced.
pub(super) async fn wait_for_other_nodes(context: &Context) {
    let began = Instant::now();
    let mut has_given_notice = false;
    while !context.events.shutdown.is_forced()
        && let Ok(snapshot) = context.engine.status().await
    {
        match with_facts(context, &snapshot, |facts| next_step(facts, began.elapsed())) {
            LastStep::Leave => break,
            // These nodes still run work, and have not been told yet.
            LastStep::AwaitWorkOf(nodes) if !has_given_notice => {
                has_given_notice = true;
                announce_wait(context, &nodes).await;
            }
            // All other steps only mean waiting.
            LastStep::AwaitOwnNotice | LastStep::AwaitVotes | LastStep::AwaitWorkOf(_) => {}
        }
        if has_given_notice || began.elapsed() >= SHORT_WAIT {
            hold_systemd_back(context);
        }
        sleep(POLL_INTERVAL).await;
    }

    // The notice is not withdrawn here, but ends with this node's membership. Otherwise the
    // services would start again just before the quorum ends.

    // The wait has a limit, so the other nodes may not have finished.
    if has_given_notice && began.elapsed() >= WAIT_MAX {
        tracing::info!("leaving after a wait of {} s", began.elapsed().as_secs());
    }
}

async fn announce_wait(context: &Context, nodes: &NodeSet) {
    let config = context.configuration.config();
    let names: Vec<_> =
        nodes.iter().filter_map(|node| Some(config.node(node)?.name.as_str())).collect();
    tracing::info!(
        "the quorum ends when this node leaves, so it first waits until the services and protected \
         programs on {} have stopped; `cman stop --force` leaves at once",
        names.join(", ")
    );
    set_notice(context, DepartureNotice::EndsQuorum, GIVE).await;
}

/// Keeps systemd from ending the daemon during the wait. Only the first call has an effect.
fn hold_systemd_back(context: &Context) {
    if context.events.shutdown.awaits_others() {
        return;
    }
    context.events.shutdown.note_wait_for_others();

    // The systemd unit `cman.service` reads this file, and holds back the signals that would end
    // the wait.
    let file = context.startup.run_dir.join(WAITING_FILE);
    if let Err(error) = std::fs::write(&file, std::process::id().to_string()) {
        tracing::warn!("cannot write {}: {error}", file.display());
    }
}
