//! Recordings: every input of a node and, if requested, every output, so that a run can be repeated
//! and compared. The daemon writes them, the simulator replays them.
//!
//! | module | content |
//! |---|---|
//! | [`record`] | one record, and how it looks as bytes |
//! | [`recorder`] | keeps the newest records, and passes all of them to a file |
//! | [`recording_cipher`] | a cipher that records what it opens and seals |
//! | [`reader`] | reads a recording, chunk by chunk, and checks it |
//! | [`censor`] | removes confidential messages from a recording |
//!
//! # What is recorded
//! [`cman_node::Node`] is deterministic: the same inputs lead to the same outputs. Sockets, clock
//! and cryptography are outside of it. A received datagram is recorded as its clear header and the
//! opened content, a sent one as its clear header and the content before sealing. So a replay needs
//! no key, and a recording contains none. It does contain all messages in readable form.
//!
//! # Format
//! `CMANREC` and the digit of the format, then records without gaps. Each begins with a head: the
//! time that the node received last (8 bytes, nanoseconds since boot), and the length of the record
//! (4). The records have the order of the inputs and outputs. [`Record`] declares their fields,
//! which look as in the frames between nodes (`docs/spec/wire.md`). Each chunk of records ends with
//! a check of its bytes.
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

/// The first bytes of a recording, before the digit of its format.
pub const MAGIC: &[u8; 7] = b"CMANREC";

/// The format that is written and read here.
pub const FORMAT: u8 = b'9';
