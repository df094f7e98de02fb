//! Starts the node of a host, as the daemon would: from the configuration and the state on its
//! disk.
//!
//! Each start creates a new *incarnation* of the node, which is identified by a growing number and
//! a random salt. An *epoch* is the number of a view. A node stores a *ceiling* for the epochs that
//! it may use, so that they keep growing across restarts. `index` is always the index of a host.

use cman_node::{Command, ConfigSource, FoundState, Links, Node, Setup};
use cman_types::{Incarnation, MemberId, NodeId, Prng, Salt};
use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use super::{WALL_BEGIN_MS, World, clients::Clients};
use crate::{
    cipher::SimCipher,
    clock::Real,
    cluster::NodeStart,
    coverage::CoveragePoint,
    disk::{DiskMode, StateIntegrity},
    frame_inspector::LongFrames,
    host::{Host, RunningNode},
};

impl World {
    /// The wall clock of a host.
    pub(crate) fn wall_ms(&self, index: usize) -> u64 {
        (WALL_BEGIN_MS + self.now / 1_000_000).saturating_sub(self.hosts[index].wall_behind_ms)
    }

    /// Starts the node of a host, if none runs there.
    pub fn start(&mut self, index: usize) {
        if self.hosts[index].is_alive() {
            return;
        }
        // If the daemon has left because its broken disk blocked the other nodes, it refuses to
        // start until the disk works again (FR-20).
        let host = &mut self.hosts[index];
        host.left_for_broken_disk &= !matches!(host.disk.mode(), DiskMode::Works(_));
        if host.left_for_broken_disk {
            return;
        }

        self.select_config(index);
        let cluster = Rc::clone(&self.hosts[index].cluster);
        let keys = self.hosts[index].keys.clone();
        let config_content = self.config_file(&cluster, keys[0]).content;
        let wall_ms = self.wall_ms(index);

        let host = &mut self.hosts[index];
        let stored_state = host.disk.content().cloned();
        let stored_state = stored_state.as_ref();
        let last_incarnation = stored_state.map_or(0, |state| state.incarnation.0);
        // The wall clock keeps the number growing if the state is lost, and the state does so if
        // the clock has stepped back.
        let incarnation = Incarnation(wall_ms.max(last_incarnation + 1));
        let integrity = host.disk.integrity();
        let salt = Salt(u128_of(&mut self.prng).to_be_bytes());
        let me = MemberId { node: host.node, incarnation, salt };
        // A node that may have lost its state abstains: its votes do not count.
        let abstains = found_state(host).abstains();
        host.disk.store_incarnation(incarnation, abstains);
        host.begin();

        let start = NodeStart {
            incarnation,
            salt,
            seed: self.prng.next_u64(),
            epoch_ceiling: stored_state.and_then(|state| state.epoch_ceiling),
            wall_seconds: wall_ms / 1000,
            promised_until: host.earlier_promises(self.now),
            vote_state: stored_state.map(|state| state.vote_state.clone()).unwrap_or_default(),
        };
        let mut setup = Setup {
            wire_version: self
                .other_wire_versions
                .get(&index)
                .copied()
                .unwrap_or(cman_node::WIRE_VERSION),
            config_content,
            config_agreed: host.config_agreed,
            abstains,
            machine: host.machine,
            memory: stored_state.map(|state| state.memory.clone().into()).unwrap_or_default(),
            inherited_locks: host.unit_files.iter().cloned().collect(),
            ..host.cluster.setup(host.node, index, keys, &start)
        };
        setup.config.needs_quick_views |= self.options.quick_views.includes(index);

        let cipher = SimCipher { key: host.cluster.key, ledger: Arc::clone(&self.ledger) };
        let local = host.clock.local(self.now);
        let mut node = Node::new(local, setup, Box::new(cipher));
        if cluster.links > 1 {
            let links = Links { numbers: (0..cluster.links).collect(), passive: cluster.passive };
            // The node accepts this command in every state.
            let _always_ok = node.handle_command(local, Command::SetLinks(links));
        }
        host.running = Some(running_node(node, host, me, self.now));

        // A node is removed if it has given up its votes when it left.
        let was_removed = start.vote_state.removed.contains(me.node);
        self.count_start(index, me, integrity, was_removed);
        self.note_start(index, me, integrity);
        self.settle(index);
    }

    /// The host that has this node id. If a scenario has added a second one, this is the first.
    #[must_use]
    pub fn host_of(&self, node: NodeId) -> Option<usize> {
        self.hosts.iter().position(|host| host.node == node)
    }

    /// Whether a node is running, but does not vote because it may have lost its stored state
    ///
    #[must_use]
    pub fn abstains(&self, node: NodeId) -> bool {
        let mut running = self.hosts.iter().filter_map(|host| host.running.as_ref());
        running.any(|running| running.me.node == node && running.node.abstains())
    }

    /// Counts the unusual circumstances of a start in the coverage table.
    fn count_start(
        &mut self,
        index: usize,
        me: MemberId,
        integrity: StateIntegrity,
        was_removed: bool,
    ) {
        match integrity {
            StateIntegrity::Intact => {}
            StateIntegrity::Lost => self.coverage.count_one(CoveragePoint::StateLost),
            StateIntegrity::RolledBack => self.coverage.count_one(CoveragePoint::StateRolledBack),
        }

        if self.hosts[index].wall_behind_ms > 0 {
            self.coverage.count_one(CoveragePoint::ClockBack);
            if integrity == StateIntegrity::Lost {
                self.coverage.count_one(CoveragePoint::LostAndBack);
            }
        }

        let mut earlier = self.history.incarnations.keys();
        if earlier.any(|old| old.node == me.node && old.incarnation == me.incarnation) {
            self.coverage.count_one(CoveragePoint::SameIncarnation);
        }
        if was_removed {
            self.coverage.count_one(CoveragePoint::Returns);
        }
    }

    /// Tells the checkers that a node has started.
    fn note_start(&mut self, index: usize, me: MemberId, integrity: StateIntegrity) {
        self.epochs.begin(index, integrity);

        // A node starts above its stored ceiling for epochs, and above its wall clock. For the sake
        // of locks, the epoch can jump ahead of both (LK-14). If the node has crashed before it
        // could store the new ceiling, it may therefore return with a lower epoch, and the checker
        // must not object to that.
        let host = &self.hosts[index];
        if host.disk.is_writing()
            && let Some(ceiling) = host.disk.content().and_then(|state| state.epoch_ceiling)
        {
            self.epochs.forget_above(index, ceiling);
        }

        self.stalled_nodes.begin(index);
        self.history.begin(me, self.now);
        self.log(index, || format!("starts as {me:?}, state {integrity:?}"));
    }
}

fn running_node(node: Node, host: &Host, me: MemberId, now: Real) -> RunningNode {
    RunningNode {
        node,
        file: host.file.clone(),
        me,
        started_at: now,
        long_frames: LongFrames::default(),
        view: None,
        earlier_view: None,
        device_asked_at: None,
        config_of_view: None,
        left: BTreeMap::new(),
        views: 0,
        reported_quorate: false,
        stored: Vec::new(),
        remembered: None,
        stop_expected: false,
        has_rejected: false,
        leaving: false,
        is_handing_over: false,
        dirty: false,
        removing: false,
        clients: Clients::default(),
    }
}

/// What a starting daemon finds on the disk. This decides whether the node may vote.
const fn found_state(host: &Host) -> FoundState {
    let config = match (host.config_agreed, host.file_is_marked) {
        (true, _) => ConfigSource::Agreed,
        (false, true) => ConfigSource::WrittenByCluster,
        (false, false) => ConfigSource::HandMade,
    };
    FoundState { state: host.disk.state_file(), config }
}

fn u128_of(prng: &mut Prng) -> u128 {
    u128::from(prng.next_u64()) << 64 | u128::from(prng.next_u64())
}
