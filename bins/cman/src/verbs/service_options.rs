//! The options of `cman service add` and `cman service set`.
//!
//! The table in [`service_settings`] describes each setting of a service, including its option. So
//! the options are built from that table at run time, rather than derived from a struct. Only the
//! options for *steps* (the mounts, units and so on that a service starts) are defined elsewhere,
//! in [`StepOptions`].

use super::service_steps::StepOptions;
use crate::{
    service::agent_option::{self, FROM_INPUT},
    ui::{duration, input::Input},
};
use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum,
    builder::PossibleValuesParser, value_parser,
};
use cman_config::{
    Step,
    service_settings::{self, Kind, Order, Setting, Value},
};
use cman_tool_support::Failure;
use std::collections::BTreeMap;

/// The settings that a command line gives.
#[derive(Debug)]
pub(super) struct SettingOptions {
    matches: ArgMatches,
    steps: StepOptions,
}

/// The commands that were read from standard input, by the names of their settings.
pub(super) type Commands = BTreeMap<&'static str, String>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Switch {
    On,
    Off,
}

impl SettingOptions {
    /// Accepts the names of all these options, for `--unset`.
    pub(super) fn name_parser() -> PossibleValuesParser {
        let mut names = Vec::new();
        for setting in Order::Display.settings() {
            if setting.kind == Kind::Steps {
                names.extend(Step::KINDS);
            } else if let Some(option) = setting.option {
                names.push(option.name);
            }
        }
        PossibleValuesParser::new(names)
    }

    /// Reads all values that are given as `-` from standard input. Returns the steps, with the
    /// secret parameters of their OCF agents filled in, and the shell commands that were read, such
    /// as that of the health check.
    ///
    /// One function reads both, because the total number of values decides how the input is divided
    /// among them.
    pub(super) fn read(&self) -> Result<(Vec<Step>, Commands), Failure> {
        let mut steps = self.steps.parse()?;

        let is_from_input = |setting: &&&Setting| {
            setting.kind == Kind::Command && self.value(setting) == Some(Value::Text(FROM_INPUT))
        };
        let command_settings: Vec<_> = service_settings::ALL.iter().filter(is_from_input).collect();
        let secrets = steps.iter().filter_map(Step::agent).flat_map(agent_option::names_from_input);
        let mut input = Input::expecting(secrets.count() + command_settings.len());

        for step in &mut steps {
            if let Step::Agent(agent) = step {
                agent_option::read_secrets(agent, &mut input)?;
            }
        }
        let mut commands = Commands::new();
        for setting in command_settings {
            commands.insert(setting.name, input.command(setting.name)?);
        }
        Ok((steps, commands))
    }

    /// Returns the values of a setting that is a list, such as the addresses or the nodes.
    pub(super) fn list(&self, setting: &Setting) -> Vec<String> {
        self.matches.get_many::<String>(setting.name).into_iter().flatten().cloned().collect()
    }

    /// Returns the given settings that are not lists. `commands` replace the values given as `-`.
    pub(super) fn values<'a>(
        &'a self,
        commands: &'a Commands,
    ) -> Vec<(&'static Setting, Value<'a>)> {
        let value = |setting: &Setting| match commands.get(setting.name) {
            Some(command) => Some(Value::Text(command)),
            None => self.value(setting),
        };
        let with_option = service_settings::ALL.iter().filter(|setting| setting.option.is_some());
        with_option.filter_map(|&setting| Some((setting, value(setting)?))).collect()
    }

    /// Returns the value of a setting, if it was given and is not a list. The types here have to be
    /// those that the parsers in [`argument`] produce.
    fn value(&self, setting: &Setting) -> Option<Value<'_>> {
        let matches = &self.matches;
        let id = setting.name;
        match setting.kind {
            // The first three are lists, and the others have no option.
            Kind::Addresses
            | Kind::Steps
            | Kind::Nodes
            | Kind::SpreadOrder
            | Kind::Node
            | Kind::Internal => None,
            Kind::Interface | Kind::Command | Kind::Choice(_) => {
                Some(Value::Text(matches.get_one::<String>(id)?))
            }
            Kind::Seconds { .. } => Some(Value::seconds(u64::from(*matches.get_one::<u32>(id)?))),
            Kind::Port => Some(Value::Port(*matches.get_one::<u16>(id)?)),
            Kind::Flag => matches.get_flag(id).then_some(Value::Switch(true)),
            Kind::Switch | Kind::OnOff => {
                Some(Value::Switch(*matches.get_one::<Switch>(id)? == Switch::On))
            }
        }
    }
}

/// The group in which the help lists an option.
fn heading(option: &str) -> &'static str {
    match option.split('-').next() {
        Some("address" | "interface") => "Addresses",
        Some("nodes" | "failback") => "Where it runs",
        Some("check") => "Health check",
        _ if option.contains("ready") => "Readiness check",
        _ => "Failover and stopping",
    }
}

/// Builds the option for a setting. Returns `None` if the setting has no option of its own.
fn argument(setting: &Setting) -> Option<Arg> {
    let option = setting.option?;
    let plain = Arg::new(setting.name)
        .long(option.name)
        .value_name(option.placeholder)
        .help(option.help)
        .help_heading(heading(option.name))
        .action(ArgAction::Set);
    Some(match setting.kind {
        Kind::Steps | Kind::SpreadOrder | Kind::Node | Kind::Internal => return None,
        Kind::Addresses => plain.action(ArgAction::Append),
        Kind::Nodes => plain.value_delimiter(',').action(ArgAction::Append),
        Kind::Interface | Kind::Command => plain,
        Kind::Seconds { .. } => plain.value_parser(duration::seconds),
        Kind::Port => plain.value_parser(value_parser!(u16).range(1..)),
        // `--name`, without a value.
        Kind::Flag => plain.action(ArgAction::SetTrue),
        // `--name`, `--name=on` or `--name=off`.
        Kind::Switch => plain
            .value_parser(value_parser!(Switch))
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("on"),
        // `--name on` or `--name off`.
        Kind::OnOff => plain.value_parser(value_parser!(Switch)),
        Kind::Choice(words) => plain.value_parser(PossibleValuesParser::new(words.iter().copied())),
    })
}

impl Args for SettingOptions {
    fn augment_args(mut command: Command) -> Command {
        for setting in Order::Display.settings() {
            if setting.kind == Kind::Steps {
                command = StepOptions::augment_args(command);
            } else if let Some(argument) = argument(setting) {
                command = command.arg(argument);
            }
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self { matches: matches.clone(), steps: StepOptions::from_arg_matches(matches)? })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
