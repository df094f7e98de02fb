//! Problems of the network and the state directory, and the alarms that `status` shows.

use cman_io::{
    interface::{Interface, interface_of},
    lock::Lock,
};
use cman_ipc::status::{LinkStatus, PathTrouble};
use cman_node as node;
use cman_types::Instant;
use std::{collections::BTreeMap, fmt::Display, net::IpAddr, sync::Arc, time::Duration};

#[derive(Debug)]
pub(crate) struct Health {
    pub(crate) interface_monitor: InterfaceMonitor,
    pub(crate) other_family: RecentProblem,
    pub(crate) wrong_key: RecentProblem,
    pub(crate) state_dir: Arc<StateDirStatus>,
    pub(crate) privileges: Privileges,
    pub(crate) further_links: FurtherLinkStatus,
}

impl Health {
    pub(crate) fn new(state_dir: Arc<StateDirStatus>, memory_locked: bool, realtime: bool) -> Self {
        let privileges = Privileges { memory_locked, realtime };
        let (interface_monitor, other_family, wrong_key, further_links) = Default::default();
        Self { interface_monitor, other_family, wrong_key, state_dir, privileges, further_links }
    }
}

/// The further links.
#[derive(Clone, Debug, Default)]
pub(crate) struct FurtherLinks {
    pub(crate) links: Vec<LinkStatus>,
    /// The paths that carry nothing.
    pub(crate) failed_paths: Vec<PathTrouble>,
    /// The addresses of each node on these links, by its address on the first link.
    pub(crate) addresses: BTreeMap<IpAddr, Vec<IpAddr>>,
}

/// The further links, as last seen.
#[derive(Debug, Default)]
pub(crate) struct FurtherLinkStatus(Lock<FurtherLinks>);

impl FurtherLinkStatus {
    pub(crate) fn get(&self) -> FurtherLinks {
        self.0.lock().clone()
    }

    /// The addresses of a node on these links. `first`: its address on the first link.
    pub(crate) fn addresses_of(&self, first: IpAddr) -> Vec<IpAddr> {
        let found = self.0.lock();
        found.addresses.get(&first).cloned().unwrap_or_default()
    }

    pub(crate) fn set(&self, found: FurtherLinks) {
        *self.0.lock() = found;
    }
}

/// The last error of the state directory, as reported by the disk thread.
#[derive(Debug, Default)]
pub(crate) struct StateDirStatus(Lock<Option<String>>);

impl StateDirStatus {
    pub(crate) fn new(problem: Option<String>) -> Self {
        Self(problem.into())
    }

    /// Replaces the last error. Returns true if a problem begins or ends.
    pub(crate) fn set(&self, problem: Option<String>) -> bool {
        let mut current = self.0.lock();
        let changes = current.is_some() != problem.is_some();
        *current = problem;
        changes
    }

    fn get(&self) -> Option<String> {
        self.0.lock().clone()
    }
}

/// A problem that is an alarm as long as it is observed.
#[derive(Debug, Default)]
pub(crate) struct RecentProblem(Lock<Option<(Instant, String)>>);

impl RecentProblem {
    /// It is over if it is not observed again within this time.
    const OVER_AFTER: Duration = Duration::from_secs(15);

    pub(crate) fn set(&self, now: Instant, problem: String) {
        *self.0.lock() = Some((now, problem));
    }

    pub(crate) fn get(&self, now: Instant) -> Option<String> {
        let last = self.0.lock();
        let recent = last.as_ref().filter(|(at, _)| now.since(*at) < Self::OVER_AFTER);
        recent.map(|(_, problem)| problem.clone())
    }
}

/// Text for an operator if datagrams arrive that this node cannot authenticate.
pub(crate) const WRONG_KEY: &str = "datagrams of this cluster's name arrive that are not encrypted \
     with this node's key, or come from a node that is not configured here; compare the first \
     lines of the key files and cluster.conf of all nodes; the log names the sender";

/// How long a lookup is cached: there may be thousands of interfaces, and many requests for the
/// status.
const CACHE_TIME: Duration = Duration::from_millis(100);

/// Looks up the interface that has this node's address.
#[derive(Debug, Default)]
pub(crate) struct InterfaceMonitor {
    last: Lock<Option<(Instant, Lookup)>>,
}

/// `None`: the system does not answer. `Some(None)`: no interface has the address.
type Lookup = Option<Option<Interface>>;

impl InterfaceMonitor {
    /// The interface that has the address now, if the system answers.
    pub(crate) fn interface(&self, own: IpAddr, now: Instant) -> Option<Interface> {
        self.find(own, now).flatten()
    }

    fn find(&self, own: IpAddr, now: Instant) -> Lookup {
        let mut last = self.last.lock();
        if let Some((_, found)) = last.as_ref().filter(|(at, _)| now.since(*at) < CACHE_TIME) {
            return found.clone();
        }
        let found = interface_of(own).ok();
        *last = Some((now, found.clone()));
        found
    }
}

/// Text for a member that this node receives only through another node.
pub(crate) const RELAYED: &str =
    "it is reachable only through another node: the direct path is broken";
/// Text for a member whose multicasts do not arrive, or that does not receive ours.
pub(crate) const MULTICAST_BLOCKED: &str =
    "unicast works but multicast does not; is IGMP snooping on without a querier?";

/// Text for a node whose path loses large datagrams.
pub(crate) fn datagrams_lost(limit: node::SizeLimit) -> String {
    let direction = if limit.outbound { "do not reach it" } else { "from it do not arrive here" };
    format!("datagrams above {} bytes {direction}; is the MTU of the path smaller?", limit.bytes)
}

/// Whether multicasts reach any node, for each link on which that was tested.
pub(crate) fn multicast_by_link<'a>(
    paths: impl Iterator<Item = &'a node::PathStatus>,
) -> BTreeMap<u8, bool> {
    let mut links = BTreeMap::new();
    for path in paths {
        if let Some(carries) = path.multicast {
            *links.entry(path.link).or_default() |= carries;
        }
    }
    links
}

/// Text for an operator if multicast reaches no member.
pub(crate) fn multicast_failed(multicast_group: IpAddr, network: &Network) -> String {
    let what = if network.has_further_links {
        "multicast works on no link that carries datagrams".to_owned()
    } else {
        format!("multicast {multicast_group} does not work")
    };
    format!(
        "{what}, so the cluster uses unicast; check whether the switch does IGMP snooping without \
         a querier"
    )
}

/// The state of this node's network at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Network {
    /// Why the link is down, in one sentence. `None` if it is up.
    pub(crate) link_problem: Option<String>,
    /// Whether multicast works with at least one member that this node monitors (`true`), or with
    /// none although unicast does (`false`). `None` if that is not known, for instance after a view
    /// change.
    pub(crate) multicast: Option<bool>,
    /// Then `multicast` is about all of them.
    pub(crate) has_further_links: bool,
}

impl Network {
    /// Whether the state of multicast is known and differs from the last one.
    pub(crate) fn multicast_changed(&self, was_dead: bool) -> bool {
        self.multicast == Some(was_dead)
    }

    /// Checks the interface with the address `own`, and the reception from other nodes.
    pub(crate) fn observe(
        own: IpAddr,
        monitor: &InterfaceMonitor,
        now: Instant,
        status: &node::Status,
    ) -> Self {
        let found = monitor.find(own, now);
        let found = found.as_ref().map(Option::as_ref);
        Self::assess(own, found, status)
    }

    /// `interface` has the address `own`. The outer `None` means that the system does not
    /// answer.
    fn assess(own: IpAddr, interface: Option<Option<&Interface>>, status: &node::Status) -> Self {
        // The coordinator monitors all members. Other nodes monitor only the coordinator.
        let any = |passes| {
            status.nodes.iter().any(|node| node.member.is_some() && node.multicast == Some(passes))
        };
        let link_problem = interface.and_then(|interface| link_problem(own, interface));
        Self {
            link_problem,
            multicast: [true, false].into_iter().find(|&passes| any(passes)),
            has_further_links: status.nodes.iter().any(|node| node.paths.len() > 1),
        }
    }
}

fn link_problem(own: IpAddr, interface: Option<&Interface>) -> Option<String> {
    match interface {
        None => Some(format!(
            "no interface has the address {own} of this node any more; restore it, or restart the \
             daemon with the new address"
        )),
        Some(Interface { name, up: false, .. }) => {
            Some(format!("the interface {name} is down; `ip link set {name} up` starts it"))
        }
        Some(Interface { name, running: false, .. }) => {
            Some(format!("the interface {name} has no carrier; check its cable and the switch"))
        }
        Some(_) => None,
    }
}

/// The privileges that this daemon needs to react in time, as far as the system granted them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Privileges {
    pub(crate) memory_locked: bool,
    pub(crate) realtime: bool,
}

/// The problem of a further link that is down. `address`: its address, or whose it is.
pub(crate) fn link_down(link: u8, address: impl Display) -> String {
    format!(
        "link {link} is down: no interface with the address {address} is up and has a carrier; the \
         other links carry everything"
    )
}

/// The same for a link where the name of this node does not resolve.
pub(crate) fn link_unresolved(link: u8) -> String {
    format!(
        "link {link} is down: the `altname` of this node there does not resolve; add it to \
         /etc/hosts or the DNS"
    )
}

/// Problems that need an operator, one sentence each.
pub(crate) fn alarms(
    network: &Network,
    multicast_group: Option<IpAddr>,
    disk: &StateDirStatus,
    rights: Privileges,
) -> Vec<String> {
    let multicast = multicast_group
        .filter(|_| network.multicast == Some(false))
        .map(|group| multicast_failed(group, network));
    let disk = disk.get().map(|what| {
        format!("{what}; a restart may find an old state, which only delays the start")
    });
    let priority = (!rights.realtime).then(|| {
        "the protocol has no real-time priority, so this node may react late under load; see the \
         notes in `cman_tool status -l`"
            .to_owned()
    });
    let memory = (!rights.memory_locked).then(|| {
        "the daemon's memory is not locked, so this node may react late while the machine swaps; \
         see the notes in `cman_tool status -l`"
            .to_owned()
    });
    [network.link_problem.clone(), multicast, disk, priority, memory]
        .into_iter()
        .flatten()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{peer, status};

    const OWN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const NOW: Instant = Instant::from_nanos(60_000_000_000);

    fn interface() -> Interface {
        Interface {
            name: "net0".into(),
            index: 2,
            address: OWN,
            multicast: true,
            up: true,
            running: true,
        }
    }

    /// A node that monitors node 2.
    fn watching(multicast_blocked: bool) -> node::Status {
        let mut status = status(5, 2);
        let multicast = Some(!multicast_blocked);
        let other = node::NodeStatus { multicast, ..peer(&status, 2) };
        status.nodes.push(other);
        status
    }

    fn assess(interface: Option<Option<&Interface>>, status: &node::Status) -> Network {
        Network::assess(OWN, interface, status)
    }

    #[test]
    fn link_is_up_while_its_interface_is_up() {
        let (recent, net0) = (watching(false), interface());
        let fine = assess(Some(Some(&net0)), &recent);
        assert_eq!((fine.link_problem, fine.multicast), (None, Some(true)));
        let link_problem =
            |interface, status| assess(interface, status).link_problem.unwrap_or_default();
        assert!(link_problem(Some(None), &recent).contains("10.0.0.1"));
        let off = Interface { up: false, running: false, ..interface() };
        assert!(link_problem(Some(Some(&off)), &recent).contains("net0 is down"));
        let unplugged = Interface { running: false, ..interface() };
        assert!(link_problem(Some(Some(&unplugged)), &recent).contains("carrier"));
        // An unknown state is not a problem.
        assert_eq!(assess(None, &watching(false)).link_problem, None);
    }

    #[test]
    fn interface_lookup_is_cached() {
        let monitor = InterfaceMonitor::default();
        let nowhere = "192.0.2.77".parse().unwrap();
        assert_eq!(monitor.find(nowhere, NOW), Some(None));
        // Only a new lookup replaces this entry.
        *monitor.last.lock() = Some((NOW, Some(Some(interface()))));
        let soon = NOW + CACHE_TIME / 2;
        assert_eq!(monitor.find(nowhere, soon), Some(Some(interface())));
        assert_eq!(monitor.find(nowhere, NOW + CACHE_TIME), Some(None));
    }

    #[test]
    fn recent_problem_is_over_unless_observed_again() {
        let problem = RecentProblem::default();
        assert_eq!(problem.get(NOW), None);
        problem.set(NOW, "a".to_owned());
        let later = NOW + RecentProblem::OVER_AFTER;
        assert_eq!(problem.get(NOW + Duration::from_secs(1)).as_deref(), Some("a"));
        assert_eq!(problem.get(later), None);
    }

    #[test]
    fn alarms_contain_only_current_problems() {
        let multicast_group = Some("239.192.12.97".parse().unwrap());
        let (net0, disk) = (interface(), StateDirStatus::default());
        let rights = |memory_locked, realtime| Privileges { memory_locked, realtime };
        let network = |dead: bool| assess(Some(Some(&net0)), &watching(dead));
        assert_eq!(alarms(&network(false), multicast_group, &disk, rights(true, true)), [""; 0]);
        let current =
            |network: Network, rights| alarms(&network, multicast_group, &disk, rights).join("\n");
        assert!(current(network(true), rights(true, true)).contains("239.192.12.97 does not work"));
        assert!(current(network(false), rights(true, false)).contains("real-time"));
        assert!(current(network(false), rights(false, true)).contains("not locked"));
        assert!(disk.set(Some("cannot write /x/state: full".to_owned())));
        assert!(!disk.set(Some("cannot write /x/state: still full".to_owned())));
        assert!(
            current(network(false), rights(true, true)).starts_with("cannot write /x/state: still")
        );
        assert!(disk.set(None));
        assert_eq!(current(network(false), rights(true, true)), "");
    }
}
