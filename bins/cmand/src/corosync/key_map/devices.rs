//! The keys that describe the quorum device of each node in the *key map*, which is the store of
//! named values that cman offers in place of corosync's `cmap`.
//!
//! A quorum device is a voter that is not a node. A program on each node, such as
//! `corosync-qdevice`, *polls* the daemon to report whether the device votes for that node. The
//! program may also store *extra info*, which is opaque bytes that the daemon announces to the
//! other nodes.

use super::SharedKeyMap;
use cman_diagnosis::announcement::DeviceState;
use cman_io::clock;
use cman_ipc::corosync::device_key;
use cman_keymap::{Kind, Value};
use cman_types::{Instant, NodeId};
use std::time::Duration;

/// As much as `libvotequorum` accepts. A client can write a longer value to the key directly. That
/// would make this node's announcement (the message in which it describes its state to the other
/// nodes) too long, and the other nodes would no longer get any of it.
const EXTRA_INFO_BYTES_MAX: usize = 4096;

/// How long a poll counts if the key map has no `quorum.device.timeout`.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

impl SharedKeyMap {
    /// Whether the device was polled in time through corosync's interface, with or without a vote.
    pub(crate) fn is_device_polled(&self) -> bool {
        let Some(polled_at) = self.number(device_key::POLLED) else { return false };
        let since = clock::now().since(Instant::from_nanos(polled_at));
        let timeout_ms = self.number("quorum.device.timeout").unwrap_or(DEFAULT_TIMEOUT_MS);
        since <= Duration::from_millis(timeout_ms)
    }

    /// Whether the device uses the algorithm `lms` (last man standing).
    pub(crate) fn is_device_lms(&self) -> bool {
        self.get("quorum.device.net.algorithm").is_ok_and(|value| value.bytes.starts_with(b"lms"))
    }

    /// Whether the program has set corosync's option `master_wins`, by which a node with the
    /// device's vote always has quorum.
    pub(crate) fn device_master_wins(&self) -> bool {
        self.number(device_key::MASTER_WINS) == Some(1)
    }

    /// The extra info of a node's device, cut to the maximum length. It is empty if there is none.
    pub(crate) fn device_extra_info(&self, node: NodeId) -> Vec<u8> {
        let value = self.get(&device_key::extra_info(node));
        let mut bytes = value.map(|value| value.bytes).unwrap_or_default();
        bytes.truncate(EXTRA_INFO_BYTES_MAX);
        bytes
    }

    /// Whether the map shows a device for `node`.
    pub(crate) fn has_device(&self, node: NodeId) -> bool {
        self.get(&device_key::flags(node)).is_ok()
    }

    /// Sets the keys for the device of a node, or deletes them if it has none.
    pub(crate) fn set_device(&self, node: NodeId, device: Option<&DeviceState>) {
        let bytes = |kind: Kind, bytes: &[u8]| Value::new(kind.number(), bytes.to_vec()).ok();
        let extra_info = device.map(|device| &*device.extra_info).filter(|info| !info.is_empty());
        self.0.lock().apply(vec![
            (device_key::name(node), device.and_then(|device| bytes(Kind::Text, &device.name))),
            (device_key::votes(node), device.map(|device| device.votes.into())),
            (device_key::flags(node), device.map(|device| device.flags.into())),
            (device_key::extra_info(node), extra_info.and_then(|info| bytes(Kind::Binary, info))),
        ]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_ipc::corosync::device_flag;

    #[test]
    fn extra_info_is_cut_to_what_an_announcement_can_carry() {
        let map = SharedKeyMap(std::sync::Arc::default());
        let node = NodeId::new(1).unwrap();
        let too_long = Value::new(Kind::Binary.number(), vec![7; 3 * EXTRA_INFO_BYTES_MAX]);
        map.set_by_daemon(&device_key::extra_info(node), too_long.unwrap());
        assert_eq!(map.device_extra_info(node), vec![7; EXTRA_INFO_BYTES_MAX]);
    }

    #[test]
    fn device_state_survives_encoding_and_truncated_state_is_rejected() {
        let state = DeviceState {
            name: b"disk".to_vec(),
            votes: 2,
            flags: device_flag::REGISTERED | device_flag::CAST_VOTE,
            extra_info: vec![0, 1, 255],
        };
        let bytes = state.encode();
        assert_eq!(DeviceState::decode(&bytes), Some(state));
        assert_eq!(DeviceState::decode(b""), None);
        assert_eq!(DeviceState::decode(&bytes[..10]), None);
    }

    #[test]
    fn device_has_keys_while_it_is_registered() {
        let text = "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
                    <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>";
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let node = config.nodes[0].id;
        let map = SharedKeyMap::new(&config, node);
        let flags = device_flag::REGISTERED | device_flag::CAST_VOTE;
        let extra_info = b"disk 7".to_vec();
        let device = DeviceState { name: b"disk".to_vec(), votes: 3, flags, extra_info };

        map.set_device(node, Some(&device));
        assert_eq!(map.number(&device_key::flags(node)), Some(flags.into()));
        assert_eq!(map.get(&device_key::name(node)).unwrap().bytes, b"disk\0");
        assert_eq!(map.device_extra_info(node), b"disk 7");

        map.set_device(node, None);
        assert!(!map.has_device(node) && map.device_extra_info(node).is_empty());
        assert!(!map.is_device_polled());
    }
}
