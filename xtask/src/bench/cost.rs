//! What a load costs: processor time and system calls of the daemons, and bytes on the network.

use super::task::wait;
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::{command::system_command, cost::processor_ns, lab::Lab};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    path::PathBuf,
    process::{Child, Stdio},
    time::Duration,
};

/// How long `strace` may take to attach to all threads.
const ATTACH_MAX: Duration = Duration::from_secs(10);

/// The time that these daemons have run, in microseconds.
pub(super) fn processor_us(daemons: &[u32]) -> Result<f64> {
    let ns: Result<u64> = daemons.iter().map(|&pid| processor_ns(pid)).sum();
    Ok(ns? as f64 / 1e3)
}

/// The bytes that all nodes have sent, including the Ethernet headers.
pub(super) fn bytes_sent(lab: &Lab) -> Result<f64> {
    let bytes: Result<u64> = (1..=lab.nodes()).map(|node| Ok(lab.traffic(node)?.bytes_sent)).sum();
    Ok(bytes? as f64)
}

/// `strace` counts the system calls of all threads of the daemons.
#[derive(Debug)]
pub(super) struct CallCounter {
    strace: Child,
    summary: PathBuf,
}

impl CallCounter {
    pub(super) fn attach(lab: &Lab, daemons: &[u32], interrupt: &Interrupt) -> Result<Self> {
        let summary = lab.directory().join("system-calls");
        let mut command = system_command("strace");
        command.args(["-f", "-c", "-U", "calls,name", "-o"]).arg(&summary).stderr(Stdio::null());
        command.args(daemons.iter().map(|pid| format!("--attach={pid}")));
        let counter = Self { strace: command.spawn().context("cannot start strace")?, summary };

        let is_traced = |pid: &u32| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            status.contains(&format!("TracerPid:\t{}\n", counter.strace.id()))
        };
        wait("strace", ATTACH_MAX, interrupt, || Ok(daemons.iter().all(is_traced).then_some(())))?;
        Ok(counter)
    }

    /// Stops `strace`, and returns the number of calls since it was attached.
    pub(super) fn finish(mut self) -> Result<f64> {
        kill_process(Pid::from_child(&self.strace), Signal::INT)?;
        self.strace.wait()?;
        let summary = fs::read_to_string(&self.summary)?;
        total(&summary).with_context(|| format!("strace printed no total: {summary}"))
    }
}

impl Drop for CallCounter {
    fn drop(&mut self) {
        // After `finish` it has already ended, so errors are expected.
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}

fn total(summary: &str) -> Option<f64> {
    summary.lines().find_map(|line| line.strip_suffix("total")?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_total_is_read_from_the_summary() {
        let summary = "calls syscall\n----- -----\n   12 ppoll\n----- -----\n   19 total\n";
        assert_eq!(super::total(summary), Some(19.0));
        assert_eq!(super::total(""), None);
    }
}
