//! Catches Ctrl-C and similar signals, so that a program can remove its namespaces and daemons
//! before it ends. A signal only sets a flag, which the program has to check often.

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process_group};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM},
    flag::register,
};
use std::{
    os::unix::process::CommandExt,
    process::{Command, ExitStatus},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::sleep,
    time::{Duration, Instant},
};

/// How often the flag is checked during a wait.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The flag that a signal sets. Repeated signals do not end the process either, because it has to
/// clean up first.
#[derive(Clone, Debug)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Catches the signals by which people, terminals and service managers end programs.
    pub fn catch() -> Result<Self> {
        let raised = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGHUP, SIGQUIT] {
            register(signal, Arc::clone(&raised)).context("cannot handle signals")?;
        }
        Ok(Self(raised))
    }

    /// Whether a signal arrived.
    pub fn raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Fails after a signal arrived.
    pub fn check(&self) -> Result<()> {
        if self.raised() {
            bail!("interrupted");
        }
        Ok(())
    }

    /// Waits for this time, or until a signal arrives.
    pub fn wait(&self, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end && !self.raised() {
            sleep(CHECK_INTERVAL);
        }
    }

    /// Runs a command to its end. If this process gets a signal, the command and its children are
    /// terminated, and the result is an error.
    pub fn run(&self, command: &mut Command) -> Result<ExitStatus> {
        let program = command.get_program().to_owned();
        let program = program.display();
        let mut child =
            command.process_group(0).spawn().with_context(|| format!("cannot run {program}"))?;
        loop {
            if let Some(status) = child.try_wait()? {
                self.check()?;
                return Ok(status);
            }
            if self.raised() {
                // They may have ended by themselves just now.
                let _ = kill_process_group(Pid::from_child(&child), Signal::TERM);
                child.wait()?;
                self.check()?;
            }
            sleep(CHECK_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raised(flag: bool) -> Interrupt {
        Interrupt(Arc::new(AtomicBool::new(flag)))
    }

    #[test]
    fn a_command_that_is_not_interrupted_runs_to_its_end() {
        let status = raised(false).run(Command::new("sh").args(["-c", "exit 7"])).unwrap();
        assert_eq!(status.code(), Some(7));
    }

    #[test]
    fn an_interrupt_ends_commands_and_waits() {
        let start = Instant::now();
        let interrupt = raised(true);
        // With `; true`, `sleep` runs as a child of the shell, so the signal has to reach both.
        let mut shell = Command::new("sh");
        let error = interrupt.run(shell.args(["-c", "sleep 60; true"])).unwrap_err();
        assert_eq!(error.to_string(), "interrupted");
        interrupt.wait(Duration::from_secs(60));
        assert!(start.elapsed() < Duration::from_secs(10));
    }
}
