//! The measured figures, their units and their targets.

use super::{
    loss::Loss,
    plan::{Load, Senders},
};
use cman_e2e::cases::lossy;
use std::fmt;

/// The target of a figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Wanted {
    /// So many times as good as corosync.
    Ratio(f64),
    /// At least this part of what it is without loss.
    KeptUnderLoss(f64),
    /// At most so many times what it is without loss.
    GrownUnderLoss(f64),
    /// At most this.
    AtMost(f64),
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
    /// The median time for four wake-ups in a row.
    WakeUps { rate: u32 },
    /// The median latency of three daemons that only forward messages.
    BareDaemons { rate: u32 },
    /// From kill -9 to the new membership at the last survivor.
    Failover { nodes: usize },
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
        }
    }

    /// The same while nothing is lost on purpose.
    pub(crate) const fn without_loss(mut self) -> Self {
        if let Self::Rate { loss, .. } | Self::Latency { loss, .. } = &mut self {
            *loss = Loss::NONE;
        }
        self
    }

    /// The unit of its values.
    pub(crate) const fn unit(self) -> &'static str {
        match self {
            Self::Rate { .. } | Self::Multicast { .. } => "1/s",
            Self::Latency { .. }
            | Self::WakeUps { .. }
            | Self::BareDaemons { .. }
            | Self::RoundTrip { .. } => "us",
            Self::Failover { .. } => "ms",
        }
    }

    /// How many times as good as `theirs` a value of `ours` is.
    pub(crate) fn advantage(self, cman: f64, theirs: f64) -> f64 {
        match self {
            Self::Rate { .. } | Self::Multicast { .. } => cman / theirs,
            _ => theirs / cman,
        }
    }

    /// Its target.
    pub(crate) const fn wanted(self) -> Option<Wanted> {
        match self {
            Self::Latency { loss: Loss::NONE, percent: 50, .. } => Some(Wanted::Ratio(2.5)),
            Self::Rate { loss: Loss::NONE, size: 64 | 1024, .. }
            | Self::Latency { loss: Loss::NONE, .. }
            | Self::Failover { nodes: 3 } => Some(Wanted::Ratio(3.0)),
            Self::Rate { loss: Loss::NONE, size: 65_536, .. } => Some(Wanted::Ratio(2.0)),
            Self::Rate { loss: Loss::ONE, .. } => Some(Wanted::KeptUnderLoss(lossy::KEPT_AT_ONE)),
            Self::Rate { loss: Loss::FIVE, .. } => Some(Wanted::KeptUnderLoss(lossy::KEPT_AT_FIVE)),
            Self::Rate { loss: Loss::THIRTY, .. } => Some(Wanted::Anything),
            Self::Latency { loss: Loss::ONE, percent: 50, .. } => {
                Some(Wanted::GrownUnderLoss(lossy::MEDIAN_MAX))
            }
            Self::Latency { loss: Loss::FIVE, percent: 99, .. } => {
                Some(Wanted::AtMost(lossy::P99_MS * 1e3))
            }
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
            Self::WakeUps { rate } => write!(f, "four wake-ups, p50 at {rate}/s"),
            Self::BareDaemons { rate } => write!(f, "3 bare daemons, p50 at {rate}/s"),
            Self::Failover { nodes } => write!(f, "{nodes} nodes, kill -9 to new membership"),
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
