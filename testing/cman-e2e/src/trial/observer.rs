//! Watches which machine has the mount, the database, the address and the job, without asking cman.
//!
//! Each of these four is a *trace*, and the judge has to know if two machines had one at once. The
//! machines have no common clock, and a paused one has a wrong clock. So all times are taken here.
//! A thread for each machine keeps asking a small program there. If several answers in a row show a
//! trace, it was certainly there from the arrival of the first answer until the last question was
//! sent. Such a time is a [`Spell`], and two spells that intersect prove an overlap, however slow
//! the network is.

use super::servers::Servers;
use anyhow::{Context, Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    collections::BTreeMap,
    fmt,
    io::{BufRead, BufReader, Write},
    ops::Range,
    os::unix::process::CommandExt,
    process::{Child, Stdio},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::sleep,
    time::{Duration, Instant},
};

/// The job holds a lock on this file while it runs.
pub(super) const JOB_LOCK: &str = "/run/trial-job.lock";

/// The pause between two questions is ten times as long as an answer takes, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(40);
const PAUSE_MAX: Duration = Duration::from_millis(400);
/// If two answers are further apart, the trace could have left the machine and returned between
/// them.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// After this time without an answer, the observer connects anew.
const ANSWER_MAX: Duration = Duration::from_secs(20);

/// Answers each line with the boot id, and with the names of the traces. It reads only `/proc`, so
/// it works while a disk hangs. It starts no process, so it costs a slow machine little.
const PROGRAM: &str = r#"touch $lock
file=$(printf '%02x:%02x:%d' $(stat --format '%Hd %Ld %i' $lock))
exec mawk -W interactive -v address="$address" -v file="$file" '
function text(path,  line, all) {
    while ((getline line <path) > 0) all = all line " "
    close(path)
    return all
}
{
    answer = text("/proc/sys/kernel/random/boot_id")
    if (index(text("/proc/mounts"), " /srv/db ")) answer = answer " mount"
    if (index(text("/proc/net/unix"), "/.s.PGSQL.5432 ")) answer = answer " database"
    if (text("/proc/net/fib_trie") ~ ("-- " address " +/32 host LOCAL")) answer = answer " address"
    if (index(text("/proc/locks"), " " file " ")) answer = answer " job"
    print answer
}'"#;

/// A sign that a machine runs the database or the job.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Trace {
    Mount,
    Database,
    Address,
    Job,
}

impl Trace {
    pub(super) const ALL: [Self; 4] = [Self::Mount, Self::Database, Self::Address, Self::Job];
}

impl fmt::Display for Trace {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// A time in which a machine certainly had a trace. After only one answer, the range is empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Spell {
    pub(super) machine: usize,
    pub(super) trace: Trace,
    pub(super) time: Range<Instant>,
}

/// A time in which two machines certainly had the same trace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Overlap {
    pub(super) machines: [usize; 2],
    pub(super) trace: Trace,
    pub(super) time: Range<Instant>,
}

/// All that the machines have answered.
#[derive(Clone, Debug, Default)]
pub(super) struct Observations {
    pub(super) spells: Vec<Spell>,
    /// When each further boot of a machine was first seen.
    pub(super) boots: Vec<(usize, Instant)>,
    boot_ids: BTreeMap<usize, String>,
    /// For each machine and trace in the last answer, the index of its spell.
    current: BTreeMap<(usize, Trace), usize>,
    /// When the last answered question was sent to each machine.
    last_asked: BTreeMap<usize, Instant>,
}

impl Observations {
    /// Adds the answer to a question that was sent at `time.start`, and answered at `time.end`.
    fn add(&mut self, machine: usize, time: Range<Instant>, answer: &str) {
        let mut words = answer.split_whitespace();
        let boot_id = words.next().unwrap_or_default().to_owned();
        let has_booted =
            self.boot_ids.insert(machine, boot_id.clone()).is_some_and(|last| last != boot_id);
        if has_booted {
            self.boots.push((machine, time.end));
        }

        let last_asked = self.last_asked.insert(machine, time.start);
        let is_unbroken =
            !has_booted && last_asked.is_some_and(|last| time.end - last <= SILENCE_MAX);
        let present: Vec<_> = words.collect();
        for trace in Trace::ALL {
            let running = self.current.remove(&(machine, trace));
            if !present.contains(&trace.to_string().as_str()) {
                continue;
            }
            let index = match running {
                Some(index) if is_unbroken => {
                    self.spells[index].time.end = time.start;
                    index
                }
                _ => {
                    self.spells.push(Spell { machine, trace, time: time.end..time.end });
                    self.spells.len() - 1
                }
            };
            self.current.insert((machine, trace), index);
        }
    }

    /// The overlaps that have lasted beyond this moment.
    pub(super) fn overlaps_since(&self, moment: Instant) -> Vec<Overlap> {
        let recent: Vec<_> = self.spells.iter().filter(|spell| spell.time.end > moment).collect();
        let mut overlaps = Vec::new();
        for (index, one) in recent.iter().enumerate() {
            for other in &recent[index + 1..] {
                let time = one.time.start.max(other.time.start)..one.time.end.min(other.time.end);
                if one.trace == other.trace && one.machine != other.machine && !time.is_empty() {
                    overlaps.push(Overlap {
                        machines: [one.machine, other.machine],
                        trace: one.trace,
                        time,
                    });
                }
            }
        }
        overlaps
    }

    /// Whether a machine has answered a question that was sent after this moment.
    pub(super) fn has_answered(&self, machine: usize, moment: Instant) -> bool {
        self.last_asked.get(&machine).is_some_and(|&asked| asked > moment)
    }

    /// The machine that was seen last with this trace, if that was after this moment.
    pub(super) fn machine_with(&self, trace: Trace, moment: Instant) -> Option<usize> {
        let recent =
            self.spells.iter().filter(|spell| spell.trace == trace && spell.time.end > moment);
        recent.max_by_key(|spell| spell.time.end).map(|spell| spell.machine)
    }
}

/// Collects the observations of all machines.
#[derive(Debug, Default)]
pub(super) struct Observer {
    observations: Mutex<Observations>,
    is_stopped: AtomicBool,
}

impl Observer {
    pub(super) fn observations(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches one machine through all its boots, until [`Self::stop`] is called.
    pub(super) fn watch(&self, servers: Servers<'_>, machine: usize) {
        while !self.is_stopped.load(Ordering::Relaxed) {
            let _is_unreachable = self.watch_connection(servers, machine);
            sleep(PAUSE_MAX);
        }
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    fn watch_connection(&self, servers: Servers<'_>, machine: usize) -> Result<()> {
        let script = format!("address={} lock={JOB_LOCK}\n{PROGRAM}", servers.settings().address);
        let mut command = servers.testbed.command(machine, &script)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.process_group(0).spawn()?;

        let result = self.keep_asking(&mut child, machine);
        let _has_ended = child.kill();
        child.wait()?;
        result
    }

    fn keep_asking(&self, child: &mut Child, machine: usize) -> Result<()> {
        let mut questions = child.stdin.take().context("no input")?;
        let mut answers = BufReader::new(child.stdout.take().context("no output")?);
        while !self.is_stopped.load(Ordering::Relaxed) {
            let asked = Instant::now();
            questions.write_all(b"\n")?;
            let mut readable = [PollFd::new(answers.get_ref(), PollFlags::IN)];
            ensure!(poll(&mut readable, Some(&Timespec::try_from(ANSWER_MAX)?))? > 0, "no answer");
            let mut answer = String::new();
            answers.read_line(&mut answer)?;
            ensure!(answer.ends_with('\n'), "the connection has ended");

            self.observations().add(machine, asked..Instant::now(), &answer);
            sleep((10 * asked.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each answer is a machine, the tenths of a second of the question and the answer, and the
    /// text.
    fn overlaps(answers: &[(usize, u32, u32, &str)]) -> Vec<Trace> {
        let start = Instant::now();
        let at = |tenths| start + tenths * Duration::from_millis(100);
        let mut observations = Observations::default();
        for &(machine, asked, answered, text) in answers {
            observations.add(machine, at(asked)..at(answered), text);
        }
        observations.overlaps_since(start).iter().map(|overlap| overlap.trace).collect()
    }

    #[test]
    fn a_trace_on_two_machines_is_found() {
        let answers = [
            (1, 0, 1, "a mount job"),
            (2, 2, 3, "b mount"),
            (1, 4, 5, "a mount job"),
            (2, 6, 7, "b mount"),
        ];
        assert_eq!(overlaps(&answers), [Trace::Mount]);
    }

    /// The second answer of machine 1 may have been given at time 3, before the handover.
    #[test]
    fn a_late_answer_is_not_taken_for_an_overlap() {
        let answers = [
            (1, 0, 1, "a mount"),
            (2, 4, 5, "b mount"),
            (2, 6, 7, "b mount"),
            (1, 2, 9, "a mount"),
        ];
        assert_eq!(overlaps(&answers), []);
    }

    #[test]
    fn a_trace_may_have_been_elsewhere_while_its_machine_was_silent() {
        let answers = [
            (1, 0, 1, "a mount"),
            (2, 40, 41, "b mount"),
            (2, 50, 51, "b mount"),
            (1, 90, 91, "a mount"),
        ];
        assert_eq!(overlaps(&answers), []);
    }
}
