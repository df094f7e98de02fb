//! Tests the explanation of `cman why n3` in a cluster of the nodes n1, n2 and n3.
//!
//! Each test makes up the events that the members have recorded, and checks the resulting
//! sentences. A member that has seen n3 leave is called an *observer*. The times are removed from
//! the sentences, so "left at TIME: reason" appears as "left at reason".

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

/// The end of the daemon that records this event.
fn shutdown(text: &str) -> Event {
    Event::Shutdown(ShutdownEvent { text: text.to_owned() })
}

fn n3_fell_silent() -> Event {
    change(3, NodeChange::Left, "silent", "")
}

fn n3_joined() -> Event {
    change(3, NodeChange::Joined, "joined", "")
}

/// `reason` is the keyword by which programs tell the cause, and `text` is the detail for
/// operators.
fn change(node: u32, change: NodeChange, reason: &str, text: &str) -> Event {
    Event::Node(NodeEvent {
        node: id(node),
        state: NodeState::Dead,
        change,
        reason: reason.to_owned(),
        text: text.to_owned(),
    })
}

fn path_down(node: u32) -> Event {
    let text = "no answer".to_owned();
    Event::Link(LinkEvent {
        link: 0,
        node: Some(id(node)),
        up: false,
        multicast_heard: false,
        text,
    })
}

/// A new list of members. Its content does not matter, so it also serves to let a minute pass.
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

/// The votes of a node that is alone, and therefore has no quorum.
fn minority() -> QuorumEvent {
    let text = "1 of 3 votes".to_owned();
    QuorumEvent { quorate: false, votes: 1, expected_votes: 3, needed: 2, text }
}

fn lost_quorum() -> Event {
    Event::Quorum(minority())
}

/// A failed attempt to fence n3.
fn fencing(text: &str) -> Event {
    Event::Fencing(FencingEvent {
        node: id(3),
        change: FencingChange::Failed,
        text: text.to_owned(),
    })
}

/// The records of a member, with one event per minute.
fn records(node: u32, events: Vec<Event>) -> MemberRecords {
    let stamped = (1..).zip(events).map(|(minute, event)| {
        let at = minute * MINUTE;
        EventMessage { at, monotonic_ns: at, event }
    });
    MemberRecords { node: id(node), events: Some(stamped.collect()) }
}

/// The sentences about n3, which is now in this state. Notices about missing records are left out.
fn explain(state: NodeState, members: &[MemberRecords]) -> Vec<String> {
    let n3 = NodeStatus { state, ..member_node(id(3), "n3") };
    let nodes = [member_node(id(1), "n1"), member_node(id(2), "n2"), n3.clone()];
    let story = Story {
        node: &n3,
        nodes: &nodes,
        members,
        links: 1,
        has_quorum: true,
        dialect: Dialect::Classic,
    };

    let sentences = story.sentences().into_iter().map(|sentence| without_times(&sentence));
    sentences.filter(|sentence| !sentence.starts_with("The records of")).collect()
}

/// The sentences about n3, which is dead, if only n1 has recorded events.
fn explain_dead(events_of_n1: Vec<Event>) -> Vec<String> {
    explain(NodeState::Dead, &[records(1, events_of_n1)])
}

fn without_times(sentence: &str) -> String {
    // All dates are in 1970, or in 1969 in a western time zone.
    let is_date = |word: &str| word.starts_with("19");
    let is_time = |word: &str| word.len() >= "HH:MM:SS".len() && word.as_bytes()[2] == b':';
    let words = sentence.split(' ').filter(|word| !is_date(word) && !is_time(word));
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_last_departure_is_explained_with_its_cause_and_its_consequences() {
    let events = vec![
        // An earlier absence, which is ignored.
        change(3, NodeChange::Left, "left", "an earlier time"),
        change(3, NodeChange::Returned, "joined", ""),
        // The last departure of n3. The two events about n2 are ignored.
        path_down(2),
        path_down(3),
        change(3, NodeChange::Left, "silent", "no heartbeat for 2004 ms"),
        change(2, NodeChange::Left, "silent", ""),
        lost_quorum(),
        fencing("n1 could not fence n3"),
        // n3 is not let in again. The control character in the text must be escaped.
        change(3, NodeChange::Refused, "held_off", "it joined\u{1b} too often"),
    ];
    let expected = [
        "n1 lost contact with n3 at no heartbeat for 2004 ms.",
        "Before that, at n1 logged: link 0, path to n3 down: no answer.",
        "n1 lost its quorum at 1 of 3 votes.",
        "At n1 could not fence n3.",
        "n3 has not returned: it joined\\u{1b} too often.",
        "Earlier, n3 left the cluster at",
    ];
    assert_eq!(explain_dead(events), expected);
}

#[test]
fn quorum_that_a_leaving_observer_gives_up_is_not_mentioned() {
    let text = "quorum given up: this node leaves the cluster".to_owned();
    let given_up = Event::Quorum(QuorumEvent { text, ..minority() });

    assert_eq!(
        explain_dead(vec![n3_fell_silent(), given_up]),
        explain_dead(vec![n3_fell_silent()])
    );
}

#[test]
fn a_loss_of_quorum_despite_enough_votes_is_not_mentioned() {
    let lost_with_enough_votes = Event::Quorum(QuorumEvent { votes: 2, ..minority() });

    assert_eq!(
        explain_dead(vec![n3_fell_silent(), lost_with_enough_votes]),
        explain_dead(vec![n3_fell_silent()])
    );
}

#[test]
fn causes_are_the_paths_that_were_still_down_at_any_member() {
    let path_up = Event::Link(LinkEvent {
        link: 0,
        node: Some(id(3)),
        up: true,
        multicast_heard: false,
        text: String::new(),
    });
    let recovered = records(1, vec![path_down(3), path_up, n3_fell_silent()]);
    let still_down = records(2, vec![view(), path_down(3), n3_fell_silent()]);

    let told = explain(NodeState::Dead, &[recovered, still_down]);

    let causes: Vec<_> = told.iter().filter(|sentence| sentence.starts_with("Before")).collect();
    assert_eq!(causes, ["Before that, at n2 logged: link 0, path to n3 down: no answer."]);
}

#[test]
fn events_after_the_return_of_the_node_are_ignored() {
    let events = vec![change(3, NodeChange::Left, "left", ""), view(), n3_joined(), lost_quorum()];

    let told = explain(NodeState::Member, &[records(1, events)]);
    assert!(told[0].starts_with("n3 left the cluster at"), "{told:?}");
    assert!(told[1].starts_with("n3 rejoined at") && told.len() == 2, "{told:?}");
}

#[test]
fn the_records_of_the_node_itself_are_included() {
    let seen_by_n2 = vec![
        view(),
        change(3, NodeChange::Left, "silent", "no heartbeat"),
        view(),
        change(3, NodeChange::Returned, "parted", ""),
    ];
    let own = vec![view(), lost_quorum()];
    let members = [records(3, own), records(1, Vec::new()), records(2, seen_by_n2.clone())];
    let expected = [
        "n3 stopped responding and was removed at no heartbeat.",
        "n3 lost its quorum at 1 of 3 votes.",
        "n3 rejoined at",
        "A second link between the nodes might have prevented this. See `altname` in \
         cluster.conf(5).",
    ];
    assert_eq!(explain(NodeState::Member, &members), expected);

    // If the daemon of n3 was killed instead, the network is not to blame.
    let end = shutdown("it was killed");
    let told = explain(NodeState::Member, &[records(2, seen_by_n2), records(3, vec![view(), end])]);
    assert_eq!(told[1], "The daemon of n3 ended at it was killed.");
    assert_eq!(told.len(), 3, "no link would have helped: {told:?}");
}

#[test]
fn the_time_of_the_quorum_loss_tells_a_split_from_a_pause() {
    let at_seconds = |mut member: MemberRecords, seconds: [u64; 2]| {
        for (event, second) in member.events.iter_mut().flatten().zip(seconds) {
            event.at = second * SECOND;
        }
        member
    };
    let advises_link =
        |told: &[String]| told.iter().filter(|sentence| sentence.contains("second link")).count();
    // n3 joins at 100 s and is removed at 110 s. Its shutdown at 90 s must be ignored.
    let observer = at_seconds(records(1, vec![n3_joined(), n3_fell_silent()]), [100, 110]);
    let own = records(3, vec![shutdown("an earlier time"), lost_quorum()]);

    // If n3 loses its quorum before the removal, it was cut off.
    let cut = explain(NodeState::Dead, &[observer.clone(), at_seconds(own.clone(), [90, 109])]);
    assert!(cut[1].starts_with("n3 lost its quorum") && advises_link(&cut) == 1, "{cut:?}");

    // A running node always loses its quorum before it is removed. So if n3 loses it only
    // afterwards, it was paused.
    let paused = explain(NodeState::Dead, &[observer, at_seconds(own, [90, 115])]);
    assert!(paused[2].contains("probably paused") && advises_link(&paused) == 0, "{paused:?}");
}

#[test]
fn a_member_without_quorum_is_the_one_that_left() {
    let observer = records(1, vec![lost_quorum(), n3_fell_silent()]);
    let explain_with = |own| explain(NodeState::Member, &[observer.clone(), records(3, vec![own])]);

    let kept_quorum = Event::Quorum(QuorumEvent { quorate: true, ..minority() });
    // If n3 has kept its quorum, it is n1 that has left.
    assert!(explain_with(kept_quorum)[0].contains("do not show n3 leaving"));
    // If both have lost it, the report of n1 counts.
    assert!(explain_with(lost_quorum())[0].starts_with("n1 lost contact with n3"));
}

#[test]
fn an_unnoticed_shutdown_takes_precedence_over_an_older_departure() {
    // In the third minute, n3 is killed. n1 records no departure then, only the next join.
    let observer = records(1, vec![n3_fell_silent(), n3_joined(), view(), n3_joined()]);
    let own = records(3, vec![view(), view(), shutdown("it was killed"), view()]);

    let expected = "The daemon of n3 ended at it was killed. No other node noticed that.";
    assert_eq!(explain(NodeState::Member, &[observer, own]), [expected]);
}

#[test]
fn an_earlier_stop_does_not_explain_an_absence_after_a_power_cut() {
    // n3 stops and returns. Later n1 loses power, and does not find n3 after its restart.
    let events = vec![
        change(3, NodeChange::Left, "left", ""),
        change(3, NodeChange::Returned, "joined", ""),
        shutdown("it lost power"),
        view(),
        fencing("n1 could not fence n3"),
    ];
    let expected = [
        "n3 has not been seen since n1 restarted.",
        "n3 was still a member when the daemon of n1 ended at it lost power.",
        "No node saw n3 leave. Perhaps all nodes lost power at the same time.",
        "At n1 could not fence n3.",
    ];
    assert_eq!(explain(NodeState::NeverSeen, &[records(1, events.clone())]), expected);

    // The result is the same if the records do not include the earlier stop.
    assert_eq!(explain(NodeState::NeverSeen, &[records(1, events[1..].to_vec())]), expected);

    // If they do not even show that n3 was a member, only the fencing is known.
    let never = explain(NodeState::NeverSeen, &[records(1, events[2..].to_vec())]);
    assert!(never[0].contains("do not show") && never[2] == expected[3], "{never:?}");
}

#[test]
fn a_loss_of_quorum_is_mentioned_unless_it_belongs_to_the_shutdown_of_the_observer() {
    // Two sentences state the departure and the absence. A third one states the loss of quorum.
    assert_eq!(explain_dead(vec![n3_fell_silent(), lost_quorum()]).len(), 3);
    assert_eq!(explain_dead(vec![lost_quorum(), n3_fell_silent()]).len(), 3);
    assert_eq!(explain_dead(vec![n3_fell_silent(), lost_quorum(), shutdown("left")]).len(), 2);
}

#[test]
fn without_a_recorded_departure_none_is_claimed() {
    let none = explain(NodeState::Member, &[records(1, vec![lost_quorum()])]);
    assert!(none[0].contains("do not show n3 leaving"), "{none:?}");

    let end = shutdown("the key is wrong");
    let own = explain(NodeState::Member, &[records(3, vec![end])]);
    assert!(own[1].ends_with("the key is wrong."), "{own:?}");
}
