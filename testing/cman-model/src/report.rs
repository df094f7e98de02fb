//! Runs the model checker `stateright` on any model of this crate, and reports the result.
//!
//! A property either must hold *always*, or must hold *sometimes*, that is, in at least one
//! reachable state. The checker makes a *discovery* when it finds a state that violates a property
//! of the first kind, or satisfies one of the second.

use core::{fmt, hash::Hash};
use stateright::{Checker, Expectation, HasDiscoveries, Model};
use std::{
    thread,
    time::{Duration, Instant},
};

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Report {
    /// Distinct states.
    pub states: usize,
    /// Steps from the start to the state farthest from it.
    pub depth: usize,
    /// Whether all states of the model were visited.
    pub complete: bool,
    /// The properties that do not hold.
    pub broken: Vec<Broken>,
    pub took: Duration,
}

/// A property that does not hold.
#[derive(Clone, Debug)]
pub struct Broken {
    pub property: &'static str,
    /// The steps that lead to the violation; empty if an expected state was never reached.
    pub steps: Vec<String>,
    /// A description of the state to which those steps lead.
    pub shown: Vec<String>,
}

/// A state that can be printed when a property is broken in it.
pub trait Describe: Clone + PartialEq + Hash + fmt::Debug + Send + Sync + 'static {
    /// Lines that describe the state, or its history, to a human reader.
    fn describe(&self) -> Vec<String>;
}

/// Visits the states of `model`, those nearest to the start first. Stops at the first violation, or
/// after about `state_limit` states.
#[must_use]
pub fn explore<M>(model: M, state_limit: Option<usize>) -> Report
where
    M: Model<State: Describe, Action: Clone + PartialEq + fmt::Debug> + Send + Sync + 'static,
{
    let begun = Instant::now();
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let builder = model.checker().threads(threads).finish_when(HasDiscoveries::AnyFailures);
    let builder = match state_limit {
        Some(state_limit) => builder.target_state_count(state_limit),
        None => builder,
    };
    let checker = builder.spawn_bfs().join();

    let failed = checker.discoveries().keys().any(|name| {
        let property = checker.model().property(name);
        property.expectation != Expectation::Sometimes
    });
    let complete =
        !failed && state_limit.is_none_or(|state_limit| checker.state_count() < state_limit);

    let mut broken = Vec::new();
    for property in checker.model().properties() {
        let discovery = checker.discovery(property.name);
        let is_broken = if property.expectation == Expectation::Sometimes {
            // After an incomplete search, the wanted state may just not have been reached yet.
            discovery.is_none() && complete
        } else {
            discovery.is_some()
        };
        if !is_broken {
            continue;
        }

        let mut steps = Vec::new();
        let mut shown = Vec::new();
        if let Some(path) = discovery {
            shown = path.last_state().describe();
            steps = path.into_actions().iter().map(|action| format!("{action:?}")).collect();
        }
        broken.push(Broken { property: property.name, steps, shown });
    }

    Report {
        states: checker.unique_state_count(),
        depth: checker.max_depth(),
        complete,
        broken,
        took: begun.elapsed(),
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = if self.complete { "to the end" } else { "not to the end" };
        let seconds = self.took.as_secs_f64();
        write!(f, "{:>9} states, depth {:>3}, {all}, {seconds:.1} s", self.states, self.depth)?;
        for Broken { property, steps, shown } in &self.broken {
            write!(f, "\n  BROKEN: {property}, after {} steps", steps.len())?;
            for line in steps.iter().chain(shown) {
                write!(f, "\n    {line}")?;
            }
        }
        Ok(())
    }
}
