//! Tests two features of the `libcman` interface on real daemons: barriers and fencing records.
//!
//! Clients register a named *barrier* and wait at it until enough nodes have arrived. A *fencing
//! record* tells all members when a node was last fenced, and by which agent. The rules are in
//! `docs/spec/barriers.md` and `docs/spec/fencing.md`.

use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    Error, Socket,
    ipc::{
        ClassicRequest, ErrorCode, Reply, Request,
        classic::{BarrierChange, FenceStatus, barrier},
    },
    split_connection::RequestConnection,
};
use cman_e2e::{
    binaries,
    cluster::Cluster,
    command::system_path,
    conf::Conf,
    poll::{self, Interval},
    timeout::TIMEOUT,
};
use cman_types::{BarrierName, NodeId};
use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    sync::Arc,
    thread::{JoinHandle, sleep, spawn},
    time::{Duration, Instant},
};

/// How long a test watches to check that nothing happens.
const QUIET_TIME: Duration = Duration::from_millis(700);

const TOKEN_MS: u64 = 500;

/// As the number of nodes of a barrier, this means all current members.
const ALL_MEMBERS: u32 = 0;

/// An arbitrary time of a fencing, in seconds since 1970.
const FENCED_AT: u64 = 1_700_000_000;

fn formed() -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    Ok(cluster)
}

fn open(cluster: &Cluster, number: usize, socket: Socket) -> Result<Arc<RequestConnection>> {
    Ok(Arc::new(RequestConnection::open(&cluster.node(number)?.run_dir(), socket, "barriers")?))
}

/// Sends a request. Returns `None` if it succeeded, and the error code if it was refused.
fn request(calls: &RequestConnection, request: ClassicRequest) -> Result<Option<ErrorCode>> {
    match calls.request(Request::Classic(request)) {
        Ok(Reply::Done) => Ok(None),
        Ok(reply) => bail!("{reply:?}"),
        Err(Error::Refused(error)) => Ok(Some(error.code)),
        Err(error) => Err(error.into()),
    }
}

fn name(name: &str) -> Result<BarrierName> {
    Ok(BarrierName::new(name.as_bytes())?)
}

fn register(calls: &RequestConnection, barrier: &str, nodes: u32) -> Result<Option<ErrorCode>> {
    request(calls, ClassicRequest::BarrierRegister { name: name(barrier)?, flags: 0, nodes })
}

fn change(
    calls: &RequestConnection,
    barrier: &str,
    change: BarrierChange,
) -> Result<Option<ErrorCode>> {
    request(calls, ClassicRequest::BarrierChange { name: name(barrier)?, change })
}

fn delete(calls: &RequestConnection, barrier: &str) -> Result<Option<ErrorCode>> {
    request(calls, ClassicRequest::BarrierDelete { name: name(barrier)? })
}

/// A thread in which a client waits at a barrier.
struct Waiter(JoinHandle<Result<Option<ErrorCode>>>);

impl Waiter {
    fn start(calls: &Arc<RequestConnection>, barrier: &str) -> Result<Self> {
        let calls = calls.clone();
        let name = name(barrier)?;
        Ok(Self(spawn(move || request(&calls, ClassicRequest::BarrierWait { name }))))
    }

    /// Checks that the client is still waiting after `QUIET_TIME`.
    fn expect_still_waiting(&self) -> Result<()> {
        sleep(QUIET_TIME);
        ensure!(!self.0.is_finished(), "it does not wait any more");
        Ok(())
    }

    /// Waits for the client's answer, which is `None` if it has passed the barrier.
    fn outcome(self) -> Result<Option<ErrorCode>> {
        let has_ended = poll::until(TIMEOUT, Interval::fixed_ms(10), || Ok(self.0.is_finished()))?;
        ensure!(has_ended, "it still waits");
        self.0.join().map_err(|_| anyhow::anyhow!("it panicked"))?
    }
}

/// Clients pass once the last node arrives, and the name can be used again after the barrier is
/// deleted (BR-06, BR-08, BR-10).
#[test]
fn no_node_passes_a_barrier_before_the_last_arrival() -> Result<()> {
    let cluster = formed()?;
    let clients: Vec<_> =
        (1..=3).map(|number| open(&cluster, number, Socket::Public)).collect::<Result<_>>()?;

    // The name `all` comes twice, to show that it can be used again.
    for (barrier, nodes) in [("fixed", 3), ("all", ALL_MEMBERS), ("all", ALL_MEMBERS)] {
        for calls in &clients {
            ensure!(register(calls, barrier, nodes)?.is_none(), "{barrier}");
        }

        let early = [Waiter::start(&clients[0], barrier)?, Waiter::start(&clients[2], barrier)?];
        early[0].expect_still_waiting()?;
        early[1].expect_still_waiting()?;
        ensure!(Waiter::start(&clients[1], barrier)?.outcome()?.is_none(), "the last one");
        for waiter in early {
            ensure!(waiter.outcome()?.is_none(), "{barrier}");
        }

        for calls in &clients {
            ensure!(delete(calls, barrier)?.is_none(), "{barrier} is not there");
            ensure!(delete(calls, barrier)? == Some(ErrorCode::NotFound), "it is still there");
        }
    }
    Ok(())
}

/// Registrations of a barrier must agree on its number of nodes, and a client that times out no
/// longer counts as arrived (BR-06, BR-07, BR-08).
#[test]
fn invalid_requests_are_refused_and_waits_time_out() -> Result<()> {
    let cluster = formed()?;
    let one = open(&cluster, 1, Socket::Public)?;
    let two = open(&cluster, 2, Socket::Public)?;

    // A barrier must be registered before a wait, and the flag `MULTISTEP` is refused.
    let wait = ClassicRequest::BarrierWait { name: name("b")? };
    ensure!(request(&one, wait)? == Some(ErrorCode::NotFound), "unknown");
    let flags = barrier::MULTISTEP | barrier::AUTODELETE;
    let steps = ClassicRequest::BarrierRegister { name: name("b")?, flags, nodes: 2 };
    ensure!(request(&one, steps)? == Some(ErrorCode::Invalid), "several steps");

    // The first registration fixes the number of nodes. Registering again is allowed.
    ensure!(register(&one, "b", 2)?.is_none(), "the first");
    ensure!(register(&two, "b", 3)? == Some(ErrorCode::Invalid), "another number");
    ensure!(register(&two, "b", 2)?.is_none(), "the same number");
    ensure!(register(&one, "b", 2)?.is_none(), "taken over");

    // Node 1 waits alone, with a timeout of two seconds.
    ensure!(change(&one, "b", BarrierChange::Timeout(2))?.is_none(), "timeout");
    let begin = Instant::now();
    ensure!(Waiter::start(&one, "b")?.outcome()? == Some(ErrorCode::TimedOut), "nobody came");
    let took = begin.elapsed();
    ensure!((1.9..10.0).contains(&took.as_secs_f64()), "{took:?} instead of two seconds");

    // Node 1 has given up, so node 2 waits. Node 1 can still change its barrier, here to have no
    // timeout. Enabling the barrier then counts as its arrival.
    let alone = Waiter::start(&two, "b")?;
    alone.expect_still_waiting()?;
    ensure!(change(&one, "b", BarrierChange::Timeout(0))?.is_none(), "not come yet");
    ensure!(change(&one, "b", BarrierChange::Enable)?.is_none(), "comes");
    ensure!(alone.outcome()?.is_none(), "both came");
    Ok(())
}

/// When a node dies, a barrier for a fixed number fails, and a barrier for all members completes
/// (G-10, BR-13). Node 1 records its inputs, and the simulator must be able to replay them.
#[test]
fn a_node_that_dies_is_not_waited_for() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(TOKEN_MS))?;
    let recording = cluster.node(1)?.state_dir().join("barriers.rec");
    let record = ["--record".to_owned(), recording.display().to_string()];
    cluster.node_mut(1)?.arguments.extend(record);
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;

    let mut waiters = Vec::new();
    for number in [1, 2] {
        for (barrier, nodes, expected) in
            [("fixed", 3, Some(ErrorCode::NodeLost)), ("all", ALL_MEMBERS, None)]
        {
            let calls = open(&cluster, number, Socket::Public)?;
            ensure!(register(&calls, barrier, nodes)?.is_none(), "{barrier}");
            waiters.push((Waiter::start(&calls, barrier)?, calls, expected));
        }
    }
    for (waiter, ..) in &waiters {
        waiter.expect_still_waiting()?;
    }

    cluster.node_mut(3)?.kill()?;
    for (waiter, _calls, expected) in waiters {
        let reported = waiter.outcome()?;
        ensure!(reported == expected, "{reported:?} instead of {expected:?}");
    }

    cluster.node_mut(1)?.stop(TIMEOUT)?;
    let mut replay = Command::new(cluster.node(1)?.program("cman-sim"));
    replay.env_clear().env("PATH", system_path()).arg("replay").arg(&recording);
    let replayed = replay.output().context("cannot run cman-sim")?;
    let printed = String::from_utf8_lossy(&replayed.stderr);
    ensure!(replayed.status.success(), "the recording is not replayed: {printed}");
    Ok(())
}

/// Runs a client of a node that waits for two nodes, and returns once it has registered.
fn process_that_waits(cluster: &Cluster, number: usize, barrier: &str) -> Result<Child> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_wait_at_barrier"));
    command.arg(cluster.node(number)?.run_dir()).args([barrier, "2"]);
    let mut child = command.stdout(Stdio::piped()).spawn().context("cannot run a client")?;
    let mut printed = String::new();
    let mut stdout = BufReader::new(child.stdout.take().context("no pipe")?);
    stdout.read_line(&mut printed)?;
    // Keep the pipe open, because the client continues to run.
    child.stdout = Some(stdout.into_inner());
    ensure!(printed == "waiting\n", "the client printed {printed:?}");
    Ok(child)
}

/// The daemon deletes the barrier of a client that is killed, whether the client is already waiting
/// or not (G-18).
#[test]
fn a_client_that_is_killed_leaves_no_barrier() -> Result<()> {
    let cluster = formed()?;
    let two = open(&cluster, 2, Socket::Public)?;
    // The delays vary how far the client has come between its registration and its wait.
    for millis in [0, 1, 5, 300] {
        let mut killed = process_that_waits(&cluster, 1, "b")?;
        ensure!(register(&two, "b", 3)? == Some(ErrorCode::Invalid), "it is registered for two");
        sleep(Duration::from_millis(millis));
        killed.kill()?;
        killed.wait()?;

        // A different number of nodes is accepted only once the old registration is gone.
        cluster
            .wait_until("the name is free", TIMEOUT, |_| Ok(register(&two, "b", 3)?.is_none()))?;
        ensure!(delete(&two, "b")?.is_none(), "it was registered");
    }

    // A running client is not disturbed by the crash of another.
    let mut killed = process_that_waits(&cluster, 1, "b")?;
    let mut passes = process_that_waits(&cluster, 1, "b")?;
    sleep(QUIET_TIME);
    killed.kill()?;
    killed.wait()?;
    ensure!(register(&two, "b", 2)?.is_none() && Waiter::start(&two, "b")?.outcome()?.is_none());
    ensure!(passes.wait()?.success(), "the other client did not pass");
    Ok(())
}

fn report_fenced(calls: &RequestConnection, node: u32, at: u64) -> Result<Option<ErrorCode>> {
    let node = NodeId::new(node).context("0 is no node")?;
    request(calls, ClassicRequest::FenceSet { node, at, agent: "fence_apc".into() })
}

/// Asks a node for the fencing record of node 3.
fn record_of_node_3(cluster: &Cluster, number: usize) -> Result<FenceStatus> {
    let node = NodeId::new(3).context("0 is no node")?;
    let calls = open(cluster, number, Socket::Public)?;
    match calls.request(Request::Classic(ClassicRequest::FenceGet { node }))? {
        Reply::Fence(status) => Ok(status),
        reply => bail!("{reply:?}"),
    }
}

/// Waits until each of these nodes records that node 3 was last fenced at the time `at`. `fenced`
/// is whether it still counts as fenced.
fn wait_for_record(cluster: &Cluster, numbers: &[usize], at: u64, fenced: bool) -> Result<()> {
    let expected = FenceStatus { at, fenced, agent: b"fence_apc".to_vec() };
    cluster.wait_until("the record everywhere", TIMEOUT, |cluster| {
        Ok(numbers
            .iter()
            .all(|&number| record_of_node_3(cluster, number).ok().as_ref() == Some(&expected)))
    })?;
    Ok(())
}

/// All members know the record of a fencing, including those that join later. The node counts as
/// fenced until it is lost again (FR-02 to FR-05).
#[test]
fn fencing_is_known_to_all_members() -> Result<()> {
    let mut cluster = formed()?;
    ensure!(record_of_node_3(&cluster, 2)? == FenceStatus::default(), "nothing has happened");
    cluster.node_mut(3)?.kill()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let not_fenced = "Node has not been fenced since it went down";
    ensure!(cluster.node(1)?.tool_prints(&["nodes", "-f"])?.contains(not_fenced), "it was not");

    // An administrator reports that node 3 has been fenced.
    let public = open(&cluster, 1, Socket::Public)?;
    ensure!(
        report_fenced(&public, 3, 1)? == Some(ErrorCode::NotPermitted),
        "only administrators report"
    );
    let admin = open(&cluster, 1, Socket::Admin)?;
    ensure!(report_fenced(&admin, 9, 1)? == Some(ErrorCode::NotFound), "there is no node 9");
    ensure!(report_fenced(&admin, 3, FENCED_AT)?.is_none(), "reported");
    ensure!(
        record_of_node_3(&cluster, 1)?.fenced,
        "the daemon that took the report shows it at once"
    );
    wait_for_record(&cluster, &[1, 2], FENCED_AT, true)?;
    for number in [1, 2] {
        let text = cluster.node(number)?.tool_prints(&["nodes", "-f"])?;
        ensure!(text.contains("Last fenced:") && text.contains("by fence_apc"), "{text}");
    }

    // Nodes that restart learn the record from the others.
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    wait_for_record(&cluster, &[1, 2, 3], FENCED_AT, true)?;
    cluster.node_mut(2)?.kill()?;
    cluster.wait_formed(&[1, 3], TIMEOUT)?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    wait_for_record(&cluster, &[1, 2, 3], FENCED_AT, true)?;

    // When node 3 is lost again, the record keeps its time, but the node is not fenced.
    cluster.node_mut(3)?.kill()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    wait_for_record(&cluster, &[1, 2], FENCED_AT, false)?;
    ensure!(cluster.node(2)?.tool_prints(&["nodes", "-f"])?.contains(not_fenced), "not since");
    Ok(())
}
