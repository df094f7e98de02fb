//! The checkers, each of which watches one invariant during a simulated run.
//!
//! A checker compares the events and datagrams of the nodes with what only the simulator knows: the
//! real time, which nodes are running, and everything that has happened on all of them. If they
//! conflict, it returns a violation, and the run fails. The last column names the rules in
//! `docs/spec` that a checker enforces.
//!
//! | file | invariant | source |
//! |---|---|---|
//! | [`agreement`] | one view id, one member list; a node is in its own views, once | INV-VIEWS |
//! | [`epochs`] | a node's epochs only grow, also across restarts | INV-VIEWS, R-01, R-21 |
//! | [`confirmed`] | every proposed member confirms a view before it is installed | R-26, R-27 |
//! | [`decided`] | a view that a crashed coordinator may have decided is completed | R-24 |
//! | [`lineage`] | members that stay together never report each other as left | R-24, P7 |
//! | [`incarnations`] | stopped nodes do not return by replayed datagrams; running ones are not replaced | INV-OUTSIDERS, R-76 |
//! | [`quorum_exclusion`] | no two disjoint quorums at any instant | INV-QUORUM |
//! | [`connected_majority`] | a connected majority keeps quorum | INV-MAJORITY |
//! | [`lease`] | a lease rests on fresh grants of a majority, and clients are informed correctly | R-83 to R-90 |
//! | [`votes`] | votes, counted by a second, simple implementation | INV-QUORUM, R-141 |
//! | [`protection`] | separated state is not merged; only nodes with such state stop | R-80m |
//! | [`freshness`] | evidence of a node is never dated later than its datagrams arrived | R-14 |
//! | [`stalled_nodes`] | a node that was stalled does not evict others | R-14 |
//! | [`messages`] | messages: order, virtual synchrony, self-delivery, safety | P1 to P5 |
//! | [`barriers`] | no node passes a barrier before all members have arrived | BR-10, BR-11 |
//! | [`groups`] | groups: no stale entries, one history, consistent events | `docs/spec` of groups |
//! | [`ports`] | ports: no stale entries, one history, consistent events | `docs/spec` of ports |
//! | `histories` | clients at nodes that stay together receive the same events | G-02 |
//! | [`memory`] | buffers and queues of a stream are bounded | R-45m, R-56o |
//! | [`nonces`] | no key and nonce is used twice | R-181 |
//! | [`work`] | datagrams and wake-ups are bounded | |
//!
//! INV-STABILITY is checked by [`crate::permanent_faults`], INV-LIVENESS and INV-SURVIVAL
//! by [`crate::random_run`]: these can be judged only over a complete run.

pub mod agreement;
pub mod barriers;
pub mod confirmed;
pub mod connected_majority;
pub mod decided;
pub mod epochs;
pub mod freshness;
pub mod groups;
mod histories;
pub mod incarnations;
pub mod lease;
pub mod lineage;
pub mod memory;
pub mod messages;
pub mod nonces;
pub mod ports;
pub mod protection;
pub mod quorum_exclusion;
pub mod stalled_nodes;
pub mod votes;
pub mod work;
