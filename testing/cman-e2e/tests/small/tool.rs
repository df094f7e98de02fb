//! Tests `cman_tool`, the command that is compatible with the original cman: its text output, its
//! JSON and its exit codes.
//!
//! Old scripts parse the text, so it is compared exactly, down to spaces at the ends of lines. The
//! exit code is 1 for an error, and 2 for a timeout.
//!
//! `refused(command, code, words)` expects a command to exit with that code and to print those
//! words.
//!
//! A test that removes a node picks it from `ordinary()`, the nodes other than the coordinator, so
//! that the coordinator stays the same. The lists from which nodes are picked are never empty, so
//! the numbers in `unwrap_or` are mere placeholders.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, EXIT_TIMED_OUT, bounded, expect_words, printed, refused},
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::Cluster,
    conf::Conf,
    node::Node,
    timeout::TIMEOUT,
};
use serde_json::Value;
use std::{fs, os::unix::fs::PermissionsExt, process::Command, time::Duration};

fn json(node: &Node, arguments: &[&str]) -> Result<Value> {
    let printed = node.tool_prints(arguments)?;
    ensure!(printed.ends_with('\n'), "no line end after {printed:?}");
    serde_json::from_str(&printed).with_context(|| format!("no JSON object: {printed}"))
}

/// Checks that a JSON object has these fields with these types. A field is given as a JSON pointer.
fn expect_types(value: &Value, types: &[(&str, &str)]) -> Result<()> {
    for (path, expected) in types {
        let found = value.pointer(path).with_context(|| format!("no {path} in {value}"))?;
        let fits = match *expected {
            "number" => found.is_u64(),
            "text" => found.is_string(),
            "bool" => found.is_boolean(),
            "list" => found.is_array(),
            "number or null" => found.is_u64() || found.is_null(),
            other => anyhow::bail!("no type {other}"),
        };
        ensure!(fits, "{path} is {found}, which is no {expected}");
    }
    Ok(())
}

#[test]
fn every_verb_reports_a_missing_daemon() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let node = cluster.node(1)?;
    for verb in [
        &["status"][..],
        &["nodes"],
        &["version"],
        &["events"],
        &["leave"],
        &["kill", "-n", "n1"],
        &["wait", "-t", "1"],
    ] {
        refused(node.tool_command().args(verb), EXIT_ERROR, &["not running", "cman_tool join"])?;

        let mut command = node.tool_command();
        let output = bounded(command.args(verb).arg("--json"), TIMEOUT)?;
        ensure!(output.status.code() == Some(1), "{verb:?} --json: {}", output.status);
        let reported: Value = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("{verb:?} --json printed {}", printed(&output)))?;
        let error = reported["error"].as_str().unwrap_or_default();
        ensure!(error.contains("not running"), "{verb:?} --json printed {reported}");
    }
    Ok(())
}

#[test]
fn wrong_usage_is_exit_code_1() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    for arguments in [
        &[][..],
        &["frobnicate"],
        &["status", "--nonsense"],
        &["kill"],
        &["wait", "-t", "soon"],
        &["leave", "quietly"],
        &["join", "-X"],
        &["join", "-N", "4"],
        &["nodes", "-F", "colour"],
    ] {
        let mut command = cluster.node(1)?.tool_command();
        let printed = refused(command.args(arguments), EXIT_ERROR, &[])?;
        ensure!(!printed.trim().is_empty(), "cman_tool {arguments:?} says nothing");
    }
    Ok(())
}

/// Returns a `cman_tool join` command for a node.
fn join(node: &Node) -> Command {
    let mut command = node.tool_command();
    command.args(["join", "--name", &format!("n{}", node.number())]);
    command.arg("--config").arg(node.config());
    command.arg("--state-dir").arg(node.state_dir());
    command.arg("--keyfile").arg(node.keyfile());
    command
}

#[test]
fn join_respects_its_time_limit() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(3).token(500))?;
    let [one, two, three] = [cluster.node(1)?, cluster.node(2)?, cluster.node(3)?];

    // `-q` waits for quorum, which one node cannot get. The tool times out, but the daemon keeps
    // running.
    let waited = std::time::Instant::now();
    refused(join(one).args(["-q", "-t", "3"]), EXIT_TIMED_OUT, &["quorum", "n2", "n3"])?;
    ensure!(waited.elapsed() >= Duration::from_secs(3), "it gave up after {:?}", waited.elapsed());
    refused(join(one).arg("-w"), EXIT_ERROR, &["already running"])?;
    refused(one.tool_command().args(["wait", "-q", "-t", "1"]), EXIT_TIMED_OUT, &["quorum"])?;
    one.tool_prints(&["wait", "-t", "20"])?;
    let inquorate = one.tool_prints(&["status"])?;
    ensure!(inquorate.contains("\nQuorum: 2 Activity blocked\n"), "status is\n{inquorate}");

    // The second node brings quorum, and the third joins a cluster that has it.
    for node in [two, three] {
        let output = bounded(join(node).args(["-w", "-q", "-t", "30"]), Duration::from_secs(40))?;
        ensure!(output.status.success(), "join of node {}: {}", node.number(), printed(&output));
        ensure!(node.status()?.quorum.quorate, "joined with -q and not quorate");
    }
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    one.tool_prints(&["wait", "-q", "-t", "1"])?;

    // With `-w`, `leave` returns only when the daemon has exited.
    for node in [three, two, one] {
        let output = bounded(node.tool_command().args(["leave", "-w", "-t", "20"]), TIMEOUT)?;
        ensure!(output.status.success(), "leave of node {}: {}", node.number(), printed(&output));
        cman_e2e::attempt::expect_nothing_left(&node.run_dir())?;
    }
    Ok(())
}

#[test]
fn impossible_join_is_explained() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let node = cluster.node(1)?;
    node.configure_text("<cluster/>")?;
    refused(&mut join(node), EXIT_ERROR, &["CM0104", "config_version"])?;
    fs::remove_file(node.config())?;
    refused(join(node).arg("-w"), EXIT_ERROR, &["cluster.conf"])?;
    cman_e2e::attempt::expect_nothing_left(&node.run_dir())
}

#[test]
fn status_nodes_and_version_keep_their_formats() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let dead = watched.ordinary()?.last().copied().unwrap_or(3);
    let alive = watched.others(&[dead]);
    let since = cman_e2e::cluster::now_ns();
    watched.cluster.node_mut(dead)?.kill()?;
    watched.watch.remove(dead);
    watched.watch.wait_formed(&alive, &alive, since, TIMEOUT)?;
    let node = watched.cluster.node(alive.first().copied().unwrap_or(1))?;

    expect_status_format(node)?;
    expect_nodes_format(node, dead)?;
    ensure!(node.tool_prints(&["version"])? == "6.2.0 config 1\n", "another version");
    let version = json(node, &["version", "--json"])?;
    expect_types(&version, &[("/config_version", "number"), ("/protocol_version", "text")])
}

/// Checks both formats of `status`, on a node of a cluster in which two of three nodes run.
fn expect_status_format(node: &Node) -> Result<()> {
    let status = json(node, &["status", "--json"])?;
    expect_types(
        &status,
        &[
            ("/schema", "number"),
            ("/cluster", "text"),
            ("/cluster_id", "number"),
            ("/config_version", "number"),
            ("/protocol_version", "text"),
            ("/node_id", "number"),
            ("/node_name", "text"),
            ("/incarnation", "number"),
            ("/state", "text"),
            ("/view/epoch", "number"),
            ("/view/coordinator", "number"),
            ("/view/members", "list"),
            ("/view/changes", "number"),
            ("/view/installed_at", "text"),
            ("/quorum/quorate", "bool"),
            ("/quorum/votes", "number"),
            ("/quorum/expected_votes", "number"),
            ("/quorum/needed", "number"),
            ("/quorum/flags", "list"),
            ("/quorum/lease_ms_left", "number or null"),
            ("/encrypted", "bool"),
            ("/links/0/id", "number"),
            ("/links/0/address", "text"),
            ("/links/0/port", "number"),
            ("/links/0/multicast", "text"),
            ("/links/0/up", "bool"),
            ("/rejected_datagrams/unauthenticated", "number"),
            ("/rejected_datagrams/replayed", "number"),
            ("/rejected_datagrams/malformed", "number"),
            ("/rejected_datagrams/foreign_cluster", "number"),
            ("/daemon/pid", "number"),
            ("/daemon/version", "text"),
            ("/daemon/rss_bytes", "number"),
            ("/daemon/stalls", "number"),
        ],
    )?;
    ensure!(status["quorum"]["votes"] == 2 && status["quorum"]["expected_votes"] == 3);
    ensure!(status["encrypted"] == true, "not encrypted by default");
    // The lease, the time for which the node may act without a renewal, is at most the token
    // timeout, which `Scale::short` sets to 1000 ms.
    let lease_left = status["quorum"]["lease_ms_left"].as_u64().unwrap_or(0);
    ensure!(
        (1..=1000).contains(&lease_left),
        "{lease_left} ms of lease left of a token of 1000 ms"
    );

    // The text has the lines of the original tool, in the same order.
    let text = node.tool_prints(&["status"])?;
    let number = node.number();
    let generation = status["view"]["epoch"].as_u64().context("no epoch")?;
    let id = &status["cluster_id"];
    let multicast = status["links"][0]["multicast"].as_str();
    let multicast = multicast.context("no multicast address")?;
    let expected = format!(
        "Version: 6.2.0\nConfig Version: 1\nCluster Name: lab\nCluster Id: {id}\n\
         Cluster Member: Yes\nCluster Generation: {generation}\n\
         Membership state: Cluster-Member\nNodes: 2\nExpected votes: 3\nTotal votes: 2\n\
         Node votes: 1\nQuorum: 2  \nActive subsystems: "
    );
    ensure!(text.starts_with(&expected), "the status is\n{text}\nand not\n{expected}");
    let expected = format!(
        "Flags: \nPorts Bound: 0  \nNode name: n{number}\nNode ID: {number}\n\
         Multicast addresses: {multicast} \nNode addresses: 10.77.0.{number} \n"
    );
    ensure!(text.ends_with(&expected), "the status is\n{text}\nand does not end with\n{expected}");
    Ok(())
}

fn expect_nodes_format(node: &Node, dead: usize) -> Result<()> {
    let nodes = json(node, &["nodes", "--json"])?;
    let rows = nodes["nodes"].as_array().context("no list of nodes")?;
    ensure!(rows.len() == 3, "{} nodes", rows.len());
    for (row, number) in rows.iter().zip(1_usize..) {
        expect_types(
            row,
            &[
                ("/id", "number"),
                ("/name", "text"),
                ("/state", "text"),
                ("/votes", "number"),
                ("/addresses", "list"),
            ],
        )?;
        let expected = if number == dead { "dead" } else { "member" };
        ensure!(row["state"] == expected, "node {number} is {}, not {expected}", row["state"]);
        ensure!(row["name"] == format!("n{number}"), "node {number} is called {}", row["name"]);
    }

    let text = node.tool_prints(&["nodes"])?;
    let mut lines = text.lines();
    ensure!(lines.next() == Some("Node  Sts   Inc   Joined               Name"), "it is\n{text}");
    for (line, number) in lines.zip(1_usize..) {
        let state = if number == dead { 'X' } else { 'M' };
        ensure!(line.starts_with(&format!("{number:>4}   {state}  ")), "line {line:?}");

        // The width of the column `Inc` varies, so the line is read from its end: the name, two
        // spaces, the time of the join (blank for a dead node), and three spaces. For example:
        // "   1   M  1795359845   2026-11-22 15:04:05  n1"
        let time_width = "2000-01-01 00:00:00".len();
        let (time, name) = line.rsplit_once("  ").context("no name")?;
        let time = time.get(time.len().saturating_sub(3 + time_width)..).unwrap_or_default();
        ensure!(time.starts_with("   ") && (number == dead) == time.trim().is_empty(), "{line:?}");
        ensure!(name == format!("n{number}"), "the name in {line:?} is {name:?}");
    }

    let fields = node.tool_prints(&["nodes", "-F", "id,name,type,addr", "-n", "n1"])?;
    let state = if dead == 1 { 'X' } else { 'M' };
    ensure!(fields == format!("1 n1 {state} 10.77.0.1 \n"), "the fields are {fields:?}");
    let addresses = node.tool_prints(&["nodes", "-a"])?;
    ensure!(addresses.contains("       Addresses: 10.77.0.1 \n"), "it is\n{addresses}");
    refused(node.tool_command().args(["nodes", "-n", "n9"]), EXIT_ERROR, &["n9", "n1"])?;
    Ok(())
}

#[test]
fn kill_ends_the_daemon_of_another_node() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let victim = watched.ordinary()?.last().copied().unwrap_or(3);
    let stayers = watched.others(&[victim]);
    let killer = watched.cluster.node(stayers.first().copied().unwrap_or(1))?;
    refused(killer.tool_command().args(["kill", "-n", "n9"]), EXIT_ERROR, &["n9", "n1"])?;

    let since = cman_e2e::cluster::now_ns();
    killer.tool_prints(&["kill", "-n", &format!("n{victim}")])?;
    watched.watch.wait_formed(&stayers, &stayers, since, TIMEOUT)?;
    let ended = watched.cluster.node_mut(victim)?.wait_exit(TIMEOUT)?;
    // Exit code 3 tells the service manager not to restart the daemon.
    ensure!(ended.code() == Some(3), "the killed daemon ended with {ended}");
    expect_words(&watched.cluster.node(victim)?.log(), &["removed from the cluster"])?;
    cman_e2e::attempt::expect_nothing_left(&watched.cluster.node(victim)?.run_dir())?;

    // The node can rejoin after a restart.
    watched.restore(&[victim])
}

#[test]
fn keygen_makes_private_keys_and_spares_old_ones() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let node = cluster.node(1)?;
    let file = cluster.lab().directory().join("new.key");
    let path = file.to_str().context("not UTF-8")?;

    node.tool_prints(&["keygen", "--keyfile", path])?;
    let key = fs::read(&file)?;
    ensure!(key != fs::read(node.keyfile())?, "two keys are the same");
    let mode = fs::metadata(&file)?.permissions().mode() & 0o777;
    ensure!(mode == 0o600, "the key has mode {mode:o}");

    refused(
        node.tool_command().args(["keygen", "--keyfile", path]),
        EXIT_ERROR,
        &["never overwritten"],
    )?;
    ensure!(fs::read(&file)? == key, "the old key was touched");
    let nowhere = ["keygen", "--keyfile", "/nowhere/at/all/key"];
    refused(node.tool_command().args(nowhere), EXIT_ERROR, &["/nowhere/at/all"])?;
    Ok(())
}

#[test]
fn events_are_printed_as_they_happen() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let leaver = watched.ordinary()?.last().copied().unwrap_or(3);
    let stayer = watched.others(&[leaver]).first().copied().unwrap_or(1);
    let mut command = watched.cluster.node(stayer)?.tool_command();
    let file = watched.cluster.lab().directory().join("events");
    let mut printer = command.arg("events").stdout(fs::File::create(&file)?).spawn()?;
    let wait_printed = |watched: &WatchedCluster, words: &[&str]| {
        let has_words = |_: &_| expect_words(&fs::read_to_string(&file)?, words).map(|()| true);
        watched.cluster.wait_until("printed", TIMEOUT, has_words).map(drop)
    };
    wait_printed(&watched, &["view", "members", "quorate"])?;

    // A node leaves. The events in JSON report the new membership, with the reason.
    let since = cman_e2e::cluster::now_ns();
    watched.cluster.node(leaver)?.tool_prints(&["leave"])?;
    let stayers = watched.others(&[leaver]);
    watched.watch.wait_view(&stayers, &stayers, since, TIMEOUT)?;
    let view = watched.watch.views(stayer, since)?.first().context("no view event")?.clone();
    expect_types(
        &view.fields,
        &[
            ("/at", "text"),
            ("/epoch", "number"),
            ("/coordinator", "number"),
            ("/members", "list"),
            ("/joined", "list"),
            ("/left", "list"),
            ("/transitional", "list"),
            ("/reasons/0/node", "number"),
            ("/reasons/0/reason", "text"),
            ("/reasons/0/evidence", "text"),
        ],
    )?;
    ensure!(view.fields["left"][0] == leaver && view.fields["reasons"][0]["node"] == leaver);
    let quorum = watched.watch.events(stayer)?.into_iter().find(|event| event.event == "quorum");
    expect_types(&quorum.context("no quorum event")?.fields, &[("/quorate", "bool")])?;

    watched.cluster.node_mut(leaver)?.wait_exit(TIMEOUT)?;
    let last = watched.watch.events(leaver)?.last().map(|event| event.event.clone());
    ensure!(last.as_deref() == Some("shutdown"), "the last event of the leaver is {last:?}");

    // The text output shows the departure too.
    let shown = wait_printed(&watched, &[&format!("left {leaver}")]);
    printer.kill()?;
    printer.wait()?;
    shown
}

#[test]
fn a_report_has_everything_but_the_key() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    let node = watched.cluster.node(1)?;
    let archive = watched.cluster.lab().directory().join("report.tar");
    let path = archive.to_str().context("not UTF-8")?;
    node.tool_prints(&["report", "--output", path])?;

    let unpacked = watched.cluster.lab().directory().join("report");
    fs::create_dir(&unpacked)?;
    let mut tar = Command::new("tar");
    tar.arg("-xf").arg(&archive).arg("-C").arg(&unpacked);
    let output = bounded(&mut tar, TIMEOUT)?;
    ensure!(output.status.success(), "no archive: {}", printed(&output));
    let mut everything = String::new();
    let mut names = String::new();
    for file in files_below(&unpacked)? {
        names.push_str(&file.to_string_lossy());
        names.push('\n');
        everything.push_str(&String::from_utf8_lossy(&fs::read(&file)?));
    }

    expect_words(&names, &["status", "event", "log", "conf"])?;
    expect_words(&everything, &["clusternode", "rejected_datagrams", "\"view\""])?;

    let key = fs::read_to_string(node.keyfile())?;
    let secret = key.split_whitespace().last().context("an empty key")?;
    ensure!(!everything.contains(secret), "the report holds the cluster's key");
    let mode = fs::metadata(&archive)?.permissions().mode() & 0o777;
    ensure!(mode & 0o007 == 0, "other users may read the report: mode {mode:o}");
    Ok(())
}

fn files_below(directory: &std::path::Path) -> Result<Vec<std::path::PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() { files.extend(files_below(&path)?) } else { files.push(path) }
    }
    Ok(files)
}

#[test]
fn a_sleeping_daemon_does_not_hang_its_tools() -> Result<()> {
    let mut cluster: Cluster = binaries::cluster(&Conf::new(1).token(500))?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    let node = cluster.node(1)?;

    // The results are checked only after the daemon has been resumed.
    node.pause()?;
    let status_result = refused(node.tool_command().arg("status"), EXIT_ERROR, &["no answer"]);
    let wait_result =
        refused(node.tool_command().args(["wait", "-q", "-t", "1"]), EXIT_TIMED_OUT, &[]);
    node.resume()?;
    status_result?;
    wait_result?;
    Ok(())
}
