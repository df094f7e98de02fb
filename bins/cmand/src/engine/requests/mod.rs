//! Carries the requests of clients to the node, and the node's events back to the clients.
//!
//! The *node* is the state machine of the cluster protocol, and runs on the *engine thread*.
//! Clients are served by the *client thread*. The node knows each client as a *session*.
//!
//! There are many messages, so both directions work in batches: a thread takes everything that has
//! accumulated with one lock and at most one wake-up. If there is only a little to do and the other
//! thread is idle, a thread does that thread's part itself, which saves the wake-up.
//!
//! ```text
//!  client ─▶ ClientConnection ─▶ Inbox ─▶ RequestDispatcher ─▶ node
//!  client ◀─ ClientQueue ◀─ SessionTable ◀─ Outbox ◀─ RequestDispatcher
//! ```
//!
//! Each client is bounded by its [`ClientQuota`]: if too many requests are pending, its socket is
//! not read; if too many events are queued, it is disconnected. The limit for events falls with the
//! free [`QueueMemory`].
//!
//! | module | contents |
//! |---|---|
//! | [`request`] | a request of a client to the node |
//! | [`inbox`], [`outbox`] | the queues between the client thread and the engine thread |
//! | [`dispatcher`] | engine thread: passes requests to the node, fairly between clients |
//! | [`user_share`] | engine thread: keeps half of the node's limits for root |
//! | [`refusals`] | the errors of the node, as replies |
//! | [`group_list`] | the reply that lists all groups |
//! | [`locks`] | requests, events and the list of locks, as clients see them |
//! | [`session_table`] | client thread: all sessions |
//! | [`session`] | client thread: one session |

#[cfg(doc)]
use crate::clients::queue::flow_control::{ClientQuota, QueueMemory};

pub(crate) mod dispatcher;
pub(crate) mod group_list;
pub(crate) mod inbox;
pub(crate) mod locks;
pub(crate) mod outbox;
pub(crate) mod refusals;
pub(crate) mod request;
pub(crate) mod session;
pub(crate) mod session_table;
pub(crate) mod user_share;
