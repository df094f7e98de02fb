//! Which units belong to a service, and what their states mean.
//!
//! | module | content |
//! |---|---|
//! | `definition` | what the files of one unit say |
//! | `boot` | the units that the machine itself needs |
//! | `members` | the units that belong to a service (KP-14) |
//! | `of_steps` | the same for a list of steps (KP-30) |
//! | `advice` | what they need to start, and what will surprise an operator |
//! | `observation` | their states |

mod advice;
mod boot;
mod definition;
mod members;
mod observation;
mod of_steps;
#[cfg(test)]
mod tests;

pub use boot::{Boot, DAEMON_UNIT};
pub use definition::{
    Catalog, CommandLine, Definition, Dependencies, Mount, is_system_directory, mount_unit,
};
pub use members::{Composition, Former, Member};
pub use observation::{Activity, Job, Observation, UnitState};
