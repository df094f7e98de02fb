//! Admission: which nodes come into one view, and which node proposes it.
//!
//! A node without a working view is a *candidate*.
//!
//! 1. Candidates and coordinators send hellos. A hello names the sender's configuration, its wire
//!    versions, its last view, and the nodes that it receives.
//! 2. A coordinator takes the hello of a candidate, or of a less preferred coordinator, as a join
//!    request. It rejects a node that does not fit, or whose return is delayed.
//! 3. It probes the others on both lanes, and proposes those that answer, in one batch.
//! 4. If no coordinator admits them, the candidates take turns by preference. The first one probes
//!    the others, and proposes those that answer.
//!
//! | module | contents |
//! |---|---|
//! | `hello` | sends, records and forwards hellos |
//! | `candidate` | when a candidate proposes, and which nodes |
//! | `join` | join requests at the coordinator |
//! | `probes` | whether frames pass in both directions and on both lanes |
//! | `reject` | nodes that do not fit, and what a rejected node does |
//! | `merge_protection` | partitions whose programs carry state |
//!
//! # Invariants
//!
//! 1. A node is proposed only after it has answered a probe, or is a member already. So a path in
//!    one direction freezes no view.
//! 2. The members of a ballot have one configuration, and a wire version in common.
//! 3. A rejection ends a node only if its sender has quorum, or the node is a duplicate.
//! 4. Partitions that both carry state never become one view (INV-STATE).

mod candidate;
mod hello;
mod join;
mod merge_protection;
mod probes;
mod reject;
