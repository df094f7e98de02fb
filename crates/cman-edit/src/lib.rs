//! Edits, compares and converts `cluster.conf`, the XML file that configures a cluster.
//!
//! A change replaces pieces of the text of a file, at places that the XML reader found. All other
//! bytes stay as they are: comments, blanks, the order of attributes, line ends, the encoding and
//! the byte order mark. Each change raises `config_version`.
//!
//! | module | content |
//! |---|---|
//! | `nodes` | adds, replaces and removes nodes, and gives them ids |
//! | `fence_devices` | adds and removes fence devices |
//! | `fence_methods` | gives nodes fence methods or the guard, and removes them |
//! | `tolerance` | sets the tolerance |
//! | `watchdog_timeout` | lets the timeout of the watchdog follow the tolerance |
//! | `witness` | adds and removes the witness |
//! | `maintenance` | begins and ends a maintenance |
//! | `replacement` | prepares a whole file to replace the present one |
//! | `generated` | fills the values that cman generates into such a file |
//! | `derived_values` | keeps the node addresses and the watchdog's timeout that such a file lacks |
//! | `services` | adds, changes and removes services, and drains nodes |
//! | `discarded_copy` | records that a DRBD copy of a service was given up |
//! | `spread` | chooses the preferred nodes of services that name none |
//! | `step_names` | lets agents keep their instance names when the steps change |
//! | `votes` | keeps the expected votes in line with the nodes |
//! | `draft` | collects the pieces to replace, and raises the version |
//! | `element` | new elements, and the sections of `corosync.conf` |
//! | `layout` | the line breaks and the indentation of a file, for new elements |
//! | [`find`] | elements and attributes by name |
//! | `path` | names elements in the notation of XPath |
//! | `compare` | lists the differences between two files |
//! | `alert` | sets and removes the alert command |
//! | `masks` | refuses `***`, the mask of a secret, as a new value |
//! | `summary` | describes the differences between two files in a few words, for events |
//! | `corosync` | converts from and to `corosync.conf` |
//! | `error` | why a change is impossible |
//!
//! The crate opens no file, and does not check whether the result can be used:
//! [`cman_config::parse`] does.
//!
//! ```
//! use cman_edit::{EditableFile, NewNode, add_node};
//! let text = cman_config::template("alpha", &[(1, "n1"), (2, "n2")], None);
//! let file = EditableFile::read("cluster.conf", text.as_bytes())?;
//! let edited = add_node(&file, &NewNode { name: "n3", ..NewNode::default() })?;
//! let parsed = cman_config::parse("cluster.conf", &edited.bytes)?;
//! assert_eq!((parsed.config.config_version, parsed.config.nodes.len()), (2, 3));
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

mod alert;
mod compare;
mod corosync;
mod derived_values;
mod discarded_copy;
mod draft;
mod element;
mod error;
mod fence_devices;
mod fence_methods;
pub mod find;
mod generated;
mod layout;
mod maintenance;
mod masks;
mod nodes;
mod path;
mod replacement;
mod services;
mod spread;
mod step_names;
mod summary;
mod tolerance;
mod votes;
mod watchdog_timeout;
mod witness;

pub use alert::{NewAlert, remove_alert, set_alert};
pub use cman_config::EditableFile;
pub use compare::{Difference, differences, for_each_difference};
pub use corosync::{
    Converted, NotConverted, apply_corosync, corosync_users, from_corosync, import_corosync,
    is_same_corosync, repeat_corosync, to_corosync,
};
pub use derived_values::keep_derived_values;
pub use discarded_copy::{discard_copy, trust_both_copies};
pub use draft::{Edited, NumberedNode, raise_version};
pub use error::EditError;
pub use fence_devices::{AUTOMATIC_FENCING, NEW_JOIN_DELAY, add_fence_device, remove_fence_device};
pub use fence_methods::{
    NewGuard, NewMethod, add_fence_method, add_guard, remove_fence_methods, remove_guard,
};
pub use generated::fill_in_generated;
pub use maintenance::{begin_maintenance, end_maintenance, without_maintenance};
pub use masks::{MaskedValue, refuse_masks};
pub use nodes::{
    FenceUse, NewAddress, NewNode, add_node, add_node_ids, has_node, keep_removed_ids, remove_node,
    replace_node, set_node_address, with_node_addresses,
};
pub use replacement::{changed_settings, keep_maintenance, succeed};
pub use services::{
    NewService, add_service, change_service, drain_node, enable_service, remove_service,
};
pub use spread::{spread_failovers, spread_new_services};
pub use step_names::{keep_step_names, with_lasting_names};
pub use summary::summary;
pub use tolerance::set_tolerance;
pub use witness::{remove_witness, set_witness};
