//! Builds and sends the heartbeats of a *hub*: the coordinator, or a deputy that acts for it.
//!
//! A heartbeat *echoes* the newest reply of each member, which proves to that member that the path
//! works in both directions. The echo also renews the member's *lease*, its permission to
//! act, which rests on the promises (*grants*) in the replies of a majority. A reply is identified
//! by the number of the heartbeat that it answers, and by a repeat count that tells several replies
//! to one heartbeat apart.
//!
//! To keep the frame small, an [`Echo`] gives that number as an *age*, relative to the heartbeat
//! that carries it. The echoes are listed in the order of the view, and a run of equal ones is
//! merged. If a thousand members have all answered heartbeat 8 once, heartbeat 9 has the single
//! echo `{ age: 1, repeat: 0, members: 1000 }`.

use cman_types::{Instant, MemberId, NodeId, NodeSet};
use cman_wire::{
    Frame,
    frame::{Echo, Heartbeat},
};

use crate::{
    engine::Engine,
    event::To,
    state::hub::{Hub, HubMember, ReplyId},
};

/// The most echoes that fit in one datagram. A heartbeat with more is split into parts, each of
/// which can be used without the others.
const ECHOES_MAX: usize = 256;

impl Engine {
    /// Multicasts the next heartbeat. A member also gets a copy by unicast if multicast is not
    /// known to reach it or its replies are late, and through any members that relay frames
    /// to it.
    pub(crate) fn send_heartbeat(&mut self, now: Instant) {
        self.update_lease(now);
        let timing = self.cfg.timing;

        // If the lease is about to expire, the members are asked to reply at once.
        let urgent = self.votes.expires_soon(now, self.votes.grants.lease_end(), &timing);
        let number = self.votes.grants.next_heartbeat(now);
        let Some(header) = self.heartbeat_header(now, number, urgent) else { return };
        let late = now.before(timing.late());
        let Some(hub) = self.hub_mut() else { return };
        hub.next_heartbeat =
            now + if urgent { timing.urgent_interval() } else { timing.heartbeat_interval };

        let needs_unicast =
            |member: &HubMember| member.multicast != Some(true) || member.last_direct < late;
        let by_unicast = hub.members.iter().filter(|(_, member)| needs_unicast(member));
        let by_unicast: Vec<MemberId> = by_unicast.map(|(&id, _)| id).collect();

        for part in self.with_all_echoes(&header) {
            self.push(To::All, Frame::Heartbeat(part));
        }
        for id in by_unicast {
            self.push(To::Member(id), Frame::Heartbeat(self.with_echo(&header, &id)));
        }
        for id in self.detection.relay_routes.targets() {
            self.send_relayed(id, &Frame::Heartbeat(self.with_echo(&header, &id)));
        }

        // Nodes outside the view must know of this quorum, so that they form no second one.
        self.announce_quorum(now);
    }

    /// Members that report that this hub's multicast does not reach them. R-112.
    pub(crate) fn members_without_multicast(&self) -> Vec<MemberId> {
        let members = self.hub().into_iter().flat_map(|hub| &hub.members);
        members.filter(|(_, member)| member.multicast == Some(false)).map(|(&id, _)| id).collect()
    }

    /// Repeats the newest heartbeat for a member whose lease is about to expire, so that it gets
    /// its echo at once. The number stays the same, so the member's next grant still counts from
    /// when that heartbeat was first sent.
    pub(super) fn repeat_heartbeat(&mut self, now: Instant, to: MemberId) {
        let number = self.votes.grants.newest_heartbeat();
        let urgent = false;
        if let Some(header) = self.heartbeat_header(now, number, urgent) {
            let heartbeat = self.with_echo(&header, &to);
            self.send(to, Frame::Heartbeat(heartbeat));
        }
    }

    /// A heartbeat without its echoes. It lists the members whose replies are late, and those whose
    /// replies arrive only through relays.
    fn heartbeat_header(&self, now: Instant, number: u64, urgent: bool) -> Option<Heartbeat> {
        let late = now.before(self.cfg.timing.late());
        let hub = self.hub()?;
        let is_relayed =
            |member: &HubMember| member.last_direct < late && member.last_received >= late;
        let relayed = hub.members.iter().filter(|(_, member)| is_relayed(member));
        let votes = &self.votes.count;
        Some(Heartbeat {
            view: self.view.as_ref()?.id,
            number,
            acting: hub.acting,
            urgent,
            lease_left: self.votes.grants.lease_end().since(now),
            vote_change_complete: votes.eligible && votes.is_change_complete(),
            late: hub.silent_since(late).map(|(id, _)| id.node).collect(),
            relayed: relayed.map(|(id, _)| id.node).collect(),
            echoes_from: 0,
            echoes: Vec::new(),
        })
    }

    /// The heartbeat for all members, in as few parts as their echoes allow.
    fn with_all_echoes(&self, header: &Heartbeat) -> Vec<Heartbeat> {
        let (Some(view), Some(hub)) = (&self.view, self.hub()) else { return Vec::new() };
        split(header, view.ids().map(|id| hub.echo(&id, header.number)))
    }

    /// The heartbeat for one member.
    fn with_echo(&self, header: &Heartbeat, to: &MemberId) -> Heartbeat {
        let index = self.view.as_ref().and_then(|view| view.index_of(to));
        let echoes = match self.hub() {
            Some(hub) if index.is_some() => vec![hub.echo(to, header.number)],
            _ => Vec::new(),
        };
        Heartbeat {
            late: only(&header.late, to.node),
            relayed: only(&header.relayed, to.node),
            echoes_from: index.and_then(|index| u16::try_from(index).ok()).unwrap_or(0),
            echoes,
            ..*header
        }
    }
}

impl Hub {
    /// The echo for one member in the heartbeat of this number.
    pub(super) fn echo(&self, id: &MemberId, number: u64) -> Echo {
        let member = self.members.get(id).filter(|member| member.is_echoed);
        echo(number, member.and_then(|member| member.newest_reply))
    }
}

/// Encodes the reply `newest` for the heartbeat `number`. The age is [`Echo::NONE`] if there is no
/// reply, or if it is too old for its age to fit in a byte.
fn echo(number: u64, newest: Option<ReplyId>) -> Echo {
    if let Some((answered, repeat)) = newest
        && let Ok(age) = u8::try_from(number.wrapping_sub(answered))
        && age != Echo::NONE
    {
        return Echo { age, repeat, members: 1 };
    }
    Echo { age: Echo::NONE, repeat: 0, members: 1 }
}

/// Returns the reply that the heartbeat echoes for the member at this index of the view, if any.
pub(super) fn echoed(heartbeat: &Heartbeat, index: usize) -> Option<ReplyId> {
    // The echoes begin at the member `echoes_from`, and each covers a run of members.
    let mut to_skip = index.checked_sub(usize::from(heartbeat.echoes_from))?;
    for echo in &heartbeat.echoes {
        let members = usize::from(echo.members);
        if to_skip < members {
            let number = heartbeat.number.wrapping_sub(u64::from(echo.age));
            return (echo.age != Echo::NONE).then_some((number, echo.repeat));
        }
        to_skip -= members;
    }
    None
}

/// A heartbeat with the echoes of all members, in the order of the view, in as few parts as
/// possible.
fn split(header: &Heartbeat, echoes: impl Iterator<Item = Echo>) -> Vec<Heartbeat> {
    let mut echoes_from = 0;
    let part = |echoes: &[Echo]| {
        let part = Heartbeat { echoes_from, echoes: echoes.to_vec(), ..header.clone() };
        echoes_from += echoes.iter().map(|echo| echo.members).sum::<u16>();
        part
    };
    joined(echoes).chunks(ECHOES_MAX).map(part).collect()
}

/// Joins equal echoes of neighbours in the member list.
fn joined(echoes: impl Iterator<Item = Echo>) -> Vec<Echo> {
    let mut joined: Vec<Echo> = Vec::new();
    for echo in echoes {
        match joined.last_mut() {
            Some(last) if (last.age, last.repeat) == (echo.age, echo.repeat) => {
                last.members += echo.members;
            }
            _ => joined.push(echo),
        }
    }
    joined
}

/// The intersection of `nodes` and `{node}`.
fn only(nodes: &NodeSet, node: NodeId) -> NodeSet {
    Some(node).filter(|&node| nodes.contains(node)).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{
        Epoch, Incarnation, Prng, Salt, ViewId,
        limits::{DATAGRAM_MAX, NODES_MAX},
    };
    use cman_wire::{codec, header::HEADER_SIZE};
    use core::time::Duration;

    fn header(number: u64) -> Heartbeat {
        let node = NodeId::new(1).unwrap();
        let coordinator = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
        Heartbeat {
            view: ViewId { epoch: Epoch(1), coordinator },
            number,
            acting: false,
            urgent: false,
            lease_left: Duration::ZERO,
            vote_change_complete: true,
            late: NodeSet::new(),
            relayed: NodeSet::new(),
            echoes_from: 0,
            echoes: Vec::new(),
        }
    }

    /// Bytes of a datagram with this heartbeat alone.
    fn size(heartbeat: &Heartbeat) -> usize {
        let mut bytes = Vec::new();
        codec::encode(&Frame::Heartbeat(heartbeat.clone()), &mut bytes);
        let authentication_tag_bytes = 16;
        HEADER_SIZE + bytes.len() + authentication_tag_bytes
    }

    /// The replies of the member at this index that the parts echo.
    fn echoes_of(parts: &[Heartbeat], index: usize) -> Vec<ReplyId> {
        parts.iter().filter_map(|part| echoed(part, index)).collect()
    }

    #[test]
    fn each_member_finds_its_newest_reply_in_one_part() {
        let mut prng = Prng::new(7);
        // The sizes lie around `ECHOES_MAX`, and go up to the largest cluster.
        for members in [1, 2, 255, 256, 257, 1000, NODES_MAX] {
            let number = prng.below(2000);
            // Each member has answered one of the last four heartbeats, once or twice. One in five
            // has not replied at all.
            let newest: Vec<Option<ReplyId>> = (0..members)
                .map(|_| {
                    let age = prng.below(5);
                    let repeat = u8::try_from(prng.below(2)).unwrap();
                    (age < 4).then(|| (number.wrapping_sub(age), repeat))
                })
                .collect();
            let parts = split(&header(number), newest.iter().map(|&newest| echo(number, newest)));
            for (index, newest) in newest.iter().enumerate() {
                assert_eq!(echoes_of(&parts, index), Vec::from_iter(*newest), "{index}");
            }
            assert_eq!(echoes_of(&parts, members), [], "an index beyond the last member");
            assert!(parts.iter().all(|part| size(part) <= DATAGRAM_MAX));
        }
    }

    /// The greatest age that an echo can have is 254, because 255 stands for none.
    #[test]
    fn replies_to_old_heartbeats_are_not_echoed() {
        // What the only member finds in heartbeat 1000 after its reply (heartbeat, repeat count).
        let echoed = |newest| echoed(&split(&header(1000), [echo(1000, newest)].into_iter())[0], 0);
        assert_eq!(echoed(Some((1000, 3))), Some((1000, 3)));
        assert_eq!(echoed(Some((746, 0))), Some((746, 0)), "age 254");
        assert_eq!(echoed(Some((745, 0))), None, "age 255");
        assert_eq!(echoed(Some((1001, 0))), None, "a heartbeat that was never sent");
        assert_eq!(echoed(None), None);
    }

    #[test]
    fn the_heartbeat_of_an_idle_cluster_has_a_constant_size() {
        let sizes = [3, 100, NODES_MAX].map(|members| {
            // All members have answered heartbeat 8 once.
            let parts = split(&header(9), (0..members).map(|_| echo(9, Some((8, 0)))));
            assert_eq!(parts.len(), 1);
            size(&parts[0])
        });
        assert!(sizes.iter().all(|&size| size == sizes[0]), "{sizes:?}");
    }
}
