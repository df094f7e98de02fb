//! KP-32: ends the users of a file system, and unmounts it until its device is free.

use super::{
    Result,
    device::{Device, perform},
    mount::{real_directory, table},
};
use crate::{
    log,
    mounts::{self, Entry},
};
use cman_config::Mount;
use cman_io::{clock, waker::Waker};
use rustix::{
    fs::{AtFlags, CWD, StatxFlags, statx},
    process::{Pid, Signal, kill_process},
};
use std::{fs, path::Path, thread, time::Duration};

/// The time between SIGTERM and SIGKILL. An interactive shell ignores the first.
const KILL_AFTER: Duration = Duration::from_secs(1);
/// After this time the stop has failed, and the keeper repeats it.
const ATTEMPT_TIME: Duration = Duration::from_secs(5);
/// The pause between two rounds doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Unmounter<'a> {
    pub(super) service: &'a str,
    pub(super) mount: &'a Mount,
    pub(super) device: Device,
    /// Whether the device is known to have been free before the mount.
    pub(super) was_free: bool,
    pub(super) cancel: &'a Waker,
}

impl Unmounter<'_> {
    pub(super) fn run(&self) -> Result<()> {
        if self.try_once().is_ok() {
            return Ok(());
        }
        let (began, mut pause, mut warned) = (clock::now(), PAUSE_MIN, Vec::new());
        loop {
            let is_late = clock::now() >= began + KILL_AFTER;
            let mut users = self.users(&self.mounts()?);
            if is_late && users.is_empty() && self.mounts()?.is_empty() {
                users = self.clear_namespaces();
            }
            for (pid, name) in &users {
                if !warned.contains(pid) {
                    warned.push(*pid);
                    log(&format!("{}: ends {name}, which uses {}", self.service, self.device.path));
                    let _has_ended = kill_process(*pid, Signal::TERM);
                } else if is_late {
                    let _has_ended = kill_process(*pid, Signal::KILL);
                }
            }
            thread::sleep(pause);
            pause = (pause * 2).min(PAUSE_MAX);
            match (self.try_once(), users.first()) {
                (Err(_), _) if clock::now() < began + ATTEMPT_TIME => {}
                (Err(_), Some((_, name))) => return Err(format!("{name} uses it")),
                (result, _) => return result,
            }
        }
    }

    fn try_once(&self) -> Result<()> {
        for entry in self.mounts()?.iter().rev() {
            perform("umount", &[&entry.mount.directory], self.cancel)?;
        }
        // The file of a device vanishes when its disk does.
        let is_busy = if self.was_free && self.device.is_at(&self.device.path) {
            self.device.is_busy()
        } else {
            !mounts::processes(|process| self.is_seen_by(process)).is_empty()
        };
        if is_busy || !self.mounts()?.is_empty() {
            return Err(format!("{} is still in use", self.mount.device));
        }
        Ok(())
    }

    /// The mounts of the file system and all mounts on them, each after its parent.
    fn mounts(&self) -> Result<Vec<Entry>> {
        let (mut rest, mut found) = (table()?, Vec::<Entry>::new());
        while let Some(index) = rest.iter().position(|entry| {
            found.iter().any(|it| it.id == entry.parent) || self.device.is_source_of(entry)
        }) {
            found.push(rest.remove(index));
        }
        Ok(found)
    }

    /// Numbers decide, because a path may also be that of a file which the mount hides.
    fn users(&self, mounts: &[Entry]) -> Vec<(Pid, String)> {
        let own = mounts.iter().filter(|entry| self.device.is_source_of(entry));
        let numbers: Vec<_> = own.map(|it| &it.number).chain([&self.device.number]).collect();
        let is_own = |major: u32, minor: u32| numbers.contains(&&format!("{major}:{minor}"));
        // The flag keeps a dead NFS server from blocking this call.
        let is_inside = |link| {
            statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::MNT_ID).is_ok_and(|file| {
                let has_id =
                    StatxFlags::from_bits_retain(file.stx_mask).contains(StatxFlags::MNT_ID);
                is_own(file.stx_dev_major, file.stx_dev_minor)
                    || has_id && mounts.iter().any(|entry| entry.id == file.stx_mnt_id)
            })
        };
        let is_mapped = |line: &str| {
            let (major, minor) = line.split(' ').nth(3)?.split_once(':')?;
            Some(is_own(u32::from_str_radix(major, 16).ok()?, u32::from_str_radix(minor, 16).ok()?))
        };
        mounts::processes(|process| {
            let maps = || fs::read(process.join("maps")).unwrap_or_default();
            mounts::open_files(process).any(is_inside)
                || String::from_utf8_lossy(&maps()).lines().any(|it| is_mapped(it) == Some(true))
        })
    }

    fn mounts_of(&self, process: &Path) -> impl Iterator<Item = Entry> {
        let table = mounts::table_of(process).unwrap_or_default();
        table.into_iter().filter(|entry| self.device.is_source_of(entry))
    }

    fn is_seen_by(&self, process: &Path) -> bool {
        self.mounts_of(process).next().is_some()
    }

    /// Unmounts the copies that other mount namespaces have only inherited. Returns the processes
    /// that still have the file system, such as a container with a volume.
    fn clear_namespaces(&self) -> Vec<(Pid, String)> {
        let directory = real_directory(self.mount);
        let users = mounts::processes(|process| {
            if self.mounts_of(process).any(|entry| entry.directory() == directory) {
                let paths =
                    [&process.join("ns/mnt"), &directory].map(|it| it.display().to_string());
                let arguments = ["--lazy", "--namespace", &paths[0], &paths[1]];
                let _is_checked_below = perform("umount", &arguments, self.cancel);
            }
            self.is_seen_by(process)
        });
        // After a new mount by hand, each process of the machine has the file system.
        if self.mounts().is_ok_and(|own| own.is_empty()) { users } else { Vec::new() }
    }
}
