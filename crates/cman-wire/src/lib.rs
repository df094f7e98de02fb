//! Encodes and decodes what cman nodes send to each other. The protocols themselves, and the
//! encryption, are in other crates.
//!
//! A UDP datagram consists of an unencrypted header and one or more *frames*, each of which is one
//! message of a protocol. A frame that is too long for a datagram is split into *parts*.
//!
//! | module | contents |
//! |---|---|
//! | [`header`] | the header of a datagram |
//! | [`frame`] | the types of the frames |
//! | [`codec`] | encoding and decoding of frames |
//! | [`parts`] | packing frames into datagrams, and reassembling long ones |
//! | [`field`] | the encoding of single values, and the macros that declare the layout of a type |
//! | [`tagged`] | an encoding for messages to which later releases may add values |
//!
//! `docs/spec/wire.md` specifies the format. Whatever bytes arrive, decoding does not panic, and
//! does not allocate more than a small multiple of what was received.
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

mod body;
pub mod codec;
mod data_probe;
pub mod error;
pub mod field;
pub mod frame;
mod frame_limits;
pub mod header;
mod lock_values;
mod order_records;
mod part;
pub mod parts;
pub mod reader;
mod reasons;
mod recorded;
pub mod tagged;
#[cfg(test)]
mod tests;
mod values;

pub use codec::{DATA_HEAD, Decoded, Decoder, WIRE_VERSION};
pub use data_probe::FULL_SIZE;
pub use error::WireError;
pub use field::Field;
pub use frame::Frame;
pub use frame_limits::FRAME_BODY_MAX;
pub use header::{HEADER_SIZE, HEADER_VERSION, Header, name_hash};
pub use part::Part;
pub use parts::{Assembly, Packer};
pub use reader::Reader;
