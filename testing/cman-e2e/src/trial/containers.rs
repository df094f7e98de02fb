//! Containers as the machines of a trial. They boot within seconds, but share one kernel.
//!
//! Each has its own path to the disk of the database, and a small disk for its state. With a shared
//! disk, it also has a simulated watchdog and a power switch.
//!
//! A further container is the machine of the client, and has the bucket if the witness needs one.

use super::{
    storage::Storage,
    testbed::{DEFAULT_TOLERANCE, Operation, Settings, Testbed},
};
use crate::{
    lab::Lab,
    machines::{
        Machines,
        database::ADDRESS,
        disk_path::{DiskPath, PathState, WITNESS_URL},
        hardware::Hardware,
        shared_disk::SharedDisk,
    },
    witness::{
        Kind, Process,
        relay::{Fault, Relay},
        servers,
    },
};
use anyhow::Result;
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    sync::{Mutex, PoisonError},
    time::Duration,
};

const SHARED_DISK_BYTES: u64 = 512 << 20;
/// A copy keeps 1 GB of log for its partner, and a repair needs room for a second copy.
pub const COPY_DISK_BYTES: u64 = 4 << 30;

/// The link to a container's own disk. In a container, systemd ignores the lines of `/etc/fstab`
/// that begin with `/dev`.
const OWN_DISK: &str = "/own-disk";

/// The power switches take as long as IPMI, and fail if the machine is still running. The takeover
/// must then come no later than with the watchdog alone.
const SLOW_SWITCH: &str = "sleep 5";

/// Who votes in a cluster of containers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// Three nodes.
    Three,
    /// Two nodes, and a witness in a bucket of MinIO.
    Bucket,
    /// Two nodes, and a witness on a disk.
    Disk,
}

/// The server of a bucket, behind a relay that can make it hang.
#[derive(Debug)]
struct Bucket {
    relay: Relay,
    _server: Process,
}

/// The containers of a trial. The fields are dropped in order, and a machine cannot end while one
/// of its disk paths hangs.
#[derive(Debug)]
pub struct Containers {
    settings: Settings,
    hardware: Vec<Hardware>,
    bucket: Option<Bucket>,
    machines: Machines,
    /// For `/var/lib/cman` of each server, so that it can become full.
    _state_disks: Vec<SharedDisk>,
    /// A lock for the power switch of each server. Faults overlap, so two threads may operate it.
    switches: Vec<Mutex<()>>,
}

impl Containers {
    /// Boots containers from the file system `base`. For `allowance`, see [`Settings`].
    pub fn boot(shape: Shape, storage: Storage, base: &Path, allowance: Duration) -> Result<Self> {
        let settings = settings(shape, storage, allowance)?;
        let servers: Vec<_> = (1..=settings.names.len()).collect();
        let client = servers.len() + 1;

        // A fault freezes systemd by its control group, which needs the unified layout.
        let machines = Machines::new(Lab::new(client)?, base).with_unified_groups(&servers);
        machines.share_directory()?;
        machines.boot(&servers)?;
        fs::write(shared_file(&machines, "fence-device"), SLOW_SWITCH)?;

        let mut hardware = Vec::new();
        let mut state_disks = Vec::new();
        for &server in &servers {
            let mut parts = Hardware::new(&machines, server)?;
            if settings.has_database(server) {
                attach_data_disk(&machines, server, storage, &mut parts.data)?;
            }
            if shape == Shape::Disk {
                parts.witness.attach_witness(&machines, server)?;
            }
            hardware.push(parts);
            state_disks.push(equip(&machines, server, client)?);
        }

        let bucket =
            (shape == Shape::Bucket).then(|| start_bucket(&machines, client)).transpose()?;
        Ok(Self {
            settings,
            hardware,
            bucket,
            machines,
            _state_disks: state_disks,
            switches: servers.iter().map(|_| Mutex::default()).collect(),
        })
    }

    /// Runs a function in the network of the client.
    pub fn as_client<T: Send>(&self, run: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        self.machines.lab().within(self.settings.names.len() + 1, run)
    }

    fn power_off(&self, server: usize) -> Result<()> {
        let _one_at_a_time =
            self.switches[server - 1].lock().unwrap_or_else(PoisonError::into_inner);
        let hardware = &self.hardware[server - 1];
        let lab = self.machines.lab();

        // The network namespace outlives the machine, and would answer for its addresses.
        lab.plug(server, false)?;
        // What the machine has not written yet is lost with its power.
        hardware.data.control().discard_requests();
        hardware.witness.control().discard_requests();
        if self.machines.is_on(server)? {
            self.machines.act_as_watchdog(server)?;
        }
        lab.ip(server, &["address", "flush", "to", ADDRESS])?;
        Ok(fs::write(self.off_mark(server), "")?)
    }

    fn power_on(&self, server: usize) -> Result<()> {
        let _one_at_a_time =
            self.switches[server - 1].lock().unwrap_or_else(PoisonError::into_inner);
        if self.machines.is_on(server)? {
            return Ok(());
        }
        self.hardware[server - 1].repair_paths(&self.machines)?;
        if self.off_mark(server).exists() {
            fs::remove_file(self.off_mark(server))?;
        }
        self.machines.lab().plug(server, true)?;
        self.machines.boot(&[server])
    }

    /// While this file exists, the agent `fence_mock` confirms that the server is off.
    fn off_mark(&self, server: usize) -> PathBuf {
        shared_file(&self.machines, &format!("{}.off", Lab::name(server)))
    }

    /// A bucket can hang only for all servers together.
    fn set_witness_hanging(&self, server: usize, hangs: bool) {
        match &self.bucket {
            Some(bucket) => bucket.relay.set(if hangs { Fault::Away } else { Fault::None }),
            None => self.hardware[server - 1].witness.set(if hangs {
                PathState::Hangs
            } else {
                PathState::Works
            }),
        }
    }
}

fn settings(shape: Shape, storage: Storage, allowance: Duration) -> Result<Settings> {
    let count = if shape == Shape::Three { 3 } else { 2 };
    let names: Vec<_> = (1..=count).map(Lab::name).collect();
    let add_switch = |name| format!("cman fence add {name} fence_mock plug={name}\n");
    let (disk, watchdog, fencing) = match storage {
        Storage::SharedDisk => (
            "/dev/shared",
            Some("simulated".to_owned()),
            Some(names.iter().map(add_switch).collect()),
        ),
        Storage::Copies => (OWN_DISK, None, None),
    };
    let witness = match shape {
        Shape::Three => None,
        Shape::Bucket => Some("s3://bucket/pair --credentials keys.txt --endpoint http://nas:9000"),
        Shape::Disk => Some(WITNESS_URL),
    };
    Ok(Settings {
        names,
        storage,
        disk: disk.to_owned(),
        address: ADDRESS.parse()?,
        witness: witness.map(str::to_owned),
        witness_poll: None,
        watchdog,
        fencing,
        fenced_machines_keep_running: false,
        tolerance: DEFAULT_TOLERANCE,
        service_options: None,
        allowance,
    })
}

/// Gives a server the disk for the database, behind this path.
fn attach_data_disk(
    machines: &Machines,
    server: usize,
    storage: Storage,
    path: &mut DiskPath,
) -> Result<()> {
    let create_image = |name: &str, bytes| -> Result<PathBuf> {
        let image = machines.lab().directory().join(name);
        File::options().create(true).append(true).open(&image)?.set_len(bytes)?;
        Ok(image)
    };
    match storage {
        Storage::SharedDisk => path.attach(
            machines,
            server,
            &create_image("shared-disk", SHARED_DISK_BYTES)?,
            "shared",
        ),
        Storage::Copies => {
            let image = create_image(&format!("own-disk{server}"), COPY_DISK_BYTES)?;
            path.attach(machines, server, &image, "own")?;
            machines.run(server, &format!("ln -s /dev/own {OWN_DISK}")).map(drop)
        }
    }
}

/// Gives a server its fence agent, the name of the bucket's host, and a disk for its state.
fn equip(machines: &Machines, server: usize, client: usize) -> Result<SharedDisk> {
    let agent = machines.path(server, "usr/sbin/fence_mock")?;
    fs::write(agent, include_str!("../machines/fence_mock"))?;

    let name = format!("state{server}");
    let disk = SharedDisk::attach_to(machines, &[server], &name)?;
    let script = format!(
        "chmod +x /usr/sbin/fence_mock
        echo {} nas >>/etc/hosts
        echo /{name}-disk /var/lib/cman ext4 defaults >>/etc/fstab; systemctl daemon-reload
        mount --mkdir /var/lib/cman; rmdir /var/lib/cman/lost+found",
        Lab::address(client)
    );
    machines.run(server, &script)?;
    Ok(disk)
}

fn start_bucket(machines: &Machines, host: usize) -> Result<Bucket> {
    let lab = machines.lab();
    let (server, _) = servers::start(lab, host, Kind::Minio)?;
    machines.copy(1, &lab.directory().join("keys.txt"), "root")?;
    Ok(Bucket { relay: Relay::start(lab, host)?, _server: server })
}

/// A file that the machines see in `/mnt/shared`.
fn shared_file(machines: &Machines, name: &str) -> PathBuf {
    machines.lab().directory().join("shared").join(name)
}

impl Testbed for Containers {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn command(&self, machine: usize, script: &str) -> Result<Command> {
        self.machines.command(machine, script)
    }

    fn offers(&self, operation: Operation) -> bool {
        let concerns_witness =
            matches!(operation, Operation::HangWitness | Operation::RepairWitness);
        !concerns_witness || self.settings.witness.is_some()
    }

    fn operate(&self, machine: usize, operation: Operation) -> Result<()> {
        let hardware = &self.hardware[machine - 1];
        match operation {
            Operation::PowerOff => self.power_off(machine)?,
            Operation::PowerOn => self.power_on(machine)?,
            Operation::Pause => self.machines.set_paused(machine, true)?,
            Operation::Resume => self.machines.set_paused(machine, false)?,
            Operation::Unplug => self.machines.lab().plug(machine, false)?,
            Operation::Plug => self.machines.lab().plug(machine, true)?,
            Operation::HangDisk => hardware.set_paths(PathState::Hangs),
            Operation::FailDisk => hardware.set_paths(PathState::Fails),
            Operation::RepairDisk => hardware.repair_paths(&self.machines)?,
            Operation::HangWitness => self.set_witness_hanging(machine, true),
            Operation::RepairWitness => self.set_witness_hanging(machine, false),
        }
        Ok(())
    }

    fn has_own_kernels(&self) -> bool {
        false
    }

    fn after_installation(&self, machine: usize) -> Result<()> {
        if self.settings.watchdog.is_some() {
            self.hardware[machine - 1].watchdog.attach(&self.machines)?;
        }
        Ok(())
    }
}
