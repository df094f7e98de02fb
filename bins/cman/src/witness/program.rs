//! Runs `cman-witness`, the only program that accesses the bucket, directory or disk of the
//! witness.

use crate::{
    cluster::commands::start,
    ui::{Common, deadline::Deadline},
};
use cman_tool_support::Failure;
use std::{
    ffi::OsStr,
    io::{self, Write},
    process::{Command, Stdio},
    time::Duration,
};

const NAME: &str = "cman-witness";
/// Without a limit, a mount that hangs would block the program for ever.
const TIMEOUT_S: u64 = 180;
const EXIT_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the program, and returns its standard output. Without `input`, the program inherits
/// standard input, from which the operator may be passing the credentials.
pub(super) fn run(
    common: &Common,
    arguments: &[&OsStr],
    input: Option<&[u8]>,
) -> Result<Vec<u8>, Failure> {
    let cannot_run = |error: io::Error| {
        Failure::new(format!("Cannot run {NAME}: {error}."), "It is part of the cman package.")
    };

    let mut command = Command::new(start::beside_this_tool(NAME));
    command.arg("--run-dir").arg(&common.run_dir).args(arguments);
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::inherit() });
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(cannot_run)?;
    let deadline = Deadline::in_seconds(TIMEOUT_S);
    if let Some((mut stdin, input)) = child.stdin.take().zip(input) {
        stdin.write_all(input).map_err(cannot_run)?;
    }

    // The output fits into the buffer of a pipe, so it need not be read while the program runs.
    let exit = deadline.poll(EXIT_INTERVAL, || child.try_wait(), Option::is_some);
    if exit.map_err(cannot_run)?.is_none() {
        let _has_ended = child.kill();
        return Err(Failure::of(format!("the store has not answered within {TIMEOUT_S} s")));
    }

    let output = child.wait_with_output().map_err(cannot_run)?;
    match String::from_utf8_lossy(&output.stderr) {
        _ if output.status.success() => Ok(output.stdout),
        text if text.trim().is_empty() => Err(Failure::of(format!("{NAME}: {}", output.status))),
        text => Err(Failure::of(text)),
    }
}
