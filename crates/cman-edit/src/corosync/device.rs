//! The quorum device: `quorum.device` of corosync, and `quorumd` with `model="net"` here.

use super::NotConverted;
use crate::{element::Element, find};
use cman_config::shown;
use roxmltree::Node;

/// The attributes of `quorumd` that are converted.
pub(super) const ATTRIBUTES: &[&str] = &[
    "model",
    "votes",
    "host",
    "port",
    "algorithm",
    "tie_breaker",
    "keep_active_partition_tie_breaker",
    "tls",
    "connect_timeout",
    "force_ip_version",
];
/// Those that are settings of `quorum.device.net`.
pub(super) const NET: &[&str] = ATTRIBUTES.split_at(2).1;

/// The element for the quorum device, if there is one that votes here too.
pub(super) fn from_corosync(
    quorum: &Element,
    not_converted: &mut Vec<NotConverted>,
) -> Option<Element> {
    let device = quorum.merged("device");
    let model = device.value("model")?;
    if model != "net" {
        let reason = format!("is {}, expected net: the device is left out", shown(model));
        not_converted.push(NotConverted::new("quorum.device.model", reason));
        return None;
    }
    let net = device.merged("net");
    // With `lms` the votes follow from the number of nodes, and else there has to be one.
    let default = Some("1").filter(|_| net.value("algorithm") != Some("lms"));
    let votes = device.value("votes").or(default);
    let element = Element::new("quorumd").with("model", model).with_some("votes", votes);
    Some(NET.iter().fold(element, |element, &key| element.with_some(key, net.value(key))))
}

/// Whether a `quorumd` is such a device, and no quorum disk.
pub(super) fn is_network_device(quorumd: Node<'_, '_>) -> bool {
    find::value(quorumd, "model") == Some("net")
}

/// The section for the quorum device.
pub(super) fn to_corosync(quorumd: Node<'_, '_>) -> Option<Element> {
    let value = |key: &&str| find::value(quorumd, key);
    let net = NET.iter().fold(Element::new("net"), |net, key| net.with_some(key, value(key)));
    let device = Element::new("device").with("model", "net").with_some("votes", value(&"votes"));
    is_network_device(quorumd).then(|| device.containing(net))
}
