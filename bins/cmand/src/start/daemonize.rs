//! Starts the daemon in the background.
//!
//! The process that the user has started, the *parent*, runs this program again with `--detached`.
//! That child becomes the daemon. Its stdout is a pipe to the parent, on which it reports when its
//! sockets accept clients. The parent exits then, or when the start has failed.
//!
//! If the parent is killed earlier, the start is cancelled, and everything that it created is
//! removed. With the option `--tied`, the same happens if the parent's caller, `cman_tool`, is
//! killed.

use crate::{
    log::{Log, print_error},
    start::startup_pipe::{self, StartupPipe},
    start_error::StartError,
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::retry_on_intr,
    process::{Signal, set_parent_process_death_signal},
};
use std::{
    env,
    fs::File,
    io::{self, Read},
    os::fd::AsFd,
    process::{ChildStdout, Command, ExitCode, Stdio},
};

/// The daemon writes this when its sockets accept clients.
const READY: &[u8] = b"ready\n";
/// More than the daemon ever writes.
const REPORT_BYTES_MAX: u64 = 64;

/// Starts this program again in the background, with the same arguments, and waits until it is
/// ready. Its errors appear on our stderr, and its exit code becomes ours. The result is also
/// written to `pipe`, on which our own caller may be waiting. With `tied`, the caller can cancel
/// the start by closing our stdin without writing to it.
pub(crate) fn run_in_background(tied: bool, pipe: &mut StartupPipe) -> ExitCode {
    spawn_daemon(tied, pipe).unwrap_or_else(|error| {
        print_error(&format!("cannot start in the background: {error}; use --foreground"));
        ExitCode::FAILURE
    })
}

fn spawn_daemon(tied: bool, pipe: &mut StartupPipe) -> io::Result<ExitCode> {
    // This fails on an old kernel. The daemon then inherits our descriptors, which is harmless.
    let _old_kernel = cman_io::inherited_fds::keep_from_children();
    let mut daemon = Command::new(env::current_exe()?)
        .args(env::args_os().skip(1))
        .arg("--detached")
        .env_remove(startup_pipe::VARIABLE)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()?;

    let mut report = Vec::new();
    if let Some(stdout) = daemon.stdout.take() {
        if tied && is_cancelled(&stdout)? {
            // The kernel kills the daemon when this process exits, see `ParentProcess`.
            return Ok(ExitCode::FAILURE);
        }
        stdout.take(REPORT_BYTES_MAX).read_to_end(&mut report)?;
    }

    if report == READY {
        pipe.succeeded(daemon.id());
        return Ok(ExitCode::SUCCESS);
    }
    pipe.failed("the daemon could not start; see its log");
    let code = daemon.wait()?.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Waits until the daemon reports, or something happens on stdin. The start is cancelled if stdin
/// is closed without data. A caller that stops waiting but wants the start to go on writes a byte.
fn is_cancelled(report: &ChildStdout) -> io::Result<bool> {
    let stdin = io::stdin();
    let mut fds = [PollFd::new(report, PollFlags::IN), PollFd::new(&stdin, PollFlags::IN)];
    retry_on_intr(|| poll(&mut fds, None))?;
    let [has_report, _] = fds.map(|fd| !fd.revents().is_empty());
    Ok(!has_report && rustix::io::read(&stdin, &mut [0; 1])? == 0)
}

/// The daemon's handle on the parent that waits for the start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParentProcess {
    /// False in the foreground, where there is no such parent.
    waits: bool,
}

impl ParentProcess {
    /// Makes the kernel kill this process when the parent ends. That is safe as long as no file has
    /// been created. Calling [`Self::check_waiting`] would not be enough at this stage, because the
    /// start may block for a long time on resolving names.
    pub(crate) fn bind_lifetime(detached: bool) -> Result<Self, StartError> {
        if detached {
            set_parent_process_death_signal(Some(Signal::KILL)).map_err(io::Error::from)?;
        }
        let parent = Self { waits: detached };
        parent.check_waiting().map(|()| parent)
    }

    /// Undoes [`Self::bind_lifetime`], before the start creates files that a killed process would
    /// leave behind. From now on, the start has to call [`Self::check_waiting`].
    pub(crate) fn release_lifetime(self) -> Result<(), StartError> {
        if self.waits {
            set_parent_process_death_signal(None).map_err(io::Error::from)?;
        }
        self.check_waiting()
    }

    /// Fails if the parent has ended. Our stdout is then a pipe without a reader, for which `poll`
    /// reports an error.
    pub(crate) fn check_waiting(self) -> Result<(), StartError> {
        let stdout = rustix::stdio::stdout();
        let mut fds = [PollFd::from_borrowed_fd(stdout, PollFlags::empty())];
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        if self.waits
            && poll(&mut fds, Some(&at_once)).map_err(io::Error::from)? > 0
            && fds.iter().any(|fd| fd.revents().contains(PollFlags::ERR))
        {
            return Err(StartError::GivenUp);
        }
        Ok(())
    }
}

/// Detaches the daemon from the terminal, the working directory and the parent, once its sockets
/// accept clients. With `tied`, returns the original stderr, so that the daemon can still tell
/// `cman_tool` why it ends, for example if the cluster rejects the node.
pub(crate) fn detach(log: &Log, tied: bool) -> Result<Option<File>, StartError> {
    // Write the queued lines to the terminal, and wait until the log has switched to syslog.
    log.flush();
    log.detach();
    log.flush();

    rustix::process::setsid().map_err(io::Error::from)?;
    env::set_current_dir("/")?;

    let null = File::options().write(true).open("/dev/null")?;
    let stderr = if tied { Some(io::stderr().as_fd().try_clone_to_owned()?.into()) } else { None };
    rustix::stdio::dup2_stderr(&null).map_err(io::Error::from)?;
    rustix::io::write(rustix::stdio::stdout(), READY).map_err(|_| StartError::GivenUp)?;
    rustix::stdio::dup2_stdout(&null).map_err(io::Error::from)?;
    Ok(stderr)
}
