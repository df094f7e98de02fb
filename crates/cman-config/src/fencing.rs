//! How nodes are fenced: the content of `fencedevices`, and of `fence` and `unfence` of each node.
//!
//! A *fence device*, such as a power switch, is controlled by a program called its *agent*. Each
//! node has a list of *methods*, which are tried in order, and each method uses one or more
//! devices. A node that is fenced by cutting it off from storage also lists the devices that
//! *unfence* it.

use crate::config::NodeConfig;
use cman_types::{
    NodeId,
    secret::{HIDDEN, is_secret},
};
use core::{fmt, time::Duration};
use std::sync::Arc;

/// The longest time that fencing can be delayed.
pub const FENCE_DELAY_MAX: Duration = Duration::from_secs(3600);

/// The *guard* is a program on each node that lets the watchdog reset the machine after a loss of
/// quorum. This agent fences a node by waiting for that. A configuration may also call the agent
/// `cman`.
pub const GUARD_AGENT: &str = "fence_cman";

/// After a split, both nodes of a pair try to fence each other. To keep them from both succeeding,
/// the node with the higher id waits for this time first.
const PAIR_WAIT: Duration = Duration::from_secs(10);

/// The actions of a fence agent that do not stop the node.
const HARMLESS: [&str; 11] = [
    "diag",
    "enable",
    "list",
    "list-status",
    "manpage",
    "meta-data",
    "metadata",
    "monitor",
    "on",
    "status",
    "validate-all",
];

/// The agents that control virtual machines. The names of their variants begin with these too.
const HYPERVISOR_AGENTS: [&str; 22] = [
    "fence_aliyun",
    "fence_aws",
    "fence_azure",
    "fence_compute",
    "fence_gce",
    "fence_hyperv",
    "fence_ibm_powervs",
    "fence_ibm_vpc",
    "fence_kubevirt",
    "fence_ldom",
    "fence_nutanix",
    "fence_openstack",
    "fence_ovirt",
    "fence_pve",
    "fence_rhevm",
    "fence_vbox",
    "fence_virsh",
    "fence_virt",
    "fence_vmware",
    "fence_xenapi",
    "fence_xvm",
    "fence_zvm",
];

/// The attribute of a `fencedevice` that names a file with further options. Unlike the
/// configuration, that file is only on the nodes to which the operator copies it.
pub const OPTIONS_FILE: &str = "options_file";

/// The option of a storage agent that lists its disks.
pub const DISKS_OPTION: &str = "devices";

/// Whether an agent, given by its name or its path, fences by SCSI reservations. The machine then
/// keeps running, and may write to its disks only after it has been unfenced.
#[must_use]
pub fn is_storage_agent(agent: &str) -> bool {
    matches!(without_directory(agent), "fence_scsi" | "fence_mpath")
}

fn without_directory(agent: &str) -> &str {
    agent.rsplit('/').next().unwrap_or_default()
}

/// How the nodes of a cluster are fenced.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Fencing {
    /// The nodes with a `fence` or `unfence` element, ascending by id.
    pub(crate) nodes: Vec<NodeFencing>,
    /// When lost nodes are fenced; `None` if no node is fenced automatically.
    pub automatic: Option<AutomaticFencing>,
}

impl Fencing {
    /// Whether each of these nodes has a method that works without quorum.
    pub(crate) fn covers(&self, nodes: &[NodeConfig]) -> bool {
        nodes.iter().all(|node| self.methods(node.id).iter().any(FenceMethod::works_without_quorum))
    }

    /// Whether this node may run the fence agents.
    ///
    /// If a device needs an [`OPTIONS_FILE`], a node that only votes is left out, because it is not
    /// expected to have that file. This delays no failover: if no other node is left to do the
    /// fencing, none is left to run a service either.
    #[must_use]
    pub fn is_done_by(&self, node: &NodeConfig) -> bool {
        let mut devices = self.nodes.iter().flat_map(|fencing| self.devices(fencing.node));
        !node.votes_only || devices.all(|device| device.options_file().is_none())
    }

    /// Returns the methods that fence this node.
    #[must_use]
    pub fn methods(&self, node: NodeId) -> &[FenceMethod] {
        self.of(node).map_or(&[], |fencing| &fencing.methods)
    }

    /// The devices of all usable methods of this node, in their order.
    pub fn devices(&self, node: NodeId) -> impl Iterator<Item = &FenceDevice> {
        self.methods(node).iter().flat_map(|method| method.devices.iter().flatten())
    }

    /// The devices that take storage from a node, and leave it running.
    pub(crate) fn storage_devices(&self) -> impl Iterator<Item = &FenceDevice> {
        // They are recognised by their agent, or by also being used to unfence the node.
        self.nodes.iter().flat_map(|node_fencing| {
            let by_agent =
                self.devices(node_fencing.node).filter(|device| device.has_storage_agent());
            by_agent.chain(node_fencing.unfence.iter().flatten())
        })
    }

    /// Whether the failure of this node can be left to its guard: it has such a method, or none at
    /// all, in which case Pacemaker may rely on the guard. A node that only votes runs no work.
    #[must_use]
    pub fn relies_on_guard(&self, node: &NodeConfig) -> bool {
        self.devices(node.id).any(|device| device.agent() == GUARD_AGENT)
            || (self.methods(node.id).is_empty() && !node.votes_only)
    }

    /// The delay before the first device fences this node.
    #[must_use]
    pub fn delay(&self, node: NodeId) -> Duration {
        self.devices(node).next().map(FenceDevice::delay).unwrap_or_default()
    }

    /// Returns how long `node` waits before it fences `other`, the second node of a pair. There is
    /// no such wait if the operator has given their devices different delays.
    #[must_use]
    pub fn pair_wait(&self, node: NodeId, other: NodeId) -> Duration {
        let is_second = node > other && self.delay(node) == self.delay(other);
        if is_second { PAIR_WAIT } else { Duration::ZERO }
    }

    /// Returns the length of a round in which each node of a pair makes one attempt to fence the
    /// other one. Each of the two gets `PAIR_WAIT` plus the longer of their delays.
    #[must_use]
    pub fn pair_round(&self, node: NodeId, other: NodeId) -> Duration {
        (PAIR_WAIT + self.delay(node).max(self.delay(other))) * 2
    }

    /// Whether this node has devices that restore its access to storage before it joins. Devices
    /// that cannot be used count too.
    #[must_use]
    pub fn is_unfenced_at_start(&self, node: NodeId) -> bool {
        self.of(node).is_some_and(|fencing| fencing.unfence != Ok(Vec::new()))
    }

    /// How this node is fenced; `None` if it is not configured.
    #[must_use]
    pub fn of(&self, node: NodeId) -> Option<&NodeFencing> {
        let at = self.nodes.binary_search_by_key(&node, |found| found.node).ok()?;
        self.nodes.get(at)
    }
}

/// The settings of automatic fencing, from `fence_daemon`. A time of [`Duration::MAX`] means that
/// cman waits for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AutomaticFencing {
    /// The time that a lost node has to return before it is fenced.
    pub after_loss: Duration,
    /// The time that absent nodes have to join, counted from the last join of another node.
    pub after_join: Duration,
    /// Whether nodes that were never members are fenced.
    pub fences_unknown: bool,
}

/// How one node is fenced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeFencing {
    pub node: NodeId,
    /// Its methods, in the order in which they are tried.
    pub methods: Vec<FenceMethod>,
    /// The devices that give the node access again before it joins the cluster.
    pub unfence: Uses,
}

/// The devices of a method, or why they cannot be used.
pub type Uses = Result<Vec<FenceDevice>, String>;

/// One method of fencing a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FenceMethod {
    /// Its name, or its number within the node, from 1.
    pub name: String,
    /// Its devices, in the order of the file; at least one, and at least one that stops the node.
    pub devices: Uses,
}

impl FenceMethod {
    /// Whether the method is usable by a node without quorum. That excludes the guard, because two
    /// nodes without quorum would each assume that the other had been reset.
    #[must_use]
    pub fn works_without_quorum(&self) -> bool {
        self.devices
            .as_ref()
            .is_ok_and(|devices| devices.iter().all(|device| device.agent() != GUARD_AGENT))
    }
}

/// The use of a fence device for one node. Attributes of the `device` element of the node
/// override those of the `fencedevice`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FenceDevice {
    /// Shared by all nodes, so that a large file does not become much larger in memory.
    pub(crate) definition: Arc<Definition>,
    /// The attributes of the node's `device` element.
    pub(crate) own: Settings,
}

/// The content of a `fencedevice`.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) agent: String,
    pub(crate) settings: Settings,
}

/// The attributes of an element about the use of a fence device.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Settings {
    pub(crate) action: Option<String>,
    pub(crate) delay: Option<Duration>,
    pub(crate) options: Vec<FenceOption>,
}

impl FenceDevice {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.definition.name
    }

    /// The program that controls it.
    #[must_use]
    pub fn agent(&self) -> &str {
        &self.definition.agent
    }

    /// The name of that program without its directory.
    #[must_use]
    pub fn agent_name(&self) -> &str {
        without_directory(self.agent())
    }

    /// Whether it fences by SCSI reservations: see [`is_storage_agent`].
    #[must_use]
    pub fn has_storage_agent(&self) -> bool {
        is_storage_agent(self.agent())
    }

    /// Whether it asks a hypervisor, which may have saved the machine together with its memory.
    #[must_use]
    pub fn has_hypervisor_agent(&self) -> bool {
        HYPERVISOR_AGENTS.iter().any(|agent| self.agent_name().starts_with(agent))
    }

    /// The disks of a storage agent, as far as the configuration lists them.
    #[must_use]
    pub fn disks(&self) -> Vec<&str> {
        let lists = self.options().filter(|option| option.name == DISKS_OPTION);
        let disks = lists.flat_map(|list| list.value.split([',', ' ', '\t']));
        disks.filter(|disk| self.has_storage_agent() && !disk.is_empty()).collect()
    }

    /// The SCSI reservation key by which a storage agent knows the node, if the configuration gives
    /// one.
    pub(crate) fn reservation_key(&self) -> Option<u64> {
        let value = |name| self.options().find(|option| option.name == name);
        // The agents prefer `key`.
        self.reservation_key_in(["key", "plug", "port"].into_iter().find_map(value)?)
    }

    /// The reservation key that an option of this device gives, if it gives one.
    #[must_use]
    pub fn reservation_key_in(&self, option: &FenceOption) -> Option<u64> {
        let is_key = match option.name.as_str() {
            "key" => self.has_storage_agent(),
            // `fence_mpath` also takes the key in these options. For `fence_scsi` they give the
            // name of a node, even if it looks like a number.
            "plug" | "port" => self.agent_name() == "fence_mpath",
            _ => false,
        };
        if !is_key {
            return None;
        }

        let digits = option.value.trim_start_matches("0x").trim_start_matches("0X");
        u64::from_str_radix(digits, 16).ok()
    }

    /// Returns a copy in which one option has another value.
    #[must_use]
    pub fn with_option(&self, name: &str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.own.options.retain(|option| option.name != name);
        changed.own.options.push(FenceOption { name: name.to_owned(), value: value.to_owned() });
        changed
    }

    /// The action of the agent, in lower case. Without one, the agent performs the default of the
    /// device.
    #[must_use]
    pub fn action(&self) -> Option<&str> {
        self.own.action.as_deref().or(self.definition.settings.action.as_deref())
    }

    /// How long to wait before the node is fenced; at most [`FENCE_DELAY_MAX`].
    #[must_use]
    pub fn delay(&self) -> Duration {
        self.own.delay.or(self.definition.settings.delay).unwrap_or_default()
    }

    /// The options of the agent, each name once. [`OPTIONS_FILE`] is left out, because it is for
    /// cman.
    pub fn options(&self) -> impl Iterator<Item = &FenceOption> {
        let own = &self.own.options;
        let is_replaced = |shared: &&FenceOption| own.iter().any(|own| own.name == shared.name);
        let shared =
            self.definition.settings.options.iter().filter(|option| option.name != OPTIONS_FILE);
        shared.filter(move |shared| !is_replaced(shared)).chain(own)
    }

    /// The file with further options of the agent.
    #[must_use]
    pub fn options_file(&self) -> Option<&str> {
        let mut shared = self.definition.settings.options.iter();
        shared.find(|option| option.name == OPTIONS_FILE).map(|option| option.value.as_str())
    }

    /// Whether the agent's action switches the node off or cuts it off.
    #[must_use]
    pub fn stops_node(&self) -> bool {
        self.action().is_none_or(|action| !HARMLESS.contains(&action))
    }
}

/// An option of a fence agent. `Debug` hides the values of secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct FenceOption {
    pub name: String,
    /// Its value, without line breaks.
    pub value: String,
}

impl FenceOption {
    /// Whether no output may show the value.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        // Elsewhere `token` is a timeout, but for a fence agent it is an access token.
        is_secret(&self.name, &self.value) || self.name.contains("token")
    }

    /// The value, or what is shown instead of a secret.
    #[must_use]
    pub fn shown_value(&self) -> &str {
        if self.is_secret() { HIDDEN } else { &self.value }
    }
}

impl fmt::Debug for FenceOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={:?}", self.name, self.shown_value())
    }
}
