//! Reads and changes the key map of the daemon.

use crate::{connection::Connection, error::Result};
use cman_client::ipc::{
    CorosyncRequest, Reply, Request,
    corosync::{KeyEntry, KeyValue},
};

/// Types of values: `CMAP_VALUETYPE_UINT8` and so on.
pub(crate) const UINT8: u8 = 2;
pub(crate) const UINT64: u8 = 8;
pub(crate) const TEXT: u8 = 11;
pub(crate) const BINARY: u8 = 12;

impl Connection {
    /// The value of a key; `None` if there is no such key.
    pub(crate) fn key(&self, key: impl Into<String>) -> Result<Option<KeyValue>> {
        match self.find(Request::Corosync(CorosyncRequest::KeyGet { key: key.into() }))? {
            Some(Reply::Key(value)) => Ok(Some(value)),
            Some(_) => Err(self.protocol_error()),
            None => Ok(None),
        }
    }

    /// The first key after `after` that begins with `prefix`.
    pub(crate) fn next_key(&self, prefix: String, after: String) -> Result<Option<KeyEntry>> {
        match self.find(Request::Corosync(CorosyncRequest::KeyNext { prefix, after }))? {
            Some(Reply::KeyEntry(entry)) => Ok(Some(entry)),
            Some(_) => Err(self.protocol_error()),
            None => Ok(None),
        }
    }

    pub(crate) fn set_key(&self, key: impl Into<String>, kind: u8, bytes: &[u8]) -> Result<()> {
        let value = KeyValue { kind, bytes: bytes.to_vec() };
        self.execute(Request::Corosync(CorosyncRequest::KeySet { key: key.into(), value }))
    }

    pub(crate) fn delete_key(&self, key: impl Into<String>) -> Result<()> {
        self.execute(Request::Corosync(CorosyncRequest::KeyDelete { key: key.into() }))
    }
}
