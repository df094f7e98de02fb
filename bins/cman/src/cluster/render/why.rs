//! The text of `cman why NODE`, which explains the last *departure* of a node from the cluster.
//!
//! Each member records the events that it sees. The explanation is pieced together from the records
//! of the node itself, and those of an *observer*: another member that saw the node leave. In a
//! network split, each side records that the other one has left. The side that lost its quorum is
//! then taken to be the one that has departed.
//!
//! A *view* is a list of members that the nodes have agreed on. All times are wall-clock times in
//! nanoseconds.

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
use cman_overview::{events, history, sentences::with_names, time};
use std::collections::BTreeMap;

/// A network problem counts as a cause if it began at most this long before the departure.
const CAUSE_WINDOW_NS: u64 = 10 * 60 * 1_000_000_000;
/// Different members record the same change up to this far apart.
const VIEW_SKEW_NS: u64 = 250_000_000;
/// Departures and losses of quorum that are at most this far apart belong to the same incident.
const INCIDENT_NS: u64 = 60 * 1_000_000_000;
/// How many network problems are shown.
const CAUSES_MAX: usize = 3;
/// How many departures before the last one are shown.
const EARLIER_MAX: usize = 3;

const NO_QUORUM: &str = "This node has no quorum, so it cannot tell what has happened in the \
                         rest of the cluster. Run this command on another node as well.";

/// The facts from which the explanation is made.
#[derive(Debug)]
pub(crate) struct Story<'a> {
    /// The node whose departure is explained.
    pub(crate) node: &'a NodeStatus,
    /// All configured nodes.
    pub(crate) nodes: &'a [NodeStatus],
    /// The records of the members, beginning with the local node. All times have been converted to
    /// the local clock.
    pub(crate) members: &'a [MemberRecords],
    /// How many links (networks) the local node has.
    pub(crate) links: usize,
    /// Whether the local node has quorum.
    pub(crate) has_quorum: bool,
    pub(crate) dialect: Dialect,
}

/// A departure of the node, as one observer has recorded it.
struct Departure<'a> {
    /// The name of the observer.
    observer: String,
    /// The observer's events before the departure.
    before: &'a [EventMessage],
    /// The observer's events from the departure on.
    after: &'a [EventMessage],
    event: &'a NodeEvent,
    at: u64,
}

impl Story<'_> {
    pub(crate) fn sentences(&self) -> Vec<String> {
        let is_absent = self.node.state != NodeState::Member;
        let has_returned = |departure: &Departure<'_>| self.return_after(departure).is_some();
        let mut sentences = match self.departure() {
            // The node is absent, but no departure is recorded, or it has returned since the last
            // one.
            last if is_absent && last.as_ref().is_none_or(has_returned) => {
                self.absent_without_departure()
            }
            Some(departure) => match self.unnoticed_shutdown(&departure) {
                Some(end) => vec![end],
                None => self.describe(&departure),
            },
            None => self.without_observer(),
        };

        sentences.extend(self.departure().and_then(|last| self.earlier_departures(&last)));
        if !self.has_quorum {
            sentences.push(NO_QUORUM.to_owned());
        }
        sentences.extend(history::missing(self.members, self.nodes, self.dialect.is_classic()));
        let sentences = sentences.iter().map(|text| with_names(text, self.nodes));
        sentences.map(|text| events::one_line(&text)).collect()
    }

    /// Finds the last departure. If several members have recorded it, prefers the local node.
    fn departure(&self) -> Option<Departure<'_>> {
        let others = self.members.iter().filter(|member| member.node != self.node.id);
        let mut departures: Vec<_> =
            others.filter_map(|member| self.departure_seen_by(member)).collect();
        // If the observer lost its quorum and the node did not, it was the observer that left.
        departures.retain(|departure| {
            quorum_loss_of_observer(departure).is_none() || !self.had_quorum(departure.at)
        });

        // Take the first record that belongs to the latest incident. The local node's comes first.
        let last = departures.iter().map(|departure| departure.at).max()?;
        departures.into_iter().find(|departure| departure.at.saturating_add(INCIDENT_NS) >= last)
    }

    /// Lists the departures that the observer of the `last` one has recorded before it.
    fn earlier_departures(&self, last: &Departure<'_>) -> Option<String> {
        let mut clauses = Vec::new();
        // An observer without quorum may itself have been the one that was cut off.
        let mut had_quorum = false;
        for message in last.before {
            if let Event::Quorum(quorum) = &message.event {
                had_quorum = quorum.quorate;
            }
            if let Some(event) = self.change(message)
                && event.change == NodeChange::Left
                && (had_quorum || !self.had_quorum(message.at))
            {
                clauses.push(format!("{} at {}", verb(event), time::local(message.at)));
            }
        }
        let omitted = clauses.len().saturating_sub(EARLIER_MAX);
        let latest: Vec<_> = clauses.into_iter().skip(omitted).rev().collect();
        let more =
            if omitted > 0 { format!("; `cman log` has {omitted} more") } else { String::new() };
        let name = &self.node.name;
        (!latest.is_empty()).then(|| format!("Earlier, {name} {}{more}.", latest.join(", and ")))
    }

    /// The event with which the observer saw the node come back.
    fn return_after<'a>(&self, departure: &Departure<'a>) -> Option<&'a EventMessage> {
        departure.after.iter().find(|message| self.is_arrival(message))
    }

    fn departure_seen_by<'a>(&self, member: &'a MemberRecords) -> Option<Departure<'a>> {
        let events = member.events.as_deref()?;
        let left = events.iter().enumerate().rev().find_map(|(index, message)| {
            let event = self.change(message).filter(|event| event.change == NodeChange::Left)?;
            Some((index, message.at, event))
        });
        let (index, at, event) = left?;
        let (before, after) = events.split_at(index);
        let observer = history::name(member.node, self.nodes);
        Some(Departure { observer, before, after, event, at })
    }

    /// Describes a departure: what happened, its causes, its consequences, and how it ended.
    fn describe(&self, departure: &Departure<'_>) -> Vec<String> {
        let Departure { event, at, .. } = departure;
        let name = &self.node.name;
        let back_at = self.return_after(departure).map(|message| message.at);
        let quorum_loss = quorum_loss_of_observer(departure);

        // An observer without quorum has not removed the node. It only knows that it lost contact.
        let what = if back_at.is_none() && quorum_loss.is_some() && event.reason == "silent" {
            format!("{} lost contact with {name}", departure.observer)
        } else {
            format!("{name} {}", verb(event))
        };
        let evidence =
            if event.text.is_empty() { String::new() } else { format!(": {}", event.text) };
        let mut sentences = vec![format!("{what} at {}{evidence}.", time::local(*at))];

        // An orderly departure needs no search for a cause.
        let mut was_cut_off = false;
        if !matches!(event.reason.as_str(), "left" | "removed") {
            sentences.extend(self.causes(*at));
            let others_kept_quorum = quorum_loss.is_none();
            let account = self.own_account(departure, back_at, others_kept_quorum);
            sentences.extend(account.sentences);
            was_cut_off = account.was_cut_off;
        }

        sentences.extend(quorum_loss);
        sentences.extend(self.fencing(departure.after, back_at));
        sentences.push(match back_at {
            Some(back_at) => format!("{name} rejoined at {}.", time::local(back_at)),
            None if self.node.state == NodeState::Member => format!("{name} has rejoined."),
            None => self.absence(departure.after),
        });
        if was_cut_off && self.links == 1 {
            sentences.push(
                "A second link between the nodes might have prevented this. See `altname` in \
                 cluster.conf(5)."
                    .to_owned(),
            );
        }
        sentences
    }

    /// What the node itself has recorded between its departure and its return at `back_at`.
    fn own_account(
        &self,
        departure: &Departure<'_>,
        back_at: Option<u64>,
        others_kept_quorum: bool,
    ) -> OwnAccount {
        let mut account = OwnAccount::default();
        let joined = departure.before.iter().rev().find(|message| self.is_arrival(message));
        // The account begins a little before the departure, but not before the node last joined,
        // because anything earlier belongs to another departure.
        let begin =
            departure.at.saturating_sub(INCIDENT_NS).max(joined.map_or(0, |arrival| arrival.at));
        let end = back_at.unwrap_or(u64::MAX);
        let during = self.own_events().iter().filter(|message| (begin..end).contains(&message.at));

        for message in during {
            let name = &self.node.name;
            let at = time::local(message.at);
            match &message.event {
                Event::Shutdown(_) => {
                    account.sentences.extend(self.describe_shutdown(message));
                    account.was_cut_off = false;
                    break;
                }
                Event::Quorum(quorum) if !quorum.quorate && !account.has_lost_quorum => {
                    account.sentences.push(quorum_sentence(name, message.at, quorum));
                    account.has_lost_quorum = true;
                    // A running node that is cut off loses its quorum before the others remove it
                    // (INV-MINORITY-FIRST). If it lost its quorum later, it was not running. That
                    // argument fails if the others lost their quorum too, so then the network is
                    // blamed.
                    let removed_by = departure.at.saturating_add(VIEW_SKEW_NS);
                    account.was_cut_off = !others_kept_quorum || message.at <= removed_by;
                    if !account.was_cut_off {
                        account.sentences.push(format!(
                            "{name} noticed that later than the others, so it was probably paused \
                             or overloaded."
                        ));
                    }
                }
                // A whole link of the node went down, not just its path to one member.
                Event::Link(link) if !link.up && link.node.is_none() => {
                    account.sentences.push(format!("At {at}, {name} logged: {}.", link.text));
                }
                _ => {}
            }
        }
        account
    }

    /// Describes a shutdown of the node's daemon that is more recent than the last recorded
    /// departure. No observer records a departure if all daemons end at the same time.
    fn unnoticed_shutdown(&self, departure: &Departure<'_>) -> Option<String> {
        let back = self.return_after(departure)?;
        let later = self.own_events().iter().rev().take_while(|message| message.at > back.at);
        let end = later.filter_map(|message| self.describe_shutdown(message)).next()?;
        Some(format!("{end} No other node noticed that."))
    }

    fn describe_shutdown(&self, message: &EventMessage) -> Option<String> {
        let Event::Shutdown(end) = &message.event else { return None };
        let name = &self.node.name;
        let at = time::local(message.at);
        Some(format!("The daemon of {name} ended at {at}: {}.", end.text))
    }

    /// Whether the node had quorum at that time, according to its own records.
    fn had_quorum(&self, at: u64) -> bool {
        let until = at.saturating_add(VIEW_SKEW_NS);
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

    /// Explains an absence whose beginning no member has recorded. Either the node went down
    /// together with the others, or it has never joined.
    fn absent_without_departure(&self) -> Vec<String> {
        // Take any other member's events since it last saw the node join, and look there for the
        // end of that member's own daemon.
        let observer = self.members.iter().find(|member| member.node != self.node.id);
        let Some(observer) = observer else { return self.without_observer() };
        let events = observer.events.as_deref().unwrap_or_default();
        let arrival = events.iter().rposition(|message| self.is_arrival(message));
        let (_, after) = events.split_at(arrival.unwrap_or(0));
        let end = after.iter().find_map(|message| match &message.event {
            Event::Shutdown(end) if arrival.is_some() => Some((message.at, &end.text)),
            _ => None,
        });

        let name = &self.node.name;
        let observer = history::name(observer.node, self.nodes);
        let mut cause = match end {
            Some((at, text)) => vec![
                format!("{name} has not been seen since {observer} restarted."),
                format!(
                    "{name} was still a member when the daemon of {observer} ended at {}: {text}.",
                    time::local(at)
                ),
            ],
            None => self.without_observer().into_iter().chain([self.absence(after)]).collect(),
        };
        // This guess is made only with quorum. Without it, the absent node may just as well be
        // running on the other side of a split.
        if end.is_some() && self.has_quorum {
            cause.push(format!(
                "No node saw {name} leave. Perhaps all nodes lost power at the same time."
            ));
        }
        cause.into_iter().chain(self.fencing(after, None)).collect()
    }

    /// The explanation if no other member has recorded a departure. A node never records its own
    /// departure, but its records may show that its daemon ended, or that it lost the others.
    fn without_observer(&self) -> Vec<String> {
        let name = &self.node.name;
        let own_trace = self.own_events().iter().rev().find_map(|message| {
            let at = time::local(message.at);
            match &message.event {
                Event::Shutdown(_) => self.describe_shutdown(message),
                // The node lost at least half of the members, so it was not on the larger side.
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

        let all_events = self.members.iter().flat_map(|member| member.events.iter().flatten());
        let begin = all_events.map(|message| message.at).min().map(time::local);
        let begin = begin.map(|begin| format!(", which go back to {begin},")).unwrap_or_default();
        let present = match self.node.state {
            NodeState::Member if self.has_quorum => format!("{name} is a member. "),
            _ => String::new(),
        };
        let has_ended =
            self.own_events().iter().any(|message| self.describe_shutdown(message).is_some());
        let no_record = if has_ended {
            format!("{present}The logs{begin} do not show that another node saw {name} leave.")
        } else {
            format!("{present}The logs{begin} do not show {name} leaving the cluster.")
        };
        [no_record].into_iter().chain(own_trace.or_else(|| self.missing_quorum())).collect()
    }

    /// Says when the node lost its quorum, if it has not regained it. This can be the only trace of
    /// a split, because a node without quorum waits for silent members before it changes its view.
    fn missing_quorum(&self) -> Option<String> {
        let (at, last) =
            self.own_events().iter().rev().find_map(|message| match &message.event {
                Event::Quorum(quorum) => Some((time::local(message.at), quorum)),
                _ => None,
            })?;
        if last.quorate {
            return None;
        }
        Some(format!("{} lost its quorum at {at}.", self.node.name))
    }

    /// Whether the node became a member.
    fn is_arrival(&self, message: &EventMessage) -> bool {
        let change = self.change(message).map(|event| event.change);
        matches!(change, Some(NodeChange::Joined | NodeChange::Returned))
    }

    /// Returns the event if it is a change in the membership of the node.
    fn change<'a>(&self, message: &'a EventMessage) -> Option<&'a NodeEvent> {
        match &message.event {
            Event::Node(event) if event.node == self.node.id => Some(event),
            _ => None,
        }
    }

    /// The network problems that may have caused a departure: links of other members, and their
    /// paths to the node, that had gone down shortly before and were still down.
    fn causes(&self, left_at: u64) -> Vec<String> {
        let window = left_at.saturating_sub(CAUSE_WINDOW_NS)..=left_at;
        // The latest event for each member, link and path, with whether it says "up".
        let mut last_changes = BTreeMap::new();
        for member in self.members.iter().filter(|member| member.node != self.node.id) {
            for message in member.events.iter().flatten() {
                // An event without a node concerns the whole link.
                if window.contains(&message.at)
                    && let Event::Link(link) = &message.event
                    && link.node.is_none_or(|node| node == self.node.id)
                {
                    last_changes.insert((member.node, link.link, link.node), (link.up, message));
                }
            }
        }

        let mut causes = Vec::new();
        for ((member, ..), (is_up, message)) in last_changes {
            if !is_up && causes.len() < CAUSES_MAX {
                let member = history::name(member, self.nodes);
                let at = time::local_ms(message.at);
                let what = events::named(&message.event, self.nodes);
                causes.push(format!(
                    "Before that, at {at}, {member} logged: {}.",
                    what.trim_end_matches('.')
                ));
            }
        }
        causes
    }

    /// Says how far the fencing of the node had got when the node returned, or has got by now.
    fn fencing(&self, after: &[EventMessage], back_at: Option<u64>) -> Option<String> {
        let during =
            after.iter().take_while(|message| back_at.is_none_or(|back| message.at < back));
        let last = during.filter_map(|message| match &message.event {
            // A mere request is not worth mentioning if the node's return has cancelled it.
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

    /// Says that the node has not returned, with the reason if one is known.
    fn absence(&self, after: &[EventMessage]) -> String {
        let name = &self.node.name;
        let refusal = after.iter().rev().filter_map(|message| self.change(message)).find(|event| {
            use NodeChange::{Disallowed, Refused, Refuses};
            matches!(event.change, Refused | Refuses | Disallowed)
        });
        match refusal {
            Some(refusal) => format!("{name} has not returned: {}.", refusal.text),
            None if self.node.state == NodeState::NeverSeen
                && !after.iter().any(|message| self.change(message).is_some()) =>
            {
                format!("{name} has not joined.")
            }
            None => format!("{name} has not returned."),
        }
    }
}

/// What a node recorded about its own departure.
#[derive(Default)]
struct OwnAccount {
    sentences: Vec<String>,
    has_lost_quorum: bool,
    /// Whether the node kept running without quorum, which points to the network as the cause.
    was_cut_off: bool,
}

/// Describes the observer's own loss of quorum, if that belongs to this departure. The loss may be
/// recorded before or after the departure.
fn quorum_loss_of_observer(departure: &Departure<'_>) -> Option<String> {
    let Departure { observer, before, after, at: left_at, .. } = departure;

    // An event that is closer to the next view or shutdown than to the departure belongs to that
    // later incident.
    let next =
        after.iter().find(|message| matches!(message.event, Event::View(_) | Event::Shutdown(_)));
    let next_at = next.map_or(u64::MAX, |next| next.at);
    let is_closer_to_departure = |at: u64| at - left_at < next_at - at;
    // If quorum is lost although the votes that remain after this departure suffice, further
    // members have fallen silent, which is another incident.
    let is_other_outage = |event: &Event| match event {
        Event::Quorum(quorum) => !quorum.quorate && quorum.votes >= quorum.needed,
        _ => false,
    };
    let related = after
        .iter()
        .take_while(|message| message.at < next_at)
        .filter(|message| is_closer_to_departure(message.at))
        .take_while(|message| !is_other_outage(&message.event));

    // An observer that leaves the cluster gives up its quorum, which the node has not caused.
    let changes = before.iter().chain(related).filter_map(|message| match &message.event {
        Event::Quorum(quorum) if !QuorumLoss::parse(&quorum.text).is_given_up => {
            Some((message.at, quorum))
        }
        _ => None,
    });
    let (at, quorum) = changes.last()?;
    if quorum.quorate || at.saturating_add(INCIDENT_NS) < *left_at {
        return None;
    }
    Some(quorum_sentence(observer, at, quorum))
}

fn quorum_sentence(node: &str, at: u64, lost: &QuorumEvent) -> String {
    let why = QuorumLoss::parse(&lost.text).why;
    format!("{node} lost its quorum at {}: {why}.", time::local(at))
}

/// The predicate of a sentence about the node, for the reason code of its departure.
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
mod tests;
