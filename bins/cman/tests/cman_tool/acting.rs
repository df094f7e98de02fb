//! Tests the commands of `cman_tool` that change something, and `cman_tool wait`.
//!
//! Most tests run the tool against a fake daemon, which passes each request to a closure.
//! `daemon(status)` is such a closure with sample answers, in which n1 and n4 are members, and n2,
//! n3 and n5 are not. The exit status 1 means a failure, and 2 a timeout.

use crate::{
    replies::{alone, daemon, healthy, id, joining, nodes},
    support::{Machine, Process, Ran, file, refusal, reply, stderr_on_terminal},
};
use cman_client::fake_daemon;
use cman_client::ipc::{
    ClassicRequest, ErrorCode, Message, NodeStatus, NodesReply, Reply, Request, StatusReply,
    nodes::NodeState,
    problems::{Problem, ProblemCode},
    status::State,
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

/// The request that `leave` sends without `force` and `remove`.
const PLAIN_SHUTDOWN: Request =
    Request::Classic(ClassicRequest::Shutdown { anyway: false, remove: false });

#[test]
fn nodes_are_killed_by_name_or_id() {
    let (machine, requests) = Machine::with_logging_daemon(daemon(healthy()));

    assert_eq!(machine.run("kill -n n2 -n 3").done(), "");
    let kills = [Request::Kill { node: id(2) }, Request::Kill { node: id(3) }];
    assert_eq!(requests.all(), [&[Request::Nodes, Request::Status][..], &kills].concat());

    let ran = machine.run("kill -n n1 -n n4");
    assert!(ran.err.contains("loses quorum: it has 1 of the 2 votes"), "{}", ran.err);
}

#[test]
fn no_node_is_killed_if_one_is_unknown() {
    let (machine, requests) = Machine::with_logging_daemon(daemon(healthy()));

    let printed = machine.run("kill -n n2 -n n7").failed(1);
    assert!(printed.contains("There is no node n7"), "{printed}");
    assert_eq!(requests.all(), [Request::Nodes]);
}

#[test]
fn votes_and_expected_votes_are_sent_to_the_daemon() {
    let answer = daemon(healthy());
    let (machine, requests) = Machine::with_logging_daemon(move |request| match request {
        Request::Classic(_) => reply(Reply::Done),
        request => answer(request),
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
fn leave_sends_its_options_to_the_daemon() {
    for (line, remove, force) in [
        ("leave", false, false),
        ("leave remove", true, false),
        ("leave force", false, true),
        ("leave remove force", true, true),
        ("-t 5 leave remove", true, false),
    ] {
        let (machine, requests) = Machine::with_logging_daemon(|_| reply(Reply::Done));

        assert_eq!(machine.run(line).done(), "", "{line}");
        let shutdown = Request::Classic(ClassicRequest::Shutdown { anyway: force, remove });
        assert_eq!(requests.all(), [shutdown], "{line}");
    }
}

#[test]
fn objection_is_printed_and_the_request_not_repeated() {
    for line in ["leave", "leave -w", "leave -w -t 5"] {
        let (machine, requests) = Machine::with_logging_daemon(|_| {
            refusal(ErrorCode::Busy, "this node stays in the cluster: clvmd objects", "End it.")
        });
        let printed = machine.run(line).failed(1);
        assert_eq!(
            printed, "cman_tool: this node stays in the cluster: clvmd objects\nEnd it.\n",
            "{line}"
        );
        assert_eq!(requests.all(), [PLAIN_SHUTDOWN], "{line}");
    }
}

#[test]
fn leave_fails_at_once_during_another_shutdown() {
    let machine = Machine::with_daemon(|_| refusal(ErrorCode::Already, "It is asked.", "Wait."));
    assert_eq!(machine.run("leave").failed(1), "cman_tool: It is asked.\nWait.\n");
}

#[test]
fn leave_with_w_repeats_the_request_until_its_time_limit() {
    let (machine, requests) =
        Machine::with_logging_daemon(|_| refusal(ErrorCode::Already, "It is asked.", "Wait."));
    let printed = machine.run("leave -w -t 1").failed(2);
    assert_eq!(printed, "cman_tool: It is asked.\nWait.\n");
    assert!(requests.count(&PLAIN_SHUTDOWN) > 2);
}

#[test]
fn leave_waits_for_a_slow_daemon_unless_it_has_a_time_limit() {
    let machine = Machine::with_daemon(|_| {
        thread::sleep(Duration::from_secs(3));
        reply(Reply::Done)
    });
    let printed = machine.run("leave -t 1").failed(2);
    assert!(printed.contains("Timed out waiting for this node to leave"), "{printed}");

    let ran = machine.run("leave --json").done();
    assert_eq!(ran, "{\"done\":true,\"text\":\"The daemon has left the cluster.\"}\n");
}

/// If its departure would end the quorum, a daemon first lets the other nodes stop their work
/// (LK-17). It shows this by writing its process id into the file `waiting`.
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
fn reload_sends_the_requested_version_to_the_daemon() {
    for (line, version) in
        [("version -r 7", 7), ("version -r", 0), ("version --reload 7", 7), ("version -r 0", 0)]
    {
        let (machine, requests) = Machine::with_logging_daemon(daemon(healthy()));

        assert_eq!(machine.run(line).done(), "", "{line}");
        let wanted = Request::Classic(ClassicRequest::SetConfigVersion { version });
        assert_eq!(requests.all()[0], wanted, "{line}");
    }
}

#[test]
fn a_refused_or_invalid_reload_is_reported() {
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
    let answer = daemon(healthy());
    let machine = Machine::with_daemon(move |request| {
        if !matches!(request, Request::ClusterState { .. }) {
            return answer(request);
        }
        let needs_restart =
            |node, text| Problem::new(ProblemCode::ConfigNeedsRestart, text).on(id(node));
        let problems = vec![needs_restart(4, "on another node"), needs_restart(1, text)];
        let mut state = fake_daemon::cluster_state(healthy(), Vec::new());
        state.diagnosis.problems = problems;
        fake_daemon::state_reply(&state)
    });

    let ran = machine.run("version -r");
    assert_eq!((ran.code, ran.out.as_str()), (Some(0), ""));
    assert_eq!(ran.err, format!("cman_tool: warning: {text}\n"));
}

#[test]
fn debug_sends_its_mask_to_the_daemon() {
    let (machine, requests) = Machine::with_logging_daemon(|_| reply(Reply::Done));
    assert_eq!(machine.run("debug -d 12").done(), "");
    assert_eq!(requests.all(), [Request::Classic(ClassicRequest::SetDebug { mask: 12 })]);

    let ran = machine.run("debug -d 0 --json").json();
    assert_eq!(ran["text"], "The daemon is back to the logging that it was started with.");
    assert_eq!(machine.run("debug").done(), "", "without a mask it ends debugging, as in 2009");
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

    // The final error names all nodes anyway, so look only at the progress display before it. That
    // is wrapped, so ignore whitespace. The first node is this one.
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

    // Node 2 is still joining, and does not list itself as missing.
    let two = StatusReply { node: id(2), ..joining() };
    let ran = Machine::with_daemon(daemon(two)).run("wait -t 1 --json");
    assert_eq!(ran.code, Some(2));
    assert_eq!(
        ran.json()["error"],
        "Timed out. Waiting for membership, joining now; not there: n3, n5."
    );
}

/// With `wait_for_all`, enough votes give no quorum until all nodes have been seen once.
#[test]
fn wait_explains_why_sufficient_votes_do_not_count() {
    let mut status = alone();
    status.quorum.needed = 1;
    status.quorum.why = "waiting for all nodes to be seen once (wait_for_all)".into();
    let printed = Machine::with_daemon(daemon(status.clone())).run("wait -q -t 1").failed(2);
    let expected = "cman_tool: Timed out. Waiting for quorum: waiting for all nodes to be seen \
                    once (wait_for_all); not there: n2, n3, n5.\n";
    assert!(printed.starts_with(expected), "{printed}");

    // Without a reason from the daemon, the votes are shown.
    status.quorum.why.clear();
    let printed = Machine::with_daemon(daemon(status)).run("wait -q -t 1").failed(2);
    assert!(
        printed.contains("Waiting for quorum: votes here: 1, needed: 1; not there"),
        "{printed}"
    );
}

/// Another `leave` came first, so the daemon no longer listens, but has not exited yet.
#[test]
fn a_second_leave_succeeds_when_the_daemon_has_exited() {
    let machine = Machine::new();
    let mut process = Process::start(&machine);
    drop(std::os::unix::net::UnixListener::bind(file(&machine, "admin.sock")).unwrap());
    let tool = machine.command("leave --json").stdout(Stdio::piped()).spawn().unwrap();

    // Wait until the tool is no longer running (R) or reading the disk (D). The socket refuses it
    // at once, so it can only be sleeping because it waits for the daemon to exit.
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
fn wait_succeeds_when_the_goal_is_reached_later() {
    let requests = AtomicUsize::new(0);
    let before = daemon(joining());
    let after = daemon(healthy());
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
        // An empty answer makes the fake daemon close the connection.
        if requests.fetch_add(1, Ordering::Relaxed) < 3 { answer(request) } else { Vec::new() }
    });
    let printed = machine.run("wait -t 20").failed(1);
    assert_eq!(printed, "cman_tool: The cluster daemon has stopped.\nThe reason: Told to leave.\n");
}

#[test]
fn wait_keeps_its_time_limit_if_the_daemon_does_not_answer() {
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
fn wait_keeps_its_time_limit_if_the_daemon_accepts_no_connection() {
    let machine = Machine::new();
    let socket = file(&machine, "cman.sock");
    let _nobody_accepts = std::os::unix::net::UnixListener::bind(socket).unwrap();
    let began = Instant::now();
    let printed = machine.run("wait -q -t 1").failed(2);
    assert!(printed.contains("gave no answer"), "{printed}");
    assert!(began.elapsed() < Duration::from_secs(8));
}

#[test]
fn keygen_creates_a_private_key_file_and_never_overwrites_it() {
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
    let prefix = "cman-key-1 ";
    let hex_digits = 64;
    assert!(key.starts_with(prefix));
    assert_eq!(key.len(), prefix.len() + hex_digits + "\n".len());

    let printed = machine.run("keygen -k k").failed(1);
    assert!(
        printed.starts_with("cman_tool: k exists; a cluster key is never overwritten."),
        "{printed}"
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), key);
}
