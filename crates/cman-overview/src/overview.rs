//! Collects what the daemon of this node knows about the whole cluster, and derives from it what
//! `cman status` shows.

use crate::{
    events::{crash, short},
    sentences::with_names,
    services::{ServiceRow, is_dependable},
    troubles::escape_control,
};
use cman_client::{
    Connection, Error,
    ipc::{
        Event, EventMessage, ListedGroup, NetworkPath, NodeStatus, StatusReply,
        diagnosis::Diagnosis,
        event::NodeChange,
        forecast::{Assessment, Forecast},
        nodes::{NodeRelease, NodeState},
        outages::ServiceOutage,
        problems::ProblemCode,
        services::ServiceStatus,
    },
};
use cman_types::NodeId;
use cman_verdict::{
    Facts, Verdict,
    words::{name, some},
};
use std::collections::BTreeMap;

/// The events that fit a terminal of 24 lines beside a small cluster.
const SHOWN_EVENTS_MAX: usize = 8;

/// An event that reports no quorum is not shown if quorum follows within this time.
const QUORUM_DELAY_MAX_NS: u64 = 2_000_000_000;

/// For each of its lockspaces, the kernel's lock manager (DLM) joins a process group whose name has
/// this prefix.
const LOCKSPACE: &str = "dlm:ls:";

/// What the daemon of this node knows.
#[derive(Debug)]
pub struct Overview {
    /// This node and its view of the cluster.
    pub status: StatusReply,
    /// In ascending order of their ids.
    pub nodes: Vec<NodeStatus>,
    /// All that the daemon remembers, oldest first.
    pub events: Vec<EventMessage>,
    /// The paths from this node to the members.
    pub paths: Vec<NetworkPath>,
    /// The groups of programs in the whole cluster. Users who may only monitor do not get them.
    pub groups: Option<Vec<ListedGroup>>,
    /// The releases of the members, as far as they are known.
    pub releases: Vec<NodeRelease>,
    /// The services of the configuration.
    pub managed_services: Vec<ServiceStatus>,
    /// The alarms of the cluster, and the facts that show which failures it would survive.
    pub diagnosis: Diagnosis,
    /// Which problems will end by themselves.
    pub forecast: Forecast,
    /// The times in which services did not work, by service, and then oldest first.
    pub outages: Vec<ServiceOutage>,
}

impl Overview {
    /// Asks the daemon.
    pub fn read(daemon: &mut Connection) -> Result<Self, Error> {
        // The daemon measures the paths on request, which is slow. So this comes first, or the
        // other answers would be stale.
        let paths = daemon.network_paths()?.paths;
        let events = daemon.past_events()?;
        let groups = daemon.groups().ok();
        let releases = daemon.releases()?;
        let status = daemon.status()?;
        let nodes = daemon.nodes()?.nodes;

        let Assessment { diagnosis, services: mut managed_services, forecast } =
            daemon.assessment()?;
        // A node may be waiting to take a service over although it could not start it.
        for service in &mut managed_services {
            service.standby.retain(|node| is_dependable(*node, &service.name, &diagnosis));
        }

        Ok(Self {
            status,
            nodes,
            events,
            paths,
            groups,
            releases,
            managed_services,
            diagnosis,
            forecast,
            outages: daemon.outages()?,
        })
    }

    /// The release of each member while they differ, as during an upgrade. Otherwise it is empty.
    #[must_use]
    pub fn mixed_releases(&self) -> BTreeMap<NodeId, String> {
        let is_mixed = self.releases.windows(2).any(|pair| pair[0].release != pair[1].release);
        if !is_mixed {
            return BTreeMap::new();
        }
        self.releases.iter().map(|member| (member.node, escape_control(&member.release))).collect()
    }

    /// The lines of the last events that are worth showing, oldest first.
    #[must_use]
    pub fn last_events(&self) -> Vec<String> {
        let events = self.events.iter().enumerate().rev();
        let events =
            events.filter(|(index, _)| self.is_worth_showing(*index)).take(SHOWN_EVENTS_MAX);
        let last = events.map(|(_, message)| short(message, &self.status.node_name, &self.nodes));
        let mut last: Vec<String> = last.collect();
        last.reverse();
        last
    }

    /// Whether the event at `index` adds anything to the events around it.
    fn is_worth_showing(&self, index: usize) -> bool {
        // Whether the node has quorum after an event; `None` if the event does not tell.
        let quorate = |message: &EventMessage| match &message.event {
            Event::Quorum(event) => Some(event.quorate),
            Event::Shutdown(_) => Some(false),
            _ => None,
        };

        let Some((before, [message, after @ ..])) = self.events.split_at_checked(index) else {
            return false;
        };
        match &message.event {
            // The events of nodes and services report the same changes.
            Event::View(_) | Event::Interruption(_) => false,
            Event::Quorum(event) if !event.quorate => {
                // A loss of quorum is always shown. But a node without quorum also records each
                // change of its votes, which is noise if quorum follows at once.
                let had_quorum = before.iter().rev().find_map(quorate) == Some(true);
                let until = message.at.saturating_add(QUORUM_DELAY_MAX_NS);
                let mut soon = after.iter().take_while(|next| next.at <= until);
                had_quorum || !soon.any(|next| quorate(next) == Some(true))
            }
            _ => true,
        }
    }

    /// Since when a node has its state, if that is known, and why it is absent.
    #[must_use]
    pub fn since(&self, node: &NodeStatus) -> (Option<u64>, Option<String>) {
        let is_absent = matches!(node.state, NodeState::Dead | NodeState::NeverSeen)
            && node.id != self.status.node;
        let left = if is_absent { self.last_seen(node) } else { None };
        let reason = left.as_ref().map(|(_, text)| text).or(node.left_reason.as_ref());
        let reason = reason.map(|reason| escape_control(&with_names(reason, &self.nodes)));
        (left.map(|(at, _)| at).or(node.joined_at), reason)
    }

    /// When and why this node last lost contact with `node`, according to the recorded events.
    fn last_seen(&self, node: &NodeStatus) -> Option<(u64, String)> {
        let is_change = |message: &EventMessage| match &message.event {
            Event::Node(event) if event.node == node.id => {
                matches!(event.change, NodeChange::Joined | NodeChange::Returned | NodeChange::Left)
            }
            Event::View(view) => view.members.contains(&node.id),
            _ => false,
        };
        let index = self.events.iter().rposition(is_change)?;
        let (last, after) = self.events.get(index..)?.split_first()?;
        if let Event::Node(event) = &last.event
            && event.change == NodeChange::Left
        {
            return if event.text.is_empty() { None } else { Some((last.at, event.text.clone())) };
        }

        // The node was still a member when an earlier daemon of this node ended, as in a power cut
        // of all nodes. That end is the last time at which it was seen.
        let end = after.iter().find(|message| matches!(message.event, Event::Shutdown(_)))?;
        let own = &self.status.node_name;
        let how = if crash(end).is_some() { "crashed or lost power" } else { "stopped" };
        Some((end.at, format!("not seen since {own} {how}")))
    }

    /// The input for [`Self::verdict`].
    #[must_use]
    pub fn facts(&self) -> Facts<'_> {
        let Self { status, nodes, paths, managed_services: services, diagnosis, forecast, .. } =
            self;
        Facts { status, nodes, paths, services, diagnosis, forecast, outages: &self.outages }
    }

    /// Judges whether the cluster is healthy, and which failures it would survive.
    #[must_use]
    pub fn verdict(&self) -> Verdict<'_> {
        Verdict::of(self.facts())
    }

    /// Whether an operator has drained the node, so that it runs no services.
    #[must_use]
    pub fn is_drained(&self, node: &NodeStatus) -> bool {
        self.diagnosis.drained.contains(&node.id)
    }

    /// Whether a service keeps running although a check fails, or its interface has a problem.
    #[must_use]
    pub fn is_unhealthy(&self, service: &ServiceStatus) -> bool {
        self.facts().is_unhealthy(service)
    }

    /// Whether a node is drained, and otherwise a normal member.
    pub(crate) fn is_drained_member(&self, node: &NodeStatus) -> bool {
        node.state == NodeState::Member
            && self.is_drained(node)
            && !self.facts().reports(ProblemCode::NodeSilent, node.id)
    }

    /// The state of a node, as the table of nodes shows it.
    pub(crate) fn state_text(&self, node: &NodeStatus) -> &'static str {
        match node.state {
            NodeState::NeverSeen if node.id == self.status.node => "joining",
            // This daemon has not seen the node, but an earlier one has, and so a reason is known.
            NodeState::NeverSeen if self.since(node).1.is_some() => "absent",
            NodeState::Member if self.facts().reports(ProblemCode::NodeSilent, node.id) => "silent",
            NodeState::Member if self.forecast.unresponsive.contains(&node.id) => "silent",
            NodeState::Member if self.is_drained(node) => "drained",
            NodeState::Member => "member",
            NodeState::Dead => "absent",
            NodeState::Leaving => "leaving",
            NodeState::Disallowed => "disallowed",
            NodeState::NeverSeen => "never seen",
        }
    }

    /// The services of the configuration, with the names of their nodes.
    #[must_use]
    pub fn service_rows(&self) -> Vec<ServiceRow> {
        let row = |service| {
            ServiceRow::new(service, &self.nodes).with_forecast(&self.forecast, &self.nodes)
        };
        self.managed_services.iter().map(row).collect()
    }

    /// Lists what uses the cluster: process groups, lockspaces, and the ports that are bound on
    /// this node. A group that is not on all members is followed by its nodes. Returns `None` if
    /// the groups are unknown.
    #[must_use]
    pub fn groups(&self) -> Option<Vec<String>> {
        let members = self.members().count();
        let group = |ListedGroup { group, members: processes }: &ListedGroup| {
            let group = group.to_string();
            let label = group
                .strip_prefix(LOCKSPACE)
                .map_or_else(|| group.clone(), |lockspace| format!("lockspace {lockspace}"));
            let mut nodes: Vec<_> = processes.iter().map(|process| process.node).collect();
            nodes.dedup();
            if nodes.len() == members {
                return label;
            }
            let names: Vec<_> = nodes.into_iter().map(|node| name(node, &self.nodes)).collect();
            format!("{label} ({})", some(&names))
        };

        // The daemon itself has port 0.
        let ports = self.status.ports_bound.iter().filter(|port| **port != 0);
        let ports = ports.map(|port| format!("port {port} ({})", self.status.node_name));
        Some(self.groups.as_ref()?.iter().map(group).chain(ports).collect())
    }

    fn members(&self) -> impl Iterator<Item = &NodeStatus> {
        self.nodes.iter().filter(|node| node.state == NodeState::Member)
    }
}
