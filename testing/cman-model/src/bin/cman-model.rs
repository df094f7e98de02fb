//! The program behind `cargo xtask model`. It runs the model checker on view changes, on the
//! counting of votes, on the safety argument and on a replicated PostgreSQL, and prints a line for
//! each exploration.
//!
//! A *start* is the situation from which a view change is explored, such as "member dead". Each
//! start is explored twice: completely with a small budget of failures, and then up to a limit of
//! states with a larger budget. A budget limits the lost frames, the crashes, and the *passes*,
//! which are the moments at which time passes so that timers fire.
#![forbid(unsafe_code)]

use clap::Parser;
use cman_model::{
    fault::Fault,
    model::{Budget, ViewChange},
    postgresql::{Replication, TieBreaker},
    report::explore,
    safety::Safety,
    start::Start,
    votes::{Counting, Pace},
};
use std::process::ExitCode;

/// The default budget of failures for the second exploration of each start.
const LARGER_BUDGET: Budget = Budget { losses: 2, crashes: 2, passes: 3 };

/// The default limit of states for the second exploration of each start.
const DEFAULT_STATE_LIMIT: usize = 50_000;

/// The default limit of states for each cluster in the model of votes. It takes about a minute.
const DEFAULT_VOTES_STATE_LIMIT: usize = 3_000_000;

/// All view changes together have at least this many distinct states. If there are fewer, some
/// error has restricted the model, and a run without violations proves nothing.
const STATES_MIN: usize = 100_000;

/// Tries all interleavings of one view change from fixed starts with two messages in transit, and
/// changes to the votes of a few nodes
///
/// Each view change is explored twice: completely with few failures, and with more failures as far
/// as --most says. The model of votes has no time. Each line says whether its exploration has
/// reached the end. The model of safety, with lease, witness, guard and lock, always does, and
/// so does that of PostgreSQL.
#[derive(Debug, Parser)]
struct Arguments {
    /// How many frames may be lost in the second exploration
    #[arg(long, default_value_t = LARGER_BUDGET.losses)]
    losses: u8,
    /// How many members may crash then
    #[arg(long, default_value_t = LARGER_BUDGET.crashes)]
    crashes: u8,
    /// How often time may pass then
    #[arg(long, default_value_t = LARGER_BUDGET.passes)]
    passes: u8,
    /// Stop the second exploration after about this many states, counting repeated ones; 0: never
    #[arg(long, default_value_t = DEFAULT_STATE_LIMIT)]
    most: usize,
    /// The same bound for each cluster in the model of votes
    #[arg(long, default_value_t = DEFAULT_VOTES_STATE_LIMIT)]
    most_of_votes: usize,
    /// Skip the first exploration, and the other models, which the tests cover
    #[arg(long)]
    only_more: bool,
    /// Only the starts whose name contains this, for example "votes", "safety" or "postgresql"
    #[arg(default_value = "")]
    start: String,
}

impl Arguments {
    /// Returns an error message if suspiciously few states were visited. `states` counts those of
    /// the view changes, and `of_other_models` those of all other models. Few states
    /// are fine if the user has named a start or lowered a limit.
    fn shortfall(&self, states: usize, of_other_models: usize) -> Option<String> {
        let is_limit_lowered = self.losses < LARGER_BUDGET.losses
            || self.crashes < LARGER_BUDGET.crashes
            || self.passes < LARGER_BUDGET.passes
            || (1..DEFAULT_STATE_LIMIT).contains(&self.most);
        if states + of_other_models == 0 {
            Some(format!("no start has \"{}\" in its name", self.start))
        } else if self.start.is_empty() && !is_limit_lowered && states < STATES_MIN {
            Some(format!(
                "too few: all view changes together have at least {STATES_MIN} distinct states"
            ))
        } else {
            None
        }
    }
}

/// The budget with which a start is explored completely, in a few minutes at most.
const fn complete_budget(start: Start) -> Budget {
    match start {
        // When a node has crashed already, time must pass until that is detected.
        Start::CoordinatorDead => Budget { losses: 2, crashes: 1, passes: 2 },
        Start::MemberDead => Budget { losses: 1, crashes: 1, passes: 2 },
        // In the other starts, all three nodes are alive. Each pass of time makes them repeat
        // frames, which multiplies the states beyond what can be explored completely. So only the
        // second exploration lets time pass.
        Start::NodeJoins => Budget { losses: 2, crashes: 2, passes: 0 },
        Start::MemberLeaves | Start::CoordinatorLeaves | Start::MemberEvicted => {
            Budget { losses: 1, crashes: 1, passes: 0 }
        }
    }
}

/// The clusters whose counting of votes is explored.
fn countings() -> [Counting; 7] {
    let plain = |votes: &[u32]| Counting {
        votes: votes.to_vec(),
        pace: Pace::Whole,
        most_votes: 0,
        breaks_ties: false,
        last_man_standing: false,
    };
    [
        // `plain` takes the votes of each node. Only here may a node be given other votes, up to
        // two.
        Counting { most_votes: 2, ..plain(&[1, 1, 1]) },
        plain(&[1, 1, 1, 1, 1]),
        plain(&[2, 1, 1, 1]),
        Counting { pace: Pace::Single, ..plain(&[1, 1, 1]) },
        Counting { breaks_ties: true, ..plain(&[1, 1, 1, 1]) },
        Counting { last_man_standing: true, ..plain(&[1, 1, 1, 1]) },
        Counting { breaks_ties: true, last_man_standing: true, ..plain(&[1, 1, 1, 1]) },
    ]
}

/// On the command line, a limit of 0 means that there is none.
fn state_limit(argument: usize) -> Option<usize> {
    if argument == 0 { None } else { Some(argument) }
}

/// How many distinct states and violated properties several explorations have found.
#[derive(Clone, Copy, Default)]
struct Totals {
    states: usize,
    broken: usize,
}

fn explore_view_changes(arguments: &Arguments) -> Totals {
    let &Arguments { losses, crashes, passes, most, only_more, ref start, .. } = arguments;
    let larger = (Budget { losses, crashes, passes }, state_limit(most));

    let mut totals = Totals::default();
    for start in Start::ALL.into_iter().filter(|name| name.to_string().contains(start)) {
        let complete = (complete_budget(start), None);
        let explorations = if only_more { vec![larger] } else { vec![complete, larger] };

        // The two explorations visit many of the same states, so only the larger count is added.
        let mut largest = 0;
        for (budget, most) in explorations {
            let report = explore(ViewChange { start, budget, fault: Fault::None }, most);
            println!("{start:<18}  {budget}: {report}");
            largest = largest.max(report.states);
            totals.broken += report.broken.len();
        }
        totals.states += largest;
    }
    totals
}

fn explore_votes(arguments: &Arguments) -> Totals {
    let &Arguments { most_of_votes, ref start, .. } = arguments;
    let mut totals = Totals::default();
    for counting in countings().into_iter().filter(|counting| counting.to_string().contains(start))
    {
        let name = counting.to_string();
        let report = explore(counting, state_limit(most_of_votes));
        println!("{name}: {report}");
        totals.states += report.states;
        totals.broken += report.broken.len();
    }
    totals
}

fn explore_safety(arguments: &Arguments) -> Totals {
    let mut totals = Totals::default();
    for model in
        [Safety::PAIR, Safety::THREE_NODES, Safety::PAIR_WITH_LOCKS, Safety::THREE_WITH_LOCKS]
    {
        if model.to_string().contains(&arguments.start) {
            let report = explore(model, None);
            println!("{model}: {report}");
            totals.states += report.states;
            totals.broken += report.broken.len();
        }
    }
    totals
}

fn explore_postgresql(arguments: &Arguments) -> Totals {
    let mut totals = Totals::default();
    for model in [TieBreaker::Witness, TieBreaker::ThirdNode].map(Replication::with) {
        if model.to_string().contains(&arguments.start) {
            let report = explore(model, None);
            println!("{model}: {report}");
            totals.states += report.states;
            totals.broken += report.broken.len();
        }
    }
    totals
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let changes = explore_view_changes(&arguments);
    let mut others = Totals::default();
    if !arguments.only_more {
        for explore_model in [explore_votes, explore_safety, explore_postgresql] {
            let totals = explore_model(&arguments);
            others.states += totals.states;
            others.broken += totals.broken;
        }
    }

    let broken = changes.broken + others.broken;
    println!("{} distinct states, {broken} properties broken", changes.states + others.states);
    if broken > 0 {
        // An exploration stops at the first violation, so its number of states means nothing.
        return ExitCode::FAILURE;
    }
    if let Some(shortfall) = arguments.shortfall(changes.states, others.states) {
        println!("{shortfall}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_states_are_an_error_unless_the_run_was_restricted() {
        let is_enough = |command_line: &str, states| {
            let arguments = Arguments::parse_from(command_line.split(' '));
            arguments.shortfall(states, 0).is_none()
        };

        // These runs explore at least as much as the default, so they must reach the minimum.
        for command_line in
            ["cman-model", "cman-model --only-more --most 250000", "cman-model --most 0"]
        {
            assert!(is_enough(command_line, STATES_MIN), "{command_line}");
            assert!(!is_enough(command_line, STATES_MIN - 1), "{command_line}");
        }

        // These name a start or lower a limit, so a single state is enough.
        for command_line in ["cman-model dead", "cman-model --most 20000", "cman-model --crashes 1"]
        {
            assert!(is_enough(command_line, 1), "{command_line}");
            assert!(!is_enough(command_line, 0), "{command_line}");
        }
    }
}
