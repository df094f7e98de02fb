//! Modules for `#[serde(with = "...")]` that encode identifiers as plain numbers.
//!
//! Zero is not a valid node id, so decoding it fails.

use cman_types::{Epoch, Incarnation, NodeId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Defines a module that encodes `$type` as `$plain`. `$from` returns `None` for an invalid value.
macro_rules! encode_as {
    ($module:ident: $type:ty => $plain:ty, to: $to:expr, from: $from:expr,) => {
        pub(crate) mod $module {
            use super::*;
            pub(crate) fn serialize<S: Serializer>(id: &$type, s: S) -> Result<S::Ok, S::Error> {
                let to: fn(&$type) -> $plain = $to;
                to(id).serialize(s)
            }
            pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<$type, D::Error> {
                let from: fn($plain) -> Option<$type> = $from;
                from(<$plain>::deserialize(d)?).ok_or_else(|| D::Error::custom("node id zero"))
            }
        }
    };
}

encode_as! {
    node: NodeId => u32,
    to: |id| id.get(),
    from: NodeId::new,
}

encode_as! {
    nodes: Vec<NodeId> => Vec<u32>,
    to: |ids| ids.iter().map(|id| id.get()).collect(),
    from: |numbers| numbers.into_iter().map(NodeId::new).collect(),
}

encode_as! {
    maybe_node: Option<NodeId> => Option<u32>,
    to: |id| id.map(NodeId::get),
    from: |number| match number {
        Some(number) => NodeId::new(number).map(Some),
        None => Some(None),
    },
}

encode_as! {
    epoch: Epoch => u64,
    to: |epoch| epoch.0,
    from: |number| Some(Epoch(number)),
}

encode_as! {
    incarnation: Incarnation => u64,
    to: |incarnation| incarnation.0,
    from: |number| Some(Incarnation(number)),
}

encode_as! {
    maybe_incarnation: Option<Incarnation> => Option<u64>,
    to: |incarnation| incarnation.map(|Incarnation(number)| number),
    from: |number| Some(number.map(Incarnation)),
}
