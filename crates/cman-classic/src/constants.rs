//! The flags and numbers that C programs use with `libcman`. Their values are fixed by its API.

/// The longest name of a node or quorum device, in bytes.
pub const NODENAME_MAX: usize = 255;
/// The longest name of a cluster, in bytes.
pub const CLUSTER_NAME_MAX: usize = 16;
/// The room for the name of a fence agent, with its terminator, in bytes.
pub const AGENT_ROOM: usize = 255;
/// The size of the port map of a node, one bit for each port, in bytes.
pub const PORTS_ROOM: usize = 32;

/// Node id: the local node.
pub const NODEID_US: i32 = 0;
/// Node id: all nodes, for messages.
pub const NODEID_ALL: i32 = 0;
/// Node id: the quorum device.
pub const NODEID_QDISK: i32 = -1;

/// The version that programs receive: that of the original library with this interface.
pub const VERSION: [u32; 3] = [6, 2, 0];

/// Reasons of events.
pub mod reason {
    /// A node has released the port of this client.
    pub const PORTCLOSED: i32 = 0;
    /// The members or their votes have changed.
    pub const STATECHANGE: i32 = 1;
    /// A node has bound the port of this client.
    pub const PORTOPENED: i32 = 2;
    /// This node will leave unless a client objects.
    pub const TRY_SHUTDOWN: i32 = 3;
    /// A new configuration is active.
    pub const CONFIG_UPDATE: i32 = 4;
}

/// Flags of `cman_leave_cluster`. The low bits are the reason.
pub mod leave {
    /// The bits of the reason.
    pub const REASON_MASK: i32 = 0xf;
    /// The remaining members lower their expected votes.
    pub const REMOVED: i32 = 3;
    /// Leave even if clients object.
    pub const FORCE: i32 = 0x10;
}

/// Flags of `cman_shutdown`, and of the event that it causes.
pub mod shutdown {
    /// Objections are ignored.
    pub const ANYWAY: i32 = 1;
    /// The remaining members lower their expected votes.
    pub const REMOVED: i32 = 2;
}

/// Flags of `cman_get_extra_info`.
pub mod extra {
    /// Two-node mode: one node alone can have quorum.
    pub const TWO_NODE: i32 = 1;
    /// The configuration has an error.
    pub const ERROR: i32 = 2;
    /// The node is shutting down.
    pub const SHUTDOWN: i32 = 4;
    /// Some nodes are disallowed.
    pub const DISALLOWED: i32 = 8;
    /// Clients carry state that must not be merged.
    pub const DIRTY: i32 = 16;
    /// The configuration enables disallowed nodes. Never set: here the feature needs no setting.
    pub const DISALLOWED_ENABLED: i32 = 32;
}

/// The reasons in `cman_get_node_extra` why a node left.
pub mod left {
    /// The node left cleanly. Also used for members and for nodes that were never members.
    pub const DOWN: i32 = 0;
    /// An administrator removed the node.
    pub const KILLED: i32 = 1;
    /// The node left cleanly, and the others lowered their expected votes.
    pub const REMOVED: i32 = 3;
    /// The node failed, or its daemon was restarted.
    pub const DEAD: i32 = 6;
    /// The node did not answer.
    pub const NO_RESPONSE: i32 = 7;
}

/// States of a node and of the quorum device.
pub mod state {
    /// The node is joining.
    pub const JOINING: i32 = 1;
    /// The node is a member; the device is alive.
    pub const MEMBER: i32 = 2;
    /// The node is not a member; the device is not alive.
    pub const DEAD: i32 = 3;
    /// The node is leaving.
    pub const LEAVING: i32 = 4;
    /// The node carries state that must not be merged with ours.
    pub const DISALLOWED: i32 = 5;
}

/// The attributes that `cman_barrier_change` changes.
pub mod barrier_attribute {
    /// The barrier is deleted when it is complete.
    pub const AUTODELETE: i32 = 1;
    /// The barrier has several steps. It cannot be changed.
    pub const MULTISTEP: i32 = 2;
    /// This node has arrived.
    pub const ENABLED: i32 = 3;
    /// The number of nodes that the barrier waits for.
    pub const NODES: i32 = 4;
    /// The longest wait, in seconds.
    pub const TIMEOUT: i32 = 6;
}
