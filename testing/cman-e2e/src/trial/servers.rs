//! Runs scripts on the machines of a trial, and waits for them.

use super::{
    process::run_within,
    testbed::{Settings, Testbed},
};
use crate::poll::{self, Interval};
use anyhow::{Context, Result, bail};
use cman_lab::interrupt::Interrupt;
use std::{ops::RangeInclusive, process::Stdio, thread, time::Duration};

/// How long a command may run that does not wait for anything.
const COMMAND_MAX: Duration = Duration::from_secs(60);
/// How long a step of the set-up, a boot or a repair may take. Servers can need minutes to boot.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(600);

/// The machines of a testbed, numbered from 1.
#[derive(Clone, Copy)]
pub(super) struct Servers<'a> {
    pub(super) testbed: &'a dyn Testbed,
    /// Shows whether the user has pressed Ctrl-C.
    pub(super) interrupt: &'a Interrupt,
}

impl<'a> Servers<'a> {
    pub(super) fn settings(self) -> &'a Settings {
        self.testbed.settings()
    }

    pub(super) fn all(self) -> RangeInclusive<usize> {
        1..=self.settings().names.len()
    }

    pub(super) fn others(self, machine: usize) -> impl Iterator<Item = usize> {
        self.all().filter(move |other| *other != machine)
    }

    pub(super) fn name(self, machine: usize) -> &'a str {
        &self.settings().names[machine - 1]
    }

    /// Runs a short script, and returns its output.
    pub(super) fn run(self, machine: usize, script: &str) -> Result<String> {
        self.run_with(machine, script, Stdio::null(), COMMAND_MAX + self.settings().allowance)
    }

    /// Runs a script that may take minutes.
    pub(super) fn run_long(self, machine: usize, script: &str) -> Result<String> {
        self.run_with(machine, script, Stdio::null(), WAIT_MAX)
    }

    pub(super) fn run_with(
        self,
        machine: usize,
        script: &str,
        input: Stdio,
        limit: Duration,
    ) -> Result<String> {
        let result = self
            .testbed
            .command(machine, script)
            .and_then(|command| run_within(command, input, limit));
        result.with_context(|| format!("{}: `{}`", self.name(machine), script.trim()))
    }

    /// Does something for all machines at the same time, and returns the results in their order.
    pub(super) fn on_all<T: Send>(
        self,
        work: impl Fn(usize) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        in_parallel(&self.all().collect::<Vec<_>>(), |machine| work(*machine))
    }

    /// The id of the machine's present boot. This fails if the machine does not answer.
    pub(super) fn boot_id(self, machine: usize) -> Result<String> {
        self.run(machine, "cat /proc/sys/kernel/random/boot_id")
    }

    /// Repeats an attempt until it succeeds. After the limit, the error is that of the last
    /// attempt.
    pub(super) fn retry<T>(
        self,
        limit: Duration,
        mut attempt: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let mut last_error = None;
        // Each attempt costs the machines processor time, so slow ones are asked less often.
        let pause_max_ms = 1000 * (self.settings().allowance.as_secs() / 6).max(5);
        let found = poll::until_some(limit, Interval::growing_ms(200, pause_max_ms), || {
            self.interrupt.check()?;
            Ok(attempt().map_err(|error| last_error = Some(error)).ok())
        })?;
        match (found, last_error) {
            (Some(found), _) => Ok(found),
            (None, Some(error)) => Err(error.context(format!("gave up after {limit:?}"))),
            (None, None) => bail!("no attempt was made"),
        }
    }

    /// Waits for this time. Fails if the user interrupts the trial.
    pub(super) fn sleep(self, time: Duration) -> Result<()> {
        self.interrupt.wait(time);
        self.interrupt.check()
    }
}

/// Does some work for all items at the same time, and returns the results in their order. All of
/// the work is done, even if a part of it fails.
pub(super) fn in_parallel<I: Sync, T: Send>(
    items: &[I],
    work: impl Fn(&I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| work(item))).collect();
        let join = |thread: thread::ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|_| bail!("a thread panicked"))
        };
        threads.into_iter().map(join).collect()
    })
}
