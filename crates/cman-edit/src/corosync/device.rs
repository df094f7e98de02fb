//! Converts the settings of a network quorum device, in both directions.
//!
//! In `corosync.conf` they are the section `quorum.device`, with a subsection `net`. In
//! `cluster.conf` they are the attributes of `<quorumd model="net">`. A `<quorumd>` without that
//! model is a quorum disk, which corosync does not have.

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
/// The attributes that belong in the subsection `net`, which are all but `model` and `votes`.
pub(super) const NET: &[&str] = ATTRIBUTES.split_at(2).1;

/// Builds `<quorumd>` from the section `quorum`. Returns `None` if the section has no device, or a
/// device of an unsupported model.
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

    // With the algorithm `lms` (last man standing), the device's votes follow from the number of
    // nodes. With any other algorithm it has one vote.
    let net = device.merged("net");
    let default_votes = if net.value("algorithm") == Some("lms") { None } else { Some("1") };
    let votes = device.value("votes").or(default_votes);

    let mut quorumd = Element::new("quorumd").with("model", model).with_some("votes", votes);
    for key in NET {
        quorumd = quorumd.with_some(key, net.value(key));
    }
    Some(quorumd)
}

/// Whether a `<quorumd>` describes a network quorum device rather than a quorum disk.
pub(super) fn is_network_device(quorumd: Node<'_, '_>) -> bool {
    find::value(quorumd, "model") == Some("net")
}

/// Builds the section `device` from `<quorumd>`. Returns `None` for a quorum disk.
pub(super) fn to_corosync(quorumd: Node<'_, '_>) -> Option<Element> {
    if !is_network_device(quorumd) {
        return None;
    }

    let mut net = Element::new("net");
    for key in NET {
        net = net.with_some(key, find::value(quorumd, key));
    }
    let votes = find::value(quorumd, "votes");
    Some(Element::new("device").with("model", "net").with_some("votes", votes).containing(net))
}
