//! Model checking: programs that explore *every* order of events in a small cluster, where the
//! simulator tries random ones. This crate is for tests only.
//!
//! It has several independent models, which all use the checker `stateright`. The first one runs
//! three real protocol engines through one view change. It starts with two messages in transit, and
//! tries every order in which frames arrive or are lost, and in which members crash. The modules
//! from [`packet`] to [`properties`] belong to that model.
//!
//! | module | what |
//! |---|---|
//! | [`packet`] | frames in transit, and which frames are explored |
//! | [`history`] | observations of a node's clients |
//! | [`fault`] | deliberate faults, which the model must detect |
//! | [`world`] | three engines, a network and a clock |
//! | [`start`] | the states where exploration starts |
//! | [`model`] | the possible next steps |
//! | [`properties`] | the properties that must hold in each state |
//! | [`report`] | explores a model and reports the result |
//! | [`votes`] | a model of quorum under all changes of nodes and votes |
//! | [`guard`] | a model of fencing by the watchdog |
//! | [`witness`] | a model of the log of a witness |
//! | [`disk`] | a model of the witness's log on a shared disk |
//! | [`drbd`] | a model of which copy of a DRBD resource may run a service |
//! | [`postgresql`] | the same for a replicated PostgreSQL, on machines whose clocks may stop |
//! | [`safety`] | lease, witness, guard and lock together: the argument of `docs/safety.md` |
//!
//! # How the model of a view change keeps its states finite
//!
//! Time stands still while frames arrive. It advances only in a separate kind of step, and then
//! until a node sends a new frame of the view change. Periodic frames, such as heartbeats, arrive
//! at once during such a step, and are lost otherwise. The numbers of such steps, of lost frames
//! and of crashes are bounded: see [`model::Budget`]. Cryptography and the session layer are left
//! out.
//!
//! Equivalent states count as one: two equal frames count once, and a frame is dropped if its
//! receiver is in a newer view already. To be safe, that frame is first given to a copy of the
//! receiver, to see that it changes nothing.
#![forbid(unsafe_code)]

pub mod disk;
pub mod drbd;
pub mod fault;
pub mod guard;
pub mod history;
pub mod model;
pub mod packet;
pub mod postgresql;
pub mod properties;
pub mod report;
pub mod safety;
pub mod start;
pub mod votes;
pub mod witness;
pub mod world;
