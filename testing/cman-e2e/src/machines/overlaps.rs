//! Detects that a service runs on two test machines at once, without relying on cman or systemd.
//!
//! The machines are containers, so a thread can poll them through the host's `/proc`. Each
//! *reading* of a machine yields its *traces*: the names of its processes, its mount points and its
//! IPv4 addresses. An *overlap* is a time in which two machines have the same trace.

use super::{Machines, find_init, is_running};
use anyhow::{Result, bail};
use rustix::process::Pid;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    thread,
    time::{Duration, Instant},
};

/// The pause between two readings. An overlap must last twice as long to be found for certain.
const PERIOD: Duration = Duration::from_millis(40);

/// Polls machines in the background until it is dropped, also while they boot and shut down.
#[derive(Debug)]
pub struct OverlapWatch(Arc<Mutex<Findings>>);

#[derive(Debug, Default)]
struct Findings {
    /// For each machine and trace, the times of the first and the last reading that had it.
    seen: BTreeMap<(usize, String), (Instant, Instant)>,
    /// For each trace, the number of readings in which it was on two machines.
    overlaps: BTreeMap<String, u32>,
}

impl OverlapWatch {
    /// Begins to read these machines.
    #[must_use]
    pub fn start(machines: &Machines, watched: &[usize]) -> Self {
        let findings = Arc::default();
        let weak = Arc::downgrade(&findings);
        let readers =
            watched.iter().map(|&machine| (machine, Reader::new(machines, machine))).collect();
        thread::spawn(move || watch(readers, &weak));
        Self(findings)
    }

    /// Returns roughly how long a trace was on two machines since the last call, or `None` if
    /// never.
    #[must_use]
    pub fn take_overlap(&self, trace: &str) -> Option<Duration> {
        lock(&self.0).overlaps.remove(trace).map(|readings| PERIOD * readings)
    }

    /// Checks that each of these traces was on one machine at a time since the last check.
    pub fn ensure_none<'a>(&self, traces: impl IntoIterator<Item = &'a str>) -> Result<()> {
        for trace in traces {
            if let Some(time) = self.take_overlap(trace) {
                bail!("two writers: {trace} was on two machines for {time:?}");
            }
        }
        Ok(())
    }

    /// The seconds from the last reading of a trace on `old` to its first one on `new`. An overlap
    /// is negative.
    #[must_use]
    pub fn gap(&self, trace: &str, old: usize, new: usize) -> Option<f64> {
        let seen = |machine| lock(&self.0).seen.get(&(machine, trace.to_owned())).copied();
        let (_, end) = seen(old)?;
        let (start, _) = seen(new)?;
        // `duration_since` saturates at zero, so at most one of the two terms counts.
        Some(start.duration_since(end).as_secs_f64() - end.duration_since(start).as_secs_f64())
    }
}

fn lock(findings: &Mutex<Findings>) -> MutexGuard<'_, Findings> {
    findings.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads all machines in rounds, until the [`OverlapWatch`] is dropped.
///
/// The machines are read one after the other, so a trace that moves in between appears on both
/// without an overlap. It is therefore only a *suspect* of the machine that was read first. It
/// counts as an overlap if that machine still has it in the next round.
fn watch(mut readers: Vec<(usize, Reader)>, findings: &Weak<Mutex<Findings>>) {
    let mut suspects = vec![BTreeSet::new(); readers.len()];
    while let Some(findings) = findings.upgrade() {
        let readings: Vec<_> =
            readers.iter_mut().map(|(_, reader)| (reader.traces(), Instant::now())).collect();
        let mut findings = lock(&findings);

        for (index, ((traces, _), suspects)) in readings.iter().zip(&mut suspects).enumerate() {
            for trace in suspects.intersection(traces).cloned() {
                *findings.overlaps.entry(trace).or_default() += 1;
            }
            *suspects =
                readings[index + 1..].iter().flat_map(|(later, _)| traces & later).collect();
        }

        for (&(machine, _), (traces, now)) in readers.iter().zip(readings) {
            for trace in traces {
                let (_, last_seen) = findings.seen.entry((machine, trace)).or_insert((now, now));
                *last_seen = now;
            }
        }

        drop(findings);
        thread::sleep(PERIOD);
    }
}

/// Reads the traces of one machine.
#[derive(Debug)]
pub struct Reader {
    namespace: String,
    /// The machine's process 1. It is cached, because the search is expensive.
    systemd: Option<Pid>,
}

impl Reader {
    /// Creates a reader for a machine, which may be off.
    #[must_use]
    pub fn new(machines: &Machines, machine: usize) -> Self {
        Self { namespace: machines.lab.namespace(machine), systemd: None }
    }

    /// The present traces. A machine that is off has none.
    pub fn traces(&mut self) -> BTreeSet<String> {
        let known = self.systemd.filter(|pid| is_running(*pid));
        self.systemd = known.or_else(|| find_init(&self.namespace).ok().flatten());
        let Some(pid) = self.systemd.map(Pid::as_raw_nonzero) else { return BTreeSet::new() };

        let mounts = fs::read_to_string(format!("/proc/{pid}/mounts")).unwrap_or_default();
        let mounts = mounts.lines().filter_map(|line| line.split(' ').nth(1)).map(str::to_owned);
        let entries =
            fs::read_dir(format!("/proc/{pid}/root/proc")).into_iter().flatten().flatten();
        let routes = fs::read_to_string(format!("/proc/{pid}/net/fib_trie")).unwrap_or_default();
        let processes = entries.filter_map(|entry| living_process(&entry));
        processes.chain(mounts).chain(own_addresses(&routes)).collect()
    }
}

/// Returns the local addresses in the text of `/proc/net/fib_trie`. There, the line after an
/// address says whether it is local.
fn own_addresses(routes: &str) -> impl Iterator<Item = String> {
    let pairs = routes.lines().map(str::trim).zip(routes.lines().skip(1));
    let local = pairs.filter(|(_, next)| next.trim() == "/32 host LOCAL");
    local.filter_map(|(line, _)| line.strip_prefix("|-- ")).map(str::to_owned)
}

/// Returns the name of the process, if this entry of `/proc` is a process that has not exited.
fn living_process(entry: &fs::DirEntry) -> Option<String> {
    entry.file_name().to_str()?.parse::<u32>().ok()?;
    let status = fs::read_to_string(entry.path().join("stat")).ok()?;
    let (name, state) = status.split_once('(')?.1.rsplit_once(") ")?;
    (!state.starts_with(['Z', 'X'])).then(|| name.to_owned())
}
