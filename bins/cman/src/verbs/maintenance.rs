//! The subcommands of `cman maintenance`, with which an operator announces planned work, so that it
//! causes no failover. They are implemented in [`crate::maintenance`].

use super::cli::Global;
use crate::maintenance::{begin::Begin, end::End};
use clap::Subcommand;
use cman_tool_support::Failure;

#[derive(Subcommand, Debug)]
pub(super) enum MaintenanceVerb {
    /// Tolerate a planned network outage, or stop monitoring services for a while
    #[command(after_help = "Examples:\n  \
        cman maintenance begin --outage 2m --for 1h --reason firmware\n  \
        cman maintenance begin --service db")]
    Begin(Begin),
    /// End the maintenance, and wait until the normal timeouts apply again
    End(End),
}

impl MaintenanceVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        global.print(match self {
            Self::Begin(args) => {
                args.run(&global.common, global.cluster(), |question| global.confirm(question))?
            }
            Self::End(args) => args.run(&global.common, global.cluster())?,
        })
    }
}
