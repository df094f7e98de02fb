//! Translates the API of `libcman`, the C library of the original cman, into the messages of this
//! daemon ([`cman_ipc`]). This API is called the *classic interface*.
//!
//! Programs use it either through our replacement of that library, or through a copy of the
//! original one (the *old library*), which has its own protocol and sockets. Each call must mean
//! the same in both cases, so both use this crate. It does no I/O.
//!
//! | module | content |
//! |---|---|
//! | [`calls`] | the functions of the library with their arguments, as requests |
//! | [`cluster`], [`nodes`], [`notice`] | replies and events, as C structures |
//! | [`errno`] | the daemon's errors as error numbers |
//! | [`constants`], [`address`] | flags and structures |
//! | [`translator`] | one client of the original library |
//! | [`frame`] | its protocol: `docs/spec/classic.md` |
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

pub mod address;
mod c_struct;
pub mod calls;
pub mod cluster;
mod command;
pub mod constants;
pub mod errno;
pub mod frame;
pub mod nodes;
pub mod notice;
mod opcode;
#[cfg(test)]
mod tests;
pub mod translator;

pub use calls::ClassicCall;
pub use errno::{CallKind, Errno};
pub use frame::ProtocolError;
pub use translator::{LegacyTranslator, Output, SocketKind};
