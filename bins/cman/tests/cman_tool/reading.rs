//! Tests the commands of `cman_tool` that show information.
//!
//! The tool runs against a fake daemon; `daemon(status)` answers with the samples in `replies.rs`.
//! Scripts parse the output of the original `cman_tool` of 2009, so the *classic* formats must stay
//! exactly as they were. `assert_text` compares an output with a file in `tests/texts`.

use crate::{
    replies::{AT, alone, daemon, events, healthy, id, joining, no_device, nodes, troubled},
    support::{Machine, assert_text, reply, terminal},
};
use cman_client::fake_daemon::{cluster_state, state_reply};
use cman_client::ipc::{
    ClassicRequest, Message, Reply, Request, StatusReply,
    classic::{DeviceStatus, FenceStatus},
    nodes::NodeState,
    status::{FENCES_ON_REQUEST, State},
};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader, Read},
    os::unix::fs::PermissionsExt,
    process::Stdio,
    thread,
    time::{Duration, Instant},
};

fn status_text(status: StatusReply) -> String {
    Machine::with_daemon(daemon(status)).run("status").done()
}

/// Checks that `got` has every field of `promised`, with the same value. Further fields are
/// allowed, because the JSON output may grow. `place` names the value in a failure.
#[track_caller]
fn assert_contains(got: &Value, promised: &Value, place: &str) {
    match (got, promised) {
        (Value::Object(got), Value::Object(promised)) => {
            for (name, value) in promised {
                let place = format!("{place}.{name}");
                let got = got.get(name).unwrap_or_else(|| panic!("{place} is missing"));
                assert_contains(got, value, &place);
            }
        }
        (Value::Array(got), Value::Array(promised)) if got.len() == promised.len() => {
            for (got, promised) in got.iter().zip(promised) {
                assert_contains(got, promised, place);
            }
        }
        _ => assert_eq!(got, promised, "{place}"),
    }
}

#[test]
fn status_of_a_member_has_the_classic_format() {
    assert_text("status.txt", &status_text(healthy()));
}

#[test]
fn a_link_without_an_address_shows_none() {
    let mut status = healthy();
    let mut link = status.links[0].clone();
    link.id = 1;
    link.up = false;
    link.address = [0, 0, 0, 0].into();
    status.links.push(link);
    let text = Machine::with_daemon(daemon(status)).run("status -l").done();
    assert!(text.contains("\nLink 1: no address, ") && !text.contains("0.0.0.0"), "{text}");
}

#[test]
fn status_keeps_the_trailing_spaces_of_the_original() {
    let text = status_text(healthy());
    for line in [
        "Quorum: 2  ",
        "Flags: ",
        "Ports Bound: 0  ",
        "Multicast addresses: 239.192.12.97 ",
        "Node addresses: 10.0.0.1 ",
    ] {
        assert!(text.lines().any(|printed| printed == line), "{line:?} is not in {text:?}");
    }
}

#[test]
fn status_without_quorum_says_that_activity_is_blocked() {
    let ran = Machine::with_daemon(daemon(alone())).run("status");
    assert!(ran.out.lines().any(|line| line == "Quorum: 2 Activity blocked"));
    assert!(ran.err.contains("no quorum: 1 of 3"), "{}", ran.err);
    assert!(ran.err.contains("not there: n2, n3"), "{}", ran.err);
}

#[test]
fn status_of_a_joining_node_has_the_classic_format() {
    assert_text("status-joining.txt", &status_text(joining()));
}

#[test]
fn classic_status_shows_the_membership_state() {
    for (state, text) in [
        (State::Starting, "Joining"),
        (State::Joining, "Joining"),
        (State::Member, "Cluster-Member"),
        (State::Leaving, "Leaving"),
        (State::Disallowed, "Disallowed"),
        (State::Left, "Not-in-Cluster"),
    ] {
        let line = format!("Membership state: {text}");
        let status = status_text(StatusReply { state, ..healthy() });
        assert!(status.lines().any(|printed| printed == line), "{line:?} is not in {status:?}");
    }
}

#[test]
fn trouble_goes_to_stderr_and_leaves_the_classic_status_as_it_is() {
    let ran = Machine::with_daemon(daemon(troubled())).run("status");
    assert_eq!(ran.code, Some(0));
    assert_text("status-troubled.txt", &ran.out);
    assert_text("status-troubled.err", &ran.err);
}

#[test]
fn the_long_status_extends_the_classic_one() {
    let long = |status| Machine::with_daemon(daemon(status)).run("status --long").done();
    assert_text("status-long.txt", &long(healthy()));
    assert_text("status-long-troubled.txt", &long(troubled()));
    assert!(long(healthy()).starts_with(&status_text(healthy())));
}

#[test]
fn the_status_as_json_has_all_that_was_promised() {
    let ran = Machine::with_daemon(daemon(healthy())).run("status --json");
    let promised = json!({
        "schema": 1, "cluster": "alpha", "cluster_id": 3169, "config_version": 4,
        "protocol_version": "1", "node_id": 1, "node_name": "n1",
        "incarnation": 1_763_821_000_123_u64, "state": "member",
        "view": { "epoch": 17, "coordinator": 1, "members": [1, 2, 3], "changes": 5,
                  "installed_at": "2026-11-22T15:04:05.123Z" },
        "quorum": { "quorate": true, "votes": 3, "expected_votes": 3, "needed": 2, "flags": [],
                    "lease_ms_left": 1240 },
        "encrypted": true,
        "links": [ { "id": 0, "address": "10.0.0.1", "port": 5405, "multicast": "239.192.12.97",
                     "up": true } ],
        "rejected_datagrams": { "unauthenticated": 0, "replayed": 0, "malformed": 0,
                                "foreign_cluster": 0 },
        "daemon": { "pid": 4711, "version": "0.1.0", "rss_bytes": 9_000_000, "stalls": 0 },
    });
    assert_contains(&ran.json(), &promised, "status");
    assert_text("status.json", &ran.done());
}

#[test]
fn absent_values_are_null_in_json() {
    let status = Machine::with_daemon(daemon(joining())).run("status --json").json();
    let promised = json!({ "state": "joining", "view": null, "quorum": { "lease_ms_left": null } });
    assert_contains(&status, &promised, "status");
}

#[test]
fn the_status_as_json_includes_all_problems() {
    let ran = Machine::with_daemon(daemon(troubled())).run("status --json");
    assert_text("status-troubled.json", &ran.done());
}

#[test]
fn nodes_has_the_classic_format() {
    let machine = Machine::with_daemon(daemon(healthy()));
    assert_text("nodes.txt", &machine.run("nodes").done());
    assert_text("nodes-a-f.txt", &machine.run("nodes -a -f").done());
    assert_eq!(machine.run("nodes -af").done(), machine.run("nodes -f -a").done());
}

/// Runs the tool with standard output on a terminal, and returns what it wrote there.
fn on_terminal(machine: &Machine, line: &str) -> String {
    let (mut master, slave) = terminal(80);
    let status = machine.command(line).stdout(slave).status().unwrap();
    assert_eq!(status.code(), Some(0));

    // A terminal delivers its output in pieces, and reports the end as an error.
    let mut bytes = Vec::new();
    let _end = master.read_to_end(&mut bytes);
    String::from_utf8(bytes).unwrap().replace('\r', "")
}

#[test]
fn a_wide_column_is_aligned_with_its_title_only_on_a_terminal() {
    let machine = Machine::with_daemon(|request| {
        if request != Request::Nodes {
            return no_device();
        }
        let mut reply = nodes();
        reply.nodes[0].joined_epoch = 1_795_359_845;
        reply.nodes.truncate(2);
        vec![Message::Reply(Reply::Nodes(reply))]
    });

    assert_eq!(
        machine.run("nodes").done(),
        "Node  Sts   Inc   Joined               Name\n   \
            1   M  1795359845   2026-11-22 15:04:05  n1\n   \
            2   X      0                        n2\n"
    );
    assert_eq!(
        on_terminal(&machine, "nodes"),
        "Node  Sts        Inc   Joined               Name\n   \
            1   M  1795359845   2026-11-22 15:04:05  n1\n   \
            2   X           0                        n2\n"
    );

    // With values of the usual width, both formats are the same.
    let machine = Machine::with_daemon(daemon(healthy()));
    assert_eq!(on_terminal(&machine, "nodes -a -f"), machine.run("nodes -a -f").done());
}

/// As in the original, one line shows the last fencing, and the next says that it does not cover
/// the latest failure.
#[test]
fn an_earlier_fencing_is_shown_although_the_node_has_failed_again() {
    let answer = daemon(healthy());
    let machine = Machine::with_daemon(move |request| match request {
        Request::Classic(ClassicRequest::FenceGet { node }) if node == id(3) => {
            let at = Duration::from_nanos(AT).as_secs();
            let agent = b"fence_apc".to_vec();
            vec![Message::Reply(Reply::Fence(FenceStatus { at, fenced: false, agent }))]
        }
        request => answer(request),
    });
    assert_eq!(
        machine.run("nodes -f -n n3").done(),
        "Node  Sts   Inc   Joined               Name\n   \
         3   X     17                        n3\n       \
         Last fenced:   2026-11-22 15:04:05 by fence_apc\n       \
         Node has not been fenced since it went down\n"
    );
}

#[test]
fn the_quorum_device_is_node_0() {
    let with_device_alive = |alive| {
        let answer = daemon(healthy());
        Machine::with_daemon(move |request| match request {
            Request::Classic(ClassicRequest::DeviceGet) => {
                let name = b"/dev/sdb1".to_vec();
                vec![Message::Reply(Reply::Device(DeviceStatus { name, alive, votes: 3 }))]
            }
            request => answer(request),
        })
    };
    let alive = with_device_alive(true);
    let dead = with_device_alive(false);

    let shown = alive.run("nodes -a -f").done();
    let second = shown.lines().nth(1).unwrap();
    assert_eq!(second, "   0   M      0                        /dev/sdb1");
    assert!(dead.run("nodes").done().contains("\n   0   X      0  "));
    assert!(alive.run("nodes -F id,name,type,addr").done().starts_with("0 /dev/sdb1 M  \n1 n1 "));
    assert!(!alive.run("nodes -n n1").done().contains("sdb1"));

    let json = dead.run("nodes --json").json();
    let device = json!({ "name": "/dev/sdb1", "alive": false, "votes": 3 });
    assert_eq!(json["quorum_device"], device);
    assert_eq!(json["nodes"].as_array().map(Vec::len), Some(5), "the device is not among them");
}

/// Init scripts wait for this line, and then rely on the device.
#[test]
fn status_shows_votes_of_the_quorum_device_only_while_it_is_alive() {
    let with_device_alive = |alive| {
        let answer = daemon(StatusReply { quorum_device_votes: Some(3), ..healthy() });
        let machine = Machine::with_daemon(move |request| match request {
            Request::Classic(ClassicRequest::DeviceGet) => {
                let name = b"/dev/sdb1".to_vec();
                vec![Message::Reply(Reply::Device(DeviceStatus { name, alive, votes: 3 }))]
            }
            request => answer(request),
        });
        machine.run("status").done()
    };
    assert!(with_device_alive(true).contains("\nQuorum device votes: 3\n"));
    assert!(!with_device_alive(false).contains("device"));
}

#[test]
fn status_ends_with_a_note_if_nodes_are_fenced_only_on_request() {
    let mut status = healthy();
    assert!(!Machine::with_daemon(daemon(status.clone())).run("status").done().contains("Fencing"));

    status.daemon.notes = vec![FENCES_ON_REQUEST.to_owned()];
    let text = Machine::with_daemon(daemon(status)).run("status").done();
    assert!(text.lines().last().unwrap_or_default().starts_with("Fencing: lost nodes"), "{text}");
}

#[test]
fn nodes_are_selected_by_name_or_id() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let by_name = machine.run("nodes -n n3").done();
    assert_eq!(
        by_name,
        "Node  Sts   Inc   Joined               Name\n   3   X     17                        n3\n"
    );
    assert_eq!(by_name, machine.run("nodes -n 3").done());
    assert_eq!(machine.run("nodes -n n3 -n n1 -F name").done(), "n1 \nn3 \n");

    assert_eq!(
        machine.run("nodes -n n9").failed(1),
        "cman_tool: There is no node n9 in the configuration of this cluster.\n\
         It has n1, n2, n3, n4, n5.\n"
    );
}

#[test]
fn nodes_prints_the_chosen_fields() {
    let machine = Machine::with_daemon(daemon(healthy()));
    assert_eq!(
        machine.run("nodes -F id,name,type,addr").done(),
        "1 n1 M 10.0.0.1,2001:db8::1 \n2 n2 X  \n3 n3 X 10.0.0.3 \n4 n4 M 10.0.0.4 \n\
         5 n5 X 10.0.0.5 \n"
    );
    assert_eq!(
        machine.run("nodes -F id,type,votes,name,exp,state").done(),
        "1 M 1 n1 3 Member \n2 X 1 n2 3 Dead \n3 X 1 n3 3 Dead \n4 M 1 n4 3 Member \n\
         5 X 1 n5 3 Leaving \n"
    );
    assert_eq!(machine.run("nodes -n n1 -F name").done(), "n1 \n");
}

#[test]
fn nodes_as_json_has_the_promised_fields() {
    let ran = Machine::with_daemon(daemon(healthy())).run("nodes --json");
    let nodes = ran.json();
    let promised = json!({
        "id": 1, "name": "n1", "state": "member", "votes": 1,
        "incarnation": 1_763_821_000_123_u64, "joined_at": "2026-11-22T15:04:05.123Z",
        "addresses": ["10.0.0.1", "2001:db8::1"],
    });
    assert_contains(&nodes["nodes"][0], &promised, "nodes[0]");
    let promised = json!({ "state": "never_seen", "incarnation": null, "joined_at": null });
    assert_contains(&nodes["nodes"][1], &promised, "nodes[1]");
    assert_text("nodes.json", &ran.done());
}

#[test]
fn version_prints_the_classic_version_and_that_of_the_configuration() {
    let machine = Machine::with_daemon(daemon(healthy()));
    assert_eq!(machine.run("version").done(), "6.2.0 config 4\n");
    let promised = json!({ "version": "6.2.0", "config_version": 4, "protocol_version": "1",
                           "daemon_version": "0.1.0" });
    assert_contains(&machine.run("version --json").json(), &promised, "version");
}

/// Returns a machine whose daemon sends `count` events, and then a message that is not an event.
fn with_broken_event_stream(count: usize) -> Machine {
    Machine::with_daemon(move |request| match request {
        Request::Subscribe => {
            let mut answer = reply(Reply::Done);
            answer.extend(events().into_iter().take(count));
            answer.push(Message::Reply(Reply::Done));
            answer
        }
        _ => Vec::new(),
    })
}

#[test]
fn reading_uses_the_admin_socket_if_the_public_one_is_full() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let lines = ["status", "nodes", "version", "services", "wait"];
    let before = lines.map(|line| machine.run(line).done());
    machine.fill_public_socket();
    assert_eq!(lines.map(|line| machine.run(line).done()), before);

    // Without the admin socket, the error of the public one is reported.
    fs::remove_file(machine.dir.path().join("admin.sock")).unwrap();
    let printed = machine.run("status").failed(1);
    assert_eq!(printed, "cman_tool: too many clients\nend some of them\n");
}

#[test]
fn services_are_groups_with_their_members() {
    let machine = Machine::with_daemon(daemon(healthy()));
    assert_text("services.txt", &machine.run("services").done());
    let promised = json!({ "groups": [
        { "name": "chat", "members": [{ "node": 1, "pid": 4711 }, { "node": 9, "pid": 7 }] },
        { "name": "locks\\xff", "members": [{ "node": 2, "pid": 812 }] },
    ] });
    assert_contains(&machine.run("services --json").json(), &promised, "services");
}

/// Runs a command that would never end, reads one line for each sample event, and kills it.
fn first_lines(line: &str) -> String {
    let machine = Machine::with_daemon(daemon(healthy()));
    let mut tool = machine.command(line).stdout(Stdio::piped()).spawn().unwrap();
    let count = events().len();
    let lines = BufReader::new(tool.stdout.take().unwrap()).lines().take(count);
    let text: String = lines.map(|line| line.unwrap() + "\n").collect();
    tool.kill().unwrap();
    tool.wait().unwrap();
    text
}

#[test]
fn events_are_printed_at_once() {
    assert_text("events.txt", &first_lines("events"));
    assert_text("events.json", &first_lines("events --json"));
}

#[test]
fn events_as_json_have_all_that_was_promised() {
    let text = first_lines("events --json");
    let events: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();

    let view = json!({
        "at": "2026-11-22T15:04:05.123456Z", "monotonic_ns": 42, "event": "view",
        "epoch": 18, "coordinator": 1, "members": [1, 2], "joined": [2], "left": [3],
        "transitional": [1],
        "reasons": [ { "node": 3, "reason": "silent",
                       "evidence": "no heartbeat for 2000 ms, detected by node 1" } ],
    });
    assert_contains(&events[0], &view, "view");
    assert_contains(&events[1], &json!({ "event": "quorum", "quorate": true }), "quorum");

    let names: Vec<&str> = events.iter().map(|event| event["event"].as_str().unwrap()).collect();
    let expected = [
        "view",
        "quorum",
        "link",
        "link",
        "node",
        "config",
        "config",
        "message_port",
        "message_port",
        "fencing",
        "shutdown",
    ];
    assert_eq!(names, expected);

    assert_contains(&events[2], &json!({ "link": 0, "node": null, "up": false }), "link");
    assert_contains(&events[3], &json!({ "link": 0, "node": 2, "up": false }), "path");
    let node = json!({ "node": 3, "state": "dead", "change": "left", "reason": "silent" });
    assert_contains(&events[4], &node, "node");
    assert_contains(&events[5], &json!({ "config_version": 5, "other": null }), "config");
    let other = json!({ "other": { "node": 4, "config_version": 4 } });
    assert_contains(&events[6], &other, "other config");
}

#[test]
fn watch_prints_once_for_simultaneous_events() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let shown = machine.run("nodes").done();
    let mut tool = machine.command("nodes --watch").stdout(Stdio::piped()).spawn().unwrap();
    let mut text = vec![0; shown.len()];
    tool.stdout.as_mut().unwrap().read_exact(&mut text).unwrap();
    assert_eq!(String::from_utf8(text).unwrap(), shown);

    // The events that the daemon sends at the start cause no further output.
    thread::sleep(Duration::from_millis(200));
    tool.kill().unwrap();
    let rest = tool.wait_with_output().unwrap().stdout;
    assert_eq!(String::from_utf8(rest).unwrap(), "");
}

#[test]
fn an_unexpected_message_ends_the_events_with_an_error() {
    let ran = with_broken_event_stream(1).run("events --json");
    assert_eq!(ran.code, Some(1));
    assert_eq!(ran.out.lines().count(), 2, "{}", ran.out);
    assert!(ran.out.lines().next_back().unwrap().starts_with(r#"{"error":"#), "{}", ran.out);
}

#[test]
fn a_closed_output_is_not_an_error() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let mut tool =
        machine.command("events").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(tool.stdout.take());
    let output = tool.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
}

/// Runs the tool, closes its output after the first line, and checks that it exits without an
/// error.
#[track_caller]
fn assert_exits_when_output_is_closed(line: &str) {
    let machine = Machine::with_daemon(daemon(healthy()));
    let mut tool =
        machine.command(line).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut shown = BufReader::new(tool.stdout.take().unwrap());
    assert!(shown.read_line(&mut String::new()).unwrap() > 0);

    // All initial events have arrived: only the closed pipe can end the tool now.
    thread::sleep(Duration::from_millis(300));
    drop(shown);

    for _ in 0..100 {
        if tool.try_wait().unwrap().is_some() {
            break;
        }
        thread::sleep(Duration::from_millis(50));
    }

    let stuck = tool.try_wait().unwrap().is_none();
    tool.kill().unwrap();
    let output = tool.wait_with_output().unwrap();
    assert!(!stuck, "{line}: it waits for an event although its output is closed");
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()), "{line}");
}

#[test]
fn a_closed_output_ends_the_tool_before_the_next_event() {
    for line in ["events", "events --json", "nodes --watch", "status --watch --json"] {
        assert_exits_when_output_is_closed(line);
    }
}

/// A daemon whose configured nodes are all members.
fn daemon_without_absent_nodes(
    status: StatusReply,
) -> impl Fn(Request) -> Vec<Message> + Send + Sync {
    let other = daemon(status.clone());
    move |request| match request {
        Request::ClusterState { .. } => {
            let mut nodes = nodes().nodes;
            nodes.retain(|node| node.state == NodeState::Member);
            state_reply(&cluster_state(status.clone(), nodes))
        }
        request => other(request),
    }
}

/// Monitoring programs know these words and exit codes.
#[test]
fn check_tells_good_warning_and_no_quorum_apart() {
    let check = |status: StatusReply| {
        let ran = Machine::with_daemon(daemon_without_absent_nodes(status)).run("check");
        (ran.code.unwrap(), ran.out)
    };

    let (code, line) = check(healthy());
    assert_eq!((code, line.starts_with("OK: alpha: quorum, 2 of 2 nodes")), (0, true), "{line}");

    let mut alarm = healthy();
    alarm.alarms.push("link 1 is down".into());
    let (code, line) = check(alarm);
    assert_eq!((code, line.contains("; link 1 is down")), (1, true), "{line}");

    let (code, line) = check(joining());
    assert_eq!((code, line.starts_with("CRITICAL: alpha: no quorum: ")), (2, true), "{line}");

    let ran = Machine::new().run("check");
    assert_eq!((ran.code, ran.out.starts_with("UNKNOWN: ")), (Some(3), true), "{}", ran.out);
}

#[test]
fn the_overview_has_nodes_problems_and_events() {
    let text = Machine::with_daemon(daemon(troubled())).run("overview").done();
    for part in ["alpha: ", "NODE", "n1", "member", "! ", "LAST EVENTS"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains('\x1b'), "colours are for terminals: {text}");

    let json =
        Machine::with_daemon(daemon_without_absent_nodes(healthy())).run("overview --json").json();
    assert_eq!((&json["health"], &json["may_fail"]), (&json!("ok"), &json!(1)));
}

#[test]
fn metrics_are_in_the_format_of_prometheus() {
    assert_text("metrics.txt", &Machine::with_daemon(daemon(troubled())).run("metrics").done());
    let none = Machine::new().run("metrics").done();
    assert!(none.ends_with("\ncman_up 0.0\n# EOF\n"), "{none}");
}

#[test]
fn metrics_answer_a_scrape() {
    let machine = Machine::new();
    fs::write(machine.dir.path().join("request"), "GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    let request = fs::File::open(machine.dir.path().join("request")).unwrap();
    let output = machine.command("metrics --http").stdin(request).output().unwrap();
    let response = String::from_utf8(output.stdout).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200 OK\r\nContent-Type: application/openmetrics"), "{head}");
    assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{head}");
}

#[test]
fn the_history_tells_who_recorded_an_event_and_whose_records_are_missing() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let past = machine.run("history");
    assert_text("history.txt", &past.out);
    assert_eq!(
        past.err,
        "The records of n2 (no member), n3 (no member), n5 (no answer) are missing.\n"
    );

    let json = machine.run("history --json --node n3").out;
    let events: Vec<Value> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let names: Vec<&str> = events.iter().map(|event| event["event"].as_str().unwrap()).collect();
    assert_eq!(names, ["view", "node", "fencing"]);
    assert_contains(&events[0], &json!({ "epoch": 18, "recorded_by": [1, 4] }), "view");

    assert_text("why.txt", &machine.run("why n3").done());
}

/// The hooks run in the order of their names, with the environment variables of the original. A
/// slow one is killed. Backup copies and files that are not executable are skipped.
#[test]
fn notify_runs_the_hooks_of_a_directory_at_each_event() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let directory = machine.dir.path().join("notify.d");
    fs::create_dir(&directory).unwrap();
    let log = machine.dir.path().join("log");
    let write = |name: &str, mode: u32, script: &str| {
        let path = directory.join(name);
        let text = format!("#!/bin/sh\n{script} >> {}\n", log.display());
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    };
    write("20-second", 0o755, "grep -o '\"event\":\"[a-z]*\"'");
    write("10-first.sh", 0o755, "echo $CMAN_NOTIFICATION $CMAN_NOTIFICATION_QUORUM");
    write("30-old~", 0o755, "echo copy");
    write("40-slow", 0o755, "sleep 60");
    write("50-data", 0o644, "echo data");

    // Run until the slow hook has been killed twice, which means that two events were handled.
    let errors = machine.dir.path().join("errors");
    let mut notify = machine
        .command(&format!("notify -t 1 {}", directory.display()))
        .stderr(fs::File::create(&errors).unwrap())
        .spawn()
        .unwrap();
    let end = Instant::now() + Duration::from_secs(60);
    let slow = "40-slow: was killed because it took longer than 1 s";
    while fs::read_to_string(&errors).unwrap().matches(slow).count() < 2 {
        assert!(Instant::now() < end, "{}", fs::read_to_string(&errors).unwrap());
        thread::sleep(Duration::from_millis(20));
    }
    notify.kill().unwrap();
    notify.wait().unwrap();

    let written = fs::read_to_string(&log).unwrap();
    assert!(written.starts_with("CMAN_REASON_STATECHANGE 1\n\"event\":\"view\"\n"), "{written}");
    assert!(written.contains("CMAN_REASON_STATECHANGE 1\n\"event\":\"quorum\"\n"), "{written}");
    assert!(!written.contains("copy") && !written.contains("data"), "{written}");
}
