//! Tests the daemon's client sockets when one end misbehaves: clients that send garbage, use up all
//! connections or stop reading, and a fake daemon that sends garbage to `cman_tool`.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::now_ns,
    conf::Conf,
    node::Node,
};
use cman_types::Prng;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    io::{Read, Write},
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread::{sleep, spawn},
    time::{Duration, Instant},
};

/// A healthy daemon answers within this time, even on a busy machine.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// A number of idle connections that exceeds the daemon's limit.
const SILENT_CLIENTS: usize = 4200;

#[test]
fn the_daemon_survives_its_clients() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    let node = watched.cluster.node(watched.coordinator()?)?;
    let run_dir = node.run_dir();
    let since = now_ns();
    let mut random = Prng::new(1);

    for socket in ["cman.sock", "admin.sock"].map(|name| run_dir.join(name)) {
        for _ in 0..50 {
            let size = random.index(4000);
            send_bytes(&socket, &random.bytes(size))?;
        }
        // Send only headers, which begin with the length of the body and the kind of message. Most
        // announce a body that never comes.
        for kind in 0..64_u16 {
            for length in [0, 1, 0x00ff_ffff, u32::MAX] {
                let mut frame = length.to_le_bytes().to_vec();
                frame.extend(kind.to_le_bytes());
                frame.extend(1_u16.to_le_bytes());
                send_bytes(&socket, &frame)?;
            }
        }
        // Send half a header, one byte at a time, and hang up.
        let mut slow = UnixStream::connect(&socket)?;
        for byte in [4, 0, 0, 0, 1] {
            // The daemon may already have closed the connection.
            let _ = slow.write_all(&[byte]);
        }
    }

    // On a busy machine, the daemon may drop the first idle clients before the last have connected,
    // so this gets three attempts.
    exhaust_connections(node)
        .or_else(|_| exhaust_connections(node))
        .or_else(|_| exhaust_connections(node))?;

    // Closed connections make room. Until then the daemon may reject others.
    let start = Instant::now();
    let status = loop {
        match node.status() {
            Ok(status) => break status,
            Err(error) if start.elapsed() >= ANSWER_MAX => return Err(error),
            Err(_) => sleep(Duration::from_millis(50)),
        }
    };
    ensure!(status.is_formed(&[1, 2, 3]), "the cluster suffered: {:?}", status.view);
    // No node has seen a change of members or of quorum.
    watched.watch.expect_unchanged(&watched.all, since)?;
    Ok(())
}

/// Opens more idle connections than the daemon allows. Checks that another client is rejected with
/// a reason, and that administrators can still connect.
fn exhaust_connections(node: &Node) -> Result<()> {
    // The test itself needs a file descriptor for each connection.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let socket = node.run_dir().join("cman.sock");
    let silent: Vec<_> =
        (0..SILENT_CLIENTS).map_while(|_| UnixStream::connect(&socket).ok()).collect();
    ensure!(silent.len() > 10, "only {} clients may connect at once", silent.len());

    let mut late = UnixStream::connect(&socket)?;
    // The daemon accepts thousands of connections before this one.
    late.set_read_timeout(Some(ANSWER_MAX * 10))?;
    let mut reported = Vec::new();
    late.read_to_end(&mut reported)?;
    expect_words(&String::from_utf8_lossy(&reported), &["too many clients"])?;

    // `cman_tool` runs as an administrator, so it still gets answers. The error about an unknown
    // node is such an answer.
    expect_words(&node.tool_prints(&["overview", "--json"])?, &["client-limit"])?;
    refused(node.tool_command().args(["kill", "-n", "nobody"]), EXIT_ERROR, &["no node nobody"])?;
    Ok(())
}

/// Sends raw bytes on a new connection, and waits only briefly for a reply.
fn send_bytes(socket: &Path, bytes: &[u8]) -> Result<()> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(Duration::from_millis(1)))?;
    // The daemon may hang up in the middle, and may or may not answer.
    let _ = stream.write_all(bytes);
    let _ = stream.read(&mut [0; 64]);
    Ok(())
}

#[test]
fn a_client_that_never_listens_hurts_only_itself() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale { token_ms: Some(500), ..Scale::short() }, 3)?;
    let node = watched.cluster.node(1)?;
    let mut deaf = node.tool_command();
    let mut deaf = deaf.args(["events", "--json"]).stdout(std::process::Stdio::piped()).spawn()?;
    // The first byte of output shows that the client has subscribed. Then it is frozen.
    deaf.stdout.as_mut().map(|events| events.read_exact(&mut [0])).transpose()?;
    let pid = rustix::process::Pid::from_child(&deaf);
    rustix::process::kill_process(pid, rustix::process::Signal::STOP)?;

    // Cause events that it does not read. Errors are returned only after the client has been
    // killed, so that no frozen process stays behind.
    let outcome = (1..=3).try_for_each(|_| {
        watched.cluster.node_mut(3)?.stop(Duration::from_secs(10))?;
        watched.restore(&[3])
    });
    let start = Instant::now();
    let status = watched.cluster.node(1)?.status();
    let took = start.elapsed();

    deaf.kill()?;
    deaf.wait()?;
    outcome?;
    ensure!(status?.is_formed(&[1, 2, 3]) && took < ANSWER_MAX, "the answer took {took:?}");
    Ok(())
}

#[test]
fn tool_survives_a_malformed_daemon() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let node = cluster.node(1)?;
    static IS_FINISHED: AtomicBool = AtomicBool::new(false);
    let socket = node.run_dir().join("cman.sock");
    let listener = UnixListener::bind(&socket)?;
    // No daemon runs. In its place, this thread answers each connection with random bytes.
    let impostor = spawn(move || {
        let mut random = Prng::new(2);
        while !IS_FINISHED.load(Ordering::Relaxed) {
            let Ok((mut client, _)) = listener.accept() else { return };
            let size = random.index(2000);
            // The tool may hang up first.
            let _ = client.write_all(&random.bytes(size));
        }
    });

    let mut outcome = Ok(());
    for verb in [&["status"][..], &["nodes"], &["version"], &["wait", "-t", "2"], &["events"]] {
        let printed = refused(node.tool_command().args(verb), EXIT_ERROR, &[]);
        outcome = outcome.and(printed.map(drop));
    }

    // The last connection wakes the thread, which is waiting in `accept`.
    IS_FINISHED.store(true, Ordering::Relaxed);
    drop(UnixStream::connect(&socket)?);
    ensure!(impostor.join().is_ok(), "the impostor panicked");
    outcome
}
