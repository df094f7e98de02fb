//! The alarms about the two copies of a PostgreSQL database (PG-10).
//!
//! A copy is *current* if it provably has every acknowledged commit. Each other copy has an alarm.
//! Its text depends on whether the database is running on the partner, or has to wait.

use crate::copies::{Subject, override_command};
use cman_ipc::{
    copies::CopyState,
    problems::{Outlook, Problem, ProblemCode},
};

impl Subject<'_> {
    pub(crate) fn postgresql_alarm(&self) -> Option<Problem> {
        if self.copy.state == CopyState::Current {
            return None;
        }
        if self.other.state == CopyState::Current {
            return Some(self.alarm_about_standby());
        }

        let Self { node, partner, .. } = self;
        let name = &self.service.name;
        let alarm = |text: String| Problem::new(ProblemCode::CopyOutOfDate, text);
        Some(match (self.copy.state, self.other.state) {
            // The obstacle of the node says what is wrong, or the node is absent.
            (CopyState::Unknown | CopyState::DiskFailed, _) => return None,
            (CopyState::Resynchronizing | CopyState::Unconfirmed, _)
            | (_, CopyState::Resynchronizing) => {
                alarm(format!("the copy of service {name} on {node} is catching up"))
                    .with_outlook(Outlook::Ends)
            }
            (CopyState::Incomplete, CopyState::Incomplete) => alarm(format!(
                "{node} has no complete copy of service {name}, and neither has {partner}. If one \
                 of them has the data, remove the service, and add it again with `--from` that node"
            )),
            (CopyState::Incomplete, _) => alarm(format!(
                "{node} has no complete copy of service {name}, so the service needs {partner}"
            )),
            (_, CopyState::OutOfDate) => alarm(format!(
                "the copies of service {name} on {node} and {partner} cannot be compared. Check \
                 that each node reaches PostgreSQL on the other. To go on with the copy on {node}, \
                 and lose whatever it lacks, run"
            ))
            .advising("", override_command(name, node)),
            (_, CopyState::Incomplete) => alarm(format!(
                "the copy of service {name} on {node} may lack commits, and {partner} has no \
                 complete copy. To go on with the one on {node}, run"
            ))
            .advising("", override_command(name, node)),
            _ => alarm(format!(
                "service {name} waits, because {partner} may have commits that {node} lacks. Start \
                 {partner} and its cman, and nothing is lost. To go on with the copy on {node} \
                 now, and lose whatever it lacks, run"
            ))
            .advising("", override_command(name, node)),
        })
    }

    /// The alarm for a copy that is behind the current one.
    fn alarm_about_standby(&self) -> Problem {
        let Self { node, partner, .. } = self;
        let name = &self.service.name;
        let (state, outlook) = match (self.copy.state, self.copy.synced_percent) {
            _ if self.is_other_idle_with_mark => (
                format!("The copy on {node} can catch up only while the service runs on {partner}"),
                Outlook::NeedsAttention,
            ),
            (CopyState::Resynchronizing, Some(percent)) => {
                (format!("{node} is being copied ({percent} %)"), Outlook::Ends)
            }
            (CopyState::Resynchronizing | CopyState::Unconfirmed, None) => {
                (format!("{node} is catching up"), Outlook::Ends)
            }
            (CopyState::Unknown, _) => (
                format!("The copy on {node} catches up as soon as cman and PostgreSQL run there"),
                Outlook::NeedsAttention,
            ),
            (CopyState::Incomplete, _) => {
                (format!("{node} has no complete copy"), Outlook::NeedsAttention)
            }
            _ => (format!("The copy on {node} is not following"), Outlook::NeedsAttention),
        };

        let risk = if self.holder == Some(self.other.node) {
            format!("service {name} runs on {partner} without a standby")
        } else {
            format!("only {partner} is known to have every commit of service {name}")
        };
        Problem::new(ProblemCode::CopyOutOfDate, format!("{risk}. {state}")).with_outlook(outlook)
    }
}
