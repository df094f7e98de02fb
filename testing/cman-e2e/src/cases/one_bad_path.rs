//! One bad path does not stop messages: a member receives nothing from another one.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::now_ns,
    figure::Figure,
    ordered::{Load, Members, Session, check, check::percentile_us},
};
use anyhow::{Context, Result, ensure};
use std::{thread::sleep, time::Duration};

/// How many nodes are in it.
const NODES: usize = 5;
/// The load of each member.
const LOAD: Load = Load { rate: 100, size: Some(64) };
/// The time that at most one message in a hundred takes longer.
const P99_MS: f64 = 50.0;
/// Bound for steps that take no time of their own.
const SETTLED_MAX: Duration = Duration::from_secs(60);

/// A member receives nothing from another one, then nothing from the coordinator, each for the
/// scale's fault time.
pub fn one_bad_path(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, NODES)?;
    let coordinator = watched.coordinator()?;
    let ordinary = watched.ordinary()?;
    let [a, b, ..] = ordinary.as_slice() else { anyhow::bail!("too few nodes") };
    let mut figures = Vec::new();
    for (what, from, to) in [
        ("between members", *a, *b),
        ("to the coordinator", *a, coordinator),
        ("from the coordinator", coordinator, *b),
    ] {
        let measured = cut_one_way(&mut watched, from, to, scale.fault);
        let p99 = measured.with_context(|| format!("one-way cut {what}"))?;
        figures.push(Figure::amount(format!("one bad path {what}: p99"), p99, "ms", P99_MS));
    }
    Ok(figures)
}

/// The highest 99th percentile of all members, in milliseconds, while `to` receives nothing from
/// `from`.
fn cut_one_way(
    watched: &mut WatchedCluster,
    from: usize,
    to: usize,
    length: Duration,
) -> Result<f64> {
    let members = Members::start(&watched.cluster, LOAD, 0, SETTLED_MAX)?;
    let since = now_ns();
    watched.cluster.lab_mut().one_way(from, to)?;
    sleep(length);
    // Messages in transit when sending ends must also arrive in spite of the cut.
    let sessions = members.settle(&watched.cluster, SETTLED_MAX)?;
    watched.cluster.lab_mut().heal()?;
    check(&sessions)?;
    everywhere(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, since)?;
    let p99 = sessions.chunks(1).map(|session| percentile_us(session, 990)).max();
    Ok(p99.unwrap_or(0) as f64 / 1e3)
}

/// Every member that was present all the time has received as many messages as all sent together.
fn everywhere(sessions: &[Session]) -> Result<()> {
    for session in sessions {
        ensure!(session.ended.is_none(), "{} lost its daemon: {:?}", session.me, session.ended);
        for sender in sessions {
            let of_sender =
                session.received().filter(|(_, received)| received.session == sender.number);
            // A member that joins late misses the beginning, and nothing else.
            let places: Vec<_> = of_sender.map(|(_, received)| received.place).collect();
            let (first, last) = (places.first(), places.last());
            let whole = first.is_some_and(|first| first + places.len() == sender.sent.len());
            ensure!(whole, "{} of {}: {first:?} to {last:?}", session.me, sender.me);
        }
    }
    Ok(())
}
