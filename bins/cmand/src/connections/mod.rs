//! Client connections and their protocols. The requests are handled in [`crate::handlers`].

pub(crate) mod connection;
pub(crate) mod handshake;
pub(crate) mod legacy_connection;
mod read_pace;
mod request_reader;
