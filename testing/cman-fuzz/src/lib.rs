//! The fuzzing targets: one check for each piece of code that reads untrusted bytes.
//!
//! The fuzzer in `fuzz/` calls the checks with arbitrary input. The inputs that have reached new
//! code are kept as text in `corpus/`. The tests of this crate run all of these, and damaged copies
//! of them, so that CI needs no fuzzer.
//!
//! | module | input |
//! |---|---|
//! | [`network`] | datagrams |
//! | [`clients`] | messages of programs on this node |
//! | [`configuration`] | configurations |
//! | [`invitations`] | invitations, and connections to their ports |
//! | [`witness_disk`] | the blocks of a witness on a shared disk |
//! | [`witness_text`] | the records and reports of a witness |
//! | [`announcements`] | what other daemons announce |
//! | [`outages`] | the records of outages and overlaps |
//! | [`replicated`] | messages that change the shared state |
//! | [`corosync_conf`] | `corosync.conf` |
//! | [`backups`] | backups |
//! | [`credentials`] | files with keys and passwords |
//! | [`mount_tables`] | mount tables |
//! | [`state_files`] | files in the state directory |
//! | [`tool_output`] | the output of storage tools |
//! | [`recordings`] | recordings of a node |
//! | [`corpus`] | the kept inputs |

#![forbid(unsafe_code)]

pub mod announcements;
pub mod backups;
pub mod clients;
pub mod configuration;
pub mod corosync_conf;
pub mod corpus;
pub mod credentials;
pub mod invitations;
pub mod mount_tables;
pub mod network;
pub mod outages;
pub mod recordings;
pub mod replicated;
mod samples;
mod seeds;
pub mod state_files;
pub mod tool_output;
pub mod witness_disk;
pub mod witness_text;

/// A check, and the inputs from which the fuzzer starts.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name that `cargo fuzz run` takes.
    pub name: &'static str,
    /// Runs the code on one input, and panics if it misbehaves.
    pub check: fn(&[u8]),
    /// Returns the first inputs, which the fuzzer then mutates.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: [Target; 19] = [
    Target { name: "header", check: network::header, seeds: seeds::headers },
    Target { name: "wire", check: network::wire, seeds: seeds::frames },
    Target { name: "session_layer", check: network::session_layer, seeds: seeds::datagrams },
    Target { name: "legacy_client", check: clients::legacy_client, seeds: seeds::legacy_commands },
    Target { name: "client", check: clients::client, seeds: seeds::client_messages },
    Target {
        name: "configuration",
        check: configuration::configuration,
        seeds: seeds::configurations,
    },
    Target { name: "invitation", check: invitations::invitation, seeds: seeds::invitations },
    Target { name: "witness_disk", check: witness_disk::disk, seeds: witness_disk::seeds },
    Target { name: "witness_text", check: witness_text::check, seeds: witness_text::seeds },
    Target { name: "announcement", check: announcements::check, seeds: announcements::seeds },
    Target { name: "outages", check: outages::check, seeds: outages::seeds },
    Target { name: "replicated", check: replicated::check, seeds: replicated::seeds },
    Target { name: "corosync_conf", check: corosync_conf::check, seeds: corosync_conf::seeds },
    Target { name: "backup", check: backups::check, seeds: backups::seeds },
    Target { name: "credentials", check: credentials::check, seeds: credentials::seeds },
    Target { name: "mount_table", check: mount_tables::check, seeds: mount_tables::seeds },
    Target { name: "state_file", check: state_files::check, seeds: state_files::seeds },
    Target { name: "tool_output", check: tool_output::check, seeds: tool_output::seeds },
    Target { name: "recording", check: recordings::check, seeds: recordings::seeds },
];
