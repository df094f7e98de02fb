//! Runs programs that are expected to fail, and checks their exit code and their message.
//!
//! A daemon that refuses to start must also clean up its run directory, where it keeps its sockets.

use crate::{lease, node::Node};
use crate::{
    poll::{self, Interval},
    timeout::TimedOut,
};
use anyhow::{Context, Result, ensure};
use rustix::fs::{FlockOperation, flock};
use std::{
    fs::{self, File},
    io::ErrorKind,
    path::Path,
    process::{Command, Output, Stdio},
    time::Duration,
};

/// The exit code of cman's programs after an error.
pub const EXIT_ERROR: i32 = 1;
/// The exit code of a command that has given up waiting.
pub const EXIT_TIMED_OUT: i32 = 2;
/// The exit code of the command `check` for a warning.
pub const EXIT_WARNING: i32 = 1;
/// The exit code of the command `check` for a critical problem.
pub const EXIT_CRITICAL: i32 = 2;

/// Starts the daemon of a node, and expects it to exit with code 1 within `bound`, to log all of
/// `words`, and to leave no files behind. Returns its log.
pub fn refused_start(node: &mut Node, words: &[&str], bound: Duration) -> Result<String> {
    fs::write(node.log_file(), "")?;
    node.start()?;
    let status = node.wait_exit(bound)?;

    let printed = node.log();
    ensure!(status.code() == Some(1), "cmand ended with {status} and printed\n{printed}");
    expect_words(&printed, words)?;
    expect_nothing_left(&node.run_dir())?;
    Ok(printed)
}

/// Runs a program and returns its output. Kills it and fails if it runs for longer than `bound`.
pub fn bounded(command: &mut Command, bound: Duration) -> Result<Output> {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {command:?}"))?;
    if !poll::until(bound, Interval::fixed_ms(5), || Ok(child.try_wait()?.is_some()))? {
        child.kill()?;
        let output = child.wait_with_output()?;
        let printed = printed(&output);
        anyhow::bail!(TimedOut(format!("{command:?} did not end within {bound:?}; {printed}")));
    }
    Ok(child.wait_with_output()?)
}

/// Runs a program, and expects it to exit with `code` and to print all of `words`, on stdout or
/// stderr. Returns its output.
pub fn refused(command: &mut Command, code: i32, words: &[&str]) -> Result<String> {
    let output = bounded(command, Duration::from_secs(30))?;
    let printed = printed(&output);
    ensure!(
        output.status.code() == Some(code),
        "{command:?} ended with {} instead of {code} and printed\n{printed}",
        output.status
    );
    expect_words(&printed, words)?;
    Ok(printed)
}

/// Fails unless `printed` contains all of `words`, ignoring case. Also fails if it shows a panic.
pub fn expect_words(printed: &str, words: &[&str]) -> Result<()> {
    let lowercase = printed.to_lowercase();
    // `cman status` wraps long lines, and indents their continuations.
    let unwrapped = lowercase.split("\n ").map(str::trim_start).collect::<Vec<_>>().join(" ");
    for word in words.iter().map(|word| word.to_lowercase()) {
        ensure!(
            lowercase.contains(&word) || unwrapped.contains(&word),
            "no word of {word:?} in\n{printed}"
        );
    }
    ensure!(!lowercase.contains("panicked"), "it panicked:\n{printed}");
    Ok(())
}

/// The files that a daemon leaves in its run directory on purpose:
///
/// - If the lock file were deleted, two daemons could each lock a different file of that name.
/// - The lease page tells clients until when the node has quorum, and they may still have it open.
const PERMANENT_FILES: [&str; 2] = ["cmand.lock", lease::FILE];

/// Fails if a daemon that has exited did not clean up: its run directory contains more than
/// `PERMANENT_FILES`, the lock is still held, or the lease page still shows a lease.
pub fn expect_nothing_left(run_dir: &Path) -> Result<()> {
    let entries = match fs::read_dir(run_dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| format!("cannot read {}", run_dir.display()))?,
    };

    for entry in entries {
        let path = entry?.path();
        let is_permanent = PERMANENT_FILES.iter().any(|name| path.ends_with(name));
        ensure!(is_permanent, "{} was left behind", path.display());

        if path.ends_with(lease::FILE) {
            let deadline = lease::deadline_in(run_dir)?;
            ensure!(deadline == 0, "{} still allows to act", path.display());
        } else {
            let lock = File::open(&path)?;
            flock(&lock, FlockOperation::NonBlockingLockExclusive)
                .with_context(|| format!("another process holds {}", path.display()))?;
        }
    }
    Ok(())
}

/// Returns the stdout of a program, followed by its stderr.
#[must_use]
pub fn printed(output: &Output) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    format!("{stdout}{stderr}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_killed_at_the_time_limit() {
        let mut sleep = Command::new("sleep");
        let error = bounded(sleep.arg("60"), Duration::from_millis(50)).unwrap_err();
        assert!(error.to_string().contains("did not end"));
    }

    #[test]
    fn remaining_files_are_found() {
        let directory = std::env::temp_dir().join(format!("cman-left-{}", std::process::id()));
        assert!(expect_nothing_left(&directory).is_ok(), "nothing is there at all");

        // The lock file may stay, as long as it is not locked.
        fs::create_dir(&directory).unwrap();
        let lock = File::create(directory.join("cmand.lock")).unwrap();
        assert!(expect_nothing_left(&directory).is_ok());

        flock(&lock, FlockOperation::LockExclusive).unwrap();
        let held = expect_nothing_left(&directory);
        drop(lock);

        fs::write(directory.join("cman.sock.new"), "").unwrap();
        let left = expect_nothing_left(&directory);

        fs::remove_dir_all(&directory).unwrap();
        assert!(held.unwrap_err().to_string().contains("cmand.lock"));
        assert!(left.unwrap_err().to_string().contains("cman.sock.new was left behind"));
    }

    #[test]
    fn another_exit_code_or_other_words_fail() {
        let shell = |script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            command
        };
        assert!(refused(&mut shell("echo Why >&2; exit 1"), 1, &["why"]).is_ok());
        assert!(refused(&mut shell("echo Why >&2; exit 2"), 1, &["why"]).is_err());
        assert!(refused(&mut shell("exit 1"), 1, &["why"]).is_err());
    }
}
