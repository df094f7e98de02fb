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
        ClusterState, Event, EventMessage, ListedGroup, NodeStatus,
        event::{JobChange, NodeChange},
        nodes::NodeState,
    },
};
use cman_types::NodeId;
use cman_verdict::{
    Verdict,
    words::{name, some},
};
use std::{collections::BTreeMap, ops::Deref};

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
    pub state: ClusterState,
    /// The groups of programs in the whole cluster. Users who may only monitor do not get them, so
    /// they are not part of the state.
    pub groups: Option<Vec<ListedGroup>>,
}

impl Deref for Overview {
    type Target = ClusterState;

    fn deref(&self) -> &ClusterState {
        &self.state
    }
}

impl Overview {
    /// Asks the daemon.
    pub fn read(daemon: &mut Connection) -> Result<Self, Error> {
        let measures_paths = true;
        let mut state = daemon.cluster_state(measures_paths)?;
        // A node may be waiting to take a service over although it could not start it.
        for service in &mut state.services {
            service.standby.retain(|node| is_dependable(*node, &service.name, &state.diagnosis));
        }
        Ok(Self { state, groups: daemon.groups().ok() })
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
            Event::Job(event) => event.change == JobChange::Lost,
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
        // A node without quorum keeps a silent one in its view for a while, so it does not know
        // when that was lost.
        let has_left = matches!(node.left_reason.as_deref(), Some("left" | "removed" | "ended"));
        let since = match left {
            Some((at, _))
                if self.status.quorum.quorate || has_left || node.left_reason.is_none() =>
            {
                Some(at)
            }
            None if !self.is_silent(node.id) => node.joined_at,
            _ => None,
        };
        (since, reason)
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

    /// Judges whether the cluster is healthy, and which failures it would survive.
    #[must_use]
    pub fn verdict(&self) -> Verdict<'_> {
        Verdict::of(self)
    }

    /// Whether an operator has drained the node, so that it runs no services.
    #[must_use]
    pub fn is_drained(&self, node: &NodeStatus) -> bool {
        self.diagnosis.drained.contains(&node.id)
    }

    /// Whether a node is drained, and otherwise a normal member.
    pub(crate) fn is_drained_member(&self, node: &NodeStatus) -> bool {
        node.state == NodeState::Member && self.is_drained(node) && !self.is_silent(node.id)
    }

    /// The state of a node, as the table of nodes shows it.
    pub(crate) fn state_text(&self, node: &NodeStatus) -> &'static str {
        match node.state {
            NodeState::NeverSeen if node.id == self.status.node => "joining",
            // This daemon has not seen the node, but an earlier one has, and so a reason is known.
            NodeState::NeverSeen if self.since(node).1.is_some() => "absent",
            NodeState::Member if self.is_silent(node.id) => "silent",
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
        self.services.iter().map(|service| ServiceRow::new(service, &self.nodes)).collect()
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
