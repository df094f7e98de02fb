//! When a node asks its fence devices whether it still has access to its storage, and what it does
//! if it has none (FR-15).
//!
//! An agent that fails or is killed may still have cut its victim off, and only the device knows.
//! That mostly happens while the victim is absent. So a node asks at once when it has rejoined, a
//! few more times in case a command was still on its way, and then rarely.
//!
//! An array can also forget its keys by itself, for example at a restart, and then reports every
//! node as off. A node that nobody can have fenced since the last "on" therefore unfences itself.

use super::{FencingStatus, Standing};
use cman_ipc::fencing::CheckResult;
use cman_types::Instant;
use core::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The node should become a standby again soon after an administrator has unfenced it.
const PAUSE_WHILE_CUT_OFF: Duration = Duration::from_secs(10);
/// For how long an alarm shows that this node had to unfence itself.
const ALARM_TIME: Duration = Duration::from_secs(3600);
const KEY_WAS_LOST: &str = "it had to unfence itself, because its storage had forgotten its key; \
                            make the array keep its reservations over a restart (`aptpl`)";

/// What the fence service has to do next. It reports the end to [`StorageChecks::finish`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageJob {
    /// Ask the devices whether this node has access.
    Ask,
    /// Unfence this node, and then ask.
    UnfenceAndAsk,
}

/// What follows from the last clear answer of the devices.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Access {
    #[default]
    Granted,
    /// The storage has forgotten this node. Services keep running during one attempt to repair it.
    Forgotten,
    CutOff,
}

/// The schedule of the checks, and their result.
#[derive(Debug, Default)]
pub struct StorageChecks {
    /// The membership period in which the last job began.
    period: Option<u64>,
    pause: Duration,
    due: Instant,
    job: Option<StorageJob>,
    access: Access,
    /// When this node's quorum began; `None` while another node could be fencing it.
    quorate_since: Option<Instant>,
    /// Whether that has stayed the same since the last job began, and since the last "on".
    is_undisturbed_since_job: bool,
    is_undisturbed_since_on: bool,
    alarm_until: Instant,
}

impl StorageChecks {
    /// Follows the cluster. Call it before each of the other methods, and after each event.
    /// `quorate_since` is the beginning of this node's uninterrupted quorum (LK-03).
    pub fn observe(
        &mut self,
        status: &FencingStatus,
        quorate_since: Option<Instant>,
        is_two_node: bool,
    ) {
        let is_victim =
            status.of(status.node).is_none_or(|own| own.is_claimed || own.is_fenced_member);
        // With `two_node`, an absent partner can fence this node although this one has quorum.
        let has_rival =
            is_two_node && status.nodes.iter().any(|node| node.standing != Standing::Member);
        let quorate_since = quorate_since.filter(|_| status.quorate && !is_victim && !has_rival);
        if quorate_since != self.quorate_since {
            self.quorate_since = quorate_since;
            self.is_undisturbed_since_job = false;
            self.is_undisturbed_since_on = false;
            // A fresh "on" is what allows a repair later.
            self.period = None;
        }
    }

    /// Returns the job that has to begin now. Do not call it while one is running.
    pub fn begin_if_due(&mut self, now: Instant, status: &FencingStatus) -> Option<StorageJob> {
        let period = status.of(status.node).map(|own| own.period);
        if period != self.period {
            self.period = period;
            self.pause = Duration::ZERO;
        } else if now < self.due {
            return None;
        }
        self.is_undisturbed_since_job = self.quorate_since.is_some();
        let may_repair = self.is_undisturbed_since_on && status.may_unfence();
        self.job = Some(match self.access {
            Access::Forgotten | Access::CutOff if may_repair => StorageJob::UnfenceAndAsk,
            _ => StorageJob::Ask,
        });
        self.job
    }

    /// Ends a job. `has_access` is `None` if the devices have given no clear answer.
    pub fn finish(&mut self, now: Instant, has_access: Option<bool>) {
        if self.job.take() == Some(StorageJob::UnfenceAndAsk) {
            self.alarm_until = now + ALARM_TIME;
        }
        if has_access == Some(true) {
            self.is_undisturbed_since_on = self.is_undisturbed_since_job;
        }
        self.access = match (self.access, has_access) {
            (_, Some(true)) | (Access::Granted, None) => Access::Granted,
            (Access::Granted, Some(false)) if self.is_undisturbed_since_on => Access::Forgotten,
            _ => Access::CutOff,
        };
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.due = match self.access {
            Access::Granted => now + self.pause,
            Access::Forgotten => now,
            Access::CutOff => now + PAUSE_WHILE_CUT_OFF,
        };
    }

    /// Whether this node has no access, and could not or must not restore it.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.access == Access::CutOff
    }

    /// What the members are told, if the other checks of the fence service have this result.
    #[must_use]
    pub fn report(&self, now: Instant, other_checks: &CheckResult) -> CheckResult {
        if self.is_cut_off() {
            CheckResult::cut_off()
        } else if now < self.alarm_until && *other_checks == CheckResult::Ready {
            CheckResult::Impaired(KEY_WAS_LOST.to_owned())
        } else {
            other_checks.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fencing::NodeFencing;
    use cman_types::NodeId;

    const NOW: Instant = Instant::ZERO;

    fn pair() -> FencingStatus {
        let member = |id| NodeFencing {
            node: NodeId::new(id).unwrap(),
            standing: Standing::Member,
            period: 1,
            incarnation: 1,
            is_claimed: false,
            is_fenced_member: false,
            is_restarting: false,
            is_awaited: false,
            guard_ms: None,
        };
        FencingStatus {
            node: member(1).node,
            epoch: 1,
            quorate: true,
            expected_votes: 2,
            is_synced: true,
            is_settled: true,
            nodes: vec![member(1), member(2)],
        }
    }

    /// The job that follows an "on", a passing change of the status, and an "off".
    fn job_after_off(is_two_node: bool, change: fn(&mut FencingStatus)) -> Option<StorageJob> {
        let mut checks = StorageChecks::default();
        let mut changed = pair();
        change(&mut changed);
        checks.observe(&pair(), Some(NOW), is_two_node);
        checks.begin_if_due(NOW, &pair());
        checks.finish(NOW, Some(true));
        checks.observe(&changed, Some(NOW), is_two_node);
        checks.observe(&pair(), Some(NOW), is_two_node);
        checks.begin_if_due(NOW + PAUSE_MAX, &pair());
        checks.finish(NOW + PAUSE_MAX, Some(false));
        checks.begin_if_due(NOW + PAUSE_MAX * 2, &pair())
    }

    /// FR-15
    #[test]
    fn only_a_node_that_nobody_can_have_fenced_unfences_itself() {
        let (repairs, only_asks) = (Some(StorageJob::UnfenceAndAsk), Some(StorageJob::Ask));
        assert_eq!(job_after_off(true, |_| {}), repairs);
        assert_eq!(job_after_off(false, |now| now.nodes[1].standing = Standing::Lost), repairs);
        assert_eq!(job_after_off(true, |now| now.nodes[1].standing = Standing::Lost), only_asks);
        assert_eq!(job_after_off(false, |now| now.quorate = false), only_asks);
        assert_eq!(job_after_off(false, |now| now.nodes[0].is_claimed = true), only_asks);
        assert_eq!(job_after_off(false, |now| now.nodes[0].is_fenced_member = true), only_asks);
    }
}
