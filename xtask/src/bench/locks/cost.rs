//! Measures what locks cost when nothing fails: the time to take and release a free lock, compared
//! with etcd, and the processor time of an idle node of cman.
//!
//! The *keeper* is the program that runs cman's services on a node. Each service has a lock of its
//! own.

use super::{
    daemons::{Daemons, NODES, System, TIMEOUT},
    print_row, spread, verdict,
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    Connection, LockSession, Socket,
    locks::{Grant, LockChange, LockName, LockTerms},
};
use cman_e2e::{
    cost::{median, processor_ns},
    node::Programs,
};
use std::{
    fs,
    process::Stdio,
    time::{Duration, Instant},
};

/// How often the lock is taken by a connection that stays, and by a new process.
const TAKES_CONNECTED: usize = 300;
const TAKES_BY_COMMAND: usize = 30;

const NO_SERVICES: usize = 0;
const PREFERRED_NODE: usize = 1;

const IDLE_LOCKS: usize = 1000;
const IDLE_SERVICES: usize = 50;
/// By this time, the keeper has finished announcing the new addresses on the network.
const IDLE_AFTER: Duration = Duration::from_secs(4);
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The goal for an idle node, in percent of one processor.
pub(super) const IDLE_PERCENT_MAX: f64 = 2.0;
/// One percent of a second.
const NS_PER_PERCENT: f64 = 1e7;

/// Prints the times for taking and releasing a lock. Each node takes it in turn, so that the
/// coordinator of cman and the leader of etcd have their share.
pub(super) fn free_lock(programs: &Programs, interrupt: &Interrupt) -> Result<()> {
    let measure =
        |system, time_with_connection: fn(&Daemons, usize) -> Result<Vec<f64>>| -> Result<_> {
            let daemons = Daemons::start(system, NO_SERVICES, PREFERRED_NODE, programs)?;
            let mut by_connection = Vec::new();
            let mut by_command = Vec::new();
            for node in NODES {
                interrupt.check()?;
                by_command.extend(time_with_command(&daemons, node)?);
                by_connection.extend(time_with_connection(&daemons, node)?);
            }
            Ok([by_connection, by_command])
        };
    let ours = measure(System::Cman, time_with_session)?;
    let theirs = measure(System::Etcd, time_with_gateway)?;

    print_row("\nFree lock, milliseconds", "cman", "Etcd", "ratio", "goal");
    let titles = ["on an open connection", "by a command that runs `true`"];
    for ((title, ours), theirs) in titles.into_iter().zip(ours).zip(theirs) {
        let ratio = median(&theirs) / median(&ours);
        let goal = verdict("faster", ratio > 1.0);
        print_row(title, &spread(&ours), &spread(&theirs), &format!("{ratio:.1}"), &goal);
    }
    Ok(())
}

/// Returns the milliseconds of each of `count` calls. One more call comes first and is not timed,
/// because it may have to wait for the new cluster.
fn timed(count: usize, mut call: impl FnMut() -> Result<()>) -> Result<Vec<f64>> {
    call()?;
    let one = |_| {
        let before = Instant::now();
        call().map(|()| before.elapsed().as_secs_f64() * 1e3)
    };
    (0..count).map(one).collect()
}

fn time_with_command(daemons: &Daemons, node: usize) -> Result<Vec<f64>> {
    timed(TAKES_BY_COMMAND, || {
        let status = daemons.command_under_lock(node)?.arg("true").status()?;
        ensure!(status.success(), "{status}: {}", daemons.cluster.log_tails());
        Ok(())
    })
}

fn session(daemons: &Daemons, node: usize) -> Result<LockSession> {
    Ok(LockSession::open(&daemons.cluster.node(node)?.run_dir(), Socket::Public, "bench")?)
}

fn next_change(session: &mut LockSession) -> Result<LockChange> {
    Ok(session.next_event(Some(TIMEOUT))?.context("the daemon gives no answer")?.change)
}

fn next_grant(session: &mut LockSession) -> Result<Grant> {
    match next_change(session)? {
        LockChange::Granted(grant) => Ok(grant),
        other => bail!("a free lock was not granted: {other:?}"),
    }
}

fn time_with_session(daemons: &Daemons, node: usize) -> Result<Vec<f64>> {
    let mut session = session(daemons, node)?;
    let terms = LockTerms::new(LockName::new("bench")?);
    timed(TAKES_CONNECTED, || {
        let id = session.request(terms.clone())?;
        next_grant(&mut session)?;
        session.release(id)?;
        ensure!(next_change(&mut session)? == LockChange::Released, "it was not released");
        Ok(())
    })
}

/// Uses the lock service of etcd through its HTTP gateway, with one lease and one connection.
fn time_with_gateway(daemons: &Daemons, node: usize) -> Result<Vec<f64>> {
    // Base64 of the name `bench`, and of the key that it has with the lease 1.
    let name = "YmVuY2g=";
    let key = "YmVuY2gvMQ==";

    // One run of curl makes all requests. This formats one of them for curl's configuration file,
    // and makes curl print its status and duration.
    let request = |path: &str, body: &str| {
        format!(
            "next\nsilent\nnoproxy *\nurl http://127.0.0.1:2379/v3/{path}\ndata {body}\n\
             write-out \"\\n%{{http_code}} %{{time_total}}\\n\"\n"
        )
    };
    let lock = request("lock/lock", &format!(r#"{{"name":"{name}","lease":1}}"#));
    let unlock = request("lock/unlock", &format!(r#"{{"key":"{key}"}}"#));
    let requests = [
        request("lease/grant", r#"{"ID":1,"TTL":600}"#).replacen("next\n", "", 1),
        (lock + &unlock).repeat(TAKES_CONNECTED),
        request("lease/revoke", r#"{"ID":1}"#),
    ];

    fs::write(daemons.file("requests"), requests.concat())?;
    let mut curl = daemons.command(node, "curl")?;
    let output = curl.args(["--config", "requests"]).stdout(Stdio::piped()).output()?;
    let output = String::from_utf8(output.stdout)?;

    // The first and the last request concern the lease. The others are pairs of lock and unlock.
    let seconds = output.lines().filter_map(|line| line.strip_prefix("200 ")?.parse().ok());
    let seconds: Vec<f64> = seconds.collect();
    let is_complete = seconds.len() == 2 * TAKES_CONNECTED + 2;
    ensure!(
        is_complete && output.matches(key).count() == TAKES_CONNECTED,
        "etcd replied: {output:.500}"
    );
    Ok(seconds[1..].chunks_exact(2).map(|pair| pair.iter().sum::<f64>() * 1e3).collect())
}

/// Prints the processor time of the daemon and the keeper, on a node that holds many locks and
/// services, and on the nodes that stand by.
pub(super) fn idle(programs: &Programs, interrupt: &Interrupt) -> Result<()> {
    let mut daemons = Daemons::start(System::Cman, IDLE_SERVICES, PREFERRED_NODE, programs)?;

    // n1 takes all services and all locks, before the other keepers start.
    let mut keepers = vec![daemons.start_keeper(1)?];
    let mut session = session(&daemons, 1)?;
    for number in 0..IDLE_LOCKS {
        session.request(LockTerms::new(LockName::new(format!("lock{number}"))?))?;
    }
    let grants = (0..IDLE_LOCKS).map(|_| next_grant(&mut session)).collect::<Result<Vec<_>>>()?;
    let mut daemon =
        Connection::open(&daemons.cluster.node(1)?.run_dir(), Socket::Public, "bench")?;
    let mut holds_all = || -> Result<bool> {
        let held =
            daemon.locks()?.into_iter().filter(|lock| lock.token.is_some() && lock.node.get() == 1);
        Ok(held.count() == IDLE_LOCKS + IDLE_SERVICES)
    };
    daemons.cluster.wait_until("n1 holds all locks", TIMEOUT, |_| holds_all())?;

    keepers.extend([daemons.start_keeper(2)?, daemons.start_keeper(3)?]);

    // `processes` has the daemon and then the keeper of each node.
    let daemon_ids = daemons.cluster.nodes().filter_map(cman_e2e::node::Node::pid);
    let processes: Vec<u32> = daemon_ids.zip(keepers).flat_map(<[u32; 2]>::from).collect();
    let spent = || processes.iter().map(|pid| processor_ns(*pid)).collect::<Result<Vec<_>>>();
    interrupt.wait(IDLE_AFTER);
    let before = spent()?;
    let start = Instant::now();
    interrupt.wait(IDLE_TIME);
    interrupt.check()?;
    let after = spent()?;
    let passed = start.elapsed().as_secs_f64();
    ensure!(
        holds_all()? && grants.iter().all(|grant| session.held_at(grant).is_some()),
        "locks were lost"
    );

    let percent = |(after, before): (&u64, u64)| {
        after.saturating_sub(before) as f64 / NS_PER_PERCENT / passed
    };
    let percents: Vec<f64> = after.iter().zip(before).map(percent).collect();

    print_row("\nIdle node, % of a core", "daemon + keeper", "", "", "goal");
    for (node, &[daemon, keeper]) in NODES.into_iter().zip(percents.as_chunks().0) {
        let role = if node == 1 { "holds all" } else { "waits for the services" };
        let sum = daemon + keeper;
        let goal = IDLE_PERCENT_MAX.to_string();
        let cell = format!("{daemon:.2} + {keeper:.2} = {sum:.2}");
        print_row(
            &format!("n{node} {role}"),
            &cell,
            "",
            "",
            &verdict(&goal, sum < IDLE_PERCENT_MAX),
        );
    }
    Ok(())
}
