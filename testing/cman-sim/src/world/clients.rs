//! Simulates the programs that are connected to each node, which are called its clients.
//!
//! A client is identified by its session. In a random run, the clients join process groups, send
//! messages in them, leave them and die. This file also passes the events that clients receive to
//! the checkers, which verify the invariants of a run. `index` is always the index of a host.
//!
//! Besides groups, clients can use numbered ports, and barriers, at which they wait for each other.
//! After each input to a node, `settle` carries out what the node has put out.

use cman_node::{ClientEvent, ClientRequest, GroupEvent, GroupName, GroupRequest, Session};

use super::{World, observed_member, port_clients::PortClients};
use crate::{
    checkers::{barriers, groups},
    host::{Host, RunningNode},
    violation::Check,
};

/// The number of clients that a node has at any time.
const CLIENTS: usize = 3;

/// The names of the groups. They include the edge cases: an empty name, and two names that differ
/// only in a final zero byte.
const GROUPS: [&[u8]; 4] = [b"dlm", b"dlm\0", b"", b"corosync"];

/// The greatest length of an ordinary message, in bytes.
const SMALL: u64 = 100;
/// One message in thirty may be up to this long instead.
const LARGE: u64 = 10_000;

/// The clients of one running node.
#[derive(Debug)]
pub struct Clients {
    /// The session number of the client in each slot.
    sessions: [u64; CLIENTS],
    /// The highest session number that has been used.
    newest: u64,
    pub(super) ports: PortClients,
}

impl Default for Clients {
    fn default() -> Self {
        Self { sessions: [1, 2, 3], newest: 3, ports: PortClients::default() }
    }
}

/// The process id with which a client joins groups.
#[must_use]
pub fn pid(session: Session) -> u32 {
    u32::try_from(session.0).unwrap_or(u32::MAX)
}

impl Clients {
    /// Gives a slot to a new client, and returns the session of the old one.
    fn replace(&mut self, slot: usize) -> Option<Session> {
        self.newest += 1;
        let session = self.sessions.get_mut(slot)?;
        Some(Session(core::mem::replace(session, self.newest)))
    }
}

impl World {
    /// A random client of a host, if its node runs.
    pub(super) fn draw_client(&mut self, index: usize) -> Option<Session> {
        let slot = self.draw_below(CLIENTS);
        let running = self.hosts[index].running.as_ref()?;
        running.clients.sessions.get(slot).copied().map(Session)
    }

    pub(super) fn draw_below(&mut self, count: usize) -> usize {
        usize::try_from(self.prng.below(count as u64)).unwrap_or(0)
    }

    /// Lets a random client of a host make a random request.
    pub(super) fn random_client_request(&mut self, index: usize) {
        // One request in four is about a port, and the others are about groups.
        if self.prng.below(4) == 0 {
            return self.random_port_request(index);
        }

        let slot = self.draw_below(CLIENTS);
        let name = GROUPS.get(self.draw_below(GROUPS.len())).copied().unwrap_or_default();
        let Ok(group) = GroupName::new(name) else { return };
        let running = self.hosts[index].running.as_ref();
        let session = running.map(|running| Session(running.clients.sessions[slot]));

        // Of 40 draws, 1 kills the client, 8 are joins, 2 are leaves, and the rest are messages.
        let request = match self.prng.below(40) {
            0 => return self.replace_client(index, slot),
            1..=8 => session.map(|session| GroupRequest::Join { group, pid: pid(session) }),
            9..=10 => Some(GroupRequest::Leave { group }),
            _ => Some(self.draw_message(group)),
        };
        let (Some(session), Some(request)) = (session, request) else { return };
        // A rejected request is not an error: the client sends another one later.
        self.client_request(index, session, request);
    }

    /// Sends a client's request to a host. Returns whether it was accepted.
    pub fn client_request(
        &mut self,
        index: usize,
        session: Session,
        request: impl Into<ClientRequest>,
    ) -> bool {
        let host = &mut self.hosts[index];
        let local = host.clock.local(self.now);
        let Some(running) = &mut host.running else { return false };
        let me = running.me;
        let request = request.into();

        // The checker must know of the request first, because the node may answer it at once.
        if let ClientRequest::Barrier(request) = &request {
            self.barriers.request(me, session, request);
        }
        let is_barrier_request = matches!(request, ClientRequest::Barrier(_));
        let is_accepted = running.node.handle_client(local, session, request).is_ok();
        if is_barrier_request && !is_accepted {
            self.barriers.refuse(me, session);
        }
        self.settle(index);
        is_accepted
    }

    fn draw_message(&mut self, group: GroupName) -> GroupRequest {
        let max_length = if self.prng.below(30) == 0 { LARGE } else { SMALL };
        let length = usize::try_from(self.prng.below(max_length + 1)).unwrap_or(0);
        let pattern = self.prng.next_u64().to_be_bytes();
        let payload: Vec<u8> = pattern.into_iter().cycle().take(length).collect();

        // One message in ten is safe, which means that it is delivered only when all members have
        // it.
        let may_be_safe = self.options.load.is_none_or(|load| load.safe);
        let safe = self.prng.below(10) == 0 && may_be_safe;
        GroupRequest::Send { group, payload: payload.into(), safe }
    }

    /// Kills a client, and connects a new one in its place.
    fn replace_client(&mut self, index: usize, slot: usize) {
        let Some(running) = &mut self.hosts[index].running else { return };
        if let Some(session) = running.clients.replace(slot) {
            self.close_client(index, session);
        }
    }

    /// Disconnects a client, and tells the checkers.
    pub fn close_client(&mut self, index: usize, session: Session) {
        let host = &mut self.hosts[index];
        let local = host.clock.local(self.now);
        let Some(running) = &mut host.running else { return };
        let me = running.me;
        running.node.close_session(local, session);
        self.settle(index);
        self.groups.close(me, session);
        self.barriers.close(me, session);
        self.ports.close(me, session);
    }

    /// Lets all clients of a host join all groups.
    pub fn join_all_groups(&mut self, index: usize) {
        let Some(running) = &self.hosts[index].running else { return };
        for session in running.clients.sessions.map(Session) {
            for group in GROUPS.into_iter().filter_map(|name| GroupName::new(name).ok()) {
                self.client_request(
                    index,
                    session,
                    GroupRequest::Join { group, pid: pid(session) },
                );
            }
        }
    }

    /// A client of a host receives an event.
    pub(super) fn handle_client_event(
        &mut self,
        index: usize,
        session: Session,
        event: ClientEvent,
    ) -> Check {
        let host = &self.hosts[index];
        // Events of fencing and locks are collected for the scenario. The others go to their
        // checkers, unless the checkers ignore this host.
        match (event, observed_member(host)) {
            (ClientEvent::Fence(event), _) => self.fence_replies.push((index, session, event)),
            (ClientEvent::Lock(event), _) => self.lock_events.push((index, session, event)),
            (ClientEvent::Port(event), Some(me)) => return self.ports.event(me, session, event),
            (ClientEvent::Barrier(event), Some(me)) => {
                let view = self.barrier_view(index);
                return self.barriers.reply(self.now, me, view.as_ref(), session, &event);
            }
            (_, None) => {}
        }
        Ok(())
    }

    /// The members of a group on a host receive an event.
    pub(super) fn handle_group_event(
        &mut self,
        index: usize,
        members: &[Session],
        event: &GroupEvent,
    ) {
        let host = &self.hosts[index];
        let Some(me) = observed_member(host) else { return };
        if let (Some(log), GroupEvent::Message(message)) = (&mut self.group_messages, event) {
            log.push((index, message.clone()));
        }
        for &session in members {
            let check = self.groups.event(me, session, pid(session), event.clone());
            self.note_check(check);
        }
    }

    /// The view in which clients of a host receive an event. `None` if the node has already
    /// installed the next view but not reported it: `host.view()` is the last view that the node
    /// has reported, while its status shows the one that it has installed.
    fn barrier_view(&self, index: usize) -> Option<barriers::BarrierView> {
        let host = self.hosts.get(index)?;
        let view = host.view()?.id;
        let status = host.running.as_ref()?.node.status(host.clock.local(self.now));
        let has_same_view = |host: &&Host| host.view().is_some_and(|other| other.id == view);
        let members = self.hosts.iter().filter(has_same_view).filter_map(Host::me).collect();
        if status.view?.id == view { Some(barriers::BarrierView { view, members }) } else { None }
    }

    /// Checks the groups and ports that a node lists, after it has reported events.
    pub(super) fn check_services(&mut self, index: usize) {
        let host = &self.hosts[index];
        let Some(running) = &host.running else { return };
        if !host.observed {
            return;
        }

        let view = running.view.as_deref();
        let check = self.groups.check_node(running.me, view, &running.node);
        let check = check.and_then(|()| self.ports.check_node(running.me, view, &running.node));
        self.note_check(check);
    }

    /// Checks that the running members of a view list the same groups and ports.
    pub(super) fn check_idle_services(&self, index: usize) -> Check {
        let Some(view) = self.hosts[index].view() else { return Ok(()) };
        let running_nodes = self.hosts.iter().filter_map(|host| host.running.as_ref());
        let members = running_nodes.filter(|running: &&RunningNode| view.contains(&running.me));
        let members = members.map(|running| (running.me, &running.node));
        groups::check_idle(members.clone())?;
        self.ports.check_idle(members)
    }
}
