//! `cman service`.

use super::{cli::Global, node::configured_name, service_steps::StepOptions};
use crate::{
    service::{Services, listing},
    ui::{Answer, duration},
};
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use cman_cli::Failure;
use cman_config::Step;
use cman_edit::NewService;
use cman_types::lock::STOP_TIME;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub(super) enum ServiceVerb {
    /// Show where each service runs, or why it runs nowhere
    #[command(alias = "status")]
    List,
    /// Show the state and the settings of a service
    Show {
        /// The name of the service
        name: String,
    },
    /// Keep addresses, mounts, systemd units and OCF agents on one node
    #[command(after_help = "Examples:\n  cman service add ip --address 192.0.2.10\n  \
                            cman service add web --address 192.0.2.10 --unit nginx\n  \
                            cman service add db --mount LABEL=db:/srv/db --unit mariadb")]
    Add(Box<Add>),
    /// Change settings of a service, and keep its others
    #[command(after_help = "Examples:\n  cman service set web --nodes n2,n1 --failback\n  \
                            cman service set web --unset check")]
    Set(Box<Set>),
    /// Stop a service, and start it again on the same node
    Restart(Named),
    /// Stop a service, and start it on another node
    #[command(after_help = "Example:\n  cman service move web n2")]
    Move {
        #[command(flatten)]
        service: Named,
        /// Name or id of the node; by default the best other one
        node: Option<String>,
    },
    /// Move a service to each of its nodes and back, and print the times
    Test(Named),
    /// Stop a service on all nodes, until `start`
    Stop(Named),
    /// Start a service that was stopped
    Start(Named),
    /// Stop a service, and remove it from the configuration
    Remove(Named),
}

#[derive(Args, Debug)]
pub(super) struct Named {
    /// The name of the service
    name: String,
    #[command(flatten)]
    patience: Patience,
}

#[derive(Args, Debug)]
pub(super) struct Patience {
    /// Stop waiting for the result after this time; 0 is no limit
    #[arg(long, value_name = "TIME", default_value = "120s", value_parser = duration::parse)]
    timeout: Duration,
}

#[derive(Args, Debug)]
#[command(group = work_options())]
pub(super) struct Add {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    service: Named,
}

fn work_options() -> ArgGroup {
    ArgGroup::new("work").arg("address").args(Step::KINDS).required(true).multiple(true)
}

/// What `--unset` accepts: the options of [`Settings`].
const OPTIONS: [&str; 18] = [
    "address",
    "interface",
    "address-last",
    "mount",
    "unit",
    "agent",
    "nodes",
    "failback",
    "check",
    "check-interval",
    "check-timeout",
    "check-grace",
    "ready",
    "ready-interval",
    "ready-timeout",
    "if-none-ready",
    "fencing",
    "stop-time",
];

#[derive(Args, Debug)]
pub(super) struct Set {
    #[command(flatten)]
    settings: Settings,
    /// Remove these settings, or return them to their defaults
    #[arg(long, value_name = "OPTION,...", value_delimiter = ',', value_parser = OPTIONS)]
    unset: Vec<String>,
    #[command(flatten)]
    service: Named,
}

#[derive(Args, Debug)]
struct Settings {
    /// An address that moves with the service, as `IP[/PREFIX][@INTERFACE]`; may be repeated
    #[arg(long)]
    address: Vec<String>,
    /// The interface for the addresses; by default the one in the subnet of each
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// Add the addresses after the steps, and remove them first
    #[arg(long)]
    address_last: bool,
    #[command(flatten)]
    steps: StepOptions,
    /// Only these nodes, the best one first; a last `*` admits all others
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Return to a better node when that has been ready for a minute
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "on")]
    failback: Option<Switch>,
    /// A command line for the shell; after three failures in a row the service moves
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// The time between two checks; by default 2s
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    check_interval: Option<u32>,
    /// The time that a check may take; by default 5s
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    check_timeout: Option<u32>,
    /// The time after a start in which failed checks do not count; by default 30s with a unit
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    check_grace: Option<u32>,
    /// A command line that each node runs; the service goes to a node where it succeeds
    #[arg(long, value_name = "COMMAND")]
    ready: Option<String>,
    /// The time between two runs of `--ready`; by default 1s
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    ready_interval: Option<u32>,
    /// The time that a run of `--ready` may take; by default 5s
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    ready_timeout: Option<u32>,
    /// What the service does while no node is ready; by default it stays
    #[arg(long, value_name = "ACTION", value_parser = ["stay", "stop"])]
    if_none_ready: Option<String>,
    /// Whether the unit waits until a lost node is fenced; by default on
    #[arg(long)]
    fencing: Option<Switch>,
    /// With `--fencing off`: the time that the unit of a lost node has to stop; by default 2s
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    stop_time: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Switch {
    On,
    Off,
}

impl Patience {
    pub(super) fn services<'a>(&self, global: &'a Global) -> Services<'a> {
        Services::new(&global.common, global.cluster(), self.timeout)
    }
}

impl ServiceVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let answer = match self {
            Self::List => listing::list(&global.common),
            Self::Show { name } => {
                Services::new(&global.common, global.cluster(), Duration::ZERO).show(&name)
            }
            Self::Add(add) => add.run(global),
            Self::Set(set) => set.run(global),
            Self::Restart(Named { name, patience }) => patience.services(global).restart(&name),
            Self::Move { service: Named { name, patience }, node } => {
                patience.services(global).move_to(&name, node.as_deref())
            }
            Self::Test(Named { name, patience }) => {
                patience.services(global).test(&name, patience.timeout, |it| global.confirm(it))
            }
            Self::Stop(Named { name, patience }) => patience.services(global).stop(&name),
            Self::Start(Named { name, patience }) => patience.services(global).start(&name),
            Self::Remove(Named { name, patience }) => {
                let services = patience.services(global);
                if must_stop_first(global, &name) {
                    services.stop(&name)?;
                }
                services.remove(&name)
            }
        };
        global.print(answer?)
    }
}

/// LK-13: a longer stop time stays in the configuration until the unit has stopped. The removal
/// reports a configuration that cannot be read.
fn must_stop_first(global: &Global, name: &str) -> bool {
    let file = global.cluster().configuration().ok().map(|present| present.config);
    let parsed = file.and_then(|file| cman_config::parse(file.name(), file.bytes()).ok());
    let mut services = parsed.into_iter().flat_map(|parsed| parsed.config.services);
    services.any(|service| service.name == name && service.stop_time > STOP_TIME)
}

impl Add {
    fn run(mut self, global: &Global) -> Result<Answer, Failure> {
        let Named { name, patience } = &self.service;
        let steps = self.settings.steps.parse()?;
        patience.services(global).add(&self.settings.resolve(name, &steps, global))
    }
}

impl Set {
    fn run(mut self, global: &Global) -> Result<Answer, Failure> {
        let Named { name, patience } = &self.service;
        if self.settings.failback == Some(Switch::Off) {
            self.unset.push("failback".to_owned());
        }
        let steps = self.settings.steps.parse()?;
        let given = self.settings.resolve(name, &steps, global);
        let has_list = given.has("address") || given.has("unit");
        if !has_list && given.attributes().next().is_none() && self.unset.is_empty() {
            return Err(Failure::new("No setting is given.", "See `cman help service set`."));
        }
        let attribute = |option: &String| option.to_lowercase().replace('-', "_");
        let unset: Vec<_> = self.unset.iter().map(attribute).collect();
        patience.services(global).set(&given, &unset.iter().map(String::as_str).collect::<Vec<_>>())
    }
}

impl Settings {
    /// Replaces ids of nodes by their names. The check of the configuration explains other words.
    fn resolve<'a>(
        &'a mut self,
        name: &'a str,
        steps: &'a [Step],
        global: &Global,
    ) -> NewService<'a> {
        let cluster = global.cluster();
        let configured = |node: String| configured_name(&cluster, &node).unwrap_or(node);
        self.nodes = self.nodes.drain(..).map(configured).collect();
        NewService {
            name,
            addresses: &self.address,
            address_last: self.address_last,
            interface: self.interface.as_deref(),
            steps,
            nodes: &self.nodes,
            check: self.check.as_deref(),
            check_interval: self.check_interval,
            check_timeout: self.check_timeout,
            check_grace: self.check_grace,
            ready: self.ready.as_deref(),
            ready_interval: self.ready_interval,
            ready_timeout: self.ready_timeout,
            if_none_ready: self.if_none_ready.as_deref(),
            stop_time: self.stop_time,
            fencing: self.fencing.map(|switch| switch == Switch::On),
            failback: self.failback == Some(Switch::On),
        }
    }
}
