//! The commands that fence a node by the methods of cluster.conf.
//!
//! | module | content |
//! |---|---|
//! | [`fence_node`] | the program of this name |
//! | [`cli`] | the command line |
//! | [`agent_options`] | this program as a fence agent |
//! | [`perform`] | carries out a request for one node |
//! | [`listing`], [`device_test`] | show and test the methods of all nodes |
//! | [`target`] | the configuration, and the node to fence |
//! | [`plan`] | decides in which order a method uses its devices, without I/O |
//! | [`agent_runs`] | runs an agent for a device, and reports it |
//! | [`fence`], [`unfence`], [`status`] | one module for each request |
//! | [`agent`], [`process_group`], [`signals`], [`time_limit`] | run an agent, and end it |
//! | [`description`], [`printed`] | the metadata and the output of an agent |
//! | [`record`] | reports a fencing to the daemon |
//! | [`claim`] | one program at a time fences a node, while the decision holds |
//! | [`requests`] | an administrator or a program wants a node fenced |
//! | [`service`] | fences lost nodes without a request, and checks the devices |
//! | [`pacemaker`] | the command that sets Pacemaker up |
//! | [`afterwards`] | what is left to do when this program has ended as an agent |
//! | [`report`], [`messages`] | results and messages |

mod afterwards;
pub(crate) mod agent;
mod agent_options;
mod agent_runs;
mod claim;
pub(crate) mod cli;
mod description;
pub(crate) mod device_test;
mod fence;
pub(crate) mod fence_node;
pub(crate) mod listing;
mod messages;
pub(crate) mod pacemaker;
pub(crate) mod perform;
mod plan;
mod printed;
mod process_group;
pub(crate) mod record;
mod report;
mod requests;
mod service;
mod signals;
mod status;
mod target;
#[cfg(test)]
mod test_support;
mod time_limit;
mod unfence;
