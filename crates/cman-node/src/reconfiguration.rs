//! When this node runs on another configuration (`docs/spec/configuration.md`).

use bytes::Bytes;
use cman_types::{ConfigId, Instant, NodeId};
use core::{mem, net::SocketAddr};

use crate::{input::NodeConfig, node::Node, output::Event, quorum_device::DeviceExpectation};

impl Node {
    /// The configuration is on disk, so this node may switch to it.
    pub(crate) fn accept_config(&mut self, now: Instant, config: NodeConfig) {
        if self.engine.config_stored(now, config.cluster.clone()) {
            // Members that switch earlier use it at once.
            self.session_layer.accept_key(config.cluster.key);
            self.next_config = Some(config);
        }
    }

    /// Refuses the key of the accepted configuration again when the members cannot switch to it any
    /// more. It may be one without encryption.
    pub(crate) fn drop_ended_config(&mut self) {
        if self.next_config.take_if(|next| !self.engine.may_switch_to(next.cluster.id)).is_some() {
            self.session_layer.withdraw_key();
        }
    }

    /// Whether this node opens datagrams with this key of the cluster, or without encryption.
    #[must_use]
    pub fn accepts_key(&self, key: Option<u8>) -> bool {
        self.session_layer.accepts_key(key)
    }

    /// Refuses earlier keys. The members may still switch to the accepted configuration, so its key
    /// stays.
    pub(crate) fn retire_keys(&mut self, version: u64, content: Bytes) -> Result<(), String> {
        if version != self.engine.config().id.version {
            return Err(format!("version {version} is not in force any more"));
        }
        self.engine.set_config_content(content);
        self.session_layer.retire_keys();
        if let Some(next) = &self.next_config {
            self.session_layer.accept_key(next.cluster.key);
        }
        Ok(())
    }

    /// This node runs on the accepted configuration from now on.
    pub(crate) fn enter_config(&mut self, now: Instant, id: ConfigId) {
        let next = self.next_config.take_if(|config| config.cluster.id == id);
        let Some(config) = next else { return };
        let before = mem::replace(&mut self.setup.config, config);
        self.review_sole_vote(now, &before);
        self.note_shorter_hold(now, &before);
        let NodeConfig { cluster, port, addresses, .. } = &mut self.setup.config;
        let port = *port;
        // Most names stay the same, and absent nodes still use the port before.
        let is_known = |(node, address): &&(NodeId, SocketAddr)| {
            cluster.is_configured(*node) && address.port() == before.port
        };
        for &(node, address) in before.addresses.iter().filter(is_known) {
            addresses.extend([(node, address), (node, SocketAddr::new(address.ip(), port))]);
        }
        self.device.set_period(cluster.device_poll);
        self.device_expectation = DeviceExpectation::default();
        self.config_entered_at = now;
        self.session_layer.set_key(cluster.key);
        if !cluster.is_configured(self.me.node) {
            let text = format!(
                "version {} of the configuration does not contain this node any more, so it leaves \
                 the cluster",
                id.version
            );
            self.warn(text);
        }
        self.apply_timing();
        self.replicated.set_lock_rules(self.setup.config.lock_rules());
        self.setup.address.set_port(port);
        self.update_session_peers(now);
        self.votes_recounted = true;
        let agreed = self.engine.is_config_agreed();
        self.events.push_back(Event::ConfigSwitched { id, agreed });
    }

    /// Passes the times of the configuration to the parts beside the engine.
    pub(crate) fn apply_timing(&mut self) {
        let timing = self.setup.config.cluster.timing;
        self.replicated.set_tokens(timing.base_token, timing.token);
        self.session_layer.set_timing(timing);
        self.paths.set_token(timing.base_token);
    }

    /// Configured nodes have sessions. So have members, which may have to leave, and others whose
    /// votes may be needed (CF-04).
    pub(crate) fn update_session_peers(&mut self, now: Instant) {
        let members = self.engine.view().into_iter().flat_map(|view| view.nodes());
        let others = members.chain(self.engine.removed_voters());
        let peers = self.setup.config.nodes().chain(others).collect();
        self.session_layer.set_peers(now, &peers);
    }
}
