//! Collects the problems of this machine, and turns them into the alarms that `cman status` shows.
//!
//! A *link* is a network that the cluster uses. The *first link* always exists, and is checked on
//! demand. *Further links* are optional, and a background task reports their state here. A *path*
//! is the connection to one other node on one link.

pub(crate) mod fence_forecasts;
pub(crate) mod local_guard;
pub(crate) mod lock_conflicts;
pub(crate) mod missing_requests;

use crate::{
    engine::Snapshot,
    health::{
        fence_forecasts::FenceForecasts, local_guard::LocalGuard, lock_conflicts::LockConflicts,
        missing_requests::MissingRequests,
    },
    state_dir::StateDirStatus,
};
use cman_io::{
    interface::{Interface, interface_of},
    lock::Lock,
};
use cman_ipc::{
    problems::{Problem, ProblemCode},
    sentences::LinkState,
    status::{LinkStatus, PathTrouble},
};
use cman_node as node;
use cman_types::Instant;
use std::{collections::BTreeMap, fmt::Display, net::IpAddr, sync::Arc, time::Duration};

/// How long the lookup of an interface is cached. There may be thousands of interfaces, and many
/// requests for the status.
const CACHE_TIME: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// The last lookup of the interface that has this node's address.
    interface: Lock<Option<(Instant, Lookup)>>,
    /// Datagrams arrive from a node that uses the other IP version.
    pub(crate) other_family: RecentProblem,
    /// Datagrams arrive that cannot be authenticated.
    pub(crate) wrong_key: RecentProblem,
    /// Too many clients are connected.
    pub(crate) client_limit: RecentProblem,
    /// A member or a local program takes messages so slowly that senders have to wait.
    pub(crate) slow_receiver: RecentProblem,
    pub(crate) missing_requests: MissingRequests,
    /// Two nodes held the same lock when their partitions merged. Every member sees these
    /// conflicts.
    pub(crate) lock_conflicts: LockConflicts,
    /// The conflicts that had ended before the merge, and that only this node knows of.
    pub(crate) past_lock_conflicts: LockConflicts,
    /// What the last check of the key file found.
    pub(crate) key_file: Lock<Option<String>>,
    /// What the last check of the free space found.
    pub(crate) full_disk: Lock<Option<String>>,
    /// What the last check of the GFS2 file systems found.
    pub(crate) gfs2: Lock<Vec<Problem>>,
    /// How the watchdog has failed its last test.
    pub(crate) failed_watchdog: Lock<Option<String>>,
    state_dir: Arc<StateDirStatus>,
    /// Whether the system has let the daemon lock its memory. This and real-time priority are
    /// needed to react in time.
    pub(crate) memory_locked: bool,
    pub(crate) realtime: bool,
    pub(crate) guard: LocalGuard,
    pub(crate) fence_forecasts: FenceForecasts,
    pub(crate) further_links: FurtherLinkStatus,
}

/// `None`: the system does not answer. `Some(None)`: no interface has the address.
type Lookup = Option<Option<Interface>>;

impl Health {
    pub(crate) fn new(state_dir: Arc<StateDirStatus>, memory_locked: bool, realtime: bool) -> Self {
        Self { state_dir, memory_locked, realtime, ..Self::default() }
    }

    /// Checks the interface with the address `own`, and the reception from other nodes.
    pub(crate) fn first_link(
        &self,
        own: IpAddr,
        group: Option<IpAddr>,
        snapshot: &Snapshot,
    ) -> FirstLink {
        FirstLink::assess(own, group, self.look_up(own, snapshot.at), &snapshot.status)
    }

    fn look_up(&self, own: IpAddr, now: Instant) -> Lookup {
        let mut last = self.interface.lock();
        last.take_if(|(at, _)| now.since(*at) >= CACHE_TIME);
        last.get_or_insert_with(|| (now, interface_of(own).ok())).1.clone()
    }

    /// Problems of the disks, the key file and the clients, which other members cannot see.
    pub(crate) fn machine_alarms(&self, now: Instant) -> Vec<Problem> {
        let disk = self.state_dir.get().or_else(|| self.full_disk.lock().clone()).map(|what| {
            format!(
                "{what}; the stored state may be out of date after a restart, and vote \
                     changes may be delayed"
            )
        });
        let mut alarms = problems_with_text([
            (ProblemCode::StateNotStored, disk),
            (ProblemCode::KeyFileChanged, self.key_file.lock().clone()),
            (ProblemCode::ClientLimit, self.client_limit.get(now)),
            (ProblemCode::SlowReceiver, self.slow_receiver.get(now)),
        ]);
        alarms.extend(self.gfs2.lock().iter().cloned());
        alarms
    }

    /// Problems of the links, of the datagrams that arrive, and of the privileges.
    pub(crate) fn alarms(&self, now: Instant, first_link: &FirstLink) -> Vec<Problem> {
        let priority = (!self.realtime).then(|| {
            "the daemon has no real-time priority, so this node may react late under load; see \
             the notes in `cman node show`"
                .to_owned()
        });
        let memory = (!self.memory_locked).then(|| {
            "the daemon's memory is not locked, so this node may react late while the machine \
             swaps; see the notes in `cman node show`"
                .to_owned()
        });

        let further_down = self.further_links.get().links.into_iter().filter(|link| !link.up);
        let mut alarms = problems_with_text([
            (ProblemCode::LinkDown, first_link.problem.clone()),
            (ProblemCode::MulticastBlocked, first_link.multicast_problem()),
            (ProblemCode::NoRealtime, priority),
            (ProblemCode::MemoryNotLocked, memory),
            (ProblemCode::AddressFamily, self.other_family.get(now)),
            (ProblemCode::WrongKey, self.wrong_key.get(now)),
        ]);
        let down = |text| Problem::new(ProblemCode::LinkDown, text).advising("; see", "cman links");
        alarms.extend(further_down.map(further_link_problem).map(down));
        alarms
    }
}

/// Makes a problem of each check that has found something.
fn problems_with_text<const N: usize>(checks: [(ProblemCode, Option<String>); N]) -> Vec<Problem> {
    checks.into_iter().filter_map(|(code, text)| Some(Problem::new(code, text?))).collect()
}

/// What the last check of the further links found.
#[derive(Clone, Debug, Default)]
pub(crate) struct FurtherLinkReport {
    pub(crate) links: Vec<LinkStatus>,
    /// The paths that carry nothing.
    pub(crate) failed_paths: Vec<PathTrouble>,
    /// The addresses of each node on these links, by its address on the first link.
    pub(crate) addresses: BTreeMap<IpAddr, Vec<IpAddr>>,
}

/// The further links, as last seen.
#[derive(Debug, Default)]
pub(crate) struct FurtherLinkStatus(Lock<FurtherLinkReport>);

impl FurtherLinkStatus {
    pub(crate) fn get(&self) -> FurtherLinkReport {
        self.0.lock().clone()
    }

    /// The addresses of a node on these links. `first` is its address on the first link.
    pub(crate) fn addresses_of(&self, first: IpAddr) -> Vec<IpAddr> {
        self.0.lock().addresses.get(&first).cloned().unwrap_or_default()
    }

    pub(crate) fn set(&self, found: FurtherLinkReport) {
        *self.0.lock() = found;
    }
}

/// A problem that is an alarm as long as it keeps being observed.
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
pub(crate) const WRONG_KEY: &str = "packets for this cluster are arriving that are not encrypted \
     with this node's key, or come from a node that is not configured here; compare the first \
     lines of the key files and cluster.conf of all nodes; the log names the sender";

pub(crate) use cman_diagnosis::replies::{MULTICAST_BLOCKED, RELAYED};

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

/// The state of this node's first link at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct FirstLink {
    /// The interface that has this node's address now, if the system answers.
    pub(crate) interface: Option<Interface>,
    /// Why the link is down, in one sentence. `None` if it is up.
    pub(crate) problem: Option<String>,
    /// The multicast group; `None` with unicast only.
    pub(crate) group: Option<IpAddr>,
    /// `true` if multicast works with at least one member that this node monitors, and `false` if
    /// only unicast works with them. `None` if that is not known, for instance after a change of
    /// the membership.
    pub(crate) multicast: Option<bool>,
    /// If there are further links, `multicast` describes all links together.
    pub(crate) has_further_links: bool,
}

impl FirstLink {
    fn assess(own: IpAddr, group: Option<IpAddr>, found: Lookup, status: &node::Status) -> Self {
        // A node learns whether multicast works only for the members that it monitors. The
        // *coordinator*, which is the node that proposed the membership, monitors all members.
        // Other nodes monitor only the coordinator.
        let has_member_with = |multicast_works| {
            status
                .nodes
                .iter()
                .any(|node| node.member.is_some() && node.multicast == Some(multicast_works))
        };
        let multicast = if has_member_with(true) {
            Some(true)
        } else if has_member_with(false) {
            Some(false)
        } else {
            None
        };

        Self {
            problem: found.as_ref().and_then(|interface| link_problem(own, interface.as_ref())),
            interface: found.flatten(),
            group,
            multicast,
            has_further_links: status.nodes.iter().any(|node| node.paths.len() > 1),
        }
    }

    pub(crate) fn is_multicast_heard(&self) -> bool {
        self.group.is_some() && self.multicast == Some(true)
    }

    /// The text for an operator if multicast reaches no member.
    pub(crate) fn multicast_problem(&self) -> Option<String> {
        if self.multicast != Some(false) {
            return None;
        }
        let group = self.group?;
        let what = if self.has_further_links {
            "multicast does not work on any active link".to_owned()
        } else {
            format!("multicast {group} does not work")
        };
        Some(format!("{what}, so the cluster uses unicast; {}", node::MULTICAST_ADVICE))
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

fn further_link_problem(LinkStatus { id, address, .. }: LinkStatus) -> String {
    // The address is unspecified if this node's name on that link (`altname`) could not be
    // resolved.
    if !address.is_unspecified() {
        return link_down(id, address);
    }
    format!(
        "link {id} is down: the `altname` of this node there does not resolve; add it to \
         /etc/hosts or the DNS"
    )
}

/// The text for a further link that is down. `address` is its address, or words that describe it.
pub(crate) fn link_down(link: u8, address: impl Display) -> String {
    let state = LinkState { link, is_up: false };
    format!(
        "{state}: no interface with the address {address} is up and has a carrier; \
         all traffic uses the other links"
    )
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

    const MULTICAST_WORKS: bool = true;
    const MULTICAST_FAILS: bool = false;

    /// The status of a node that monitors node 2.
    fn monitoring(multicast_works: bool) -> node::Status {
        let epoch = 5;
        let votes = 2;
        let mut status = status(epoch, votes);
        let multicast = Some(multicast_works);
        let other = node::NodeStatus { multicast, ..peer(&status, 2) };
        status.nodes.push(other);
        status
    }

    fn first_link(lookup: Lookup, multicast_works: bool) -> FirstLink {
        let group = "239.192.12.97".parse().ok();
        FirstLink::assess(OWN, group, lookup, &monitoring(multicast_works))
    }

    #[test]
    fn link_is_up_while_its_interface_is_up() {
        let healthy = first_link(Some(Some(interface())), MULTICAST_WORKS);
        assert_eq!((healthy.problem, healthy.multicast), (None, Some(true)));

        let problem = |interface| first_link(Some(interface), MULTICAST_WORKS).problem.unwrap();
        assert!(problem(None).contains("10.0.0.1"));
        let off = Interface { up: false, running: false, ..interface() };
        assert!(problem(Some(off)).contains("net0 is down"));
        let unplugged = Interface { running: false, ..interface() };
        assert!(problem(Some(unplugged)).contains("carrier"));

        // A failed lookup is not a problem.
        assert_eq!(first_link(None, MULTICAST_WORKS).problem, None);
    }

    #[test]
    fn interface_lookup_is_cached() {
        let health = Health::default();
        let nowhere = "198.51.100.77".parse().unwrap();
        assert_eq!(health.look_up(nowhere, NOW), Some(None));

        // Only a new lookup replaces this entry.
        *health.interface.lock() = Some((NOW, Some(Some(interface()))));
        let soon = NOW + CACHE_TIME / 2;
        assert_eq!(health.look_up(nowhere, soon), Some(Some(interface())));
        assert_eq!(health.look_up(nowhere, NOW + CACHE_TIME), Some(None));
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
        let disk = Arc::<StateDirStatus>::default();
        let healthy = || Health {
            state_dir: disk.clone(),
            memory_locked: true,
            realtime: true,
            ..Health::default()
        };
        let link = |multicast_works| first_link(Some(Some(interface())), multicast_works);
        let alarm_texts = |health: Health, multicast_works| {
            let all =
                [health.machine_alarms(NOW), health.alarms(NOW, &link(multicast_works))].concat();
            all.into_iter().map(|problem| problem.text).collect::<String>()
        };
        assert_eq!(healthy().alarms(NOW, &link(MULTICAST_WORKS)), []);

        assert!(alarm_texts(healthy(), MULTICAST_FAILS).contains("239.192.12.97 does not work"));
        assert!(alarm_texts(healthy(), MULTICAST_FAILS).contains("a router is between"));

        let no_priority = Health { realtime: false, ..healthy() };
        assert!(alarm_texts(no_priority, MULTICAST_WORKS).contains("real-time"));
        let not_locked = Health { memory_locked: false, ..healthy() };
        assert!(alarm_texts(not_locked, MULTICAST_WORKS).contains("not locked"));

        // `set` returns whether the disk has begun or ceased to fail.
        assert!(disk.set(Some("cannot write /x/state: full".to_owned())));
        assert!(!disk.set(Some("cannot write /x/state: still full".to_owned())));
        assert!(
            alarm_texts(healthy(), MULTICAST_WORKS).starts_with("cannot write /x/state: still")
        );
        assert!(disk.set(None));
        assert_eq!(alarm_texts(healthy(), MULTICAST_WORKS), "");
    }
}
