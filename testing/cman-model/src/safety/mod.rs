//! The argument of `docs/safety.md` as a whole: there are never two writers.
//!
//! Two or three nodes compete for the lock of one service, and a *writer* is a node that runs that
//! service. A writer that loses quorum is reset by its watchdog. A pair has a *witness*, a log on
//! shared storage that gives one of the two a deciding vote. Each node decides only by its own
//! timers, by the nodes with which it exchanges frames, and by the witness's log. The [`steps`]
//! follow the numbered steps of that page.
//!
//! Any step may happen whenever its rules allow it, and none but the watchdog's ever has to. So
//! the model needs no network: a node that is cut off, paused or switched off is one that takes no
//! steps for a while. It needs no token timeout either, because a view may change at any time.
//!
//! Time passes in ticks. Every timer counts down to zero, so the states are finite although a run
//! may be of any length, with any number of reboots and changes of the *tolerance*, the setting
//! that lengthens the nodes' leases (their permissions to act). Clocks drift by missing a tick now
//! and then.
//!
//! This is a model of the rules, and runs none of the daemon's code. The page lists what it omits.

mod rule;
mod state;
pub mod steps;

pub use rule::Rule;
pub use state::{Cluster, Nodes, Tolerance};

use core::fmt;
use stateright::{Model, Property};
use steps::Step;

/// The property that the page proves.
const ONE_WRITER: &str = "there are never two writers";

/// A cluster, and the rules that it obeys.
#[derive(Clone, Copy, Debug)]
pub struct Safety {
    /// The number of nodes: two with a witness, or three without one.
    pub size: usize,
    /// Which optional steps it takes.
    pub focus: Focus,
    /// A rule that the nodes ignore. The tests use this to show that each rule is needed.
    pub removed: Option<Rule>,
}

/// All steps together would have too many states, so the model runs once with each of two sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Focus {
    /// Changes of the tolerance, and heartbeats that arrive late.
    Times,
    /// Grants that arrive late, the sole vote, a fence agent, late starts and direct handovers.
    Locks,
}

impl Safety {
    /// Two nodes and a witness.
    pub const PAIR: Self = Self { size: 2, focus: Focus::Times, removed: None };
    /// Three nodes.
    pub const THREE_NODES: Self = Self { size: 3, ..Self::PAIR };
    /// The pair with the other steps.
    pub const PAIR_WITH_LOCKS: Self = Self { focus: Focus::Locks, ..Self::PAIR };
    /// Three nodes with the other steps.
    pub const THREE_WITH_LOCKS: Self = Self { focus: Focus::Locks, ..Self::THREE_NODES };

    fn obeys(&self, rule: Rule) -> bool {
        self.removed != Some(rule)
    }

    fn all_nodes(&self) -> Nodes {
        Nodes::first(self.size)
    }

    fn has_witness(&self) -> bool {
        self.size == 2
    }

    /// A pair would also need the witness's proof that a stored fencing is current (FR-19).
    fn has_agent(&self) -> bool {
        self.focus == Focus::Locks && !self.has_witness()
    }

    /// Adds the steps of a node that only this focus has.
    fn add_focused_steps(&self, node: usize, steps: &mut Vec<Step>) {
        let others = 0..self.size;
        match self.focus {
            Focus::Times => {
                steps.push(Step::ReadLate(node));
                steps.extend(others.map(|member| Step::RenewLate { hub: node, member }));
            }
            Focus::Locks => {
                steps.extend([Step::ReadGrant(node), Step::StartWriting(node)]);
                steps.push(if self.has_agent() {
                    Step::RunAgent(node)
                } else {
                    Step::RenewSoleVote(node)
                });
                for other in others {
                    steps.push(Step::GrantLate { hub: node, member: other });
                    steps.push(Step::HandOver { from: node, to: other });
                }
            }
        }
    }
}

impl Model for Safety {
    type State = Cluster;
    type Action = Step;

    fn init_states(&self) -> Vec<Cluster> {
        vec![self.new_cluster()]
    }

    fn actions(&self, _: &Cluster, steps: &mut Vec<Step>) {
        steps.push(Step::Tick);
        for node in 0..self.size {
            steps.extend([Step::TickWithout(node), Step::Reboot(node)]);
            self.add_focused_steps(node, steps);
            steps.extend([Step::TakeLock(node), Step::StopWriting(node)]);
            if self.has_witness() {
                steps.extend([Step::ProposeAlone(node), Step::ReadLog(node), Step::WriteLog(node)]);
            }
            for member in 0..self.size {
                // The hub is the node that hands out the lease. If the member gets its lease
                // without a delay, it makes no difference which of the two is the hub.
                if node <= member {
                    steps.push(Step::Renew { hub: node, member });
                }
            }
        }
        for members in self.all_nodes().subsets() {
            if self.focus == Focus::Times {
                steps.push(Step::Install(members, Tolerance::High));
            }
            steps.push(Step::Install(members, Tolerance::Low));
        }
    }

    fn next_state(&self, cluster: &Cluster, step: Step) -> Option<Cluster> {
        let mut next = *cluster;
        self.take(step, &mut next)?;
        Some(next).filter(|next| next != cluster)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties =
            vec![Property::always(ONE_WRITER, |_, cluster: &Cluster| cluster.writers() <= 1)];

        // The search ends at the first broken property. If a rule is removed, two sides with quorum
        // usually come before two writers. The search must not stop there, because only two writers
        // show that the data is really in danger.
        if self.removed.is_none() {
            properties
                .push(Property::always("only one side has quorum", |_, cluster: &Cluster| {
                    !cluster.has_split_brain()
                }));
        }
        properties
    }
}

impl fmt::Display for Safety {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "safety of {} nodes ({:?})", self.size, self.focus)
    }
}

#[cfg(test)]
mod tests;
