//! A model of the two copies of a replicated PostgreSQL, and of how cman decides which of them may
//! acknowledge commits. It checks that no acknowledged commit is ever lost (INV-COPY).
//!
//! A *keeper* is the program that runs the service on a node. It proves that its copy has missed no
//! commit by holding a cluster lock, its *copy lock*. Each grant of that lock has a new *token*,
//! which the partner *confirms*. A node *seizes* the copy lock of its partner before it *goes
//! alone*, and stores a *mark* that it has done so.
//!
//! The model runs no code of the product. It checks the rules of `docs/spec/postgresql.md` and
//! `docs/spec/copies.md`, and LK-22. Faults may happen in any order, and any number of times.
//!
//! | module | what |
//! |---|---|
//! | `daemon` | views, the table of locks, and the stored seizures (LK-22) |
//! | `keeper` | the copy locks, going alone, promotion and pairing (PG-03 to PG-05) |
//! | `repair` | replacing a copy by the data of the partner (PG-07) |
//! | `server` | what PostgreSQL does |
//! | `properties` | what must always hold, and what must be possible |
//! | `mutant` | deliberate mistakes in the rules, which the model must detect |
//!
//! # Pauses and partitions
//!
//! The model has no time, and no step ever has to happen. A machine is paused or off for as long as
//! it takes no step, and replication is cut for as long as nothing is streamed. The cluster is
//! split when one node forms a view without the other, whose lease need never end.
//!
//! # Why the number of states is finite
//!
//! Nothing is counted. A copy only records whether it lacks an acknowledged commit. A confirmation
//! is recorded only while it names the present token, and a seizure only until its victim is back.
//! The two nodes are alike, so a state and its mirror image count as one.

mod daemon;
mod keeper;
mod mutant;
mod properties;
mod repair;
mod server;
#[cfg(test)]
mod tests;

pub use daemon::DaemonStep;
pub use keeper::KeeperStep;
pub use mutant::Mutant;
pub use repair::RepairStep;
pub use server::ServerStep;

use crate::{drbd::Side, report::Describe};
use core::{
    fmt,
    hash::{Hash, Hasher},
};
use daemon::Daemon;
use keeper::Keeper;
use server::Server;
use stateright::{Model, Property};

/// All orders of events, from two standbys that both have every commit.
#[derive(Clone, Copy, Debug)]
pub struct Replication {
    pub tie_breaker: TieBreaker,
    pub clocks: Clocks,
    /// The mistake in the rules, if there is one.
    pub mutant: Option<Mutant>,
}

impl Replication {
    /// The rules as they are, on machines whose clocks may stop.
    #[must_use]
    pub const fn with(tie_breaker: TieBreaker) -> Self {
        Self { tie_breaker, clocks: Clocks::MayStop, mutant: None }
    }
}

impl fmt::Display for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.tie_breaker {
            TieBreaker::Witness => "postgresql, with a witness",
            TieBreaker::ThirdNode => "postgresql, with a third node",
        })
    }
}

/// What gives one of the two nodes quorum without the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TieBreaker {
    /// It stores no seizure, but votes only for a node of the last view (W-05).
    Witness,
    /// It votes with either node, and stores seizures.
    ThirdNode,
}

/// What happens to the lease of a node that a view leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Clocks {
    /// It has ended before that view has quorum.
    Run,
    /// It may last for any time, because the machine is paused together with its clock.
    MayStop,
}

/// What happens next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Daemon(DaemonStep),
    Keeper(KeeperStep),
    Repair(RepairStep),
    Server(ServerStep),
    /// The machine loses everything that is not on its disk.
    Reboot,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Node {
    daemon: Daemon,
    keeper: Keeper,
    server: Server,
}

/// The two machines that have a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair([Node; 2]);

/// The checker tells states apart by their hashes, so it visits only one of two mirror images.
impl Hash for Pair {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let [first, second] = &self.0;
        first.min(second).hash(hasher);
        first.max(second).hash(hasher);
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
    model: Replication,
}

impl Transition<'_> {
    fn has_mutant(&self, mutant: Mutant) -> bool {
        self.model.mutant == Some(mutant)
    }

    /// The same step, as seen from the other node.
    const fn on_partner(&mut self) -> Transition<'_> {
        Transition { own: self.partner, partner: self.own, model: self.model }
    }

    fn run(&mut self, step: Step) -> Option<()> {
        match step {
            Step::Daemon(step) => self.run_daemon(step)?,
            Step::Keeper(step) => self.run_keeper(step)?,
            Step::Repair(step) => self.run_repair(step)?,
            Step::Server(step) => self.run_server(step)?,
            Step::Reboot => {
                self.restart_keeper();
                self.reboot_daemon();
                self.reboot_server();
            }
        }

        self.follow_table();
        self.on_partner().follow_table();
        Some(())
    }
}

/// With `?`, this ends a step whose condition does not hold.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Model for Replication {
    type State = Pair;
    type Action = (Side, Step);

    fn init_states(&self) -> Vec<Pair> {
        let node = Node { daemon: Daemon::BOOTED, keeper: Keeper::NEW, server: Server::PAIRED };
        vec![Pair([node; 2])]
    }

    fn actions(&self, _: &Pair, steps: &mut Vec<(Side, Step)>) {
        for side in [Side::N1, Side::N2] {
            steps.extend(DaemonStep::ALL.map(|step| (side, Step::Daemon(step))));
            steps.extend(KeeperStep::ALL.map(|step| (side, Step::Keeper(step))));
            steps.extend(RepairStep::ALL.map(|step| (side, Step::Repair(step))));
            steps.extend(ServerStep::ALL.map(|step| (side, Step::Server(step))));
            steps.push((side, Step::Reboot));
        }
    }

    fn next_state(&self, pair: &Pair, (side, step): (Side, Step)) -> Option<Pair> {
        let mut next = pair.clone();
        let [first, second] = &mut next.0;
        let (own, partner) = if side == Side::N1 { (first, second) } else { (second, first) };
        Transition { own, partner, model: *self }.run(step)?;

        // A step that changes nothing is not explored.
        require(next != *pair)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(self.clocks)
    }
}
