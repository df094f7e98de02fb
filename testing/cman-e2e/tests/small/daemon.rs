//! Tests the daemon as a process: how it reacts to signals, what it tells systemd, what it logs,
//! and which files it leaves behind.
//!
//! A *view* is the agreed list of members, and the *coordinator* is the node that proposed it. The
//! event for a new view gives the reason why each missing node is gone.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{expect_nothing_left, expect_words},
    binaries,
    cases::{Loss, Scale, WatchedCluster},
    cluster::now_ns,
    conf::Conf,
    timeout::TIMEOUT,
};
use rustix::process::Signal;
use std::{
    fs,
    os::unix::net::UnixDatagram,
    time::{Duration, Instant},
};

#[test]
fn signals_mean_a_clean_leave() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    // The nodes leave from the end of this list, so the coordinator, which is first, stays.
    let mut leavers = watched.by_rank()?;
    for signal in [Signal::TERM, Signal::INT] {
        let leaver = leavers.pop().context("nobody left")?;
        let stayers = watched.others(&[leaver]);
        let since = now_ns();

        watched.cluster.node(leaver)?.signal(signal)?;
        watched.watch.wait_view(&stayers, &stayers, since, TIMEOUT)?;
        let status = watched.cluster.node_mut(leaver)?.wait_exit(TIMEOUT)?;
        ensure!(status.code() == Some(0), "after {signal:?} it ended with {status}");
        expect_nothing_left(&watched.cluster.node(leaver)?.run_dir())?;

        // The others must see a clean leave, and not a failure.
        let views = watched.watch.views(stayers.first().copied().unwrap_or(1), since)?;
        let reason = views.first().map(|view| view.fields["reasons"][0]["reason"].to_string());
        ensure!(reason.as_deref() == Some("\"left\""), "the reason was {reason:?}");

        watched.watch.remove(leaver);
        watched.all = stayers;
    }
    Ok(())
}

/// A daemon that has not found any other node yet still stops promptly.
#[test]
fn lone_candidate_ends_on_request() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3))?;
    cluster.node_mut(1)?.start()?;
    let socket = cluster.node(1)?.run_dir().join("cman.sock");
    cluster.wait_until("a socket", TIMEOUT, |_| Ok(fs::exists(&socket)?))?;

    let start = Instant::now();
    let status = cluster.node_mut(1)?.stop(TIMEOUT)?;
    ensure!(status.code() == Some(0), "it ended with {status}");
    ensure!(start.elapsed() < Duration::from_secs(5), "it took {:?}", start.elapsed());
    expect_nothing_left(&cluster.node(1)?.run_dir())
}

#[test]
fn service_manager_is_notified() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1).token(500))?;
    let node = cluster.node(1)?;
    let path = cluster.lab().directory().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut command = cluster.lab().command(1, binaries::programs()?.cmand);
    command.args(["--foreground", "--name", "n1", "--config"]).arg(node.config());
    command.arg("--keyfile").arg(node.keyfile()).env("NOTIFY_SOCKET", &path);
    command.arg("--run-dir").arg(node.run_dir()).arg("--state-dir").arg(node.state_dir());
    let mut daemon = command.stderr(fs::File::create(node.log_file())?).spawn()?;

    // Results are checked only after the daemon has ended, so that a failure leaves no process.
    let ready = wait_for(&socket, "READY=1");
    let answers = node.status();
    let pid = rustix::process::Pid::from_child(&daemon);
    rustix::process::kill_process(pid, Signal::TERM)?;
    let stopping = wait_for(&socket, "STOPPING=1");
    let status = daemon.wait()?;

    ready.and(stopping)?;
    answers.context("it was ready and did not answer")?;
    ensure!(status.code() == Some(0), "it ended with {status}");
    Ok(())
}

/// Waits for a notification of the `sd_notify` protocol that has this line.
fn wait_for(socket: &UnixDatagram, word: &str) -> Result<()> {
    let mut buffer = [0; 4096];
    loop {
        let length = socket.recv(&mut buffer).with_context(|| format!("no {word}"))?;
        let printed =
            String::from_utf8_lossy(buffer.get(..length).unwrap_or_default()).into_owned();
        if printed.lines().any(|line| line == word) {
            return Ok(());
        }
    }
}

#[test]
fn the_log_explains_a_death() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let Loss { victim, stayers, since } = watched.lose_node()?;
    for number in stayers {
        let evicted = format!("warning: n{victim} was evicted");
        // Clients receive the new view a moment before the log does.
        watched.cluster.wait_until("the log reports it", TIMEOUT, |cluster| {
            let log = cluster.node(number)?.log();
            let reported = log.lines().rfind(|line| line.contains(&format!("n{victim}")));
            let reported = reported.context("no line about it")?;
            let words = expect_words(reported, &["no heartbeat", "ms", "detected by n"]);
            Ok(words.and_then(|()| expect_words(&log, &[&evicted])).is_ok())
        })?;

        let views = watched.watch.views(number, since)?;
        let reason = views.first().map(|view| view.fields["reasons"][0].to_string());
        expect_words(&reason.unwrap_or_default(), &["silent"])?;
    }
    Ok(())
}
