//! Checks the guarantees of a process group, from what its members have recorded.
//!
//! A *session* is the record of one member's connection to its daemon: the messages that it sent,
//! and the messages, changes of the group and views that it received. A *view* is a list of nodes
//! that the cluster has agreed on. Its *transitional* nodes are those that came from the same
//! previous view as the receiver's node.
//!
//! No message may be lost, repeated or altered, and members that move from one view to the next
//! together must have received the same events in between, in the same order (virtual synchrony).

use super::session::{Received, Seen, Session, View};
use anyhow::{Context, Result, bail, ensure};
use cman_client::groups::{Process, Reason};
use cman_types::{Epoch, NodeId};
use std::collections::BTreeMap;

/// How much there was to check.
#[derive(Clone, Copy, Debug, Default)]
pub struct CheckedCounts {
    /// Sessions.
    pub sessions: usize,
    /// Messages sent.
    pub sent: usize,
    /// Messages received, summed over all members.
    pub received: usize,
    /// Pairs of members that went together from one view to the next, or to the end.
    pub pairs: usize,
}

/// Checks all sessions of a test. An error names the broken guarantee, the session and the message.
pub fn check(sessions: &[Session]) -> Result<CheckedCounts> {
    let by_number: BTreeMap<_, _> =
        sessions.iter().map(|session| (session.number, session)).collect();
    let mut checked = CheckedCounts { sessions: sessions.len(), ..CheckedCounts::default() };
    for session in sessions {
        checked.sent += session.sent.len();
        checked.received += session.received().count();
        check_origin(session, &by_number)
            .and_then(|()| check_sequence(session))
            .and_then(|()| check_own_messages(session))
            .and_then(|()| check_members(session))
            .with_context(|| format!("life {} of {}", session.number, session.me))?;
    }
    checked.pairs = check_order(sessions)?;
    Ok(checked)
}

/// Every received message was sent by the member that the daemon names, and is unchanged.
fn check_origin(session: &Session, sessions: &BTreeMap<u64, &Session>) -> Result<()> {
    for (_, received) in session.received() {
        let sender =
            sessions.get(&received.session).with_context(|| format!("nobody sent {received:?}"))?;
        ensure!(sender.me == received.from, "{} sent {received:?}", sender.me);
        let sent = sender.sent.get(received.place);
        ensure!(sent == Some(&received.fingerprint), "{received:?} is not what was sent: {sent:?}");
    }
    Ok(())
}

/// What a receiver expects next from one sender.
#[derive(Default)]
struct NextMessage {
    /// The lowest position that the message may have among those of its sender.
    place: usize,
    /// Whether it must have exactly that position.
    is_exact: bool,
}

/// The messages of each sender arrive in order, without a gap while it stays in the group, and
/// never twice. If the join of the sender was observed, its first message comes first.
fn check_sequence(session: &Session) -> Result<()> {
    let mut next = BTreeMap::<Process, NextMessage>::new();
    for entry in &session.seen {
        match &entry.seen {
            Seen::Change { left, joined, .. } => {
                for (process, reason) in left.iter().chain(joined) {
                    let expected = next.entry(*process).or_default();
                    // A process that has just joined starts with its first message. After any other
                    // change, it may have sent messages that this member never gets.
                    expected.is_exact = *reason == Reason::Join;
                    if expected.is_exact {
                        expected.place = 0;
                    }
                }
            }
            Seen::Message(received) => {
                let expected = next.entry(received.from).or_default();
                let place = expected.place;
                ensure!(received.place >= place, "again, or out of order: {received:?}");
                let lost = expected.is_exact && received.place > place;
                ensure!(!lost, "lost: {place} should come, not {received:?}");
                *expected = NextMessage { place: received.place + 1, is_exact: true };
            }
            Seen::View(_) => {}
        }
    }
    Ok(())
}

/// A member sees all its own messages, except those that were refused, and those at the end of a
/// connection that broke.
fn check_own_messages(session: &Session) -> Result<()> {
    let own = session.received().filter(|(_, received)| received.session == session.number);
    let places: Vec<_> = own.map(|(_, received)| received.place).collect();
    let gaps = places.last().map_or(0, |last| last + 1) - places.len();
    ensure!(gaps <= session.refused, "{gaps} own messages are missing between others");

    let missing = session.sent.len() - places.len();
    let is_explained = session.ended.is_some() || missing <= session.refused;
    ensure!(is_explained, "{missing} of {} were taken and dropped", session.sent.len());
    Ok(())
}

/// Each member of the group is on a node of the view, and each sender is in the group.
fn check_members(session: &Session) -> Result<()> {
    let mut nodes = Vec::new();
    let mut group = Vec::new();
    for entry in &session.seen {
        match &entry.seen {
            Seen::View(view) => nodes.clone_from(&view.members),
            Seen::Change { members, .. } => {
                let stale = members.iter().find(|member| !nodes.contains(&member.node));
                ensure!(stale.is_none(), "{stale:?} is in the group, and the view is {nodes:?}");
                group.clone_from(members);
            }
            Seen::Message(received) => {
                ensure!(
                    group.contains(&received.from),
                    "{received:?} was sent by a process that is not in {group:?}"
                );
            }
        }
    }
    Ok(())
}

/// A member's stay in one view: its events until it moved to the next view, or the test ended.
#[derive(Clone)]
struct Stay<'a> {
    session: &'a Session,
    view: &'a View,
    /// `None` at the end of the test.
    next: Option<&'a View>,
    seen: Vec<&'a Seen>,
    /// It joined the group in this view.
    joined: bool,
}

type ViewId = (Epoch, NodeId);

/// Members that went from one view to the next together, or ended in the same view, have received
/// the same events in it. Returns how many pairs of stays were compared.
fn check_order(sessions: &[Session]) -> Result<usize> {
    let mut stays = BTreeMap::<(ViewId, Option<ViewId>), Vec<Stay<'_>>>::new();
    for session in sessions {
        for stay in stays_of(session) {
            let to = stay.next.map(|next| next.id);
            stays.entry((stay.view.id, to)).or_default().push(stay);
        }
    }

    let mut pairs = 0;
    for ((from, to), together) in &stays {
        for (index, one) in together.iter().enumerate() {
            for other in together.iter().skip(index + 1) {
                let node = &other.session.me.node;
                if one.next.is_none_or(|next| next.transitional.contains(node)) {
                    pairs += 1;
                    compare(one, other).with_context(|| format!("from view {from:?} to {to:?}"))?;
                }
            }
        }
    }
    Ok(pairs)
}

/// Splits the events of a session at each view.
fn stays_of(session: &Session) -> Vec<Stay<'_>> {
    let mut stays = Vec::new();
    let mut view: Option<&View> = None;
    let mut seen = Vec::new();
    let mut in_group = false;
    let mut joined = false;

    for entry in &session.seen {
        if let Seen::View(next) = &entry.seen {
            // A member that has not joined the group has no events yet.
            if let Some(before) = view
                && in_group
            {
                stays.push(Stay { session, view: before, next: Some(next), seen, joined });
            }
            view = Some(next);
            seen = Vec::new();
            joined = false;
        } else {
            joined |= !in_group;
            in_group = true;
            seen.push(&entry.seen);
        }
    }

    // If the connection broke, the last stay is incomplete and cannot be compared.
    if let Some(view) = view
        && in_group
        && session.ended.is_none()
    {
        stays.push(Stay { session, view, next: None, seen, joined });
    }
    stays
}

/// Fails unless both stays have the same events. If one member joined the group during the view,
/// they are compared from its join on.
fn compare(one: &Stay<'_>, other: &Stay<'_>) -> Result<()> {
    // Members that came from different views see different changes of the group, because each sees
    // the other arrive. So only their messages are compared.
    let together = one.view.transitional.contains(&other.session.me.node);
    let mut one = one.clone();
    let mut other = other.clone();
    if !together {
        one.seen.retain(|seen| matches!(seen, Seen::Message(_)));
        other.seen.retain(|seen| matches!(seen, Seen::Message(_)));
    }

    // A member that joined late has only the end of the other's events.
    let (short, long) =
        if one.seen.len() <= other.seen.len() { (&one, &other) } else { (&other, &one) };
    let skipped = if short.joined { long.seen.len() - short.seen.len() } else { 0 };
    let rest = long.seen.get(skipped..).unwrap_or_default();
    // The first event of a member is its own join, not the change that the others receive.
    let first = usize::from(short.joined && together);
    let differs = rest.iter().zip(&short.seen).skip(first).position(|(a, b)| a != b);
    if differs.is_none() && rest.len() == short.seen.len() {
        return Ok(());
    }

    let at = differs.unwrap_or_else(|| short.seen.len().saturating_sub(first)) + first;
    bail!(
        "{} saw {} things and {} saw {}; the first difference is {:?} and {:?}",
        short.session.me,
        short.seen.len(),
        long.session.me,
        long.seen.len(),
        short.seen.get(at),
        rest.get(at)
    )
}

/// Returns the latency that `per_mille` thousandths of all messages did not exceed, in
/// microseconds. Returns 0 if there are no messages.
#[must_use]
pub fn percentile_us(sessions: &[Session], per_mille: usize) -> u64 {
    let latency_us = |(at, received): (u64, &Received)| at.saturating_sub(received.sent_at) / 1000;
    let mut latencies: Vec<_> =
        sessions.iter().flat_map(Session::received).map(latency_us).collect();
    latencies.sort_unstable();
    let at = (latencies.len() * per_mille / 1000).min(latencies.len().saturating_sub(1));
    latencies.get(at).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::Incarnation;

    /// A message: its sender and position.
    type NodeAndPlace = (u32, usize);

    fn process(node: u32) -> Process {
        Process { node: NodeId::new(node).expect("a node"), pid: node }
    }

    fn received((node, place): NodeAndPlace) -> Received {
        Received {
            from: process(node),
            incarnation: Incarnation(1),
            number: place as u64,
            session: u64::from(node),
            place,
            sent_at: 0,
            fingerprint: place as u64,
        }
    }

    /// Returns the sessions of two members that join one after the other, in a view that lasts to
    /// the end. Each has sent two messages. They receive `first` and `second` respectively.
    fn two_sessions(first: &[NodeAndPlace], second: &[NodeAndPlace]) -> [Session; 2] {
        let nodes = vec![process(1).node, process(2).node];
        let view = View { id: (Epoch(1), nodes[0]), members: nodes.clone(), transitional: nodes };
        let join = |node: u32| Seen::Change {
            members: (1..=node).map(process).collect(),
            left: Vec::new(),
            joined: vec![(process(node), Reason::Join)],
        };
        let session = |node: u32, joins: &[u32], all: &[NodeAndPlace]| {
            let mut session = Session::new(node.into(), process(node));
            session.sent = (0..2).collect();
            session.record(Seen::View(view.clone()));
            for &node in joins {
                session.record(join(node));
            }
            for &message in all {
                session.record(Seen::Message(received(message)));
            }
            session
        };
        [session(1, &[1, 2], first), session(2, &[2], second)]
    }

    const ALL: [NodeAndPlace; 4] = [(1, 0), (2, 0), (1, 1), (2, 1)];

    #[test]
    fn the_same_order_at_both_members_passes() {
        let checked = check(&two_sessions(&ALL, &ALL)).expect("all is well");
        assert_eq!((checked.received, checked.pairs), (8, 1));
    }

    #[test]
    fn another_order_in_the_last_view_is_found() {
        let swapped = [(2, 0), (1, 0), (1, 1), (2, 1)];
        let error = check(&two_sessions(&ALL, &swapped)).expect_err("swapped");
        assert!(format!("{error:#}").contains("the first difference"), "{error:#}");
    }

    #[test]
    fn a_last_message_that_one_misses_is_found() {
        let error =
            check(&two_sessions(&ALL, &[(1, 0), (2, 0), (2, 1)])).expect_err("one is missing");
        assert!(format!("{error:#}").contains("saw"), "{error:#}");
    }

    #[test]
    fn a_first_message_that_both_miss_is_found() {
        let late = [(1, 0), (1, 1), (2, 1)];
        let error = check(&two_sessions(&late, &late)).expect_err("the first one of 2 is missing");
        assert!(format!("{error:#}").contains("0 should come"), "{error:#}");
    }
}
