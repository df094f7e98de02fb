//! Records what a node does, so that a problem in a real cluster can be repeated in the simulator.
//!
//! A recording has every input of the node and, on request, every output. The daemon writes it. The
//! simulator feeds the inputs to the same code again, and compares the outputs.
//!
//! | module | content |
//! |---|---|
//! | [`record`] | one record, and how it looks as bytes |
//! | [`recorder`] | keeps the newest records, and passes all of them to a file |
//! | [`recording_cipher`] | a cipher that records what it decrypts and encrypts |
//! | [`reader`] | reads a recording, chunk by chunk, and checks it |
//! | [`censor`] | removes confidential messages from a recording |
//!
//! # What is recorded
//! [`cman_node::Node`] is deterministic: the same inputs lead to the same outputs. Sockets, clock
//! and cryptography are outside of it. A received datagram is recorded as its header and its
//! decrypted content, and a sent one before it is encrypted. So a replay needs no key, and a
//! recording contains none. It does contain all messages in readable form.
//!
//! # Format
//! A recording begins with `CMANREC` and one digit for the version of the format. The records
//! follow in the order in which things happened. Each has a head with the time (8 bytes, in
//! nanoseconds since boot) and its length (4 bytes). Its fields are encoded like those of the
//! frames between nodes (`docs/spec/wire.md`).
//!
//! Records are grouped into *chunks*. The last record of each chunk is a checksum of the others.
#![forbid(unsafe_code)]

pub mod censor;
pub mod reader;
pub mod record;
pub mod recorder;
pub mod recording_cipher;

pub use reader::{Entry, ReadError, Reader};
pub use record::{Record, RecordingHeader};
pub use recorder::{Chunk, Recorder};
pub use recording_cipher::RecordingCipher;

/// The first bytes of a recording, before the character that names its format.
pub const MAGIC: &[u8; 7] = b"CMANREC";

/// The format that is written and read here.
pub const FORMAT: u8 = b'A';
