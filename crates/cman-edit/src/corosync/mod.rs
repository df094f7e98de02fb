//! Converts from and to `corosync.conf`.
//!
//! | module | content |
//! |---|---|
//! | [`sections`] | the notation of `corosync.conf` |
//! | [`settings`] | its settings, and why some need no equivalent |
//! | [`from`], [`from_nodes`] | to a `cluster.conf` |
//! | [`to`] | from a `cluster.conf` |
//! | [`changes`] | changes of a `corosync.conf`, taken over into its `cluster.conf` |
//! | [`device`] | the quorum device, in both directions |
//! | [`users`] | the users and groups in `uidgid.d` |
//!
//! Settings that a file leaves out keep the default of the program that reads it. The exceptions
//! are those that would change how the nodes reach each other: encryption, and the token.

mod changes;
mod device;
mod from;
mod from_nodes;
mod sections;
mod settings;
mod to;
mod users;

pub use changes::{apply_corosync, is_same_corosync, repeat_corosync};
pub use from::{from_corosync, import_corosync};
pub use to::to_corosync;
pub use users::corosync_users;

/// A converted configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Converted {
    /// The text of the new file.
    pub text: String,
    /// Everything that the new file lacks, or has in another way, in the order of the old file.
    pub not_converted: Vec<NotConverted>,
}

/// A setting without an equivalent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotConverted {
    /// Where it stands, such as `/cluster/rm` or `totem.netmtu`.
    pub setting: String,
    /// What happens instead, or why nothing has to.
    pub reason: String,
}

impl NotConverted {
    fn new(setting: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { setting: setting.into(), reason: reason.into() }
    }
}

/// The reason for settings that need no words.
const NO_EQUIVALENT: &str = "has no equivalent";

/// The addresses of a node, one for each network. The first is its `address` or `name` here, and
/// the others are its `altname`s.
const RING_ADDRESSES: [&str; 8] = [
    "ring0_addr",
    "ring1_addr",
    "ring2_addr",
    "ring3_addr",
    "ring4_addr",
    "ring5_addr",
    "ring6_addr",
    "ring7_addr",
];

/// The token time that corosync adds for each node after the second, in milliseconds.
const TOKEN_COEFFICIENT_MS: u64 = 650;
/// The token time of corosync.
const TOKEN_MS: u64 = 3000;
