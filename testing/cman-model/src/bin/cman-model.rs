//! Explores view changes, the counting of votes, and the safety argument: `cargo xtask model`.
#![forbid(unsafe_code)]

use clap::Parser;
use cman_model::{
    fault::Fault,
    model::{Budget, ViewChange},
    report::explore,
    safety::Safety,
    start::Start,
    votes::{Counting, Pace},
};
use std::process::ExitCode;

/// Budget of the second exploration by default.
const MORE: Budget = Budget { losses: 2, crashes: 2, passes: 3 };

/// Bound for the states of the second exploration by default.
const MOST: usize = 50_000;

/// Bound for the states of a cluster in the model of votes by default: about a minute.
const MOST_OF_VOTES: usize = 3_000_000;

/// All view changes together have at least this many distinct states. With fewer, some error
/// restricts the model, and unbroken properties prove nothing.
const STATES_MIN: usize = 100_000;

/// Tries all interleavings of one view change from fixed starts with two messages in transit, and
/// changes to the votes of a few nodes
///
/// Each view change is explored twice: completely with few failures, and with more failures as far
/// as --most says. The model of votes has no time. Each line says whether its exploration has
/// reached the end. The model of safety, with lease, witness, guard and lock, always does.
#[derive(Debug, Parser)]
struct Arguments {
    /// How many frames may be lost in the second exploration
    #[arg(long, default_value_t = MORE.losses)]
    losses: u8,
    /// How many members may crash then
    #[arg(long, default_value_t = MORE.crashes)]
    crashes: u8,
    /// How often time may pass then
    #[arg(long, default_value_t = MORE.passes)]
    passes: u8,
    /// Stop the second exploration after about this many states, counting repeated ones; 0: never
    #[arg(long, default_value_t = MOST)]
    most: usize,
    /// The same bound for each cluster in the model of votes
    #[arg(long, default_value_t = MOST_OF_VOTES)]
    most_of_votes: usize,
    /// Skip the first exploration, and the models of votes and safety, which the tests cover
    #[arg(long)]
    only_more: bool,
    /// Only the starts whose name contains this, for example "member", "votes" or "safety"
    #[arg(default_value = "")]
    start: String,
}

impl Arguments {
    /// The error message if fewer distinct states were visited than expected. With a named start or
    /// a lower bound few states are fine.
    fn shortfall(&self, states: usize, of_other_models: usize) -> Option<String> {
        let lowered = self.losses < MORE.losses
            || self.crashes < MORE.crashes
            || self.passes < MORE.passes
            || (1..MOST).contains(&self.most);
        if states + of_other_models == 0 {
            Some(format!("no start has \"{}\" in its name", self.start))
        } else if self.start.is_empty() && !lowered && states < STATES_MIN {
            Some(format!(
                "too few: all view changes together have at least {STATES_MIN} distinct states"
            ))
        } else {
            None
        }
    }
}

/// The budget with which a start is explored completely, in a few minutes at most.
const fn to_the_end(start: Start) -> Budget {
    match start {
        // When a node has crashed already, time must pass until that is detected.
        Start::CoordinatorDead => Budget { losses: 2, crashes: 1, passes: 2 },
        Start::MemberDead => Budget { losses: 1, crashes: 1, passes: 2 },
        // With all three alive, the frames that are repeated after one pass of time multiply the
        // states beyond what can be explored. Only the second exploration has them.
        Start::NodeJoins => Budget { losses: 2, crashes: 2, passes: 0 },
        Start::MemberLeaves | Start::CoordinatorLeaves | Start::MemberEvicted => {
            Budget { losses: 1, crashes: 1, passes: 0 }
        }
    }
}

/// Clusters whose vote counting is explored.
fn countings() -> impl Iterator<Item = Counting> {
    let plain = |nodes| vec![1; nodes];
    let clusters = [
        (plain(3), Pace::Whole, 2),
        (plain(5), Pace::Whole, 0),
        (vec![2, 1, 1, 1], Pace::Whole, 0),
        (plain(3), Pace::Single, 0),
    ];
    let counting = |(votes, pace, most_votes)| Counting {
        votes,
        pace,
        most_votes,
        breaks_ties: false,
        last_man_standing: false,
    };
    let with_options = [(true, false), (false, true), (true, true)];
    let with_options = with_options.map(|(breaks_ties, last_man_standing)| Counting {
        breaks_ties,
        last_man_standing,
        ..counting((plain(4), Pace::Whole, 0))
    });
    clusters.into_iter().map(counting).chain(with_options)
}

/// The results of several explorations.
#[derive(Clone, Copy, Default)]
struct Found {
    states: usize,
    broken: usize,
}

fn explore_view_changes(arguments: &Arguments) -> Found {
    let &Arguments { losses, crashes, passes, most, only_more, ref start, .. } = arguments;
    let more = (Budget { losses, crashes, passes }, Some(most).filter(|&most| most > 0));
    let mut found = Found::default();
    for start in Start::ALL.into_iter().filter(|name| name.to_string().contains(start)) {
        let whole = Some((to_the_end(start), None)).filter(|_| !only_more);
        let mut largest = 0;
        for (budget, most) in whole.into_iter().chain([more]) {
            let report = explore(ViewChange { start, budget, fault: Fault::None }, most);
            println!("{start:<18}  {budget}: {report}");
            largest = largest.max(report.states);
            found.broken += report.broken.len();
        }
        found.states += largest;
    }
    found
}

fn explore_votes(arguments: &Arguments) -> Found {
    let &Arguments { most_of_votes, ref start, .. } = arguments;
    let mut found = Found::default();
    for counting in countings().filter(|counting| counting.to_string().contains(start)) {
        let name = counting.to_string();
        let report = explore(counting, Some(most_of_votes).filter(|&most| most > 0));
        println!("{name}: {report}");
        found.states += report.states;
        found.broken += report.broken.len();
    }
    found
}

fn explore_safety(arguments: &Arguments) -> Found {
    let mut found = Found::default();
    for model in [Safety::PAIR, Safety::THREE_NODES] {
        if model.to_string().contains(&arguments.start) {
            let report = explore(model, None);
            println!("{model}: {report}");
            found.states += report.states;
            found.broken += report.broken.len();
        }
    }
    found
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let changes = explore_view_changes(&arguments);
    let mut others = Found::default();
    if !arguments.only_more {
        for found in [explore_votes(&arguments), explore_safety(&arguments)] {
            others.states += found.states;
            others.broken += found.broken;
        }
    }

    let broken = changes.broken + others.broken;
    println!("{} distinct states, {broken} properties broken", changes.states + others.states);
    // Exploration stops at the first broken property, so the number of states means nothing then.
    let shortfall = arguments.shortfall(changes.states, others.states).filter(|_| broken == 0);
    if let Some(shortfall) = &shortfall {
        println!("{shortfall}");
    }
    if broken == 0 && shortfall.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_starts_together_have_many_states() {
        let is_enough = |typed: &str, states| {
            let arguments = Arguments::parse_from(typed.split(' '));
            arguments.shortfall(states, 0).is_none()
        };
        for typed in ["cman-model", "cman-model --only-more --most 250000", "cman-model --most 0"] {
            assert!(is_enough(typed, STATES_MIN), "{typed}");
            assert!(!is_enough(typed, STATES_MIN - 1), "{typed}");
        }
        for typed in ["cman-model dead", "cman-model --most 20000", "cman-model --crashes 1"] {
            assert!(is_enough(typed, 1), "{typed}");
            assert!(!is_enough(typed, 0), "{typed}");
        }
    }
}
