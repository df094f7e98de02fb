//! Services that consist of several *steps*, which start in order and stop in reverse order. A step
//! is a mount, a DRBD resource, an OCF agent or a systemd unit. `docs/spec/steps.md` has the rules.
//!
//! | module | content |
//! |---|---|
//! | `list` | the steps of a service, as they are stored and sent to other nodes |
//! | `composition` | the units that belong to such a service |
//! | `unit_files` | the units that cman generates (KP-30) |
//! | `order` | whether systemd can start the steps in their order |
//! | [`ocf`] | the metadata and the exit statuses of agents |
//! | `mask` | removes the values of parameters from the output of agents |
//! | `schedule` | when a mount or an agent is monitored, probed or stopped |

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
