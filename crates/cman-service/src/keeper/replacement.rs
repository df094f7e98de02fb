//! Ends a service that has been *replaced*: it is still running here, although the other nodes have
//! counted this node as fenced, and may have started the service elsewhere (KP-47).
//!
//! This happens when a virtual machine resumes after a pause. Another node may have mounted the
//! disk by then, and every further write of this node damages the data. An orderly stop is the
//! worst thing to do: it flushes all that is in memory, and marks the data as cleanly closed, so
//! that the damage can go unnoticed.
//!
//! So the *keeper*, the program that runs the services, kills the processes, and unmounts nothing.
//! The program that feeds the watchdog learns of the fencing too, and lets it reset the machine.
//! Only if there is no working watchdog does the keeper finish the stop, because nothing else would
//! end the mounts.

use super::{Action, Service, phase::Phase, request::RequestState};
use cman_types::Instant;

const REASON: &str = "it is still running, although this node has been counted as fenced";

/// What follows the kill of a service that has been replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Replacement {
    AwaitsReset,
    FinishesStop,
}

impl Service {
    pub(super) fn on_replaced(&mut self, now: Instant, is_reset_expected: bool) {
        // This concerns only a service with fencing whose units may still be running here.
        if !self.is_responsible() || !self.work.fencing {
            return;
        }
        let replacement =
            if is_reset_expected { Replacement::AwaitsReset } else { Replacement::FinishesStop };
        // The caller keeps repeating this input, and only a change needs a reaction.
        if self.replacement.replace(replacement) == Some(replacement) {
            return;
        }

        // If a stop has begun already, systemd would unmount as soon as the processes are gone.
        // `HoldSteps(true)` makes such an unmount fail.
        self.actions.push(Action::HoldSteps(is_reset_expected));

        // By this machine's clock, the lock may still seem valid.
        if self.holds_lock() {
            self.request = RequestState::Lost;
        }
        if self.is_active() {
            self.begin_stop(now, REASON.into());
        }

        let consequence = match replacement {
            Replacement::AwaitsReset => "it is killed, and left to the watchdog",
            Replacement::FinishesStop => "it is killed, and no watchdog resets this machine",
        };
        self.log(format!("another node may be running it, so {consequence}"));
        if let Phase::Stopping(stop) = &mut self.phase {
            stop.kill_now(now, consequence);
        }
    }

    /// Whether the service has been killed, and only the reset of the machine will end its mounts.
    pub(super) fn is_left_to_watchdog(&self) -> bool {
        self.replacement == Some(Replacement::AwaitsReset)
    }

    /// Allows unmounts again for the next run, once nothing is left of the service.
    pub(super) fn end_replacement(&mut self) {
        if self.replacement.take() == Some(Replacement::AwaitsReset) {
            self.actions.push(Action::HoldSteps(false));
        }
    }
}
