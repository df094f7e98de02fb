//! What the results in JSON have in common. Names and types of their fields are documented in
//! cman-json(7) and stay; new fields may be added.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// The field `schema`. Its number changes only if a field is removed or changes its type.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Schema;

impl Serialize for Schema {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(1)
    }
}

/// The JSON of a result.
pub(crate) fn value(result: impl Serialize) -> Value {
    // Only paths, and maps whose keys are no text, can fail. Results contain neither.
    serde_json::to_value(result).unwrap_or_default()
}
