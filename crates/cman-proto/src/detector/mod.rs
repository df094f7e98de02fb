//! Failure detection, and the quorum lease that travels with it.
//!
//! Members do not monitor each other. They exchange frames with a *hub*: the coordinator, or a
//! deputy that acts for it.
//!
//! 1. The hub sends a numbered heartbeat to all members in each heartbeat interval.
//! 2. Each member replies with the newest number. The reply is a *grant* if it may give one.
//! 3. The next heartbeat echoes that reply, which proves a path in both directions. If the grants
//!    are a quorum, it also carries a lease.
//! 4. A member that gets no echo asks other members to relay. If the silence lasts, the deputies
//!    act as hub one after the other, and renew the leases.
//! 5. After a token of silence, the coordinator proposes a view without the member, or the acting
//!    deputy proposes one without the coordinator.
//!
//! | module | contents |
//! |---|---|
//! | `heartbeat` | sends the heartbeats of a hub, with their echoes |
//! | `hub` | records replies, and evicts silent members |
//! | `member` | replies to heartbeats; what a member does when they are late or missing |
//! | `lease` | when this node grants, and counts the grants of others |
//! | `relay` | frames between nodes that cannot reach each other directly |
//! | `ended` | members whose daemon has ended while their machine runs on |
//! | `silence_wait` | a side that would have no quorum keeps its silent members for a while |
//!
//! # Invariants
//!
//! 1. A lease counts from the sending of a frame, never from a receipt (INV-MINORITY-FIRST).
//! 2. During a view change, a node renews leases only with members of each ballot that it answers
//!    or has confirmed.
//! 3. A deputy keeps quorum for the members, and gains none.
//! 4. A node that was stalled suspects no other one until it could receive their frames.
//! 5. A frame passes one relay at most (R-62r).

mod ended;
mod heartbeat;
mod hub;
mod lease;
mod member;
mod relay;
mod silence_wait;
