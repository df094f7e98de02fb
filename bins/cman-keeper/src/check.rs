//! Runs the health check of a service.

use cman_config::ServiceCheck;
use cman_io::{clock, waker::Waker};
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
    process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open},
};
use std::{
    io,
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, Stdio},
    time::Duration,
};

/// The kernel spares the keeper when memory is short, which a check must not inherit.
const AS_ORDINARY_PROCESS: &str =
    r#"echo 0 2>/dev/null >/proc/self/oom_score_adj; exec /bin/sh -c "$0""#;

/// Waits until the check ends, its time is over, or `cancel` is woken. Nothing of its process
/// group remains, because that could keep a file system busy.
pub(crate) fn run(
    check: &ServiceCheck,
    variables: &[(&str, String)],
    cancel: &Waker,
) -> Result<(), String> {
    let failed = |error: io::Error| format!("it cannot be run: {error}");
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-c", AS_ORDINARY_PROCESS, &check.command])
        .envs(variables.iter().cloned())
        .current_dir("/");
    shell.stdin(Stdio::null()).stdout(Stdio::null()).process_group(0);
    let mut shell = shell.spawn().map_err(failed)?;
    let pid = Pid::from_child(&shell);
    let has_ended = wait(pid, check.timeout, cancel);
    // The shell is not reaped yet, so no other group can have this number.
    let _is_empty = kill_process_group(pid, Signal::KILL);
    if !matches!(has_ended, Ok(true)) {
        // A process that waits for a dead disk does not end, and must not hide the failure.
        let _zombie = std::thread::Builder::new().spawn(move || shell.wait());
        has_ended.map_err(failed)?;
        return Err(format!("no result within {} s", check.timeout.as_secs()));
    }
    let status = shell.wait().map_err(failed)?;
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(format!("status {code}")),
        None => Err(format!("signal {}", status.signal().unwrap_or(0))),
    }
}

/// Returns whether the process has ended.
fn wait(pid: Pid, timeout: Duration, cancel: &Waker) -> io::Result<bool> {
    let (process, end) = (pidfd_open(pid, PidfdFlags::empty())?, clock::now() + timeout);
    loop {
        let mut fds = [PollFd::new(&process, PollFlags::IN), PollFd::new(cancel, PollFlags::IN)];
        let left = end.since(clock::now()).try_into().map_err(io::Error::other)?;
        match poll(&mut fds, Some(&left)) {
            Err(Errno::INTR) => {}
            result => return Ok(result? > 0 && !fds[0].revents().is_empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn result(command: &str, cancel: &Waker) -> Result<(), String> {
        let (command, time) = (command.to_owned(), Duration::from_secs(1));
        let check = ServiceCheck { command, interval: time, timeout: time, grace: time };
        run(&check, &[("CMAN_SERVICE", "web".to_owned())], cancel)
    }

    #[test]
    fn the_status_is_the_result() {
        let never = Waker::new().unwrap();
        assert_eq!(result("test $CMAN_SERVICE = web", &never), Ok(()));
        assert_eq!(result("exit 7", &never), Err("status 7".to_owned()));
        assert_eq!(result("kill -9 $$", &never), Err("signal 9".to_owned()));
    }

    #[test]
    fn the_children_of_a_check_that_takes_too_long_end() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let command = format!("sleep 600 > {} & wait", pipe.display());
        let reader = std::thread::spawn(|| std::fs::File::open(pipe)?.read(&mut [0]));
        let never = Waker::new().unwrap();
        assert_eq!(result(&command, &never), Err("no result within 1 s".to_owned()));
        assert_eq!(reader.join().unwrap().unwrap(), 0);
    }
}
