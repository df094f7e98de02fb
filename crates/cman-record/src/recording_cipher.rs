//! A wrapper around a cipher that records the plain text of datagrams.
//!
//! A *replay* runs a node again on its recorded inputs. It has no key, so it needs each received
//! datagram as it was after decryption (*opening*). If the node's outputs are recorded too, each
//! sent datagram is recorded before its encryption (*sealing*).

use crate::{record::Record, recorder::Recorder};
use cman_crypto::{Cipher, Seal};
use cman_types::MemberId;
use std::sync::{Arc, Mutex, PoisonError};

/// A recording cipher. The node that uses it must record its other inputs in the same recorder.
#[derive(Debug)]
pub struct RecordingCipher {
    inner: Box<dyn Cipher>,
    recorder: Arc<Mutex<Recorder>>,
    /// Whether sent datagrams are recorded too.
    outputs: bool,
}

impl RecordingCipher {
    /// Wraps `inner`, which does the actual encryption.
    #[must_use]
    pub fn new(inner: Box<dyn Cipher>, recorder: Arc<Mutex<Recorder>>) -> Self {
        let outputs = recorder.lock().unwrap_or_else(PoisonError::into_inner).records_outputs();
        Self { inner, recorder, outputs }
    }
}

impl Cipher for RecordingCipher {
    fn derive(&self, key: Option<u8>, sender: &MemberId, lane: u8) -> Box<dyn Seal> {
        Box::new(RecordingSeal {
            inner: self.inner.derive(key, sender, lane),
            recorder: Arc::clone(&self.recorder),
            outputs: self.outputs,
        })
    }
}

/// Wraps the key of one sender, and records what is encrypted or decrypted with it.
#[derive(Debug)]
struct RecordingSeal {
    inner: Box<dyn Seal>,
    recorder: Arc<Mutex<Recorder>>,
    outputs: bool,
}

impl RecordingSeal {
    /// A cipher has no clock, so the record gets the time of the previous one.
    fn record(&self, record: &Record<'_>) {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner).record_on(record);
    }
}

impl Seal for RecordingSeal {
    fn seal(&self, counter: u64, clear: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        self.inner.seal(counter, clear, plain, out);
        if self.outputs {
            self.record(&Record::Sealed { clear, plain });
        }
    }

    fn open<'a>(&self, counter: u64, clear: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let plain = self.inner.open(counter, clear, sealed);
        self.record(&Record::Opened(plain));
        plain
    }
}
