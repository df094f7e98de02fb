//! Encodes and decodes the body of a message, which is its fields in order, each in `postcard`
//! format.
//!
//! The variant of a message is not part of the body. It is identified by the *kind*, a fixed number
//! in the header of the frame. That is why the message enums do not derive their encoding from
//! `serde`. They are declared with [`messages!`] instead, and structs whose fields lack `serde`
//! support with [`fields!`].

use crate::{
    classic::{BarrierChange, DeviceStatus, FenceStatus, OpenFencing},
    corosync::{KeyChange, KeyEntry, KeyValue, Ring},
    error::ErrorReply,
    event::{
        ConfigEvent, FencingEvent, JobEvent, LinkEvent, NearMissEvent, NodeEvent, PortEvent,
        QuorumEvent, ShutdownEvent, ViewEvent,
    },
    fencing::{FenceForecast, FencingStatus, GuardState, GuardWait},
    locks::{Hindrance, LockChange},
    network_paths::NetworkPathsReply,
    nodes::NodesReply,
    reply::{FileChunk, LogsChunk, MemberEvents, VersionReply},
    services::{InterruptionEvent, ServiceEvent},
    status::StatusReply,
    witness::{WitnessQuestion, WitnessRing},
};
use bytes::Bytes;
use cman_types::{BarrierName, GroupName, NodeId, Process};
use postcard::{Error, Result};
use serde::Deserialize;

/// The error for a value that no sender writes.
pub(crate) const INVALID: Error = Error::SerdeDeCustom;

/// A value in a body.
pub(crate) trait Field: Sized {
    /// Appends the value to `to`, and returns that buffer.
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>>;

    /// Takes the value from the front.
    fn read(body: &mut &[u8]) -> Result<Self>;
}

/// The messages of one enum. The number of the kind selects the variant.
pub(crate) trait Messages: Sized {
    /// The kinds of all variants, except for those that contain another such enum.
    const KINDS: &'static [u16];

    fn kind(&self) -> u16;

    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>>;

    /// Takes a message from the front of its body; `None` if the kind belongs to another enum.
    fn read(kind: u16, body: &mut &[u8]) -> Result<Option<Self>>;
}

/// Declares an enum of messages, implements [`Messages`] for it, and defines constants for the
/// kinds.
///
/// ```text
/// pub enum Request {
///     Kill { node: NodeId, } = 0x0021 => KILL,
/// } within {
///     Classic(ClassicRequest),
/// } elsewhere {
///     GroupSend { .. } = 0x0032 => GROUP_SEND,
/// } kinds in kinds
/// ```
///
/// - Each variant lists its fields in the order of the body, then the number of its kind, and
///   optionally the name of a constant for that number.
/// - `within` lists variants that wrap another such enum, which has its own kinds.
/// - `elsewhere` declares a variant whose body is encoded by hand, in [`crate::group`].
/// - `kinds in` names the module for the constants, which [`crate::kind`] re-exports.
macro_rules! messages {
    (
        $(#[$attribute:meta])*
        pub enum $type:ident {$(
            $(#[$doc:meta])*
            $variant:ident
            $(($item:ident: $item_type:ty))?
            $({ $($(#[$field_doc:meta])* $field:ident: $field_type:ty,)+ })?
            = $kind:expr $(=> $name:ident)?,
        )+}
        $(within { $($(#[$inner_doc:meta])* $inner:ident($inner_type:ty),)+ })?
        $(elsewhere {
            $(#[$other_doc:meta])*
            $other:ident $other_fields:tt = $other_kind:expr => $other_name:ident,
        })?
        kinds in $kinds:ident
    ) => {
        $(#[$attribute])*
        pub enum $type {
            $($($(#[$inner_doc])* $inner($inner_type),)+)?
            $(
                $(#[$doc])*
                $variant $(($item_type))? $({ $($(#[$field_doc])* $field: $field_type,)+ })?,
            )+
            $($(#[$other_doc])* $other $other_fields,)?
        }

        #[allow(missing_docs, reason = "each kind has the name of its message")]
        pub(crate) mod $kinds {
            $($(pub const $name: u16 = $kind;)?)+
            $(pub const $other_name: u16 = $other_kind;)?
        }

        impl $crate::body::Messages for $type {
            const KINDS: &'static [u16] = &[$($kind),+];

            fn kind(&self) -> u16 {
                match self {
                    $(Self::$variant { .. } => $kind,)+
                    $($(Self::$inner(inner) => inner.kind(),)+)?
                    $(Self::$other { .. } => $other_kind,)?
                }
            }

            fn write(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
                match self {
                    $(Self::$variant $(($item))? $({ $($field),+ })? => {
                        $(let to = $crate::body::Field::write($item, to)?;)?
                        $($(let to = $crate::body::Field::write($field, to)?;)+)?
                        Ok(to)
                    })+
                    $($(Self::$inner(inner) => inner.write(to),)+)?
                    $(Self::$other { .. } => Ok(to),)?
                }
            }

            fn read(kind: u16, body: &mut &[u8]) -> postcard::Result<Option<Self>> {
                $(if kind == $kind {
                    $(let $item = $crate::body::Field::read(body)?;)?
                    $($(let $field = $crate::body::Field::read(body)?;)+)?
                    return Ok(Some(Self::$variant $(($item))? $({ $($field),+ })?));
                })+
                $($(if let Some(inner) = $crate::body::Messages::read(kind, body)? {
                    return Ok(Some(Self::$inner(inner)));
                })+)?
                Ok(None)
            }
        }
    };
}
pub(crate) use messages;

/// Implements [`Field`] for a struct, by encoding the listed fields in that order.
macro_rules! fields {
    ($type:ident { $($field:ident),+ }) => {
        impl $crate::body::Field for $type {
            fn write(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
                $(let to = self.$field.write(to)?;)+
                Ok(to)
            }

            fn read(body: &mut &[u8]) -> postcard::Result<Self> {
                Ok(Self { $($field: $crate::body::Field::read(body)?),+ })
            }
        }
    };
}
pub(crate) use fields;

fn take<'a, T: Deserialize<'a>>(body: &mut &'a [u8]) -> Result<T> {
    let (value, rest) = postcard::take_from_bytes(body)?;
    *body = rest;
    Ok(value)
}

/// Implements [`Field`] for types that have `serde` support.
macro_rules! serialized {
    ($($type:ident)+) => {$(
        impl Field for $type {
            fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
                postcard::to_extend(self, to)
            }

            fn read(body: &mut &[u8]) -> Result<Self> {
                take(body)
            }
        }
    )+};
}

serialized! {
    bool i8 u8 u32 u64 String
    BarrierChange DeviceStatus FenceStatus FencingStatus GuardState GuardWait OpenFencing
    KeyChange KeyEntry KeyValue Ring
    LockChange ServiceEvent JobEvent InterruptionEvent NearMissEvent
    WitnessQuestion WitnessRing
    FenceForecast
    ConfigEvent FencingEvent LinkEvent NodeEvent PortEvent QuorumEvent ShutdownEvent ViewEvent
    ErrorReply FileChunk LogsChunk MemberEvents NetworkPathsReply NodesReply
    StatusReply VersionReply
}

/// Implements [`Field`] for options of such types. It cannot be generic, because `Option<NodeId>`
/// has its own, shorter encoding.
macro_rules! optional {
    ($($type:ident)+) => {$(
        impl Field for Option<$type> {
            fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
                postcard::to_extend(self, to)
            }

            fn read(body: &mut &[u8]) -> Result<Self> {
                take(body)
            }
        }
    )+};
}

optional!(u64 Hindrance);

impl<T: Field> Field for Box<T> {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        T::write(self, to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        T::read(body).map(Self::new)
    }
}

impl Field for Bytes {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        postcard::to_extend(self.as_ref(), to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        take(body).map(Self::copy_from_slice)
    }
}

impl Field for GroupName {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        postcard::to_extend(self.as_bytes(), to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Self::new(take(body)?).map_err(|_| INVALID)
    }
}

impl Field for BarrierName {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        postcard::to_extend(self.as_bytes(), to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Self::new(take(body)?).map_err(|_| INVALID)
    }
}

impl Field for NodeId {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        self.get().write(to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Self::new(take(body)?).ok_or(INVALID)
    }
}

/// Zero stands for "none".
impl Field for Option<NodeId> {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        self.map_or(0, NodeId::get).write(to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        take(body).map(NodeId::new)
    }
}

fields!(Process { node, pid });

impl<A: Field, B: Field> Field for (A, B) {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        self.1.write(self.0.write(to)?)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Ok((A::read(body)?, B::read(body)?))
    }
}

impl<T: Field> Field for Vec<T> {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        let to = postcard::to_extend(&self.len(), to)?;
        self.iter().try_fold(to, |to, item| item.write(to))
    }

    /// Memory grows with the items that are there, not with the number that the sender claims.
    fn read(body: &mut &[u8]) -> Result<Self> {
        let count: usize = take(body)?;
        (0..count).map(|_| T::read(body)).collect()
    }
}
