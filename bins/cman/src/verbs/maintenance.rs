//! `cman maintenance`.

use super::cli::Global;
use crate::maintenance::{begin::Begin, end::End};
use clap::Subcommand;
use cman_cli::Failure;

#[derive(Subcommand, Debug)]
pub(super) enum MaintenanceVerb {
    /// Let the cluster bear an outage of the network, or leave services alone
    #[command(after_help = "Examples:\n  \
        cman maintenance begin --outage 2m --for 1h --reason firmware\n  \
        cman maintenance begin --service db")]
    Begin(Begin),
    /// End the maintenance, and wait for the normal times
    End(End),
}

impl MaintenanceVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        global.print(match self {
            Self::Begin(args) => args.run(&global.common, global.cluster())?,
            Self::End(args) => args.run(&global.common, global.cluster())?,
        })
    }
}
