//! The figures that `cargo xtask bench peer` measures for cman and corosync, with their units and
//! the targets that cman should reach.
//!
//! Some targets are relative to corosync. Others are relative to a *reference*, which is another
//! figure: for example, the rate under packet loss is judged against the rate without loss.

use super::{
    loss::Loss,
    overload::Aspect,
    plan::{Load, Senders},
    wire::BARE_NODES,
};
use cman_e2e::{cases::lossy, overload::Case};
use std::fmt;

/// The target of a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Target {
    /// At least this many times as good as corosync.
    Ratio(f64),
    /// At least this multiple of its [reference](Figure::reference).
    MinFactor(f64),
    /// At most this multiple of its reference.
    MaxFactor(f64),
    AtMost(f64),
    AtLeast(f64),
    AboveZero,
}

/// One line of the table of results. The table lists them in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Figure {
    /// Messages a second at the slowest receiver.
    Rate { nodes: usize, size: usize, senders: Senders, loss: Loss },
    /// This percentile of the latency, at the slowest receiver.
    Latency { nodes: usize, rate: u32, percent: u8, loss: Loss },
    /// Messages per second of a sender that waits for the delivery of each.
    SendAndWait { nodes: usize, loss: Loss },
    /// The processor time of all daemons together, per message.
    ProcessorTime { nodes: usize, rate: u32 },
    /// The system calls of all daemons for each message.
    SystemCalls { nodes: usize, rate: u32 },
    /// The median latency between distant nodes.
    DistantLatency { nodes: usize, round_trip_ms: u32 },
    /// The bytes that all nodes together send, per message.
    Bytes { nodes: usize, round_trip_ms: u32 },
    /// The median latency of three minimal daemons that only forward messages. It shows how much of
    /// the latency is due to the machine.
    BareDaemons { rate: u32 },
    /// The time from `kill -9` to the new membership at the last survivor. `token_ms` is the
    /// timeout for a silent node, if it is not the default.
    Failover { nodes: usize, token_ms: Option<u64> },
    /// Changes of membership and of quorum under full load, while `busy` other processes spin.
    Disturbances { nodes: usize, token_ms: u64, busy: usize },
    /// What an overload does to a cluster.
    Overload { case: Case, aspect: Aspect },
    /// Like [`Self::Rate`], but with cman's Rust client, for which corosync has no counterpart.
    RustRate { nodes: usize, size: usize, senders: Senders, loss: Loss },
    /// Like [`Self::Latency`], but with the Rust client.
    RustLatency { nodes: usize, rate: u32, percent: u8, loss: Loss },
    /// Plain multicast datagrams a second at the slowest receiver.
    Multicast { nodes: usize },
    /// Round trip of one plain datagram.
    RoundTrip { nodes: usize, percent: u8 },
}

impl Figure {
    /// The figures that a load gives.
    pub(crate) fn of_load(nodes: usize, load: Load, loss: Loss) -> Vec<Self> {
        match load {
            Load::Flood { size, senders, .. } => vec![Self::Rate { nodes, size, senders, loss }],
            Load::Pace { rate, .. } => {
                [50, 99].map(|percent| Self::Latency { nodes, rate, percent, loss }).to_vec()
            }
            Load::SendAndWait { .. } => vec![Self::SendAndWait { nodes, loss }],
        }
    }

    /// Returns the same figure for the Rust client, if that is measured too.
    pub(crate) const fn with_rust_client(self) -> Option<Self> {
        match self {
            Self::Rate { nodes, size, senders, loss } => {
                Some(Self::RustRate { nodes, size, senders, loss })
            }
            Self::Latency { nodes, rate, percent, loss } => {
                Some(Self::RustLatency { nodes, rate, percent, loss })
            }
            _ => None,
        }
    }

    /// Returns the figure with which a relative target compares this one, and its name in the
    /// table.
    pub(crate) const fn reference(mut self) -> (Self, &'static str) {
        if let Self::Latency { loss: Loss::NONE, rate, .. } = self {
            return (Self::BareDaemons { rate }, "bare daemons");
        }
        // The other references are this same figure, but without the delay or without the loss.
        match &mut self {
            Self::Bytes { round_trip_ms, .. } => {
                *round_trip_ms = 0;
                (self, "no distance")
            }
            Self::Rate { loss, .. } | Self::Latency { loss, .. } => {
                *loss = Loss::NONE;
                (self, "lossless")
            }
            _ => (self, "itself"),
        }
    }

    /// The unit of its values.
    pub(crate) const fn unit(self) -> &'static str {
        match self {
            Self::Rate { .. }
            | Self::RustRate { .. }
            | Self::SendAndWait { .. }
            | Self::Multicast { .. } => "1/s",
            Self::Latency { .. }
            | Self::RustLatency { .. }
            | Self::DistantLatency { .. }
            | Self::ProcessorTime { .. }
            | Self::BareDaemons { .. }
            | Self::RoundTrip { .. } => "us",
            Self::Failover { .. } => "ms",
            Self::Bytes { .. } => "B",
            Self::Overload { aspect, .. } => aspect.label().1,
            Self::SystemCalls { .. } | Self::Disturbances { .. } => "",
        }
    }

    /// Returns how many times as good as `theirs` the value of cman is. Above 1, cman is better.
    pub(crate) fn advantage(self, cman: f64, theirs: f64) -> f64 {
        match self {
            Self::Rate { .. }
            | Self::RustRate { .. }
            | Self::SendAndWait { .. }
            | Self::Multicast { .. }
            | Self::Overload {
                aspect: Aspect::Rate | Aspect::LinkBusy | Aspect::LinkPayload,
                ..
            } => cman / theirs,
            _ => theirs / cman,
        }
    }

    /// The target for cman, if this figure has one.
    pub(crate) const fn target(self) -> Option<Target> {
        match self {
            Self::Latency { nodes: BARE_NODES, loss: Loss::NONE, percent: 50, .. } => {
                Some(Target::MaxFactor(1.4))
            }
            Self::SendAndWait { loss: Loss::NONE, .. } => Some(Target::Ratio(2.5)),
            Self::SystemCalls { nodes: 3, .. } => Some(Target::AtMost(30.0)),
            Self::Bytes { round_trip_ms: 1.., .. } => Some(Target::MaxFactor(1.5)),
            Self::Rate { loss: Loss::NONE, size: 64 | 1024, .. }
            | Self::Failover { nodes: 3, token_ms: None } => Some(Target::Ratio(3.0)),
            Self::Rate { loss: Loss::NONE, size: 65_536, .. } => Some(Target::Ratio(2.0)),
            Self::Rate { loss: Loss::ONE, .. } => Some(Target::MinFactor(lossy::KEPT_AT_ONE)),
            Self::Rate { loss: Loss::FIVE, .. } => Some(Target::MinFactor(lossy::KEPT_AT_FIVE)),
            Self::Rate { loss: Loss::THIRTY, .. } => Some(Target::AboveZero),
            Self::Latency { loss: Loss::ONE, percent: 50, .. } => {
                Some(Target::MaxFactor(lossy::MEDIAN_MAX))
            }
            Self::Latency { loss: Loss::FIVE, percent: 99, .. } => {
                Some(Target::AtMost(lossy::P99_MS * 1e3))
            }
            Self::Overload { case, aspect } => aspect.target(case),
            _ => None,
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rate { nodes, size, senders, loss } => {
                let senders = match senders {
                    Senders::One => "one sender",
                    Senders::All => "all send",
                };
                write!(f, "{nodes} nodes, {size} B, {senders}{}", loss_suffix(*loss))
            }
            Self::Latency { nodes, rate, percent, loss } => {
                write!(f, "{nodes} nodes, latency p{percent} at {rate}/s{}", loss_suffix(*loss))
            }
            Self::SendAndWait { nodes, loss } => {
                write!(f, "{nodes} nodes, send and wait{}", loss_suffix(*loss))
            }
            Self::ProcessorTime { nodes, rate } => {
                write!(f, "{nodes} nodes, processor time a message at {rate}/s")
            }
            Self::SystemCalls { nodes, rate } => {
                write!(f, "{nodes} nodes, system calls a message at {rate}/s")
            }
            Self::DistantLatency { nodes, round_trip_ms } => {
                write!(f, "{nodes} nodes {round_trip_ms} ms apart, latency p50")
            }
            Self::Bytes { nodes, round_trip_ms } => {
                write!(f, "{nodes} nodes {round_trip_ms} ms apart, sent a message")
            }
            Self::BareDaemons { rate } => write!(f, "3 bare daemons, p50 at {rate}/s"),
            Self::Failover { nodes, token_ms } => {
                let token = token_ms.map(|ms| format!(", token {ms}")).unwrap_or_default();
                write!(f, "{nodes} nodes{token}, kill -9 to new membership")
            }
            Self::Disturbances { nodes, token_ms, busy } => {
                write!(f, "{nodes} nodes, token {token_ms}, changes under load and {busy} busy")
            }
            Self::Overload { case, aspect } => write!(f, "{case}: {}", aspect.label().0),
            &Self::RustRate { nodes, size, senders, loss } => {
                write!(f, "Rust client: {}", Self::Rate { nodes, size, senders, loss })
            }
            &Self::RustLatency { nodes, rate, percent, loss } => {
                write!(f, "Rust client: {}", Self::Latency { nodes, rate, percent, loss })
            }
            Self::Multicast { nodes } => write!(f, "{nodes} nodes, multicast of 1400 B"),
            Self::RoundTrip { nodes, percent } => {
                write!(f, "{nodes} nodes, round trip of 64 B p{percent}")
            }
        }
    }
}

fn loss_suffix(loss: Loss) -> String {
    if loss == Loss::NONE { String::new() } else { format!(", {loss} lost") }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Loss = Loss::NONE;

    #[test]
    fn more_messages_are_better_and_more_time_is_worse() {
        let rate = Figure::Rate { nodes: 3, size: 64, senders: Senders::All, loss: NONE };
        assert!((rate.advantage(30.0, 10.0) - 3.0).abs() < 1e-9);
        let latency = Figure::Latency { nodes: 3, rate: 100, percent: 50, loss: NONE };
        assert!((latency.advantage(30.0, 60.0) - 2.0).abs() < 1e-9);
    }
}
