//! Warns about states of DRBD that need an operator, such as frozen writes (DR-09). DRBD
//! keeps a copy of a disk on each of two nodes. These states need a warning of their own, because
//! the usual report on a copy does not show them.
//!
//! The keeper, the program that runs the services of a node, reads the state of each resource once
//! a second. When DRBD loses its peer, it freezes all writes and calls its *fence-peer handler*,
//! which asks the keeper whether to go on.

use super::{ResourceState, state::Suspension};

/// An anomaly causes a warning only after this many readings in a row. It is normal for a moment,
/// while the handler is starting, or before DRBD has cleared its count of differing blocks.
const READINGS_MIN: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Anomaly {
    /// DRBD is waiting for its handler, but no handler is asking the keeper.
    HandlerSilent,
    SuspendedByOperator,
    ResyncPaused,
    /// `drbdadm verify` has found blocks that differ between the two copies.
    Differences,
}

#[derive(Debug, Default)]
pub(super) struct Anomalies {
    /// What the latest reading has shown.
    latest: Option<Anomaly>,
    /// How many readings in a row have shown the same.
    readings: u32,
}

impl Anomalies {
    /// `state` is `None` if the resource is down, or could not be read. `has_call` tells whether
    /// the handler is waiting for the keeper's answer.
    pub(super) fn on_reading(&mut self, state: Option<&ResourceState>, has_call: bool) {
        let found = state.and_then(|state| match state.suspension {
            Some(Suspension::AwaitsHandler) if !has_call => Some(Anomaly::HandlerSilent),
            Some(Suspension::ByOperator) => Some(Anomaly::SuspendedByOperator),
            _ if state.is_resync_paused => Some(Anomaly::ResyncPaused),
            _ if state.has_differences => Some(Anomaly::Differences),
            _ => None,
        });
        self.readings = if found == self.latest { self.readings.saturating_add(1) } else { 1 };
        self.latest = found;
    }

    pub(super) fn warning(&self, resource: &str) -> Option<String> {
        if self.readings < READINGS_MIN {
            return None;
        }
        Some(match self.latest? {
            Anomaly::HandlerSilent => format!(
                "DRBD has frozen all writes, but its fence-peer handler is not asking cman; repair \
                 the handler, and run `drbdadm disconnect {resource}; drbdadm connect {resource}`"
            ),
            Anomaly::SuspendedByOperator => {
                "all writes wait, because somebody has run `drbdadm suspend-io`".to_owned()
            }
            Anomaly::ResyncPaused => {
                format!("the resynchronization is paused; see `drbdadm status {resource}`")
            }
            Anomaly::Differences => format!(
                "`drbdadm verify` has found that the two copies differ; to overwrite the \
                 standby's blocks with the primary's, run `drbdadm disconnect {resource}`"
            ),
        })
    }
}
