//! The parts of the engine's state, each with the logic that needs no other part.
//!
//! Nothing here depends on the engine. Each part belongs to one of the modules that handle inputs,
//! and other modules change it only through its methods. The crate's documentation explains the
//! terms.
//!
//! | module | state | belongs to |
//! |---|---|---|
//! | `phase` | whether the node looks for a view, is in one, changes it, or has ended | all |
//! | `ballots` | the view change in progress, and views that may be installed later | `view_change` |
//! | `hub` | what the sender of the heartbeats knows about the members | `detector` |
//! | `monitor` | what a member knows about the coordinator and its deputies | `detector` |
//! | `detection` | this node's own stalls, its relays, and silent coordinators | `detector` |
//! | `votes` | the count of votes, and the lease | `detector::lease`, `vote_state`, `quorum_device` |
//! | `device_vote` | the vote of the quorum device | `quorum_device` |
//! | `config_update` | the configuration to which this node may switch | `reconfiguration` |
//! | `admission` | received hellos, join requests, and rejoin delays | `admission` |
//! | `durable` | what the state file holds | `engine` |
//! | `requests` | what this node asks of the coordinator | `requests` |
//! | `messages` | the ordered stream of the view's messages | `messages` |
//!
//! The remaining modules define types that these parts contain.

pub(crate) mod admission;
pub(crate) mod ballots;
pub(crate) mod config_conflicts;
pub(crate) mod config_update;
pub(crate) mod data_path;
pub(crate) mod detection;
pub(crate) mod device_vote;
pub(crate) mod durable;
pub(crate) mod hub;
pub(crate) mod join_requests;
pub(crate) mod merge_protection;
pub(crate) mod messages;
pub(crate) mod monitor;
pub(crate) mod phase;
pub(crate) mod rejoin_backoff;
pub(crate) mod relay_routes;
pub(crate) mod requests;
pub(crate) mod silence_wait;
pub(crate) mod stall;
pub(crate) mod throttle;
pub(crate) mod votes;
