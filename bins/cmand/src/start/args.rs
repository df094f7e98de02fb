//! Defines the command line of the daemon, and the environment variables that may stand in for its
//! options. The doc comments of the options are their help texts.

use crate::{
    corosync::corosync_file::CorosyncFile,
    start::overrides::{ConfigOverrides, RequestedVotes},
};
use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum, builder::Resettable};
use cman_config::{CONFIG_ENV, CONFIG_FILE};
use cman_ipc::paths::{RUN_DIR, RUN_DIR_ENV};
use std::{io, path::PathBuf};

/// Runs one node of a cluster. It joins at the start and leaves on SIGTERM.
#[derive(Parser, Clone, Debug)]
#[command(name = "cmand", version, after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Stay in the foreground: log to stderr and notify systemd.
    #[arg(long, short)]
    pub(crate) foreground: bool,

    /// This node's name in the configuration [default: the host name, with or without domain].
    #[arg(long, value_name = "NODENAME", env = "CMAN_NODENAME")]
    pub(crate) name: Option<String>,

    /// The configuration file of the cluster.
    #[arg(long, value_name = "FILE", env = CONFIG_ENV, default_value = CONFIG_FILE)]
    pub(crate) config: PathBuf,

    /// Directory for the sockets, the process id and the lease page.
    #[arg(long, value_name = "DIR", env = RUN_DIR_ENV, default_value = RUN_DIR)]
    pub(crate) run_dir: PathBuf,

    /// Directory for state that survives a restart.
    #[arg(long, value_name = "DIR", env = "CMAN_STATE_DIR", default_value = "/var/lib/cman")]
    pub(crate) state_dir: PathBuf,

    /// The key file of the cluster [default: as configured, else /etc/cluster/cman.key].
    #[arg(long, value_name = "FILE", env = "CMAN_KEYFILE")]
    pub(crate) keyfile: Option<PathBuf>,

    /// Keep this corosync.conf in line with the configuration, for tools such as pcs and crmsh.
    #[arg(long, value_name = "FILE", env = "CMAN_COROSYNC_CONF")]
    pub(crate) corosync_conf: Option<PathBuf>,

    /// The lowest level of messages to log.
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = LogLevel::Info)]
    pub(crate) log_level: LogLevel,

    /// Log debug messages of these parts from the start on: a mask as for `cman_tool debug`.
    #[arg(long, value_name = "MASK", env = "CMAN_DEBUGLOG", default_value_t = 0)]
    pub(crate) debug: u32,

    /// Do not request real-time priority.
    #[arg(short = 'p', long)]
    pub(crate) no_realtime: bool,

    /// Record all inputs and outputs of the protocol to this new file, for a replay.
    #[arg(long, value_name = "FILE")]
    pub(crate) record: Option<PathBuf>,

    /// Join although a former daemon ended while programs on this node carried state. First make
    /// sure that none of it is left: no lock manager, no mounted file system.
    #[arg(long)]
    pub(crate) force_clean: bool,

    #[command(flatten)]
    pub(crate) overrides: ConfigOverrides,

    #[command(flatten)]
    pub(crate) requested_votes: RequestedVotes,

    /// The exit status when the cluster has killed, refused or disallowed this node.
    #[arg(long, value_name = "STATUS", default_value_t = 3)]
    pub(crate) refused_status: u8,

    /// Set by the `cmand` that started this one in the background. This process reports on stdout
    /// when it is ready, and then closes the terminal.
    #[arg(long, hide = true)]
    pub(crate) detached: bool,

    /// Set by `cman_tool`: if stdin ends without data, the start is cancelled.
    #[arg(long, hide = true)]
    pub(crate) tied: bool,
}

const AFTER_HELP: &str = "\
Exit status: 0 left the cluster; 1 could not start; 3 killed, refused or disallowed.
See cmand(8).";

/// The lowest level of messages to log.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogLevel {
    /// Problems that stop the daemon.
    Error,
    /// Problems that need attention.
    Warn,
    /// Each change of view and quorum, with its reason.
    Info,
    /// Each step of the protocol.
    Debug,
    /// Each datagram.
    Trace,
}

impl From<LogLevel> for tracing::Level {
    fn from(level: LogLevel) -> Self {
        match level {
            LogLevel::Error => Self::ERROR,
            LogLevel::Warn => Self::WARN,
            LogLevel::Info => Self::INFO,
            LogLevel::Debug => Self::DEBUG,
            LogLevel::Trace => Self::TRACE,
        }
    }
}

impl Args {
    /// Reads the command line and the environment. Empty variables count as unset, because start
    /// scripts export all variables, even those without a value.
    pub(crate) fn read() -> Result<Self, clap::Error> {
        let command = Self::command().mut_args(|arg| {
            let value = arg.get_env().and_then(std::env::var_os);
            if value.is_some_and(|value| value.is_empty()) {
                arg.env(Resettable::Reset)
            } else {
                arg
            }
        });
        Self::from_arg_matches(&command.try_get_matches()?)
    }

    /// The `corosync.conf` that the command line names.
    pub(crate) fn corosync_file(&self) -> Option<CorosyncFile> {
        self.corosync_conf.as_ref().map(|path| CorosyncFile::new(path, &self.state_dir))
    }

    /// Makes all paths absolute, because a daemon leaves the directory in which it was started.
    pub(crate) fn with_absolute_paths(mut self) -> io::Result<Self> {
        let required = [&mut self.config, &mut self.run_dir, &mut self.state_dir];
        let optional = [self.keyfile.as_mut(), self.record.as_mut(), self.corosync_conf.as_mut()];
        for path in required.into_iter().chain(optional.into_iter().flatten()) {
            *path = std::path::absolute(&*path)?;
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_accepts_the_definition_of_the_options() {
        Args::command().debug_assert();
    }

    #[test]
    fn paths_become_absolute() {
        let args = Args::try_parse_from([
            "cmand",
            "--config",
            "c.conf",
            "--run-dir",
            "/r",
            "--state-dir",
            "s",
            "--record",
            "x",
        ])
        .unwrap()
        .with_absolute_paths()
        .unwrap();
        let here = std::env::current_dir().unwrap();
        assert_eq!(args.config, here.join("c.conf"));
        assert_eq!(args.run_dir, PathBuf::from("/r"));
        assert_eq!(args.state_dir, here.join("s"));
        assert_eq!(args.record, Some(here.join("x")));
        assert_eq!(args.keyfile, None);
    }

    #[test]
    fn invalid_usage_is_refused() {
        for wrong in [["cmand", "--run-dir="], ["cmand", "--log-level=loud"], ["cmand", "join"]] {
            assert!(Args::try_parse_from(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn options_of_cman_tool_2009_are_accepted() {
        // That `cman_tool` starts the daemon under the name `corosync`.
        let args = Args::try_parse_from(["corosync", "-f", "-p"]).unwrap();
        assert!(args.foreground && args.no_realtime);
    }
}
