//! Measures how packet loss between all nodes affects the throughput and the latency of messages.

use super::{Scale, WatchedCluster};
use crate::{
    figure::Figure,
    load::{Load, send_and_receive},
};
use anyhow::{Context, Result};

const NODES: usize = 5;
/// The arguments of the sending `cman_bench`, and the number of messages.
type Workload = (&'static str, u32);
const THROUGHPUT: Workload = ("--size 1024", 20_000);
/// Fewer messages, for a loss at which the rate is very low.
const SHORT_THROUGHPUT: Workload = ("--size 1024", 2000);
const LATENCY: Workload = ("--size 64 --rate 100", 300);

/// The share of the lossless rate that must remain at 1 % loss.
pub const KEPT_AT_ONE: f64 = 0.6;
/// The same at 5 %.
pub const KEPT_AT_FIVE: f64 = 0.3;
/// The limit for the median latency at 1 % loss, as a multiple of the lossless one.
pub const MEDIAN_MAX: f64 = 1.5;
/// The limit for the 99th percentile of the latency at 5 % loss.
pub const P99_MS: f64 = 20.0;

/// The worst rate and latencies that any node has measured.
struct WorstLoad {
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
}

/// Rates and latencies, with and without loss.
pub fn lossy(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, NODES)?;
    let mut figures = Vec::new();

    let lossless = measure(&mut watched, 0.0, THROUGHPUT)?.per_second;
    for (percent, kept) in [(1.0, KEPT_AT_ONE), (5.0, KEPT_AT_FIVE)] {
        let slower = lossless / measure(&mut watched, percent, THROUGHPUT)?.per_second;
        let what = format!("1 KiB at {percent} % loss: slower than without");
        figures.push(Figure::amount(what, slower, "times", 1.0 / kept));
    }
    let heavy_loss_rate = measure(&mut watched, 30.0, SHORT_THROUGHPUT)?.per_second;
    figures.push(Figure::information("1 KiB at 30 % loss", heavy_loss_rate, "messages a second"));

    let lossless_p50 = measure(&mut watched, 0.0, LATENCY)?.p50_us;
    let p50_ratio = measure(&mut watched, 1.0, LATENCY)?.p50_us / lossless_p50;
    figures.push(Figure::amount(
        "p50 at 1 % loss: longer than without",
        p50_ratio,
        "times",
        MEDIAN_MAX,
    ));
    let p99 = measure(&mut watched, 5.0, LATENCY)?.p99_us / 1e3;
    figures.push(Figure::amount("p99 at 5 % loss", p99, "ms", P99_MS));
    Ok(figures)
}

/// Sends messages from one member while `percent` of all packets are lost. Fails unless all others
/// receive them.
fn measure(
    watched: &mut WatchedCluster,
    percent: f64,
    (sender_arguments, count): Workload,
) -> Result<WorstLoad> {
    watched.cluster.lab_mut().loss_all(percent)?;
    let sender = *watched.ordinary()?.first().context("no member")?;
    let others = watched.others(&[sender]);
    let others: Vec<_> =
        others.iter().map(|&number| watched.cluster.node(number)).collect::<Result<_>>()?;

    let arguments = format!("--group lossy --members {NODES} --count {count}");
    let loads =
        send_and_receive(watched.cluster.node(sender)?, &others, &arguments, sender_arguments)
            .with_context(|| format!("{sender_arguments}, {percent} % lost"))?;

    let worst =
        |latency: fn(&Load) -> Option<f64>| loads.iter().filter_map(latency).fold(0.0, f64::max);
    Ok(WorstLoad {
        per_second: loads.iter().map(|load| load.per_second).fold(f64::INFINITY, f64::min),
        p50_us: worst(|load| load.p50_us),
        p99_us: worst(|load| load.p99_us),
    })
}
