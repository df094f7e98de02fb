//! Faults that leave a machine running: a broken cable, an unwritable state directory, and faults
//! around the *witness*, which is a vote that is kept in a store on shared storage.
//!
//! Each fault lasts until the caller ends it, or until [`World::heal`] ends all faults.

use cman_witness_log::NetworkFaults;

use super::World;
use crate::{
    clock::{Real, nanos},
    disk::{DiskMode, USUAL_LATENCY},
    witness::{self, StoreAccess},
};

/// The connection of a machine to the network of the cluster. The store of the witness is reached
/// over a separate connection, as a shared disk is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Cable {
    /// It carries datagrams, unless another fault drops them.
    #[default]
    Works,
    /// It is pulled: the machine has no carrier, and reaches no other one.
    Pulled,
    /// Its switch port forwards nothing, but the carrier stays. Only a ping shows that.
    DeadPort,
}

impl World {
    /// Pulls the cable of a host, kills its switch port, or repairs both. The fault outlasts boots.
    pub fn set_cable(&mut self, host: usize, cable: Cable) {
        let before = core::mem::replace(&mut self.hosts[host].cable, cable);
        let outgoing = true;
        let incoming = true;
        let paths = self.paths_of(host, outgoing, incoming);
        if before == Cable::Works && cable != Cable::Works {
            self.hosts[host].unplugged_at = self.now;
            self.cut(&paths);
        } else if before != Cable::Works && cable == Cable::Works {
            self.repair(&paths);
        }

        self.log(host, || format!("has the cable {cable:?}"));
        witness::wake(self, host, self.now);
        self.disconnect_device_if_cut_off(host);
    }

    /// Behind a broken cable, the program of a quorum device cannot reach its server.
    pub(super) fn disconnect_device_if_cut_off(&mut self, host: usize) {
        let host = &self.hosts[host];
        if host.cable != Cable::Works
            && let Some(device) = &mut self.quorum_device
        {
            device.disconnect(host.node, self.now, Real::MAX);
        }
    }

    /// The witness's program on each host pings an address, usually the gateway, to test its own
    /// network. This makes that address stop answering anybody, or answer again.
    pub fn set_gateway_down(&mut self, is_down: bool) {
        self.is_gateway_down = is_down;
        self.log_world(if is_down { "the gateway is down" } else { "the gateway is up" });
    }

    /// The state directory of a host refuses every write and deletion, as after `chattr +i`, or
    /// works again. [`set_disk_mode`](Self::set_disk_mode) makes it hang, or fills it.
    pub fn set_state_unwritable(&mut self, host: usize, is_unwritable: bool) {
        let mode = if is_unwritable { DiskMode::ReadOnly } else { DiskMode::Works(USUAL_LATENCY) };
        self.log(host, || format!("has a state directory that {mode:?}"));
        self.set_disk_mode(host, mode);
    }

    /// Makes all requests of a host to the witness's store hang without an error, or lets them
    /// continue. This does nothing if there is no witness.
    pub fn set_store_hanging(&mut self, host: usize, hangs: bool) {
        if let Some(access) = self.witness.as_ref().map(|witness| witness.accesses[host]) {
            witness::set_store_access(self, host, StoreAccess { hangs, ..access });
        }
    }

    /// The faults of its own network that `cman-witness` on a host detects. With a real
    /// `cluster.conf`, it pings only if that file names an address.
    pub(crate) fn network_faults(&self, host: usize) -> NetworkFaults {
        let host = &self.hosts[host];
        let pings = host.in_force().parsed().is_none_or(|parsed| {
            parsed.config.witness.as_ref().is_some_and(|witness| witness.ping.is_some())
        });
        // The real program reports a fault after two missed pings, which takes up to three quarters
        // of the token timeout.
        let is_noticed = self.now >= host.unplugged_at + nanos(host.in_force().token * 3 / 4);
        let is_cut_off = host.cable != Cable::Works && is_noticed;
        NetworkFaults {
            no_carrier: host.cable == Cable::Pulled,
            no_ping: pings && (is_cut_off || self.is_gateway_down),
        }
    }

    /// Ends these faults. The caller repairs the paths and the state directories.
    pub(super) fn heal_partial_faults(&mut self) {
        self.is_gateway_down = false;
        for host in 0..self.hosts.len() {
            self.hosts[host].cable = Cable::Works;
            if self.witness.as_ref().is_some_and(|witness| witness.hangs_for(host)) {
                let hangs = false;
                self.set_store_hanging(host, hangs);
            }
        }
    }
}
