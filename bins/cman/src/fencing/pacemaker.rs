//! The command that makes this program the fence device of Pacemaker.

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

/// Pacemaker ends an agent after 60 s by default, which is before its second method.
pub(crate) fn command(request: &Request) -> Result<String, Failure> {
    let signals = &Signals::catch().map_err(signals::unhandled)?;
    let Parsed { config, fencing, .. } = target::read(request)?;
    let mut descriptions = BTreeMap::new();
    let mut time_of = |device: &FenceDevice| {
        let description = descriptions.entry(device.agent().to_owned());
        let description = description.or_insert_with(|| describe(device, signals));
        device.delay() + limit_of(device, description.as_ref())
    };
    let nodes = config.nodes.iter().map(|node| fencing.devices(node.id).map(&mut time_of).sum());
    let longest = nodes
        .max()
        .filter(|time: &Duration| !time.is_zero())
        .ok_or_else(|| Failure::new("No node has a fence method.", NO_METHOD))?;
    // The attempt of another member may come first.
    let seconds = (longest * 2 + CLAIM_TIMEOUT).as_secs();
    let limits = ["reboot", "off", "on"].map(|action| format!("pcmk_{action}_timeout={seconds}"));
    Ok(format!("pcs stonith create cluster fence_node {}\n", limits.join(" ")))
}
