//! Tests changes of the configuration while the cluster runs.
//!
//! An operator edits the file on one node, raises its version, and runs `cman_tool version -r`. All
//! members store the new version, and then switch to it together.
//!
//! The *token* is the timeout after which a silent member counts as dead. A *lease* is a node's
//! permission to act for a limited time, and a longer token means longer leases. A *view* is the
//! agreed list of members, and the *coordinator* is the node that proposed it.
//!
//! A `WatchedCluster` follows the events of its nodes in `watch`. `watch.remove` stops following a
//! node whose daemon is about to end, and `most_changes` counts the changes of view and of quorum.

use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, printed, refused},
    binaries,
    cases::{Scale, WatchedCluster, key_rotation},
    cluster::{Cluster, now_ns},
    conf::Conf,
    figure::check_all,
    lab::Lab,
    load,
    node::Node,
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, ChildStderr, Command, Stdio},
    thread::sleep,
    time::Duration,
};

fn conf(version: u64, nodes: usize) -> Conf {
    Conf { version, nodes, ..Scale::short().conf(nodes) }
}

/// Starts a cluster of three nodes, on a network that has two more machines.
fn watched() -> Result<WatchedCluster> {
    let cluster = Cluster::in_lab(Lab::new(5)?, &conf(1, 3).to_xml(), &binaries::programs()?)?;
    WatchedCluster::started(cluster, &[1, 2, 3])
}

/// Writes a new file on one node, and asks that node to bring it into force.
fn update(watched: &WatchedCluster, number: usize, text: &str) -> Result<()> {
    let node = watched.cluster.node(number)?;
    node.configure_text(text)?;
    node.tool_prints(&["version", "-r"])?;
    Ok(())
}

fn wait_version(watched: &WatchedCluster, numbers: &[usize], version: u64) -> Result<()> {
    watched.cluster.wait_until("one version everywhere", TIMEOUT, |cluster| {
        let mut statuses = cluster.statuses(numbers).into_iter();
        Ok(statuses.all(|status| status.is_ok_and(|status| status.config_version == version)))
    })?;
    Ok(())
}

/// Node 3 is cut off while it still has a long lease from before the token was lowered. The others
/// reboot, and must not get quorum until that lease has ended. They know the longer token from the
/// file `token` in their state directory (R-86).
#[test]
fn a_boot_after_a_lowered_token_waits_for_the_earlier_leases() -> Result<()> {
    // Remove the stored copy of version 2, so that only the file `token` has the longer token.
    boot_after_lowered_token(|state| Ok(fs::remove_file(state.join("cluster.conf.2"))?))
}

/// Without a usable file `token`, the nodes find the longer token in their stored copy of version
/// 2.
#[test]
fn earlier_versions_stand_in_for_a_damaged_token_file() -> Result<()> {
    boot_after_lowered_token(|state| Ok(fs::write(state.join("token"), "")?))
}

/// Runs the scenario of the two tests above. `damage` changes the state directory of each node that
/// reboots.
fn boot_after_lowered_token(damage: fn(&Path) -> Result<()>) -> Result<()> {
    let cluster = binaries::cluster(&conf(1, 3).token(1000))?;
    let mut watched = WatchedCluster::started(cluster, &[1, 2, 3])?;

    // The token is raised, and then lowered.
    for (version, token) in [(2, 8000), (3, 500)] {
        update(&watched, 1, &conf(version, 3).token(token).to_xml())?;
        wait_version(&watched, &[1, 2, 3], version)?;
        // Let the nodes exchange heartbeats with this token.
        sleep(Duration::from_secs(1));
    }

    let cluster = &mut watched.cluster;
    cluster.lab_mut().partition(&[&[1, 2], &[3]])?;
    cluster.kill_together(&[1, 2])?;
    for number in [1, 2] {
        // A boot empties the run directory.
        fs::remove_file(cluster.node(number)?.run_dir().join("lease"))?;
        damage(&cluster.node(number)?.state_dir())?;
        cluster.node_mut(number)?.start()?;
    }
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    ensure!(!cluster.node(3)?.status()?.quorum.quorate, "two sides have quorum");

    // Once the long leases have ended, the file records the lower token.
    let token = cluster.node(1)?.state_dir().join("token");
    let is_lowered = |_: &Cluster| Ok(fs::read(&token)?.ends_with(b"\n500\n"));
    cluster.wait_until("the lower token", TIMEOUT, is_lowered)?;
    Ok(())
}

/// While messages flow among five members, a node is added, the coordinator is removed, and the
/// token, the port and the transport change. The members that stay never lose quorum.
#[test]
fn everything_changes_under_load() -> Result<()> {
    let cluster = Cluster::in_lab(Lab::new(6)?, &conf(1, 5).to_xml(), &binaries::programs()?)?;
    let mut watched = WatchedCluster::started(cluster, &[1, 2, 3, 4, 5])?;
    let removed = watched.coordinator()?;
    let stay = watched.others(&[removed]);
    let since = now_ns();
    // One of the members that stay sends to a process group, and the others receive.
    let start_load = |&number: &usize| {
        let work = if number == stay[0] { "send --rate 300 --size 400" } else { "receive" };
        let arguments = format!("{work} --group busy --members 4 --count 4500");
        load::start(watched.cluster.node(number)?, &arguments)
    };
    let load = stay.iter().map(start_load).collect::<Result<Vec<_>>>()?;

    // Add node 6.
    update(&watched, stay[0], &conf(2, 6).to_xml())?;
    watched.cluster.node(6)?.configure(&conf(2, 6))?;
    watched.cluster.node_mut(6)?.start()?;
    watched.cluster.wait_formed(&[1, 2, 3, 4, 5, 6], TIMEOUT)?;

    // Remove the coordinator from the file. Its daemon then exits.
    let text = |version, token: u64, cman: &str| {
        let conf = Conf { cman: cman.to_owned(), ..conf(version, 6) };
        let text = conf.token(token).to_xml();
        let gone = format!("nodeid=\"{removed}\"");
        let kept = text.lines().filter(|line| !line.contains(&gone));
        kept.fold(String::new(), |text, line| text + line + "\n")
    };
    watched.watch.remove(removed);
    update(&watched, stay[1], &text(3, 1000, ""))?;
    let ended = watched.cluster.node_mut(removed)?.wait_exit(TIMEOUT)?;
    ensure!(ended.success(), "the removed node failed");
    let members: Vec<usize> = stay.iter().copied().chain([6]).collect();
    watched.cluster.wait_formed(&members, TIMEOUT)?;

    // Change the token, the port and the transport, each time from another member.
    let changes = [
        (800, ""),
        (800, "port=\"6809\""),
        (800, "port=\"6809\" transport=\"udpu\""),
        (800, "port=\"6809\""),
        (1000, "port=\"6809\""),
    ];
    for ((version, (token, cman)), number) in (4..).zip(changes).zip(members.iter().cycle()) {
        update(&watched, *number, &text(version, token, cman))?;
        wait_version(&watched, &members, version)?;
    }

    // All have received the same messages in the same order.
    load::finish_alike(load, TIMEOUT)?;
    let changes = watched.watch.most_changes(&stay, since)?;
    ensure!(changes.quorum == 0, "{changes:?}\n{}", watched.watch.timeline());
    Ok(())
}

/// A starting node may have a newer configuration than the members, or an older one. In both cases
/// all end up with the newer one.
#[test]
fn a_starting_node_brings_or_gets_the_newer_configuration() -> Result<()> {
    let mut watched = watched()?;
    let since = now_ns();

    // Node 4, which the members do not know, starts with a version that lists it.
    watched.cluster.node(4)?.configure(&conf(2, 4))?;
    watched.cluster.node_mut(4)?.start()?;
    watched.cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;
    wait_version(&watched, &[1, 2, 3, 4], 2)?;

    // Node 3 misses version 3, and receives it when it starts again.
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    update(&watched, 1, &conf(3, 5).to_xml())?;
    watched.cluster.node_mut(3)?.start()?;
    watched.cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;
    wait_version(&watched, &[1, 2, 3, 4], 3)?;
    watched.cluster.wait_until("the file of node 3", TIMEOUT, |cluster| {
        let file = fs::read_to_string(cluster.node(3)?.config())?;
        Ok(file.starts_with(conf(3, 5).to_xml().trim_end()) && file.contains("written by cmand"))
    })?;

    let changes = watched.watch.most_changes(&[1, 2], since)?;
    ensure!(changes.quorum == 0, "{changes:?}\n{}", watched.watch.timeline());
    Ok(())
}

/// Nobody switches if one member cannot store the configuration, and the command says which one.
#[test]
fn a_member_that_cannot_store_it_is_named() -> Result<()> {
    let watched = watched()?;
    // A directory in the place of the file makes the write fail.
    let next = watched.cluster.node(2)?.state_dir().join("cluster.conf.next");
    fs::create_dir_all(next.join("full"))?;
    let node = watched.cluster.node(1)?;
    node.configure(&conf(2, 3))?;
    let words = ["version 1 stays in force on all nodes", "n2: it cannot be stored"];
    refused(node.tool_command().args(["version", "-r"]), EXIT_ERROR, &words)?;
    wait_version(&watched, &[1, 2, 3], 1)?;

    fs::remove_dir_all(next)?;
    node.tool_prints(&["version", "-r"])?;
    wait_version(&watched, &[1, 2, 3], 2)
}

/// Updates meet packet loss, the death of the coordinator, and a partition. The members of a view
/// always end up with one version, and only the side with quorum gets a new one.
#[test]
fn faults_during_an_update_leave_one_version() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 5)?;
    let all = [1, 2, 3, 4, 5];

    // An update despite packet loss.
    let loss_percent = 30.0;
    watched.cluster.lab_mut().loss_all(loss_percent)?;
    update(&watched, 1, &conf(2, 5).to_xml())?;
    wait_version(&watched, &all, 2)?;
    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&all, TIMEOUT)?;

    // The coordinator dies during an update.
    let coordinator = watched.coordinator()?;
    let others = watched.others(&[coordinator]);
    let node = watched.cluster.node(others[0])?;
    node.configure(&conf(3, 5))?;
    let mut request = node.tool_command().args(["version", "-r"]).spawn()?;
    watched.watch.remove(coordinator);
    watched.cluster.node_mut(coordinator)?.kill()?;
    watched.cluster.wait_formed(&others, TIMEOUT)?;
    // The switch was decided before the death, or the next coordinator continues it.
    ensure!(request.wait()?.success(), "the update failed");
    wait_version(&watched, &others, 3)?;
    watched.cluster.node_mut(coordinator)?.start()?;
    watched.cluster.wait_formed(&all, TIMEOUT)?;
    wait_version(&watched, &all, 3)?;

    // An update during a partition. The former coordinator is put on the majority side, because a
    // second loss so soon after the first would delay its rejoin.
    let (cut_off, connected) = others.split_at(2);
    let mut majority = [connected, &[coordinator]].concat();
    majority.sort_unstable();
    watched.cluster.lab_mut().partition(&[&majority, cut_off])?;
    watched.cluster.wait_formed(&majority, TIMEOUT)?;

    // A node without quorum cannot bring a new version into force. It gets its old file back,
    // because it would otherwise propose the new one later.
    let alone = watched.cluster.node(cut_off[0])?;
    alone.configure(&conf(5, 5))?;
    refused(alone.tool_command().args(["version", "-r"]), EXIT_ERROR, &["only with quorum"])?;
    alone.configure(&conf(3, 5))?;

    // The majority can, and the others get that version after the repair.
    update(&watched, majority[0], &conf(4, 5).to_xml())?;
    wait_version(&watched, cut_off, 3)?;
    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&all, TIMEOUT)?;
    wait_version(&watched, &all, 4)
}

/// A file that was copied to stopped nodes must not change how votes are counted at their start.
/// They get quorum by the version that they had agreed on, and then propose the new one (CF-07).
#[test]
fn a_copied_file_is_a_proposal() -> Result<()> {
    let mut watched = watched()?;
    for number in [1, 2, 3] {
        watched.watch.remove(number);
        watched.cluster.node_mut(number)?.stop(TIMEOUT)?;
        watched.cluster.node(number)?.configure(&conf(2, 5))?;
    }

    watched.cluster.node_mut(1)?.start()?;
    watched.cluster.node_mut(2)?.start()?;
    // Two nodes have quorum by the old file, which lists three, but not by the new one with five.
    watched.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    wait_version(&watched, &[1, 2], 2)?;
    expect_words(&watched.cluster.node(1)?.log(), &["proposes version 2", "by version 1"])
}

/// The port, the multicast address and the transport change while messages flow. A node that was
/// down meanwhile still finds the others (CF-09).
#[test]
fn the_network_changes_under_load() -> Result<()> {
    let mut watched = watched()?;
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    watched.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let since = now_ns();
    let receiver =
        load::start(watched.cluster.node(2)?, "receive --group busy --members 2 --count 3600")?;
    let sender = load::start(
        watched.cluster.node(1)?,
        "send --group busy --members 2 --size 400 --rate 300 --count 3600",
    )?;

    let conf_with =
        |version, cman: &str| Conf { cman: cman.to_owned(), ..conf(version, 3) }.to_xml();
    let other_group = conf_with(3, "port=\"6809\"")
        .replace("port=\"6809\"/>", "port=\"6809\"><multicast addr=\"239.192.7.7\"/></cman>");
    // Each new configuration, with a text that the status must then show.
    let networks = [
        (conf_with(2, "port=\"6809\""), "239.192."),
        (other_group, "239.192.7.7"),
        (conf_with(4, "port=\"6809\" transport=\"udpu\""), "6809"),
    ];
    for (version, (text, shown)) in (2..).zip(&networks) {
        update(&watched, 1, text)?;
        wait_version(&watched, &[1, 2], version)?;
        sleep(Duration::from_secs(2)); // More than a token.
        expect_words(
            &printed(&watched.cluster.node(2)?.tool(&["status", "-l"])?),
            &["6809", shown],
        )?;
    }
    load::finish_alike(vec![sender, receiver], TIMEOUT)?;
    let changes = watched.watch.most_changes(&[1, 2], since)?;
    ensure!((changes.views, changes.quorum) == (0, 0), "{}", watched.watch.timeline());

    // Node 3 returns with version 1, and so with the original port.
    update(&watched, 2, &conf_with(5, "port=\"6809\""))?;
    watched.cluster.node_mut(3)?.start()?;
    watched.cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    wait_version(&watched, &[1, 2, 3], 5)
}

/// The key with which the nodes encrypt is replaced while messages flow, a member is disconnected,
/// and the coordinator dies. Afterwards nobody accepts the old keys (R-198).
#[test]
fn the_key_rotates_under_load() -> Result<()> {
    check_all(&key_rotation::key_rotation(&Scale::short())?)
}

/// A rotation with a key file that the daemon does not use is refused before anything changes.
/// Without `-k`, the tool asks the daemon for its file.
#[test]
fn a_key_rotates_only_in_the_file_of_the_daemon() -> Result<()> {
    let watched = watched()?;
    let node = watched.cluster.node(1)?;
    let version = node.status()?.config_version;
    let other = node.run_dir().join("other.key");
    fs::write(&other, fs::read(node.keyfile())?)?;
    let named = ["key", "rotate", "-k", &other.display().to_string()].map(str::to_owned);
    refused(
        node.tool_command().args(&named),
        EXIT_ERROR,
        &["The key file of the daemon is", "other.key"],
    )?;
    ensure!(node.status()?.config_version == version, "the configuration has changed");

    let since = now_ns();
    node.tool_prints(&["key", "rotate"])?;
    let changes = watched.watch.most_changes(&[1, 2, 3], since)?;
    ensure!((changes.views, changes.quorum) == (0, 0), "{}", watched.watch.timeline());
    Ok(())
}

/// Encryption is switched off and on again, without a restart.
#[test]
fn encryption_changes_at_run_time() -> Result<()> {
    let watched = watched()?;
    let since = now_ns();
    for (version, plain, shown) in [(2, true, "off"), (3, false, "on")] {
        update(&watched, 1, &Conf { plain, ..conf(version, 3) }.to_xml())?;
        wait_version(&watched, &[1, 2, 3], version)?;
        sleep(Duration::from_secs(1)); // More than a token.
        let output = printed(&watched.cluster.node(2)?.tool(&["status", "-l"])?);
        expect_words(&output, &[&format!("Encryption: {shown}")])?;
    }
    let changes = watched.watch.most_changes(&[1, 2, 3], since)?;
    ensure!(changes.quorum == 0, "{}", watched.watch.timeline());
    Ok(())
}

/// The default multicast address is derived from the cluster id, so it changes too.
#[test]
fn the_cluster_id_changes_while_nodes_restart() -> Result<()> {
    let mut watched = watched()?;
    update(&watched, 1, &Conf { cman: "cluster_id=\"9\"".into(), ..conf(2, 3) }.to_xml())?;
    for number in [1, 2, 3] {
        expect_words(&watched.cluster.node(number)?.tool_prints(&["status"])?, &["Cluster Id: 9"])?;
        watched.watch.remove(number);
        watched.cluster.node_mut(number)?.stop(TIMEOUT)?;
        watched.cluster.node_mut(number)?.start()?;
        watched.cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    }
    Ok(())
}

/// Delays each `fsync` of a daemon by 11 s, until this is dropped.
struct SlowDisk {
    strace: Child,
    /// strace ends if nobody can read what it reports.
    _reports: BufReader<ChildStderr>,
}

impl SlowDisk {
    fn of(node: &Node) -> Result<Self> {
        let pid = node.pid().context("the daemon does not run")?.to_string();
        let delay = "inject=fsync,fdatasync:delay_enter=11000000";
        let mut strace = Command::new("strace")
            .args(["-f", "-p", &pid, "-e", "trace=fsync,fdatasync", "-e", delay, "-o", "/dev/null"])
            .stderr(Stdio::piped())
            .spawn()?;
        let mut reports = BufReader::new(strace.stderr.take().context("no standard error")?);
        let mut line = String::new();
        reports.read_line(&mut line)?;
        ensure!(line.contains("attached"), "{line}");
        Ok(Self { strace, _reports: reports })
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // On SIGTERM, strace detaches, and the daemon continues.
        let ended = kill_process(Pid::from_child(&self.strace), Signal::TERM)
            .map_err(Into::into)
            .and_then(|()| self.strace.wait());
        if let Err(why) = ended {
            eprintln!("strace still runs: {why:#}");
        }
    }
}

/// The members abandon a change because node 3 does not store it in time. A key rotation that
/// follows must reach either all members or none. Otherwise node 3 would lack the key, and the next
/// restart of another node would cost the cluster its quorum.
#[test]
fn a_slow_disk_leaves_no_member_without_the_key() -> Result<()> {
    let mut watched = watched()?;
    let slow = SlowDisk::of(watched.cluster.node(3)?)?;
    let other = conf(2, 3).token(1500);
    let Err(refusal) = update(&watched, 1, &other.to_xml()) else { bail!("the disk is fast") };
    expect_words(&refusal.to_string(), &["n3", "has not stored it within"])?;

    // The rotation may succeed or fail. The restarts below show that all members share a key.
    let rotated = watched.cluster.node(1)?.tool(&["key", "rotate"])?;
    drop(slow);
    println!("the rotation: {}", printed(&rotated));

    for restarted in [1, 2] {
        watched.cluster.node_mut(restarted)?.kill()?;
        watched.cluster.node_mut(restarted)?.start()?;
        watched.cluster.wait_formed(&[1, 2, 3], TIMEOUT * 2)?;
    }
    Ok(())
}
