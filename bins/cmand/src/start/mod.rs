//! Everything that a start needs, from the command line to locked directories and open sockets.
//!
//! | module | contents |
//! |---|---|
//! | [`args`], [`overrides`] | the command line and the environment |
//! | [`daemonize`], [`startup_pipe`] | the background process, and its report to the caller |
//! | [`prepare`] | all steps of a start, in order |
//! | [`initial_config`] | reads the configurations and the keys, and chooses among them |
//! | [`last_interface`] | the interface on which the machine last had its address |
//! | [`own_node`] | which configured node this machine is, and its address |
//! | [`startup_lock`] | prevents a second start while the first one resolves names |
//! | [`run_dir`] | the locked directory with the sockets for clients |
//! | [`inherited_state`] | the state of the last daemon, and whether the node may vote by it |
//! | [`earlier_promises`] | how long a restarted node must wait before it votes |
//! | [`legacy_socket_links`] | how the old C library finds the sockets |
//! | [`first_sockets`] | the UDP sockets with which a node starts |
//! | [`node_setup`] | the parameters of the protocol's state machine |

pub(crate) mod args;
pub(crate) mod daemonize;
mod earlier_promises;
mod first_sockets;
mod inherited_state;
mod initial_config;
mod last_interface;
pub(crate) mod legacy_socket_links;
pub(crate) mod node_setup;
mod overrides;
mod own_node;
pub(crate) mod prepare;
mod run_dir;
mod startup_lock;
pub(crate) mod startup_pipe;
