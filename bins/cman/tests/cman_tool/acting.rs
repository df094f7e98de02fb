//! Verbs that change something, and waiting.

use crate::{
    replies::{alone, daemon, healthy, id, joining, nodes},
    support::{Machine, Process, Ran, RequestLog, file, refusal, reply, stderr_on_terminal},
};
use cman_client::ipc::{
    ClassicRequest, ErrorCode, Event, EventMessage, Message, NodeStatus, NodesReply, Reply,
    Request, StatusReply, event::ConfigEvent, nodes::NodeState, status::State,
};
use cman_client::{Connection, Socket};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::Stdio,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

#[test]
fn nodes_are_killed_by_name_or_id() {
    let requests = RequestLog::default();
    let request_log = requests.clone();
    let answer = daemon(healthy());
    let machine = Machine::with_daemon(move |request| {
        request_log.note(&request);
        answer(request)
    });
    assert_eq!(machine.run("kill -n n2 -n 3").done(), "");
    let kills = [Request::Kill { node: id(2) }, Request::Kill { node: id(3) }];
    assert_eq!(requests.all(), [&[Request::Nodes, Request::Status][..], &kills].concat());
    let ran = machine.run("kill -n n1 -n n4");
    assert!(ran.err.contains("loses quorum: it has 1 of the 2 votes"), "{}", ran.err);
}

#[test]
fn no_node_is_killed_if_one_is_unknown() {
    let requests = RequestLog::default();
    let request_log = requests.clone();
    let answer = daemon(healthy());
    let machine = Machine::with_daemon(move |request| {
        request_log.note(&request);
        answer(request)
    });
    let printed = machine.run("kill -n n2 -n n7").failed(1);
    assert!(printed.contains("There is no node n7"), "{printed}");
    assert_eq!(requests.all(), [Request::Nodes]);
}

#[test]
fn votes_are_those_of_this_node_or_of_another() {
    let requests = RequestLog::default();
    let request_log = requests.clone();
    let answer = daemon(healthy());
    let machine = Machine::with_daemon(move |request| {
        request_log.note(&request);
        match request {
            Request::Classic(_) => reply(Reply::Done),
            request => answer(request),
        }
    });
    assert_eq!(machine.run("votes -v 2").done(), "");
    let two = machine.run("votes -v 2 -n n1 -n n2").failed(1);
    assert!(two.contains("one node at a time"), "{two}");
    assert_eq!(machine.run("-v 3 -n n2 votes").done(), "");
    assert_eq!(machine.run("-e 4 expected").done(), "");
    let reply_json = machine.run("expected --expected 5 --json").json();
    assert_eq!(reply_json["text"], "The cluster expects 5 votes.");
    let votes = |node, votes| Request::Classic(ClassicRequest::SetVotes { node, votes });
    let expected_votes = |votes| Request::Classic(ClassicRequest::SetExpectedVotes { votes });
    let expected = [
        Request::Status,
        votes(None, 2),
        Request::Status,
        Request::Nodes,
        votes(Some(id(2)), 3),
        Request::Status,
        expected_votes(4),
        Request::Status,
        Request::Status,
        expected_votes(5),
        Request::Status,
    ];
    assert_eq!(requests.all(), expected);
}

#[test]
fn expected_votes_that_bring_no_quorum_say_why() {
    let mut status = alone();
    status.quorum.why = "waiting for all nodes to be seen once (wait_for_all)".into();
    let answer = daemon(status);
    let machine = Machine::with_daemon(move |request| match request {
        Request::Classic(_) => reply(Reply::Done),
        request => answer(request),
    });
    let ran = machine.run("expected -e 1");
    assert_eq!((ran.code, ran.out.as_str()), (Some(0), ""));
    let expected = "cman_tool: This node still has no quorum: waiting for all nodes to be \
                    seen once (wait_for_all).\n";
    assert_eq!(ran.err, expected);
}

#[test]
fn a_refusal_is_passed_on_with_its_advice() {
    let answer = daemon(healthy());
    let machine = Machine::with_daemon(move |request| match request {
        Request::Kill { .. } => refusal(ErrorCode::Refused, "n2 is no member.", "See the nodes."),
        request => answer(request),
    });
    assert_eq!(
        machine.run("kill -n n2").failed(1),
        "cman_tool: n2 is no member.\nSee the nodes.\n"
    );
    let ran = machine.run("kill -n n2 --json");
    assert_eq!(ran.code, Some(1));
    assert_eq!(ran.out, "{\"error\":\"n2 is no member.\",\"advice\":\"See the nodes.\"}\n");
}

#[test]
fn leaving_passes_on_how() {
    for (line, remove, force) in [
        ("leave", false, false),
        ("leave remove", true, false),
        ("leave force", false, true),
        ("leave remove force", true, true),
        ("-t 5 leave remove", true, false),
    ] {
        let requests = RequestLog::default();
        let request_log = requests.clone();
        let machine = Machine::with_daemon(move |request| {
            request_log.note(&request);
            reply(Reply::Done)
        });
        assert_eq!(machine.run(line).done(), "", "{line}");
        assert_eq!(requests.all(), [shutdown(force, remove)], "{line}");
    }
}

/// The request that `leave` sends.
fn shutdown(anyway: bool, remove: bool) -> Request {
    Request::Classic(ClassicRequest::Shutdown { anyway, remove })
}

#[test]
fn objection_is_printed_and_the_request_not_repeated() {
    for line in ["leave", "leave -w", "leave -w -t 5"] {
        let requests = RequestLog::default();
        let request_log = requests.clone();
        let machine = Machine::with_daemon(move |request| {
            request_log.note(&request);
            refusal(ErrorCode::Busy, "this node stays in the cluster: clvmd objects", "End it.")
        });
        let printed = machine.run(line).failed(1);
        assert_eq!(
            printed, "cman_tool: this node stays in the cluster: clvmd objects\nEnd it.\n",
            "{line}"
        );
        assert_eq!(requests.all(), [shutdown(false, false)], "{line}");
    }
}

#[test]
fn leave_fails_at_once_during_another_shutdown() {
    let machine = Machine::with_daemon(|_| refusal(ErrorCode::Already, "It is asked.", "Wait."));
    assert_eq!(machine.run("leave").failed(1), "cman_tool: It is asked.\nWait.\n");
}

#[test]
fn leave_with_w_repeats_the_request_until_its_time_limit() {
    let requests = RequestLog::default();
    let request_log = requests.clone();
    let machine = Machine::with_daemon(move |request| {
        request_log.note(&request);
        refusal(ErrorCode::Already, "It is asked.", "Wait.")
    });
    let printed = machine.run("leave -w -t 1").failed(2);
    assert_eq!(printed, "cman_tool: It is asked.\nWait.\n");
    assert!(requests.count(&shutdown(false, false)) > 2);
}

#[test]
fn programs_have_their_time_and_the_user_has_his() {
    let machine = Machine::with_daemon(|_| {
        thread::sleep(Duration::from_secs(3));
        reply(Reply::Done)
    });
    let printed = machine.run("leave -t 1").failed(2);
    assert!(printed.contains("Timed out waiting for this node to leave"), "{printed}");
    let ran = machine.run("leave --json").done();
    assert_eq!(ran, "{\"done\":true,\"text\":\"The daemon has left the cluster.\"}\n");
}

/// LK-17
#[test]
fn a_node_that_waits_for_the_others_is_not_reported_as_stuck() {
    let machine = Machine::with_daemon(|_| {
        thread::sleep(Duration::from_secs(3));
        reply(Reply::Done)
    });
    let daemon = Connection::open(machine.dir.path(), Socket::Admin, "test").unwrap();
    fs::write(file(&machine, "waiting"), daemon.daemon().pid.to_string()).unwrap();

    let printed = machine.run("leave -t 1").failed(2);
    assert!(printed.contains("still waiting for the other nodes"), "{printed}");
    assert!(!printed.contains("Timed out"), "{printed}");
}

#[test]
fn a_version_to_read_is_passed_on() {
    for (line, version) in
        [("version -r 7", 7), ("version -r", 0), ("version --reload 7", 7), ("version -r 0", 0)]
    {
        let requests = RequestLog::default();
        let request_log = requests.clone();
        let answer = daemon(healthy());
        let machine = Machine::with_daemon(move |request| {
            request_log.note(&request);
            answer(request)
        });
        assert_eq!(machine.run(line).done(), "", "{line}");
        let wanted = Request::Classic(ClassicRequest::SetConfigVersion { version });
        assert_eq!(requests.all()[0], wanted, "{line}");
    }
    let machine =
        Machine::with_daemon(|_| refusal(ErrorCode::Invalid, "cluster.conf:3:2: no.", "Mend it."));
    assert_eq!(
        machine.run("version -r 7").failed(1),
        "cman_tool: cluster.conf:3:2: no.\nMend it.\n"
    );
    assert!(machine.run("version -r seven").failed(1).contains("seven"));
}

#[test]
fn a_reload_names_changes_that_need_a_restart() {
    let text = "version 5 of cluster.conf is in force, except for changes that need a restart: \
                node 4 (n4) is new";
    let answer = daemon(StatusReply { alarms: vec![text.into()], ..healthy() });
    let machine = Machine::with_daemon(move |request| {
        if request != Request::PastEvents {
            return answer(request);
        }
        let event = |config_version, text: &str| {
            let (other, text) = (None, text.to_owned());
            let event = Event::Config(ConfigEvent { config_version, other, text });
            Message::Event(EventMessage { at: 1, monotonic_ns: 1, event })
        };
        vec![event(4, "older"), event(5, text), Message::Reply(Reply::Done)]
    });
    let ran = machine.run("version -r");
    assert_eq!((ran.code, ran.out.as_str()), (Some(0), ""));
    assert_eq!(ran.err, format!("cman_tool: warning: {text}\n"));
}

#[test]
fn parts_to_debug_are_passed_on() {
    let requests = RequestLog::default();
    let request_log = requests.clone();
    let machine = Machine::with_daemon(move |request| {
        request_log.note(&request);
        reply(Reply::Done)
    });
    assert_eq!(machine.run("debug -d 12").done(), "");
    assert_eq!(requests.all(), [Request::Classic(ClassicRequest::SetDebug { mask: 12 })]);
    let ran = machine.run("debug -d 0 --json").json();
    assert_eq!(ran["text"], "The daemon is back to the logging that it was started with.");
    assert_eq!(machine.run("debug").done(), "", "as in 2009: the end of it");
    assert!(machine.run("debug -d all").failed(1).contains("all"));
}

#[test]
fn a_daemon_that_does_not_end_is_a_timeout() {
    let machine = Machine::with_daemon(|_| reply(Reply::Done));
    let printed = machine.run("leave -w -t 1").failed(2);
    assert!(printed.contains("Timed out waiting for the daemon to stop"), "{printed}");
}

#[test]
fn all_missing_nodes_are_shown_on_a_narrow_terminal() {
    let names = || (1..=12).map(|number| format!("node{number}.cluster.example.com"));
    let status = alone();
    let machine = Machine::with_daemon(move |request| match request {
        Request::Nodes => {
            let node = |(name, number)| NodeStatus {
                id: id(number),
                name,
                state: NodeState::Dead,
                ..nodes().nodes[0].clone()
            };
            let nodes = names().zip(1..).map(node).collect();
            reply(Reply::Nodes(NodesReply { nodes }))
        }
        other => daemon(status.clone())(other),
    });
    let shown = stderr_on_terminal(&machine, "wait -q -t 1", 80);
    // The error at the end is complete anyway. The terminal breaks the lines before.
    let (shown, _error) = shown.split_once("cman_tool: ").unwrap();
    let shown: String = shown.chars().filter(|c| !c.is_whitespace()).collect();
    for name in names().skip(1) {
        assert!(shown.contains(&name), "{name} is missing in {shown}");
    }
}

#[test]
fn wait_succeeds_at_once_if_the_goal_is_reached() {
    let machine = Machine::with_daemon(daemon(healthy()));
    assert_eq!(machine.run("wait").done(), "");
    assert_eq!(machine.run("wait -q -t 1").done(), "");
    let ran = machine.run("wait -q --json");
    assert_eq!(ran.done(), "{\"done\":true,\"text\":\"This node is a member and quorate.\"}\n");
}

#[test]
fn wait_that_times_out_ends_with_2_and_names_missing_nodes() {
    let machine = Machine::with_daemon(daemon(alone()));
    assert_eq!(machine.run("wait -t 1").done(), "");
    let began = Instant::now();
    let printed = machine.run("wait -q -t 1").failed(2);
    assert!(began.elapsed() >= Duration::from_secs(1));
    assert!(
        printed.starts_with(
            "cman_tool: Timed out. Waiting for quorum: 1 of 3 votes is here, 2 are needed; not \
             there: n2, n3, n5.\n"
        ),
        "{printed}"
    );
    // The view of node 2, which is not a member itself.
    let two = StatusReply { node: id(2), ..joining() };
    let ran = Machine::with_daemon(daemon(two)).run("wait -t 1 --json");
    assert_eq!(ran.code, Some(2));
    assert_eq!(
        ran.json()["error"],
        "Timed out. Waiting for membership, joining now; not there: n3, n5."
    );
}

/// Two-node mode with `wait_for_all`: quorum needs both nodes once.
#[test]
fn wait_explains_why_sufficient_votes_do_not_count() {
    let mut status = alone();
    status.quorum.needed = 1;
    status.quorum.why = "waiting for all nodes to be seen once (wait_for_all)".into();
    let printed = Machine::with_daemon(daemon(status.clone())).run("wait -q -t 1").failed(2);
    let expected = "cman_tool: Timed out. Waiting for quorum: waiting for all nodes to be seen \
                    once (wait_for_all); not there: n2, n3, n5.\n";
    assert!(printed.starts_with(expected), "{printed}");
    status.quorum.why.clear();
    let printed = Machine::with_daemon(daemon(status)).run("wait -q -t 1").failed(2);
    assert!(
        printed.contains("Waiting for quorum: votes here: 1, needed: 1; not there"),
        "{printed}"
    );
}

/// Another `leave` was first, and the daemon is about to end.
#[test]
fn leaving_while_the_daemon_ends_is_done_when_it_has_ended() {
    let machine = Machine::new();
    let mut process = Process::start(&machine);
    drop(std::os::unix::net::UnixListener::bind(file(&machine, "admin.sock")).unwrap());
    let tool = machine.command("leave --json").stdout(Stdio::piped()).spawn().unwrap();
    // Nothing answers on the socket, so the tool sleeps only when it waits for the end.
    let stat = format!("/proc/{}/stat", tool.id());
    let is_starting = |stat: String| stat.contains(") R ") || stat.contains(") D ");
    while fs::read_to_string(&stat).is_ok_and(is_starting) {
        thread::sleep(Duration::from_millis(10));
    }
    process.end();
    let ran = Ran::new(tool.wait_with_output().unwrap(), machine.dir.path());
    let printed = "{\"done\":true,\"text\":\"The daemon was already leaving the cluster, and has \
                   now stopped.\"}\n";
    assert_eq!(ran.done(), printed);
}

#[test]
fn waiting_ends_when_it_comes_true() {
    let requests = AtomicUsize::new(0);
    let (before, after) = (daemon(joining()), daemon(healthy()));
    let machine = Machine::with_daemon(move |request| {
        if request == Request::Status {
            requests.fetch_add(1, Ordering::Relaxed);
        }
        if requests.load(Ordering::Relaxed) < 4 { before(request) } else { after(request) }
    });
    assert_eq!(machine.run("wait -q -t 20").done(), "");
}

#[test]
fn wait_fails_at_once_if_the_goal_is_impossible() {
    for (state, sentence) in [
        (State::Disallowed, "The other nodes do not admit this one"),
        (State::Leaving, "The daemon is leaving the cluster."),
        (State::Left, "The daemon is leaving the cluster."),
    ] {
        let machine = Machine::with_daemon(daemon(StatusReply { state, ..healthy() }));
        let printed = machine.run("wait -t 20").failed(1);
        assert!(printed.starts_with(&format!("cman_tool: {sentence}")), "{printed}");
    }
}

#[test]
fn a_daemon_that_dies_while_it_is_waited_for_is_a_failure() {
    let requests = AtomicUsize::new(0);
    let answer = daemon(joining());
    let machine = Machine::with_daemon(move |request| {
        if requests.fetch_add(1, Ordering::Relaxed) < 3 { answer(request) } else { Vec::new() }
    });
    let printed = machine.run("wait -t 20").failed(1);
    assert_eq!(printed, "cman_tool: The cluster daemon has stopped.\nThe reason: Told to leave.\n");
}

#[test]
fn a_stuck_daemon_does_not_stretch_the_waiting() {
    let machine = Machine::with_daemon(|_| {
        thread::sleep(Duration::from_secs(30));
        Vec::<Message>::new()
    });
    let began = Instant::now();
    let printed = machine.run("wait -t 1").failed(2);
    assert!(printed.contains("gave no answer"), "{printed}");
    assert!(began.elapsed() < Duration::from_secs(8));
}

#[test]
fn a_sleeping_daemon_does_not_stretch_the_waiting_either() {
    let machine = Machine::new();
    let socket = file(&machine, "cman.sock");
    let _nobody_accepts = std::os::unix::net::UnixListener::bind(socket).unwrap();
    let began = Instant::now();
    let printed = machine.run("wait -q -t 1").failed(2);
    assert!(printed.contains("gave no answer"), "{printed}");
    assert!(began.elapsed() < Duration::from_secs(8));
}

#[test]
fn a_key_is_made_once() {
    let machine = Machine::new();
    let ran = machine.run("keygen --keyfile k");
    assert_eq!((ran.code, ran.out.as_str()), (Some(0), ""));
    assert_eq!(
        ran.err,
        "Wrote a new cluster key to k. `cman_tool invite NODE` copies it to other nodes.\n"
    );
    let path = file(&machine, "k");
    let key = fs::read_to_string(&path).unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!((key.len(), key.starts_with("cman-key-1 ")), (11 + 64 + 1, true));

    let printed = machine.run("keygen -k k").failed(1);
    assert!(
        printed.starts_with("cman_tool: k exists; a cluster key is never overwritten."),
        "{printed}"
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), key);
}
