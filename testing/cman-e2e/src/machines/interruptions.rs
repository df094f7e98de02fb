//! Briefly interrupts the servers of a highly available PostgreSQL, which the cluster should
//! tolerate.
//!
//! A client keeps a database session open meanwhile. If the session is lost, or a fence agent is
//! run, the cluster manager has overreacted.

use super::{Machines, database::Database};
use anyhow::{Context, Result, ensure};
use rustix::process::{Signal, kill_process};
use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

/// If cman or Pacemaker reacts to an interruption, it has begun to do so this long after its end.
pub const AFTERMATH: Duration = Duration::from_secs(3);

/// What is interrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    /// All servers lose their carrier, as when their switch restarts.
    Switch,
    /// The server of the database loses its carrier.
    Port,
    /// All processes of that server are stopped, while its clock keeps running.
    Pause,
}

impl Interruption {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Switch, Self::Port, Self::Pause];
}

impl Machines {
    /// Stops all processes of a machine, or lets them continue. Its clock keeps running.
    pub fn set_paused(&self, machine: usize, is_paused: bool) -> Result<()> {
        let signal = if is_paused { Signal::STOP } else { Signal::CONT };
        for process in self.lab.processes(machine)? {
            let _has_ended = kill_process(process, signal);
        }
        Ok(())
    }
}

impl Database {
    /// Causes an interruption. The inner error says what harm it has done by the end of the
    /// `aftermath`. The outer error means that the test could not be carried out.
    pub fn interrupt(
        &self,
        kind: Interruption,
        length: Duration,
        aftermath: Duration,
    ) -> Result<Result<()>> {
        let lab = &self.machines.lab;
        let holder = self.holder()?;
        let mut session = self.open_session()?;
        let attempts = || fs::read(self.machines.shared().join("fence-attempts")).ok();
        let attempts_before = attempts();

        let set_working = |works: bool| match kind {
            Interruption::Switch => {
                self.servers().iter().try_for_each(|&server| lab.plug(server, works))
            }
            Interruption::Port => lab.plug(holder, works),
            Interruption::Pause => self.machines.set_paused(holder, !works),
        };

        // The time counts from before the interruption. Undoing it takes about as long as causing
        // it, so each server is then down for the whole `length`.
        let end = Instant::now() + length;
        set_working(false)?;
        sleep(end.saturating_duration_since(Instant::now()));
        set_working(true)?;
        sleep(aftermath);

        Ok(session.check().context("the session is lost").and_then(|()| {
            ensure!(attempts() == attempts_before, "a fence agent was run");
            Ok(())
        }))
    }
}
