//! Reads what the kernel says about a process in `/proc/PID/stat`.

use std::fs;

// The numbers of the fields, as in proc(5). The state is the first field after the name.
const STATE: usize = 3;
const PARENT: usize = 4;
const THREADS: usize = 20;
const START: usize = 22;

/// The fields of `/proc/PID/stat` that cman uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessStat {
    /// The name of the program, of which the kernel keeps 15 bytes.
    pub name: String,
    /// Whether the first thread has ended. Other threads may still run: see [`Self::has_ended`].
    pub is_zombie: bool,
    /// The id of the parent, or 0 if that is outside this PID namespace.
    pub parent: i32,
    /// The number of threads, including a first thread that has ended.
    pub threads: u32,
    /// The start time, in clock ticks since boot: see [`crate::clock::process_start`].
    pub start_ticks: u64,
}

impl ProcessStat {
    /// Returns `None` if there is no such process, or if the system hides it.
    #[must_use]
    pub fn read(pid: i32) -> Option<Self> {
        let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
        Self::parse(&String::from_utf8_lossy(&bytes))
    }

    /// Parses the content of the file. Returns `None` if a field is missing.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        // The name is in parentheses, and may itself contain any character.
        let (name, fields) = text.split_once('(')?.1.rsplit_once(')')?;
        let field = |number: usize| fields.split_whitespace().nth(number - STATE);
        Some(Self {
            name: name.to_owned(),
            is_zombie: matches!(field(STATE)?, "Z" | "X"),
            parent: field(PARENT)?.parse().ok()?,
            threads: field(THREADS)?.parse().ok()?,
            start_ticks: field(START)?.parse().ok()?,
        })
    }

    /// Whether all threads have ended, so that the process can no longer do anything.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.is_zombie && self.threads <= 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(name: &str, state: char, threads: u32) -> ProcessStat {
        let rest = format!("3 1 1 0 -1 4194560 9 8 7 6 5 4 3 2 20 0 {threads} 0 4711 22");
        ProcessStat::parse(&format!("7 ({name}) {state} {rest}")).unwrap()
    }

    #[test]
    fn the_fields_are_found_whatever_the_name_of_the_process() {
        let stat = stat("a (b) Z 2", 'S', 1);
        assert_eq!(stat.name, "a (b) Z 2");
        assert_eq!((stat.is_zombie, stat.parent, stat.start_ticks), (false, 3, 4711));

        assert_eq!(ProcessStat::parse("1 (init) S 0"), None);
    }

    #[test]
    fn a_zombie_has_not_ended_while_it_has_a_second_thread() {
        assert!(!stat("db", 'S', 1).has_ended());
        assert!(!stat("db", 'Z', 2).has_ended());
        assert!(stat("db", 'Z', 1).has_ended());
        assert!(stat("db", 'X', 0).has_ended());
    }
}
