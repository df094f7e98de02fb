//! Checks barriers, at which clients on different nodes wait for each other (BR-05, BR-10, BR-11).
//!
//! Each request of a client must get only one reply. And at a barrier for all members, no node may
//! pass before every member of its view has arrived. The checker tests this by counting: the
//! members pass together, so when a node passes for the n-th time, each other member must either
//! have passed n times, or have passed n - 1 times and be waiting.
//!
//! A barrier can also be set up for a fixed number of nodes. The product makes these nodes wait for
//! each other too, but this checker has no model for that, and checks only the replies.

use cman_node::{BarrierChange, BarrierEvent, BarrierName, BarrierRequest, Session};
use cman_types::{MemberId, ViewId};
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    clock::Real,
    violation::{Check, Violation},
};

/// The view in which a client receives an event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BarrierView {
    pub view: ViewId,
    /// Its members, without those that have already installed a newer view.
    pub members: Vec<MemberId>,
}

/// The state of a client at a barrier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientState {
    /// The client has no open request.
    #[default]
    Idle,
    /// The client has sent a request other than a wait, and has no reply yet.
    Requested,
    /// A request other than a wait, such as the registration of the barrier, has succeeded.
    Registered,
    /// The client is waiting at the barrier.
    Waiting,
}

/// How often a node has passed a barrier in one view.
#[derive(Debug, Default)]
struct Passes {
    count: u64,
    last_at: Real,
}

/// Requests of clients to barriers, and their results. Each client uses one barrier.
#[derive(Debug, Default)]
pub struct Barriers {
    clients: BTreeMap<(MemberId, Session), (BarrierName, ClientState)>,
    passed: BTreeMap<(ViewId, BarrierName, MemberId), Passes>,
    /// The barriers that wait for a fixed number of nodes, and not for all members.
    for_fixed_number: BTreeSet<BarrierName>,
    /// The nodes whose client disconnected while it was waiting at a barrier. The other members
    /// learn of this only later, so they may still count the node as arrived. The checker does not
    /// track when they learn it, and excuses the node at this barrier for the rest of the run.
    abandoned: BTreeSet<(MemberId, BarrierName)>,
    /// The number of waits that succeeded, and the number of those that ended with an error.
    pub ended: (u64, u64),
}

impl Barriers {
    /// The state of the client with this session on the member `me`.
    #[must_use]
    pub fn client_state(&self, me: MemberId, session: Session) -> ClientState {
        self.clients.get(&(me, session)).map(|(_, state)| *state).unwrap_or_default()
    }

    /// Records that a client of `me` sends a request.
    pub fn request(&mut self, me: MemberId, session: Session, request: &BarrierRequest) {
        let state = match request {
            BarrierRequest::Wait { .. } => ClientState::Waiting,
            // A number of nodes other than 0 makes it a barrier for that fixed number.
            BarrierRequest::Register { name, nodes: 1.., .. }
            | BarrierRequest::Change { name, change: BarrierChange::Nodes(1..) } => {
                self.for_fixed_number.insert(name.clone());
                ClientState::Requested
            }
            _ => ClientState::Requested,
        };
        self.clients.insert((me, session), (request.name().clone(), state));
    }

    /// Takes back [`Self::request`], because the node has rejected the request.
    pub fn refuse(&mut self, me: MemberId, session: Session) {
        self.clients.remove(&(me, session));
    }

    /// Records that a client of `me` has disconnected.
    pub fn close(&mut self, me: MemberId, session: Session) {
        if let Some((name, ClientState::Waiting)) = self.clients.remove(&(me, session)) {
            self.abandoned.insert((me, name));
        }
    }

    /// Checks a reply that a client of `me` receives. The client must have an open request, and may
    /// pass the barrier only if all members have arrived. `current_view` is `None` while the node
    /// is between two views, and the arrivals are then not checked.
    pub fn reply(
        &mut self,
        now: Real,
        me: MemberId,
        current_view: Option<&BarrierView>,
        session: Session,
        event: &BarrierEvent,
    ) -> Check {
        let fail = |what: String| Err(Violation::new("barriers", &[me.node], what));
        let BarrierEvent { name, result } = event;
        let pending = self.clients.get_mut(&(me, session)).filter(|(barrier, _)| barrier == name);
        let Some((_, state)) = pending else {
            return fail(format!("client {} receives {name} without a request", session.0));
        };

        let before = core::mem::replace(state, ClientState::Idle);
        match before {
            ClientState::Requested if result.is_ok() => *state = ClientState::Registered,
            ClientState::Waiting if result.is_ok() => {
                self.ended.0 += 1;
                return current_view
                    .map_or(Ok(()), |current_view| self.pass(now, me, current_view, name));
            }
            ClientState::Waiting => self.ended.1 += 1,
            ClientState::Requested => {}
            ClientState::Idle | ClientState::Registered => {
                return fail(format!("client {} is answered twice", session.0));
            }
        }
        Ok(())
    }

    /// Counts that `me` passes a barrier, and checks that each member has arrived as often.
    fn pass(
        &mut self,
        now: Real,
        me: MemberId,
        current: &BarrierView,
        name: &BarrierName,
    ) -> Check {
        let passes = self.passed.entry((current.view, name.clone(), me)).or_default();
        // Several clients of one node pass in the same instant, which counts only once.
        if passes.count == 0 || passes.last_at != now {
            passes.count += 1;
            passes.last_at = now;
        }
        let times = passes.count;
        if self.for_fixed_number.contains(name) {
            return Ok(());
        }

        for &member in &current.members {
            let passes = self.passed.get(&(current.view, name.clone(), member));
            let arrivals =
                passes.map_or(0, |passes| passes.count) + u64::from(self.is_waiting(member, name));
            if arrivals < times && !self.abandoned.contains(&(member, name.clone())) {
                let what =
                    format!("{me:?} passes {name} for the {times}. time in {:?}", current.view);
                let what = format!("{what}, and {member:?} has come only {arrivals} times");
                return Err(Violation::new("barriers", &[me.node, member.node], what));
            }
        }
        Ok(())
    }

    /// Whether any client of `member` is waiting at this barrier.
    fn is_waiting(&self, member: MemberId, name: &BarrierName) -> bool {
        self.clients.iter().any(|((owner, _), (barrier, state))| {
            *owner == member && barrier == name && *state == ClientState::Waiting
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_node::{BarrierError, BarrierOptions};
    use cman_types::{Epoch, Incarnation, NodeId, Salt};

    fn member(node: u32) -> MemberId {
        let node = NodeId::new(node).unwrap();
        MemberId { node, incarnation: Incarnation(1), salt: Salt::default() }
    }

    fn name() -> BarrierName {
        BarrierName::new(b"b").unwrap()
    }

    fn view_of_two() -> BarrierView {
        let view = ViewId { epoch: Epoch(1), coordinator: member(1) };
        BarrierView { view, members: vec![member(1), member(2)] }
    }

    fn begin_wait(barriers: &mut Barriers, node: u32) {
        barriers.request(member(node), Session(1), &BarrierRequest::Wait { name: name() });
    }

    /// At the time `now`, the client on `node` is told that its request has succeeded.
    fn reply_ok(barriers: &mut Barriers, now: Real, node: u32) -> Check {
        let event = BarrierEvent { name: name(), result: Ok(()) };
        barriers.reply(now, member(node), Some(&view_of_two()), Session(1), &event)
    }

    #[test]
    fn waiting_clients_pass_together() {
        let mut barriers = Barriers::default();
        for round in 0..3 {
            begin_wait(&mut barriers, 1);
            begin_wait(&mut barriers, 2);
            assert_eq!(reply_ok(&mut barriers, 10 * round, 2), Ok(()));
            assert_eq!(reply_ok(&mut barriers, 10 * round + 1, 1), Ok(()));
        }
        assert_eq!(barriers.ended, (6, 0), "six waits succeeded, and none failed");
    }

    #[test]
    fn passing_before_another_member_has_arrived_is_a_violation() {
        let mut barriers = Barriers::default();
        begin_wait(&mut barriers, 1);
        assert!(reply_ok(&mut barriers, 1, 1).is_err());
    }

    #[test]
    fn an_arrival_does_not_count_for_the_next_round() {
        let mut barriers = Barriers::default();
        begin_wait(&mut barriers, 1);
        begin_wait(&mut barriers, 2);
        assert_eq!(reply_ok(&mut barriers, 1, 1), Ok(()));
        assert_eq!(reply_ok(&mut barriers, 1, 2), Ok(()));
        begin_wait(&mut barriers, 1);
        assert!(reply_ok(&mut barriers, 2, 1).is_err());
    }

    #[test]
    fn a_barrier_for_one_node_may_be_passed_alone() {
        let mut barriers = Barriers::default();
        let options = BarrierOptions::default();
        let for_one_node = BarrierRequest::Register { name: name(), nodes: 1, options };
        barriers.request(member(1), Session(1), &for_one_node);
        assert_eq!(reply_ok(&mut barriers, 1, 1), Ok(()));
        assert_eq!(barriers.client_state(member(1), Session(1)), ClientState::Registered);
        begin_wait(&mut barriers, 1);
        assert_eq!(reply_ok(&mut barriers, 2, 1), Ok(()));
    }

    #[test]
    fn a_client_that_disconnects_while_waiting_still_counts_as_arrived() {
        let mut barriers = Barriers::default();
        begin_wait(&mut barriers, 1);
        begin_wait(&mut barriers, 2);
        barriers.close(member(2), Session(1));
        assert_eq!(reply_ok(&mut barriers, 1, 1), Ok(()));
    }

    #[test]
    fn unrequested_and_repeated_replies_are_violations() {
        let mut barriers = Barriers::default();
        assert!(reply_ok(&mut barriers, 1, 1).is_err());
        begin_wait(&mut barriers, 1);
        let result = Err(BarrierError::TimedOut { name: name() });
        let event = BarrierEvent { name: name(), result };
        let mut reply_again = || barriers.reply(1, member(1), None, Session(1), &event);
        assert_eq!(reply_again(), Ok(()));
        assert!(reply_again().is_err(), "twice");
        assert_eq!(barriers.ended, (0, 1), "no wait succeeded, and one failed");
    }
}
