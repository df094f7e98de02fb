//! Tells from past events of all members what led to the last departure of a node.

use crate::ui::Dialect;
use cman_client::{
    MemberRecords,
    ipc::{
        Event, EventMessage, NodeStatus,
        event::{FencingChange, NodeChange, NodeEvent, QuorumEvent},
        nodes::NodeState,
        sentences::QuorumLoss,
    },
};
use cman_overview::{events, history, older_daemons, time};
use std::collections::BTreeMap;

/// Problems of the network before a departure count as its cause within this time.
const CAUSE_NS: u64 = 10 * 60 * 1_000_000_000;
/// Members record views up to this much apart.
const CLOCKS_NS: u64 = 250_000_000;
/// A loss of quorum before a departure has the same cause within this time.
const SAME_CAUSE_NS: u64 = 60 * 1_000_000_000;
/// The latest problems that are shown.
const CAUSES_MAX: usize = 3;

const NO_QUORUM: &str = "This node has no quorum, so it cannot tell what has happened in the \
                         rest of the cluster. Run this command on another node as well.";

/// The node, and what the members have recorded.
#[derive(Debug)]
pub(crate) struct Story<'a> {
    pub(crate) node: &'a NodeStatus,
    /// All configured nodes.
    pub(crate) nodes: &'a [NodeStatus],
    /// The node that is asked comes first. All have the same clock.
    pub(crate) members: &'a [MemberRecords],
    /// The links of the node that is asked.
    pub(crate) links: usize,
    /// Whether that node has quorum.
    pub(crate) has_quorum: bool,
    pub(crate) dialect: Dialect,
}

/// A departure in the records of a member.
struct Departure<'a> {
    /// The name of the member.
    witness: String,
    before: &'a [EventMessage],
    /// Begins with the departure.
    after: &'a [EventMessage],
    event: &'a NodeEvent,
    at: u64,
}

impl Story<'_> {
    pub(crate) fn sentences(&self) -> Vec<String> {
        let is_absent = self.node.state != NodeState::Member;
        let has_returned = |it: &Departure<'_>| it.after.iter().any(|next| self.is_arrival(next));
        let mut sentences = match self.departure() {
            // The last recorded departure does not explain why the node is absent now.
            last if is_absent && last.as_ref().is_none_or(has_returned) => self.absent_at_start(),
            Some(departure) => match self.unseen_end(&departure) {
                Some(end) => vec![end],
                None => self.tell(&departure),
            },
            None => self.nothing_known(),
        };
        if !self.has_quorum {
            sentences.push(NO_QUORUM.to_owned());
        }
        sentences.extend(history::missing(self.members, self.nodes, self.dialect.is_classic()));
        let sentences = sentences.iter().map(|it| older_daemons::with_names(it, self.nodes));
        sentences.map(|it| events::one_line(&it)).collect()
    }

    /// The last departure, as the node that is asked recorded it, or else another member.
    fn departure(&self) -> Option<Departure<'_>> {
        let others = self.members.iter().filter(|member| member.node != self.node.id);
        let departures = others.filter_map(|member| self.departure_by(member));
        // If the node kept its quorum, it was the witness that left.
        let is_real = |it: &Departure<'_>| lost_quorum(it).is_none() || !self.had_quorum(it.at);
        let departures: Vec<_> = departures.filter(is_real).collect();
        let last = departures.iter().map(|departure| departure.at).max()?;
        departures.into_iter().find(|it| it.at.saturating_add(SAME_CAUSE_NS) >= last)
    }

    fn departure_by<'a>(&self, member: &'a MemberRecords) -> Option<Departure<'a>> {
        let events = member.events.as_deref()?;
        let left = events.iter().enumerate().rev().find_map(|(index, message)| {
            let event = self.change(message).filter(|event| event.change == NodeChange::Left)?;
            Some((index, message.at, event))
        });
        let (index, at, event) = left?;
        let (before, after) = events.split_at(index);
        let witness = history::name(member.node, self.nodes);
        Some(Departure { witness, before, after, event, at })
    }

    fn tell(&self, departure: &Departure<'_>) -> Vec<String> {
        let Departure { event, at, .. } = departure;
        let name = &self.node.name;
        let evidence =
            if event.text.is_empty() { String::new() } else { format!(": {}", event.text) };
        let back = departure.after.iter().find(|message| self.is_arrival(message));
        let lost_quorum = lost_quorum(departure);
        let is_orderly = matches!(event.reason.as_str(), "left" | "removed");
        // A witness without quorum removes nobody.
        let is_unknown = back.is_none() && lost_quorum.is_some() && event.reason == "silent";
        let what = if is_unknown {
            format!("{} lost contact with {name}", departure.witness)
        } else {
            format!("{name} {}", verb(event))
        };
        let what = format!("{what} at {}{evidence}.", time::local(*at));
        let own_side = if is_orderly {
            OwnSide::default()
        } else {
            self.own_side(departure, back.map(|message| message.at), lost_quorum.is_none())
        };
        let fate = match back {
            Some(back) => format!("{name} rejoined at {}.", time::local(back.at)),
            None if self.node.state == NodeState::Member => format!("{name} has rejoined."),
            None => self.absence(departure.after),
        };
        let causes = if is_orderly { Vec::new() } else { self.causes(*at) };
        let sentences = [what].into_iter().chain(causes).chain(own_side.told);
        let fencing = self.fencing(departure.after, back.map(|message| message.at));
        let sentences = sentences.chain(lost_quorum).chain(fencing).chain([fate]);
        let prevention = (own_side.ran_on && self.links == 1).then(|| {
            "A second link between the nodes might have prevented this. See `altname` in \
             cluster.conf(5)."
                .to_owned()
        });
        sentences.chain(prevention).collect()
    }

    /// What the node itself recorded about its departure. `others_went_on`: with quorum.
    fn own_side(
        &self,
        departure: &Departure<'_>,
        back_at: Option<u64>,
        others_went_on: bool,
    ) -> OwnSide {
        let mut side = OwnSide::default();
        let joined = departure.before.iter().rev().find(|message| self.is_arrival(message));
        // What happened before it joined belongs to an earlier departure.
        let begin = departure.at.saturating_sub(SAME_CAUSE_NS).max(joined.map_or(0, |it| it.at));
        let end = back_at.unwrap_or(u64::MAX);
        let during = self.own_events().iter().filter(|it| (begin..end).contains(&it.at));
        for message in during {
            let (name, at) = (&self.node.name, time::local(message.at));
            match &message.event {
                Event::Shutdown(_) => {
                    side.told.extend(self.end(message));
                    side.ran_on = false;
                    break;
                }
                Event::Quorum(quorum) if !quorum.quorate && !side.has_lost_quorum => {
                    side.told.push(quorum_sentence(name, message.at, quorum));
                    side.has_lost_quorum = true;
                    // INV-MINORITY-FIRST: while a node runs, it loses its quorum first.
                    let first_until = departure.at.saturating_add(CLOCKS_NS);
                    side.ran_on = !others_went_on || message.at <= first_until;
                    if !side.ran_on {
                        side.told.push(format!(
                            "{name} noticed that later than the others, so it was probably paused \
                             or overloaded."
                        ));
                    }
                }
                Event::Link(link) if !link.up && link.node.is_none() => {
                    side.told.push(format!("At {at}, {name} logged: {}.", link.text));
                }
                _ => {}
            }
        }
        side
    }

    /// The end of the daemon after its last departure that others recorded. Nobody records it if
    /// all end together.
    fn unseen_end(&self, departure: &Departure<'_>) -> Option<String> {
        let back = departure.after.iter().find(|message| self.is_arrival(message))?;
        let later = self.own_events().iter().rev().take_while(|message| message.at > back.at);
        let end = later.filter_map(|message| self.end(message)).next()?;
        Some(format!("{end} No other node noticed that."))
    }

    fn end(&self, message: &EventMessage) -> Option<String> {
        let Event::Shutdown(end) = &message.event else { return None };
        let (name, at) = (&self.node.name, time::local(message.at));
        Some(format!("The daemon of {name} ended at {at}: {}.", end.text))
    }

    /// Whether the node recorded that it had quorum then.
    fn had_quorum(&self, at: u64) -> bool {
        let until = at.saturating_add(CLOCKS_NS);
        let before = self.own_events().iter().rev().skip_while(|message| message.at > until);
        let states = before.map(|message| match &message.event {
            Event::Quorum(quorum) => Some(quorum.quorate),
            Event::Shutdown(_) => Some(false),
            _ => None,
        });
        states.flatten().next().unwrap_or(false)
    }

    fn own_events(&self) -> &[EventMessage] {
        let own = self.members.iter().find(|member| member.node == self.node.id);
        own.and_then(|member| member.events.as_deref()).unwrap_or_default()
    }

    /// The node is absent, and no member saw it go: it ended together with them, or has never
    /// joined.
    fn absent_at_start(&self) -> Vec<String> {
        let witness = self.members.iter().find(|member| member.node != self.node.id);
        let Some(witness) = witness else { return self.nothing_known() };
        let events = witness.events.as_deref().unwrap_or_default();
        let arrival = events.iter().rposition(|message| self.is_arrival(message));
        let (_, after) = events.split_at(arrival.unwrap_or(0));
        let end = after.iter().find_map(|message| match &message.event {
            Event::Shutdown(end) if arrival.is_some() => Some((message.at, &end.text)),
            _ => None,
        });
        let (name, witness) = (&self.node.name, history::name(witness.node, self.nodes));
        let mut cause = match end {
            Some((at, text)) => vec![
                format!("{name} has not been seen since {witness} restarted."),
                format!(
                    "{name} was still a member when the daemon of {witness} ended at {}: {text}.",
                    time::local(at)
                ),
            ],
            None => self.nothing_known().into_iter().chain([self.absence(after)]).collect(),
        };
        // Without quorum, it is just as likely that the node has continued without this one.
        if end.is_some() && self.has_quorum {
            cause.push(format!(
                "No node saw {name} leave. Perhaps all nodes lost power at the same time."
            ));
        }
        cause.into_iter().chain(self.fencing(after, None)).collect()
    }

    /// No other member has recorded a departure. A node does not see its own one, only that the
    /// others are gone, or the end of its daemon.
    fn nothing_known(&self) -> Vec<String> {
        let name = &self.node.name;
        let own = self.own_events().iter().rev().find_map(|message| {
            let at = time::local(message.at);
            match &message.event {
                Event::Shutdown(_) => self.end(message),
                // It was in the smaller part.
                Event::View(view) if view.left.len() >= view.members.len() => {
                    let left = view.left.iter().map(|node| history::name(*node, self.nodes));
                    let left = left.collect::<Vec<_>>().join(", ");
                    Some(format!(
                        "{name} lost contact with {left} at {at}: {}.",
                        events::reasons(view, self.nodes)
                    ))
                }
                _ => None,
            }
        });
        let begin = self.members.iter().flat_map(|it| it.events.iter().flatten()).map(|it| it.at);
        let begin = begin.min().map(time::local);
        let begin = begin.map(|begin| format!(", which go back to {begin},")).unwrap_or_default();
        let present = match self.node.state {
            NodeState::Member if self.has_quorum => format!("{name} is a member. "),
            _ => String::new(),
        };
        let has_ended = self.own_events().iter().any(|message| self.end(message).is_some());
        let none = if has_ended {
            format!("{present}The logs{begin} do not show that another node saw {name} leave.")
        } else {
            format!("{present}The logs{begin} do not show {name} leaving the cluster.")
        };
        [none].into_iter().chain(own.or_else(|| self.missing_quorum())).collect()
    }

    /// A node that still waits for its silent members has recorded no view without them.
    fn missing_quorum(&self) -> Option<String> {
        let (at, last) =
            self.own_events().iter().rev().find_map(|message| match &message.event {
                Event::Quorum(quorum) => Some((time::local(message.at), quorum)),
                _ => None,
            })?;
        (!last.quorate).then(|| format!("{} lost its quorum at {at}.", self.node.name))
    }

    /// Whether the node became a member.
    fn is_arrival(&self, message: &EventMessage) -> bool {
        let change = self.change(message).map(|event| event.change);
        matches!(change, Some(NodeChange::Joined | NodeChange::Returned))
    }

    /// The event, if it is a change of the node.
    fn change<'a>(&self, message: &'a EventMessage) -> Option<&'a NodeEvent> {
        match &message.event {
            Event::Node(event) if event.node == self.node.id => Some(event),
            _ => None,
        }
    }

    /// Links of other members, and their paths to the node, that had gone down and not come up.
    fn causes(&self, left_at: u64) -> Vec<String> {
        let near = left_at.saturating_sub(CAUSE_NS)..=left_at;
        let mut last = BTreeMap::new();
        for member in self.members.iter().filter(|member| member.node != self.node.id) {
            for message in member.events.iter().flatten().filter(|it| near.contains(&it.at)) {
                if let Event::Link(link) = &message.event
                    && link.node.is_none_or(|node| node == self.node.id)
                {
                    last.insert((member.node, link.link, link.node), (link.up, message));
                }
            }
        }
        let down = last.into_iter().filter(|(_, (up, _))| !up).take(CAUSES_MAX);
        down.map(|((member, ..), (_, message))| {
            let (member, at) = (history::name(member, self.nodes), time::local_ms(message.at));
            let what = events::named(&message.event, self.nodes);
            format!("Before that, at {at}, {member} logged: {}.", what.trim_end_matches('.'))
        })
        .collect()
    }

    /// How far its fencing got.
    fn fencing(&self, after: &[EventMessage], back_at: Option<u64>) -> Option<String> {
        let during = after.iter().take_while(|it| back_at.is_none_or(|back| it.at < back));
        let last = during.filter_map(|message| match &message.event {
            // A request that the return of the node has ended says nothing.
            Event::Fencing(event)
                if back_at.is_some() && event.change == FencingChange::Requested =>
            {
                None
            }
            Event::Fencing(event) if event.node == self.node.id => Some((message.at, event)),
            _ => None,
        });
        let (at, event) = last.last()?;
        let is_open = matches!(event.change, FencingChange::Requested | FencingChange::Running);
        let preposition = if is_open { "As of" } else { "At" };
        Some(format!("{preposition} {}, {}.", time::local(at), event.text))
    }

    /// Why it has not returned, as far as it is known.
    fn absence(&self, after: &[EventMessage]) -> String {
        let name = &self.node.name;
        let refusal = after.iter().rev().filter_map(|message| self.change(message)).find(|event| {
            use NodeChange::{Disallowed, Refused, Refuses};
            matches!(event.change, Refused | Refuses | Disallowed)
        });
        match refusal {
            Some(refusal) => format!("{name} has not returned: {}.", refusal.text),
            None if self.node.state == NodeState::NeverSeen
                && !after.iter().any(|it| self.change(it).is_some()) =>
            {
                format!("{name} has not joined.")
            }
            None => format!("{name} has not returned."),
        }
    }
}

/// What a node recorded about its own departure.
#[derive(Default)]
struct OwnSide {
    told: Vec<String>,
    has_lost_quorum: bool,
    /// Whether its daemon ran on without quorum.
    ran_on: bool,
}

/// Whether the witness lost its quorum with the node. A minority loses it shortly before it
/// installs its view.
fn lost_quorum(departure: &Departure<'_>) -> Option<String> {
    let Departure { witness, before, after, at: left_at, .. } = departure;
    let is_next = |it: &&EventMessage| matches!(it.event, Event::View(_) | Event::Shutdown(_));
    let next_at = after.iter().find(is_next).map_or(u64::MAX, |next| next.at);
    // A loss right before the next view, or before the end of the daemon, belongs to that.
    let during = after.iter().take_while(|it| it.at < next_at);
    let during = during.filter(|it| it.at - left_at < next_at - it.at);
    // If the remaining votes suffice, a later loss is due to the silence of further members.
    let during = during.take_while(|message| {
        !matches!(&message.event, Event::Quorum(it) if !it.quorate && it.votes >= it.needed)
    });
    let changes = before.iter().chain(during).filter_map(|message| match &message.event {
        Event::Quorum(quorum) if !QuorumLoss::parse(&quorum.text).is_given_up => {
            Some((message.at, quorum))
        }
        _ => None,
    });
    let (at, quorum) = changes
        .last()
        .filter(|(at, quorum)| !quorum.quorate && at.saturating_add(SAME_CAUSE_NS) >= *left_at)?;
    Some(quorum_sentence(witness, at, quorum))
}

fn quorum_sentence(node: &str, at: u64, lost: &QuorumEvent) -> String {
    let why = QuorumLoss::parse(&lost.text).why;
    format!("{node} lost its quorum at {}: {why}.", time::local(at))
}

/// What a node did, for the reasons in events.
fn verb(event: &NodeEvent) -> String {
    let verb = match event.reason.as_str() {
        "ended" => "dropped out of the cluster",
        "killed" => "was removed on request",
        "lagging" => "was too slow and was removed",
        "left" => "left the cluster",
        "parted" => "was cut off from the other nodes",
        "removed" => "left the cluster permanently",
        "restarted" => "restarted unexpectedly",
        "silent" => "stopped responding and was removed",
        "unresponsive" => "did not answer in time and was removed",
        other => return format!("left ({other})"),
    };
    verb.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::fake_daemon::member_node;
    use cman_client::ipc::event::{
        FencingChange, FencingEvent, LinkEvent, QuorumEvent, ShutdownEvent, ViewEvent,
    };
    use cman_types::{Epoch, NodeId};

    const SECOND: u64 = 1_000_000_000;
    const MINUTE: u64 = 60 * SECOND;

    fn id(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn node(state: NodeState) -> NodeStatus {
        NodeStatus { state, ..member_node(id(3), "n3") }
    }

    fn change(node: u32, change: NodeChange, reason: &str, text: &str) -> Event {
        let (reason, text) = (reason.to_owned(), text.to_owned());
        Event::Node(NodeEvent { node: id(node), state: NodeState::Dead, change, reason, text })
    }

    fn path_down(node: u32) -> Event {
        let (node, text) = (Some(id(node)), "no answer".to_owned());
        Event::Link(LinkEvent { link: 0, node, up: false, multicast_heard: false, text })
    }

    fn view() -> Event {
        Event::View(ViewEvent {
            epoch: Epoch(1),
            coordinator: id(1),
            members: Vec::new(),
            joined: Vec::new(),
            left: Vec::new(),
            transitional: Vec::new(),
            reasons: Vec::new(),
            text: String::new(),
        })
    }

    fn lost_quorum() -> Event {
        let (votes, expected_votes, needed) = (1, 3, 2);
        let text = "1 of 3 votes".to_owned();
        Event::Quorum(QuorumEvent { quorate: false, votes, expected_votes, needed, text })
    }

    fn fencing(text: &str) -> Event {
        let (node, change) = (id(3), FencingChange::Failed);
        Event::Fencing(FencingEvent { node, change, text: text.to_owned() })
    }

    /// One event each minute.
    fn records(node: u32, events: Vec<Event>) -> MemberRecords {
        let stamped = (1..).zip(events).map(|(minute, event)| {
            let at = minute * MINUTE;
            EventMessage { at, monotonic_ns: at, event }
        });
        MemberRecords { node: id(node), events: Some(stamped.collect()) }
    }

    /// The sentences without times. Node 3 has this state.
    fn told(state: NodeState, members: &[MemberRecords]) -> Vec<String> {
        let node = node(state);
        let mut nodes = [node.clone(), node.clone(), node.clone()];
        for (number, other) in (1..).zip(&mut nodes[..2]) {
            (other.id, other.name) = (id(number), format!("n{number}"));
            other.state = NodeState::Member;
        }
        let sentences = Story {
            node: &node,
            nodes: &nodes,
            members,
            links: 1,
            has_quorum: true,
            dialect: Dialect::Classic,
        }
        .sentences();
        let without_times = |sentence: String| {
            let words = sentence.split(' ').filter(|word| !word.starts_with("19"));
            let is_time = |word: &&str| word.len() >= 8 && word.as_bytes()[2] == b':';
            words.filter(|word| !is_time(word)).collect::<Vec<_>>().join(" ")
        };
        let sentences = sentences.into_iter().map(without_times);
        sentences.filter(|it| !it.starts_with("The records of")).collect()
    }

    #[test]
    fn a_lost_node_has_a_cause_and_a_consequence() {
        let events = vec![
            change(3, NodeChange::Left, "left", "an earlier time"),
            change(3, NodeChange::Returned, "joined", ""),
            path_down(2),
            path_down(3),
            change(3, NodeChange::Left, "silent", "no heartbeat for 2004 ms"),
            change(2, NodeChange::Left, "silent", ""),
            lost_quorum(),
            fencing("n1 could not fence n3"),
            change(3, NodeChange::Refused, "held_off", "it joined\u{1b} too often"),
        ];
        let expected = [
            "n1 lost contact with n3 at no heartbeat for 2004 ms.",
            "Before that, at n1 logged: link 0, path to n3 down: no answer.",
            "n1 lost its quorum at 1 of 3 votes.",
            "At n1 could not fence n3.",
            "n3 has not returned: it joined\\u{1b} too often.",
        ];
        assert_eq!(told(NodeState::Dead, &[records(1, events)]), expected);
    }

    #[test]
    fn a_witness_that_leaves_has_not_lost_its_quorum_with_the_node() {
        let Event::Quorum(lost) = lost_quorum() else { panic!("another event") };
        let text = "quorum given up: this node leaves the cluster".to_owned();
        let left = change(3, NodeChange::Left, "silent", "");
        let events = vec![left.clone(), Event::Quorum(QuorumEvent { text, ..lost })];
        let story = |events| told(NodeState::Dead, &[records(1, events)]);
        assert_eq!(story(events), story(vec![left]));
    }

    #[test]
    fn a_later_outage_is_no_consequence_of_a_departure() {
        let Event::Quorum(lost) = lost_quorum() else { panic!("another event") };
        let left = change(3, NodeChange::Left, "silent", "");
        let events = vec![left.clone(), Event::Quorum(QuorumEvent { votes: 2, ..lost })];
        let story = |events| told(NodeState::Dead, &[records(1, events)]);
        assert_eq!(story(events), story(vec![left]));
    }

    #[test]
    fn causes_are_the_paths_that_were_still_down_at_any_member() {
        let (node, text) = (Some(id(3)), String::new());
        let up = Event::Link(LinkEvent { link: 0, node, up: true, multicast_heard: false, text });
        let left = || change(3, NodeChange::Left, "silent", "");
        let healed = records(1, vec![path_down(3), up, left()]);
        let told = told(NodeState::Dead, &[healed, records(2, vec![view(), path_down(3), left()])]);
        let causes: Vec<_> = told.iter().filter(|it| it.starts_with("Before")).collect();
        assert_eq!(causes, ["Before that, at n2 logged: link 0, path to n3 down: no answer."]);
    }

    #[test]
    fn what_happened_after_its_return_does_not_count() {
        let events = vec![
            change(3, NodeChange::Left, "left", ""),
            view(),
            change(3, NodeChange::Joined, "joined", ""),
            lost_quorum(),
        ];
        let told = told(NodeState::Member, &[records(1, events)]);
        assert!(told[0].starts_with("n3 left the cluster at"), "{told:?}");
        assert!(told[1].starts_with("n3 rejoined at") && told.len() == 2, "{told:?}");
    }

    #[test]
    fn both_sides_of_a_separation_are_told() {
        let others = vec![
            view(),
            change(3, NodeChange::Left, "silent", "no heartbeat"),
            view(),
            change(3, NodeChange::Returned, "parted", ""),
        ];
        let own = vec![view(), lost_quorum()];
        let members = [records(3, own), records(1, Vec::new()), records(2, others.clone())];
        let expected = [
            "n3 stopped responding and was removed at no heartbeat.",
            "n3 lost its quorum at 1 of 3 votes.",
            "n3 rejoined at",
            "A second link between the nodes might have prevented this. See `altname` in \
             cluster.conf(5).",
        ];
        assert_eq!(told(NodeState::Member, &members), expected);
        let end = Event::Shutdown(ShutdownEvent { text: "it was killed".to_owned() });
        let told = told(NodeState::Member, &[records(2, others), records(3, vec![view(), end])]);
        assert_eq!(told[1], "The daemon of n3 ended at it was killed.");
        assert_eq!(told.len(), 3, "no link would have helped: {told:?}");
    }

    #[test]
    fn each_departure_has_its_own_causes() {
        let end = |text: &str| Event::Shutdown(ShutdownEvent { text: text.to_owned() });
        let joined = change(3, NodeChange::Joined, "joined", "");
        let mut others =
            records(1, vec![joined.clone(), change(3, NodeChange::Left, "silent", "")]);
        let mut own = records(3, vec![end("an earlier time"), lost_quorum()]);
        let place = |member: &mut MemberRecords, seconds: [u64; 2]| {
            let events = member.events.iter_mut().flatten();
            events.zip(seconds).for_each(|(event, at)| event.at = at * SECOND);
        };
        place(&mut others, [100, 110]);
        place(&mut own, [90, 109]);
        let links = |told: &[String]| told.iter().filter(|it| it.contains("second link")).count();
        let cut = told(NodeState::Dead, &[others.clone(), own.clone()]);
        assert!(cut[1].starts_with("n3 lost its quorum") && links(&cut) == 1, "{cut:?}");
        place(&mut own, [90, 115]);
        let paused = told(NodeState::Dead, &[others.clone(), own.clone()]);
        assert!(paused[2].contains("probably paused") && links(&paused) == 0, "{paused:?}");
    }

    #[test]
    fn a_member_without_quorum_is_the_one_that_left() {
        let quorate = |quorate| match lost_quorum() {
            Event::Quorum(event) => Event::Quorum(QuorumEvent { quorate, ..event }),
            other => other,
        };
        let alone = records(1, vec![lost_quorum(), change(3, NodeChange::Left, "silent", "")]);
        let told_with = |own| told(NodeState::Member, &[alone.clone(), records(3, vec![own])]);
        assert!(told_with(quorate(true))[0].contains("do not show n3 leaving"));
        assert!(told_with(quorate(false))[0].starts_with("n1 lost contact with n3"));
    }

    #[test]
    fn the_end_of_all_daemons_is_later_than_the_last_departure() {
        let left = change(3, NodeChange::Left, "silent", "");
        let joined = change(3, NodeChange::Joined, "joined", "");
        let others = records(1, vec![left, joined.clone(), view(), joined]);
        let end = Event::Shutdown(ShutdownEvent { text: "it was killed".to_owned() });
        let own = records(3, vec![view(), view(), end, view()]);
        let expected = "The daemon of n3 ended at it was killed. No other node noticed that.";
        assert_eq!(told(NodeState::Member, &[others, own]), [expected]);
    }

    #[test]
    fn an_earlier_stop_does_not_explain_an_absence_after_a_power_cut() {
        let events = vec![
            change(3, NodeChange::Left, "left", ""),
            change(3, NodeChange::Returned, "joined", ""),
            Event::Shutdown(ShutdownEvent { text: "it lost power".to_owned() }),
            view(),
            fencing("n1 could not fence n3"),
        ];
        let expected = [
            "n3 has not been seen since n1 restarted.",
            "n3 was still a member when the daemon of n1 ended at it lost power.",
            "No node saw n3 leave. Perhaps all nodes lost power at the same time.",
            "At n1 could not fence n3.",
        ];
        assert_eq!(told(NodeState::NeverSeen, &[records(1, events.clone())]), expected);
        assert_eq!(told(NodeState::NeverSeen, &[records(1, events[1..].to_vec())]), expected);
        let never = told(NodeState::NeverSeen, &[records(1, events[2..].to_vec())]);
        assert!(never[0].contains("do not show") && never[2] == expected[3], "{never:?}");
    }

    #[test]
    fn quorum_that_this_node_gave_up_itself_is_no_consequence() {
        let end = Event::Shutdown(ShutdownEvent { text: "left".to_owned() });
        let left = change(3, NodeChange::Left, "silent", "");
        let told = |events| told(NodeState::Dead, &[records(1, events)]).len();
        assert_eq!(told(vec![left.clone(), lost_quorum(), end]), 2);
        assert_eq!(
            (told(vec![left.clone(), lost_quorum()]), told(vec![lost_quorum(), left])),
            (3, 3)
        );
    }

    #[test]
    fn missing_records_are_no_claim() {
        let none = told(NodeState::Member, &[records(1, vec![lost_quorum()])]);
        assert!(none[0].contains("do not show n3 leaving"), "{none:?}");
        let end = Event::Shutdown(ShutdownEvent { text: "the key is wrong".to_owned() });
        let own = told(NodeState::Member, &[records(3, vec![end])]);
        assert!(own[1].ends_with("the key is wrong."), "{own:?}");
    }
}
