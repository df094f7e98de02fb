//! Clients of nodes: they join groups, send in them, leave them, and die.

use cman_node::{ClientEvent, ClientRequest, GroupEvent, GroupName, GroupRequest, Session};

use super::{World, port_clients::PortClients};
use crate::{
    checkers::{barriers, groups},
    host::{Host, RunningNode},
    violation::Check,
};

/// Clients that a node has at a time.
const CLIENTS: usize = 3;

/// The groups that there are; names end in all ways that names do.
const GROUPS: [&[u8]; 4] = [b"dlm", b"dlm\0", b"", b"corosync"];

/// Most bytes of most messages of clients, and of one in thirty.
const SMALL: u64 = 100;
const LARGE: u64 = 10_000;

/// The clients of one running node.
#[derive(Debug)]
pub struct Clients {
    sessions: [u64; CLIENTS],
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
    /// Another client takes a place; the one that had it.
    fn replace(&mut self, at: usize) -> Option<Session> {
        self.newest += 1;
        let place = self.sessions.get_mut(at)?;
        Some(Session(core::mem::replace(place, self.newest)))
    }
}

impl World {
    /// A random client of a host, if its node runs.
    pub(super) fn draw_client(&mut self, index: usize) -> Option<Session> {
        let at = self.draw_below(CLIENTS);
        let running = self.hosts[index].running.as_ref()?;
        running.clients.sessions.get(at).copied().map(Session)
    }

    pub(super) fn draw_below(&mut self, count: usize) -> usize {
        usize::try_from(self.prng.below(count as u64)).unwrap_or(0)
    }

    /// One of the clients of a host does something.
    pub(super) fn random_client_request(&mut self, index: usize) {
        if self.prng.below(4) == 0 {
            return self.random_port_request(index);
        }
        let at = self.draw_below(CLIENTS);
        let name = GROUPS.get(self.draw_below(GROUPS.len())).copied().unwrap_or_default();
        let Ok(group) = GroupName::new(name) else { return };
        let request = match self.prng.below(40) {
            0 => return self.replace_client(index, at),
            1..=8 => None,
            9..=10 => Some(GroupRequest::Leave { group: group.clone() }),
            _ => Some(self.draw_message(group.clone())),
        };
        let Some(running) = &self.hosts[index].running else { return };
        let session = Session(running.clients.sessions.get(at).copied().unwrap_or_default());
        let request = request.unwrap_or(GroupRequest::Join { group, pid: pid(session) });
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
        let (me, request) = (running.me, request.into());
        // It may be answered at once.
        if let ClientRequest::Barrier(request) = &request {
            self.barriers.request(me, session, request);
        }
        let of_barrier = matches!(request, ClientRequest::Barrier(_));
        let taken = running.node.handle_client(local, session, request).is_ok();
        if of_barrier && !taken {
            self.barriers.refuse(me, session);
        }
        self.settle(index);
        taken
    }

    fn draw_message(&mut self, group: GroupName) -> GroupRequest {
        let most = if self.prng.below(30) == 0 { LARGE } else { SMALL };
        let length = usize::try_from(self.prng.below(most + 1)).unwrap_or(0);
        let first = self.prng.next_u64().to_be_bytes();
        let payload: Vec<u8> = first.into_iter().cycle().take(length).collect();
        let may = self.options.load.is_none_or(|load| load.safe);
        let safe = self.prng.below(10) == 0 && may;
        GroupRequest::Send { group, payload: payload.into(), safe }
    }

    /// A client is killed; another takes its place.
    fn replace_client(&mut self, index: usize, at: usize) {
        let Some(running) = &mut self.hosts[index].running else { return };
        if let Some(session) = running.clients.replace(at) {
            self.close_client(index, session);
        }
    }

    /// A client is gone.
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

    /// All clients of a host join all groups; for scenarios.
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
        match (event, host.me().filter(|_| host.observed)) {
            (ClientEvent::Fence(event), _) => self.fence_replies.push((index, session, event)),
            (ClientEvent::Lock(event), _) => self.lock_events.push((index, session, event)),
            (ClientEvent::Port(event), Some(me)) => return self.ports.event(me, session, event),
            (ClientEvent::Barrier(event), Some(me)) => {
                let place = self.barrier_view(index);
                return self.barriers.reply(self.now, me, place.as_ref(), session, &event);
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
        let Some(me) = host.me().filter(|_| host.observed) else { return };
        if let (Some(log), GroupEvent::Message(message)) = (&mut self.group_messages, event) {
            log.push((index, message.clone()));
        }
        for &session in members {
            let check = self.groups.event(me, session, pid(session), event.clone());
            self.note_check(check);
        }
    }

    /// The view in which clients of a host receive an event. `None` if the node has already
    /// installed the next view but not reported it.
    fn barrier_view(&self, index: usize) -> Option<barriers::BarrierView> {
        let host = self.hosts.get(index)?;
        let view = host.view()?.id;
        let status = host.running.as_ref()?.node.status(host.clock.local(self.now));
        let is_there = |host: &&Host| host.view().is_some_and(|of| of.id == view);
        let members = self.hosts.iter().filter(is_there).filter_map(Host::me).collect();
        let place = barriers::BarrierView { view, members };
        status.view.is_some_and(|present| present.id == view).then_some(place)
    }

    /// After a step of the node of a host.
    pub(super) fn check_services(&mut self, index: usize) {
        let host = &self.hosts[index];
        let Some(running) = host.running.as_ref().filter(|_| host.observed) else { return };
        let view = running.view.as_deref();
        let check = self.groups.check_node(running.me, view, &running.node);
        let check = check.and_then(|()| self.ports.check_node(running.me, view, &running.node));
        self.note_check(check);
    }

    /// Checks that the running members of a view list the same groups and ports.
    pub(super) fn check_idle_services(&self, index: usize) -> Check {
        let Some(view) = self.hosts[index].view() else { return Ok(()) };
        let incarnations = self.hosts.iter().filter_map(|host| host.running.as_ref());
        let members = incarnations.filter(|running: &&RunningNode| view.contains(&running.me));
        let members = members.map(|running| (running.me, &running.node));
        groups::check_idle(members.clone())?;
        self.ports.check_idle(members)
    }
}
