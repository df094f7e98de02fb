//! The time for a free lock, and the processor time of an idle node.

use super::{
    print_row,
    site::{BOUND, NODES, Site, System},
    spread, verdict,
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

const IDLE_LOCKS: usize = 1000;
const IDLE_SERVICES: usize = 50;
/// The announcements of new addresses end before this time.
const IDLE_AFTER: Duration = Duration::from_secs(4);
const IDLE_TIME: Duration = Duration::from_secs(10);
pub(super) const IDLE_PERCENT_MAX: f64 = 2.0;

/// Prints the times for taking and releasing a lock. Each node takes it in turn, so that the
/// coordinator of cman and the leader of etcd have their share.
pub(super) fn free_lock(programs: &Programs, interrupt: &Interrupt) -> Result<()> {
    let measure = |system, connected: fn(&Site, usize) -> Result<Vec<f64>>| -> Result<_> {
        let site = Site::start(system, 0, 1, programs)?;
        let (mut by_connection, mut by_command) = (Vec::new(), Vec::new());
        for node in NODES {
            interrupt.check()?;
            by_command.extend(with_command(&site, node)?);
            by_connection.extend(connected(&site, node)?);
        }
        Ok([by_connection, by_command])
    };
    let (ours, theirs) =
        (measure(System::Cman, with_session)?, measure(System::Etcd, with_gateway)?);
    print_row("\nFree lock, milliseconds", "cman", "Etcd", "ratio", "goal");
    let titles = ["on an open connection", "by a command that runs `true`"];
    for ((title, ours), theirs) in titles.into_iter().zip(ours).zip(theirs) {
        let ratio = median(&theirs) / median(&ours);
        let goal = verdict("faster", ratio > 1.0);
        print_row(title, &spread(&ours), &spread(&theirs), &format!("{ratio:.1}"), &goal);
    }
    Ok(())
}

/// The milliseconds of each call but the first, which may wait for a new cluster.
fn timed(count: usize, mut call: impl FnMut() -> Result<()>) -> Result<Vec<f64>> {
    call()?;
    let one = |_| {
        let before = Instant::now();
        call().map(|()| before.elapsed().as_secs_f64() * 1e3)
    };
    (0..count).map(one).collect()
}

fn with_command(site: &Site, node: usize) -> Result<Vec<f64>> {
    timed(TAKES_BY_COMMAND, || {
        let status = site.locked(node)?.arg("true").status()?;
        ensure!(status.success(), "{status}: {}", site.cluster.log_tails());
        Ok(())
    })
}

fn session(site: &Site, node: usize) -> Result<LockSession> {
    Ok(LockSession::open(&site.cluster.node(node)?.run_dir(), Socket::Public, "bench")?)
}

fn next_change(session: &mut LockSession) -> Result<LockChange> {
    Ok(session.next_event(Some(BOUND))?.context("the daemon gives no answer")?.change)
}

fn next_grant(session: &mut LockSession) -> Result<Grant> {
    match next_change(session)? {
        LockChange::Granted(grant) => Ok(grant),
        other => bail!("a free lock was not granted: {other:?}"),
    }
}

fn with_session(site: &Site, node: usize) -> Result<Vec<f64>> {
    let (mut session, terms) = (session(site, node)?, LockTerms::new(LockName::new("bench")?));
    timed(TAKES_CONNECTED, || {
        let id = session.request(terms.clone())?;
        next_grant(&mut session)?;
        session.release(id)?;
        ensure!(next_change(&mut session)? == LockChange::Released, "it was not released");
        Ok(())
    })
}

/// Uses the lock service of etcd through its HTTP gateway, with one lease and one connection.
fn with_gateway(site: &Site, node: usize) -> Result<Vec<f64>> {
    // Base64 of the name `bench`, and of the key that it has with the lease 1.
    let (name, key) = ("YmVuY2g=", "YmVuY2gvMQ==");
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
    fs::write(site.file("requests"), requests.concat())?;
    let mut curl = site.command(node, "curl")?;
    let output = curl.args(["--config", "requests"]).stdout(Stdio::piped()).output()?;
    let output = String::from_utf8(output.stdout)?;
    let seconds = output.lines().filter_map(|line| line.strip_prefix("200 ")?.parse().ok());
    let seconds: Vec<f64> = seconds.collect();
    let is_complete = seconds.len() == 2 * TAKES_CONNECTED + 2;
    ensure!(
        is_complete && output.matches(key).count() == TAKES_CONNECTED,
        "etcd replied: {output:.500}"
    );
    Ok(seconds[1..].chunks_exact(2).map(|pair| pair.iter().sum::<f64>() * 1e3).collect())
}

/// Prints the processor time of daemon and keeper, where everything is held and on the others.
pub(super) fn idle(programs: &Programs, interrupt: &Interrupt) -> Result<()> {
    let mut site = Site::start(System::Cman, IDLE_SERVICES, 1, programs)?;
    let mut keepers = vec![site.start_keeper(1)?];
    let mut session = session(&site, 1)?;
    for number in 0..IDLE_LOCKS {
        session.request(LockTerms::new(LockName::new(format!("lock{number}"))?))?;
    }
    let grants = (0..IDLE_LOCKS).map(|_| next_grant(&mut session)).collect::<Result<Vec<_>>>()?;
    let mut daemon = Connection::open(&site.cluster.node(1)?.run_dir(), Socket::Public, "bench")?;
    let mut holds_all = || -> Result<bool> {
        let held =
            daemon.locks()?.into_iter().filter(|it| it.token.is_some() && it.node.get() == 1);
        Ok(held.count() == IDLE_LOCKS + IDLE_SERVICES)
    };
    site.cluster.wait_until("n1 holds all locks", BOUND, |_| holds_all())?;
    keepers.extend([site.start_keeper(2)?, site.start_keeper(3)?]);
    let daemons = site.cluster.nodes().filter_map(cman_e2e::node::Node::pid);
    let processes: Vec<u32> = daemons.zip(keepers).flat_map(<[u32; 2]>::from).collect();
    let spent = || processes.iter().map(|pid| processor_ns(*pid)).collect::<Result<Vec<_>>>();
    interrupt.wait(IDLE_AFTER);
    let (before, start) = (spent()?, Instant::now());
    interrupt.wait(IDLE_TIME);
    interrupt.check()?;
    let (after, passed) = (spent()?, start.elapsed().as_secs_f64());
    ensure!(
        holds_all()? && grants.iter().all(|it| session.held_at(it).is_some()),
        "locks were lost"
    );
    let percent = |(after, before): (&u64, u64)| after.saturating_sub(before) as f64 / 1e7 / passed;
    let percents: Vec<f64> = after.iter().zip(before).map(percent).collect();
    print_row("\nIdle node, % of a core", "daemon + keeper", "", "", "goal");
    for (node, &[daemon, keeper]) in NODES.into_iter().zip(percents.as_chunks().0) {
        let role = if node == 1 { "holds all" } else { "waits for the services" };
        let (sum, goal) = (daemon + keeper, IDLE_PERCENT_MAX.to_string());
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
