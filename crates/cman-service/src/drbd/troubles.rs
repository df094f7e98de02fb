//! The signs of trouble in DRBD's state that the state of a copy does not show (DR-09).

use super::{ResourceState, state::Suspension};

/// The handler needs a moment to start, and the count of differences a moment to be cleared.
const READINGS_MIN: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trouble {
    HandlerSilent,
    SuspendedByOperator,
    ResyncPaused,
    Differences,
}

/// The present trouble, with the number of readings in a row that have shown it.
#[derive(Debug, Default)]
pub(super) struct Troubles(Option<(Trouble, u32)>);

impl Troubles {
    /// `has_call` is whether the handler is waiting for the keeper's answer.
    pub(super) fn on_reading(&mut self, state: Option<&ResourceState>, has_call: bool) {
        let found = state.and_then(|state| match state.suspension {
            Some(Suspension::AwaitsHandler) if !has_call => Some(Trouble::HandlerSilent),
            Some(Suspension::ByOperator) => Some(Trouble::SuspendedByOperator),
            _ if state.is_resync_paused => Some(Trouble::ResyncPaused),
            _ => state.has_differences.then_some(Trouble::Differences),
        });
        self.0 = found.map(|trouble| match self.0 {
            Some((last, readings)) if last == trouble => (trouble, readings.saturating_add(1)),
            _ => (trouble, 1),
        });
    }

    pub(super) fn warning(&self, resource: &str) -> Option<String> {
        let (trouble, _) = self.0.filter(|(_, readings)| *readings >= READINGS_MIN)?;
        Some(match trouble {
            Trouble::HandlerSilent => format!(
                "DRBD has frozen all writes, but its fence-peer handler is not asking cman; repair \
                 the handler, and run `drbdadm disconnect {resource}; drbdadm connect {resource}`"
            ),
            Trouble::SuspendedByOperator => {
                "all writes wait, because somebody has run `drbdadm suspend-io`".to_owned()
            }
            Trouble::ResyncPaused => {
                format!("the resynchronization is paused; see `drbdadm status {resource}`")
            }
            Trouble::Differences => format!(
                "`drbdadm verify` has found that the two copies differ; to overwrite the \
                 standby's blocks with the primary's, run `drbdadm disconnect {resource}`"
            ),
        })
    }
}
