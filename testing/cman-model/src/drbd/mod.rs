//! A model of the two copies of a DRBD resource, and of how cman decides which copy may run the
//! service. It checks that no acknowledged write is ever lost (INV-COPY).
//!
//! A *keeper* is the program that runs the service on a node. It proves that its copy has missed no
//! write by holding a cluster lock, its *copy lock*. Each grant of that lock has a new *token*,
//! which the partner *confirms* when it sees the two copies in sync.
//!
//! Unlike the other models, this one runs no code of the product. It checks the rules of
//! `docs/spec/drbd.md` against the behaviour of DRBD that is listed there. Faults may happen in any
//! order, and any number of times.
//!
//! | module | what |
//! |---|---|
//! | `kernel` | what DRBD does |
//! | `keeper` | what the keepers do (DR-03 to DR-07) |
//! | `operator` | giving a copy up, and trusting it again (DR-08) |
//! | `assumptions` | what the specification assumes will never happen |
//! | `properties` | what must always hold, and what must be possible |
//! | `mutant` | deliberate mistakes in the rules, which the model must detect |
//!
//! # Why the number of states is finite
//!
//! Nothing is counted. A copy only records whether it lacks an acknowledged write. A confirmation
//! is recorded only while it names the current token, because a token that has ended never returns.
//! The two nodes are alike, so a state and its mirror image count as one.

mod assumptions;
mod keeper;
mod kernel;
mod mutant;
mod operator;
mod properties;
#[cfg(test)]
mod tests;

pub use keeper::KeeperStep;
pub use kernel::KernelStep;
pub use mutant::Mutant;
pub use operator::OperatorStep;

use crate::report::Describe;
use core::hash::{Hash, Hasher};
use keeper::Keeper;
use kernel::Kernel;
use operator::Trust;
use properties::Outage;
use stateright::{Model, Property};

/// All orders of events, from two copies that are connected and in sync.
#[derive(Clone, Copy, Debug)]
pub struct Mirroring {
    /// The faults that can happen. A keeper can always lose its quorum, and with it its locks.
    pub faults: &'static [Fault],
    /// What the operator does when the service stays down.
    pub operator: Operator,
    /// The mistake in the rules, if there is one.
    pub mutant: Option<Mutant>,
}

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Replication is cut.
    Cut,
    /// A machine loses power, and may boot again.
    PowerCut,
    /// A disk fails, and may come back.
    DiskFailure,
    /// Somebody disconnects the resource, or takes it down.
    Disconnect,
    /// A keeper restarts.
    KeeperRestart,
}

impl Fault {
    /// Every kind.
    pub const ALL: &[Self] =
        &[Self::Cut, Self::PowerCut, Self::DiskFailure, Self::Disconnect, Self::KeeperRestart];

    /// The kind of fault that a step is, if it is one.
    const fn of(step: Step) -> Option<Self> {
        match step {
            Step::Kernel(_, KernelStep::Cut) => Some(Self::Cut),
            Step::Kernel(_, KernelStep::CutPower) => Some(Self::PowerCut),
            Step::Kernel(_, KernelStep::FailDisk) => Some(Self::DiskFailure),
            Step::Kernel(_, KernelStep::DisconnectGracefully | KernelStep::DownAndUp) => {
                Some(Self::Disconnect)
            }
            Step::Keeper(_, KeeperStep::Restart) => Some(Self::KeeperRestart),
            _ => None,
        }
    }
}

/// What the operator does when the service stays down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operator {
    /// Waits for the current copy, so no write may ever be lost.
    Waits,
    /// May start the service with either copy, and give the other one up (DR-08).
    AcceptsLoss,
}

/// The node on which a step happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The first node.
    N1,
    /// The second node.
    N2,
}

/// What happens next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Something happens to DRBD or its machine.
    Kernel(Side, KernelStep),
    /// Something happens in a keeper.
    Keeper(Side, KeeperStep),
    /// The operator runs a command about this node's copy.
    Operator(Side, OperatorStep),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Power {
    On,
    Off(Outage),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Node {
    power: Power,
    drbd: Kernel,
    keeper: Keeper,
    trust: Trust,
}

/// The two machines.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair([Node; 2]);

/// The checker tells states apart by their hashes, so it visits only one of two mirror images.
impl Hash for Pair {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let [first, second] = &self.0;
        let sorted = if first <= second { (first, second) } else { (second, first) };
        sorted.hash(hasher);
    }
}

impl Describe for Pair {
    fn describe(&self) -> Vec<String> {
        let [first, second] = &self.0;
        vec![format!("N1: {first:?}"), format!("N2: {second:?}")]
    }
}

/// A step in progress, as seen from the node on which it happens.
///
/// The methods that take a step return `None` if it is impossible in this state.
struct Transition<'a> {
    own: &'a mut Node,
    partner: &'a mut Node,
    mutant: Option<Mutant>,
}

impl Transition<'_> {
    fn has_mutant(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}

/// With `?`, this ends a step whose condition does not hold.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Model for Mirroring {
    type State = Pair;
    type Action = Step;

    fn init_states(&self) -> Vec<Pair> {
        // cman accepts a resource only after it has seen the copies connected (DR-02).
        let node = Node {
            power: Power::On,
            drbd: Kernel::IN_SYNC,
            keeper: Keeper::NEW,
            trust: Trust::Trusted,
        };
        vec![Pair([node; 2])]
    }

    fn actions(&self, pair: &Pair, steps: &mut Vec<Step>) {
        for (side, node) in [Side::N1, Side::N2].into_iter().zip(&pair.0) {
            if node.power == Power::On {
                steps.extend(KernelStep::WHILE_ON.map(|step| Step::Kernel(side, step)));
                steps.extend(KeeperStep::ALL.map(|step| Step::Keeper(side, step)));
                if self.operator == Operator::AcceptsLoss {
                    steps.extend(OperatorStep::ALL.map(|step| Step::Operator(side, step)));
                }
            } else {
                steps.push(Step::Kernel(side, KernelStep::Boot));
            }
        }
    }

    fn next_state(&self, pair: &Pair, step: Step) -> Option<Pair> {
        require(Fault::of(step).is_none_or(|fault| self.faults.contains(&fault)))?;

        let mut next = pair.clone();
        let (Step::Kernel(side, _) | Step::Keeper(side, _) | Step::Operator(side, _)) = step;
        let [first, second] = &mut next.0;
        let (own, partner) = if side == Side::N1 { (first, second) } else { (second, first) };
        let mut transition = Transition { own, partner, mutant: self.mutant };
        match step {
            Step::Kernel(_, step) => transition.run_kernel(step)?,
            Step::Keeper(_, step) => transition.run_keeper(step)?,
            Step::Operator(_, step) => transition.run_operator(step)?,
        }

        // After any step, DRBD stores its state, and each keeper may have a change of its disk to
        // read.
        transition.update_metadata();
        for (before, node) in pair.0.iter().zip(&mut next.0) {
            if node.power == Power::On {
                node.keeper.track_disk(before.drbd.disk(), node.drbd.disk());
            }
        }

        // A step that changes nothing is not explored.
        require(next != *pair)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(self.operator)
    }
}
