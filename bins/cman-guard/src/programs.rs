//! Finds and ends the programs that must not run without quorum.

use crate::units;
use cman_client::ipc::paths::{GUARDED_SERVICE_PREFIX, PERMITS_DIR};
use cman_io::clock;
use cman_types::Instant;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

/// The lockspaces of the kernel, which file systems and shared volumes use.
const LOCKSPACES: &str = "/sys/kernel/dlm";
/// The kernel keeps only so many bytes of the name of a process.
const NAME_MAX: usize = 15;
/// A process with one of these names, and perhaps a version, also has the name of its script.
const INTERPRETERS: [&str; 8] = ["sh", "bash", "dash", "python", "perl", "ruby", "node", "php"];

/// A process that has not ended.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Process {
    pid: i32,
    parent: i32,
    /// In ticks since the boot. It tells a process from a later one with the same number.
    start: u64,
    name: String,
    script: Option<String>,
}

impl Process {
    fn read(pid: i32) -> Option<Self> {
        let read = |file: &str| {
            let bytes = fs::read(format!("/proc/{pid}/{file}")).ok()?;
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        let mut process = Self::parse(pid, &read("stat")?)?;
        let program = process.name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
        if INTERPRETERS.contains(&program) {
            process.script = read("cmdline").as_deref().and_then(script_in).map(str::to_owned);
        }
        Some(process)
    }

    /// The name stands in parentheses, and may contain any character.
    fn parse(pid: i32, stat: &str) -> Option<Self> {
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(')')?;
        let field = |number: usize| fields.split_whitespace().nth(number - 3);
        // A process looks like a zombie as soon as its first thread has ended.
        let has_ended = matches!(field(3)?, "Z" | "X") && matches!(field(20)?, "0" | "1");
        let (parent, start) = (field(4)?.parse().ok()?, field(22)?.parse().ok()?);
        (!has_ended).then(|| Self { pid, parent, start, name: name.to_owned(), script: None })
    }

    /// `None` if they cannot be listed.
    fn all() -> Option<Vec<Self>> {
        let entries = fs::read_dir("/proc").ok()?.flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let own = std::process::id().cast_signed();
        Some(pids.filter(|pid| *pid != own).filter_map(Self::read).collect())
    }

    fn is_named(&self, name: &str) -> bool {
        name.bytes().take(NAME_MAX).eq(self.name.bytes()) || self.script.as_deref() == Some(name)
    }

    fn belongs_to_service(&self) -> bool {
        units::of(self.pid).is_some_and(|unit| Path::new(PERMITS_DIR).join(unit).exists())
    }

    fn runs(&self) -> bool {
        Self::read(self.pid).is_some_and(|now| now.start == self.start)
    }

    fn signal(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.pid) {
            // If it does not end, the machine is reset.
            let _refused = kill_process(pid, signal);
        }
    }
}

/// The file name of the first argument that is no option. A command after `-c` is no script.
fn script_in(command_line: &str) -> Option<&str> {
    let mut arguments = command_line.split('\0').skip(1).take_while(|it| *it != "-c");
    arguments.find(|it| !it.starts_with('-'))?.rsplit('/').next()
}

/// All that is protected and runs. If the processes cannot be listed, each name may run.
pub(crate) fn running(names: &[String], marks: &Path) -> Vec<String> {
    let all = Process::all();
    let entry = |name: &String| {
        let Some(all) = &all else { return Some(name.clone()) };
        let mut processes = all.iter().filter(|it| it.is_named(name)).peekable();
        processes.peek()?;
        // The node hands its services over before it leaves, so their programs do not keep it.
        let is_kept = processes.all(Process::belongs_to_service);
        Some(if is_kept { format!("{GUARDED_SERVICE_PREFIX}process {name}") } else { name.clone() })
    };
    names.iter().filter_map(entry).chain(others(marks)).collect()
}

/// Those of the protected programs that were already running at this time. Processes of services
/// are left out, because their fencing tokens tell more exactly when they began.
pub(crate) fn running_since(names: &[String], time: Instant) -> Vec<String> {
    let mut old = Process::all().unwrap_or_default();
    old.retain(|process| clock::process_start(process.start).is_some_and(|start| start < time));
    let is_running = |name: &&String| {
        old.iter().any(|process| process.is_named(name) && !process.belongs_to_service())
    };
    names.iter().filter(is_running).cloned().collect()
}

/// What is protected and is no process: the files in `marks`, and the lockspaces of the kernel.
pub(crate) fn others(marks: &Path) -> Vec<String> {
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
    names(marks).into_iter().chain(lockspaces).collect()
}

/// Ends the protected processes with all that they have started, because a worker with another name
/// may write, too.
#[derive(Default, Debug)]
pub(crate) struct Stopper {
    /// Whether the other processes of their services of systemd count.
    uses_units: bool,
    units: BTreeSet<String>,
    found: BTreeMap<i32, Process>,
    /// The processes that were asked to end.
    asked: BTreeSet<(i32, u64)>,
}

impl Stopper {
    pub(crate) fn new(uses_units: bool) -> Self {
        Self { uses_units, ..Self::default() }
    }

    /// Looks for the processes that have to end. Returns whether there may be any.
    pub(crate) fn find(&mut self, names: &[String]) -> bool {
        let Some(mut rest) = Process::all() else { return true };
        let before = std::mem::take(&mut self.found);
        let is_named = |process: &Process| names.iter().any(|name| process.is_named(name));
        let named = rest.iter().filter(|process| self.uses_units && is_named(process));
        // A service without a protected process may be waiting for quorum before its next start.
        let units: BTreeSet<_> = named.filter_map(|process| units::of(process.pid)).collect();
        let mut found: Vec<_> = rest
            .extract_if(.., |it| {
                is_named(it)
                    || before.get(&it.pid).is_some_and(|known| known.start == it.start)
                    || !units.is_empty() && units::of(it.pid).is_some_and(|it| units.contains(&it))
            })
            .collect();
        while !found.is_empty() {
            self.found.extend(found.into_iter().map(|process| (process.pid, process)));
            found = rest.extract_if(.., |it| self.found.contains_key(&it.parent)).collect();
        }
        self.units.extend(units);
        !self.found.is_empty()
    }

    /// Also ends what an earlier search has found: a program may end before its workers.
    pub(crate) fn adopt(&mut self, earlier: Self) {
        self.found.extend(earlier.found);
    }

    /// Asks each protected program once to end. It ends its children in its own order.
    pub(crate) fn terminate(&mut self, names: &[String]) {
        let is_named = |process: &&Process| names.iter().any(|name| process.is_named(name));
        for process in self.found.values().filter(is_named) {
            let is_child = self.found.get(&process.parent).is_some_and(|it| is_named(&it));
            if !is_child && self.asked.insert((process.pid, process.start)) {
                process.signal(Signal::TERM);
            }
        }
    }

    /// Kills all that was found.
    pub(crate) fn kill(&self) {
        self.found.values().for_each(|process| process.signal(Signal::KILL));
    }

    /// Whether all that was found has ended.
    pub(crate) fn is_done(&self) -> bool {
        !self.found.values().any(Process::runs)
    }

    /// The services whose processes have ended since the last call.
    pub(crate) fn take_stopped_units(&mut self) -> Vec<String> {
        self.found.retain(|_, process| process.runs());
        self.asked.clear();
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
        let names = [format!("cman-guard-test-{}.sh", std::process::id())];
        let file = std::env::temp_dir().join(&names[0]);
        fs::write(&file, "sleep 60 &\necho\nread line\n").unwrap();
        let mut shell = Command::new("sh");
        shell.arg("-e").arg(&file).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().unwrap();
        shell.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        fs::remove_file(file).unwrap();
        let (mut earlier, mut stopper) = (Stopper::new(false), Stopper::new(false));
        let has_found_script = earlier.find(&names);
        // This closes its input.
        shell.wait().unwrap();
        stopper.adopt(earlier);
        let has_found_worker = stopper.find(&[]);
        stopper.kill();
        assert_eq!((has_found_script, has_found_worker), (true, true));
    }

    #[test]
    fn processes_are_found_by_name_until_all_threads_have_ended() {
        let parse = |name: &str, state: char, threads: u32| {
            let rest = format!("3 1 1 0 -1 4194560 9 8 7 6 5 4 3 2 20 0 {threads} 0 4711 22");
            Process::parse(7, &format!("7 ({name}) {state} {rest}"))
        };
        let process = parse("a_very) long_na", 'S', 1).unwrap();
        assert_eq!((process.parent, process.start), (3, 4711));
        assert!(process.is_named("a_very) long_name_indeed") && !process.is_named("a_very"));
        assert!(parse("db", 'Z', 2).is_some() && parse("db", 'Z', 1).is_none());
    }
}
