//! Runs `cman-witness`.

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
/// A mount that hangs would keep the program for ever.
const TIMEOUT_S: u64 = 180;
const EXIT_INTERVAL: Duration = Duration::from_millis(20);

/// Returns its standard output. Without `input` it inherits standard input, which may be the file
/// of credentials.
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
    let output = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let (mut child, deadline) = (output.map_err(cannot_run)?, Deadline::in_seconds(TIMEOUT_S));
    if let Some((mut stdin, input)) = child.stdin.take().zip(input) {
        stdin.write_all(input).map_err(cannot_run)?;
    }
    // Its output is shorter than a pipe, so it does not wait for a reader.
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
