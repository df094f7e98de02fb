//! Sends invalid datagrams to a cluster.
//!
//! `garbage_sender OWN_ADDRESS MULTICAST PORT COUNT[/SECONDS] TARGET...` receives the cluster's
//! multicast for a second, then sends COUNT datagrams to each target, alternating between PORT and
//! the port below: random bytes, bytes behind a true header, and true datagrams truncated, with
//! flipped bits, and unchanged. With `/SECONDS` it spreads them over that time. It prints how many
//! it sent and received.

use anyhow::{Context, Result, bail};
use cman_types::Prng;
use std::{
    net::{IpAddr, Ipv4Addr, UdpSocket},
    time::{Duration, Instant},
};

/// How long datagrams of the cluster are captured first.
const LISTEN: Duration = Duration::from_secs(1);

/// Most datagrams of the cluster that are kept.
const KEPT_MAX: usize = 64;

/// Most bytes of a random datagram: the payload of an Ethernet frame.
const SIZE_MAX: usize = 1472;

/// Different datagrams, which it sends again and again.
const DIFFERENT: usize = 8192;

/// Bytes of a true datagram put before random ones, so that the first checks pass.
const TRUE_PREFIX: usize = 40;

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
    let targets: Vec<Ipv4Addr> = targets.iter().map(|t| t.parse()).collect::<Result<_, _>>()?;

    let captured = listen(own, multicast, port)?;
    // Bound to its own address, because the kernel needs it to choose the interface for multicasts.
    let socket = UdpSocket::bind((own, 0)).context("cannot open a socket")?;
    let mut random = Prng::new(1);
    let datagrams: Vec<_> = (0..DIFFERENT).map(|_| datagram(&mut random, &captured)).collect();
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

/// Receives the multicasts of the cluster.
fn listen(own: Ipv4Addr, multicast: Ipv4Addr, port: u16) -> Result<Vec<Vec<u8>>> {
    let socket = UdpSocket::bind((multicast, port)).context("cannot bind the multicast address")?;
    socket.join_multicast_v4(&multicast, &own).context("cannot join the multicast group")?;
    socket.set_read_timeout(Some(Duration::from_millis(100)))?;
    let deadline = Instant::now() + LISTEN;
    let mut captured = Vec::new();
    let mut buffer = [0; 65536];
    while Instant::now() < deadline && captured.len() < KEPT_MAX {
        // Silence is no error: the cluster may use unicast only.
        let Ok((length, from)) = socket.recv_from(&mut buffer) else { continue };
        if from.ip() != IpAddr::V4(own) {
            captured.extend(buffer.get(..length).map(<[u8]>::to_vec));
        }
    }
    Ok(captured)
}

/// One datagram of the mixture.
fn datagram(random: &mut Prng, captured: &[Vec<u8>]) -> Vec<u8> {
    let length = random.index(SIZE_MAX + 1);
    let kind = random.below(6);
    let chosen = random.index(captured.len());
    let Some(truth) = captured.get(chosen) else { return random.bytes(length) };
    let mut bytes = truth.clone();
    match kind {
        0 => bytes.truncate(length),
        1 => {
            bytes.truncate(TRUE_PREFIX);
            bytes.extend(random.bytes(length));
        }
        2 => {
            for _ in 0..=random.below(8) {
                let (place, bit) = (random.index(bytes.len()), random.below(8));
                bytes.get_mut(place).into_iter().for_each(|byte| *byte ^= 1 << bit);
            }
        }
        3 => {}
        _ => bytes = random.bytes(length),
    }
    bytes
}
