//! The subcommands of `cman service`.
//!
//! A *service* runs on one node at a time, and fails over to another. It consists of IP addresses
//! and *steps*: DRBD resources, mounts, systemd units and OCF agents. This file defines the
//! arguments and asks for confirmation; [`Services`] does the work.

use super::{
    cli::Global, node::configured_name, service_addresses, service_options::SettingOptions,
};
use crate::{
    service::{Services, listing, outages, step_options, unblock},
    submit::Cluster,
    ui::{Answer, duration},
};
use clap::{ArgGroup, Args, Subcommand};
use cman_config::{
    ServiceConfig, Step,
    service_settings::{ADDRESS, NODES},
};
use cman_edit::NewService;
use cman_tool_support::Failure;
use cman_types::lock::STOP_TIME;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub(super) enum ServiceVerb {
    /// Show where each service is running, or why it is down
    #[command(alias = "status")]
    List,
    /// Show the state and the settings of a service
    Show {
        /// The name of the service
        name: String,
    },
    /// Add a service: addresses, mounts, systemd units and OCF agents that fail over together
    #[command(after_help = "Examples:\n  cman service add ip --address 192.0.2.10\n  \
                            cman service add web --address 192.0.2.10 --unit nginx\n  \
                            cman service add db --mount LABEL=db:/srv/db --unit mariadb\n  \
                            cman service add db --postgresql 17/main --from n1 \
                            --address 192.0.2.10")]
    Add(Box<Add>),
    /// Change some settings of a service
    #[command(after_help = "Examples:\n  cman service set web --nodes n2,n1 --failback\n  \
                            cman service set web --unset check")]
    Set(Box<Set>),
    /// Stop a service, and start it again on the same node
    Restart(ServiceArgs),
    /// Stop a service, and start it on another node
    #[command(after_help = "Example:\n  cman service move web n2")]
    Move {
        #[command(flatten)]
        service: ServiceArgs,
        /// Name or id of the node; by default the first standby
        node: Option<String>,
    },
    /// Move services, one at a time, until they are spread evenly over the nodes
    #[command(after_help = "A service that has --nodes returns to the first of them that can run \
                            it.\n\nExample:\n  cman service rebalance --dry-run")]
    Rebalance {
        /// Only show which services would move
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        wait: WaitOptions,
    },
    /// Move a service to each of its nodes and back, and show how long each move takes
    Test(ServiceArgs),
    /// Stop a service on all nodes, until `start`
    Stop(ServiceArgs),
    /// Start a service that was stopped
    Start {
        #[command(flatten)]
        service: ServiceArgs,
        /// Start with the copy of the data on this node, and lose the writes that it lacks
        #[arg(long, value_name = "NODE")]
        accept_data_loss: Option<String>,
        /// Start on the disk that this node sees, although the service last wrote to another one
        #[arg(long, value_name = "NODE", conflicts_with = "accept_data_loss")]
        accept_disk: Option<String>,
    },
    /// End the alarm that a service has run on two nodes at once
    #[command(after_help = "Save and check the data first. See service-overlap in cman-alarms(7).")]
    Clear {
        /// The name of the service, or of the protected program that the alarm names
        name: String,
    },
    /// Stop a service, and remove it from the configuration
    Remove(ServiceArgs),
    /// Let this node start units again that have belonged to a service
    Unblock {
        /// By default all that have left their service
        #[arg(value_name = "UNIT")]
        units: Vec<String>,
    },
}

#[derive(Args, Debug)]
pub(super) struct ServiceArgs {
    /// The name of the service
    name: String,
    #[command(flatten)]
    wait: WaitOptions,
}

#[derive(Args, Debug)]
pub(super) struct WaitOptions {
    /// Stop waiting for the result after this time; 0 means no limit
    #[arg(long, value_name = "TIME", default_value = "120s", value_parser = duration::parse)]
    timeout: Duration,
}

#[derive(Args, Debug)]
#[command(group = work_options())]
pub(super) struct Add {
    #[command(flatten)]
    settings: SettingOptions,
    /// With `--postgresql`: the node that has the database. The other one gets a copy of it
    #[arg(long, value_name = "NODE", requires = "postgresql", help_heading = "Steps")]
    from: Option<String>,
    #[command(flatten)]
    absent: AbsentNodes,
    #[command(flatten)]
    service: ServiceArgs,
}

/// Makes clap require at least one address or step, because a service must have something to run.
fn work_options() -> ArgGroup {
    ArgGroup::new("work").arg("address").args(Step::KINDS).required(true).multiple(true)
}

#[derive(Args, Debug)]
pub(super) struct Set {
    #[command(flatten)]
    settings: SettingOptions,
    #[command(flatten)]
    absent: AbsentNodes,
    /// Remove these settings, or return them to their defaults
    #[arg(long, value_name = "OPTION,...", value_delimiter = ',')]
    #[arg(value_parser = SettingOptions::name_parser())]
    unset: Vec<String>,
    #[command(flatten)]
    service: ServiceArgs,
}

#[derive(Args, Debug)]
pub(super) struct AbsentNodes {
    /// Also give units to absent nodes, where they may start unchecked at the next boot
    #[arg(long)]
    include_absent: bool,
}

impl AbsentNodes {
    pub(super) fn cluster(&self, global: &Global) -> Cluster {
        global.cluster().including_absent(self.include_absent)
    }

    fn services<'a>(&self, global: &'a Global, wait: &WaitOptions) -> Services<'a> {
        Services::new(&global.common, self.cluster(global), wait.timeout)
    }
}

impl WaitOptions {
    /// Returns the handle for commands on services. The timeout starts with this call.
    pub(super) fn services<'a>(&self, global: &'a Global) -> Services<'a> {
        Services::new(&global.common, global.cluster(), self.timeout)
    }
}

impl ServiceVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let answer = match self {
            Self::List => listing::list(&global.common),
            Self::Show { name } => {
                let no_time_limit = Duration::ZERO;
                Services::new(&global.common, global.cluster(), no_time_limit).show(&name)
            }
            Self::Add(add) => add.run(global),
            Self::Set(set) => set.run(global),
            Self::Restart(ServiceArgs { name, wait }) => {
                outages::refuse_stop(&global.common, &name)?;
                wait.services(global).restart(&name)
            }
            Self::Move { service: ServiceArgs { name, wait }, node } => {
                outages::refuse_move(&global.common, &name)?;
                wait.services(global).move_to(&name, node.as_deref())
            }
            Self::Rebalance { dry_run, wait } => {
                wait.services(global).rebalance(wait.timeout, dry_run)
            }
            Self::Test(ServiceArgs { name, wait }) => {
                outages::refuse_move(&global.common, &name)?;
                wait.services(global).test(&name, wait.timeout, |danger| global.confirm(danger))
            }
            Self::Stop(ServiceArgs { name, wait }) => {
                outages::refuse_stop(&global.common, &name)?;
                wait.services(global).stop(&name)
            }
            Self::Start { service: ServiceArgs { name, wait }, accept_data_loss, accept_disk } => {
                let services = wait.services(global);
                if let Some(node) = accept_disk {
                    let node = configured_name(&global.cluster(), &node)?;
                    services.accept_disk(&name, &node, |danger| global.confirm(danger))?;
                    // The standbys can take the disk only when they know its new generation, so the
                    // start below, which ends their back-off, has to come after this one.
                    services.start(&name)?;
                }
                if let Some(node) = accept_data_loss {
                    let node = configured_name(&global.cluster(), &node)?;
                    services.accept_data_loss(&name, &node, |danger| global.confirm(danger))?;
                }
                services.start(&name)
            }
            Self::Unblock { units } => {
                unblock::run(&global.cluster(), &units, |danger| global.confirm(danger))
            }
            Self::Clear { name } => {
                global.common.connect_admin()?.clear_overlap(&name)?;
                Ok(Answer::text(format!("The alarm about an overlap of {name} has ended.\n")))
            }
            Self::Remove(ServiceArgs { name, wait }) => {
                // `wait.services` starts the timeout, so ask for confirmation before that.
                outages::refuse_stop(&global.common, &name)?;
                global.confirm_outage(|| outages::of_removal(&global.common, &name))?;
                let services = wait.services(global);
                match configured_service(global, &name) {
                    Some(service) if service.postgresql().is_some() => {
                        services.remove_database(&service)
                    }
                    // The next node waits for the stop time of the service before it takes over.
                    // The cluster refuses to remove a longer one while the service runs (LK-13).
                    Some(service) if service.stop_time > STOP_TIME => {
                        services.stop(&name)?;
                        services.remove(&name)
                    }
                    _ => services.remove(&name),
                }
            }
        };
        global.print(answer?)
    }
}

/// `None` also if the configuration cannot be read, which the command reports later.
fn configured_service(global: &Global, name: &str) -> Option<ServiceConfig> {
    let file = global.cluster().configuration().ok()?.config;
    let services = cman_config::parse(file.name(), file.bytes()).ok()?.config.services;
    services.into_iter().find(|service| service.name == name)
}

impl Add {
    fn run(self, global: &Global) -> Result<Answer, Failure> {
        let ServiceArgs { name, wait } = &self.service;
        let (steps, shell_commands) = self.settings.read()?;
        let service = NewService {
            name,
            addresses: &addresses(&self.settings),
            steps: &steps,
            nodes: &node_names(&self.settings, global),
            values: &self.settings.values(&shell_commands),
        };
        let services = self.absent.services(global, wait);
        let confirm = |danger: &str| global.confirm(danger);
        if steps.iter().any(|step| step.postgresql().is_some()) {
            return services.add_database(&service, self.from.as_deref(), wait.timeout, &confirm);
        }
        let outcome = services.add(&service, &confirm);
        outcome.map_err(|failure| step_options::explain_masked_values(failure, &steps))
    }
}

impl Set {
    fn run(self, global: &Global) -> Result<Answer, Failure> {
        let ServiceArgs { name, wait } = &self.service;
        let (steps, shell_commands) = self.settings.read()?;
        let given = NewService {
            name,
            addresses: &addresses(&self.settings),
            steps: &steps,
            nodes: &node_names(&self.settings, global),
            values: &self.settings.values(&shell_commands),
        };

        // `--unset` takes names of options, and the configuration has XML attributes.
        let attribute_name = |option: &String| option.to_lowercase().replace('-', "_");
        let mut unset: Vec<_> = self.unset.iter().map(attribute_name).collect();
        // A value such as `--failback=off` is stored by removing the attribute.
        for &(setting, value) in given.values {
            if setting.attribute_text(value).is_none() {
                unset.push(setting.name.to_owned());
            }
        }

        // The setting `unit` stands for steps of all kinds.
        let has_addresses_or_steps = given.has("address") || given.has("unit");
        if !has_addresses_or_steps && given.attributes().next().is_none() && unset.is_empty() {
            return Err(Failure::new("No setting was given.", "See `cman help service set`."));
        }
        let unset: Vec<_> = unset.iter().map(String::as_str).collect();
        let outcome = self
            .absent
            .services(global, wait)
            .set(&given, &unset, &|danger| global.confirm(danger));
        outcome.map_err(|failure| step_options::explain_masked_values(failure, &steps))
    }
}

fn addresses(settings: &SettingOptions) -> Vec<String> {
    settings.list(&ADDRESS).iter().map(|typed| service_addresses::normalize(typed)).collect()
}

/// Returns the nodes of `--nodes`, with ids replaced by names. An unknown node is passed on as it
/// is, so that the validation of the configuration reports it.
fn node_names(settings: &SettingOptions, global: &Global) -> Vec<String> {
    let cluster = global.cluster();
    let configured = |node: String| configured_name(&cluster, &node).unwrap_or(node);
    settings.list(&NODES).into_iter().map(configured).collect()
}
