//! Polls the status of the cluster protocol every second, and reports what has changed.
//!
//! Some conditions cause no event of their own, so this task finds them by comparing one status
//! with the next:
//!
//! - The *first link*, which is the main network of this node, goes down or loses multicast.
//! - The *path* to a member fails, so that a third member has to relay its datagrams.
//! - A node becomes *disallowed*: it may not join, because it comes from another partition and has
//!   state, such as locks, that must not be merged.
//! - A node that has just started has no quorum yet.
//!
//! The task also raises alarms, and updates the *announcement* in which this daemon tells the other
//! members about itself.

use crate::{
    announcements::{failed_paths, is_behind_relay},
    context::Context,
    engine::{EngineCommand, Snapshot},
    events::notifications::notify_state,
    handlers::{departure::DepartureWatch, diagnosis},
    health::{FirstLink, MULTICAST_BLOCKED, RELAYED, WRONG_KEY},
    log::debug,
    ticks::tick,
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

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of the first link. The module `link_upkeep` checks the others.
const FIRST_LINK: u8 = 0;

/// Runs until it is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    let mut monitor = StatusMonitor::default();
    let mut departure = DepartureWatch::default();
    let mut had_quorum = false;
    let mut interface_index = context.startup.interface.index;
    loop {
        tick(CHECK_INTERVAL).await;
        context.key_map.refresh_statistics();
        // The *engine* is the thread that runs the protocol. If it hangs, systemd's watchdog acts.
        let Ok(snapshot) = context.engine.status().await else { continue };

        // Leave the cluster if this node keeps a service from running elsewhere (LK-16).
        departure.check(&context, &snapshot);
        monitor.check_stream(snapshot.stream);
        report_slow_receiver(&context, &snapshot);
        if monitor.check_authentication(&snapshot.status.rejected) {
            context.health.wrong_key.set(snapshot.at, WRONG_KEY.to_owned());
        }

        // The status may show a change of membership whose events are still queued. Clients must
        // get those first, or they would see an effect before its cause.
        if !context.events.membership_log().has_published(&snapshot.status) {
            continue;
        }
        if let Some(why) = monitor.check_quorum(&snapshot.status) {
            tracing::info!("{why}");
        }

        let own_address = context.startup.interface.address;
        let link = context.health.first_link(own_address, context.multicast_group(), &snapshot);
        for event in monitor.check_network(snapshot.at, &link, &snapshot.status) {
            publish_link_event(&context, event);
        }
        // An interface that was deleted and created again has a new index, and the engine has to
        // bind its sockets to that.
        if let Some(interface) = link.interface
            && interface.up
            && interface.index != interface_index
        {
            let new_index = interface.index;
            if context.engine.enqueue(EngineCommand::InterfaceRecreated(interface)).await.is_ok() {
                interface_index = new_index;
            }
        }

        context.events.settle_unseen_runs(&snapshot.status);
        if snapshot.status.quorate && !had_quorum && context.events.has_losses_to_check() {
            tokio::spawn(crate::handlers::member_events::catch_up_on_jobs(context.clone()));
        }
        had_quorum = snapshot.status.quorate;
        update_announcement(&context, &snapshot).await;
        // An *overlap* is a time in which a service ran on two nodes.
        crate::handlers::replacement::announce_overlaps(&context).await;
        // Note the members that have not requested the locks of their services.
        context.health.missing_requests.observe(&context.configuration.config(), &snapshot);
        publish_disallowed(&context, &monitor.check_disallowed(&snapshot.status));
    }
}

/// Tells the other members about this node's failed paths and problems. During a *maintenance*, the
/// cluster tolerates a longer outage. So this also tells whether the node is prepared for that, and
/// what it is still waiting for afterwards.
async fn update_announcement(context: &Context, snapshot: &Snapshot) {
    let status = &snapshot.status;
    let failed_paths = failed_paths(snapshot.at, status);
    let member_since = context.events.membership_log().member_since();
    let problems = diagnosis::to_announce(context, snapshot);
    let prepared_for = maintenance::prepared_for(status, &context.configuration.config());
    let waits = LongWaits::of(status, &context.announcements.for_diagnosis()).own();

    let change = |announcement: &mut Announcement| {
        announcement.waits = waits;
        announcement.member_since = member_since;
        announcement.failed_paths = failed_paths;
        announcement.problems = problems;
        announcement.prepared_for = prepared_for;
    };
    context.announcements.announce(context.startup.own_node.id, &context.engine, change).await;
}

/// Tells clients of the nodes that have become disallowed (`true`) or allowed again (`false`).
fn publish_disallowed(context: &Context, changes: &[(NodeId, bool)]) {
    for &(node, disallowed) in changes {
        let state = context.events.membership_log().node_state(node);
        context.events.publish_now(Event::Node(disallowed_event(node, disallowed, state)));
    }
    if !changes.is_empty() {
        notify_state(&context.events.subscribers, context.lease_is_valid());
    }
}

/// Raises an alarm while senders have to wait for a slow program or member. Only the start of that
/// is logged.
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
    /// Set while the first link is down.
    down_since: Option<Instant>,
    /// Whether multicast reaches no member.
    multicast_blocked: bool,
    paths: BTreeMap<NodeId, Confirmed<PathState>>,
    /// Nodes whose state must not be merged with the state of this node.
    disallowed: BTreeSet<NodeId>,
    /// Once the node has had quorum, the protocol reports each change of it, and this task need
    /// not.
    had_quorum: bool,
    /// Why it has not had quorum yet.
    missing_quorum: Confirmed<String>,
    stream: Option<node::StreamStats>,
    /// How many datagrams could not be authenticated.
    unauthenticated: u64,
}

/// How datagrams of a member arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct PathState {
    relayed: bool,
    multicast_blocked: bool,
}

/// Debounces a value. Many changes are brief, so a new value is reported only when it has been
/// observed twice in a row.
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
        // Multicast has changed if it works and was blocked, or the other way round.
        let multicast_changed = link.multicast.is_some_and(|works| works == self.multicast_blocked);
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

        if multicast_changed {
            self.multicast_blocked = !self.multicast_blocked;
        }
        Some(LinkEvent {
            link: FIRST_LINK,
            node: None,
            up: link.problem.is_none(),
            multicast_heard: link.is_multicast_heard(),
            text,
        })
    }

    /// Returns nodes that became disallowed, or no longer are. A node that is allowed again and has
    /// become a member is left out, because the event of its join reports that.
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

    /// Returns an event for each member whose path has changed.
    fn check_paths(
        &mut self,
        now: Instant,
        link: &FirstLink,
        status: &node::Status,
    ) -> Vec<LinkEvent> {
        // During a change of membership, the state of the paths is unreliable.
        if !status.working {
            return Vec::new();
        }

        let mut before = std::mem::take(&mut self.paths);
        let mut events = Vec::new();
        let others = status.nodes.iter().filter(|node| node.id != status.me.node);
        for node in others.filter(|node| node.member.is_some()) {
            let mut path = before.remove(&node.id).unwrap_or_default();
            // `node.paths` has one entry for each link, but only if there are several links, which
            // are then tested with *probes*. In that case it is not known which link blocks
            // multicast.
            let multicast_blocked = node.paths.len() <= 1
                && node.multicast.map_or(path.observed.multicast_blocked, |passes| !passes);
            let is_probed = !node.paths.is_empty();
            let state = match node.last_evidence {
                // This node does not monitor the member, and so has no evidence that it is alive.
                // One member, the *coordinator*, monitors all others, but they monitor only the
                // coordinator. So between two ordinary members, only probes show a broken path.
                None => PathState {
                    relayed: is_behind_relay(now, status, node),
                    multicast_blocked: false,
                },
                // Nothing has arrived from the node for a while, so keep the last known state.
                Some(at) if now.since(at) >= status.timing.path_evidence_valid() => path.observed,
                Some(_) => PathState { relayed: node.relayed, multicast_blocked },
            };

            if let Some(state) = path.observe(state) {
                let watched = node.last_evidence.is_some() || is_probed;
                events.push(path_event(link.group, node.id, state, watched));
            }
            self.paths.insert(node.id, path);
        }
        events
    }
}

/// Sends the event to clients. An event about a whole link, rather than one path, is also logged,
/// because it explains the log messages that follow.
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

/// Says why the node has no quorum. If the option `wait_for_all` is the reason, the votes are
/// added, to show how many are missing.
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
    /// Arbitrary arguments of `status`: the number of the membership, and its votes.
    const EPOCH: u64 = 5;
    const VOTES: u32 = 2;
    const NO_EVENTS: [&str; 0] = [];
    const DIRECT: PathState = PathState { relayed: false, multicast_blocked: false };
    const VIA_RELAY: PathState = PathState { relayed: true, ..DIRECT };
    const UNICAST_ONLY: PathState = PathState { multicast_blocked: true, ..DIRECT };

    /// A first link that is up and carries multicast.
    fn healthy_link() -> FirstLink {
        let group = "239.192.12.97".parse().ok();
        FirstLink { problem: None, group, multicast: Some(true), ..FirstLink::default() }
    }

    /// Formats each event as `NODE UP MULTICAST: TEXT`.
    fn reported(events: Vec<LinkEvent>) -> Vec<String> {
        let format = |event: LinkEvent| {
            let LinkEvent { node, up, multicast_heard, text, .. } = event;
            let node = node.map_or_else(|| "-".to_owned(), |node| node.to_string());
            format!("{node} {up} {multicast_heard}: {text}")
        };
        events.into_iter().map(format).collect()
    }

    #[test]
    fn missing_quorum_after_the_start_is_explained() {
        let mut monitor = StatusMonitor::default();
        let mut check = |status: &node::Status| monitor.check_quorum(status).unwrap_or_default();
        let with_votes = |votes| node::Status {
            waiting_for_all: false,
            quorate: false,
            expected_votes: 3,
            needed: 2,
            ..status(EPOCH, votes)
        };
        let alone = with_votes(1);
        let waiting_for_all = node::Status { waiting_for_all: true, ..with_votes(2) };
        let quorate = node::Status { waiting_for_all: true, quorate: true, ..with_votes(2) };

        // Each reason is logged once, when it is observed for the second time.
        assert_eq!(check(&alone), "");
        assert_eq!(check(&alone), "no quorum yet: 1 of 3; services on this node must not act");
        assert_eq!(check(&alone), "");
        assert_eq!(check(&waiting_for_all), "");
        let text = check(&waiting_for_all);
        assert!(text.contains("; votes: 2 of 3 expected, 2 needed;"), "{text}");

        // Once the node has had quorum, nothing more is logged.
        assert_eq!(check(&quorate), "");
        assert_eq!(check(&alone), "");
        assert_eq!(check(&alone), "");
    }

    #[test]
    fn datagrams_with_another_key_are_noticed_while_they_arrive() {
        let mut monitor = StatusMonitor::default();
        let mut arrived = |unauthenticated| {
            let rejected = node::Rejected { unauthenticated, ..node::Rejected::default() };
            monitor.check_authentication(&rejected)
        };
        // Each number is the total of such datagrams at one check.
        assert_eq!([0, 3, 3, 4].map(&mut arrived), [false, true, false, true]);
    }

    #[test]
    fn link_is_reported_when_it_goes_down_and_up() {
        let mut monitor = StatusMonitor::default();
        let status = status(EPOCH, VOTES);
        let mut check = |seconds, problem: Option<&str>| {
            let now = NOW + Duration::from_secs(seconds);
            let link = FirstLink { problem: problem.map(str::to_owned), ..healthy_link() };
            reported(monitor.check_network(now, &link, &status))
        };

        assert_eq!(check(0, None), NO_EVENTS);
        assert_eq!(check(1, Some("no carrier")), ["- false true: no carrier"]);
        assert_eq!(check(2, Some("silence for 3 s")), NO_EVENTS);
        assert_eq!(check(13, None), ["- true true: the first link is up again, after 12 s"]);
        assert_eq!(check(14, None), NO_EVENTS);
    }

    #[test]
    fn multicast_failure_is_reported() {
        let mut monitor = StatusMonitor::default();
        let status = status(EPOCH, VOTES);
        let mut check = |link: &FirstLink| reported(monitor.check_network(NOW, link, &status));
        let blocked = FirstLink { multicast: Some(false), ..healthy_link() };

        let text = check(&blocked);
        assert!(text[0].starts_with("- true false: multicast 239.192.12.97 does not"), "{text:?}");
        assert_eq!(check(&blocked), NO_EVENTS);
        assert_eq!(check(&healthy_link()), ["- true true: multicast works again"]);
    }

    #[test]
    fn path_change_is_reported_when_observed_twice() {
        let mut monitor = StatusMonitor::default();
        let mut check = |path: PathState| {
            let mut status = status(EPOCH, VOTES);
            let mut other = peer(&status, 2);
            other.relayed = path.relayed;
            other.multicast = Some(!path.multicast_blocked);
            other.last_evidence = Some(NOW);
            status.nodes.push(other);
            reported(monitor.check_network(NOW, &healthy_link(), &status))
        };

        assert_eq!(check(VIA_RELAY), NO_EVENTS);
        assert_eq!(check(DIRECT), NO_EVENTS, "the change was over before it was reported");

        assert_eq!(check(VIA_RELAY), NO_EVENTS);
        assert_eq!(check(VIA_RELAY), [format!("2 false true: {RELAYED}")]);
        assert_eq!(check(VIA_RELAY), NO_EVENTS);

        assert_eq!(check(UNICAST_ONLY), NO_EVENTS);
        assert_eq!(check(UNICAST_ONLY).len(), 1);

        assert_eq!(check(DIRECT), NO_EVENTS);
        assert_eq!(check(DIRECT), ["2 true true: its datagrams arrive directly again"]);
    }

    #[test]
    fn disallowed_node_is_reported_once_and_when_it_is_allowed() {
        let mut monitor = StatusMonitor::default();
        let two = NodeId::new(2).unwrap();
        let mut check_with_disallowed = |disallowed| {
            let mut status = status(EPOCH, VOTES);
            let other = node::NodeStatus { disallowed, member: None, ..peer(&status, 2) };
            status.nodes.push(other);
            monitor.check_disallowed(&status)
        };

        assert_eq!(check_with_disallowed(false), []);
        assert_eq!(check_with_disallowed(true), [(two, true)]);
        assert_eq!(check_with_disallowed(true), []);
        assert_eq!(check_with_disallowed(false), [(two, false)]);
        assert_eq!(check_with_disallowed(false), []);
    }

    /// If the only monitored member is silent, the state of multicast is unknown.
    #[test]
    fn silent_node_does_not_improve_its_path() {
        let mut monitor = StatusMonitor::default();
        // Returns the number of events in each of two checks.
        let mut check_twice = |last_evidence, multicast: Option<bool>| {
            let mut status = status(EPOCH, VOTES);
            status.nodes.push(node::NodeStatus { last_evidence, multicast, ..peer(&status, 2) });
            let link = FirstLink { multicast, ..healthy_link() };
            [(); 2].map(|()| monitor.check_network(NOW, &link, &status).len())
        };

        // Multicast fails, which is reported first for the link and then for the path.
        assert_eq!(check_twice(Some(NOW), Some(false)), [1, 1]);

        // Nothing is reported while its state is unknown, whether the member is silent or not.
        let long_ago = NOW.before(Duration::from_secs(2));
        assert_eq!(check_twice(Some(long_ago), None), [0, 0]);
        assert_eq!(check_twice(Some(NOW), None), [0, 0]);

        // Multicast works again.
        assert_eq!(check_twice(Some(NOW), Some(true)), [1, 1]);
    }

    #[test]
    fn path_problem_ends_when_another_node_monitors_it() {
        let mut monitor = StatusMonitor::default();
        let mut check = |last_evidence, PathState { relayed, .. }| {
            let mut status = status(EPOCH, VOTES);
            status.nodes.push(node::NodeStatus { last_evidence, relayed, ..peer(&status, 2) });
            reported(monitor.check_network(NOW, &healthy_link(), &status))
        };
        assert_eq!(check(Some(NOW), VIA_RELAY), NO_EVENTS);
        assert_eq!(check(Some(NOW), VIA_RELAY).len(), 1);

        // A member that this node does not monitor has no `last_evidence`.
        assert_eq!(check(None, DIRECT), NO_EVENTS);
        assert_eq!(check(None, DIRECT), ["2 true true: this node does not monitor this path now"]);
    }

    #[test]
    fn only_members_have_paths() {
        const MEMBER: bool = true;
        const ABSENT: bool = false;
        let mut monitor = StatusMonitor::default();
        let mut count_events = |is_member: bool, PathState { relayed, .. }| {
            let mut status = status(EPOCH, VOTES);
            let mut other = peer(&status, 2);
            other.relayed = relayed;
            other.last_evidence = Some(NOW);
            if !is_member {
                other.member = None;
            }
            status.nodes.push(other);
            monitor.check_network(NOW, &healthy_link(), &status).len()
        };
        assert_eq!(count_events(MEMBER, VIA_RELAY), 0);
        assert_eq!(count_events(MEMBER, VIA_RELAY), 1);

        // The path is forgotten when the node leaves, so no recovery is reported when it returns.
        assert_eq!(count_events(ABSENT, DIRECT), 0);
        assert_eq!(count_events(MEMBER, DIRECT), 0);
        assert_eq!(count_events(MEMBER, DIRECT), 0);
    }
}
