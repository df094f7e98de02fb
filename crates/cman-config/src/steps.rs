//! The steps of a service: a DRBD resource, mounts, systemd units, OCF agents, or PostgreSQL.
//!
//! The node that runs a service starts its steps in order, and stops them in reverse.

use cman_types::text::one_line;
use core::fmt;

/// The most steps of one service.
pub const STEPS_MAX: usize = 32;
/// The provider of the agents of the package `resource-agents`.
const DEFAULT_PROVIDER: &str = "heartbeat";

/// One step. It is displayed without its secrets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// A file system that one node mounts at a time.
    Mount(Mount),
    /// A systemd unit, with its suffix.
    Unit(String),
    /// An OCF resource agent.
    Agent(Agent),
    /// The name of a DRBD resource, which is primary on the node that runs the service.
    Drbd(String),
    /// An instance of PostgreSQL, such as `17/main`. It is the primary on the node that runs the
    /// service, and a synchronous standby on the other one. A service has no other step then.
    Postgresql(String),
}

/// The systemd unit of an instance of PostgreSQL.
#[must_use]
pub fn postgresql_unit(instance: &str) -> String {
    format!("postgresql@{}.service", instance.replace('/', "-"))
}

/// A file system on a block device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mount {
    /// An absolute path without `.`, `..` or needless slashes.
    pub device: String,
    /// A path of the same form.
    pub directory: String,
    /// Its type; by default the one that the device has.
    pub file_system: Option<String>,
    /// The options for `mount -o`.
    pub options: Option<String>,
}

/// An OCF resource agent with its parameters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Agent {
    /// Its directory below `resource.d`.
    pub provider: String,
    /// Its file in that directory.
    pub name: String,
    /// Names and values, sorted by name. Any value may be a secret.
    pub parameters: Vec<(String, String)>,
}

impl Agent {
    /// The directory with the agents and their shell library.
    pub const OCF_ROOT: &str = "/usr/lib/ocf";

    /// The program of the agent.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{}/resource.d/{}/{}", Self::OCF_ROOT, self.provider, self.name)
    }

    /// `name` has the form `[[ocf:]PROVIDER:]NAME`.
    #[must_use]
    pub fn new(name: &str, mut parameters: Vec<(String, String)>) -> Self {
        // Some of Pacemaker's tools print `ocf::heartbeat:NAME`, with two colons.
        let rest = name.strip_prefix("ocf:").map(|rest| rest.trim_start_matches(':'));
        // In `ocf:NAME`, which has no further colon, `ocf` is the provider and must stay.
        let name = rest.filter(|rest| rest.contains(':')).unwrap_or(name);
        let (provider, name) = name.split_once(':').unwrap_or((DEFAULT_PROVIDER, name));
        parameters.sort();
        Self { provider: provider.to_owned(), name: name.to_owned(), parameters }
    }

    /// `PROVIDER:NAME`.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{}:{}", self.provider, self.name)
    }
}

impl Step {
    /// The names of the elements and options for steps.
    pub const KINDS: [&str; 5] = ["drbd", "mount", "unit", "agent", "postgresql"];

    /// Its entry in [`Self::KINDS`].
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Mount(_) => "mount",
            Self::Unit(_) => "unit",
            Self::Agent(_) => "agent",
            Self::Drbd(_) => "drbd",
            Self::Postgresql(_) => "postgresql",
        }
    }

    /// Whether it is the agent `IPsrcaddr`, which makes the service's address the source of the
    /// node's routes. The kernel deletes such routes when the address is removed (KP-40).
    #[must_use]
    pub fn rewrites_routes(&self) -> bool {
        matches!(self, Self::Agent(agent) if agent.name == "IPsrcaddr")
    }

    /// Its name, if it is a unit.
    #[must_use]
    pub fn unit(&self) -> Option<&str> {
        if let Self::Unit(unit) = self { Some(unit) } else { None }
    }

    /// Its agent, if it is one.
    #[must_use]
    pub const fn agent(&self) -> Option<&Agent> {
        if let Self::Agent(agent) = self { Some(agent) } else { None }
    }

    /// The name of its DRBD resource, if it is one.
    #[must_use]
    pub fn drbd(&self) -> Option<&str> {
        if let Self::Drbd(resource) = self { Some(resource) } else { None }
    }

    /// Its instance of PostgreSQL, if it is one.
    #[must_use]
    pub fn postgresql(&self) -> Option<&str> {
        if let Self::Postgresql(instance) = self { Some(instance) } else { None }
    }

    /// Whether both steps manage the same resource, as far as their configuration shows.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Mount(a), Self::Mount(b)) => a.device == b.device || a.directory == b.directory,
            (Self::Agent(a), Self::Agent(b)) => a.without_labels() == b.without_labels(),
            (Self::Postgresql(instance), Self::Unit(unit))
            | (Self::Unit(unit), Self::Postgresql(instance)) => postgresql_unit(instance) == *unit,
            _ => self == other,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mount(mount) => write!(f, "mount {}", one_line(&mount.directory)),
            Self::Unit(unit) => f.write_str(unit),
            Self::Agent(agent) => write!(f, "agent {}", agent.name),
            Self::Drbd(resource) => write!(f, "drbd {resource}"),
            Self::Postgresql(instance) => write!(f, "PostgreSQL {instance}"),
        }
    }
}
