//! Finds and stops the *protected programs*, which must not run while this node has no quorum.
//!
//! The configuration lists them by process name. Two other kinds of work are protected too, but
//! cannot be killed from here: DLM lockspaces in the kernel, and whatever has put a marker file
//! into the guard's directory. If any protected work outlasts the loss of quorum for too long, the
//! guard lets the watchdog reset the machine. So in case of doubt, work counts as running.

use crate::units;
use cman_client::ipc::paths::{GUARDED_SERVICE_PREFIX, PERMITS_DIR};
use cman_io::{clock, process_stat::ProcessStat};
use cman_types::Instant;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

/// The lockspaces of the kernel, which file systems and shared volumes use.
const LOCKSPACES: &str = "/sys/kernel/dlm";
/// The kernel keeps only this many bytes of the name of a process.
const NAME_MAX: usize = 15;
/// A process of one of these interpreters also matches the name of its script. The name of the
/// interpreter may end in a version, as in `python3.12`.
const INTERPRETERS: [&str; 8] = ["sh", "bash", "dash", "python", "perl", "ruby", "node", "php"];

/// A process that has not ended.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Process {
    pid: i32,
    parent: i32,
    /// The start time, in ticks since boot. It tells this process from a later one with the same
    /// pid.
    start: u64,
    name: String,
    script: Option<String>,
}

impl Process {
    fn read(pid: i32) -> Option<Self> {
        let mut process = Self::from_stat(pid, ProcessStat::read(pid)?)?;
        let program = process.name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
        if INTERPRETERS.contains(&program) {
            let command_line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            process.script = script_in(&String::from_utf8_lossy(&command_line)).map(str::to_owned);
        }
        Some(process)
    }

    /// Returns `None` for a process that has ended. Being a zombie is not enough, because its other
    /// threads may still be writing.
    fn from_stat(pid: i32, stat: ProcessStat) -> Option<Self> {
        if stat.has_ended() {
            return None;
        }
        let ProcessStat { name, parent, start_ticks, .. } = stat;
        Some(Self { pid, parent, start: start_ticks, name, script: None })
    }

    /// All processes except the guard itself, or `None` if they cannot be listed.
    fn all() -> Option<Vec<Self>> {
        let entries = fs::read_dir("/proc").ok()?.flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let own = std::process::id().cast_signed();
        Some(pids.filter(|pid| *pid != own).filter_map(Self::read).collect())
    }

    fn is_named(&self, name: &str) -> bool {
        name.bytes().take(NAME_MAX).eq(self.name.bytes()) || self.script.as_deref() == Some(name)
    }

    /// Whether the process belongs to a *cluster service*, one that cman moves between nodes. The
    /// systemd units of such a service have a permit file while it runs here.
    fn is_in_cluster_service(&self) -> bool {
        units::of(self.pid).is_some_and(|unit| Path::new(PERMITS_DIR).join(unit).exists())
    }

    fn runs(&self) -> bool {
        Self::read(self.pid).is_some_and(|now| now.start == self.start)
    }

    fn signal(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.pid) {
            // An error needs no handling: if the process does not end, the machine is reset.
            let _refused = kill_process(pid, signal);
        }
    }
}

/// The script that an interpreter runs: the file name of the first argument that is not an option.
/// A command after `-c` does not count.
fn script_in(command_line: &str) -> Option<&str> {
    let mut arguments = command_line.split('\0').skip(1).take_while(|argument| *argument != "-c");
    arguments.find(|argument| !argument.starts_with('-'))?.rsplit('/').next()
}

/// Names all protected work that is running. `names` are the protected programs, and all of them
/// count as running if the processes cannot be listed.
pub(crate) fn running(names: &[String], markers_dir: &Path) -> Vec<String> {
    let all = Process::all();
    let entry = |name: &String| {
        let Some(all) = &all else { return Some(name.clone()) };
        let matching: Vec<_> = all.iter().filter(|process| process.is_named(name)).collect();
        if matching.is_empty() {
            None
        } else if matching.into_iter().all(Process::is_in_cluster_service) {
            // A node hands its cluster services over before it leaves the cluster. The prefix tells
            // the reader of this list that the program will stop then, and so is no reason to
            // refuse the leave.
            Some(format!("{GUARDED_SERVICE_PREFIX}process {name}"))
        } else {
            Some(name.clone())
        }
    };
    names.iter().filter_map(entry).chain(other_work(markers_dir)).collect()
}

/// Those of the protected programs that were already running at this time. Processes of cluster
/// services are left out, because the caller checks those services separately, and knows more
/// exactly when they began.
pub(crate) fn running_since(names: &[String], time: Instant) -> Vec<String> {
    let mut old = Process::all().unwrap_or_default();
    old.retain(|process| clock::process_start(process.start).is_some_and(|start| start < time));
    let is_running = |name: &&String| {
        old.iter().any(|process| process.is_named(name) && !process.is_in_cluster_service())
    };
    names.iter().filter(is_running).cloned().collect()
}

/// The protected work that is not a named process: marker files, and lockspaces of the kernel.
pub(crate) fn other_work(markers_dir: &Path) -> Vec<String> {
    let names = |directory: &Path| match fs::read_dir(directory) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        // Work that cannot be seen must not cancel a reset.
        Err(error) => vec![format!("unknown ({}: {error})", directory.display())],
    };
    let lockspaces =
        names(Path::new(LOCKSPACES)).into_iter().map(|name| format!("lockspace {name}"));
    names(markers_dir).into_iter().chain(lockspaces).collect()
}

/// Stops the protected processes and all their descendants, because a worker with another name may
/// be writing too.
#[derive(Default, Debug)]
pub(crate) struct Stopper {
    /// Whether to stop all processes of each systemd unit that contains a protected process.
    uses_units: bool,
    /// Those units. They are started again when quorum returns.
    units: BTreeSet<String>,
    /// The processes to stop, by pid.
    found: BTreeMap<i32, Process>,
    /// The pid and start time of each process that has been sent `SIGTERM`.
    terminated: BTreeSet<(i32, u64)>,
}

impl Stopper {
    pub(crate) fn new(uses_units: bool) -> Self {
        Self { uses_units, ..Self::default() }
    }

    /// Searches for the processes that have to end. Returns whether there may be any.
    pub(crate) fn find(&mut self, names: &[String]) -> bool {
        // `rest` holds the processes that have not been selected so far.
        let Some(mut rest) = Process::all() else { return true };
        let earlier = std::mem::take(&mut self.found);
        let is_named = |process: &Process| names.iter().any(|name| process.is_named(name));

        // Only units that have a protected process now are searched, not those of earlier searches.
        // Such a unit may have been restarted, and be waiting for quorum before it runs its
        // program. That wait must not be killed.
        let units: BTreeSet<_> = if self.uses_units {
            let named = rest.iter().filter(|process| is_named(process));
            named.filter_map(|process| units::of(process.pid)).collect()
        } else {
            BTreeSet::new()
        };
        let must_end = |process: &mut Process| {
            is_named(process)
                || earlier.get(&process.pid).is_some_and(|known| known.start == process.start)
                || (!units.is_empty()
                    && units::of(process.pid).is_some_and(|unit| units.contains(&unit)))
        };

        // Add these processes, then their children, and so on.
        let mut generation: Vec<_> = rest.extract_if(.., must_end).collect();
        while !generation.is_empty() {
            self.found.extend(generation.into_iter().map(|process| (process.pid, process)));
            generation =
                rest.extract_if(.., |child| self.found.contains_key(&child.parent)).collect();
        }
        self.units.extend(units);
        !self.found.is_empty()
    }

    /// Adds the processes that an earlier search has found. If a program has ended since then, its
    /// orphaned workers could not be traced to it any more.
    pub(crate) fn adopt(&mut self, earlier: Self) {
        self.found.extend(earlier.found);
    }

    /// Sends `SIGTERM` once to each protected program. Its children get none, so that it can stop
    /// them in its own order.
    pub(crate) fn terminate(&mut self, names: &[String]) {
        let is_named = |process: &&Process| names.iter().any(|name| process.is_named(name));
        for process in self.found.values().filter(is_named) {
            let is_child = self.found.get(&process.parent).is_some_and(|parent| is_named(&parent));
            if !is_child && self.terminated.insert((process.pid, process.start)) {
                process.signal(Signal::TERM);
            }
        }
    }

    /// Kills all that was found.
    pub(crate) fn kill(&self) {
        for process in self.found.values() {
            process.signal(Signal::KILL);
        }
    }

    /// Whether all that was found has ended.
    pub(crate) fn is_done(&self) -> bool {
        !self.found.values().any(Process::runs)
    }

    /// Returns the noted systemd units in which no found process is left, and forgets them, so that
    /// each is started again only once.
    pub(crate) fn take_stopped_units(&mut self) -> Vec<String> {
        self.found.retain(|_, process| process.runs());
        self.terminated.clear();
        let busy: BTreeSet<_> = self.found.keys().filter_map(|pid| units::of(*pid)).collect();
        let stopped = self.units.difference(&busy).cloned().collect();
        self.units.retain(|unit| busy.contains(unit));
        stopped
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::Read,
        process::{Command, Stdio},
    };

    #[test]
    fn the_worker_of_a_script_is_found_after_the_script_has_ended() {
        // The script starts a worker, prints a line, and then waits for its input to end.
        let names = [format!("cman-guard-test-{}.sh", std::process::id())];
        let file = std::env::temp_dir().join(&names[0]);
        fs::write(&file, "sleep 60 &\necho\nread line\n").unwrap();
        let mut shell = Command::new("sh");
        shell.arg("-e").arg(&file).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().unwrap();
        shell.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        fs::remove_file(file).unwrap();

        let mut earlier = Stopper::default();
        let has_found_script = earlier.find(&names);
        // Waiting closes the input of the script, so that it ends and leaves its worker behind.
        shell.wait().unwrap();

        let mut stopper = Stopper::default();
        stopper.adopt(earlier);
        // No name is given, so the worker can only be found through the earlier search.
        let has_found_worker = stopper.find(&[]);
        stopper.kill();

        assert_eq!((has_found_script, has_found_worker), (true, true));
    }

    #[test]
    fn processes_are_found_by_name_until_all_threads_have_ended() {
        let parse = |name: &str, state: char, threads: u32| {
            // The fields after the state. Only the parent (3), the number of threads and the start
            // time (4711) matter.
            let rest = format!("3 1 1 0 -1 4194560 9 8 7 6 5 4 3 2 20 0 {threads} 0 4711 22");
            Process::from_stat(7, ProcessStat::parse(&format!("7 ({name}) {state} {rest}"))?)
        };

        // The kernel has truncated the name, which contains a parenthesis.
        let process = parse("a_very) long_na", 'S', 1).unwrap();
        assert_eq!((process.parent, process.start), (3, 4711));
        assert!(process.is_named("a_very) long_name_indeed") && !process.is_named("a_very"));

        // A zombie counts as running while it has a second thread.
        assert!(parse("db", 'Z', 2).is_some() && parse("db", 'Z', 1).is_none());
    }
}
