//! Which systemd units belong to a service and move with it, and what their states mean.
//!
//! | module | content |
//! |---|---|
//! | `definition` | what the files of one unit say |
//! | `boot` | the units that the machine itself needs |
//! | `composition` | the units that belong to a service (KP-14) |
//! | `block_list` | the units that never start by themselves (KP-50) |
//! | `advice` | what they need to start, and what will surprise an operator |
//! | `observation` | their states |

mod advice;
mod block_list;
mod boot;
mod composition;
mod definition;
mod observation;
#[cfg(test)]
mod tests;

pub use advice::Remark;
pub use block_list::{BLOCK_LIST_FILE, Block, BlockList};
pub use boot::{Boot, DAEMON_UNIT};
pub use composition::{Composition, Former, Requirement, ServiceUnit};
pub(crate) use definition::is_within;
pub use definition::{
    Account, Catalog, CommandLine, Definition, Dependencies, Mount, is_system_directory, mount_unit,
};
pub use observation::{Activity, Job, Observation, UnitState};
