//! Merges the event logs of all members into one history.
//!
//! Each member records events by its own clock. All members of a *view*, which is an agreed list of
//! members, record its installation at nearly the same moment. So common views show how much their
//! clocks differ. After the times are corrected, an event that several members have recorded is
//! shown only once.

use crate::events;
use cman_client::{
    MemberRecords,
    ipc::{
        Event, EventMessage, NodeStatus,
        event::{ConfigEvent, JobChange, LinkEvent, NodeChange, ShutdownEvent},
        nodes::NodeState,
    },
};
use cman_types::{Epoch, NodeId};
pub use cman_verdict::words::name;
use cman_verdict::words::some;
use std::collections::BTreeMap;

/// The most nodes that the sentence about missing logs names.
const GAPS_NAMED_MAX: usize = 8;

/// All members install a view within this time, so a smaller difference says nothing about their
/// clocks. It is also the time within which several members must record the same change of their
/// own state, such as a loss of quorum, for the changes to be shown as one event.
const INSTALL_TIME_NS: u64 = 250_000_000;
/// Members record the same event of another node within this time.
const SAME_EVENT_NS: u64 = 10_000_000_000;

/// An event, and which members recorded it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recorded {
    /// The members that recorded the event. `message` is the version of the first one.
    pub by: Vec<NodeId>,
    /// The event. Its time has been corrected to the clock of the first member that was passed to
    /// [`merge`].
    pub message: EventMessage,
}

impl Recorded {
    /// Whether the event is about `node`. That includes events that it has recorded about itself.
    #[must_use]
    pub fn concerns(&self, node: NodeId) -> bool {
        let Self { by, message } = self;
        events::concerns(&message.event, node)
            || is_about_recorder(&message.event) && by.contains(&node)
    }

    /// The latest time at which the event may have happened.
    #[must_use]
    pub fn latest_time(&self) -> u64 {
        let uncertainty =
            if is_undated_crash(&self.message) { events::UNRECORDED_END_NS } else { 0 };
        self.message.at.saturating_add(uncertainty)
    }

    /// The line of the event, with its line end: the time, who recorded it, and what happened.
    #[must_use]
    pub fn line(&self, nodes: &[NodeStatus]) -> String {
        let mut by = self.by.clone();
        by.sort_unstable();
        let by: Vec<String> = by.iter().map(|node| name(*node, nodes)).collect();
        let by = some(&by);
        events::line_by(&self.message, &by, nodes)
    }
}

/// Why the records of a node are missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Gap {
    NoMember,
    NoAnswer,
    NotAsked,
}

fn gaps<'a>(members: &[MemberRecords], nodes: &'a [NodeStatus]) -> Vec<(&'a str, Gap)> {
    let gap = |node: &NodeStatus| {
        let answer = members.iter().find(|member| member.node == node.id);
        match answer.map(|member| member.events.is_some()) {
            Some(true) => None,
            Some(false) => Some(Gap::NoAnswer),
            None if node.state == NodeState::Member => Some(Gap::NotAsked),
            None => Some(Gap::NoMember),
        }
    };
    nodes.iter().filter_map(|node| Some((&*node.name, gap(node)?))).collect()
}

/// One sentence about the nodes whose records are missing, if there are any. With `is_classic`, it
/// has the wording of the older command `cman_tool`, on which scripts rely.
#[must_use]
pub fn missing(
    members: &[MemberRecords],
    nodes: &[NodeStatus],
    is_classic: bool,
) -> Option<String> {
    let gaps = gaps(members, nodes);
    let describe = |&(name, gap): &(&str, Gap)| match (gap, is_classic) {
        (Gap::NoMember, true) => format!("{name} (no member)"),
        (Gap::NoAnswer, true) => format!("{name} (no answer)"),
        (Gap::NotAsked, true) => format!("{name} (not asked)"),
        (Gap::NoMember, false) => format!("{name} is absent"),
        (Gap::NoAnswer, false) => format!("{name} does not answer"),
        (Gap::NotAsked, false) => format!("{name} was not asked"),
    };

    let mut list: Vec<_> = gaps.iter().map(describe).collect();
    if !is_classic && list.len() > GAPS_NAMED_MAX {
        list.truncate(GAPS_NAMED_MAX);
        list.push(format!("and {} more did not report", gaps.len() - GAPS_NAMED_MAX));
    }
    let list = list.join(", ");
    match gaps.len() {
        0 => None,
        _ if is_classic => Some(format!("The records of {list} are missing.")),
        1 => Some(format!("{list}, so its own log is not included.")),
        _ => Some(format!("{list}, so their own logs are not included.")),
    }
}

/// The events of all members in one order. Several members record the same event, which then
/// appears once.
#[must_use]
pub fn merge(mut members: Vec<MemberRecords>) -> Vec<Recorded> {
    align(&mut members);
    let of_member = |member: MemberRecords| {
        let events = member.events.into_iter().flatten();
        events.map(move |message| Recorded { by: vec![member.node], message })
    };
    let mut all: Vec<Recorded> = members.into_iter().flat_map(of_member).collect();
    // The sort is stable, so the events of one member stay in their order.
    all.sort_by_key(|recorded| recorded.message.at);

    let mut merged: Vec<Recorded> = Vec::new();
    for next in all {
        let window = match &next.message.event {
            // The node of a lost run records that only when it is back.
            Event::Job(job) if job.change == JobChange::Lost => u64::MAX,
            event if is_about_recorder(event) => INSTALL_TIME_NS,
            _ => SAME_EVENT_NS,
        };
        let begin = next.message.at.saturating_sub(window);
        let mut recent = merged.iter_mut().rev().take_while(|earlier| earlier.message.at >= begin);
        // If one member has recorded an event twice, it has happened twice.
        let same = recent.find(|earlier| {
            is_same(&earlier.message.event, &next.message.event)
                && next.by.iter().all(|node| !earlier.by.contains(node))
        });
        match same {
            Some(same) => same.by.extend(next.by),
            None => merged.push(next),
        }
    }
    merged
}

/// Changes the times of the events as if all members had the clock of the first one. The views that
/// members have in common show how much their clocks differ.
pub fn align(members: &mut [MemberRecords]) {
    // The time of each view, according to the first member that has recorded it.
    let mut views: BTreeMap<(Epoch, NodeId), u64> = BTreeMap::new();
    for member in members.iter_mut() {
        let events = member.events.as_deref_mut().unwrap_or_default();
        // For a view whose time is known: what must be added to this member's clock.
        let difference = |message: &EventMessage| {
            let at = *views.get(&view_id(&message.event)?)?;
            let is_small = at.abs_diff(message.at) < INSTALL_TIME_NS;
            Some(if is_small { 0 } else { i128::from(at) - i128::from(message.at) })
        };

        // A clock may have been set at any time, so each event is corrected by the last common view
        // before it. Events before the first common view use that view.
        let mut correction = events.iter().find_map(difference).unwrap_or(0);
        let mut last = 0;
        for message in events.iter_mut() {
            correction = difference(message).unwrap_or(correction);
            let at = u64::try_from(i128::from(message.at) + correction).unwrap_or(message.at);
            // Times must not decrease, or a clock that was set back would reorder the events.
            last = at.max(last);
            message.at = last;
        }

        for message in events {
            if let Some(view) = view_id(&message.event) {
                views.entry(view).or_insert(message.at);
            }
        }
    }
    date_crashes(members);
}

/// A node that has crashed knows the time only to within a minute. If another member saw it go,
/// that time is used instead.
fn date_crashes(members: &mut [MemberRecords]) {
    let mut departures = Vec::new();
    for message in members.iter().flat_map(|member| member.events.iter().flatten()) {
        if let Event::Node(event) = &message.event
            && event.change == NodeChange::Left
        {
            departures.push((event.node, message.at));
        }
    }

    for member in members {
        let events = member.events.as_deref_mut().unwrap_or_default();
        // The crash lies before the first event of the next daemon.
        let mut next_at = u64::MAX;
        for message in events.iter_mut().rev() {
            if is_undated_crash(message) {
                let latest = message.at.saturating_add(events::UNRECORDED_END_NS + SAME_EVENT_NS);
                let possible = message.at..latest.min(next_at);
                let fitting = departures
                    .iter()
                    .filter(|(node, at)| *node == member.node && possible.contains(at));
                if let Some(left_at) = fitting.map(|(_, at)| *at).min() {
                    message.at = left_at;
                    let text = events::OBSERVED_CRASH.to_owned();
                    message.event = Event::Shutdown(ShutdownEvent { text });
                }
            }
            next_at = message.at;
        }
    }
}

fn is_undated_crash(message: &EventMessage) -> bool {
    matches!(&message.event, Event::Shutdown(end) if end.text == ShutdownEvent::UNRECORDED)
}

const fn view_id(event: &Event) -> Option<(Epoch, NodeId)> {
    match event {
        Event::View(view) => Some((view.epoch, view.coordinator)),
        _ => None,
    }
}

/// Whether an event describes the member that recorded it, and not another node. Events of the
/// configuration and of links do so unless they name another node.
const fn is_about_recorder(event: &Event) -> bool {
    matches!(
        event,
        Event::Quorum(_)
            | Event::Shutdown(_)
            | Event::Config(ConfigEvent { other: None, .. })
            | Event::Link(LinkEvent { node: None, .. })
    )
}

/// Whether two members recorded the same thing, perhaps in other words.
fn is_same(one: &Event, other: &Event) -> bool {
    match (one, other) {
        (Event::View(_), Event::View(_)) => view_id(one) == view_id(other),
        (Event::Config(one), Event::Config(other)) => {
            (one.config_version, one.other) == (other.config_version, other.other)
        }
        (Event::Node(one), Event::Node(other)) => {
            (one.node, one.change, &one.reason) == (other.node, other.change, &other.reason)
        }
        (Event::Service(one), Event::Service(other)) => {
            (&one.service, one.state, one.node) == (&other.service, other.state, other.node)
        }
        (Event::Interruption(one), Event::Interruption(other)) => {
            (&one.service, one.node) == (&other.service, other.node)
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::ipc::event::{ShutdownEvent, ViewEvent};

    const SECOND: u64 = 1_000_000_000;

    fn id(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    #[test]
    fn many_missing_logs_are_counted() {
        let node =
            |number| cman_client::fake_daemon::member_node(id(number), &format!("n{number}"));
        let is_classic = false;
        let sentence = missing(&[], &(1..=500).map(node).collect::<Vec<_>>(), is_classic).unwrap();
        // Of the 500 nodes, the first `GAPS_NAMED_MAX` are named.
        assert!(sentence.contains("492 more") && sentence.len() < 300, "{sentence}");
    }

    fn view(epoch: u64) -> Event {
        Event::View(ViewEvent {
            epoch: Epoch(epoch),
            coordinator: id(1),
            members: vec![id(1), id(2)],
            joined: Vec::new(),
            left: Vec::new(),
            transitional: Vec::new(),
            reasons: Vec::new(),
            text: String::new(),
        })
    }

    /// A shutdown event. The tests use it as an arbitrary event, with `text` as its label.
    fn end(text: &str) -> Event {
        Event::Shutdown(ShutdownEvent { text: text.to_owned() })
    }

    /// Events with their times in tenths of a second.
    fn member<const N: usize>(node: u32, events: [(u64, Event); N]) -> MemberRecords {
        let message = |(tenths, event)| {
            let at = tenths * SECOND / 10;
            EventMessage { at, monotonic_ns: at, event }
        };
        MemberRecords { node: id(node), events: Some(events.map(message).into()) }
    }

    /// The merged history, in lines of the form `TENTHS RECORDERS: EVENT`.
    fn merged(members: Vec<MemberRecords>) -> Vec<String> {
        let short = |recorded: &Recorded| {
            let what = match &recorded.message.event {
                Event::View(view) => format!("view {}", view.epoch),
                Event::Shutdown(end) => end.text.clone(),
                other => format!("{other:?}"),
            };
            let by = recorded.by.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
            format!("{} {by}: {what}", recorded.message.at * 10 / SECOND)
        };
        merge(members).iter().map(short).collect()
    }

    #[test]
    fn common_views_show_the_difference_of_clocks() {
        let one = member(1, [(1000, view(1)), (1020, end("a")), (1100, view(2)), (1200, end("d"))]);
        // The clock of node 2 is a minute (600 tenths) ahead at first, and is set right before the
        // second view. The remaining tenth is too small to be corrected.
        let two = member(
            2,
            [
                (1590, end("0")),
                (1600, view(1)),
                (1630, end("b")),
                (1101, view(2)),
                (1150, end("c")),
            ],
        );
        let expected =
            ["990 2: 0", "1000 1 2: view 1", "1020 1: a", "1030 2: b", "1100 1 2: view 2"];
        let merged = merged(vec![one, two]);
        assert_eq!(merged[..5], expected);
        assert_eq!(merged[5..], ["1150 2: c", "1200 1: d"]);
    }

    /// Only the events at 10 and 12 are equal, of different nodes, and within `INSTALL_TIME_NS`.
    #[test]
    fn equal_events_are_merged_only_if_they_are_close_in_time() {
        let one = member(1, [(10, end("a")), (20, end("a")), (40, end("b"))]);
        let two = member(2, [(12, end("a")), (70, end("b"))]);
        let silent = MemberRecords { node: id(3), events: None };
        let expected = ["10 1 2: a", "20 1: a", "40 1: b", "70 2: b"];
        assert_eq!(merged(vec![one, silent, two]), expected);
    }

    #[test]
    fn a_crash_is_dated_by_the_members_that_saw_it() {
        const SECOND: u64 = 1_000_000_000;
        let left = Event::Node(cman_client::ipc::event::NodeEvent {
            node: id(2),
            state: NodeState::Dead,
            change: NodeChange::Left,
            reason: "silent".into(),
            text: String::new(),
        });
        let records = |node, at, event| {
            let events = Some(vec![EventMessage { at: at * SECOND, monotonic_ns: 0, event }]);
            MemberRecords { node: id(node), events }
        };
        let crash = records(2, 100, end(ShutdownEvent::UNRECORDED));

        let seen = merge(vec![records(1, 121, left), crash.clone()]);
        assert!(seen.iter().all(|event| event.latest_time() == 121 * SECOND), "{seen:?}");

        // Without an observer, `--since` has to allow for the whole minute.
        assert_eq!(merge(vec![crash])[0].latest_time(), 160 * SECOND);
    }
}
