//! Raises an alarm when two nodes have held the same lock while the cluster was split (LK-11,
//! LK-18).

use cman_config::Config;
use cman_diagnosis::overlaps::OverlapLog;
use cman_io::lock::Lock;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_replicated::locks::LockConflict;
use cman_types::Instant;
use std::time::Duration;

/// How long the alarm lasts. The conflict itself ends within seconds, but monitoring must notice
/// it, because data may be damaged.
const ALARM_TIME: Duration = Duration::from_secs(3600);

const ADVICE: &str = "check the data that both have written";

#[derive(Debug, Default)]
pub(crate) struct LockConflicts(Lock<Option<LastConflict>>);

#[derive(Debug)]
struct LastConflict {
    conflict: LockConflict,
    text: String,
    /// The number of earlier conflicts in this alarm.
    earlier: usize,
    until: Instant,
}

impl LockConflicts {
    pub(crate) fn report(&self, now: Instant, conflict: &LockConflict, config: &Config) {
        // When the partitions merge, the `loser` has to give up the lock.
        let LockConflict { name, loser, rival } = conflict;
        let (loser, rival) = (config.node_name(*loser), config.node_name(*rival));
        let text = format!(
            "{loser} and {rival} both held the lock {name} while the cluster was split, and \
             {loser} has given it up"
        );
        tracing::warn!("{text}; {ADVICE}");
        self.raise(now, conflict.clone(), text);
    }

    fn raise(&self, now: Instant, conflict: LockConflict, text: String) {
        let mut last = self.0.lock();
        let earlier = match &*last {
            Some(last) if now < last.until => last.earlier + 1,
            _ => 0,
        };
        *last = Some(LastConflict { conflict, text, earlier, until: now + ALARM_TIME });
    }

    /// The current alarm, if any. If the lock belongs to a service that is known to have run on two
    /// nodes (an overlap), the conflict is forgotten, because the overlap has a more precise alarm.
    pub(crate) fn alarm(&self, now: Instant, overlaps: &OverlapLog) -> Option<Problem> {
        let mut last = self.0.lock();
        let LastConflict { conflict, text, earlier, until } = last.as_ref()?;
        if now >= *until {
            return None;
        }
        let overlap = conflict.name.service().and_then(|service| overlaps.get(service));
        if overlap.is_some_and(|overlap| !overlap.is_cleared) {
            *last = None;
            return None;
        }

        let more =
            if *earlier == 0 { String::new() } else { format!(" (the log has {earlier} more)") };
        let text = format!("{text}{more}; {ADVICE}; this alarm lasts for an hour");
        Some(Problem::new(ProblemCode::LockConflict, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{NodeId, lock::LockName};

    #[test]
    fn the_alarm_counts_conflicts_and_ends_after_the_last_one() {
        let conflicts = LockConflicts::default();
        let at = |half_hours| Instant::ZERO + ALARM_TIME / 2 * half_hours;
        let name = LockName::new("job").unwrap();
        let conflict = LockConflict { name, loser: NodeId::MIN, rival: NodeId::MIN };
        let raise = |now, text: &str| conflicts.raise(now, conflict.clone(), text.to_owned());
        let alarm = |now| conflicts.alarm(now, &OverlapLog::default());

        // The times are in half hours. The second conflict extends the alarm until time 3.
        raise(at(0), "a");
        raise(at(1), "b");
        assert!(alarm(at(2)).unwrap().text.starts_with("b (the log has 1 more);"));
        assert_eq!(alarm(at(3)), None);
        raise(at(3), "c");
        assert!(alarm(at(3)).unwrap().text.starts_with("c;"));
    }
}
