//! The options `--drbd`, `--mount`, `--unit` and `--agent`, each of which adds a *step* to a
//! service.
//!
//! Steps start in the order in which the command line gives them, even if they are of different
//! kinds. clap's derive would collect each option in a list of its own and lose that order, so its
//! traits are implemented by hand.

use crate::service::step_options;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use cman_config::Step;
use cman_tool_support::Failure;
use std::collections::BTreeMap;

/// The name and the value of each option, by its position in the command line.
#[derive(Debug, Default)]
pub(super) struct StepOptions(BTreeMap<usize, (&'static str, String)>);

impl StepOptions {
    /// Parses the values into steps. This is not left to clap, because its error message would
    /// quote a wrong value, including any secrets in it.
    pub(super) fn parse(&self) -> Result<Vec<Step>, Failure> {
        let steps = self.0.values().map(|(kind, text)| step_options::parse(kind, text));
        steps.collect()
    }
}

impl Args for StepOptions {
    fn augment_args(command: Command) -> Command {
        let option = |name: &'static str, value_name: &'static str, help: &'static str| {
            let option = Arg::new(name).long(name).value_name(value_name).action(ArgAction::Append);
            option.help(help).help_heading("Steps")
        };
        command.args([
            option(
                "drbd",
                "RESOURCE",
                "A DRBD resource to make primary before its mount; needs two nodes in --nodes",
            ),
            option(
                "mount",
                "DEVICE:DIRECTORY",
                "A file system to mount, optionally followed by `:TYPE:OPTIONS`",
            ),
            option(
                "unit",
                "UNIT",
                "A systemd unit to start. Mounts, units and agents (the steps) start in the given \
                 order",
            ),
            option(
                "agent",
                "AGENT",
                "An OCF resource agent to start, as 'NAME PARAMETER=VALUE...'",
            ),
            option(
                "postgresql",
                "VERSION/NAME",
                "An instance of PostgreSQL to replicate between two nodes, without any other step",
            ),
        ])
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for StepOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut options = Self::default();
        options.update_from_arg_matches(matches)?;
        Ok(options)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for kind in Step::KINDS {
            let values = matches.get_many::<String>(kind).into_iter().flatten();
            let positions = matches.indices_of(kind).into_iter().flatten();
            self.0.extend(positions.zip(values.map(|value| (kind, value.clone()))));
        }
        Ok(())
    }
}
