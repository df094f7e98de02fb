//! Simulates a test machine's path to shared disks, such as a SAN link, which can fail or hang.
//!
//! The machines are containers on one kernel. Each gets a loop device of its own for a disk, on a
//! FUSE file that a thread of this process serves from the shared image. So, as with separate
//! kernels, a machine cannot see the mounts of the others, and a second mount does damage.
//!
//! No signal can kill a task that waits for a hanging path, so the path must not outlive its test.
//! Dropping it fails all requests. If this process is killed instead, the kernel does the same when
//! it closes `/dev/fuse`. The FUSE file is in no mount table, so nothing is left to unmount.

mod fuse;

use super::Machines;
use crate::{command::system_command, loop_device::LoopDevice};
use anyhow::{Context, Result, ensure};
use rustix::{
    fs::{Mode, OFlags, open},
    io::Errno,
};
use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Stdio},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The URL of the disk that [`DiskPath::attach_witness`] makes. It is the one that the manual uses.
pub const WITNESS_URL: &str = "disk:///dev/disk/by-partlabel/witness";
const WITNESS_BYTES: u64 = 1 << 20;

/// How long the kernel may need to unmount the file systems of a machine that has ended.
const UNMOUNT_MAX: Duration = Duration::from_secs(60);

/// A script that mounts the FUSE connection on its stdin over the image `$1`, and attaches a loop
/// device to it. Its mount namespace ends with it, and then only the device keeps the file system
/// alive.
const ATTACH: &str = r#"
    mount --internal-only -t fuse -o fd=0,rootmode=100600,user_id=0,group_id=0 disk-path "$1"
    exec losetup --find --show "$1" </dev/null"#;

/// What a path does with reads, writes and flushes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PathState {
    /// It carries them out.
    #[default]
    Works,
    /// It answers them with `EIO`.
    Fails,
    /// It holds them until it has another state.
    Hangs,
}

/// The state of a path, shared with the threads that serve it.
#[derive(Clone, Debug, Default)]
pub struct PathControl(Arc<SharedState>);

#[derive(Debug, Default)]
struct SharedState {
    state: Mutex<PathState>,
    changed: Condvar,
}

impl PathControl {
    fn state(&self) -> MutexGuard<'_, PathState> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, state: PathState) {
        *self.state() = state;
        self.0.changed.notify_all();
    }

    /// Waits while the path hangs, and returns the state that follows.
    fn state_after_hang(&self) -> PathState {
        let state = self.0.changed.wait_while(self.state(), |state| *state == PathState::Hangs);
        *state.unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets all requests fail, for a machine that has been reset or switched off.
    ///
    /// A real machine loses its pending and cached writes. Those of a container belong to the
    /// shared kernel, which writes them when the last process has left the container's mounts. That
    /// can be after another machine has taken the disk, because an `nsenter` that was paused
    /// together with the container survives its reset.
    pub fn discard_requests(&self) {
        self.set(PathState::Fails);
    }
}

/// A path with any number of disks, which all have its state.
#[derive(Debug, Default)]
pub struct DiskPath {
    control: PathControl,
    disks: Vec<Disk>,
}

#[derive(Debug)]
struct Disk {
    device: PathBuf,
    /// A process that keeps the device open until its stdin is closed. The last close of a device
    /// waits for its writes. If this process did that while it is dying, it would wait for its own
    /// FUSE thread forever.
    holder: Child,
}

impl DiskPath {
    /// Gives a machine the image as `/dev/NAME`, also for later boots, in place of any other device
    /// of that name.
    pub fn attach(
        &mut self,
        machines: &Machines,
        machine: usize,
        image: &Path,
        name: &str,
    ) -> Result<()> {
        let add = self.connect(image)?.script_for_machine(name)?;
        let remove = format!("rm -f /dev/{name} $(grep -ls '^b /dev/{name} ' /etc/tmpfiles.d/*)");
        machines.run(machine, &format!("{remove} && {add}"))?;
        Ok(())
    }

    /// Gives a machine the disk of the cluster's witness, which breaks ties, at [`WITNESS_URL`].
    pub fn attach_witness(&mut self, machines: &Machines, machine: usize) -> Result<()> {
        let image = machines.lab.directory().join("witness-disk");
        File::options().create(true).append(true).open(&image)?.set_len(WITNESS_BYTES)?;
        self.attach(machines, machine, &image, WITNESS_URL.trim_start_matches("disk:///dev/"))
    }

    /// Serves `image` through this path, and returns a loop device for it.
    fn connect(&mut self, image: &Path) -> Result<LoopDevice> {
        let open = |path: &Path| {
            let file = File::options().read(true).write(true).open(path);
            file.with_context(|| format!("cannot open {}", path.display()))
        };
        let connection = open(Path::new("/dev/fuse"))?;
        fuse::serve(connection.try_clone()?, open(image)?, self.control.clone())?;

        let attached = system_command("unshare")
            .args(["--mount", "sh", "-ec", ATTACH, "sh"])
            .arg(image)
            .stdin(connection)
            .output()?;
        let errors = String::from_utf8_lossy(&attached.stderr);
        ensure!(attached.status.success(), "cannot attach {}: {errors}", image.display());

        let device = LoopDevice::adopt(String::from_utf8(attached.stdout)?.trim())?;
        let holder = system_command("sh")
            .args(["-c", "read -r end"])
            .stdin(Stdio::piped())
            .stdout(File::open(&device.path)?)
            .stderr(Stdio::null())
            .spawn()?;
        self.disks.push(Disk { device: device.path.clone(), holder });
        Ok(device)
    }

    /// Changes what happens to further requests, and to those that hang.
    pub fn set(&self, state: PathState) {
        self.control.set(state);
    }

    /// A handle for other threads.
    #[must_use]
    pub fn control(&self) -> PathControl {
        self.control.clone()
    }

    /// Waits until the kernel has unmounted the disks of a machine that has ended. Until then it
    /// tries to write that machine's cache.
    pub fn wait_until_unmounted(&self, machines: &Machines) -> Result<()> {
        let is_mounted = |disk: &Disk| {
            open(&disk.device, OFlags::EXCL | OFlags::CLOEXEC, Mode::empty()).err()
                == Some(Errno::BUSY)
        };
        machines
            .wait("its disks are unmounted", UNMOUNT_MAX, || Ok(!self.disks.iter().any(is_mounted)))
    }
}

impl Drop for DiskPath {
    fn drop(&mut self) {
        self.set(PathState::Fails);
        for disk in &mut self.disks {
            // `wait` first closes the holder's stdin, which makes it exit.
            let _has_ended = disk.holder.wait();
        }
    }
}
