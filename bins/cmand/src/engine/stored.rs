//! What the engine gives to the disk thread.

use bytes::Bytes;
use cman_io::state_file::StoredState;

/// The newest of each thing that the node has wanted on the disk, with the number of the request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stored {
    pub(crate) memory: Option<(u64, Bytes)>,
    pub(crate) state: Option<(u64, StoredState)>,
}

impl Stored {
    pub(crate) fn set_state(&mut self, state: StoredState) {
        self.state = Some((self.state.as_ref().map_or(0, |(number, _)| number + 1), state));
    }
}
