//! The parts of a server that are outside of its container: its watchdog and its disk paths.

use super::{
    Machines,
    disk_path::{DiskPath, PathState},
    watchdog::Watchdog,
};
use crate::command::run;
use anyhow::Result;

/// The addresses that the services of such a server may have.
const SERVICE_ADDRESSES: &str = "10.77.0.48/29";

/// Drop it before the machines, because a machine cannot end while one of its paths hangs.
#[derive(Debug)]
pub struct Hardware {
    machine: usize,
    /// It really ends the machine.
    pub watchdog: Watchdog,
    /// The path to the disks of the services.
    pub data: DiskPath,
    /// The path to the disk of the witness.
    pub witness: DiskPath,
}

impl Hardware {
    /// Makes parts that are not attached yet. The machines must
    /// [share a directory](Machines::share_directory).
    ///
    /// # Errors
    /// Fails when the watchdog cannot be made.
    pub fn new(machines: &Machines, machine: usize) -> Result<Self> {
        let (data, witness) = (DiskPath::default(), DiskPath::default());
        let paths = [data.control(), witness.control()];
        let namespace = machines.lab.namespace(machine);
        let watchdog = Watchdog::start(machines, machine, move || {
            for path in &paths {
                path.discard_requests();
            }
            // The network namespace outlives the machine, and would answer for its addresses.
            let _flushed =
                run("ip", &["-n", &namespace, "address", "flush", "to", SERVICE_ADDRESSES]);
        })?;
        Ok(Self { machine, watchdog, data, witness })
    }

    /// Sets both paths, as when the witness is a partition of the disk with the data.
    pub fn set_paths(&self, state: PathState) {
        self.data.set(state);
        self.witness.set(state);
    }

    /// Lets both paths work again. If the machine is off, its cache is lost first.
    ///
    /// # Errors
    /// Fails when a disk of a machine that is off stays mounted.
    pub fn repair_paths(&self, machines: &Machines) -> Result<()> {
        if !machines.is_on(self.machine)? {
            self.set_paths(PathState::Fails);
            self.data.wait_until_unmounted(machines)?;
        }
        self.set_paths(PathState::Works);
        Ok(())
    }
}
