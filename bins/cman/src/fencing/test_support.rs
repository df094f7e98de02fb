//! Fence methods for tests, in short: `a b=off` is a method with the devices `a` and `b`.

use cman_config::{FenceDevice, FenceMethod, Fencing};
use cman_types::NodeId;

/// The devices that methods can use.
const DEVICES: [&str; 3] = ["a", "b", "c"];

/// Methods with the names `1`, `2` and so on.
fn methods(methods: &[&str]) -> Vec<FenceMethod> {
    let device = |text: &str| match text.split_once('=') {
        Some((name, action)) => format!("<device name=\"{name}\" action=\"{action}\"/>"),
        None => format!("<device name=\"{text}\"/>"),
    };
    let method = |text: &&str| {
        let devices: String = text.split(' ').map(device).collect();
        format!("<method>{devices}</method>")
    };
    let methods: String = methods.iter().map(method).collect();
    fencing(&methods).of(NodeId::new(1).unwrap()).unwrap().methods.clone()
}

/// The devices of one method.
pub(crate) fn devices(method: &str) -> Vec<FenceDevice> {
    methods(&[method]).remove(0).devices.unwrap()
}

fn fencing(methods: &str) -> Fencing {
    let devices: String = DEVICES
        .iter()
        .map(|name| format!("<fencedevice name=\"{name}\" agent=\"agent_{name}\"/>"))
        .collect();
    let text = format!(
        "<cluster name=\"a\" config_version=\"1\"><clusternodes><clusternode name=\"n1\" \
         nodeid=\"1\"><fence>{methods}</fence></clusternode></clusternodes><fencedevices>{devices}\
         </fencedevices></cluster>"
    );
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap().fencing
}
