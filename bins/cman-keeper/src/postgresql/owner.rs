//! Runs programs and changes files as the user `postgres`.
//!
//! That user owns the directories of an instance, and any superuser of the database can act as it.
//! If root wrote there, a symbolic link could redirect the write to any file of the machine.

use super::Result;
use crate::child::{self, RunOptions, Stream};
use cman_io::{accounts, waker::Waker};
use rustix::{
    process::{Gid, Uid},
    thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid},
};
use std::{
    io, os::unix::process::CommandExt, path::Path, process::Command, thread, time::Duration,
};

pub(super) const USER: &str = "postgres";
const OUTPUT_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) group: u32,
}

impl Owner {
    pub(super) fn find() -> Result<Self> {
        let ids = accounts::user_id(USER).zip(accounts::group_id(USER));
        let (user, group) = ids.ok_or("there is no user postgres; install PostgreSQL")?;
        Ok(Self { user, group })
    }

    /// Does `work` in a thread that has only the rights of the owner.
    pub(super) fn act<T: Send>(self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let as_owner = || {
            // The real ids stay, so that the owner's processes cannot signal this program.
            set_thread_groups(&[])?;
            set_thread_res_gid(None, Gid::from_raw(self.group), None)?;
            set_thread_res_uid(None, Uid::from_raw(self.user), None)?;
            work()
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new().spawn_scoped(scope, as_owner)?;
            thread.join().map_err(|_| io::Error::other("its thread has failed"))?
        })
    }

    /// A command that runs as the owner, and prints English.
    pub(super) fn command(self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.uid(self.user).gid(self.group).current_dir("/");
        command.env_clear().env("LC_ALL", "C").env("PATH", "/usr/bin:/bin");
        command
    }
}

/// Runs a program, and returns the chosen stream. The error has its last words.
pub(super) fn run(
    command: &mut Command,
    stream: Stream,
    timeout: Duration,
    cancel: Option<&Waker>,
) -> Result<String> {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default().to_owned();
    let failed = |why: &dyn std::fmt::Display| format!("{} has failed: {why}", program.display());
    let cancel = &cancel.cloned().map_or_else(Waker::new, Ok).map_err(|error| failed(&error))?;

    let output_bytes_max = OUTPUT_BYTES_MAX;
    let options = RunOptions { timeout, cancel, stream, output_bytes_max, starts_daemons: false };
    match child::run(command, options) {
        (Ok(0), output) => Ok(output),
        (Ok(status), output) if output.is_empty() => Err(failed(&format!("status {status}"))),
        (Ok(_), output) => Err(failed(&cause_in(&output))),
        (Err(error), _) => Err(failed(&error)),
    }
}

/// The line in which one of PostgreSQL's programs says what has gone wrong.
pub(super) fn cause_in(output: &str) -> &str {
    let after_label = |line| {
        let labels = ["FATAL: ", "ERROR: ", "error: "].into_iter();
        labels.filter_map(|label| str::split_once(line, label)).map(|(_, cause)| cause).next()
    };
    let first_error = output.lines().find_map(after_label);
    first_error.or_else(|| output.lines().next_back()).unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_the_first_error_without_its_labels() {
        let refused = "psql: error: connection to server failed: FATAL:  no pg_hba.conf entry\n";
        assert_eq!(cause_in(refused), "no pg_hba.conf entry");
        assert_eq!(cause_in("1/2 kB\npg_basebackup: error: no space\nremoving\n"), "no space");
        assert_eq!(cause_in("first\nJob failed.\n"), "Job failed.");
    }
}
