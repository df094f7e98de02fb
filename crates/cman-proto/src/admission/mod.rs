//! Admission: how nodes find each other, and which of them proposes the view that they will share.
//!
//! A *view* is an agreed list of members, and the node that proposed it is its *coordinator*. A
//! node without a working view is a *candidate*. Suppose that n1 coordinates {n1, n2}, and n3
//! starts:
//!
//! 1. n3 announces itself with *hellos*, as all candidates and coordinators do. A hello states the
//!    sender's configuration, its protocol versions, its last view, and the nodes that it hears.
//! 2. n1 treats the hello as a request to join. It rejects n3 if the two are incompatible, or if n3
//!    has failed repeatedly and must wait before it may rejoin.
//! 3. n1 *probes* n3, to check that frames pass in both directions and on both UDP ports.
//! 4. n1 proposes {n1, n2, n3}, together with any other node that has answered by then.
//!
//! Two views merge in the same way: the better coordinator admits the members of the other view. If
//! there is no coordinator at all, the best candidate probes the others, and proposes a view of
//! those that answer.
//!
//! | module | contents |
//! |---|---|
//! | `hello` | sends, records and forwards hellos |
//! | `candidate` | when a candidate proposes a view, and with which nodes |
//! | `join` | how a coordinator admits nodes and other views |
//! | `probes` | sends and answers probes |
//! | `reject` | rejects incompatible nodes, and handles rejections by others |
//! | `merge_protection` | keeps partitions apart whose programs hold state, such as locks |
//!
//! # Invariants
//!
//! 1. A node that is not a member yet is proposed only after it has answered a probe. So a node
//!    with a one-way path cannot hold up the others in a view change.
//! 2. The members of a proposed view have the same configuration, and the same wire version
//!
//! 3. A rejection makes a node exit only if its sender has quorum, or if another running node has
//!    the same id.
//! 4. Two partitions whose programs both hold state never merge (INV-STATE).

mod candidate;
mod hello;
mod join;
mod merge_protection;
mod probes;
mod reject;
