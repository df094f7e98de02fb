//! Tests the commands of `cman` that need a daemon, against a fake one.
//!
//! `machine.cman(..)` runs `cman`. `machine.run(..)` runs `cman_tool`, which offers many of the
//! same commands with the syntax of the original cman, and is called the *classic* tool.

use crate::{
    replies::{daemon, healthy, troubled},
    support::{Machine, RequestLog, assert_text, file, terminal},
    three_nodes,
};
use cman_client::ipc::{ClassicRequest, Request};
use cman_invitation::Invitation;
use rustix::termios::{LocalModes, tcgetattr};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpListener},
    os::unix::fs::PermissionsExt,
    process::Stdio,
    thread,
    time::{Duration, Instant},
};

/// Returns a machine whose fake daemon is a healthy member with a loopback address, and a log of
/// the requests that would expel a node, leave the cluster or change the expected votes.
fn member() -> (Machine, RequestLog) {
    let mut machine = Machine::new().configured();
    let mut status = healthy();
    status.daemon.config_file = file(&machine, "cluster.conf").to_str().unwrap().to_owned();
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
    status.links[0].address = free.ip();
    status.links[0].port = free.port();

    let requests = RequestLog::default();
    let log = requests.clone();
    machine.start_daemon(move |request| {
        let is_change = matches!(
            request,
            Request::Kill { .. }
                | Request::Leave { .. }
                | Request::Classic(ClassicRequest::SetExpectedVotes { .. })
        );
        if is_change {
            log.record(&request);
        }
        daemon(status.clone())(request)
    });
    (machine, requests)
}

fn wait_until(condition: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < end);
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn links_have_names_where_cman_tool_has_ids() {
    let machine = Machine::with_daemon(daemon(troubled()));
    let classic = machine.run("links").out;
    assert!(classic.contains("Node "), "{classic}");
    assert_eq!(machine.cman("links").out, classic.replace("Node ", "Node n"));
    assert_eq!(machine.cman("links --json").out, machine.run("links --json").out);
}

/// Removes the two intended differences between the programs: the name of the program in advice,
/// and the sentence about nodes whose logs are missing.
fn in_new_wording(text: &str) -> String {
    let classic = "The records of n2 (no member), n3 (no member), n5 (no answer) are missing";
    let new = "n2 is absent, n3 is absent, n5 does not answer, so their own logs are not included";
    text.replace("cman_tool", "cman").replace(classic, new)
}

#[test]
fn cman_and_cman_tool_print_the_same() {
    let machine = Machine::with_daemon(daemon(troubled()));
    for (new, classic) in [
        ("status", "overview"),
        ("check", "check"),
        ("why n2", "why n2"),
        ("log --node n1", "history -n n1"),
        ("services", "services"),
        ("node show", "status -l"),
    ] {
        for json in ["", " --json"] {
            let new = new.to_owned() + json;
            let ran = machine.cman(&new);
            let expected = machine.run(&format!("{classic}{json}"));

            assert!(!ran.out.is_empty(), "{new}: {}", ran.err);
            assert_eq!(ran.code, expected.code, "{new}");
            assert_eq!(in_new_wording(&ran.out), in_new_wording(&expected.out), "{new}");
        }
    }
}

#[test]
fn the_list_of_nodes_says_which_only_vote() {
    let (machine, _) = member();
    machine.write("cluster.conf", &three_nodes().replace("\"3\"", "\"3\" votes_only=\"1\""));
    assert_text("cman-nodes.txt", &machine.cman("node list").done());
    let nodes = &machine.cman("node list --json").json()["nodes"];
    assert_eq!((&nodes[0]["votes_only"], &nodes[2]["votes_only"]), (&false.into(), &true.into()));
}

#[test]
fn every_metric_has_a_type_and_a_help_under_its_full_name() {
    let text = Machine::with_daemon(daemon(troubled())).cman("metrics").done();
    assert!(text.contains("# TYPE cman_stalls_total counter\n") && !text.contains("# EOF"));
    for sample in text.lines().filter(|line| !line.starts_with('#')) {
        let name = sample.split([' ', '{']).next().unwrap();
        assert!(text.contains(&format!("# TYPE {name} ")), "{name}");
        assert!(text.contains(&format!("# HELP {name} ")), "{name}");
    }
}

#[test]
fn dangerous_commands_do_nothing_without_a_yes() {
    let (machine, requests) = member();
    for line in [
        "quorum expect 1",
        "node kill n2",
        "node remove n2",
        "stop --force",
        "start --force-clean",
        "fence watchdog",
        "fence watchdog --off",
        "fence unfence n2",
    ] {
        assert!(machine.cman(line).failed(1).contains("add --yes"), "{line}");
    }
    assert_eq!((requests.all(), machine.config()), (Vec::new(), three_nodes()));

    assert_eq!(machine.cman("quorum expect 1 -y").done(), "The cluster expects 1 votes.\n");
    assert_eq!(requests.all().len(), 1);
}

#[test]
fn at_a_terminal_only_a_yes_confirms_a_dangerous_command() {
    let (machine, requests) = member();
    let end_of_file = "\x04";
    for (answer, code, kills) in
        [("\n", 1, 0), ("yesterday\n", 1, 0), (end_of_file, 1, 0), ("Y\n", 0, 1)]
    {
        let (mut master, slave) = terminal(80);
        master.write_all(answer.as_bytes()).unwrap();

        let mut command = machine.cman_command("node kill n2");
        let ended = command.stdin(slave.try_clone().unwrap()).stderr(slave).output().unwrap();
        drop(command);

        let mut shown = Vec::new();
        // Reading fails when the last writer has closed the terminal.
        let _closed = master.read_to_end(&mut shown);
        assert!(String::from_utf8_lossy(&shown).contains("Continue? [y/N]"), "{answer:?}");
        assert_eq!((ended.status.code(), requests.all().len()), (Some(code), kills), "{answer:?}");
    }
}

#[test]
fn q_ends_a_watch_and_the_terminal_is_as_before() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let (mut master, slave) = terminal(80);
    let echoes = || tcgetattr(&slave).unwrap().local_modes.contains(LocalModes::ECHO);
    let mut command = machine.cman_command("status --watch");
    command.stdin(slave.try_clone().unwrap()).stdout(slave.try_clone().unwrap());
    let mut watch = command.spawn().unwrap();

    // The command turns the echo off when it begins to read keys.
    wait_until(|| !echoes());
    master.write_all(b"xq").unwrap();
    thread::spawn(move || master.read_to_end(&mut Vec::new()));
    assert!(watch.wait().unwrap().success() && echoes());
}

#[test]
fn wait_waits_for_the_daemon() {
    let mut machine = Machine::new();
    assert!(machine.cman("wait --timeout 1").failed(2).contains("is not running"));

    let waiting = machine.cman_command("wait --quorum --timeout 60").stdout(Stdio::piped()).spawn();
    machine.start_daemon(daemon(healthy()));
    let output = waiting.unwrap().wait_with_output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "This node is a member and quorate.\n");
}

#[test]
fn an_invitation_from_behind_nat_has_the_public_address() {
    let (machine, _) = member();
    machine.cman("key create --keyfile key").done();
    let ran = machine.cman("invite n3 --keyfile key --valid-for 1s --public-address 198.51.100.7");
    let invitation = Invitation::parse(ran.out.split(' ').nth(1).expect(&ran.err));
    assert_eq!(invitation.unwrap().address.ip().to_string(), "198.51.100.7");
    assert!(machine.cman("invite n3 --votes-only").failed(1).contains("is already configured"));
}

#[test]
fn hooks_get_names_and_skipped_files_are_reported() {
    let machine = Machine::with_daemon(daemon(healthy()));
    fs::create_dir(file(&machine, "hooks")).unwrap();
    for (name, mode) in [("mail.py", 0o755), ("plain", 0o644), ("record", 0o755)] {
        machine.write(&format!("hooks/{name}"), "#!/bin/sh\ncat >>events\n");
        let path = file(&machine, "hooks").join(name);
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    let mut notify = machine.cman_command("notify hooks").stderr(Stdio::piped()).spawn().unwrap();
    let events = || fs::read_to_string(file(&machine, "events")).unwrap_or_default();
    wait_until(|| events().lines().count() > 2);
    notify.kill().unwrap();
    notify.wait().unwrap();

    let messages = BufReader::new(notify.stderr.take().unwrap()).lines().map(Result::unwrap);
    let skipped: Vec<String> = messages.filter(|line| line.contains("is skipped")).collect();
    assert!(skipped.len() == 2 && skipped[1].contains("plain is skipped: it is not executable"));
    assert!(events().contains(r#""names":{"1":"n1","#), "{}", events());
}

/// In the package, `cman_tool` is a link to `cman`. A user's own link to `cman_tool` must still get
/// the classic command line, which alone has the command `nodes`.
#[test]
fn a_link_to_a_classic_name_has_its_command_line() {
    let directory = tempfile::tempdir().unwrap();
    let [classic, own] = ["cman_tool", "ct"].map(|name| directory.path().join(name));
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_cman"), classic).unwrap();
    std::os::unix::fs::symlink("cman_tool", &own).unwrap();

    for command in [own.as_os_str(), "ct".as_ref()] {
        let mut command = std::process::Command::new(command);
        let ran = command.env("PATH", directory.path()).args(["nodes", "--help"]).output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
    }
}
