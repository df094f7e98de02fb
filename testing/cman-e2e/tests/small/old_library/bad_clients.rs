//! Checks that a misbehaving client of the original `libcman` harms only itself (CL-01, CL-02,
//! CL-11).
//!
//! The clients here send garbage, never read, or use up all connections. Some bind a *port*, which
//! is a number under which cman delivers data messages to a client.
//!
//! `status` sends a command and returns the number in its answer: 0 if `BIND` has succeeded, and 1
//! if `IS_ACTIVE` finds a working daemon.

use super::*;
use anyhow::ensure;
use cman_e2e::timeout::TIMEOUT;
use cman_types::Prng;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    io::{ErrorKind, Read, Write},
    os::unix::net::UnixStream,
    time::Duration,
};

const PORT: i32 = 11;
const OTHER_PORT: i32 = 12;
/// The node id that addresses a data message to every node.
const ALL_NODES: i32 = 0;

#[test]
fn the_daemon_survives_garbage_and_half_messages() -> Result<()> {
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let mut random = Prng::new(3);
    let mut well_behaved = OldClient::open(node, SocketKind::Client)?;

    for socket in [SocketKind::Client, SocketKind::Admin] {
        let send_bytes = |bytes: &[u8]| -> Result<()> {
            let mut stream = UnixStream::connect(node.run_dir().join(socket.file()))?;
            stream.set_read_timeout(Some(Duration::from_millis(1)))?;
            // The daemon may hang up in the middle, and may or may not answer.
            let _ = stream.write_all(bytes);
            let _ = stream.read(&mut [0; 64]);
            Ok(())
        };

        for _ in 0..50 {
            let size = random.index(4000);
            send_bytes(&random.bytes(size))?;
        }

        // Every command number (the highest is below 0x110), with a random body, both complete and
        // cut in half. Only the commands that would end the daemon are left out.
        let ends_daemon = |number: u32| {
            matches!(
                number | command::ADMIN_BIT,
                command::KILL | command::LEAVE | command::SHUTDOWN
            )
        };
        for number in (0..0x110).filter(|&number| !ends_daemon(number)) {
            for number in [number, number | command::ADMIN_BIT] {
                let size = random.index(1600);
                let bytes = message(number, &random.bytes(size))?;
                send_bytes(&bytes)?;
                send_bytes(&bytes[..bytes.len() / 2])?;
            }
        }

        // The length field of this message claims 4 GiB.
        let mut endless = message(command::ALL_NODES, &[])?;
        endless[8..12].copy_from_slice(&u32::MAX.to_ne_bytes());
        endless.resize(1 << 20, 0);
        send_bytes(&endless)?;
    }

    ensure!(well_behaved.status(command::IS_ACTIVE, &[])? == 1);
    OldClient::open(node, SocketKind::Client)?.status(command::IS_QUORATE, &[])?;
    Ok(())
}

#[test]
fn only_the_client_that_does_not_read_is_disconnected() -> Result<()> {
    /// More messages than the daemon queues for one client.
    const MESSAGES: u32 = 50_000;
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let mut deaf = OldClient::open(node, SocketKind::Client)?;
    ensure!(deaf.status(command::BIND, &ints(&[PORT]))? == 0);
    let mut other = OldClient::open(node, SocketKind::Client)?;
    ensure!(other.status(command::BIND, &ints(&[OTHER_PORT]))? == 0);
    let before = node.status()?.daemon.rss_bytes;

    // `other` floods the deaf client. It also sends itself a few messages, which must all arrive.
    let payload = vec![7; 1400];
    for number in 0..MESSAGES {
        other.send_command(
            command::SEND_DATA,
            &[&ints(&[ALL_NODES, PORT])[..], &payload].concat(),
        )?;
        if number % 10_000 == 0 {
            other.send_command(
                command::SEND_DATA,
                &[&ints(&[ALL_NODES, OTHER_PORT])[..], &number.to_ne_bytes()].concat(),
            )?;
        }
    }
    for number in (0..MESSAGES).step_by(10_000) {
        let payload = number.to_ne_bytes().to_vec();
        other.wait_for(&Notice::Data { node: 1, port: OTHER_PORT, payload })?;
    }

    // The daemon has not kept the flood in memory, but has disconnected the deaf client.
    let grown = node.status()?.daemon.rss_bytes.saturating_sub(before);
    ensure!(grown < 200 << 20, "the daemon has grown by {grown} bytes");
    deaf.wait_for_the_end()?;
    let mut next = OldClient::open(node, SocketKind::Client)?;
    cluster.wait_until("the port is free", TIMEOUT, |_| {
        Ok(next.status(command::BIND, &ints(&[PORT]))? == 0)
    })?;
    Ok(())
}

#[test]
fn idle_clients_cannot_lock_out_administrators() -> Result<()> {
    /// More than the daemon accepts. Each of these clients counts as two connections.
    const SILENT: usize = 2100;
    // The test itself needs a file descriptor for each client.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;

    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let silent: Vec<_> =
        (0..SILENT).map_while(|_| OldClient::open(node, SocketKind::Client).ok()).collect();
    ensure!(silent.len() > 10, "only {} clients may connect at once", silent.len());

    // One more client is turned away, but administrators and tools still get answers.
    OldClient::open(node, SocketKind::Client)?.wait_for_the_end()?;
    ensure!(OldClient::open(node, SocketKind::Admin)?.status(command::IS_ACTIVE, &[])? == 1);
    node.tool_prints(&["status"])?;

    drop(silent);
    cluster.wait_until("room again", TIMEOUT, |_| {
        Ok(OldClient::open(node, SocketKind::Client)?.status(command::IS_ACTIVE, &[])? == 1)
    })?;
    Ok(())
}

/// A client sends messages to itself, and never reads them. It must be disconnected, because it
/// would otherwise block forever in its next write.
#[test]
fn client_that_ignores_its_own_messages_is_disconnected() -> Result<()> {
    const MORE_THAN_QUEUE_LIMIT: usize = 80 << 20;
    let cluster = formed(1)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(client.status(command::BIND, &ints(&[PORT]))? == 0);

    // 1492 bytes are the longest payload.
    let data = [ints(&[ALL_NODES, PORT]), vec![7; 1492]].concat();
    let mut sent = 0;
    let end = loop {
        ensure!(sent < MORE_THAN_QUEUE_LIMIT, "{sent} bytes wait for it");
        match client.send_command(command::SEND_DATA, &data) {
            Ok(()) => sent += data.len(),
            Err(error) => break error,
        }
    };

    let kind = end.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
    let hung_up = [Some(ErrorKind::BrokenPipe), Some(ErrorKind::ConnectionReset)];
    ensure!(hung_up.contains(&kind), "after {sent} bytes: {end}");
    Ok(())
}
