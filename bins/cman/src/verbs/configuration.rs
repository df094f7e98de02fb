//! The subcommands of `cman config`, which show, check and change the configuration that all nodes
//! share. This file defines their arguments, and calls their implementations in [`crate::config`].

use super::{cli::Global, service::AbsentNodes};
use crate::{
    config::{
        apply, change, check, compare, convert, edit, explain, files, level,
        options::{Diff, Explain, Files},
        query, show, tolerance,
    },
    maintenance::waits,
    service::Services,
    ui::{Dialect, output},
};
use clap::Subcommand;
use cman_tool_support::Failure;
use std::{path::PathBuf, time::Duration};

const NO_DAEMON_WARNING: &str = "The daemon is not running here, so this assumes that all \
    nodes are up. Run this command on a member before you stop a node.";

#[derive(Subcommand, Debug)]
pub(super) enum ConfigVerb {
    /// Print the configuration
    Show,
    /// Print the parts of the configuration that match an XPath expression
    #[command(after_help = "Example:\n  cman config get /cluster/@config_version")]
    Get {
        /// What to print
        #[arg(value_name = "XPATH", required = true)]
        expressions: Vec<String>,
    },
    /// Change the configuration in an editor
    Edit(AbsentNodes),
    /// Apply a configuration file to the cluster; does nothing if the settings are the same
    #[command(after_help = "Examples:\n  cman config apply cluster.conf --dry-run\n  \
                            cman config apply cluster.conf --json")]
    Apply {
        /// The new configuration; `-` is standard input
        file: PathBuf,
        /// Only print the changes
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        absent: AbsentNodes,
    },
    /// Compare two configurations; exits 0 if they are the same
    #[command(after_help = "Example:\n  cman config diff new.conf")]
    Diff(Diff),
    /// Validate a file without a daemon; exits 0 if it is valid
    Check {
        /// The configuration, by default the file of this node; `-` is standard input
        file: Option<PathBuf>,
    },
    /// Explain which failures the cluster survives, and how long a failover takes
    #[command(after_help = "Examples:\n  cman config explain --without n1,n2\n  \
                            cman config explain --split n1,n2/n3,n4")]
    Explain(Explain),
    /// Print how long an interruption is tolerated, or change it
    #[command(after_help = "A network outage or a paused machine causes no failover within this \
                            time. A real failure\ntakes that much longer to detect. The watchdog \
                            timeout follows, unless you have chosen one.\n\n\
                            Example:\n  cman config tolerate 5s")]
    Tolerate {
        /// The longest interruption to tolerate, from 1s to 5m
        #[arg(value_name = "TIME", value_parser = tolerance::parse)]
        time: Option<Duration>,
    },
    /// Print the feature level, which is always 5
    #[command(after_help = "Every cluster has all features, so asking for a level changes \
                            nothing.\n\nExample:\n  cman config level")]
    Level {
        /// The level that a script needs
        #[arg(value_parser = clap::value_parser!(u16).range(1..=cman_config::LEVEL_MAX.into()))]
        level: Option<u16>,
    },
    /// Create the configuration of this node from a corosync.conf
    #[command(after_help = "Example:\n  cman config import /etc/corosync/corosync.conf")]
    Import {
        /// A corosync.conf, or a cluster.conf without node ids; `-` is standard input
        file: PathBuf,
        /// Write this file instead; `-` is standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Print the configuration as a corosync.conf
    #[command(after_help = "Example:\n  cman config export --output corosync.conf")]
    Export {
        /// A cluster.conf, instead of the configuration of the cluster
        file: Option<PathBuf>,
        /// Write this file instead of standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
}

impl ConfigVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        // `global.cluster()` asks the daemon for the path of the configuration. The check of a file
        // that is named on the command line does not need that path. It comes first, so that a
        // hanging daemon cannot delay it.
        if let Self::Check { file: Some(file) } = &self {
            return global.print(check::run_with_advice(file)?);
        }

        let cluster = &global.cluster();
        let confirm = |danger: &str| global.confirm(danger);
        // Refuses a new configuration that would break a running service.
        let check_services = |current: &[u8], next: &[u8]| {
            let no_time_limit = Duration::ZERO;
            let services = Services::new(&global.common, global.cluster(), no_time_limit);
            services.try_configuration(current, next)
        };

        let answer = match self {
            Self::Show => show::run(cluster)?,
            Self::Get { expressions } => query::run(cluster, None, &expressions)?,
            Self::Edit(absent) => {
                edit::edit(&absent.cluster(global), &Files::default(), confirm, check_services)?
            }
            Self::Apply { file, dry_run, absent } => {
                let new = files::editable(&file)?;
                apply::run(&absent.cluster(global), &new, dry_run, confirm, check_services)?
            }
            Self::Diff(args) => compare::run(cluster, &args)?,
            Self::Check { .. } => check::run_with_advice(cluster.file())?,
            Self::Explain(args) => {
                if args.file.is_none() && cluster.membership().is_none() {
                    output::message(NO_DAEMON_WARNING);
                }
                let mut answer = explain::run(cluster, &args, global.common.json, Dialect::Cman)?;
                // The tolerance is the longest interruption that causes no failover. If it was
                // longer until recently, failover is still slower than the printed times, and the
                // operator is told so.
                if args.file.is_none() {
                    answer.messages.extend(waits::earlier_times(&global.common));
                }
                answer
            }
            Self::Tolerate { time } => {
                let mut answer = match time {
                    Some(time) => tolerance::set(&global.common, cluster, time)?,
                    None => tolerance::show(cluster)?,
                };
                answer.messages.extend(waits::earlier_times(&global.common));
                answer
            }
            Self::Level { level: None } => level::show(),
            Self::Level { level: Some(_) } => change::unchanged(),
            Self::Import { file, output } => convert::import(cluster, &file, output.as_deref())?,
            Self::Export { file, output } => {
                convert::export(cluster, file.as_deref(), output.as_deref())?
            }
        };
        global.print(answer)
    }
}
