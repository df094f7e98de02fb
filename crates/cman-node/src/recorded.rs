//! The binary encoding of a node's inputs and outputs in *recordings*, which let a developer replay
//! what a node has done.
//!
//! `record!` encodes the fields of a struct in the listed order. `choice!` encodes a variant of an
//! enum as the listed number, followed by its fields. The numbers only identify the variants, and
//! need not be consecutive.

use crate::{
    input::{Command, Lane, NodeConfig, Setup},
    link_set::Links,
    names::NodeNames,
    output::Destination,
};
use bytes::Bytes;
use cman_quorum::ClusterConfig;
use cman_replicated::locks::{StopTime, WorkId};
use cman_types::{Epoch, Incarnation, Instant, NodeId, NodeSet, Salt, VoteState, lock::LockName};
use cman_wire::{choice, record};
use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

record!(Setup {
    me: NodeId,
    incarnation: Incarnation,
    salt: Salt,
    seed: u64,
    address: SocketAddr,
    cluster_name: String,
    cluster_id: u16,
    config: NodeConfig,
    config_content: Bytes,
    config_agreed: bool,
    keys: Vec<Option<u8>>,
    wire_version: u8,
    epoch_ceiling: Option<Epoch>,
    wall_seconds: u64,
    promised_until: Instant,
    vote_state: VoteState,
    abstains: bool,
    inherited_locks: Vec<LockName>,
    machine: u64,
    memory: Bytes,
    observe: bool,
});
record!(NodeConfig {
    cluster: ClusterConfig,
    port: u16,
    multicast: bool,
    addresses: BTreeSet<(NodeId, SocketAddr)>,
    names: NodeNames,
    votes_only: NodeSet,
    needs_quick_views: bool,
    has_tie_breaker: bool,
    fenceable: NodeSet,
    unfencing: NodeSet,
    stop_times: BTreeMap<LockName, StopTime>,
    works: BTreeMap<LockName, WorkId>,
});
record!(Links { numbers: Vec<u8>, passive: bool });
choice!(Lane { 0 = Control, 1 = Data });
choice!(Destination { 0 = Multicast, 1 = Unicast(address), 2 = DataPort(address) });
choice!(Command {
    1 = Leave { remove },
    2 = Kill { node, because },
    3 = ChangeVotes { ticket, change },
    4 = DeviceRegister { name, votes },
    5 = DeviceUpdate { name, votes },
    6 = DeviceUnregister,
    7 = DevicePoll { available, ring },
    8 = SetDirty,
    9 = ProposeConfig(file),
    10 = AcceptConfig(config),
    11 = RefuseConfig { id, reason },
    12 = RetireKeys { version, config_content },
    13 = SetLinks(links),
    14 = MeasurePaths,
    15 = Announce { value },
    17 = Resolved { node, address },
    18 = DevicePollDated { ring, confirmed_at },
    19 = SetWallClock { seconds },
    20 = RemoveSilent,
    21 = SetSlowReaders(sessions),
    30 = HandOverLocks,
    31 = Remembered { number },
    32 = SetDepartureNotice { notice, is_given },
    40 = WitnessRegister,
    41 = WitnessVote { ring, confirmed_at, clear_at, is_sole },
    42 = WitnessShare,
    43 = WitnessDetach,
    44 = WitnessStreak { streak },
});
