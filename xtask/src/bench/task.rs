//! Runs the client programs of a benchmark, and collects the JSON report that each prints at its
//! end. All waits have a timeout, and end on Ctrl-C.

use crate::interrupt::Interrupt;
use anyhow::{Context, Result, ensure};
use cman_lab::poll::{self, Interval};
use serde_json::Value;
use std::{
    io::Read,
    process::{Child, Command, Stdio},
    time::Duration,
};

const POLL_INTERVAL: Interval = Interval::fixed_ms(5);

/// A program that runs and prints one JSON object at its end. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Task {
    name: String,
    process: Child,
}

impl Task {
    /// Starts the program. `name` identifies it in error messages.
    pub(crate) fn start(name: impl Into<String>, command: &mut Command) -> Result<Self> {
        let name = name.into();
        let process = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        Ok(Self { name, process })
    }

    /// Returns the report if the program has ended. The output can be read that late because it is
    /// much smaller than the buffer of a pipe.
    fn try_report(&mut self) -> Result<Option<Value>> {
        let Some(status) = self.process.try_wait()? else { return Ok(None) };
        let mut printed = String::new();
        let mut errors = String::new();
        if let (Some(stdout), Some(stderr)) = (&mut self.process.stdout, &mut self.process.stderr) {
            stdout.read_to_string(&mut printed)?;
            stderr.read_to_string(&mut errors)?;
        }

        let name = &self.name;
        ensure!(status.success(), "{name}: {status}: {}", errors.trim());
        let value = serde_json::from_str(&printed);
        value.map(Some).with_context(|| format!("{name} printed something else: {printed}"))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Polls until `condition` returns a value. `what` names that value in the error after a timeout.
pub(crate) fn wait<T>(
    what: &str,
    timeout: Duration,
    interrupt: &Interrupt,
    mut condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let found = poll::until_some(timeout, POLL_INTERVAL, || {
        // Check this first: Ctrl-C also ends the child processes, which would look like their
        // failure.
        interrupt.check()?;
        condition()
    })?;
    found.with_context(|| format!("no {what} within {} s", timeout.as_secs()))
}

/// Waits for all these programs, and returns their reports. Fails as soon as one of them fails.
pub(crate) fn gather(
    mut tasks: Vec<Task>,
    timeout: Duration,
    interrupt: &Interrupt,
) -> Result<Vec<Value>> {
    let mut printed = vec![None; tasks.len()];
    wait("end of the load", timeout, interrupt, || {
        for (task, printed) in tasks.iter_mut().zip(&mut printed) {
            if printed.is_none() {
                *printed = task.try_report()?;
            }
        }
        Ok(printed.iter().cloned().collect())
    })
}
