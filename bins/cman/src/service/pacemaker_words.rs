//! Advice for somebody who has pasted a resource from Pacemaker into `--agent` or `--unit`.
//!
//! Much of what the tools `pcs` and `crm` accept has no meaning in cman, or has an option of its
//! own. The advice names what keeps the meaning of the resource. For example, a *clone* runs on all
//! nodes, so leaving out that word would give a service that does something else.

use cman_config::{Agent, shown};
use cman_tool_support::Failure;

/// The page of the manual that translates Pacemaker's configuration.
pub(super) const PAGE: &str = "cman-from-pacemaker(7)";

/// The agents that provide nothing, but only measure something for Pacemaker's location rules.
const MEASURING_AGENTS: [&str; 10] = [
    "HealthCPU",
    "HealthIOWait",
    "HealthSMART",
    "SysInfo",
    "ethmonitor",
    "ifspeed",
    "ovsmonitor",
    "ping",
    "pingd",
    "storage-mon",
];

/// What a keyword of `pcs` or `crm` asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Keyword {
    Clone,
    Promotion,
    Group,
    Constraint,
    Settings,
}

impl Keyword {
    /// Recognises a keyword. Many of them are also options of `pcs`, as in `--clone`.
    pub(super) fn of(word: &str) -> Option<Self> {
        match word.trim_start_matches("--") {
            "clone" => Some(Self::Clone),
            "promotable" | "master" | "ms" => Some(Self::Promotion),
            "group" => Some(Self::Group),
            "colocation" | "location" | "order" => Some(Self::Constraint),
            "meta" | "utilization" => Some(Self::Settings),
            _ => None,
        }
    }

    /// Whether the resource is to run on several nodes at once, which no service does.
    pub(super) const fn needs_several_nodes(self) -> bool {
        matches!(self, Self::Clone | Self::Promotion)
    }

    pub(super) const fn advice(self) -> &'static str {
        match self {
            Self::Clone => {
                "A service runs on only one node. To run a program on all nodes, enable its \
                 systemd unit on each, and let a service depend on it with `--ready`."
            }
            Self::Promotion => {
                "cman promotes no resource, so keep Pacemaker for this one. The exception is DRBD, \
                 for which there is `--drbd`."
            }
            Self::Group => {
                "The steps of a service are a group already. Give each member an option of its \
                 own, such as `--agent`, in the order of the group."
            }
            Self::Constraint => {
                "The steps of a service run on the same node, and start in the given order. \
                 `--nodes` says where."
            }
            Self::Settings => {
                "Leave it out with its settings. `--nodes` and `--failback` decide where a service \
                 runs."
            }
        }
    }

    /// The error for an `--agent` that contains this keyword, spelled as `word`.
    pub(super) fn refusal(self, word: &str) -> Failure {
        Failure::new(format!("`--agent` has `{word}`, which only Pacemaker knows."), self.advice())
            .then(&format!("See {PAGE}."))
    }
}

/// The kinds of Pacemaker's resources. A resource begins with its class, as in `lsb:nginx`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Class {
    Ocf,
    Unit,
    InitScript,
    FenceAgent,
}

impl Class {
    /// Splits a resource into its class and its name. Returns `None` if it has no class.
    pub(super) fn split(resource: &str) -> Option<(Self, &str)> {
        let (prefix, name) = resource.split_once(':')?;
        let class = match prefix {
            "ocf" => Self::Ocf,
            "systemd" | "service" => Self::Unit,
            "lsb" => Self::InitScript,
            "stonith" => Self::FenceAgent,
            _ => return None,
        };
        Some((class, name))
    }

    /// The error for a resource of this class that `option` cannot take. It names the right option.
    pub(super) fn refusal(self, option: &str, name: &str) -> Failure {
        // Parameters may follow the name, and they may be secret.
        let name = shown(name.split_whitespace().next().unwrap_or_default());
        let (what, advice) = match self {
            Self::Ocf => ("an OCF agent", format!("Write `--agent 'ocf:{name} ...'`.")),
            Self::Unit => ("a systemd unit", format!("Write `--unit {name}`.")),
            Self::InitScript => (
                "an init script",
                format!("Write `--unit {name}`: systemd makes a unit of /etc/init.d/{name}."),
            ),
            Self::FenceAgent => ("a fence agent", "Use `cman fence add`.".to_owned()),
        };
        Failure::new(format!("`{option}` names {name} as {what}, in Pacemaker's notation."), advice)
    }
}

/// If an option of cman takes the place of this agent, returns the error that names the option.
pub(super) fn replacement(agent: &Agent) -> Option<Failure> {
    let option = match agent.built_in_alternative() {
        Some("mount") => "--mount DEVICE:DIRECTORY",
        Some(_) => "--address IP",
        None if agent.name == "IPsrcaddr" => "--address-source",
        None => return None,
    };
    Some(Failure::new(
        format!("cman does the work of the agent {} itself.", agent.name),
        format!("Write `{option}` in place of this `--agent`."),
    ))
}

/// Returns a warning if the agent is useless without Pacemaker's rules.
pub(super) fn warning(agent: &Agent) -> Option<String> {
    let is_standard = ["heartbeat", "pacemaker"].contains(&agent.provider.as_str());
    (is_standard && MEASURING_AGENTS.contains(&agent.name.as_str())).then(|| {
        format!(
            "the agent {} only feeds Pacemaker's location rules. To keep a service on nodes that \
             pass a test, use `--ready COMMAND` instead: see {PAGE}",
            agent.name
        )
    })
}
