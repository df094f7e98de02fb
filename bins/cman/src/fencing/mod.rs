//! Fences nodes with the devices that `cluster.conf` configures.
//!
//! Each node has a list of *methods*, which are tried in order. A method uses one or more
//! *devices*, and each device is controlled by a program, its *agent*.
//!
//! | module | content |
//! |---|---|
//! | [`request`] | what is to be done, and how |
//! | [`perform`] | carries out a request for one node |
//! | [`listing`], [`device_test`] | show and test the methods of all nodes |
//! | [`target`] | the configuration, and the node to fence |
//! | [`plan`] | decides in which order a method uses its devices, without I/O |
//! | [`agent_runs`] | runs an agent for a device, and reports it |
//! | [`options_file`], [`options_syntax`] | the options of a device that only this node has |
//! | [`fence`], [`unfence`], [`status`] | one module for each kind of request |
//! | [`agent`], [`signals`], [`time_limit`] | run an agent, and end it |
//! | [`description`], [`printed`] | the metadata and the output of an agent |
//! | [`record`] | reports a fencing to the daemon |
//! | [`claim`] | lets only one program fence a node, and only while there is a reason |
//! | [`requests`] | the checks before a fencing that was requested, and its manual confirmation |
//! | [`jobs`], [`job_thread`] | what the fence service does with agents, and in which threads |
//! | [`pacemaker`] | the command that sets Pacemaker up |
//! | `storage` | when a fencing by SCSI reservations counts |
//! | `reservations`, [`reservation_output`] | reads and changes the reservation of a disk |
//! | `coverage` | whether reservations cover the disks of the services |
//! | [`doubts`] | the methods that checks have shown to be unreliable |
//! | `roll_call` | shows that the other members have not gone on without this node |
//! | [`report`] | the result of a request |

pub(crate) mod agent;
mod agent_runs;
mod claim;
mod coverage;
mod description;
pub(crate) mod device_test;
pub(crate) mod doubts;
mod fence;
pub(crate) mod job_thread;
pub(crate) mod jobs;
pub(crate) mod listing;
mod options_file;
pub mod options_syntax;
pub(crate) mod pacemaker;
pub(crate) mod perform;
mod plan;
pub(crate) mod printed;
pub(crate) mod record;
pub(crate) mod report;
pub(crate) mod request;
mod requests;
pub mod reservation_output;
mod reservations;
mod roll_call;
pub(crate) mod signals;
mod status;
mod storage;
pub(crate) mod target;
pub(crate) mod time_limit;
mod unfence;
