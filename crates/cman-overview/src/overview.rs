//! What the daemon of this node knows about the whole cluster.

use crate::{
    events::{crash, short},
    older_daemons::{self, with_names},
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

/// Quorum that follows an event within this time follows at once.
const AT_ONCE_NS: u64 = 2_000_000_000;

/// The lock manager of the kernel joins a group with this beginning for each lockspace.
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
    /// Its alarms, and what the services depend on.
    pub diagnosis: Diagnosis,
    /// Whether the daemon has sent that. For an older one it is derived from the status.
    pub has_codes: bool,
    /// Which problems will end by themselves. It is empty for a daemon up to release 0.4.0.
    pub forecast: Forecast,
    /// By service, and then oldest first. A daemon up to release 0.5.0 has none.
    pub outages: Vec<ServiceOutage>,
}

impl Overview {
    /// Asks the daemon.
    ///
    /// # Errors
    /// Fails when the daemon does not answer.
    pub fn read(daemon: &mut Connection) -> Result<Self, Error> {
        // This comes first, because the measurement takes long enough for the rest to go stale. An
        // older daemon does not measure its paths.
        let paths = match daemon.network_paths() {
            Err(error @ Error::TimedOut { .. }) => return Err(error),
            reply => reply.unwrap_or_default().paths,
        };
        let events = daemon.past_events()?;
        let groups = daemon.groups().ok();
        let releases = daemon.releases().unwrap_or_default();
        let mut status = daemon.status()?;
        let nodes = daemon.nodes()?.nodes;
        let (diagnosis, services, forecast) = match daemon.assessment()? {
            Some(Assessment { diagnosis, services, forecast }) => {
                (Some(diagnosis), Ok(services), forecast)
            }
            None => (daemon.diagnosis()?, daemon.services(), Forecast::default()),
        };
        let has_codes = diagnosis.is_some();
        let mut managed_services = match services {
            Err(Error::Unexpected) if !has_codes => Vec::new(),
            services => services?,
        };
        let diagnosis = diagnosis
            .unwrap_or_else(|| older_daemons::adapt(&mut status, &nodes, &managed_services));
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
            has_codes,
            forecast,
            outages: daemon.outages()?,
        })
    }

    /// The release of each member while they differ, as during an upgrade. Otherwise it is empty.
    #[must_use]
    pub fn mixed_releases(&self) -> BTreeMap<NodeId, String> {
        let is_mixed = self.releases.windows(2).any(|pair| pair[0].release != pair[1].release);
        let shown = self.releases.iter().filter(|_| is_mixed);
        shown.map(|it| (it.node, escape_control(&it.release))).collect()
    }

    /// The lines of the last events, oldest first. Those of nodes have what is new in a view.
    #[must_use]
    pub fn last_events(&self) -> Vec<String> {
        let events = self.events.iter().enumerate().rev();
        let events = events.filter(|(index, _)| self.is_news(*index)).take(SHOWN_EVENTS_MAX);
        let last = events.map(|(_, message)| short(message, &self.status.node_name, &self.nodes));
        let mut last: Vec<String> = last.collect();
        last.reverse();
        last
    }

    /// Whether an event tells more than those around it. Votes that are counted again without
    /// quorum do not, if quorum follows at once.
    fn is_news(&self, index: usize) -> bool {
        let quorate = |message: &EventMessage| match &message.event {
            Event::Quorum(event) => Some(event.quorate),
            Event::Shutdown(_) => Some(false),
            _ => None,
        };
        let Some((before, [message, after @ ..])) = self.events.split_at_checked(index) else {
            return false;
        };
        match &message.event {
            Event::View(_) | Event::Interruption(_) => false,
            Event::Quorum(event) if !event.quorate => {
                let until = message.at.saturating_add(AT_ONCE_NS);
                let mut soon = after.iter().take_while(|next| next.at <= until);
                before.iter().rev().find_map(quorate) == Some(true)
                    || !soon.any(|next| quorate(next) == Some(true))
            }
            _ => true,
        }
    }

    /// Since when a node has its state, if that is known, and why it is absent.
    #[must_use]
    pub fn since(&self, node: &NodeStatus) -> (Option<u64>, Option<String>) {
        let is_absent = matches!(node.state, NodeState::Dead | NodeState::NeverSeen)
            && node.id != self.status.node;
        let left = is_absent.then(|| self.last_seen(node)).flatten();
        let reason = left.as_ref().map(|(_, text)| text).or(node.left_reason.as_ref());
        let reason = reason.map(|reason| escape_control(&with_names(reason, &self.nodes)));
        (left.map(|(at, _)| at).or(node.joined_at), reason)
    }

    /// When and why this node last lost another one. The events are older than the daemon, which
    /// may have ended while the other node was a member, as at a power cut of all nodes.
    fn last_seen(&self, node: &NodeStatus) -> Option<(u64, String)> {
        let is_change = |message: &EventMessage| match &message.event {
            Event::Node(event) if event.node == node.id => {
                matches!(event.change, NodeChange::Joined | NodeChange::Returned | NodeChange::Left)
            }
            Event::View(view) => view.members.contains(&node.id),
            _ => false,
        };
        let (last, after) =
            self.events.get(self.events.iter().rposition(is_change)?..)?.split_first()?;
        if let Event::Node(event) = &last.event
            && event.change == NodeChange::Left
        {
            return (!event.text.is_empty()).then(|| (last.at, event.text.clone()));
        }
        let end = after.iter().find(|message| matches!(message.event, Event::Shutdown(_)))?;
        let own = &self.status.node_name;
        let how = if crash(end).is_some() { "crashed or lost power" } else { "stopped" };
        Some((end.at, format!("not seen since {own} {how}")))
    }

    /// What the verdict is made from.
    #[must_use]
    pub fn facts(&self) -> Facts<'_> {
        let Self { status, nodes, paths, managed_services: services, diagnosis, forecast, .. } =
            self;
        Facts { status, nodes, paths, services, diagnosis, forecast, outages: &self.outages }
    }

    /// How the cluster is.
    #[must_use]
    pub fn verdict(&self) -> Verdict<'_> {
        Verdict::of(self.facts())
    }

    /// Whether an operator keeps services away from a node.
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

    /// The state of a node in the word that people read.
    pub(crate) fn state_text(&self, node: &NodeStatus) -> &'static str {
        match node.state {
            NodeState::NeverSeen if node.id == self.status.node => "joining",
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

    /// What uses the cluster: groups of programs, lockspaces, and the ports of this node. Those
    /// that some members do not have are followed by the nodes that have them. `None` if they are
    /// unknown.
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
