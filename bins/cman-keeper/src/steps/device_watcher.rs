//! Notices when a block device of a service is in use on a node that is not running the service,
//! for example because somebody has mounted it by hand. Mounting it on another node too could
//! corrupt it, so the service must then not start anywhere (KP-37).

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

/// No event reports the use of a device, so it is polled. Before other nodes try to start a new
/// service, they wait twice this long for this node's objection (KP-10).
const INTERVAL: Duration = Duration::from_millis(500);
/// systemd writes this file in a container.
const CONTAINER_MARK: &str = "/run/systemd/container";

/// The handle of the polling thread, which ends when this is dropped. It is a separate thread
/// because a disk may hang, and because other work, such as a slow OCF agent, must not delay the
/// polling.
#[derive(Debug)]
pub(super) struct DeviceWatcher {
    /// Each result describes a use of a device, or is `None` if all devices are free.
    results: Receiver<Option<String>>,
    /// Nothing is ever sent. The thread ends when it sees this channel close.
    _alive: Sender<()>,
}

impl DeviceWatcher {
    /// Watches the devices of the mounts in `list`. `waker` is woken for the first result, and
    /// whenever the result changes.
    pub(super) fn start(list: &StepList, waker: Waker) -> io::Result<Self> {
        let devices: Vec<_> = list.mounts().map(|mount| mount.device.clone()).collect();
        let (sender, results) = channel();
        let (alive, ended) = channel();

        thread::Builder::new().spawn(move || {
            let mut last = None;
            loop {
                let found = devices.iter().find_map(|name| use_of(name));
                if last.as_ref() != Some(&found) {
                    last = Some(found.clone());
                    if sender.send(found).is_ok() {
                        waker.wake();
                    }
                }
                if ended.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        })?;
        Ok(Self { results, _alive: alive })
    }

    /// The latest result, if there is a new one. `Some(None)` means that all devices are free.
    pub(super) fn take_update(&self) -> Option<Option<String>> {
        self.results.try_iter().last()
    }
}

/// Describes for an operator how this node is using a device. `None` if the device is free.
pub(super) fn use_of(name: &str) -> Option<String> {
    let device = Device::find(name).ok()??;
    // The cheap test comes first, because the search for a user reads the files of all processes. A
    // DRBD device is skipped, because the test opens it, which only the node that runs the service
    // may do.
    if is_on_drbd(name) || !device.is_busy() {
        return None;
    }

    let how = match visible_use(&device) {
        Some(how) => how,
        // Nodes in containers may share a kernel, so the device may be busy only because another
        // node is running the service.
        None if Path::new(CONTAINER_MARK).exists() => return None,
        None => "is in use by the kernel; see `lsblk`".to_owned(),
    };
    Some(one_line(&format!("{name} {how}")))
}

/// Names the mount or the process that uses a busy device, if this node can see one.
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
