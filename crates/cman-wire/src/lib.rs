//! The wire format of cman: datagrams and frames, without their meaning.
//!
//! | module | what |
//! |---|---|
//! | [`header`] | the clear header of a datagram |
//! | [`frame`] | the messages between nodes |
//! | [`codec`] | encodes and decodes frames |
//! | [`parts`] | splits long frames, packs short ones together |
//! | [`field`] | how values look as bytes: each type declares its fields once |
//! | [`tagged`] | values with tags and lengths, for messages that grow |
//!
//! The layout is described in `docs/spec/wire.md`. Whatever bytes arrive, decoding neither
//! panics nor allocates more than a small multiple of what was received.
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

pub use codec::{DATA_HEAD, Decoded, Decoder, WIRE_VERSION, WIRE_VERSIONS};
pub use data_probe::FULL_SIZE;
pub use error::WireError;
pub use field::Field;
pub use frame::Frame;
pub use frame_limits::FRAME_BODY_MAX;
pub use header::{HEADER_SIZE, HEADER_VERSION, Header, name_hash};
pub use part::Part;
pub use parts::{Assembly, Packer};
pub use reader::Reader;
