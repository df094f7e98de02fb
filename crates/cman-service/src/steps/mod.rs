//! Services that are lists of mounts, units and agents. `docs/spec/steps.md` has the rules.
//!
//! | module | content |
//! |---|---|
//! | `list` | the steps of a service, as files and questions carry them |
//! | `composition` | the units that belong to such a service |
//! | `unit_files` | the units that cman generates (KP-30) |
//! | `order` | whether systemd can start the steps in their order |
//! | [`ocf`] | the metadata and the exit statuses of agents |
//! | `mask` | removes the values of parameters from the output of agents |
//! | `schedule` | when the keeper monitors, probes or stops a mount or an agent |

mod composition;
mod list;
mod mask;
pub mod ocf;
mod order;
mod schedule;
#[cfg(test)]
mod tests;
mod unit_files;

pub use list::{StepList, Trial};
pub use mask::{Mask, is_worth_hiding};
pub use schedule::{Finding, Operation, Progress, Schedule, Task};
pub use unit_files::{Paths, mount_link, unit_files};
