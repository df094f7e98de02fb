//! Ends the processes that use a file system and unmounts it, until its device is free and another
//! node can safely mount it (KP-32).
//!
//! Besides open files, several things can keep a device busy: bind mounts, mounts on top of the
//! file system, loop devices and swap files in it, overlays with a layer in it, and copies of the
//! mount in other mount namespaces. All of them are removed.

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

/// The time between SIGTERM and SIGKILL. An interactive shell ignores SIGTERM.
const KILL_AFTER: Duration = Duration::from_secs(1);
/// After this time the stop has failed, and cman repeats it later.
const ATTEMPT_TIME: Duration = Duration::from_secs(5);
/// The pause between two rounds starts at the minimum, and doubles up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);
const THAW_POLL_INTERVAL: Duration = Duration::from_millis(100);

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
    /// Tries a plain unmount first. If that fails, ends the users in rounds until the device is
    /// free.
    pub(super) fn run(&self) -> Result<()> {
        if self.try_once(&[]).is_ok() {
            return Ok(());
        }

        let began = clock::now();
        let mut pause = PAUSE_MIN;
        let mut terminated = Vec::new();
        loop {
            let may_kill = clock::now() >= began + KILL_AFTER;
            let loop_devices = self.detach_loop_devices();
            let mounts = self.dependent_mounts(&loop_devices)?;
            let files = self.files(&mounts)?;
            self.end_swapping(&files);
            let mut users = users::processes(|process| files.are_used_by(process));
            // If nothing is left in this namespace, the device must be held by another one.
            if may_kill && users.is_empty() && mounts.is_empty() {
                users = self.clear_namespaces();
            }

            for (pid, name) in &users {
                if !terminated.contains(pid) {
                    terminated.push(*pid);
                    log(&format!(
                        "{}: terminating {name}, which is using {}",
                        self.service, self.device.path
                    ));
                    let _has_ended = kill_process(*pid, Signal::TERM);
                } else if may_kill {
                    let _has_ended = kill_process(*pid, Signal::KILL);
                }
            }

            thread::sleep(pause);
            pause = (pause * 2).min(PAUSE_MAX);
            // Go on while there is time. A final error names a process that uses the device, if one
            // is known.
            match (self.try_once(&loop_devices), users.first()) {
                (Err(_), _) if clock::now() < began + ATTEMPT_TIME => {}
                (Err(_), Some((_, name))) => return Err(format!("{name} uses it")),
                (result, _) => return result,
            }
        }
    }

    /// Unmounts everything that needs the device, and verifies that the device is free.
    fn try_once(&self, loop_devices: &[String]) -> Result<()> {
        let mounts = self.dependent_mounts(loop_devices)?;
        let vanishing_file_systems = mounts::leaving_with(&mounts, &table()?);
        for entry in mounts.iter().rev() {
            // An unmount propagates to every peer of the parent mount. If somebody has bound a tree
            // of the node into this file system with `mount --rbind`, unmounting its parts would
            // also remove the node's own mounts. So a parent from another file system is made
            // private first. For the mounts of the device itself, the propagation is wanted.
            let parent = mounts.iter().find(|other| other.id == entry.parent);
            if let Some(foreign) = parent.filter(|parent| !self.device.is_source_of(parent)) {
                mount_point::make_private(foreign.directory(), self.cancel)?;
            }

            // A file system may have been frozen, as by fsfreeze(8). Wait until the main process of
            // cman-services has thawed it. Unmounting it would succeed, but would leave the device
            // in use, and remove the directory that a thaw needs (KP-45).
            while self.device.is_source_of(entry)
                && crate::freeze::is_frozen(&entry.mount.directory).unwrap_or(false)
            {
                thread::sleep(THAW_POLL_INTERVAL);
            }
            mount_point::unmount(entry.directory(), self.cancel)?;

            // This mount may have been a bind mount, into the service's file system, of another
            // file system that stays mounted elsewhere. Sandboxed services have their own copies of
            // such a mount, and those copies keep the device in use.
            let is_bind =
                !self.device.is_source_of(entry) && !vanishing_file_systems.contains(&entry.number);
            if is_bind && parent.is_some_and(|parent| self.device.is_source_of(parent)) {
                let _is_checked_below = detach_everywhere(entry.directory());
            }
        }

        // Opening the device exclusively is the best test. It works only if the device was free
        // before the mount, and if its file in `/dev` has not vanished with a lost disk. Otherwise
        // search the mount tables of all processes.
        let is_busy = if self.was_free && self.device.is_at(&self.device.path) {
            self.device.is_busy()
        } else {
            !users::processes(|process| self.device.is_seen_by(process)).is_empty()
        };
        if is_busy
            || self.device.has_live_btrfs()
            || !self.dependent_mounts(loop_devices)?.is_empty()
        {
            return Err(format!("{} is still in use", self.mount.device));
        }
        Ok(())
    }

    /// All mounts that keep the device busy, each after its parent: those of its file system, of
    /// these loop devices and of overlays with a layer in it, and everything that is mounted on top
    /// of them.
    fn dependent_mounts(&self, loop_devices: &[String]) -> Result<Vec<Entry>> {
        let directory = real_directory(self.mount);
        // If the root directory is an overlay, as in a container, the paths of its layers belong to
        // another namespace, and must not be compared.
        let has_layer = |entry: &Entry| {
            entry.mount.directory != "/"
                && entry.layers.iter().any(|layer| layer.starts_with(&directory))
        };
        let needs_device = |entry: &Entry| {
            self.device.is_source_of(entry)
                || loop_devices.iter().any(|path| is_on_loop(&entry.mount.device, path))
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

    /// Describes the files whose users have to end before these mounts can be removed.
    fn files(&self, mounts: &[Entry]) -> Result<Files> {
        let own = mounts.iter().filter(|entry| self.device.is_source_of(entry));
        let mut numbers = mounts::leaving_with(mounts, &table()?);
        numbers.extend(own.map(|entry| entry.number.clone()));
        numbers.extend(self.device.file_numbers());
        Ok(Files::new(numbers, mounts.iter().map(|entry| entry.id).collect()))
    }

    /// Detaches the loop devices whose backing files are in the file system, and returns their
    /// paths. The kernel delays the detaching of each one until its last user has gone.
    fn detach_loop_devices(&self) -> Vec<String> {
        let arguments = ["--list", "--noheadings", "--output", "NAME,BACK-MAJ:MIN"];
        let list = query("losetup", &arguments, self.cancel).unwrap_or_default();
        let rows = list.lines().filter_map(|line| line.split_once(' '));
        let numbers = self.device.file_numbers();
        let own = rows.filter(|(_, found)| numbers.iter().any(|number| number == found.trim()));
        let loop_devices: Vec<_> = own.map(|(path, _)| path.to_owned()).collect();
        for path in &loop_devices {
            let _is_checked_later = perform("losetup", &["--detach", path], self.cancel);
        }
        loop_devices
    }

    /// Turns off the swap files among `files`.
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

        // If the device is still busy, the mount is in a namespace that has no process, or that
        // hides the mount from its processes. Removing the directory detaches the mount there too.
        let is_busy = || self.device.is_busy() || self.device.has_live_btrfs();
        if self.was_free && users.is_empty() && is_busy() {
            let _is_checked_later = detach_everywhere(&directory);
        }

        // If somebody has just mounted the file system again by hand, every process of the machine
        // sees it. They must not all be killed.
        if self.dependent_mounts(&[]).is_ok_and(|own| own.is_empty()) { users } else { Vec::new() }
    }
}

/// Whether a device is this loop device, or one of its partitions.
fn is_on_loop(device: &str, path: &str) -> bool {
    device.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('p'))
}
