//! Notices when a device of a service is in use on a node that does not hold its lock. Mounting it
//! on another node could then corrupt it, so the service must not start anywhere (KP-37).

use super::device::{Device, is_on_drbd};
use crate::users::{self, Files};
use cman_io::waker::Waker;
use cman_service::steps::StepList;
use cman_types::text::one_line;
use std::{
    fs, io,
    path::Path,
    sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    thread,
    time::Duration,
};

/// No event reports such a use, so it is polled. The interval is half the time for which other
/// nodes wait for a report before they request a new service (KP-10).
const INTERVAL: Duration = Duration::from_millis(500);
/// systemd writes this file in a container.
const CONTAINER_MARK: &str = "/run/systemd/container";

/// The handle of the polling thread, which ends when this is dropped. It is a separate thread
/// because a disk may hang, and a slow agent must not delay it.
#[derive(Debug)]
pub(super) struct DeviceWatcher {
    results: Receiver<Option<String>>,
    _alive: Sender<()>,
}

impl DeviceWatcher {
    /// `waker` is woken by the first result, and by each different one.
    pub(super) fn start(list: &StepList, waker: Waker) -> io::Result<Self> {
        let devices: Vec<_> = list.mounts().map(|mount| mount.device.clone()).collect();
        let (sender, results) = channel();
        let (alive, ended) = channel();
        thread::Builder::new().spawn(move || {
            let mut last = None;
            loop {
                let found = devices.iter().find_map(|name| use_of(name));
                if last.replace(found.clone()) != last && sender.send(found).is_ok() {
                    waker.wake();
                }
                if ended.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        })?;
        Ok(Self { results, _alive: alive })
    }

    /// The latest result, if there is a new one.
    pub(super) fn take_update(&self) -> Option<Option<String>> {
        self.results.try_iter().last()
    }
}

/// How this node uses a device, as a clause.
pub(super) fn use_of(name: &str) -> Option<String> {
    let device = Device::find(name).ok()??;
    // This comes first, because the search for a user reads the files of all processes.
    if is_on_drbd(name) || !device.is_busy() {
        return None;
    }
    let how = match visible_use(&device) {
        Some(how) => how,
        // The holder may have the same kernel, so a busy device alone says nothing about this node.
        None if Path::new(CONTAINER_MARK).exists() => return None,
        None => "is in use by the kernel; see `lsblk`".to_owned(),
    };
    Some(one_line(&format!("{name} {how}")))
}

fn visible_use(device: &Device) -> Option<String> {
    if let Some(entry) = device.mounts_of(Path::new("/proc/self")).next() {
        return Some(format!("is mounted on {}; unmount it", entry.mount.directory));
    }
    let files = Files::new(device.file_numbers(), Vec::new());
    let is_device = |link| fs::read_link(link).is_ok_and(|path| path == Path::new(&device.path));
    let found = users::processes(|process| {
        users::open_files(process).any(is_device)
            || device.is_seen_by(process)
            || files.are_used_by(process)
    });
    found.first().map(|(_, name)| format!("is in use by {name}"))
}
