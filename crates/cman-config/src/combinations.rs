//! The combinations of nodes, tie-breaker and fencing with which services are simulated.
//!
//! The simulator draws from [`SIMULATED`], `cman config check` warns of all other combinations,
//! and a test compares the manual with it.

use crate::{Config, FenceDevice, Fencing, GUARD_AGENT, Parsed};
use cman_types::NodeId;
use core::ops::RangeInclusive;

/// The tie-breaker of a cluster: the mechanism that can give quorum to nodes without a majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arbiter {
    /// There is no tie-breaker, so quorum needs a majority.
    Majority,
    /// A witness on shared storage.
    Witness,
    /// A quorum device or a quorum disk (`quorumd`).
    Device,
    /// The half with a preferred node wins (`auto_tie_breaker`).
    PreferredNode,
    /// Either of two nodes may continue alone (`two_node`).
    TwoNode,
    /// The expected votes shrink with the membership (`last_man_standing`).
    LastManStanding,
}

impl Arbiter {
    /// Returns the tie-breaker that a configuration uses.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        // If several options are set, the first one in this list counts.
        let settings = [
            (config.last_man_standing.is_some(), Self::LastManStanding),
            (config.two_node, Self::TwoNode),
            (config.has_quorumd, Self::Device),
            (config.auto_tie_breaker.is_some(), Self::PreferredNode),
            (config.witness.is_some(), Self::Witness),
        ];
        settings
            .into_iter()
            .find(|(is_set, _)| *is_set)
            .map_or(Self::Majority, |(_, arbiter)| arbiter)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Majority => "none",
            Self::Witness => "witness",
            Self::Device => "quorum device",
            Self::PreferredNode => "`auto_tie_breaker`",
            Self::TwoNode => "`two_node`",
            Self::LastManStanding => "`last_man_standing`",
        }
    }
}

/// How the nodes that run programs are fenced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FenceKind {
    /// There is no fence method.
    Unfenced,
    /// A device switches the machine off.
    Power,
    /// A device takes the storage from the machine.
    Storage,
    /// The machine's *guard*, a program that acts when quorum is lost, lets the watchdog reset it.
    Guard,
    /// A power switch is tried first, and the guard is the fallback.
    PowerThenGuard,
    /// Storage fencing is combined with the guard, or the nodes differ.
    Mixed,
}

impl FenceKind {
    /// Returns how this node is fenced.
    #[must_use]
    pub fn of(fencing: &Fencing, node: NodeId) -> Self {
        let agents = || fencing.devices(node).map(FenceDevice::agent);
        let is_at_storage = fencing.is_unfenced_at_start(node)
            || fencing.devices(node).any(FenceDevice::has_storage_agent);
        let has_device = agents().any(|agent| agent != GUARD_AGENT);
        let has_guard = agents().any(|agent| agent == GUARD_AGENT);

        match (has_device, is_at_storage, has_guard) {
            (false, _, false) => Self::Unfenced,
            (false, _, true) => Self::Guard,
            (true, false, false) => Self::Power,
            (true, false, true) => Self::PowerThenGuard,
            (true, true, false) => Self::Storage,
            (true, true, true) => Self::Mixed,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Unfenced => "none",
            Self::Power => "power",
            Self::Storage => "storage",
            Self::Guard => "watchdog",
            Self::PowerThenGuard => "power and then watchdog",
            Self::Mixed => "mixed",
        }
    }
}

/// One row of [`SIMULATED`]. It combines each of its cluster sizes with each kind of fencing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Combinations {
    /// The cluster sizes, including nodes that only vote.
    pub nodes: RangeInclusive<usize>,
    pub arbiter: Arbiter,
    pub fencing: &'static [FenceKind],
    /// The row's share of the simulated clusters.
    pub percent: usize,
}

const GUARDED: &[FenceKind] = &[FenceKind::Guard, FenceKind::PowerThenGuard];
/// Every kind of fencing in which all nodes are alike.
const UNIFORM: &[FenceKind] = &[
    FenceKind::Unfenced,
    FenceKind::Power,
    FenceKind::Storage,
    FenceKind::Guard,
    FenceKind::PowerThenGuard,
];

/// The clusters that the simulator generates. The first two rows are the recommended set-ups. The
/// later rows cover these set-ups too, so the first two rows only increase their share.
pub static SIMULATED: [Combinations; 7] = [
    Combinations { nodes: 2..=2, arbiter: Arbiter::Witness, fencing: GUARDED, percent: 25 },
    Combinations { nodes: 3..=3, arbiter: Arbiter::Majority, fencing: GUARDED, percent: 20 },
    Combinations { nodes: 2..=6, arbiter: Arbiter::Majority, fencing: UNIFORM, percent: 20 },
    Combinations { nodes: 2..=6, arbiter: Arbiter::Witness, fencing: UNIFORM, percent: 12 },
    Combinations { nodes: 2..=6, arbiter: Arbiter::Device, fencing: UNIFORM, percent: 12 },
    Combinations { nodes: 2..=6, arbiter: Arbiter::PreferredNode, fencing: UNIFORM, percent: 5 },
    Combinations {
        nodes: 2..=2,
        arbiter: Arbiter::TwoNode,
        fencing: &[FenceKind::Power],
        percent: 6,
    },
];

/// Returns a warning if services can fail over in a combination that is not simulated.
#[must_use]
pub fn warning(Parsed { config, fencing, .. }: &Parsed) -> Option<String> {
    let kinds = config.working_nodes().map(|node| FenceKind::of(fencing, node.id));
    let kind = kinds.reduce(|all, next| if all == next { all } else { FenceKind::Mixed })?;
    let nodes = config.nodes.len();
    let arbiter = Arbiter::of(config);

    let is_simulated = SIMULATED.iter().any(|row| {
        row.nodes.contains(&nodes) && row.arbiter == arbiter && row.fencing.contains(&kind)
    });
    if is_simulated || nodes <= 1 || config.services.is_empty() {
        return None;
    }
    Some(format!(
        "services are not simulated in this combination ({nodes} nodes; tie-breaker: {}; \
         fencing: {}). Test their takeover yourself, or use a combination from \"Choosing \
         fencing and a tie-breaker\" in the manual.",
        arbiter.name(),
        kind.name()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_the_simulated_combinations() {
        let line = |Combinations { nodes, arbiter, fencing, .. }: &Combinations| {
            let least = nodes.start();
            let most = nodes.end();
            let nodes =
                if least == most { least.to_string() } else { format!("{least} to {most}") };
            let fencing: Vec<_> = fencing.iter().map(|kind| kind.name()).collect();
            format!("| {nodes} | {} | {} |\n", arbiter.name(), fencing.join(", "))
        };
        let (recommended, others) = SIMULATED.split_at(2);
        for rows in [recommended, others] {
            // `---|` is the end of the line below the heading of a Markdown table.
            let table = format!("---|\n{}\n", rows.iter().map(line).collect::<String>());
            assert!(include_str!("../../../docs/manual/choosing.md").contains(&table), "{table}");
        }
        assert_eq!(SIMULATED.iter().map(|row| row.percent).sum::<usize>(), 100);
    }

    #[test]
    fn only_services_in_another_combination_get_a_warning() {
        let warning_for = |count: u32, rest: &str| {
            let node = |id| format!(r#"<clusternode name="n{id}" nodeid="{id}"/>"#);
            let nodes: String = (1..=count).map(node).collect();
            let text = format!(
                r#"<cluster name="a" config_version="1">
                <clusternodes>{nodes}</clusternodes>{rest}</cluster>"#
            );
            warning(&crate::parse("cluster.conf", text.as_bytes()).unwrap())
        };
        let service = r#"<services><service name="web" address="10.0.0.9"/></services>"#;

        // The simulator has at most six nodes.
        assert_eq!(warning_for(6, service), None);
        assert_eq!(warning_for(7, ""), None);
        assert!(warning_for(7, service).unwrap().contains("7 nodes; tie-breaker: none"));
        let shrinking = format!(r#"<cman last_man_standing="1"/>{service}"#);
        assert!(warning_for(3, &shrinking).unwrap().contains("`last_man_standing`"));
    }
}
