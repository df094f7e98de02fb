//! Tests how a member of a cluster invites a new machine.
//!
//! `cman_tool invite` adds the node to the configuration, prints an invitation as one line, and
//! leaves a server running in the background. `cman_tool accept` takes that line on the new
//! machine, and fetches the configuration and the cluster key from the server. Here both machines
//! are temporary directories, the member has a fake daemon, and the server listens on the loopback
//! interface.

use crate::{
    replies::{daemon, healthy, nodes},
    support::{Machine, file, reply},
};
use cman_client::ipc::{
    ClassicRequest, Message, NodesReply, Reply, Request, StatusReply, reply::FileChunk,
};
use cman_config::mark::marked;
use cman_invitation::Invitation;
use std::{
    fs,
    net::{IpAddr, Ipv4Addr, TcpListener},
    os::unix::fs::PermissionsExt,
    process::Stdio,
    sync::Mutex,
    thread,
    time::Duration,
};

/// The name of the new node. `accept` refuses an invitation for an address that the machine does
/// not have, and refuses loopback addresses except for those in 127.77.0.0/16.
const NEW_NODE: &str = "127.77.0.4";

fn config(version: u64) -> String {
    let nodes = (1..=3).map(|id| format!("<clusternode name=\"n{id}\" nodeid=\"{id}\"/>"));
    format!(
        "<cluster name=\"alpha\" config_version=\"{version}\">\n  <clusternodes>\n    {}\n  \
         </clusternodes>\n</cluster>\n",
        nodes.collect::<Vec<_>>().join("\n    ")
    )
}

/// The node n1 with a key, version 4 of the configuration, and a fake daemon. n2 and n3 are absent.
struct Member {
    machine: Machine,
}

impl Member {
    fn new() -> Self {
        let mut machine = Machine::new();
        machine.run("keygen -k key --json");
        let path = file(&machine, "cluster.conf");
        fs::write(&path, config(4)).unwrap();
        let mut status = healthy();
        status.daemon.config_file = path.to_str().unwrap().to_owned();
        status.links[0].address = IpAddr::V4(Ipv4Addr::LOCALHOST);
        // Tests run in parallel, so each lets the kernel choose a free port.
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        status.links[0].port = free.local_addr().unwrap().port();
        drop(free);

        let in_force = Mutex::new(config(4));
        machine.start_daemon(move |request| answer(&status, &in_force, request));
        Self { machine }
    }

    fn config(&self) -> String {
        fs::read_to_string(file(&self.machine, "cluster.conf")).unwrap()
    }

    fn invite(&self, name: &str) -> String {
        // The server exits when the invitation expires, so it does not outlive the test for long.
        self.invite_for(name, 20)
    }

    /// Invites a node, and returns the line of the invitation, which is valid for `seconds`.
    fn invite_for(&self, name: &str, seconds: u32) -> String {
        let ran = self.machine.run(&format!("invite -k key --valid-for {seconds}s {name}"));
        assert_eq!(ran.code, Some(0), "{}", ran.err);
        assert!(ran.err.contains("run `cman_tool accept` there"), "{}", ran.err);
        ran.out.trim_end().to_owned()
    }
}

/// The daemon of a cluster that accepts every new version.
fn answer(status: &StatusReply, in_force: &Mutex<String>, request: Request) -> Vec<Message> {
    match request {
        Request::Configuration => {
            let bytes = in_force.lock().unwrap().clone().into_bytes();
            reply(Reply::Configuration(FileChunk { bytes, last: true }))
        }
        Request::Classic(ClassicRequest::ProposeConfig { content, .. }) => {
            *in_force.lock().unwrap() = String::from_utf8(content.to_vec()).unwrap();
            fs::write(&status.daemon.config_file, content).unwrap();
            reply(Reply::Done)
        }
        Request::Nodes => {
            let configured = nodes().nodes.into_iter().take(3).collect();
            reply(Reply::Nodes(NodesReply { nodes: configured }))
        }
        request => daemon(status.clone())(request),
    }
}

/// Returns a well-formed invitation that differs from `line` only in its secret.
fn with_other_secret(line: &str) -> String {
    let mut invitation = Invitation::parse(line).unwrap();
    invitation.secret.0[0] ^= 1;
    invitation.to_line()
}

/// Returns the arguments that accept an invitation, store the files in `new/`, and start no daemon.
fn accept(machine: &Machine, line: &str) -> String {
    format!("accept {line} --no-join --config {0}/new/cluster.conf -k {0}/new/key", path(machine))
}

fn path(machine: &Machine) -> &str {
    machine.dir.path().to_str().unwrap()
}

#[test]
fn a_new_node_is_added_and_receives_the_files_once() {
    let member = Member::new();
    let new = Machine::new();
    let line = member.invite(NEW_NODE);
    assert!(member.config().contains("config_version=\"5\""), "{}", member.config());

    let accepted = new.run(&accept(&new, &line)).done();
    assert_eq!(accepted, "");
    for name in ["cluster.conf", "key"] {
        let stored = file(&new, "new").join(name);
        // The member has quorum, so it adds a comment to the configuration, the *mark*. It tells
        // the new node to join the cluster rather than found a second one.
        let sent = marked(&fs::read(file(&member.machine, name)).unwrap());
        assert_eq!(sent, fs::read(&stored).unwrap());
        assert_eq!(stored.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    assert!(fs::read_to_string(file(&new, "new/cluster.conf")).unwrap().contains("nodeid=\"4\""));

    // The invitation works only once.
    let printed = new.run(&accept(&new, &line)).failed(1);
    assert!(
        printed.contains("already been used") && printed.contains(&format!("invite {NEW_NODE}")),
        "{printed}"
    );
}

#[test]
fn a_node_that_exists_is_invited_again_unless_it_runs() {
    let member = Member::new();
    let ran = member.machine.run("invite N3 -k key --valid-for 1s --json").json();
    assert_eq!((&ran["node_id"], &ran["node_name"]), (&3.into(), &"n3".into()));
    assert!(ran["expires_at"].as_str().unwrap().ends_with('Z'));
    assert_eq!(member.config(), config(4));

    let printed = member.machine.run("invite n1 -k key").failed(1);
    assert!(printed.contains("n1 is already a member."), "{printed}");
}

#[test]
fn the_line_can_come_through_a_pipe() {
    let member = Member::new();
    let new = Machine::new();
    let line = member.invite(NEW_NODE);
    let mut command = new.command(&accept(&new, "-"));
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), line.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success());
}

/// The new machine receives what the cluster runs with, not what an operator wrote or restored.
#[test]
fn the_configuration_in_force_is_sent() {
    let member = Member::new();
    let new = Machine::new();
    let local = config(7).replace("n3", "n9");
    fs::write(file(&member.machine, "cluster.conf"), &local).unwrap();
    let line = member.invite(NEW_NODE);

    new.run(&accept(&new, &line)).done();
    let received = fs::read_to_string(file(&new, "new/cluster.conf")).unwrap();
    assert!(received.contains("config_version=\"5\"") && received.contains("n3"), "{received}");
}

#[test]
fn wrong_and_expired_invitations_are_refused() {
    let member = Member::new();
    let new = Machine::new();
    let short_lived = member.invite_for(NEW_NODE, 1);
    let lasting = member.invite(NEW_NODE);
    let for_other_machine = member.invite("198.51.100.99");
    let refused = |line: &str, words: &str| {
        let printed = new.run(&accept(&new, line)).failed(1);
        assert!(printed.contains(words), "{printed}");
    };

    refused("hello", "This is not an invitation.");
    refused(&short_lived[..short_lived.len() - 3], "is incomplete or has a typing error");
    refused(&short_lived.replace("cman-invite-1", "cman-invite-9"), "another release");
    refused(&with_other_secret(&lasting), "does not accept this invitation");
    refused(
        &for_other_machine,
        "is for 198.51.100.99 with the address 198.51.100.99, which this machine",
    );

    thread::sleep(Duration::from_millis(1500));
    refused(&short_lived, &format!("The invitation of {NEW_NODE} expired at "));

    assert!(!file(&new, "new/key").exists());
    new.run(&accept(&new, &lasting)).done();
}

#[test]
fn a_configuration_of_another_cluster_is_only_replaced_by_force() {
    let member = Member::new();
    let new = Machine::new();
    fs::create_dir(file(&new, "new")).unwrap();
    let path = file(&new, "new/cluster.conf");
    let line = member.invite(NEW_NODE);

    for (present, words) in [
        (config(9).replace("alpha", "beta"), "belongs to cluster beta, but the invitation is for"),
        ("<cluster".to_owned(), "exists and cannot be used"),
    ] {
        fs::write(&path, &present).unwrap();
        let printed = new.run(&accept(&new, &line)).failed(1);
        assert!(printed.contains(words) && printed.contains("--force"), "{printed}");
        assert_eq!(fs::read_to_string(&path).unwrap(), present);
    }

    // The refusals have not used up the invitation.
    new.run(&format!("{} --force", accept(&new, &line))).done();
    assert_eq!(fs::read(&path).unwrap(), marked(member.config().as_bytes()));
    assert_eq!(fs::read_to_string(file(&new, "new/cluster.conf.old")).unwrap(), "<cluster");
}

/// If the invitation cannot be made, the node must not be added to the configuration either.
#[test]
fn what_prevents_an_invitation_is_reported() {
    let member = Member::new();
    for (options, words) in [
        ("n4 -k nowhere", "/nowhere: No such file"),
        ("n4 -k cluster.conf", "this is not a cman key file"),
        ("n4 -k key --address 198.51.100.99", "Cannot wait for the new node on 198.51.100.99"),
        ("n4 --valid-for 0s", "expected a time from 1s to 168h"),
        ("bad/name -k key", "name"),
    ] {
        let printed = member.machine.run(&format!("invite {options}")).failed(1);
        assert!(printed.contains(words), "{options}: {printed}");
        assert_eq!(member.config(), config(4), "{options}");
    }

    // A name that does not resolve causes a warning.
    let printed = member.machine.run("invite no-such-node.invalid -k key --valid-for 1s").err;
    assert!(printed.contains("warning: the name no-such-node.invalid does not resolve"));
}
