//! The membership protocol: which nodes are in the cluster, and whether this node may act.
//!
//! A node that falls silent may be dead, or it may only be cut off and still be writing to a shared
//! disk. The other nodes cannot tell which. They have to agree to continue without it, and must not
//! take over its work before it has lost the right to do that work. Otherwise the cluster has a
//! *split brain*.
//!
//! This crate solves that with two things. A *view* is a list of members that the nodes have agreed
//! on, and the node that proposed it is its *coordinator*. A *lease* is a node's permission to act,
//! which expires unless a majority keeps renewing it. A node has *quorum* only while its lease
//! runs, and a view that leaves a node out has to wait until that node's lease has ended (R-85).
//!
//! # An example
//!
//! The *token timeout* is how long a member may be silent; despite the name, no token is passed
//! around. It is 1.8 s in this example. (A new cluster is set up to tolerate short outages, which
//! makes it 6.3 s.) n1 is the coordinator of n1, n2 and n3. Then n3 is cut off:
//!
//! ```text
//!  before      n1 sends heartbeats. The replies of n2 and n3 renew the leases of all three.
//!  0 s         n3 is cut off. n1 and n2 are a majority, and keep renewing their leases.
//!  by 1.35 s   The lease of n3 expires, so n3 loses quorum. That needs no message.
//!  by 1.8 s    n3 has been silent for the token timeout. n1 proposes the view {n1, n2}.
//!  just after  n1 and n2 install that view. They have had quorum all the time.
//! ```
//!
//! A proposed view is a *ballot*. A node that accepts one *freezes*: it stops delivering messages,
//! and reports which messages it has and which leases may depend on it. The proposer waits for
//! those leases, and plans how the old view's messages end. When all members have confirmed the
//! plan, they *install* the view. Joins, departures, merges and changes of the configuration use
//! the same steps.
//!
//! If it is the coordinator that falls silent, another member, its *deputy*, renews the leases
//! until a new view is installed. A node without a working view is a *candidate*, and sends
//! *hellos* to find the others. That is how n3 is admitted again when its network is back.
//!
//! # Using the engine
//!
//! An [`Engine`] is one node's part in the protocol. It does no I/O, and has neither a clock nor
//! threads. The caller passes in the time, and random numbers come from a seed, so the simulator
//! can run the same code as the daemon and repeat any failure exactly. The caller
//!
//! 1. passes in each received frame with [`Engine::handle_frame`], and calls
//!    [`Engine::handle_drained`] when its sockets are empty;
//! 2. calls [`Engine::handle_timeout`] no later than [`Engine::poll_timeout`] says;
//! 3. takes the frames to send, and all other results, from [`Engine::poll_event`].
//!
//! That caller is `cman-node`. The engine relies on `cman-quorum` to count votes and compute
//! leases, and on `cman-order` to order the messages within a view.
//!
//! # Invariants
//!
//! - Members that install a view with the same id have the same list of members (INV-VIEWS).
//! - A node is in exactly one phase: candidate, in a view, frozen or ended. Once it is frozen or a
//!   candidate, it never returns to its old view (R-05).
//!
//! # Where to read on
//!
//! `docs/protocol.md` explains the protocol with more examples, and numbers such as R-85 refer to
//! the rules in `docs/spec`. In the code, start at [`input`], and follow a frame to its handler.
//!
//! | module | contents |
//! |---|---|
//! | [`config`] | what an engine needs before it starts |
//! | [`event`] | the outputs: frames to send, and events |
//! | `state` | the parts of the engine's state, each with the logic that needs no other part |
//! | [`engine`] | [`engine::Engine`]: the state as a whole, read access, shared functions |
//! | `vote_state` | how votes are counted, and what is stored about that |
//! | `wire_versions` | which side gives way when nodes have different wire versions |
//! | `detector` | failure detection: heartbeats, relays around broken paths, and the lease |
//! | `admission` | how nodes join: hellos, probes, join requests and rejections |
//! | `view_change` | the steps of a ballot: propose, flush, recover and install |
//! | `messages` | the ordered stream of the view |
//! | `lagging` | evicts members that hold up messages, unless the coordinator itself is at fault |
//! | `leaving` | members that leave, or are killed by an administrator |
//! | `vote_changes` | changes of votes while the cluster runs |
//! | `quorum_device` | the vote of the quorum device |
//! | `last_man_standing` | stops expecting the votes of nodes that stay away |
//! | `reconfiguration` | how a configuration reaches all nodes, and comes into force |
//! | `requests` | this node's requests to the coordinator, each repeated until it is settled |
//! | [`input`] | the inputs: calls the handlers above, and sets the next timeout |
//! | [`report`] | the state of the peers, for commands that show it |
//!
//! Each module uses only those above it in this table, except that handlers call each other through
//! the engine.
#![forbid(unsafe_code)]

mod admission;
pub mod config;
mod detector;
pub mod engine;
pub mod event;
pub mod input;
mod lagging;
mod last_man_standing;
mod leaving;
mod messages;
mod quorum_device;
mod reconfiguration;
pub mod report;
mod requests;
mod state;
#[cfg(test)]
mod test_engine;
mod view_change;
mod vote_changes;
mod vote_state;
mod wire_versions;

pub use config::Config;
pub use engine::Engine;
pub use event::{Event, To, Via};
pub use report::PeerReport;
pub use state::{device_vote::DeviceScope, silence_wait::ViewDemand};
