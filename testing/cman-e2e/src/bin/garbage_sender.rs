//! Sends invalid datagrams to a test cluster, whose daemons must reject them.
//!
//! Usage: `garbage_sender OWN_ADDRESS MULTICAST PORT COUNT[/SECONDS] TARGET...`
//!
//! It first captures the cluster's multicasts for up to a second. Then it sends COUNT datagrams to
//! each target, alternating between the daemon's two ports, PORT and PORT - 1. The datagrams are a
//! mix of random bytes and of captured datagrams, which are damaged or replayed unchanged. With
//! `/SECONDS`, they are spread over that time.
//!
//! At the end it prints, as JSON, how many datagrams it has sent and captured.

use anyhow::{Context, Result, bail};
use cman_types::Prng;
use std::{
    net::{IpAddr, Ipv4Addr, UdpSocket},
    time::{Duration, Instant},
};

const CAPTURE_TIME: Duration = Duration::from_secs(1);

/// Capturing ends early after this many datagrams.
const CAPTURED_MAX: usize = 64;

/// The longest run of random bytes. It is the UDP payload that fits into an Ethernet frame.
const SIZE_MAX: usize = 1472;

/// This many datagrams are generated in advance, and then sent in a cycle.
const POOL_SIZE: usize = 8192;

/// This many bytes of a captured datagram are put before random ones, so that the result passes the
/// daemon's first checks.
const HEADER_SIZE: usize = 40;

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [own, multicast, port, count, targets @ ..] = arguments.as_slice() else {
        bail!("usage: garbage_sender OWN_ADDRESS MULTICAST PORT COUNT[/SECONDS] TARGET...");
    };
    let own: Ipv4Addr = own.parse().context("OWN_ADDRESS is no IPv4 address")?;
    let multicast: Ipv4Addr = multicast.parse().context("MULTICAST is no IPv4 address")?;
    let port: u16 = port.parse().context("PORT is no port")?;
    let (count, seconds) = count.split_once('/').unwrap_or((count, "0"));
    let count: u32 = count.parse().context("COUNT is no number")?;
    let length = Duration::from_secs(seconds.parse().context("SECONDS is no number")?);
    let targets: Vec<Ipv4Addr> =
        targets.iter().map(|target| target.parse()).collect::<Result<_, _>>()?;

    let captured = capture(own, multicast, port)?;
    // Bound to its own address, because the kernel needs it to choose the interface for multicasts.
    let socket = UdpSocket::bind((own, 0)).context("cannot open a socket")?;
    let mut random = Prng::new(1);
    let datagrams: Vec<_> = (0..POOL_SIZE).map(|_| datagram(&mut random, &captured)).collect();

    let mut next = datagrams.iter().cycle();
    let mut sent = 0_u64;
    let start = Instant::now();
    for number in 0..count {
        let due = start + length.mul_f64(f64::from(number) / f64::from(count));
        if let Some(early) = due.checked_duration_since(Instant::now()) {
            std::thread::sleep(early);
        }

        for (&target, datagram) in targets.iter().zip(&mut next) {
            let port = if number % 2 == 0 { port } else { port.saturating_sub(1) };
            // A refused port is an error of the next send, and does not matter here.
            sent += u64::from(socket.send_to(datagram, (target, port)).is_ok());
        }
    }

    println!("{{ \"sent\": {sent}, \"captured\": {} }}", captured.len());
    Ok(())
}

/// Returns datagrams that the cluster sends to its multicast address.
fn capture(own: Ipv4Addr, multicast: Ipv4Addr, port: u16) -> Result<Vec<Vec<u8>>> {
    let socket = UdpSocket::bind((multicast, port)).context("cannot bind the multicast address")?;
    socket.join_multicast_v4(&multicast, &own).context("cannot join the multicast group")?;
    socket.set_read_timeout(Some(Duration::from_millis(100)))?;

    let deadline = Instant::now() + CAPTURE_TIME;
    let mut captured = Vec::new();
    let mut buffer = [0; 65536];
    while Instant::now() < deadline && captured.len() < CAPTURED_MAX {
        // A timeout is not an error, because the cluster may use only unicast.
        let Ok((length, from)) = socket.recv_from(&mut buffer) else { continue };
        if from.ip() != IpAddr::V4(own) {
            captured.extend(buffer.get(..length).map(<[u8]>::to_vec));
        }
    }
    Ok(captured)
}

/// Generates one datagram, of a kind that is chosen at random.
fn datagram(random: &mut Prng, captured: &[Vec<u8>]) -> Vec<u8> {
    let length = random.index(SIZE_MAX + 1);
    let kind = random.below(6);
    let chosen = random.index(captured.len());
    let Some(original) = captured.get(chosen) else { return random.bytes(length) };

    let mut bytes = original.clone();
    match kind {
        // Truncated.
        0 => bytes.truncate(length),
        // A real header with a random body.
        1 => {
            bytes.truncate(HEADER_SIZE);
            bytes.extend(random.bytes(length));
        }
        // One to eight flipped bits.
        2 => {
            for _ in 0..=random.below(8) {
                let index = random.index(bytes.len());
                let bit = random.below(8);
                if let Some(byte) = bytes.get_mut(index) {
                    *byte ^= 1 << bit;
                }
            }
        }
        // Replayed unchanged.
        3 => {}
        // Entirely random.
        _ => bytes = random.bytes(length),
    }
    bytes
}
