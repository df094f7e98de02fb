//! Reads and checks `cluster.conf`, and explains its problems.
//!
//! [`parse`] turns the text of a `cluster.conf` into a [`Config`], or into a list of **all** the
//! problems it has, each with its place, what was expected and what to write instead. The crate is
//! pure: it opens no file, resolves no name and reads no clock, so the daemon, the tools and the
//! simulator all judge a file alike.
//!
//! A file passes through these stages:
//!
//! | stage | modules |
//! |---|---|
//! | The bytes are decoded, and parsed as XML. | `encoding`, `document`, `lookalikes` |
//! | A file in an unknown format is refused. | `feature_level` |
//! | Unknown and obsolete names are reported. | `schema`, `unused`, `suggest` |
//! | The elements are read. | `read`, `elements`, `read_fencing`, `read_services`, `value` |
//! | The values are checked against each other. | `rules`, `votes`, `quorum_options` |
//! | The problems are sorted and printed. | `code`, `diagnostic`, `excerpt`, `source`, `text` |
//!
//! The result is a [`Config`] and a [`Fencing`]. Smaller elements, such as `guard`, `witness` and
//! `alert`, have a module of that name with both their type and their reader. The limits of
//! the settings are in two tables, `cluster_settings` and [`service_settings`].
//!
//! The crate also has helpers for the programs that use a configuration:
//!
//! - [`OwnNode`] finds the node that this machine is, and [`Overrides`] applies its command line.
//! - [`EditableFile`] is the basis for editing a file, and [`template()`] writes a new one.
//! - [`redact()`] removes the secrets of a file.
//! - [`mark`] recognises a file that a running cluster has written.
//! - [`combinations`] lists the set-ups in which services are simulated.
//!
//! Invariants:
//! 1. A [`Config`] only exists for a file without errors.
//! 2. No input makes this crate panic, recurse, or work longer than in proportion to its size.
//! 3. Nothing taken from the file is printed with control characters in it, and no secret at all.
//!
//! ```
//! let text = cman_config::template("alpha", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
//! let parsed = cman_config::parse("cluster.conf", text.as_bytes())?;
//! assert_eq!(parsed.config.cluster_id, 3169);
//! assert_eq!(parsed.config.expected_votes, 3);
//! # Ok::<(), cman_config::Diagnostics>(())
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

pub mod agent_parameters;
mod alert;
mod cluster_settings;
mod code;
pub mod combinations;
mod config;
mod content_hash;
mod diagnostic;
mod document;
mod duration;
mod editable;
mod elements;
mod encoding;
mod excerpt;
mod feature_level;
mod fencing;
mod further_links;
mod guard;
mod lookalikes;
mod maintenance;
pub mod mark;
mod node_addresses;
mod overrides;
mod own_node;
mod own_units;
mod quorum_device;
mod quorum_options;
mod read;
mod read_fencing;
mod read_services;
mod redact;
mod rules;
mod schema;
mod secrets;
mod services;
mod source;
mod steps;
mod suggest;
mod template;
mod text;
mod unused;
mod value;
mod votes;
mod witness;

pub use alert::AlertConfig;
pub use code::{Code, Severity};
pub use config::{
    CONFIG_ENV, CONFIG_FILE, Config, DEVICE_POLL_DEFAULT, DEVICE_POLL_MAX, KEY_FILE, LinkMode,
    MAINTENANCE_TOKEN_MAX, MULTICAST_TTL_DEFAULT, NODE_ID_MAX, NodeConfig, PORT_DEFAULT,
    SHUTDOWN_TIMEOUT_DEFAULT, SHUTDOWN_TIMEOUT_MAX, TOKEN_DEFAULT, TOKEN_MAX, TOKEN_MIN,
    TOLERANCES, Transport,
};
pub use diagnostic::{Diagnostic, Diagnostics};
pub use document::FILE_SIZE_MAX;
pub use duration::parse_duration;
pub use editable::EditableFile;
pub use feature_level::{LEVEL_ATTRIBUTE, LEVEL_MAX};
pub use fencing::{
    AutomaticFencing, DISKS_OPTION, FENCE_DELAY_MAX, FenceDevice, FenceMethod, FenceOption,
    Fencing, GUARD_AGENT, NodeFencing, OPTIONS_FILE, Uses, is_storage_agent,
};
pub use further_links::LinkConfig;
pub use guard::{Evidence, GuardConfig, RISK_DATA_LOSS, WatchdogDoubt, WatchdogFacts};
pub use maintenance::{Covered, Maintenance};
pub use overrides::{OverrideError, Overrides};
pub use own_node::{Family, OwnNode, first_label};
pub use own_units::is_own_unit;
pub use quorum_device::QuorumDevice;
pub use quorum_options::TieBreaker;
pub use read_services::node_names;
pub use redact::redact;
pub use secrets::has_secrets;
pub use services::{
    ADDRESSES_MAX, GENERATED_PREFIX, OTHER_NODES, ReadyCheck, SERVICE_NAME_MAX, SERVICES_MAX,
    ServiceAddress, ServiceCheck, ServiceConfig, settings as service_settings,
};
pub use steps::{Agent, Mount, STEPS_MAX, Step, postgresql_unit};
pub use template::{escape, fits_into_xml, template};
pub use text::shown;
pub use value::{attribute, written_name};
pub use witness::{Credentials, DISK_SLOTS_MAX, Location, StoreKind, WitnessConfig};

use content_hash::content_hash;
use diagnostic::Findings;
use encoding::Decoded;

/// A configuration, and the problems of its file that the author should know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Parsed {
    /// The content of the file, complete and consistent.
    pub config: Config,
    /// How the nodes are fenced. It holds the passwords of fence devices.
    pub fencing: Fencing,
    /// The votes of the quorum disk, which `expected_votes` includes; 0 without a disk.
    pub disk_votes: u32,
    /// Warnings and notes, in the order of the file; no errors.
    pub warnings: Diagnostics,
    /// A hash of all elements and attributes. It shows changes of those that cman does not use.
    pub content_hash: u64,
    /// The attribute `feature_level`, or 1 without it. Only the id of the configuration depends
    /// on it.
    pub stated_level: u16,
}

/// Reads the bytes of a `cluster.conf`. `file_name` is only used to name the file in messages.
///
/// # Errors
/// All the problems of the file together, in the order of the file, warnings included. Only a file
/// that is not XML at all, or has an unknown feature level, is reported with that problem alone.
pub fn parse(file_name: &str, bytes: &[u8]) -> Result<Parsed, Diagnostics> {
    parse_or_first_problem(file_name, bytes)
        .unwrap_or_else(|problem| Err(Diagnostics::of_one(file_name, *problem)))
}

/// The outer error is a problem that prevents all further checks. The inner error has the problems
/// that the checks have found.
fn parse_or_first_problem(
    file_name: &str,
    bytes: &[u8],
) -> Result<Result<Parsed, Diagnostics>, Box<Diagnostic>> {
    document::check_size(bytes)?;
    let Decoded { text, .. } = encoding::decode(bytes)?;
    let source = document::source(&text)?;
    let mut findings = Findings::new(&source);

    let markup = document::markup(&source, &mut findings);
    let document = document::document(&source, &markup, &mut findings)?;
    let root = document.root_element();

    let Some(stated_level) = feature_level::read(root, &mut findings) else {
        return Ok(Err(findings.into_diagnostics(file_name)));
    };
    let read = read::config(root, &mut findings);

    let diagnostics = findings.into_diagnostics(file_name);
    Ok(match read {
        Some((config, fencing, disk_votes)) if !diagnostics.has_errors() => {
            let content_hash = content_hash(root);
            Ok(Parsed {
                config,
                fencing,
                disk_votes,
                warnings: diagnostics,
                content_hash,
                stated_level,
            })
        }
        _ => Err(diagnostics),
    })
}
