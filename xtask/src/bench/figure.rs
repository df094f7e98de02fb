//! The measured figures, their units and their targets.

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
pub(crate) enum Wanted {
    /// So many times as good as corosync.
    Ratio(f64),
    /// At least this part of its [reference](Figure::reference).
    Kept(f64),
    /// At most so many times its reference.
    Grown(f64),
    /// At most this.
    AtMost(f64),
    /// At least this.
    AtLeast(f64),
    /// Any value at all.
    Anything,
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Figure {
    /// Messages a second at the slowest receiver.
    Rate { nodes: usize, size: usize, senders: Senders, loss: Loss },
    /// The latency that so many in a hundred do not exceed, at the slowest receiver.
    Latency { nodes: usize, rate: u32, percent: u8, loss: Loss },
    /// Messages a second of a sender that waits for each.
    InTurn { nodes: usize, loss: Loss },
    /// The time that all daemons run for each message.
    ProcessorTime { nodes: usize, rate: u32 },
    /// The system calls of all daemons for each message.
    SystemCalls { nodes: usize, rate: u32 },
    /// The median latency between distant nodes.
    DistantLatency { nodes: usize, round_trip_ms: u32 },
    /// What all nodes send for each message.
    Bytes { nodes: usize, round_trip_ms: u32 },
    /// The median latency of three daemons that only forward messages.
    BareDaemons { rate: u32 },
    /// From kill -9 to the new membership at the last survivor.
    Failover { nodes: usize, token_ms: Option<u64> },
    /// Views and changes of quorum under full load, beside so many busy processes.
    Disturbances { nodes: usize, token_ms: u64, busy: usize },
    /// What an overload does to a cluster.
    Overload { case: Case, aspect: Aspect },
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
            Load::InTurn { .. } => vec![Self::InTurn { nodes, loss }],
        }
    }

    /// The figure to which its target refers, and the words for that one.
    pub(crate) const fn reference(mut self) -> (Self, &'static str) {
        match &mut self {
            &mut Self::Latency { loss: Loss::NONE, rate, .. } => {
                (Self::BareDaemons { rate }, "bare daemons")
            }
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
            Self::Rate { .. } | Self::InTurn { .. } | Self::Multicast { .. } => "1/s",
            Self::Latency { .. }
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

    /// How many times as good as `theirs` a value of `ours` is.
    pub(crate) fn advantage(self, cman: f64, theirs: f64) -> f64 {
        match self {
            Self::Rate { .. } | Self::InTurn { .. } | Self::Multicast { .. } => cman / theirs,
            Self::Overload {
                aspect: Aspect::Rate | Aspect::LinkBusy | Aspect::LinkPayload,
                ..
            } => cman / theirs,
            _ => theirs / cman,
        }
    }

    /// Its target.
    pub(crate) const fn wanted(self) -> Option<Wanted> {
        match self {
            Self::Latency { nodes: BARE_NODES, loss: Loss::NONE, percent: 50, .. } => {
                Some(Wanted::Grown(1.4))
            }
            Self::InTurn { loss: Loss::NONE, .. } => Some(Wanted::Ratio(2.5)),
            Self::SystemCalls { nodes: 3, .. } => Some(Wanted::AtMost(30.0)),
            Self::Bytes { round_trip_ms: 1.., .. } => Some(Wanted::Grown(1.5)),
            Self::Rate { loss: Loss::NONE, size: 64 | 1024, .. }
            | Self::Failover { nodes: 3, token_ms: None } => Some(Wanted::Ratio(3.0)),
            Self::Rate { loss: Loss::NONE, size: 65_536, .. } => Some(Wanted::Ratio(2.0)),
            Self::Rate { loss: Loss::ONE, .. } => Some(Wanted::Kept(lossy::KEPT_AT_ONE)),
            Self::Rate { loss: Loss::FIVE, .. } => Some(Wanted::Kept(lossy::KEPT_AT_FIVE)),
            Self::Rate { loss: Loss::THIRTY, .. } => Some(Wanted::Anything),
            Self::Latency { loss: Loss::ONE, percent: 50, .. } => {
                Some(Wanted::Grown(lossy::MEDIAN_MAX))
            }
            Self::Latency { loss: Loss::FIVE, percent: 99, .. } => {
                Some(Wanted::AtMost(lossy::P99_MS * 1e3))
            }
            Self::Overload { case, aspect } => aspect.wanted(case),
            _ => None,
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rate { nodes, size, senders, loss } => {
                let measured = match senders {
                    Senders::One => "one sender",
                    Senders::All => "all send",
                };
                write!(f, "{nodes} nodes, {size} B, {measured}{}", under(*loss))
            }
            Self::Latency { nodes, rate, percent, loss } => {
                write!(f, "{nodes} nodes, latency p{percent} at {rate}/s{}", under(*loss))
            }
            Self::InTurn { nodes, loss } => {
                write!(f, "{nodes} nodes, send and wait{}", under(*loss))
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
            Self::Multicast { nodes } => write!(f, "{nodes} nodes, multicast of 1400 B"),
            Self::RoundTrip { nodes, percent } => {
                write!(f, "{nodes} nodes, round trip of 64 B p{percent}")
            }
        }
    }
}

fn under(loss: Loss) -> String {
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
