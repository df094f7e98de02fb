//! Runs `cman-witness`, the only program that accesses the bucket, directory or disk of the
//! witness.

use crate::{cluster::commands::start, ui::Common};
use cman_io::child::{self, Capture, Group, OutputFile, input_file};
use cman_tool_support::Failure;
use std::{ffi::OsStr, io, process::Command, time::Duration};

const NAME: &str = "cman-witness";
/// Without a limit, a mount that hangs would block the program for ever.
const TIMEOUT_S: u64 = 180;
/// Far more than the program prints on either stream.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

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
    if let Some(input) = input {
        command.stdin(input_file(input).map_err(cannot_run)?);
    }
    let errors = OutputFile::new().map_err(cannot_run)?;
    command.stderr(errors.stream().map_err(cannot_run)?);

    let capture = Capture::Output(OUTPUT_BYTES_MAX);
    let timeout = Duration::from_secs(TIMEOUT_S);
    let finished =
        child::run(&mut command, Group::Callers, capture, timeout).map_err(cannot_run)?;
    let Some(status) = finished.status else {
        return Err(Failure::of(format!("the store has not answered within {TIMEOUT_S} s")));
    };

    let errors = errors.read(OUTPUT_BYTES_MAX).map_err(cannot_run)?;
    match String::from_utf8_lossy(&errors.bytes) {
        _ if status.success() => Ok(finished.output.bytes),
        text if text.trim().is_empty() => Err(Failure::of(format!("{NAME}: {status}"))),
        text => Err(Failure::of(text)),
    }
}
