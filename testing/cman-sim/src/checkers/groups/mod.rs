//! The invariants of groups, one file each: the lists of nodes, and the events of their clients.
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

/// All groups of a world, as reported to the clients.
#[derive(Debug, Default)]
pub struct Groups {
    incarnations: BTreeMap<MemberId, Clients>,
    histories: Histories<GroupName, GroupEvent>,
    /// Events that clients received.
    pub events: u64,
}

/// The clients of one running node.
#[derive(Debug)]
struct Clients {
    standing: SyncState,
    memberships: BTreeMap<(Session, GroupName), Membership>,
    /// Memberships that ended in this view.
    ended: Vec<(GroupName, EventLog<GroupEvent>)>,
}

/// A client in a group.
#[derive(Debug)]
struct Membership {
    listing: Listing,
    log: EventLog<GroupEvent>,
}

impl Groups {
    fn clients(&mut self, me: MemberId) -> &mut Clients {
        self.incarnations.entry(me).or_insert_with(|| Clients {
            standing: SyncState::new(me),
            memberships: BTreeMap::new(),
            ended: Vec::new(),
        })
    }

    /// A client of `me` that is process `pid` receives an event.
    ///
    /// # Errors
    /// The event is wrong, or comes at the wrong time.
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
        let ends = membership.listing.event(&event).map_err(fail)?;
        membership.log.events.push(event);
        if ends && let Some(membership) = clients.memberships.remove(&key) {
            clients.ended.push((key.1, membership.log));
        }
        Ok(())
    }

    /// A client of `me` is gone.
    pub fn close(&mut self, me: MemberId, session: Session) {
        let clients = self.clients(me);
        let all = core::mem::take(&mut clients.memberships);
        let (gone, stay) = all.into_iter().partition(|((of, _), _)| *of == session);
        clients.memberships = stay;
        let gone: BTreeMap<(Session, GroupName), Membership> = gone;
        clients.ended.extend(gone.into_iter().map(|((_, group), gone)| (group, gone.log)));
    }

    /// Number of events that were compared with those of clients of other nodes in the same group.
    #[must_use]
    pub const fn compared(&self) -> u64 {
        self.histories.compared
    }

    /// `me` installs `view`, coming from `previous`.
    ///
    /// # Errors
    /// Its clients received other events than those of nodes that come along.
    pub fn install(&mut self, me: MemberId, previous: Option<ViewId>, view: ViewId) -> Check {
        let clients = self.clients(me);
        let step = clients.standing.install(previous, view);
        let mut all = core::mem::take(&mut clients.ended);
        for ((_, group), membership) in &mut clients.memberships {
            all.push((group.clone(), membership.log.end_view()));
        }
        let Some(step) = step else { return Ok(()) };
        all.into_iter().try_for_each(|(group, log)| self.histories.check(&me, &step, &group, log))
    }

    /// Checks the groups that the node lists after a step.
    ///
    /// # Errors
    /// It lists a process of a node that is not in its view.
    pub fn check_node(&mut self, me: MemberId, view: Option<&View>, node: &Node) -> Check {
        if view.is_some() && !node.is_syncing() {
            self.clients(me).standing.synced();
        }
        stale_entries::check(me.node, view, node.groups())?;
        node.stale_group_entries().next().map_or(Ok(()), |(group, who)| {
            let what = format!("{group:?} lists {who:?}, which the services do not list");
            Err(Violation::new("groups list members of the view", &[me.node], what))
        })
    }

    /// The node stopped.
    pub fn end(&mut self, me: &MemberId) {
        self.incarnations.remove(me);
    }
}

/// Nodes at rest in one view list the same.
///
/// # Errors
/// They do not, or have not agreed on it yet.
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
