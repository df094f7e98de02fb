//! Completes the text of a problem by telling the operator whether they have to act.
//!
//! The *outlook* of a problem says whether it ends by itself, and when. If it does, the text ends
//! with a *promise*, such as "This ends within 10 s. No action is needed". Otherwise it ends with
//! "This needs your attention".

use cman_ipc::problems::{Outlook, Problem, ProblemCode};
use cman_types::{NodeId, Span, text::one_line};
use core::{ops::Deref, time::Duration};

const NO_ACTION: &str = "No action is needed";

/// A problem as the operator sees it. Its text ends by saying whether they have to act.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// What is wrong.
    pub problem: Problem,
    /// The last lines that a failed systemd unit has logged, each with the node on which it failed.
    pub log: Vec<(NodeId, String)>,
}

impl Finding {
    pub(crate) fn new(problem: Problem) -> Self {
        use ProblemCode::{Maintenance, RejoinDelayed, SlowTimes, VoteDelayed};

        // The texts of these problems already say when they end, so the promise omits the time.
        let has_time =
            matches!(problem.code, Maintenance | RejoinDelayed | SlowTimes | VoteDelayed);
        let promised = match problem.outlook {
            Outlook::EndsWithin(_) if has_time => Outlook::Ends,
            outlook => outlook,
        };
        Self::with_promise(problem, promise("This ends", promised))
    }

    /// Appends `promise` to the text of the problem, or asks for attention if there is none.
    pub(crate) fn with_promise(mut problem: Problem, promise: Option<String>) -> Self {
        // Other programs have written parts of the text, so it may contain line breaks.
        let text = one_line(&problem.text);
        let full_stop = if text.ends_with(['.', '?']) { "" } else { "." };
        let ending = promise.as_deref().unwrap_or("This needs your attention");
        problem.text = format!("{text}{full_stop} {ending}");
        Self { problem, log: Vec::new() }
    }
}

impl Deref for Finding {
    type Target = Problem;

    fn deref(&self) -> &Problem {
        &self.problem
    }
}

/// Says that `event` happens without an operator, and when; `None` if it may not.
pub(crate) fn promise(event: &str, outlook: Outlook) -> Option<String> {
    match outlook {
        Outlook::EndsWithin(left) => {
            Some(format!("{event} within {}. {NO_ACTION}", rounded_up(left)))
        }
        Outlook::Ends => Some(format!("{event} by itself. {NO_ACTION}")),
        Outlook::NeedsAttention => None,
    }
}

/// Says when and where a waiting service will start; `None` if it may need an operator.
#[must_use]
pub fn start_promise(next_node: Option<&str>, outlook: Outlook) -> Option<String> {
    let place = next_node.map(|node| format!(" on {node}")).unwrap_or_default();
    promise(&format!("It will start{place}"), outlook)
}

/// The time in whole seconds, for display.
pub(crate) fn rounded_up(time: Duration) -> Span {
    let has_fraction = time.subsec_nanos() > 0;
    Span(Duration::from_secs(time.as_secs().saturating_add(u64::from(has_fraction))))
}
