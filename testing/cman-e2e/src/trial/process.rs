//! Runs a program with a time limit. A command on a machine that has just lost its power would
//! otherwise never return.

use crate::poll::{self, Interval};
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process_group};
use std::{
    fs::File,
    io::{Read, Seek},
    os::unix::process::CommandExt,
    process::{Command, Stdio},
    time::Duration,
};

/// Returns the standard output of the program. The error of a failure has all that it has printed.
pub(super) fn run_within(mut command: Command, input: Stdio, limit: Duration) -> Result<String> {
    // The output goes to files, because a child that outlives the program would keep a pipe open.
    let output = tempfile::tempfile()?;
    let errors = tempfile::tempfile()?;
    command.stdin(input).stdout(output.try_clone()?).stderr(errors.try_clone()?);

    // In a process group of its own, a repair is not ended by a second Ctrl-C.
    let program = command.get_program().display().to_string();
    let mut child =
        command.process_group(0).spawn().with_context(|| format!("cannot run {program}"))?;
    let status = poll::until_some(limit, Interval::growing_ms(5, 100), || Ok(child.try_wait()?))?;

    let Some(status) = status else {
        let _has_just_ended = kill_process_group(Pid::from_child(&child), Signal::KILL);
        child.wait()?;
        bail!("no result after {limit:?}\n{}{}", text_of(output)?, text_of(errors)?);
    };
    if !status.success() {
        bail!("{status}\n{}{}", text_of(output)?, text_of(errors)?.trim_end());
    }
    text_of(output)
}

fn text_of(mut file: File) -> Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
