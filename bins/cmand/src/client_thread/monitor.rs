//! Checks the status of the node regularly. Publishes changes of the first link, of paths and of
//! disallowed nodes. Logs statistics of the stream, and why a node that just started has no quorum.

use crate::{
    announcements::failed_paths,
    context::Context,
    engine::{EngineCommand, Snapshot},
    events::notifications::notify_state,
    handlers::{departure::DepartureWatch, diagnosis},
    health::{FirstLink, MULTICAST_BLOCKED, RELAYED, WRONG_KEY},
    log::debug,
};
use cman_diagnosis::announcement::Announcement;
use cman_diagnosis::{LongWaits, maintenance};
use cman_ipc::{
    event::{Event, LinkEvent, NodeChange, NodeEvent},
    nodes::NodeState,
};
use cman_node as node;
use cman_types::{Instant, NodeId, Span};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::time::{MissedTickBehavior, interval};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of the first link. The module `link_upkeep` checks the others.
const FIRST_LINK: u8 = 0;

/// Runs until it is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    let mut monitor = StatusMonitor::default();
    let mut departure = DepartureWatch::default();
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut index = context.startup.interface.index;
    loop {
        ticks.tick().await;
        context.key_map.refresh_statistics();
        // The watchdog detects an engine that does not reply.
        let Ok(snapshot) = context.engine.status().await else { continue };
        departure.check(&context, &snapshot);
        monitor.check_stream(snapshot.stream);
        report_slow_receiver(&context, &snapshot);
        if monitor.check_authentication(&snapshot.status.rejected) {
            context.health.wrong_key.set(snapshot.at, WRONG_KEY.to_owned());
        }
        // Events that are on their way to clients must arrive first.
        if !context.events.membership_log().has_published(&snapshot.status) {
            continue;
        }
        if let Some(why) = monitor.check_quorum(&snapshot.status) {
            tracing::info!("{why}");
        }
        let own = context.startup.interface.address;
        let link = context.health.first_link(own, context.multicast_group(), &snapshot);
        for event in monitor.check_network(snapshot.at, &link, &snapshot.status) {
            publish_link_event(&context, event);
        }
        if let Some(interface) = link.interface.filter(|found| found.up && found.index != index) {
            let new = interface.index;
            if context.engine.enqueue(EngineCommand::InterfaceRecreated(interface)).await.is_ok() {
                index = new;
            }
        }
        let (own, failed_paths) = (context.startup.own_node.id, failed_paths(&snapshot.status));
        let problems = diagnosis::to_announce(&context, &snapshot);
        let version = maintenance::prepared_for(&snapshot.status, &context.configuration.config());
        let waits = LongWaits::of(&snapshot.status, &context.announcements.for_diagnosis()).own();
        let change = |it: &mut Announcement| {
            it.waits = waits;
            (it.failed_paths, it.problems, it.prepared_for) = (failed_paths, problems, version);
        };
        context.announcements.announce(own, &context.engine, change).await;
        crate::handlers::replacement::announce_overlaps(&context).await;
        context.health.missing_requests.observe(&context.configuration.config(), &snapshot);
        let changes = monitor.check_disallowed(&snapshot.status);
        for &(node, disallowed) in &changes {
            let state = context.events.membership_log().node_state(node);
            context.events.publish_now(Event::Node(disallowed_event(node, disallowed, state)));
        }
        if !changes.is_empty() {
            notify_state(&context.events.subscribers, context.lease_is_valid());
        }
    }
}

/// Raises an alarm while a program or a member holds senders back, and logs its start.
fn report_slow_receiver(context: &Context, snapshot: &Snapshot) {
    let text = if let Some(program) = &snapshot.slow_program {
        format!(
            "the program {program} reads its messages more slowly than they are sent, so the \
             programs that send to it have to wait; other programs are not affected"
        )
    } else if let Some(member) = snapshot.slow_member {
        let member = context.configuration.config().node_name(member);
        format!(
            "programs have to wait because their messages reach {member} too slowly; check the \
             speed of the network links at both ends, and the load on {member}"
        )
    } else {
        return;
    };
    if context.health.slow_receiver.get(snapshot.at).is_none() {
        tracing::warn!("{text}");
    }
    context.health.slow_receiver.set(snapshot.at, text);
}

/// The state that was reported last.
#[derive(Debug, Default)]
struct StatusMonitor {
    down_since: Option<Instant>,
    /// Whether multicast reaches no member.
    multicast_blocked: bool,
    paths: BTreeMap<NodeId, Confirmed<PathState>>,
    /// Nodes whose state must not be merged with the state of this node.
    disallowed: BTreeSet<NodeId>,
    /// The node itself reports changes of quorum only after it has gained it once.
    had_quorum: bool,
    /// Why it has not had quorum yet.
    missing_quorum: Confirmed<String>,
    stream: Option<node::StreamStats>,
    /// Datagrams that could not be authenticated.
    unauthenticated: u64,
}

/// How datagrams of a member arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct PathState {
    relayed: bool,
    multicast_blocked: bool,
}

/// A value whose changes are reported when they are observed twice, because many are over at once.
#[derive(Debug, Default)]
struct Confirmed<T> {
    observed: T,
    reported: T,
}

impl<T: Clone + PartialEq> Confirmed<T> {
    /// Returns the value if it has to be reported now.
    fn observe(&mut self, value: T) -> Option<T> {
        let is_repeated = std::mem::replace(&mut self.observed, value) == self.observed;
        (is_repeated && self.reported != self.observed).then(|| {
            self.reported.clone_from(&self.observed);
            self.observed.clone()
        })
    }
}

impl StatusMonitor {
    /// Returns whether more datagrams arrived that could not be authenticated.
    fn check_authentication(&mut self, rejected: &node::Rejected) -> bool {
        let before = std::mem::replace(&mut self.unauthenticated, rejected.unauthenticated);
        rejected.unauthenticated > before
    }

    /// Logs statistics of the message stream if debugging is enabled for it.
    fn check_stream(&mut self, stream: Option<node::StreamStats>) {
        if let Some(stats) = stream
            && self.stream.replace(stats) != Some(stats)
        {
            tracing::debug!(target: debug::ORDER, "since the view began: {stats:?}");
        }
    }

    /// Returns why the node has no quorum, if the reason is new.
    fn check_quorum(&mut self, status: &node::Status) -> Option<String> {
        self.had_quorum |= status.quorate;
        if self.had_quorum {
            return None;
        }
        let why = self.missing_quorum.observe(describe_missing_quorum(status))?;
        Some(format!("no quorum yet: {why}; services on this node must not act"))
    }

    /// Returns what has changed since the last check.
    fn check_network(
        &mut self,
        now: Instant,
        link: &FirstLink,
        status: &node::Status,
    ) -> Vec<LinkEvent> {
        self.check_link(now, link).into_iter().chain(self.check_paths(now, link, status)).collect()
    }

    fn check_link(&mut self, now: Instant, link: &FirstLink) -> Option<LinkEvent> {
        let multicast_changed = link.multicast == Some(self.multicast_blocked);
        let text = match (&link.problem, self.down_since) {
            (Some(why), None) => {
                self.down_since = Some(now);
                why.clone()
            }
            (None, Some(since)) => {
                self.down_since = None;
                format!("the first link is up again, after {}", Span(now.since(since)))
            }
            (None, None) if multicast_changed => {
                link.multicast_problem().unwrap_or_else(|| "multicast works again".to_owned())
            }
            // While the link is down, multicast does not matter.
            (Some(_), Some(_)) | (None, None) => return None,
        };
        self.multicast_blocked ^= multicast_changed;
        let (up, multicast_heard) = (link.problem.is_none(), link.is_multicast_heard());
        Some(LinkEvent { link: FIRST_LINK, node: None, up, multicast_heard, text })
    }

    /// Returns nodes that became disallowed, or no longer are. Nodes that became members are
    /// reported with their view.
    fn check_disallowed(&mut self, status: &node::Status) -> Vec<(NodeId, bool)> {
        let now = status.nodes.iter().filter(|node| node.disallowed).map(|node| node.id);
        let before = std::mem::replace(&mut self.disallowed, now.collect());
        let changed = before.symmetric_difference(&self.disallowed);
        let is_member = |id| status.view.as_ref().is_some_and(|view| view.nodes().any(|n| n == id));
        changed
            .map(|&id| (id, self.disallowed.contains(&id)))
            .filter(|&(id, disallowed)| disallowed || !is_member(id))
            .collect()
    }

    fn check_paths(
        &mut self,
        now: Instant,
        link: &FirstLink,
        status: &node::Status,
    ) -> Vec<LinkEvent> {
        if !status.working {
            return Vec::new();
        }
        let (mut before, mut events) = (std::mem::take(&mut self.paths), Vec::new());
        let others = status.nodes.iter().filter(|node| node.id != status.me.node);
        for node in others.filter(|node| node.member.is_some()) {
            let mut path = before.remove(&node.id).unwrap_or_default();
            // With several links it is not known which one drops them.
            let multicast_blocked = node.paths.len() <= 1
                && node.multicast.map_or(path.observed.multicast_blocked, |passes| !passes);
            let is_probed = !node.paths.is_empty();
            let state = match node.last_evidence {
                // Another node monitors it. Probes show whether the path between two ordinary
                // members is broken.
                None => PathState {
                    relayed: is_probed && node.paths.iter().all(node::PathStatus::is_down),
                    multicast_blocked: false,
                },
                // A silent node does not show that its path has improved.
                Some(at) if now.since(at) >= status.timing.path_evidence_valid() => path.observed,
                Some(_) => PathState { relayed: node.relayed, multicast_blocked },
            };
            let watched = node.last_evidence.is_some() || is_probed;
            events.extend(
                path.observe(state).map(|state| path_event(link.group, node.id, state, watched)),
            );
            self.paths.insert(node.id, path);
        }
        events
    }
}

/// Only changes of the whole link are logged. They explain later messages.
pub(super) fn publish_link_event(context: &Context, event: LinkEvent) {
    match &event {
        LinkEvent { node: Some(_), .. } => {}
        LinkEvent { up: true, text, .. } => tracing::info!("network: {text}"),
        LinkEvent { up: false, text, .. } => tracing::warn!("network: {text}"),
    }
    context.events.publish_now(Event::Link(event));
}

fn disallowed_event(node: NodeId, disallowed: bool, state: NodeState) -> NodeEvent {
    let (state, change, text) = if disallowed {
        let text = "it and this node's partition carry state that must not be merged; reboot or \
                    fence the nodes of one side";
        (NodeState::Disallowed, NodeChange::Disallowed, text)
    } else {
        (state, NodeChange::Allowed, "it is down, or no longer carries such state")
    };
    NodeEvent { node, state, change, reason: "dirty".to_owned(), text: text.to_owned() }
}

/// Adds the votes if the node waits for all members, to show how many are missing.
fn describe_missing_quorum(status: &node::Status) -> String {
    let node::Status { votes, expected_votes, needed, why_quorate, .. } = status;
    if status.waiting_for_all {
        format!("{why_quorate}; votes: {votes} of {expected_votes} expected, {needed} needed")
    } else {
        why_quorate.clone()
    }
}

fn path_event(
    multicast_group: Option<IpAddr>,
    node: NodeId,
    state: PathState,
    watched: bool,
) -> LinkEvent {
    let PathState { relayed, multicast_blocked } = state;
    let text = match (relayed, multicast_blocked) {
        (true, _) => RELAYED,
        (false, true) => MULTICAST_BLOCKED,
        (false, false) if watched => "its datagrams arrive directly again",
        (false, false) => "this node does not monitor this path now",
    };
    LinkEvent {
        link: FIRST_LINK,
        node: Some(node),
        up: !relayed,
        multicast_heard: multicast_group.is_some() && !multicast_blocked,
        text: text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{peer, status};

    const NOW: Instant = Instant::from_nanos(60_000_000_000);

    fn monitor() -> StatusMonitor {
        StatusMonitor::default()
    }

    fn network(down: Option<&str>, multicast_blocked: bool) -> FirstLink {
        let (problem, group) = (down.map(str::to_owned), "239.192.12.97".parse().ok());
        FirstLink { problem, group, multicast: Some(!multicast_blocked), ..FirstLink::default() }
    }

    /// Node, state, multicast and text of each event.
    fn reported(events: Vec<LinkEvent>) -> Vec<String> {
        let one = |event: LinkEvent| {
            let LinkEvent { node, up, multicast_heard, text, .. } = event;
            let node = node.map_or_else(|| "-".to_owned(), |node| node.to_string());
            format!("{node} {up} {multicast_heard}: {text}")
        };
        events.into_iter().map(one).collect()
    }

    #[test]
    fn missing_quorum_after_the_start_is_explained() {
        let mut monitor = monitor();
        let mut check_network = |votes, waiting_for_all, quorate| {
            let mut status = status(5, votes);
            (status.waiting_for_all, status.quorate) = (waiting_for_all, quorate);
            (status.expected_votes, status.needed) = (3, 2);
            monitor.check_quorum(&status).unwrap_or_default()
        };
        assert_eq!(check_network(1, false, false), "", "that may be over soon");
        let text = check_network(1, false, false);
        assert_eq!(text, "no quorum yet: 1 of 3; services on this node must not act");
        assert_eq!(check_network(1, false, false), "");
        assert_eq!(check_network(2, true, false), "");
        let text = check_network(2, true, false);
        assert!(text.contains("; votes: 2 of 3 expected, 2 needed;"), "{text}");
        assert_eq!(check_network(2, true, true), "");
        assert_eq!(
            (check_network(1, false, false), check_network(1, false, false)),
            (String::new(), String::new())
        );
    }

    #[test]
    fn datagrams_with_another_key_are_noticed_while_they_arrive() {
        let mut monitor = monitor();
        let mut arrived = |unauthenticated| {
            let rejected = node::Rejected { unauthenticated, ..node::Rejected::default() };
            monitor.check_authentication(&rejected)
        };
        assert_eq!([0, 3, 3, 4].map(&mut arrived), [false, true, false, true]);
    }

    #[test]
    fn link_is_reported_when_it_goes_down_and_up() {
        let (mut monitor, status) = (monitor(), status(5, 2));
        let mut check_network = |seconds, down| {
            let now = NOW + Duration::from_secs(seconds);
            reported(monitor.check_network(now, &network(down, false), &status))
        };
        assert_eq!(check_network(0, None), [""; 0], "all is well, which is no news");
        assert_eq!(check_network(1, Some("no carrier")), ["- false true: no carrier"]);
        assert_eq!(check_network(2, Some("silence for 3 s")), [""; 0]);
        assert_eq!(
            check_network(13, None),
            ["- true true: the first link is up again, after 12 s"]
        );
        assert_eq!(check_network(14, None), [""; 0]);
    }

    #[test]
    fn multicast_failure_is_reported() {
        let (mut monitor, status) = (monitor(), status(5, 2));
        let mut check_network =
            |dead| reported(monitor.check_network(NOW, &network(None, dead), &status));
        let text = check_network(true);
        assert!(text[0].starts_with("- true false: multicast 239.192.12.97 does not"), "{text:?}");
        assert_eq!(check_network(true), [""; 0]);
        assert_eq!(check_network(false), ["- true true: multicast works again"]);
    }

    #[test]
    fn path_change_is_reported_when_observed_twice() {
        let mut monitor = monitor();
        let mut check_network = |relayed, multicast_blocked: bool| {
            let mut status = status(5, 2);
            let mut other = peer(&status, 2);
            (other.relayed, other.multicast) = (relayed, Some(!multicast_blocked));
            other.last_evidence = Some(NOW);
            status.nodes.push(other);
            reported(monitor.check_network(NOW, &network(None, false), &status))
        };
        assert_eq!(check_network(true, false), [""; 0]);
        assert_eq!(check_network(false, false), [""; 0], "it was over before it was reported");
        assert_eq!(check_network(true, false), [""; 0]);
        assert_eq!(check_network(true, false), [format!("2 false true: {RELAYED}")]);
        assert_eq!(check_network(true, false), [""; 0]);
        assert_eq!((check_network(false, true), check_network(false, true).len()), (Vec::new(), 1));
        assert_eq!(check_network(false, false), [""; 0]);
        assert_eq!(
            check_network(false, false),
            ["2 true true: its datagrams arrive directly again"]
        );
    }

    #[test]
    fn disallowed_node_is_reported_once_and_when_it_is_allowed() {
        let mut monitor = monitor();
        let two = NodeId::new(2).unwrap();
        let mut check_network = |disallowed| {
            let mut status = status(5, 2);
            let other = node::NodeStatus { disallowed, member: None, ..peer(&status, 2) };
            status.nodes.push(other);
            monitor.check_disallowed(&status)
        };
        assert_eq!(
            (check_network(false), check_network(true), check_network(true)),
            (vec![], vec![(two, true)], vec![])
        );
        assert_eq!((check_network(false), check_network(false)), (vec![(two, false)], vec![]));
    }

    /// If the only monitored member is silent, the state of multicast is unknown.
    #[test]
    fn silent_node_does_not_improve_its_path() {
        let mut monitor = monitor();
        let mut check_network = |last_evidence, multicast: Option<bool>| {
            let mut status = status(5, 2);
            status.nodes.push(node::NodeStatus { last_evidence, multicast, ..peer(&status, 2) });
            let network = FirstLink { multicast, ..network(None, false) };
            reported(monitor.check_network(NOW, &network, &status)).len()
        };
        assert_eq!(
            (check_network(Some(NOW), Some(false)), check_network(Some(NOW), Some(false))),
            (1, 1)
        );
        let silent = Some(NOW.before(Duration::from_secs(2)));
        assert_eq!((check_network(silent, None), check_network(silent, None)), (0, 0));
        assert_eq!((check_network(Some(NOW), None), check_network(Some(NOW), None)), (0, 0));
        assert_eq!(
            (check_network(Some(NOW), Some(true)), check_network(Some(NOW), Some(true))),
            (1, 1)
        );
    }

    #[test]
    fn path_problem_ends_when_another_node_monitors_it() {
        let mut monitor = monitor();
        let mut check_network = |last_evidence, relayed| {
            let mut status = status(5, 2);
            status.nodes.push(node::NodeStatus { last_evidence, relayed, ..peer(&status, 2) });
            reported(monitor.check_network(NOW, &network(None, false), &status))
        };
        assert_eq!(
            (check_network(Some(NOW), true).len(), check_network(Some(NOW), true).len()),
            (0, 1)
        );
        assert_eq!(check_network(None, false), [""; 0]);
        assert_eq!(
            check_network(None, false),
            ["2 true true: this node does not monitor this path now"]
        );
    }

    #[test]
    fn only_members_have_paths() {
        let mut monitor = monitor();
        let mut check_network = |relayed, is_member| {
            let mut status = status(5, 2);
            let mut other = peer(&status, 2);
            (other.relayed, other.last_evidence) = (relayed, Some(NOW));
            other.member = other.member.filter(|_| is_member);
            status.nodes.push(other);
            monitor.check_network(NOW, &network(None, false), &status).len()
        };
        assert_eq!((check_network(true, true), check_network(true, true)), (0, 1));
        assert_eq!(
            (check_network(false, false), check_network(false, true), check_network(false, true)),
            (0, 0, 0)
        );
    }
}
