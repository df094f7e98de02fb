//! CL-01, CL-02, CL-11: misbehaving clients affect only themselves.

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

#[test]
fn the_daemon_survives_garbage_and_half_messages() -> Result<()> {
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let mut random = Prng::new(3);
    let mut well_behaved = OldClient::open(node, SocketKind::Client)?;
    for socket in [SocketKind::Client, SocketKind::Admin] {
        let send_bytes = |words: &[u8]| -> Result<()> {
            let mut stream = UnixStream::connect(node.run_dir().join(socket.file()))?;
            stream.set_read_timeout(Some(Duration::from_millis(1)))?;
            // The daemon may hang up in the middle, and may or may not answer.
            let _ = stream.write_all(words);
            let _ = stream.read(&mut [0; 64]);
            Ok(())
        };
        for _ in 0..50 {
            let size = random.index(4000);
            send_bytes(&random.bytes(size))?;
        }
        // Every command that could be, but for those that end the daemon, with anything behind it.
        for number in (0..0x110).filter(|number| !matches!(number, 0xc | 0xb4 | 0xbb)) {
            for number in [number, number | 0x8000_0000] {
                let size = random.index(1600);
                let words = message(number, &random.bytes(size))?;
                send_bytes(&words)?;
                send_bytes(&words[..words.len() / 2])?;
            }
        }
        let mut endless = message(0x7, &[])?;
        endless[8..12].copy_from_slice(&u32::MAX.to_ne_bytes());
        endless.resize(1 << 20, 0);
        send_bytes(&endless)?;
    }
    ensure!(well_behaved.status(0xb, &[])? == 1);
    OldClient::open(node, SocketKind::Client)?.status(0x5, &[])?;
    Ok(())
}

#[test]
fn only_the_client_that_does_not_read_is_disconnected() -> Result<()> {
    /// More than may wait for a client.
    const MESSAGES: u32 = 50_000;
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let mut deaf = OldClient::open(node, SocketKind::Client)?;
    ensure!(deaf.status(0x101, &ints(&[11]))? == 0);
    let mut other = OldClient::open(node, SocketKind::Client)?;
    ensure!(other.status(0x101, &ints(&[12]))? == 0);
    let before = node.status()?.daemon.rss_bytes;
    let payload = vec![7; 1400];
    for number in 0..MESSAGES {
        other.send_command(0x100, &[&ints(&[0, 11])[..], &payload].concat())?;
        if number % 10_000 == 0 {
            other.send_command(0x100, &[&ints(&[0, 12])[..], &number.to_ne_bytes()].concat())?;
        }
    }
    for number in (0..MESSAGES).step_by(10_000) {
        let payload = number.to_ne_bytes().to_vec();
        other.wait_for(&Notice::Data { node: 1, port: 12, payload })?;
    }
    let grown = node.status()?.daemon.rss_bytes.saturating_sub(before);
    ensure!(grown < 200 << 20, "the daemon has grown by {grown} bytes");
    deaf.wait_for_the_end()?;
    let mut next = OldClient::open(node, SocketKind::Client)?;
    cluster
        .wait_until("free is the port", TIMEOUT, |_| Ok(next.status(0x101, &ints(&[11]))? == 0))?;
    Ok(())
}

#[test]
fn silent_clients_leave_places_for_administrators() -> Result<()> {
    /// More than there are places for: each takes two.
    const SILENT: usize = 2100;
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let silent: Vec<_> =
        (0..SILENT).map_while(|_| OldClient::open(node, SocketKind::Client).ok()).collect();
    ensure!(silent.len() > 10, "only {} clients may connect at once", silent.len());
    OldClient::open(node, SocketKind::Client)?.wait_for_the_end()?;
    ensure!(OldClient::open(node, SocketKind::Admin)?.status(0xb, &[])? == 1);
    node.tool_prints(&["status"])?;
    drop(silent);
    cluster.wait_until("room again", TIMEOUT, |_| {
        Ok(OldClient::open(node, SocketKind::Client)?.status(0xb, &[])? == 1)
    })?;
    Ok(())
}

/// A program that waits for room to send, and never reads what would make room, must not wait for
/// ever.
#[test]
fn client_that_ignores_its_own_messages_is_disconnected() -> Result<()> {
    const MORE_THAN_MAY_WAIT: usize = 80 << 20;
    let cluster = formed(1)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(client.status(0x101, &ints(&[11]))? == 0);
    let data = [ints(&[0, 11]), vec![7; 1492]].concat();
    let mut sent = 0;
    let end = loop {
        ensure!(sent < MORE_THAN_MAY_WAIT, "{sent} bytes wait for it");
        match client.send_command(0x100, &data) {
            Ok(()) => sent += data.len(),
            Err(error) => break error,
        }
    };
    let kind = end.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
    let hung_up = [Some(ErrorKind::BrokenPipe), Some(ErrorKind::ConnectionReset)];
    ensure!(hung_up.contains(&kind), "after {sent} bytes: {end}");
    Ok(())
}
