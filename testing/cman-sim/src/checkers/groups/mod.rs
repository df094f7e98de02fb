//! Checks process groups, which clients on any node can join in order to exchange messages.
//!
//! The simulator reports here each group event that a client receives, and each view that a node
//! installs. An event is checked at once against the earlier events of the same client. When a view
//! ends, the events that clients received in it are also compared between the nodes.
//!
//! | file | invariant | source |
//! |---|---|---|
//! | [`stale_entries`] | groups list processes of members of the view only | G-03 |
//! | [`super::histories`] | clients of members that stay together receive the same events | G-02 |
//! | [`listing`] | events of a client are consistent, beginning with its join | G-04 to G-06 |

mod listing;
mod stale_entries;

use cman_node::{GroupEvent, GroupName, Node, Process, Session};
use cman_replicated::{GroupConfig, GroupMessage};
use cman_types::{MemberId, View, ViewId};
use std::collections::BTreeMap;

use super::histories::{EventLog, Histories, SyncState};
use crate::violation::{Check, Violation};
use listing::Listing;

/// The checker for all groups of a world.
#[derive(Debug, Default)]
pub struct Groups {
    /// The clients of each run of a daemon.
    incarnations: BTreeMap<MemberId, Clients>,
    histories: Histories<GroupName, GroupEvent>,
    /// The number of events that clients have received.
    pub events: u64,
}

/// The clients of one running node.
#[derive(Debug)]
struct Clients {
    /// With which nodes this one shares its replicated state. Only their events are comparable.
    sync_state: SyncState,
    memberships: BTreeMap<(Session, GroupName), Membership>,
    /// The events of clients that have left a group during the current view.
    ended: Vec<(GroupName, EventLog<GroupEvent>)>,
}

/// A client in a group.
#[derive(Debug)]
struct Membership {
    /// The members and message numbers that the client has been told of.
    listing: Listing,
    /// Its events in the current view.
    log: EventLog<GroupEvent>,
}

impl Groups {
    fn clients(&mut self, me: MemberId) -> &mut Clients {
        self.incarnations.entry(me).or_insert_with(|| Clients {
            sync_state: SyncState::new(me),
            memberships: BTreeMap::new(),
            ended: Vec::new(),
        })
    }

    /// Checks an event that a client of the member `me` receives. `pid` is the client's process id.
    pub fn event(&mut self, me: MemberId, session: Session, pid: u32, event: GroupEvent) -> Check {
        let (GroupEvent::Config(GroupConfig { group, .. })
        | GroupEvent::Message(GroupMessage { group, .. })) = &event
        else {
            return Ok(());
        };
        self.events += 1;

        let process = Process { node: me.node, pid };
        let fail = |what: String| Violation::new("group events", &[me.node], what);
        let key = (session, group.clone());
        let clients = self.clients(me);
        let Some(membership) = clients.memberships.get_mut(&key) else {
            let listing = Listing::begin(process, &event).map_err(fail)?;
            clients.memberships.insert(key, Membership { listing, log: EventLog::first(event) });
            return Ok(());
        };

        let has_left = membership.listing.event(&event).map_err(fail)?;
        membership.log.events.push(event);
        if has_left && let Some(membership) = clients.memberships.remove(&key) {
            let (_, group) = key;
            clients.ended.push((group, membership.log));
        }
        Ok(())
    }

    /// Records that a client of `me` has disconnected, which ends all its memberships.
    pub fn close(&mut self, me: MemberId, session: Session) {
        let clients = self.clients(me);
        for ((owner, group), membership) in core::mem::take(&mut clients.memberships) {
            if owner == session {
                clients.ended.push((group, membership.log));
            } else {
                clients.memberships.insert((owner, group), membership);
            }
        }
    }

    /// Number of events that were compared with those of clients of other nodes in the same group.
    #[must_use]
    pub const fn compared(&self) -> u64 {
        self.histories.compared
    }

    /// The member `me` goes from the view `previous` to `view`. Checks that its clients received
    /// the same events in `previous` as those of the other nodes that make this change.
    pub fn install(&mut self, me: MemberId, previous: Option<ViewId>, view: ViewId) -> Check {
        let clients = self.clients(me);
        let change = clients.sync_state.install(previous, view);
        let mut logs = core::mem::take(&mut clients.ended);
        for ((_, group), membership) in &mut clients.memberships {
            logs.push((group.clone(), membership.log.end_view()));
        }

        // The first view of a node has no predecessor whose events could be compared.
        let Some(change) = change else { return Ok(()) };
        for (group, log) in logs {
            self.histories.check(&me, &change, &group, log)?;
        }
        Ok(())
    }

    /// Checks, after a node has handled an input, that its groups list no process that is gone.
    pub fn check_node(&mut self, me: MemberId, view: Option<&View>, node: &Node) -> Check {
        // After a view change, the members exchange their state. Note when that transfer has ended.
        if view.is_some() && !node.is_syncing() {
            self.clients(me).sync_state.mark_synced();
        }

        // Compare the groups with the view that the simulator has seen, and then ask the node
        // itself for entries of absent nodes.
        stale_entries::check(me.node, view, node.groups())?;
        node.stale_group_entries().next().map_or(Ok(()), |(group, who)| {
            let what = format!("{group:?} lists {who:?}, which the services do not list");
            Err(Violation::new("groups list members of the view", &[me.node], what))
        })
    }

    /// Forgets the clients of a node that has stopped.
    pub fn end(&mut self, me: &MemberId) {
        self.incarnations.remove(me);
    }
}

/// Checks the members of one view when nothing is happening any more. They must have finished their
/// state transfer, and must list the same groups with the same processes.
pub fn check_idle<'a>(nodes: impl Iterator<Item = (MemberId, &'a Node)>) -> Check {
    let fail = |me: MemberId, what| Err(Violation::new("groups at rest", &[me.node], what));
    let mut first = None;
    for (me, node) in nodes {
        if node.is_syncing() {
            return fail(me, "the members have not brought each other up to date".to_owned());
        }

        let listed: Vec<_> = node.groups().collect();
        match &first {
            None => first = Some((me, listed)),
            Some((_, expected)) if *expected == listed => {}
            Some((other, expected)) => {
                return fail(me, format!("lists {listed:?}, {other:?} {expected:?}"));
            }
        }
    }
    Ok(())
}
