//! How the whole cluster is, for people and for monitoring.

use crate::{
    events::{short, with_names},
    history::{name, some},
    troubles::{escape_control, troubles},
};
use cman_client::{
    Connection, Error,
    ipc::{
        Event, EventMessage, ListedGroup, NetworkPath, NodeStatus, StatusReply,
        event::NodeChange,
        nodes::{NodeRelease, NodeState},
        status::{Flag, RESET_ALARM, State},
    },
};
use cman_types::NodeId;
use std::{cmp::Reverse, collections::BTreeMap};

/// The events that fit a terminal of 24 lines beside a small cluster.
const SHOWN_EVENTS_MAX: usize = 8;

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
        Ok(Self { status, nodes, events, paths, groups, releases })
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
        let events = self.events.iter().rev();
        let events = events.filter(|message| !matches!(message.event, Event::View(_)));
        let last = events.take(SHOWN_EVENTS_MAX).map(|message| short(message, &self.nodes));
        let mut last: Vec<String> = last.collect();
        last.reverse();
        last
    }

    /// Since when a node has its state, if that is known, and why it is absent.
    #[must_use]
    pub fn since(&self, node: &NodeStatus) -> (Option<u64>, Option<String>) {
        let left = self.events.iter().rev().find_map(|message| match &message.event {
            Event::Node(event) if event.node == node.id && event.change == NodeChange::Left => {
                Some((message.at, &event.text))
            }
            _ => None,
        });
        // The history is older than the daemon.
        let is_absent = matches!(node.state, NodeState::Dead | NodeState::NeverSeen)
            && node.id != self.status.node;
        let left = left.filter(|(_, text)| is_absent && !text.is_empty());
        let reason = left.map(|(_, text)| text).or(node.left_reason.as_ref());
        let reason = reason.map(|reason| escape_control(&with_names(reason, &self.nodes)));
        (left.map(|(at, _)| at).or(node.joined_at), reason)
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
            if is_path && !trouble.contains('`') {
                trouble + "; see `cman_tool links`"
            } else {
                trouble
            }
        };
        let troubles = troubles(&self.status).into_iter().chain(lossy).map(with_command);
        troubles.map(|trouble| with_names(&trouble, &self.nodes)).collect()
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
        let spare = quorum.votes.saturating_sub(needed);
        let lost = votes.iter().scan(0_u32, |sum, votes| {
            *sum = sum.saturating_add(*votes);
            Some(*sum)
        });
        let survived = lost.take_while(|lost| *lost <= spare).count();
        // The last node has nobody to fail.
        if quorum.quorate { survived.min(votes.len().saturating_sub(1)) } else { 0 }
    }

    /// One line about quorum.
    #[must_use]
    pub fn summary(&self) -> String {
        let StatusReply { cluster, state, quorum, .. } = &self.status;
        if !quorum.quorate {
            let why = match (quorum.why.as_str(), *state) {
                ("", State::Joining) => "this node looks for the others",
                ("", _) => "no reason is known",
                (why, _) => why,
            };
            return format!("{cluster}: no quorum: {why}");
        }
        let (members, all) = (self.members().count(), self.nodes.len());
        let reserve = match self.reserve() {
            0 => "no more node may fail".to_owned(),
            1 => "one more node may fail".to_owned(),
            more => format!("{more} more nodes may fail"),
        };
        format!("{cluster}: quorum, {members} of {all} nodes are here, {reserve}")
    }

    /// The votes that give this node its quorum; without quorum, what it cannot know.
    #[must_use]
    pub fn reason(&self) -> String {
        let absent = self.absent();
        match &self.status.quorum {
            quorum if quorum.quorate => format!("Votes: {}", quorum.why),
            _ if absent.is_empty() => String::new(),
            _ => format!("This node cannot tell whether others act without it: {}", some(&absent)),
        }
    }

    /// The names of the other nodes that are no members.
    fn absent(&self) -> Vec<String> {
        let others = self.nodes.iter().filter(|node| node.id != self.status.node);
        others
            .filter(|node| node.state != NodeState::Member)
            .map(|node| node.name.clone())
            .collect()
    }

    /// The summary with the absent nodes and the first problem, for monitoring.
    #[must_use]
    pub fn line(&self) -> String {
        let absent = self.absent();
        let absent = (!absent.is_empty()).then(|| format!("absent: {}", some(&absent)));
        let trouble = self.troubles().into_iter().next();
        let parts = [self.summary()].into_iter().chain(absent).chain(trouble);
        format!("{}: {}", self.health().name().to_uppercase(), parts.collect::<Vec<_>>().join("; "))
    }

    fn members(&self) -> impl Iterator<Item = &NodeStatus> {
        self.nodes.iter().filter(|node| node.state == NodeState::Member)
    }
}
