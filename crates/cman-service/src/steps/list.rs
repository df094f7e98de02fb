//! The steps of a service, in the form in which they are stored in files and sent to other nodes.
//!
//! A *step* is a mount, a DRBD resource, an OCF agent or a systemd unit. The steps start in order.
//! cman generates a systemd unit for each step that is not a unit itself, and a target that starts
//! them all.

use cman_config::{Agent, Config, GENERATED_PREFIX, Mount, ServiceConfig, Step, agent_parameters};
use cman_types::secret::HIDDEN;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The steps of a service whose units cman generates.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StepList {
    /// The name of the service.
    pub service: String,
    /// Its steps, in the order in which they start.
    #[serde(serialize_with = "write_steps", deserialize_with = "read_steps")]
    pub steps: Vec<Step>,
}

impl StepList {
    /// `None` if the service needs no generated unit, because it has no step, or only one systemd
    /// unit, or PostgreSQL.
    pub fn new(service: &str, steps: &[Step]) -> Option<Self> {
        let is_plain = matches!(steps, [] | [Step::Unit(_) | Step::Postgresql(_)]);
        (!is_plain).then(|| Self { service: service.to_owned(), steps: steps.to_vec() })
    }

    /// The unit that starts all steps.
    pub fn target(&self) -> String {
        ServiceConfig::target_of(&self.service)
    }

    /// The name of a step in messages. If two steps would have the same title, the agent's
    /// parameter `cman_name` or else the number of the step is added.
    pub fn title(&self, index: usize) -> String {
        let step = &self.steps[index];
        let title = step.to_string();
        let is_shared = self.steps.iter().filter(|other| other.to_string() == title).count() > 1;
        match step.agent().and_then(|agent| agent.value(agent_parameters::NAME)) {
            _ if !is_shared => title,
            Some(name) => format!("{title} ({name})"),
            None => format!("{title} (step {})", index + 1),
        }
    }

    /// The unit that runs a step.
    pub fn unit(&self, index: usize) -> String {
        let generated = || format!("{GENERATED_PREFIX}{}-{}.service", self.service, index + 1);
        self.steps.get(index).and_then(Step::unit).map_or_else(generated, str::to_owned)
    }

    /// The steps that are not units of their own, each with its index.
    pub fn generated(&self) -> impl Iterator<Item = (usize, &Step)> {
        self.steps.iter().enumerate().filter(|(_, step)| step.unit().is_none())
    }

    pub fn agents(&self) -> impl Iterator<Item = &Agent> {
        self.steps.iter().filter_map(Step::agent)
    }

    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.mounts_before(self.steps.len())
    }

    /// The mounts that start before a step.
    pub fn mounts_before(&self, index: usize) -> impl Iterator<Item = &Mount> {
        let earlier = self.steps.iter().take(index);
        earlier.filter_map(|step| if let Step::Mount(mount) = step { Some(mount) } else { None })
    }

    /// The DRBD resource that is made primary before a step.
    pub fn drbd_before(&self, index: usize) -> Option<&str> {
        self.steps.iter().take(index).find_map(Step::drbd)
    }

    /// Whether a unit, an agent or a DRBD resource starts before this step. Any of them may create
    /// a device or a file that the step needs.
    pub fn is_prepared(&self, index: usize) -> bool {
        // Not all of the earlier steps are mounts.
        self.mounts_before(index).count() < index
    }
}

/// New steps that the nodes are asked to examine before the steps are written into the
/// configuration (KP-36). The question is sent to all nodes and ends up in logs, so its secrets are
/// removed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Trial {
    /// The new steps.
    pub list: StepList,
    /// The mounts of the other services, with which the new steps must not conflict.
    pub others: Vec<StepList>,
    /// Whether the service has IP addresses that are added before its steps start.
    pub has_addresses_first: bool,
    /// Whether its DRBD resource or one of its nodes is new to the service. cman then cannot tell
    /// which of the two copies of the data is current, unless they are connected (DR-02).
    pub has_new_copy: bool,
}

impl Trial {
    /// `None` if the service needs no generated unit.
    pub fn of(service: &ServiceConfig, config: &Config) -> Option<Self> {
        let steps: Vec<_> = service.steps.iter().cloned().map(without_secrets).collect();
        let list = StepList::new(&service.name, &steps)?;

        let mounts_of = |other: &ServiceConfig| {
            let mounts = other.steps.iter().filter(|step| matches!(step, Step::Mount(_)));
            StepList::new(&other.name, &Vec::from_iter(mounts.cloned().map(without_secrets)))
        };
        let others = config.services.iter().filter(|other| other.name != service.name);
        let others = others.filter_map(mounts_of).collect();

        let has_addresses_first = !service.addresses.is_empty() && !service.address_last;
        Some(Self { list, others, has_addresses_first, has_new_copy: false })
    }

    /// Whether an agent in a trial has all its values, because none of them was hidden as a secret.
    pub fn is_complete(agent: &Agent) -> bool {
        agent.parameters.iter().all(|(_, value)| value != HIDDEN)
    }
}

fn without_secrets(mut step: Step) -> Step {
    match &mut step {
        // The options of a mount may contain a password.
        Step::Mount(mount) => mount.options = None,
        Step::Drbd(_) | Step::Postgresql(_) | Step::Unit(_) => {}
        Step::Agent(agent) => {
            let secrets = agent.parameters.iter().filter(|(name, _)| agent.is_secret(name));
            for name in Vec::from_iter(secrets.map(|(name, _)| name.clone())) {
                agent.set(&name, Some(HIDDEN.to_owned()));
            }
        }
    }
    step
}

/// `cman-config` does not implement serde's traits, so the types below mirror its `Step`, `Mount`
/// and `Agent`. The keeper stores them as JSON, which later releases must be able to read.
#[derive(Serialize, Deserialize)]
struct Encoded(#[serde(with = "StepForm")] Step);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Step", rename_all = "lowercase")]
enum StepForm {
    Mount(#[serde(with = "MountForm")] Mount),
    Unit(String),
    Agent(#[serde(with = "AgentForm")] Agent),
    Drbd(String),
    Postgresql(String),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Mount")]
struct MountForm {
    device: String,
    directory: String,
    file_system: Option<String>,
    options: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Agent")]
struct AgentForm {
    provider: String,
    name: String,
    parameters: Vec<(String, String)>,
}

fn write_steps<S: Serializer>(steps: &[Step], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(steps.iter().cloned().map(Encoded))
}

fn read_steps<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Step>, D::Error> {
    Ok(Vec::deserialize(from)?.into_iter().map(|Encoded(step)| step).collect())
}
