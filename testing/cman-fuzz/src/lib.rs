//! Checks for all code that reads bytes from outside.
//!
//! The fuzzer (`fuzz/`) calls them with any input. It keeps the inputs that reached new code, and
//! `corpus/` has them as text. The tests of this crate call the checks with all of these, and with
//! damaged copies.
//!
//! | module | input |
//! |---|---|
//! | [`network`] | datagrams |
//! | [`clients`] | messages of programs on this node |
//! | [`configuration`] | configurations |
//! | [`invitations`] | invitations, and connections to their ports |
//! | [`witness_disk`] | the blocks of a witness on a shared disk |
//! | [`corpus`] | the kept inputs |

#![forbid(unsafe_code)]

pub mod clients;
pub mod configuration;
pub mod corpus;
pub mod invitations;
pub mod network;
mod seeds;
pub mod witness_disk;

/// Code that reads bytes from outside.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of the fuzzing target.
    pub name: &'static str,
    /// Panics when something is wrong.
    pub check: fn(&[u8]),
    /// Inputs to begin with.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All of them.
pub const TARGETS: [Target; 8] = [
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
];
