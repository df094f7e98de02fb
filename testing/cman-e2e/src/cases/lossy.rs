//! Packet loss on every path reduces the throughput of messages, but does not stop them.

use super::{Scale, WatchedCluster};
use crate::{
    figure::Figure,
    load::{Load, send_and_receive},
};
use anyhow::{Context, Result};

/// How many nodes are in it.
const NODES: usize = 5;
/// Arguments of the sender, and its number of messages.
type Words = (&'static str, u32);
/// Messages for measuring the rate.
const FLOOD: Words = ("--size 1024", 20_000);
/// The same where little passes.
const TRICKLE: Words = ("--size 1024", 2000);
/// Messages for measuring the latency.
const DRIP: Words = ("--size 64 --rate 100", 300);

/// Part of the lossless rate that is kept at 1 % loss.
pub const KEPT_AT_ONE: f64 = 0.6;
/// The same at 5 %.
pub const KEPT_AT_FIVE: f64 = 0.3;
/// The median latency at 1 % loss, as a multiple of the lossless one.
pub const MEDIAN_MAX: f64 = 1.5;
/// One message in a hundred takes longer at 5 % loss, in milliseconds.
pub const P99_MS: f64 = 20.0;

/// The result of one receiver.
struct WorstLoad {
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
}

/// Rates and latencies, with and without loss.
pub fn lossy(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, NODES)?;
    let mut figures = Vec::new();
    let lossless = measure(&mut watched, 0.0, FLOOD)?.per_second;
    for (percent, kept) in [(1.0, KEPT_AT_ONE), (5.0, KEPT_AT_FIVE)] {
        let slower = lossless / measure(&mut watched, percent, FLOOD)?.per_second;
        let what = format!("1 KiB at {percent} % loss: slower than without");
        figures.push(Figure::amount(what, slower, "times", 1.0 / kept));
    }
    let trickle = measure(&mut watched, 30.0, TRICKLE)?.per_second;
    figures.push(Figure::information("1 KiB at 30 % loss", trickle, "messages a second"));
    let quiet = measure(&mut watched, 0.0, DRIP)?.p50_us;
    let median = measure(&mut watched, 1.0, DRIP)?.p50_us / quiet;
    figures.push(Figure::amount(
        "p50 at 1 % loss: longer than without",
        median,
        "times",
        MEDIAN_MAX,
    ));
    let p99 = measure(&mut watched, 5.0, DRIP)?.p99_us / 1e3;
    figures.push(Figure::amount("p99 at 5 % loss", p99, "ms", P99_MS));
    Ok(figures)
}

/// A member sends messages while this percentage of packets is lost, and all receivers must get the
/// same ones. Returns the worst result.
fn measure(watched: &mut WatchedCluster, percent: f64, (how, count): Words) -> Result<WorstLoad> {
    watched.cluster.lab_mut().loss_all(percent)?;
    let speaker = *watched.ordinary()?.first().context("no member")?;
    let others = watched.others(&[speaker]);
    let others: Vec<_> =
        others.iter().map(|&number| watched.cluster.node(number)).collect::<Result<_>>()?;
    let words = format!("--group lossy --members {NODES} --count {count}");
    let loads = send_and_receive(watched.cluster.node(speaker)?, &others, &words, how)
        .with_context(|| format!("{how}, {percent} % lost"))?;
    let worst = |of: fn(&Load) -> Option<f64>| loads.iter().filter_map(of).fold(0.0, f64::max);
    Ok(WorstLoad {
        per_second: loads.iter().map(|load| load.per_second).fold(f64::INFINITY, f64::min),
        p50_us: worst(|load| load.p50_us),
        p99_us: worst(|load| load.p99_us),
    })
}
