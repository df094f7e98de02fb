//! Cuts the path from one node to another in one direction, while all nodes send messages.
//!
//! The other members must make up for it: every message must still arrive everywhere without much
//! delay, and the membership must not change. The *coordinator* puts all messages in order, so the
//! paths to and from it are tested separately.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::now_ns,
    figure::Figure,
    ordered::{Load, Members, Session, check, check::percentile_us},
    timeout::TIMEOUT,
};
use anyhow::{Context, Result, ensure};
use std::{thread::sleep, time::Duration};

const NODES: usize = 5;
/// What each node sends.
const LOAD: Load = Load { rate: 100, size: Some(64) };
/// The limit for the 99th percentile of the latency.
const P99_MS: f64 = 50.0;

/// Cuts three paths one after the other, each for the time `scale.fault`.
pub fn one_bad_path(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, NODES)?;
    let coordinator = watched.coordinator()?;
    let ordinary = watched.ordinary()?;
    let [first_member, second_member, ..] = ordinary.as_slice() else {
        anyhow::bail!("too few nodes")
    };

    let mut figures = Vec::new();
    for (what, from, to) in [
        ("between members", *first_member, *second_member),
        ("to the coordinator", *first_member, coordinator),
        ("from the coordinator", coordinator, *second_member),
    ] {
        let measured = cut_one_way(&mut watched, from, to, scale.fault);
        let p99 = measured.with_context(|| format!("one-way cut {what}"))?;
        figures.push(Figure::amount(format!("one bad path {what}: p99"), p99, "ms", P99_MS));
    }
    Ok(figures)
}

/// Drops all packets from `from` to `to` for `length`. Returns the 99th percentile of the latency
/// at the worst receiver, in milliseconds.
fn cut_one_way(
    watched: &mut WatchedCluster,
    from: usize,
    to: usize,
    length: Duration,
) -> Result<f64> {
    let seed = 0;
    let members = Members::start(&watched.cluster, LOAD, seed, TIMEOUT)?;
    let since = now_ns();
    watched.cluster.lab_mut().one_way(from, to)?;
    sleep(length);
    // Messages in transit when sending ends must also arrive in spite of the cut.
    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    watched.cluster.lab_mut().heal()?;

    check(&sessions)?;
    expect_all_delivered(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, since)?;
    let p99 = sessions.chunks(1).map(|session| percentile_us(session, 990)).max();
    Ok(p99.unwrap_or(0) as f64 / 1e3)
}

/// Fails if a receiver has missed a message that was sent after it had joined.
fn expect_all_delivered(sessions: &[Session]) -> Result<()> {
    for session in sessions {
        ensure!(session.ended.is_none(), "{} lost its daemon: {:?}", session.me, session.ended);
        for sender in sessions {
            let of_sender =
                session.received().filter(|(_, received)| received.session == sender.number);
            // A member that joins late misses the beginning, and nothing else.
            let places: Vec<_> = of_sender.map(|(_, received)| received.place).collect();
            let first = places.first();
            let last = places.last();
            let is_complete = first.is_some_and(|first| first + places.len() == sender.sent.len());
            ensure!(is_complete, "{} of {}: {first:?} to {last:?}", session.me, sender.me);
        }
    }
    Ok(())
}
