//! A simulated client like `cman run`. It requests a lock, runs a job under it, releases the lock,
//! and begins again after a pause.
//!
//! It uses all the freedom that a holder has: after it has last seen that it holds the lock, its
//! processes may run on for up to [`STOP_TIME`] (LK-03).

use cman_replicated::{LockOutcome, LockRequest, locks::Grant};
use cman_types::{
    Instant,
    lock::{LockKind, LockTerms, STOP_TIME},
};
use core::time::Duration;

use super::{Surroundings, job_name, process::Process};

/// The longest that a job runs, and the longest pause before the next request.
const TURN_MAX: Duration = Duration::from_secs(8);
/// The program has only one request at a time.
const REQUEST_ID: u64 = 1;
/// A program that is waiting for the lock gives up once in this many steps of the simulation, on
/// average.
const GIVES_UP_ONCE_IN: u64 = 2000;

#[derive(Clone, Copy, Debug)]
enum Phase {
    Idle {
        until: Instant,
    },
    /// The lock has been requested.
    Waiting,
    /// The job runs until `until`. `held_at` is when the lock was last seen to be held.
    Holding {
        grant: Grant,
        held_at: Instant,
        until: Instant,
    },
    /// The processes of the job are ending.
    Stopping,
    /// The release has been sent, but not confirmed.
    Releasing,
}

#[derive(Debug)]
pub(super) struct Job {
    /// Identifies the job and its lock.
    pub(super) index: usize,
    pub(super) process: Process,
    phase: Phase,
}

impl Job {
    pub(super) const fn new(host: usize, index: usize) -> Self {
        Self { index, process: Process::new(host, index), phase: Phase::Waiting }
    }

    /// Runs the program for one step of the simulation.
    pub(super) fn run(&mut self, around: &mut Surroundings<'_>) {
        if self.process.start(around.world.now) {
            // A restarted program knows nothing of the job that its predecessor has started. It
            // becomes idle below, as soon as it has connected to the daemon.
            self.phase = Phase::Waiting;
        }

        if self.process.runs(around.world.now) {
            self.process.notice_end(around.world);
            // If the daemon has restarted, the job must end before the program connects again.
            let is_working = matches!(self.phase, Phase::Holding { .. } | Phase::Stopping);
            if !is_working && self.process.connect(around.world) {
                self.phase = Phase::Idle { until: Instant::ZERO };
            }
            for event in core::mem::take(&mut self.process.inbox) {
                self.receive(&event.outcome, around);
            }
            self.advance(around);
        }
        self.process.flush(around.world);
    }

    fn receive(&mut self, outcome: &LockOutcome, around: &mut Surroundings<'_>) {
        let now = around.now;
        match (outcome, &mut self.phase) {
            (LockOutcome::Granted(grant), Phase::Waiting)
                if self.process.holds(around.world, grant) =>
            {
                let end = now + around.chance.pause(TURN_MAX);
                // In the worst case, a job never finishes by itself.
                let until = if around.chance.is_worst_case { Instant::FAR } else { end };
                self.phase = Phase::Holding { grant: *grant, held_at: now, until };
                around.system.jobs[self.index] = Some(now + STOP_TIME);
                around.begun.push((self.index, grant.token));
            }
            // The lock was lost again before the grant arrived.
            (LockOutcome::Granted(_), Phase::Waiting) => self.release(),
            (LockOutcome::Revoked, Phase::Holding { until, .. }) => *until = now,
            (LockOutcome::Released | LockOutcome::Busy(_) | LockOutcome::Refused(_), _) => {
                self.phase = Phase::Idle { until: now + around.chance.pause(TURN_MAX) };
            }
            _ => {}
        }
    }

    fn advance(&mut self, around: &mut Surroundings<'_>) {
        let now = around.now;
        let chance = &mut *around.chance;
        // `jobs` has the time at which the processes of the job end, or `None` once they have
        // ended.
        match (&mut self.phase, &mut around.system.jobs[self.index]) {
            (Phase::Holding { grant, held_at, until }, Some(end)) => {
                let is_held = self.process.holds(around.world, grant);
                if is_held {
                    *held_at = now;
                    *end = now + STOP_TIME;
                }
                if !is_held || *until <= now {
                    *end = *held_at + chance.at_most(STOP_TIME);
                    self.phase = Phase::Stopping;
                }
            }
            (Phase::Holding { .. } | Phase::Stopping, None) => self.release(),
            (Phase::Idle { until }, _) if *until < now => {
                let Some(terms) = job_name(self.index).map(LockTerms::new) else { return };
                // Requests vary in their priority, and some only try instead of waiting for the
                // lock.
                let rank = chance.once_in(2).into();
                let is_try = chance.once_in(8);
                let terms = LockTerms { kind: LockKind::Process, rank, is_try, ..terms };
                self.process.send(LockRequest::Acquire { id: REQUEST_ID, terms });
                self.phase = Phase::Waiting;
            }
            (Phase::Waiting, _) if chance.once_in(GIVES_UP_ONCE_IN) => self.release(),
            _ => {}
        }
    }

    fn release(&mut self) {
        self.process.send(LockRequest::Release { id: REQUEST_ID });
        self.phase = Phase::Releasing;
    }
}
