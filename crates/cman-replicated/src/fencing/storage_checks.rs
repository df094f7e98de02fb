//! When a node asks its fence devices whether it still has access to its storage, and what it does
//! if it has none (FR-15).
//!
//! A node can be fenced by removing its key from the disk array. The devices then report it as
//! "off", until it is *unfenced* by registering the key again. An agent that fails or is killed may
//! have removed the key without telling anybody, mostly while its victim was absent. So a node asks
//! at once when it has rejoined, a few more times in case a command was on its way, and then
//! rarely.
//!
//! An array can also forget all keys by itself, for example when it restarts. A node should repair
//! that by unfencing itself, but it must never undo a real fencing. It tells the two cases apart as
//! follows. It is *undisturbed* while it has quorum, and no other node can be fencing it. If it has
//! been undisturbed ever since it asked for its last "on", an "off" must be the array's fault.

use super::{FencingStatus, Standing};
use cman_ipc::fencing::CheckResult;
use cman_types::Instant;
use core::time::Duration;

/// The pause between two checks doubles from this value up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// This pause is short, so that the node soon notices when an administrator has unfenced it.
const PAUSE_WHILE_CUT_OFF: Duration = Duration::from_secs(10);
/// For how long an alarm shows that this node had to unfence itself.
const ALARM_TIME: Duration = Duration::from_secs(3600);
const KEY_WAS_LOST: &str = "it had to unfence itself, because its storage had forgotten its key; \
                            make the array keep its reservations over a restart (`aptpl`)";

/// What the *fence service*, the program that runs the fence agents, has to do next. It reports the
/// end to [`StorageChecks::finish`].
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
    /// This node has access, or no device has said otherwise yet.
    #[default]
    Granted,
    /// The storage has forgotten this node. Services keep running during one attempt to repair it.
    Forgotten,
    /// This node may have been fenced, or the repair has failed. It must not run services that
    /// use the storage.
    CutOff,
}

/// The schedule of the checks, and their result.
#[derive(Debug, Default)]
pub struct StorageChecks {
    /// The membership *period* in which the last job began. It changes whenever a node joins, and
    /// the schedule then starts over. Setting it to `None` has the same effect.
    period: Option<u64>,
    /// The pause after the last job, if the node has access.
    pause: Duration,
    /// When the next job begins.
    due: Instant,
    /// The job that is running.
    job: Option<StorageJob>,
    access: Access,
    /// While this node is undisturbed, the time at which its quorum began; otherwise `None`.
    undisturbed_quorum: Option<Instant>,
    /// Whether this node has been undisturbed ever since the last job began.
    is_undisturbed_since_job: bool,
    /// Whether this node has been undisturbed ever since the start of the last job that was
    /// answered with "on". Only then may it unfence itself.
    is_undisturbed_since_on: bool,
    alarm_until: Instant,
}

impl StorageChecks {
    /// Notes the state of the cluster. Call it before each of the other methods, and after each
    /// event. `quorate_since` is the beginning of this node's uninterrupted quorum (LK-03).
    pub fn observe(
        &mut self,
        status: &FencingStatus,
        quorate_since: Option<Instant>,
        is_two_node: bool,
    ) {
        // Another node is about to fence this one, or has reported that it has done so.
        let is_victim =
            status.of(status.node).is_none_or(|own| own.is_claimed || own.is_fenced_member);
        // With the setting `two_node`, a node may fence its partner without a majority. So an
        // absent partner may be fencing this node, even while this node has quorum.
        let has_rival =
            is_two_node && status.nodes.iter().any(|node| node.standing != Standing::Member);
        let is_undisturbed = status.quorate && !is_victim && !has_rival;

        // Comparing the times also reveals a quorum that was lost and regained between two calls.
        let undisturbed_quorum = if is_undisturbed { quorate_since } else { None };
        if undisturbed_quorum != self.undisturbed_quorum {
            self.undisturbed_quorum = undisturbed_quorum;
            self.is_undisturbed_since_job = false;
            self.is_undisturbed_since_on = false;
            // Ask again at once, because only a fresh "on" allows a repair later.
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

        self.is_undisturbed_since_job = self.undisturbed_quorum.is_some();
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
            // An "off" may be a real fencing, or the node has lost access before and not regained
            // it.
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

    /// What the fence service reports to the members, given the result of its `other_checks`.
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
    const TWO_NODE: bool = true;
    const NOT_TWO_NODE: bool = false;
    const ON: Option<bool> = Some(true);
    const OFF: Option<bool> = Some(false);

    /// The status of a healthy cluster of two nodes, as node 1 sees it.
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

    /// Returns the job that node 1 begins after its devices have first said "on" and then "off".
    /// Between the two answers, the status is briefly altered by `change`.
    fn job_after_off(is_two_node: bool, change: fn(&mut FencingStatus)) -> Option<StorageJob> {
        let mut checks = StorageChecks::default();
        checks.observe(&pair(), Some(NOW), is_two_node);
        checks.begin_if_due(NOW, &pair());
        checks.finish(NOW, ON);

        let mut changed = pair();
        change(&mut changed);
        checks.observe(&changed, Some(NOW), is_two_node);
        checks.observe(&pair(), Some(NOW), is_two_node);

        checks.begin_if_due(NOW + PAUSE_MAX, &pair());
        checks.finish(NOW + PAUSE_MAX, OFF);
        checks.begin_if_due(NOW + PAUSE_MAX * 2, &pair())
    }

    fn lose_partner(status: &mut FencingStatus) {
        status.nodes[1].standing = Standing::Lost;
    }

    /// Only the array itself can have dropped the key (FR-15).
    #[test]
    fn a_node_that_nobody_can_have_fenced_unfences_itself() {
        let repairs = Some(StorageJob::UnfenceAndAsk);
        assert_eq!(job_after_off(TWO_NODE, |_| {}), repairs);
        assert_eq!(job_after_off(NOT_TWO_NODE, lose_partner), repairs);
    }

    /// Another node may be relying on the fencing (FR-15).
    #[test]
    fn a_node_that_may_have_been_fenced_does_not_unfence_itself() {
        let lose_quorum = |status: &mut FencingStatus| status.quorate = false;
        let begin_fencing = |status: &mut FencingStatus| status.nodes[0].is_claimed = true;
        let report_fencing = |status: &mut FencingStatus| status.nodes[0].is_fenced_member = true;

        let only_asks = Some(StorageJob::Ask);
        assert_eq!(job_after_off(TWO_NODE, lose_partner), only_asks);
        assert_eq!(job_after_off(NOT_TWO_NODE, lose_quorum), only_asks);
        assert_eq!(job_after_off(NOT_TWO_NODE, begin_fencing), only_asks);
        assert_eq!(job_after_off(NOT_TWO_NODE, report_fencing), only_asks);
    }
}
