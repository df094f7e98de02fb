//! What the results of all commands have in common under `--json`.
//!
//! The names and types of their fields are a stable interface, documented in cman-json(7). New
//! fields may be added.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// The value of the field `schema`, which is the version of the format. It changes only if a field
/// is removed or changes its type.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Schema;

impl Serialize for Schema {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(1)
    }
}

/// Converts the result of a command to JSON.
pub(crate) fn value(result: impl Serialize) -> Value {
    // Serializing can fail only for paths, and for maps whose keys are not strings. Results contain
    // neither.
    serde_json::to_value(result).unwrap_or_default()
}
