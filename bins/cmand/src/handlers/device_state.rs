//! Publishes the state of this node's quorum device, which is a voter that is not a node. The state
//! consists of its name, its votes, its flags, and the extra info that its program has stored.
//! Local programs read it from the key map (cman's version of corosync's `cmap`), and the daemon
//! announces it to all other nodes (AN-01).

use crate::context::Context;
use crate::ticks::tick;
use cman_diagnosis::announcement::DeviceState;
use cman_ipc::corosync::device_flag;
use std::{sync::Arc, time::Duration};

/// How often the state is refreshed. No event shows that the device's program has stopped polling.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Updates what programs see of the device of this node, here at once and on other nodes soon.
pub(crate) async fn refresh(context: &Context) {
    let Ok(snapshot) = context.engine.status().await else { return };
    // If the device is a witness on shared storage, its extra info may say that the other nodes
    // have counted this one as fenced.
    super::replacement::check_witness(context, &snapshot);

    let own = context.startup.own_node.id;
    let keys = &context.key_map;
    let state = snapshot.status.device.map(|device| {
        let extra_info = keys.device_extra_info(own);
        // In the status of the protocol, `alive` means that the device votes. To corosync's
        // programs, `ALIVE` only means that the device's program still reports (*polls*), with or
        // without a vote.
        let flags = [
            (device_flag::REGISTERED, true),
            (device_flag::ALIVE, device.alive || keys.is_device_polled()),
            (device_flag::CAST_VOTE, device.alive),
            (device_flag::MASTER_WINS, keys.device_master_wins()),
            (device_flag::HAS_EXTRA_INFO, !extra_info.is_empty()),
        ];
        let flags = flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum();
        DeviceState { name: device.name, votes: device.votes, flags, extra_info }
    });

    keys.set_device(own, state.as_ref());
    context
        .announcements
        .announce(own, &context.engine, |announcement| announcement.device = state)
        .await;
}

/// Runs until it is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    loop {
        tick(CHECK_INTERVAL).await;
        if context.key_map.has_device(context.startup.own_node.id) {
            refresh(&context).await;
        }
    }
}
