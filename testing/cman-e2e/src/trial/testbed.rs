//! What the trial needs to know about its machines, and what it can do to them.
//!
//! The same trial runs on servers that it reaches by SSH, and on containers. A [`Testbed`] hides
//! the difference: it runs scripts on the machines, and operates what is outside of them, such as
//! their power. Machines are numbered from 1.

use super::storage::Storage;
use anyhow::Result;
use serde::Deserialize;
use std::{fmt, net::Ipv4Addr, process::Command, time::Duration};

/// The tolerance of a cluster that `cman init` has created.
pub(super) const DEFAULT_TOLERANCE: Duration = Duration::from_secs(5);

/// The partitions that the trial creates. With the labels of the guide, it could mistake the disk
/// of a real cluster for its own.
pub(super) const WITNESS_PARTITION: &str = "/dev/disk/by-partlabel/cman-trial-witness";
const DATABASE_PARTITION: &str = "/dev/disk/by-partlabel/cman-trial-db";

/// How the cluster of a trial is set up.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The host names of the two or three machines, which become the names of the nodes.
    pub names: Vec<String>,
    /// Whether the machines share a disk, or have copies of the data.
    pub storage: Storage,
    /// The disk for the database. With copies, each machine has its own under this name.
    pub disk: String,
    /// The free address at which clients find the database.
    pub address: Ipv4Addr,
    /// The arguments of `cman witness add`. Without them, a pair with a shared disk keeps its
    /// witness there.
    pub witness: Option<String>,
    /// How often the nodes poll the witness, if not as often as `cman witness add` has chosen.
    pub witness_poll: Option<Duration>,
    /// The kernel module of the watchdog. Without it, the watchdog does not fence.
    pub watchdog: Option<String>,
    /// Commands that add fence devices. They run on the first machine.
    pub fencing: Option<String>,
    /// Whether a fencing only locks a machine out of the disk. The old holder of the database may
    /// then keep its mount, its processes and its address for a while, without doing harm.
    pub fenced_machines_keep_running: bool,
    /// The longest interruption that the cluster must sit out.
    pub tolerance: Duration,
    /// Further options for `cman service add`.
    pub service_options: Option<String>,
    /// The time for the stop and the start of PostgreSQL, which cman does not promise. It is added
    /// to each limit for an outage.
    pub allowance: Duration,
}

impl Settings {
    /// Whether a machine can run the database. Otherwise it only votes.
    pub(super) const fn has_database(&self, machine: usize) -> bool {
        machine <= self.storage.database_machines(self.names.len())
    }

    /// Whether the trial divides `disk` into a partition for the witness and one for the database.
    pub(super) fn partitions_disk(&self) -> bool {
        self.names.len() == 2 && self.witness.is_none()
    }

    /// The device that has the file system of the database.
    pub(super) fn database_device(&self) -> &str {
        if self.partitions_disk() { DATABASE_PARTITION } else { &self.disk }
    }

    /// The device of the witness, if that is a further disk.
    pub(super) fn witness_disk(&self) -> Option<&str> {
        self.witness.as_deref()?.split_whitespace().next()?.strip_prefix("disk://")
    }
}

/// Something that is done to a machine from the outside.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Cuts the power without a shutdown.
    PowerOff,
    /// Switches the machine on. This must do no harm if it is on already.
    PowerOn,
    /// Stops the machine, as a hypervisor does.
    Pause,
    /// Ends a pause.
    Resume,
    /// Takes the carrier of its network away.
    Unplug,
    /// Gives the carrier back.
    Plug,
    /// Makes its requests to the disk of the database hang, and those to other shared disks.
    HangDisk,
    /// Makes these requests fail.
    FailDisk,
    /// Ends either fault of the disks.
    RepairDisk,
    /// Makes only its requests to the witness hang.
    HangWitness,
    /// Ends that fault.
    RepairWitness,
}

impl Operation {
    /// The operation that ends the fault which this one causes. It is `None` for a repair.
    pub(super) const fn repair(self) -> Option<Self> {
        match self {
            Self::PowerOff => Some(Self::PowerOn),
            Self::Pause => Some(Self::Resume),
            Self::Unplug => Some(Self::Plug),
            Self::HangDisk | Self::FailDisk => Some(Self::RepairDisk),
            Self::HangWitness => Some(Self::RepairWitness),
            Self::PowerOn | Self::Resume | Self::Plug | Self::RepairDisk | Self::RepairWitness => {
                None
            }
        }
    }
}

/// Prints the name that the operation has in the file of machines.
impl fmt::Display for Operation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::PowerOff => "power_off",
            Self::PowerOn => "power_on",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Unplug => "unplug",
            Self::Plug => "plug",
            Self::HangDisk => "hang_disk",
            Self::FailDisk => "fail_disk",
            Self::RepairDisk => "repair_disk",
            Self::HangWitness => "hang_witness",
            Self::RepairWitness => "repair_witness",
        })
    }
}

/// The machines of a trial.
pub trait Testbed: Sync {
    /// How the cluster is to be set up.
    fn settings(&self) -> &Settings;

    /// A command that runs a script as root in root's home directory, under `sh -e`. Its standard
    /// input reaches the script.
    fn command(&self, machine: usize, script: &str) -> Result<Command>;

    /// Whether [`Self::operate`] can do this.
    fn offers(&self, operation: Operation) -> bool;

    /// Does something to a machine from the outside.
    fn operate(&self, machine: usize, operation: Operation) -> Result<()>;

    /// Whether the machines have kernels and clocks of their own. Containers do not, so they cannot
    /// load a driver or be given the time.
    fn has_own_kernels(&self) -> bool {
        true
    }

    /// Is called when a machine has got the package for the first time.
    fn after_installation(&self, _machine: usize) -> Result<()> {
        Ok(())
    }
}
