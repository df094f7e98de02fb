//! Converts between cman's `cluster.conf` and corosync's `corosync.conf`.
//!
//! | module | content |
//! |---|---|
//! | [`sections`] | reads and writes the syntax of `corosync.conf` |
//! | [`settings`] | lists which of its settings are converted, and why others are not needed |
//! | [`from`], [`from_nodes`] | convert a `corosync.conf` into a `cluster.conf` |
//! | [`to`] | converts a `cluster.conf` into a `corosync.conf` |
//! | [`changes`] | carries edits of an exported `corosync.conf` over to its `cluster.conf` |
//! | [`device`] | converts the quorum device, in both directions |
//!
//! A setting that the source file leaves out is usually left out of the result too, so it gets the
//! default of the program that reads the result. Encryption and the token timeout are exceptions,
//! because a different default would change how the nodes reach each other. These two are written
//! out or reported.

mod changes;
mod device;
mod from;
mod from_nodes;
mod sections;
mod settings;
mod to;

pub use changes::{apply_corosync, is_same_corosync, repeat_corosync};
pub use from::{from_corosync, import_corosync};
pub use to::to_corosync;

use crate::{element::Element, error::EditError};
use cman_config::EditableFile;

/// Reads a file of corosync's directory `uidgid.d`, which admits users and groups. Returns the name
/// and the value of each setting in its `uidgid` sections.
pub fn corosync_users(file: &EditableFile) -> Result<Vec<(String, String)>, EditError> {
    Ok(Element::parse(file)?.merged("uidgid").attributes)
}

/// A converted configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Converted {
    /// The text of the new file.
    pub text: String,
    /// The settings of the old file that were dropped, or that have a different meaning in the new
    /// file.
    pub not_converted: Vec<NotConverted>,
}

/// A setting without an equivalent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotConverted {
    /// The path of the setting, such as `/cluster/rm` or `totem.netmtu`.
    pub setting: String,
    /// What happens instead, or why the setting is not needed. It continues a sentence that begins
    /// with the path.
    pub reason: String,
}

impl NotConverted {
    fn new(setting: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { setting: setting.into(), reason: reason.into() }
    }
}

/// The reason that is given when there is no more specific one.
const NO_EQUIVALENT: &str = "has no equivalent";

/// corosync's keys for the addresses of a node, one for each network. In `cluster.conf`, the first
/// address is the node's `address` or `name`, and the others are `<altname>` elements.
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

/// What corosync adds to the token timeout by default for each node after the second.
const TOKEN_COEFFICIENT_MS: u64 = 650;
/// The default token timeout of corosync 3.
const TOKEN_MS: u64 = 3000;
