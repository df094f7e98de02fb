//! Switches a running node to a new configuration (see `docs/spec/configuration.md`).
//!
//! A switch has two steps. First each member stores the new configuration and *accepts* it, after
//! which it is the node's `next_config`. When all have done so, the engine (the membership
//! protocol) decides on the switch, and each member *enters* the configuration. The switch can
//! still be called off in between.
//!
//! A configuration also names the key with which datagrams are encrypted, so the same two steps
//! serve to rotate keys.

use bytes::Bytes;
use cman_types::{ConfigId, Instant};
use core::{mem, net::SocketAddr};

use crate::{input::NodeConfig, node::Node, output::Event, quorum_device::DeviceExpectation};

impl Node {
    /// Prepares for a switch to `config`, which the caller has written to disk.
    pub(crate) fn accept_config(&mut self, now: Instant, config: NodeConfig) {
        let is_still_wanted = self.engine.config_stored(now, config.cluster.clone());
        if is_still_wanted {
            // Other members may switch before this one, and then encrypt with the new key at once.
            self.session_layer.accept_key(config.cluster.key);
            self.next_config = Some(config);
        }
    }

    /// Forgets the accepted configuration if the switch to it was called off. Its key is refused
    /// again, which matters most if that configuration would have turned encryption off.
    pub(crate) fn drop_abandoned_config(&mut self) {
        if self.next_config.take_if(|next| !self.engine.may_switch_to(next.cluster.id)).is_some() {
            self.session_layer.withdraw_key();
        }
    }

    /// Whether this node accepts datagrams that are encrypted with the key of this id. `None`
    /// stands for datagrams without encryption.
    #[must_use]
    pub fn accepts_key(&self, key: Option<u8>) -> bool {
        self.session_layer.accepts_key(key)
    }

    /// Stops accepting the keys of earlier configurations. `content` is the configuration
    /// in force, encrypted with the present key, and `version` is its version.
    pub(crate) fn retire_keys(&mut self, version: u64, content: Bytes) -> Result<(), String> {
        if version != self.engine.config().id.version {
            return Err(format!("version {version} is not in force any more"));
        }

        // The engine keeps an encrypted copy of the configuration to send to other nodes. That copy
        // may still be encrypted with one of the keys that are retired here.
        self.engine.set_config_content(content);
        self.session_layer.retire_keys();
        // The members may still switch to an accepted configuration, so its key has to stay.
        if let Some(next) = &self.next_config {
            self.session_layer.accept_key(next.cluster.key);
        }
        Ok(())
    }

    /// Makes the accepted configuration the one in force, if it has this `id`.
    pub(crate) fn enter_config(&mut self, now: Instant, id: ConfigId) {
        let next = self.next_config.take_if(|config| config.cluster.id == id);
        let Some(config) = next else { return };
        let before = mem::replace(&mut self.setup.config, config);

        // These three calls compare the new configuration with the old one. The first two concern
        // the witness, a tie-breaker on shared storage. Its *sole vote*, which this node keeps
        // without asking again, ends if the witness or the timeouts change. Its *hold*, the time
        // that a node must wait before it takes the vote over, shrinks with shorter timeouts, but
        // only after a delay.
        self.review_sole_vote(now, &before);
        self.note_shorter_hold(now, &before);
        self.inherit_addresses(&before);

        let cluster = &self.setup.config.cluster;
        self.device.set_period(cluster.device_poll);
        // The votes of a quorum device may have to be requested anew under this configuration.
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
        self.setup.address.set_port(self.setup.config.port);
        self.update_session_peers(now);

        // The configuration may have changed the votes, which clients then have to be told.
        self.votes_recounted = true;
        let agreed = self.engine.is_config_agreed();
        self.events.push_back(Event::ConfigSwitched { id, agreed });
    }

    /// Keeps the addresses that the configuration `before` had for the nodes that remain, because
    /// their host names have rarely changed and may not be resolved yet.
    ///
    /// If the port changes, each address is kept with both ports. A node that is absent has missed
    /// the switch, and will come back on the old one.
    fn inherit_addresses(&mut self, before: &NodeConfig) {
        let config = &mut self.setup.config;
        for &(node, address) in &before.addresses {
            // Addresses with any other port are left over from an even earlier switch.
            if config.cluster.is_configured(node) && address.port() == before.port {
                config.addresses.insert((node, address));
                config.addresses.insert((node, SocketAddr::new(address.ip(), config.port)));
            }
        }
    }

    /// Passes the configured timeouts to all parts but the engine, which has its own copy.
    ///
    /// `token` is how long a member may be silent before it counts as dead. `base_token` is the
    /// same timeout before a maintenance or a configured tolerance for outages has lengthened it.
    pub(crate) fn apply_timing(&mut self) {
        let timing = self.setup.config.cluster.timing;
        self.replicated.set_tokens(timing.base_token, timing.token);
        self.session_layer.set_timing(timing);
        self.paths.set_token(timing.base_token);
    }

    /// Tells the session layer with which nodes this one may talk.
    ///
    /// Besides the configured nodes, these can be nodes that were just deleted from the
    /// configuration. Such a node may still be a member that has to leave, or a quorum may need its
    /// votes until the change is complete (CF-04).
    pub(crate) fn update_session_peers(&mut self, now: Instant) {
        let members = self.engine.view().into_iter().flat_map(|view| view.nodes());
        let others = members.chain(self.engine.removed_voters());
        let peers = self.setup.config.nodes().chain(others).collect();
        self.session_layer.set_peers(now, &peers);
    }
}
