//! The state of the engine, with the logic that needs no other part of it.
//!
//! Nothing in here uses the engine. Each type has its owner among the message handlers; others
//! change it only through its methods:
//!
//! | module | state | changed by |
//! |---|---|---|
//! | `phase` | candidate, in a view, frozen, ended | all |
//! | `ballots` | the view change under way, and views that may be installed later | `view_change` |
//! | `hub` | the state of the members, recorded by a hub | `detector` |
//! | `monitor` | the state of the coordinator and its deputies, recorded by a member | `detector` |
//! | `detection` | own stalls, relays, coordinators that fell silent | `detector` |
//! | `votes` | vote state, grants, the lease | `detector::lease`, `vote_state`, `quorum_device` |
//! | `device_vote` | the vote of the quorum device | `quorum_device` |
//! | `config_update` | the configuration that this node may switch to | `reconfiguration` |
//! | `admission` | received hellos, join requests, delayed nodes | `admission` |
//! | `durable` | what the state file holds | `engine` |
//! | `requests` | what this node asks of the coordinator | `requests` |
//! | `messages` | the ordered stream of the view | `messages` |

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
