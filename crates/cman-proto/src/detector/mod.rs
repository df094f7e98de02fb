//! Failure detection, and the quorum lease that travels with it.
//!
//! Members do not monitor each other. They exchange frames with a *hub*: the coordinator, or a
//! *deputy*, a member that acts for a silent coordinator.
//!
//! 1. The hub sends a numbered heartbeat to all members in each heartbeat interval.
//! 2. Each member replies with the newest number. The reply is usually also a *grant*, a promise
//!    to support the hub's leases for a while.
//! 3. The next heartbeat echoes that reply, which proves a path in both directions. If the grants
//!    add up to a quorum, it also carries a lease.
//! 4. A member that gets no echo asks other members to relay. If the silence lasts, the deputies
//!    act as hub one after the other, and renew the leases.
//! 5. After the token timeout, the coordinator proposes a view without the silent member, or the
//!    acting deputy proposes one without the coordinator.
//!
//! | module | contents |
//! |---|---|
//! | `heartbeat` | sends the heartbeats of a hub, with their echoes |
//! | `hub` | records replies, and evicts silent members |
//! | `member` | replies to heartbeats; what a member does when they are late or missing |
//! | `deputy` | when a member acts for a silent coordinator |
//! | `superseded` | what a node does when members of its view have moved on to a newer one |
//! | `lease` | when this node grants, and counts the grants of others |
//! | `relay` | frames between nodes that cannot reach each other directly |
//! | `ended` | members whose daemon has ended while their machine runs on |
//! | `silence_wait` | a side that would have no quorum keeps its silent members for a while |
//!
//! # Invariants
//!
//! 1. A lease counts from when a frame was sent, never from when one arrived, so a delayed frame
//!    cannot lengthen it (INV-MINORITY-FIRST).
//! 2. During a view change, a node renews leases only with the members of each proposed view that
//!    it is answering or has confirmed.
//! 3. A deputy keeps quorum alive, but does not regain a quorum that was lost long ago.
//! 4. A node that was kept from running suspects no other node until it has had time to receive
//!    their frames.
//! 5. A frame passes one relay at most (R-62r).

mod deputy;
mod ended;
mod heartbeat;
mod hub;
mod lease;
mod member;
mod relay;
mod silence_wait;
mod superseded;
