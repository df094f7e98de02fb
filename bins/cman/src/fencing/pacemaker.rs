//! Builds the `pcs` command that makes `fence_node` Pacemaker's fence device.

use crate::fencing::{
    agent_runs::describe,
    request::Request,
    signals::{self, Signals},
    target::{self, NO_METHOD},
    time_limit::limit_of,
};
use cman_config::{FenceDevice, Parsed};
use cman_replicated::fencing::CLAIM_TIMEOUT;
use cman_tool_support::Failure;
use std::{collections::BTreeMap, time::Duration};

/// Returns the command, with timeouts that allow for all methods of the slowest node. By default,
/// Pacemaker would end `fence_node` after 60 s, before it has tried a second method.
pub(crate) fn command(request: &Request) -> Result<String, Failure> {
    let signals = &Signals::catch().map_err(signals::unhandled)?;
    let Parsed { config, fencing, .. } = target::read(request)?;

    // The time limit of a device depends on the metadata of its agent, which is read once per
    // agent.
    let mut descriptions = BTreeMap::new();
    let mut time_of = |device: &FenceDevice| {
        let description = descriptions.entry(device.agent().to_owned());
        let description = description.or_insert_with(|| describe(device, signals));
        device.delay() + limit_of(device, description.as_ref())
    };
    let node_times =
        config.nodes.iter().map(|node| fencing.devices(node.id).map(&mut time_of).sum());
    let longest = node_times
        .max()
        .filter(|time: &Duration| !time.is_zero())
        .ok_or_else(|| Failure::new("No node has a fence method.", NO_METHOD))?;

    // Another member may be fencing the node already. This node may have to wait for that whole
    // attempt, and for that member's exclusive claim to expire, before its own attempt begins.
    let seconds = (longest * 2 + CLAIM_TIMEOUT).as_secs();
    let limits = ["reboot", "off", "on"].map(|action| format!("pcmk_{action}_timeout={seconds}"));
    Ok(format!("pcs stonith create cluster fence_node {}\n", limits.join(" ")))
}
