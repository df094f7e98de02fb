//! The options of `cargo xtask bench peer`, which compares cman with corosync, and the loads that
//! follow from them.
//!
//! A *row* is one kind of measurement in the table of results. A *load* is the traffic that the
//! clients send during a measurement.

use super::loss::Loss;
use clap::{ValueEnum, builder::RangedU64ValueParser, value_parser};
use cman_e2e::overload::Case;
use std::path::PathBuf;

/// Kinds of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    /// Messages a second at the slowest receiver, through libcpg and with the Rust client
    Throughput,
    /// From sending a message to having it, and what the machine needs for that without a protocol
    Latency,
    /// Messages a second of a program that uses libcpg, and waits for each of its own
    Wait,
    /// Processor time and system calls of the daemons for each message
    Cost,
    /// Latency and bytes sent between distant nodes
    Distance,
    /// cman with a token of 300 ms: a dead machine, and full load
    Token,
    /// From kill -9 of one node to the new membership at all others
    Failover,
    /// What bystanders notice when programs send more than a link or a reader can take
    Overload,
    /// The network by itself
    Wire,
}

/// The senders of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Senders {
    /// One node
    One,
    /// All nodes at once
    All,
}

/// Options of `cargo xtask bench peer`.
#[derive(Debug, clap::Args)]
pub(crate) struct Plan {
    /// What to measure
    #[arg(long, value_delimiter = ',', value_name = "ROW,...")]
    #[arg(default_value = "throughput,latency,wait,cost,distance,token,failover,overload,wire")]
    pub(crate) rows: Vec<Row>,
    /// With how many nodes (2 to 64). The rows wait, cost, distance and token use the first number.
    /// Above 16 there is one kind of throughput and latency, and no corosync
    #[arg(long, value_delimiter = ',', default_value = "3,8,32", value_name = "N,...")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(2..=64))]
    pub(crate) nodes: Vec<usize>,
    /// Throughput: with messages of how many bytes (16 to 1000000)
    #[arg(long, value_delimiter = ',', default_value = "64,1024,65536", value_name = "BYTES,...")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(16..=1_000_000))]
    pub(crate) sizes: Vec<usize>,
    /// Throughput: the senders
    #[arg(long, value_delimiter = ',', default_value = "one,all")]
    pub(crate) senders: Vec<Senders>,
    /// Throughput: for how many seconds (1 to 10)
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=10))]
    pub(crate) seconds: u32,
    /// Latency: at how many messages a second (10 to 10000)
    #[arg(long, value_delimiter = ',', default_value = "100,1000", value_name = "RATE,...")]
    #[arg(value_parser = value_parser!(u32).range(10..=10_000))]
    pub(crate) rates: Vec<u32>,
    /// Latency: how many messages (100 to 10000)
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(100..=10_000))]
    pub(crate) messages: u32,
    /// Throughput and latency: with how many percent of all datagrams lost on each path (0 to 50).
    /// Name 0 as well to compare with it
    #[arg(long, value_delimiter = ',', default_value = "0", value_name = "PERCENT,...")]
    pub(crate) loss: Vec<Loss>,
    /// Distance: with which round trips in milliseconds (4 to 148, a multiple of 4)
    #[arg(long, value_delimiter = ',', default_value = "20,100", value_name = "MS,...")]
    #[arg(value_parser = round_trip)]
    pub(crate) round_trips: Vec<u32>,
    /// Overload: which cases. Each has its own number of nodes
    #[arg(long, value_delimiter = ',', value_name = "CASE,...")]
    #[arg(default_values_t = Case::value_variants().to_vec())]
    pub(crate) cases: Vec<Case>,
    /// Overload: for how many seconds (4 to 600)
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u64).range(4..=600))]
    pub(crate) overload_seconds: u64,
    /// Also measure the last release, which is built from git
    #[arg(long)]
    pub(crate) last_release: bool,
    /// How often; the medians count
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    pub(crate) repeat: u32,
    /// Write all values to this file as well
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
}

/// A load on a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// Messages of `size` bytes, as fast as the cluster accepts them.
    Flood { size: usize, senders: Senders, seconds: u32 },
    /// A fixed number of small messages from one node, at `rate` per second.
    Pace { rate: u32, messages: u32 },
    /// Small messages from one node, each sent when the previous one has been delivered to it.
    SendAndWait { seconds: u32 },
}

/// Clusters with more nodes than this take long to form, so they get only a few loads.
pub(crate) const SMALL_CLUSTER_MAX: usize = 16;

/// Parses a round trip in milliseconds. It crosses four emulated cables, each of which delays by
/// whole milliseconds, and cman's default timeouts tolerate at most 150 ms.
fn round_trip(text: &str) -> Result<u32, &'static str> {
    let is_possible = |ms: &u32| (4..=148).contains(ms) && ms.is_multiple_of(4);
    text.parse().ok().filter(is_possible).ok_or("expected a multiple of 4, from 4 to 148")
}

/// Bytes of the messages whose latency is measured.
pub(crate) const PACED_SIZE: usize = 64;

impl Plan {
    /// Whether this row is measured in a cluster of this size.
    pub(crate) fn includes(&self, row: Row, nodes: usize) -> bool {
        self.rows.contains(&row)
            && match row {
                Row::Throughput | Row::Latency => true,
                Row::Failover | Row::Wire => nodes <= SMALL_CLUSTER_MAX,
                Row::Wait | Row::Cost | Row::Distance | Row::Token | Row::Overload => {
                    self.nodes.first() == Some(&nodes)
                }
            }
    }

    /// The lowest requested rate. The rows that are measured at only one rate use it.
    pub(crate) fn least_rate(&self) -> u32 {
        self.rates.iter().copied().min().unwrap_or(100)
    }

    /// Returns the loads for a cluster of this size in their order, each with the packet loss under
    /// which it runs.
    pub(crate) fn loads(&self, nodes: usize) -> Vec<(Loss, Load)> {
        let mut loads = Vec::new();
        for &loss in &self.loss {
            loads.extend(self.kinds_of_load(nodes).into_iter().map(|load| (loss, load)));
        }
        loads
    }

    /// The floods come last, because their after-effects could disturb a measurement of latency.
    fn kinds_of_load(&self, nodes: usize) -> Vec<Load> {
        let Self { seconds, messages, .. } = *self;
        let variants_per_row = if nodes > SMALL_CLUSTER_MAX { 1 } else { usize::MAX };

        let mut loads = Vec::new();
        if self.includes(Row::Latency, nodes) {
            let paced = self.rates.iter().map(|&rate| Load::Pace { rate, messages });
            loads.extend(paced.take(variants_per_row));
        }
        if self.includes(Row::Wait, nodes) {
            loads.push(Load::SendAndWait { seconds });
        }
        if self.includes(Row::Throughput, nodes) {
            let floods = self.sizes.iter().flat_map(|&size| {
                self.senders.iter().map(move |&senders| Load::Flood { size, senders, seconds })
            });
            loads.extend(floods.take(variants_per_row));
        }
        loads
    }
}
