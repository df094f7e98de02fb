//! The *steps* of a service: a DRBD resource, mounts, OCF agents and units that start in order and
//! stop in reverse.
//!
//! The *keeper* is this program, which runs the services of one node. For each step that is not a
//! systemd unit itself, it generates a unit that runs `cman-services step`. Before a step starts,
//! it gets a *trace*: a file that says that the step may be running, and that only a verified stop
//! removes. A *probe* examines a step that should not be running, and a *monitor* examines one that
//! should. `docs/spec/steps.md` has the rules.
//!
//! | module | content |
//! |---|---|
//! | `supervisor` | runs the probes and monitors of one service from within the keeper |
//! | `runner` | starts, stops, monitors and probes one step, for its unit or for the keeper |
//! | `trial` | examines steps that are not in the configuration yet |
//! | `store` | the files of a service: its units, its steps, and their traces |
//! | `agent` | calls an OCF agent |
//! | `device` | block devices, and the programs of util-linux |
//! | `drbd` | makes a DRBD resource primary, and secondary again |
//! | `mount` | examines and mounts a file system |
//! | `mount_point` | operations on mount points that no user can redirect |
//! | `device_watcher` | notices when something else uses a device |
//! | `unmount` | ends the processes that use a file system, and unmounts it |

mod agent;
mod device;
mod device_watcher;
mod drbd;
mod mount;
mod mount_point;
mod runner;
mod store;
mod supervisor;
mod trial;
mod unmount;

pub(crate) use device::is_on_drbd;
pub(crate) use mount::unsafe_storage;
pub(crate) use mount_point::run_unmount_command;
pub(crate) use runner::{StepCommand, run_command};
pub(crate) use store::Stores;
pub(crate) use supervisor::Supervisor;
pub(crate) use trial::{file_systems, try_out};

/// An error is a phrase that becomes part of a message for the operator.
type Result<T> = std::result::Result<T, String>;
