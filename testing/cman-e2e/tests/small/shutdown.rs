//! Tests what the daemon asks and tells its client programs.
//!
//! Before a node leaves the cluster, the daemon asks the clients that have subscribed to
//! notifications, and any of them can object. Most tests here cover that. The others cover the
//! notifications of membership and configuration changes, and the debug log.

use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    Error, Lease, Socket,
    ipc::{ClassicRequest, Message, Notice, Reply, Request, notice::ViewNotice},
    split_connection::{EventConnection, RequestConnection},
};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, printed, refused},
    binaries,
    cluster::Cluster,
    conf::Conf,
    node::Node,
    timeout::TIMEOUT,
};
use cman_types::NodeId;
use rustix::process::{Pid, Signal};
use std::{
    fs,
    process::{Child, Output, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

/// How long a member may be silent before it counts as dead.
const TOKEN_MS: u64 = 500;

/// What the daemon tells its clients when it asks whether the node may leave.
#[derive(PartialEq, Eq, Debug)]
struct ShutdownRequest {
    /// The node leaves even if a client objects.
    anyway: bool,
    /// The node gives up its vote.
    remove: bool,
}

const LEAVE: ShutdownRequest = ShutdownRequest { anyway: false, remove: false };
const FORCED_LEAVE: ShutdownRequest = ShutdownRequest { anyway: true, remove: false };
const REMOVAL: ShutdownRequest = ShutdownRequest { anyway: false, remove: true };

/// A client of the daemon, with one connection for requests and one for notifications.
struct Program {
    requests: RequestConnection,
    events: EventConnection,
}

impl Program {
    fn start(node: &Node, name: &str) -> Result<Self> {
        let run_dir = node.run_dir();
        let requests = RequestConnection::open(&run_dir, Socket::Public, name)?;
        let events = EventConnection::open(&run_dir, Socket::Public, name, requests.ticket()?)?;
        Ok(Self { requests, events })
    }

    fn request(&self, request: ClassicRequest) -> Result<()> {
        match self.requests.request(Request::Classic(request))? {
            Reply::Done => Ok(()),
            reply => bail!("{reply:?}"),
        }
    }

    fn reply_to_shutdown(&self, agree: bool) -> Result<()> {
        Ok(self.requests.send(Request::Classic(ClassicRequest::ShutdownReply { agree }))?)
    }

    fn agree_to_shutdown(&self) -> Result<()> {
        self.reply_to_shutdown(true)
    }

    fn object_to_shutdown(&self) -> Result<()> {
        self.reply_to_shutdown(false)
    }

    /// Waits for the next notification.
    fn next_notice(&self) -> Result<Notice> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            match self.events.take() {
                Ok(Some(Message::Notice(notice))) => return Ok(notice),
                Ok(Some(other)) => bail!("the client received {other:?}"),
                Ok(None) | Err(Error::TimedOut { .. }) => sleep(Duration::from_millis(1)),
                Err(error) => return Err(error.into()),
            }
        }
        bail!("the client received nothing")
    }

    /// Waits until the daemon asks whether the node may leave. It skips notifications of earlier
    /// configuration changes.
    fn shutdown_request(&self) -> Result<ShutdownRequest> {
        loop {
            match self.next_notice()? {
                Notice::TryShutdown { anyway, remove } => {
                    return Ok(ShutdownRequest { anyway, remove });
                }
                Notice::Config { .. } => {}
                other => bail!("the client received {other:?}"),
            }
        }
    }
}

/// Starts `cman_tool` in the background, so that the test can answer for the clients meanwhile.
fn start_tool(node: &Node, arguments: &[&str]) -> Result<Child> {
    let mut command = node.tool_command();
    command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command.spawn()?)
}

/// Waits for a tool, which must exit with this code and print these words.
fn expect_exit(tool: Child, code: i32, words: &[&str]) -> Result<Output> {
    let output = tool.wait_with_output()?;
    ensure!(output.status.code() == Some(code), "{}", printed(&output));
    expect_words(&printed(&output), words)?;
    Ok(output)
}

/// Starts a cluster with these attributes in the `<cman>` element of its configuration.
fn formed(nodes: usize, cman: &str) -> Result<Cluster> {
    let conf = Conf { cman: cman.to_owned(), ..Conf::new(nodes).token(TOKEN_MS) };
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&(1..=nodes).collect::<Vec<_>>(), TIMEOUT)?;
    Ok(cluster)
}

#[test]
fn programs_are_asked_before_their_node_leaves() -> Result<()> {
    // The daemon must not give up waiting for the clients while the test runs other commands.
    let mut cluster = formed(1, "shutdown_timeout=\"60000\"")?;
    let node = cluster.node(1)?;
    let program = Program::start(node, "clvmd")?;
    program.request(ClassicRequest::Notify { on: true })?;

    // One client objects, and the user learns which.
    let tool = start_tool(node, &["leave"])?;
    ensure!(program.shutdown_request()? == LEAVE, "the wrong request");
    expect_words(&node.tool_prints(&["status"])?, &["Shutdown"])?;
    refused(node.tool_command().arg("leave"), EXIT_ERROR, &["already voting"])?;
    program.object_to_shutdown()?;
    expect_exit(
        tool,
        EXIT_ERROR,
        &["this node stays in the cluster: clvmd objects", "cman stop --force"],
    )?;

    // The tool that has asked is killed. That cancels the request, so a late agreement has no
    // effect.
    let mut tool = start_tool(node, &["leave"])?;
    program.shutdown_request()?;
    tool.kill()?;
    tool.wait()?;
    cluster.wait_until("vote that ends with its asker", TIMEOUT, |cluster| {
        Ok(!cluster.node(1)?.tool_prints(&["status"])?.contains("Shutdown"))
    })?;
    program.agree_to_shutdown()?;
    let node = cluster.node(1)?;
    ensure!(node.status()?.is_formed(&[1]), "it did not stay");

    // With `force`, the node leaves despite an objection. A client that subscribes meanwhile is
    // asked too, and closing its connection counts as agreement.
    let late = Program::start(node, "late")?;
    let tool = start_tool(node, &["leave", "force"])?;
    ensure!(program.shutdown_request()? == FORCED_LEAVE, "the wrong request");
    late.request(ClassicRequest::Notify { on: true })?;
    ensure!(late.shutdown_request()? == FORCED_LEAVE, "a late program receives the request too");
    program.object_to_shutdown()?;
    drop(late);
    expect_exit(tool, 0, &[])?;
    let ended = cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    ensure!(ended.code() == Some(0), "it ended with {ended}");
    expect_words(&cluster.node(1)?.log(), &["cman_tool forced it, although clvmd objects"])
}

#[test]
fn a_silent_program_keeps_its_node_in_the_cluster() -> Result<()> {
    let cluster = formed(1, "shutdown_timeout=\"1000\"")?;
    let node = cluster.node(1)?;
    let program = Program::start(node, "clvmd")?;
    program.request(ClassicRequest::Notify { on: true })?;

    let tool = start_tool(node, &["leave", "remove"])?;
    ensure!(program.shutdown_request()? == REMOVAL, "the wrong request");
    expect_exit(tool, EXIT_ERROR, &["clvmd has not answered within 1000 ms"])?;
    ensure!(node.status()?.is_formed(&[1]), "it did not stay");
    Ok(())
}

#[test]
fn a_signal_asks_the_programs_and_the_next_one_insists() -> Result<()> {
    let mut cluster = formed(1, "")?;
    let node = cluster.node(1)?;
    let program = Program::start(node, "clvmd")?;
    program.request(ClassicRequest::Notify { on: true })?;

    // A node is *dirty* if its programs have state that must not be merged with that of other
    // nodes.
    let admin = RequestConnection::open(&node.run_dir(), Socket::Admin, "clvmd")?;
    ensure!(admin.request(Request::Classic(ClassicRequest::SetDirty))? == Reply::Done, "not dirty");

    node.signal(Signal::TERM)?;
    ensure!(program.shutdown_request()? == LEAVE, "the wrong request");
    program.object_to_shutdown()?;
    cluster.wait_until("word of who objects", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.log().contains("send SIGTERM again to leave"))
    })?;
    expect_words(
        &cluster.node(1)?.log(),
        &["SIGTERM requested that this node leaves", "clvmd objects"],
    )?;
    ensure!(cluster.node(1)?.status()?.is_formed(&[1]), "it did not stay");

    // A second signal, of either kind, overrides the objection. The client still has its state, so
    // the node stays marked as dirty.
    cluster.node(1)?.signal(Signal::INT)?;
    let ended = cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    ensure!(ended.code() == Some(0), "it ended with {ended}");
    ensure!(cluster.node(1)?.run_dir().join("dirty").exists(), "the mark is gone");
    expect_words(&cluster.node(1)?.log(), &["without the consent of the programs", "has left"])
}

#[test]
fn the_node_leaves_when_its_client_agrees() -> Result<()> {
    let mut cluster = formed(1, "")?;
    let node = cluster.node(1)?;
    let program = Program::start(node, "clvmd")?;
    program.request(ClassicRequest::Notify { on: true })?;

    let tool = start_tool(node, &["leave", "-w", "--json"])?;
    program.shutdown_request()?;
    program.agree_to_shutdown()?;
    expect_exit(tool, 0, &["The daemon has left the cluster and stopped."])?;
    let ended = cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    ensure!(ended.code() == Some(0), "it ended with {ended}");
    Ok(())
}

/// A client that reacts to a notification must find the state that it announces, both in the status
/// and in the shared memory that shows the node's lease, the time until which it has quorum. A
/// *view* is an agreed list of members.
#[test]
fn events_match_the_state() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(TOKEN_MS))?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_until("answer", TIMEOUT, |cluster| Ok(cluster.node(1)?.status().is_ok()))?;
    let program = Program::start(cluster.node(1)?, "watcher")?;
    program.request(ClassicRequest::NotifyViews { on: true })?;
    program.request(ClassicRequest::Notify { on: true })?;
    let mut lease = Lease::open(&cluster.node(1)?.run_dir())?;

    // Node 2 joins, which gives node 1 quorum.
    cluster.node_mut(2)?.start()?;
    let pair = [1, 2].map(NodeId::new).into_iter().flatten().collect::<Vec<_>>();
    let mut views = Vec::new();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        ensure!(Instant::now() < deadline, "it was never notified of quorum: {views:?}");
        match program.next_notice()? {
            Notice::View(view) => views.push(view),
            Notice::State { quorate } => {
                ensure!(!quorate || lease.is_quorate(), "the lease does not say so yet");
                let known = cluster.node(1)?.status()?.view.context("no view")?.members;
                let reported = views.last().map_or(0, |view| view.members.len());
                ensure!(known.len() >= reported, "{known:?} after {views:?}");
                if quorate {
                    break;
                }
            }
            other => bail!("the client received {other:?}"),
        }
    }

    let ViewNotice { members, left, joined } = views.pop().context("no view was reported")?;
    ensure!(members == pair, "received {members:?}");
    ensure!(left.is_empty() && joined == pair[1..], "received {joined:?}, without {left:?}");
    Ok(())
}

/// Returns the versions of the protocol and of the configuration, as `cman_tool version` prints
/// them.
fn version(node: &Node) -> Result<String> {
    Ok(node.tool_prints(&["version"])?.trim().to_owned())
}

#[test]
fn a_configuration_comes_into_force_while_nodes_run() -> Result<()> {
    let cluster = formed(3, "")?;
    let program = Program::start(cluster.node(2)?, "watcher")?;
    program.request(ClassicRequest::Notify { on: true })?;
    let conf = |version| Conf { version, ..Conf::new(3).token(TOKEN_MS) };

    cluster.node(1)?.configure(&conf(2))?;
    cluster.node(1)?.tool_prints(&["version", "-r", "2"])?;
    for number in [1, 2, 3] {
        cluster.wait_until("version 2", TIMEOUT, |cluster| {
            Ok(version(cluster.node(number)?)? == "6.2.0 config 2")
        })?;
    }
    // The switch installs a new view with the same members, and that is reported first.
    while program.next_notice()? != (Notice::Config { version: 2 }) {}

    // A file with an error changes nothing.
    let broken = conf(3).to_xml().replace("nodeid=\"2\"", "nodeid=\"two\"");
    cluster.node(1)?.configure_text(&broken)?;
    let words = ["version 2 stays in force", "cluster.conf:7:", "two"];
    refused(cluster.node(1)?.tool_command().args(["version", "-r", "3"]), EXIT_ERROR, &words)?;
    ensure!(version(cluster.node(1)?)? == "6.2.0 config 2", "it was used");

    // The daemon does not wait for a version that no member has.
    cluster.node(1)?.configure(&conf(3))?;
    let words =
        ["version 40 was requested", "has version 3", "copy the new file to this node first"];
    refused(cluster.node(1)?.tool_command().args(["version", "-r", "40"]), EXIT_ERROR, &words)
        .map(drop)
}

#[test]
fn the_environment_enables_the_debug_log_from_the_start() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1).token(TOKEN_MS))?;
    let node = cluster.node(1)?;

    // Runs a daemon with this debug mask, and returns its log.
    let log_of = |mask: &str| -> Result<String> {
        let mut command = cluster.lab().command(1, binaries::programs()?.cmand);
        command.args(["--foreground", "--name", "n1", "--config"]).arg(node.config());
        command.arg("--keyfile").arg(node.keyfile()).env("CMAN_DEBUGLOG", mask);
        command.arg("--run-dir").arg(node.run_dir()).arg("--state-dir").arg(node.state_dir());
        let mut daemon = command.stderr(fs::File::create(node.log_file())?).spawn()?;
        let formed = cluster.wait_formed(&[1], TIMEOUT);
        rustix::process::kill_process(Pid::from_child(&daemon), Signal::TERM)?;
        daemon.wait()?;
        formed?;
        Ok(fs::read_to_string(node.log_file())?)
    };

    // The bit 4 stands for membership.
    let detail = "quorate: true; 1 votes";
    ensure!(!log_of("0")?.contains(detail), "there are details that nobody wanted");
    expect_words(&log_of("4")?, &[detail])
}

#[test]
fn details_are_logged_on_request() -> Result<()> {
    let cluster = formed(1, "")?;
    let node = cluster.node(1)?;
    let client_detail = "client cman_tool uses protocol version";
    ensure!(!node.log().contains(client_detail), "there are details already");
    let watcher = Program::start(node, "watcher")?;

    // The bits of the debug mask stand for membership, clients and the ordering of messages.
    for (mask, detail) in
        [("4", "quorate: true; 2 votes"), ("8", client_detail), ("16", "view began")]
    {
        node.tool_prints(&["debug", "-d", mask])?;
        // This causes an event of each kind: votes change, a client connects, and a message is
        // sent.
        node.tool_prints(&["votes", "-v", "2"])?;
        let send = ClassicRequest::PortSend { to: None, port: 9, payload: "x".into() };
        watcher.requests.send(Request::Classic(send))?;
        cluster
            .wait_until(detail, TIMEOUT, |cluster| Ok(cluster.node(1)?.log().contains(detail)))?;
    }

    // The mask 0 turns the debug log off again.
    node.tool_prints(&["debug", "-d", "8"])?;
    node.tool_prints(&["debug", "-d", "0"])?;
    // Lines that were already written may still be on their way into the log.
    let last = "a client set the debug mask to 0";
    cluster.wait_until(last, TIMEOUT, |cluster| Ok(cluster.node(1)?.log().contains(last)))?;
    let before = node.log().matches(client_detail).count();
    node.tool_prints(&["version"])?;
    sleep(Duration::from_millis(300));
    ensure!(node.log().matches(client_detail).count() == before, "they did not end");
    Ok(())
}

#[test]
fn programs_are_asked_before_their_node_is_removed() -> Result<()> {
    let mut cluster = formed(4, "")?;
    let program = Program::start(cluster.node(3)?, "storage")?;
    program.request(ClassicRequest::Notify { on: true })?;
    let node = cluster.node(1)?;
    let remove = |words: &[&str]| {
        let mut command = cluster.lab().command(1, node.program("ccs_tool"));
        command.arg("delnode").args(words);
        command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
    };

    // n3 is removed only when its client agrees.
    for agree in [false, true] {
        let command = remove(&["n3"])?;
        ensure!(program.shutdown_request()? == REMOVAL, "it was asked in another way");
        program.reply_to_shutdown(agree)?;
        let output = command.wait_with_output()?;
        ensure!(output.status.success() == agree, "{}", printed(&output));
        if !agree {
            expect_words(
                &printed(&output),
                &["n3: ", "storage objects", "cman node remove n3 --force"],
            )?;
        }
    }

    // With `--force`, n4 is removed although its client does not answer.
    let program = Program::start(cluster.node(4)?, "storage")?;
    program.request(ClassicRequest::Notify { on: true })?;
    let output = remove(&["n4", "--force"])?.wait_with_output()?;
    ensure!(output.status.success(), "{}", printed(&output));

    // Even `--force` does not remove n2, because that would cost n1 its quorum.
    let program = Program::start(cluster.node(2)?, "storage")?;
    program.request(ClassicRequest::Notify { on: true })?;
    let command = remove(&["n2", "--force"])?;
    program.shutdown_request()?;
    program.object_to_shutdown()?;
    let output = command.wait_with_output()?;
    expect_words(&printed(&output), &["1 of the 2 votes", "start more nodes first"])?;

    // The daemon of n3 has left cleanly, while that of n4 was killed.
    ensure!(cluster.node_mut(3)?.wait_exit(TIMEOUT)?.success(), "it failed");
    ensure!(!cluster.node_mut(4)?.wait_exit(TIMEOUT)?.success(), "it was not killed");
    Ok(())
}
