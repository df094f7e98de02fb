//! How the whole cluster is, for people and for monitoring.

use crate::{
    events::{crash, short, with_names},
    history::{is_or_are, listed, name, some},
    services::{self, ServiceRow},
    troubles::{escape_control, troubles},
};
use cman_client::{
    Connection, Error,
    ipc::{
        Event, EventMessage, ListedGroup, NetworkPath, NodeStatus, StatusReply,
        event::NodeChange,
        nodes::{NodeRelease, NodeState},
        services::ServiceStatus,
        status::{Flag, RESET_ALARM, State},
    },
};
use cman_types::NodeId;
use std::{cmp::Reverse, collections::BTreeMap};

/// The events that fit a terminal of 24 lines beside a small cluster.
const SHOWN_EVENTS_MAX: usize = 8;

/// Quorum that follows an event within this time follows at once.
const AT_ONCE_NS: u64 = 2_000_000_000;

/// A path that loses more is a problem. With several links, the daemon avoids it, too.
const LOSS_PERCENT_MAX: u8 = 12;

/// The lock manager of the kernel joins a group with this beginning for each lockspace.
const LOCKSPACE: &str = "dlm:ls:";

/// How the cluster is, for monitoring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// Nothing is wrong.
    Good,
    /// It works, and somebody should look at it.
    Warning,
    /// This node may not act, or its machine is about to be reset.
    Critical,
}

impl Health {
    /// The word in JSON and in the line of `check`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Good => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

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
}

impl Overview {
    /// Asks the daemon.
    ///
    /// # Errors
    /// Fails when the daemon does not answer.
    pub fn read(daemon: &mut Connection) -> Result<Self, Error> {
        let status = daemon.status()?;
        let nodes = daemon.nodes()?.nodes;
        let events = daemon.past_events()?;
        // An older daemon does not measure its paths.
        let paths = daemon.network_paths().unwrap_or_default().paths;
        let groups = daemon.groups().ok();
        let releases = daemon.releases().unwrap_or_default();
        let managed_services = daemon.services().unwrap_or_default();
        Ok(Self { status, nodes, events, paths, groups, releases, managed_services })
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
            Event::View(_) => false,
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

    /// How the cluster is, in one word.
    #[must_use]
    pub fn health(&self) -> Health {
        let is_whole = self.nodes.iter().all(|node| node.state == NodeState::Member);
        let resets = self.status.alarms.iter().any(|alarm| alarm == RESET_ALARM);
        match (self.status.quorum.quorate && !resets, is_whole && self.troubles().is_empty()) {
            (false, _) => Health::Critical,
            (true, false) => Health::Warning,
            (true, true) => Health::Good,
        }
    }

    /// Problems for the operator, one sentence each.
    #[must_use]
    pub fn troubles(&self) -> Vec<String> {
        let lossy = self.paths.iter().filter(|path| path.up && path.loss > LOSS_PERCENT_MAX);
        let lossy = lossy.map(|NetworkPath { link, node, loss, .. }| {
            format!("link {link} loses {loss} % of the probes to node {node}")
        });
        // The texts about paths begin so, and also stand in the status.
        let with_command = |trouble: String| {
            let is_path = trouble.starts_with("node ") || trouble.starts_with("link ");
            if is_path && !trouble.contains('`') { trouble + "; see `cman links`" } else { trouble }
        };
        let troubles = troubles(&self.status).into_iter().chain(lossy).map(with_command);
        let of_services =
            self.managed_services.iter().flat_map(|it| services::troubles(it, &self.nodes));
        troubles.map(|trouble| with_names(&trouble, &self.nodes)).chain(of_services).collect()
    }

    /// The services of the configuration, with the names of their nodes.
    #[must_use]
    pub fn service_rows(&self) -> Vec<ServiceRow> {
        self.managed_services.iter().map(|it| ServiceRow::new(it, &self.nodes)).collect()
    }

    /// What uses the cluster: groups of programs, lockspaces, and the ports of this node. Those
    /// that some members do not have are followed by the nodes that have them. `None` if they are
    /// unknown.
    #[must_use]
    pub fn services(&self) -> Option<Vec<String>> {
        let members = self.members().count();
        let group = |ListedGroup { group, members: processes }: &ListedGroup| {
            let group = group.to_string();
            let service = group
                .strip_prefix(LOCKSPACE)
                .map_or_else(|| group.clone(), |lockspace| format!("lockspace {lockspace}"));
            let mut nodes: Vec<_> = processes.iter().map(|process| process.node).collect();
            nodes.dedup();
            if nodes.len() == members {
                return service;
            }
            let names: Vec<_> = nodes.into_iter().map(|node| name(node, &self.nodes)).collect();
            format!("{service} ({})", some(&names))
        };
        // The daemon itself has port 0.
        let ports = self.status.ports_bound.iter().filter(|port| **port != 0);
        let ports = ports.map(|port| format!("port {port} ({})", self.status.node_name));
        Some(self.groups.as_ref()?.iter().map(group).chain(ports).collect())
    }

    /// How many more nodes may fail, whichever they are.
    #[must_use]
    pub fn reserve(&self) -> usize {
        let quorum = &self.status.quorum;
        let mut votes: Vec<u32> = self.members().map(|node| node.votes).collect();
        votes.sort_unstable_by_key(|votes| Reverse(*votes));
        // One of two nodes continues alone, at the latest when it has fenced the other one.
        let needed = if self.status.flags.contains(&Flag::TwoNode) { 1 } else { quorum.needed };
        // A witness helps only if it works for whichever node remains.
        let is_in_doubt = self.status.alarms.iter().any(|alarm| alarm.contains("witness"));
        let of_nodes = votes.iter().fold(0_u32, |sum, votes| sum.saturating_add(*votes));
        let present = if is_in_doubt { quorum.votes.min(of_nodes) } else { quorum.votes };
        let spare = present.saturating_sub(needed);
        let lost = votes.iter().scan(0_u32, |sum, votes| {
            *sum = sum.saturating_add(*votes);
            Some(*sum)
        });
        let survived = lost.take_while(|lost| *lost <= spare).count();
        // The last node has nobody to fail.
        if quorum.quorate { survived.min(votes.len().saturating_sub(1)) } else { 0 }
    }

    /// How the cluster is, in a word or two.
    #[must_use]
    pub fn verdict(&self) -> &'static str {
        match self.health() {
            Health::Good => "HEALTHY",
            Health::Warning => "DEGRADED",
            Health::Critical if self.status.quorum.quorate => "RESETTING",
            Health::Critical => "NO QUORUM",
        }
    }

    /// The sentences that explain the verdict.
    #[must_use]
    pub fn explanation(&self) -> String {
        let StatusReply { node_name: own, quorum, .. } = &self.status;
        let (absent, all) = (self.absent(), self.nodes.len());
        if !quorum.quorate {
            let has_lost = self.nodes.iter().any(|node| node.state == NodeState::Dead);
            return match (absent.len() + 1 == all && all > 1, has_lost) {
                (true, true) => format!("{own} is cut off from all other nodes, and must not act."),
                (true, false) => format!("{own} has found no other node yet, and must not act."),
                (false, _) => format!("{own} must not act."),
            };
        }
        let nodes = match all {
            _ if !absent.is_empty() => format!("{} {} down", listed(&absent), is_or_are(&absent)),
            1 => format!("{own} is up"),
            _ => format!("All {all} nodes are up"),
        };
        let problems = match self.troubles().len() {
            count if count == 0 || !absent.is_empty() => String::new(),
            1 => ", but there is a problem".to_owned(),
            count => format!(", but there are {count} problems"),
        };
        let more = if absent.is_empty() { "" } else { " more" };
        let reserve = match self.reserve() {
            0 => format!("One{more} failure stops the cluster"),
            1 => format!("One{more} node may fail"),
            count => format!("{count}{more} nodes may fail"),
        };
        format!("{nodes}{problems}. {reserve}.")
    }

    /// One line: the verdict, the cluster, and the explanation.
    #[must_use]
    pub fn summary(&self) -> String {
        format!("{}: {}: {}", self.verdict(), self.status.cluster, self.explanation())
    }

    /// The votes that give this node its quorum; without quorum, why, and what it cannot know.
    #[must_use]
    pub fn reason(&self) -> String {
        let (why, absent) = (self.why(), self.absent());
        if self.status.quorum.quorate {
            format!("Votes: {why}")
        } else if absent.is_empty() {
            format!("Cause: {why}.")
        } else {
            let (nodes, are) = (listed(&absent), is_or_are(&absent));
            format!("Cause: {why}. {nodes} {are} unreachable, and may still be running.")
        }
    }

    /// Why this node has quorum or not, as a clause.
    fn why(&self) -> String {
        match (self.status.quorum.why.as_str(), self.status.state) {
            ("", State::Joining) => "this node looks for the others".to_owned(),
            ("", _) => "no reason is known".to_owned(),
            (why, _) => with_names(why, &self.nodes),
        }
    }

    /// The state of quorum in the line for monitoring. Scripts read these words.
    fn quorum_clause(&self) -> String {
        let cluster = &self.status.cluster;
        if !self.status.quorum.quorate {
            return format!("{cluster}: no quorum: {}", self.why());
        }
        let (members, all) = (self.members().count(), self.nodes.len());
        let reserve = match self.reserve() {
            0 => "no more node may fail".to_owned(),
            1 => "one more node may fail".to_owned(),
            more => format!("{more} more nodes may fail"),
        };
        format!("{cluster}: quorum, {members} of {all} nodes are here, {reserve}")
    }

    /// The names of the other nodes that are no members.
    fn absent(&self) -> Vec<String> {
        let others = self.nodes.iter().filter(|node| node.id != self.status.node);
        others
            .filter(|node| node.state != NodeState::Member)
            .map(|node| node.name.clone())
            .collect()
    }

    /// The state of quorum with the absent nodes and the first problem, for monitoring.
    #[must_use]
    pub fn line(&self) -> String {
        let absent = self.absent();
        let absent = (!absent.is_empty()).then(|| format!("absent: {}", some(&absent)));
        let trouble = self.troubles().into_iter().next();
        let parts = [self.quorum_clause()].into_iter().chain(absent).chain(trouble);
        format!("{}: {}", self.health().name().to_uppercase(), parts.collect::<Vec<_>>().join("; "))
    }

    fn members(&self) -> impl Iterator<Item = &NodeStatus> {
        self.nodes.iter().filter(|node| node.state == NodeState::Member)
    }
}

#[cfg(test)]
mod tests;
