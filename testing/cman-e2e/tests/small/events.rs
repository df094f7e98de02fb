//! Tests the events that `cman_tool events` prints about nodes, network links and message ports,
//! and the past events in the archive of `cman_tool report`.
//!
//! A `WatchedCluster` runs `cman_tool events` on each node, and its `watch` collects the output. A
//! *view* is the agreed list of members, and the *coordinator* is the node that proposed it. A
//! `link` event concerns the path to one node, or the whole link if its field `node` is null.
//! The *ordinary* members are all but the coordinator.

use anyhow::{Context, Result, ensure};
use cman_client::{
    Socket,
    ipc::{ClassicRequest, Reply, Request},
    split_connection::RequestConnection,
};
use cman_e2e::{
    attempt::expect_words,
    binaries,
    cases::{Loss, Scale, WatchedCluster},
    cluster::now_ns,
    command::run,
    report::Event,
    timeout::TIMEOUT,
};
use serde_json::{Value, json};
use std::{fs, thread::sleep, time::Duration};

/// Counts the events of this kind and with these fields that a node has reported since `since`.
fn count_events(
    watched: &WatchedCluster,
    number: usize,
    since: u64,
    kind: &str,
    fields: &Value,
) -> Result<usize> {
    let matches = |event: &Event| {
        let mut expected = fields.as_object().into_iter().flatten();
        event.event == kind
            && event.monotonic_ns >= since
            && expected.all(|(name, value)| event.fields.get(name) == Some(value))
    };
    Ok(watched.watch.events(number)?.iter().filter(|event| matches(event)).count())
}

/// Waits until a node has reported exactly one such event, and fails if it reports more.
fn wait_once(
    watched: &WatchedCluster,
    number: usize,
    since: u64,
    kind: &str,
    fields: &Value,
) -> Result<()> {
    let what = format!("event {kind} {fields} of node {number}");
    watched
        .watch
        .wait(TIMEOUT, &what, |_| Ok(count_events(watched, number, since, kind, fields)? > 0))?;
    // Leave time for a duplicate to arrive.
    sleep(Duration::from_millis(300));
    let times = count_events(watched, number, since, kind, fields)?;
    ensure!(times == 1, "{times} times: {what}");
    Ok(())
}

#[test]
fn loss_and_return_of_a_node_are_reported_with_the_reason() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let Loss { victim, stayers, since } = watched.lose_node()?;
    watched.restore(&[victim])?;

    for &stayer in &stayers {
        let left = json!({ "node": victim, "state": "dead", "change": "left", "reason": "silent" });
        wait_once(&watched, stayer, since, "node", &left)?;
        let returned = json!({ "node": victim, "state": "member", "change": "returned" });
        wait_once(&watched, stayer, since, "node", &returned)?;

        // The new view is reported first. Nobody knows for how long a silent node was away.
        let all = watched.watch.events(stayer)?;
        let recent: Vec<_> = all.iter().filter(|event| event.monotonic_ns >= since).collect();
        ensure!(recent.first().is_some_and(|first| first.event == "view"), "first came {recent:?}");
        let returned = recent.iter().rev().find(|event| event.event == "node");
        let text = returned.map(|event| event.fields["text"].to_string()).unwrap_or_default();
        ensure!(!text.contains("away for"), "{text}");
    }
    Ok(())
}

#[test]
fn pulled_cable_is_reported_also_to_later_subscribers() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    let unplugged = watched.ordinary()?.last().copied().unwrap_or(3);
    let others = watched.others(&[unplugged]);

    let since = now_ns();
    watched.cluster.lab().plug(unplugged, false)?;
    let down = json!({ "link": 0, "node": null, "up": false });
    wait_once(&watched, unplugged, since, "link", &down)?;
    watched.watch.wait_formed(&others, &others, since, TIMEOUT)?;

    // A client that subscribes only now still learns that the link is down.
    let late = watched.cluster.node(unplugged)?.events()?;
    watched.watch.wait(TIMEOUT, "link that is down, reported to a late listener", |_| {
        Ok(late.of_kind_since("link", since)?.len() == 1)
    })?;

    let again = now_ns();
    watched.cluster.lab().plug(unplugged, true)?;
    let up = json!({ "link": 0, "node": null, "up": true });
    wait_once(&watched, unplugged, again, "link", &up)?;

    // The other nodes lost a peer, but not their link.
    for other in others {
        let whole_link = json!({ "node": null });
        ensure!(
            count_events(&watched, other, since, "link", &whole_link)? == 0,
            "node {other} lost no link"
        );
    }
    Ok(())
}

#[test]
fn broken_path_is_reported_without_other_effects() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let coordinator = watched.coordinator()?;
    let cut_off = watched.ordinary()?.last().copied().unwrap_or(3);

    let since = now_ns();
    watched.cluster.lab_mut().cut(coordinator, cut_off)?;
    let down = json!({ "link": 0, "node": cut_off, "up": false });
    wait_once(&watched, coordinator, since, "link", &down)?;

    let again = now_ns();
    watched.cluster.lab_mut().heal()?;
    let up = json!({ "link": 0, "node": cut_off, "up": true });
    wait_once(&watched, coordinator, again, "link", &up)?;

    for &number in &watched.all {
        // The third node has relayed between the two, so no member was lost.
        for kind in ["view", "quorum", "node"] {
            let times = count_events(&watched, number, since, kind, &json!({}))?;
            ensure!(times == 0, "node {number} reported {times} {kind} events");
        }
    }
    Ok(())
}

#[test]
fn loss_and_return_of_multicast_are_reported() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;

    // Multicast is first blocked, and then passes again.
    for passes in [false, true] {
        let since = now_ns();
        for number in watched.all.clone() {
            if passes {
                watched.cluster.lab_mut().heal()?;
            } else {
                watched.cluster.lab_mut().block_multicast(number)?;
            }
        }
        for &number in &watched.all {
            let link = json!({ "link": 0, "node": null, "up": true, "multicast_heard": passes });
            watched.watch.wait(TIMEOUT, &format!("event {link} of node {number}"), |_| {
                Ok(count_events(&watched, number, since, "link", &link)? > 0)
            })?;
        }
    }
    Ok(())
}

#[test]
fn report_contains_past_events_and_the_present_state() -> Result<()> {
    let scale = Scale::short();
    let mut watched = WatchedCluster::new(&scale, 3)?;
    let victim = watched.ordinary()?.last().copied().unwrap_or(3);
    let stayer = watched.others(&[victim]).first().copied().unwrap_or(1);
    watched.cluster.node_mut(victim)?.stop(TIMEOUT)?;
    watched.restore(&[victim])?;

    // Create a report. `file` extracts one of its files, without the directories in its name.
    let archive = watched.cluster.lab().directory().join("report.tar.gz");
    let path = archive.to_str().context("not UTF-8")?;
    watched.cluster.node(stayer)?.tool_prints(&["report", "--output", path])?;
    let file = |name: &str| -> Result<String> {
        let directory = watched.cluster.lab().directory();
        let target = directory.display().to_string();
        let pattern = format!("*/{name}");
        run(
            "tar",
            &["-xzf", path, "-C", &target, "--wildcards", &pattern, "--transform", "s,.*/,,"],
        )?;
        Ok(fs::read_to_string(directory.join(name))?)
    };

    // The past events are complete and in order, both as JSON and as text.
    let past = file("events.jsonl")?;
    let past: Vec<Value> = past.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let first = past.first().context("nothing has ever happened")?;
    ensure!(first["event"] == "config" && first["config_version"] == 1, "it began with {first}");
    let change = |event: &&Value| event["node"] == victim && event["event"] == "node";
    let changes: Vec<_> = past.iter().filter(change).map(|event| &event["change"]).collect();
    ensure!(changes == ["joined", "left", "returned"], "node {victim} {changes:?}");
    let ordered = past.is_sorted_by_key(|event| event["monotonic_ns"].as_u64());
    ensure!(ordered, "the past is in disorder");
    ensure!(file("events.txt")?.lines().count() == past.len(), "the text has other events");

    // The present state has no past events.
    let present = file("present.txt")?;
    expect_words(&present, &["view", "quorate"])?;
    ensure!(!present.contains("returned"), "the present holds the past: {present}");
    Ok(())
}

#[test]
fn silence_of_a_daemon_is_reported_in_round_numbers() -> Result<()> {
    let mut cluster = binaries::cluster(&Scale::short().conf(1))?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], TIMEOUT)?;

    cluster.node(1)?.pause()?;
    let output = cluster.node(1)?.tool(&["wait", "-t", "1"]);
    cluster.node(1)?.resume()?;
    let printed = String::from_utf8_lossy(&output?.stderr).into_owned();

    // The tool waits up to a second for each reply, so it prints "1 s" or whole milliseconds.
    expect_words(&printed, &["no answer for"])?;
    let (_, time) = printed.split_once("no answer for ").context("no time")?;
    let (amount, unit) = time.split_once(' ').context("no unit")?;
    let is_whole_number = amount.parse::<u32>().is_ok();
    let has_unit = unit.starts_with("s.") || unit.starts_with("ms.");
    ensure!(is_whole_number && has_unit, "it printed {printed}");
    Ok(())
}

#[test]
fn bound_and_released_ports_are_reported() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 1)?;
    let since = now_ns();
    let run_dir = watched.cluster.node(1)?.run_dir();
    let program = RequestConnection::open(&run_dir, Socket::Public, "binder")?;
    let reply = program.request(Request::Classic(ClassicRequest::PortBind { port: 11 }))?;
    ensure!(reply == Reply::Done, "{reply:?}");
    let port = |bound| json!({ "node": 1, "port": 11, "bound": bound });
    wait_once(&watched, 1, since, "message_port", &port(true))?;
    drop(program);
    wait_once(&watched, 1, since, "message_port", &port(false))
}
