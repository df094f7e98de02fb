//! Reads and changes the daemon's *key map*, its equivalent of the keys and values in corosync's
//! `cmap`.

use crate::{connection::Connection, error::Result};
use cman_client::ipc::{
    CorosyncRequest, Reply, Request,
    corosync::{KeyEntry, KeyValue},
};

// The types of values: `CMAP_VALUETYPE_INT8` and so on.
pub(crate) const INT8: u8 = 1;
pub(crate) const UINT8: u8 = 2;
pub(crate) const INT16: u8 = 3;
pub(crate) const UINT16: u8 = 4;
pub(crate) const INT32: u8 = 5;
pub(crate) const UINT32: u8 = 6;
pub(crate) const INT64: u8 = 7;
pub(crate) const UINT64: u8 = 8;
pub(crate) const FLOAT: u8 = 9;
pub(crate) const DOUBLE: u8 = 10;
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
