//! Simulates the hardware of a server, for a test machine that is only a container.
//!
//! The machine gets a watchdog that really kills it, and two paths to shared storage that can fail
//! or hang. One leads to the data of the services. The other leads to the *witness*, a small shared
//! disk that breaks ties between the nodes.

use super::{
    Machines,
    disk_path::{DiskPath, PathState},
    watchdog::Watchdog,
};
use crate::command::run;
use anyhow::Result;

/// The range from which services take their floating addresses.
const SERVICE_ADDRESSES: &str = "10.77.0.48/29";

/// The simulated hardware of one machine. Drop it before the [`Machines`], because a machine cannot
/// end while one of its paths hangs.
#[derive(Debug)]
pub struct Hardware {
    machine: usize,
    /// The watchdog, which kills the machine when it expires.
    pub watchdog: Watchdog,
    /// The path to the disks of the services.
    pub data: DiskPath,
    /// The path to the disk of the witness.
    pub witness: DiskPath,
}

impl Hardware {
    /// Creates the parts, but does not attach them to the machine yet. The machines must [share a
    /// directory](Machines::share_directory).
    pub fn new(machines: &Machines, machine: usize) -> Result<Self> {
        let data = DiskPath::default();
        let witness = DiskPath::default();

        // After a reset, a real machine completes no pending write, and has lost its addresses.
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

    /// Lets both paths work again. If the machine is off, the paths first fail until its disks are
    /// unmounted, so that its cached writes are lost, as on a real machine.
    pub fn repair_paths(&self, machines: &Machines) -> Result<()> {
        if !machines.is_on(self.machine)? {
            self.set_paths(PathState::Fails);
            self.data.wait_until_unmounted(machines)?;
        }
        self.set_paths(PathState::Works);
        Ok(())
    }
}
