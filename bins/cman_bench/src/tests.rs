//! Runs the verbs `send` and `receive` of the benchmark against fake daemons.

use crate::{
    Failure,
    cli::{Cli, Verb},
    receive,
    report::Report,
    send,
};
use clap::Parser;
use cman_client::{
    fake_daemon::{FakeDaemon, single_node},
    groups::{GroupName, Process},
    ipc::{GroupEvent, GroupMessage, Message, Request},
};
use cman_types::{Incarnation, NodeId};
use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

fn run(run_dir: &Path, options: &str) -> Result<Report, Failure> {
    let words = ["cman_bench"].into_iter().chain(options.split(' '));
    let cli = Cli::try_parse_from(words).unwrap_or_else(|error| panic!("{error}"));
    match &cli.verb {
        Verb::Send(options) => send::run(run_dir, options),
        Verb::Receive(options) => receive::run(run_dir, options),
    }
}

fn with_daemon(
    answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    options: &str,
) -> Result<Report, Failure> {
    let dir = tempfile::tempdir().unwrap();
    let _daemon = FakeDaemon::start(dir.path(), answer).unwrap();
    run(dir.path(), options)
}

/// Runs against a daemon that is alone in its cluster, and returns each message to its sender.
fn run_alone(options: &str) -> Result<Report, Failure> {
    with_daemon(single_node(std::process::id()), options)
}

/// Runs against a daemon that delivers three messages of another node right after the join.
fn run_with_three_messages(options: &str) -> Result<Report, Failure> {
    let alone = single_node(std::process::id());
    let answer = move |request| {
        let is_join = matches!(request, Request::GroupJoin { .. });
        let mut answers = alone(request);
        if !is_join {
            return answers;
        }
        for number in 1..=3 {
            answers.push(Message::Group(GroupEvent::Message(GroupMessage {
                group: GroupName::new(b"g").unwrap(),
                sender: Process { node: NodeId::new(2).unwrap(), pid: 7 },
                incarnation: Incarnation(1),
                number,
                payload: "hello".into(),
            })));
        }
        answers
    };
    with_daemon(answer, options)
}

/// Runs against a daemon that hangs as soon as a message is sent.
fn run_with_hanging_daemon(options: &str) -> Result<Report, Failure> {
    let alone = single_node(std::process::id());
    let answer = move |request| match request {
        Request::GroupSend { .. } => loop {
            thread::park();
        },
        request => alone(request),
    };
    with_daemon(answer, options)
}

#[test]
fn own_messages_return_and_are_measured() {
    let report = run_alone("send --group g --size 64 --count 1000").unwrap();
    // The one membership change is the sender's own join.
    assert_eq!((report.sent, report.delivered, report.changes), (Some(1000), 1000, 1));
    assert!(report.per_second > 0.0 && report.p50_us <= report.p999_us, "{report:?}");
    assert!(report.p50_us.is_some());
    // Both rates must describe the same messages of 64 bytes.
    let rate = report.megabytes_per_second * 1e6 / 64.0;
    assert!((rate / report.per_second - 1.0).abs() < 1e-6, "{report:?}");
}

#[test]
fn staying_member_counts_messages_of_others() {
    let report = run_with_three_messages("send --group g --size 16 --count 2 --stay 0.1").unwrap();
    // Two own messages and three of the other node are delivered, and the rate covers all five.
    assert_eq!((report.sent, report.delivered), (Some(2), 5));
    assert!((report.per_second * report.seconds - 5.0).abs() < 1e-6, "{report:?}");
}

#[test]
fn a_rate_is_kept() {
    let report = run_alone("send --group g --size 4 --count 21 --rate 100").unwrap();
    assert_eq!(report.sent, Some(21));
    // There are 20 pauses of 10 ms between the 21 messages.
    assert!(report.seconds >= 0.2, "{report:?}");
    // Latencies come from a time stamp in each message, which does not fit into four bytes.
    assert_eq!(report.p50_us, None, "there was no room for a stamp");
}

#[test]
fn sending_ends_after_a_time() {
    let report = run_alone("send --group g --size 0 --seconds 0.1 --rate 50").unwrap();
    // About five messages fit into 0.1 s.
    assert!((4..=6).contains(&report.delivered), "{report:?}");
}

#[test]
fn pauses_between_messages_may_be_longer_than_the_patience() {
    // The two messages are 1.4 s apart.
    let options = "send --group g --size 4 --count 2 --rate 0.7 --patience 1";
    assert_eq!(run_alone(options).unwrap().sent, Some(2));
}

#[test]
fn nothing_is_waited_for_behind_the_last_message() {
    // At this rate, a second message would be due after 100 s.
    let began = Instant::now();
    let report = run_alone("send --group g --size 4 --count 1 --rate 0.01").unwrap();
    assert_eq!(report.sent, Some(1));
    let report = run_alone("send --group g --size 4 --seconds 0.1 --rate 0.01").unwrap();
    assert_eq!(report.sent, Some(1));
    assert!(began.elapsed() < Duration::from_secs(50), "{:?}", began.elapsed());
}

#[test]
fn sending_ends_in_time_also_at_a_rate_that_is_never_reached() {
    let began = Instant::now();
    run_alone("send --group g --size 4 --seconds 1 --rate 1e9").unwrap();
    assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
}

#[test]
fn wait_for_a_stopped_daemon_is_limited() {
    // The large messages fill the socket, so that sending blocks.
    let options = "send --group g --size 100000 --count 100 --patience 1";
    let failure = run_with_hanging_daemon(options).unwrap_err().to_string();
    assert!(failure.starts_with("The cluster daemon gave no answer for 1 s."), "{failure}");

    // The small ones are sent, but never come back.
    let options = "send --group g --size 4 --seconds 3600 --rate 20 --patience 1";
    let failure = run_with_hanging_daemon(options).unwrap_err().to_string();
    assert!(failure.ends_with("have not come back, and nothing came for 1 s"), "{failure}");
}

#[test]
fn a_receiver_counts_and_then_ends() {
    let two = run_with_three_messages("receive --group g --count 2").unwrap();
    assert_eq!((two.sent, two.delivered), (None, 2));

    let three = run_with_three_messages("receive --group g --seconds 0.1").unwrap();
    assert_eq!(three.delivered, 3);
    assert_ne!(two.order_hash, three.order_hash);

    let again = run_with_three_messages("receive --group g --count 3").unwrap();
    assert_eq!(three.order_hash, again.order_hash);
}

#[test]
fn missing_messages_are_a_failure_with_their_number() {
    let options = "receive --group g --count 4 --patience 0.5";
    let failure = run_with_three_messages(options).unwrap_err().to_string();
    assert!(failure == "3 messages came, and then none for 500 ms", "{failure}");
}

#[test]
fn missing_members_are_a_failure() {
    let options = "receive --group g --count 1 --members 2 --patience 0.5";
    let failure = run_alone(options).unwrap_err().to_string();
    assert_eq!(failure, "fewer than 2 members were in the group for 500 ms");
}

#[test]
fn a_missing_daemon_is_a_failure_with_advice() {
    let dir = tempfile::tempdir().unwrap();
    let failure = run(dir.path(), "receive --group g --count 1").unwrap_err().to_string();
    assert!(failure.contains("not running") && failure.contains("cman start"), "{failure}");
}

#[test]
fn wrong_options_are_refused() {
    for options in [
        // There is no limit, a message of more than 4 MiB, or two limits.
        "send --group g --size 1",
        "send --group g --size 4194305 --count 1",
        "send --group g --size 1 --count 1 --seconds 1",
        // A rate or a time is malformed or out of range.
        "send --group g --size 1 --count 1 --rate 0",
        "send --group g --size 1 --count 1 --stay x",
        "send --group g --size 1 --count 1 --stay 1e19",
        "send --group g --size 1 --count 1 --rate 1e300",
        "send --group g --size 1 --count 1 --rate 1e-300",
        "receive --group g --count 1 --patience 1e19",
        "receive --group g --seconds 1e19",
        "receive --group g --seconds -1",
        // The group is missing.
        "receive --count 1",
    ] {
        let words = ["cman_bench"].into_iter().chain(options.split(' '));
        assert!(Cli::try_parse_from(words).is_err(), "{options}");
    }
}

#[test]
fn the_largest_numbers_that_are_taken_can_be_used() {
    let longest = "--patience 1e9 --stay 0";
    let report = run_alone(&format!("send --group g --size 0 --count 9 --rate 1e9 {longest}"));
    assert_eq!(report.unwrap().sent, Some(9));
    let report = run_alone(&format!("send --group g --size 0 --count 1 --rate 0.001 {longest}"));
    assert_eq!(report.unwrap().sent, Some(1));
    assert_eq!(
        run_with_three_messages("receive --group g --patience 1e9 --count 3").unwrap().delivered,
        3
    );
}
