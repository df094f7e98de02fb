//! Ends the processes that use a file system and unmounts it, until its device is free and another
//! node can safely mount it (KP-32).

use super::{
    Result,
    device::{Device, perform, query},
    mount::{real_directory, table},
    mount_point::{self, detach_everywhere},
};
use crate::{
    log,
    mounts::{self, Entry},
    users::{self, Files},
};
use cman_config::Mount;
use cman_io::{clock, mount_namespace, waker::Waker};
use rustix::process::{Pid, Signal, kill_process};
use std::{fs, path::Path, thread, time::Duration};

/// The time between SIGTERM and SIGKILL. An interactive shell ignores the first.
const KILL_AFTER: Duration = Duration::from_secs(1);
/// After this time the stop has failed, and the keeper repeats it.
const ATTEMPT_TIME: Duration = Duration::from_secs(5);
/// The pause between two rounds starts at the minimum, and doubles up to the maximum.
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
        if self.try_once(&[]).is_ok() {
            return Ok(());
        }
        let began = clock::now();
        let mut pause = PAUSE_MIN;
        let mut warned = Vec::new();
        loop {
            let is_late = clock::now() >= began + KILL_AFTER;
            let loops = self.detach_loops();
            let mounts = self.mounts(&loops)?;
            let files = self.files(&mounts)?;
            self.end_swapping(&files);
            let mut users = users::processes(|process| files.are_used_by(process));
            if is_late && users.is_empty() && mounts.is_empty() {
                users = self.clear_namespaces();
            }
            for (pid, name) in &users {
                if !warned.contains(pid) {
                    warned.push(*pid);
                    log(&format!(
                        "{}: terminating {name}, which is using {}",
                        self.service, self.device.path
                    ));
                    let _has_ended = kill_process(*pid, Signal::TERM);
                } else if is_late {
                    let _has_ended = kill_process(*pid, Signal::KILL);
                }
            }
            thread::sleep(pause);
            pause = (pause * 2).min(PAUSE_MAX);
            match (self.try_once(&loops), users.first()) {
                (Err(_), _) if clock::now() < began + ATTEMPT_TIME => {}
                (Err(_), Some((_, name))) => return Err(format!("{name} uses it")),
                (result, _) => return result,
            }
        }
    }

    /// Unmounts everything that needs the device, and verifies that the device is free.
    fn try_once(&self, loops: &[String]) -> Result<()> {
        let mounts = self.mounts(loops)?;
        let leaving = mounts::leaving_with(&mounts, &table()?);
        for entry in mounts.iter().rev() {
            // An unmount propagates to every peer of the parent mount. After `mount --rbind`, that
            // would remove the node's own mounts, so a foreign parent is made private first. For
            // mounts of the device itself, the propagation is wanted.
            let parent = mounts.iter().find(|other| other.id == entry.parent);
            if let Some(foreign) = parent.filter(|parent| !self.device.is_source_of(parent)) {
                mount_point::make_private(foreign.directory(), self.cancel)?;
            }
            // Unmounting a frozen file system succeeds, but leaves its device in use, and takes
            // away the directory that a thaw needs (KP-45).
            while self.device.is_source_of(entry)
                && crate::freeze::is_frozen(&entry.mount.directory).unwrap_or(false)
            {
                thread::sleep(Duration::from_millis(100));
            }
            mount_point::unmount(entry.directory(), self.cancel)?;
            // Sandboxes keep their copies of such a tree, and with them the device.
            let is_bind = !self.device.is_source_of(entry) && !leaving.contains(&entry.number);
            if is_bind && parent.is_some_and(|parent| self.device.is_source_of(parent)) {
                let _is_checked_below = detach_everywhere(entry.directory());
            }
        }
        // The file of a device vanishes when its disk does.
        let is_busy = if self.was_free && self.device.is_at(&self.device.path) {
            self.device.is_busy()
        } else {
            !users::processes(|process| self.device.is_seen_by(process)).is_empty()
        };
        if is_busy || self.device.has_live_btrfs() || !self.mounts(loops)?.is_empty() {
            return Err(format!("{} is still in use", self.mount.device));
        }
        Ok(())
    }

    /// The mounts of the file system, of these loop devices and of overlays with a layer in it, and
    /// all mounts on them, each after its parent.
    fn mounts(&self, loops: &[String]) -> Result<Vec<Entry>> {
        let directory = real_directory(self.mount);
        // The layers of the root have paths of another namespace.
        let has_layer = |entry: &Entry| {
            entry.mount.directory != "/"
                && entry.layers.iter().any(|layer| layer.starts_with(&directory))
        };
        let needs_device = |entry: &Entry| {
            self.device.is_source_of(entry)
                || loops.iter().any(|path| is_on_loop(&entry.mount.device, path))
                || has_layer(entry)
        };
        let mut rest = table()?;
        let mut found = Vec::<Entry>::new();
        while let Some(index) = rest.iter().position(|entry| {
            found.iter().any(|other| other.id == entry.parent) || needs_device(entry)
        }) {
            found.push(rest.remove(index));
        }
        Ok(found)
    }

    fn files(&self, mounts: &[Entry]) -> Result<Files> {
        let own = mounts.iter().filter(|entry| self.device.is_source_of(entry));
        let mut numbers = mounts::leaving_with(mounts, &table()?);
        numbers.extend(own.map(|entry| entry.number.clone()));
        numbers.extend(self.device.file_numbers());
        Ok(Files::new(numbers, mounts.iter().map(|entry| entry.id).collect()))
    }

    /// Returns the loop devices whose files are in the file system. Each ends with its last user.
    fn detach_loops(&self) -> Vec<String> {
        let arguments = ["--list", "--noheadings", "--output", "NAME,BACK-MAJ:MIN"];
        let list = query("losetup", &arguments, self.cancel).unwrap_or_default();
        let rows = list.lines().filter_map(|line| line.split_once(' '));
        let numbers = self.device.file_numbers();
        let own = rows.filter(|(_, found)| numbers.iter().any(|number| number == found.trim()));
        let loops: Vec<_> = own.map(|(path, _)| path.to_owned()).collect();
        for path in &loops {
            let _is_checked_later = perform("losetup", &["--detach", path], self.cancel);
        }
        loops
    }

    fn end_swapping(&self, files: &Files) {
        let list = fs::read_to_string("/proc/swaps").unwrap_or_default();
        let paths = list.lines().skip(1).filter_map(|line| line.split(' ').next());
        for path in paths.map(mounts::unescaped).filter(|path| files.contains(Path::new(path))) {
            let _is_checked_later = perform("swapoff", &[&path], self.cancel);
        }
    }

    /// Unmounts the copies that other mount namespaces have only inherited. Returns the processes
    /// that still have the file system, such as a container with a volume.
    fn clear_namespaces(&self) -> Vec<(Pid, String)> {
        let directory = real_directory(self.mount);
        let users = users::processes(|process| {
            if self.device.mounts_of(process).any(|entry| entry.directory() == directory) {
                let namespace = process.join("ns/mnt");
                let _is_checked_below = mount_namespace::detach(&namespace, &directory);
            }
            self.device.is_seen_by(process)
        });
        // A namespace may have no process, or hide the mount from its processes.
        let is_busy = || self.device.is_busy() || self.device.has_live_btrfs();
        if self.was_free && users.is_empty() && is_busy() {
            let _is_checked_later = detach_everywhere(&directory);
        }
        // After a new mount by hand, each process of the machine has the file system.
        if self.mounts(&[]).is_ok_and(|own| own.is_empty()) { users } else { Vec::new() }
    }
}

/// Whether a device is this loop device, or one of its partitions.
fn is_on_loop(device: &str, path: &str) -> bool {
    device.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('p'))
}
