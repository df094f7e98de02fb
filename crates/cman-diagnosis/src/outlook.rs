//! Whether the waits of a node will end by themselves, and when.

use crate::guard_ms;
use cman_config::{Config, Fencing, ServiceConfig};
use cman_ipc::{
    fencing::{FenceForecast, FenceWait, Standing},
    forecast::Outlook,
};
use cman_node::{FenceProgress, NodeStatus, State, Status};
use cman_replicated::locks::StopTime;
use cman_service::status::{PendingFencing, PendingFencings};
use cman_verdict::planned::is_fenceable;
use core::time::Duration;

/// Covers the messages and the disk writes that follow a wait.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// After a change of the members, the fence service gets this long to report its plans.
const FIRST_FORECAST_TIME: Duration = Duration::from_secs(2);

/// The time to announce for a wait. Another node may be measuring it, and each of the two clocks
/// may be off by 1 %.
fn countdown(left: Duration) -> Outlook {
    Outlook::EndsWithin(left + left / 50 + REACTION_TIME)
}

/// When a former holder of a service has had its time to stop; `None` if that has passed (LK-04).
pub(crate) fn stop_wait(service: &ServiceConfig, status: &Status) -> Option<Outlook> {
    StopTime(service.stop_time).wait().checked_sub(status.patience.stable_for).map(countdown)
}

/// The fencings that are expected to succeed without an operator. `forecasts` is the latest report
/// of this node's fence service.
#[must_use]
pub fn pending_fencings(
    config: &Config,
    fencing: &Fencing,
    status: &Status,
    forecasts: &[FenceForecast],
) -> PendingFencings {
    let others_fence = is_left_to_others(config, fencing, status);
    let pending = |node: &NodeStatus| {
        let forecast = forecasts.iter().find(|forecast| forecast.node == node.id);
        let wait = forecast.map(|forecast| forecast.wait);
        // A device that has failed once will probably fail again. A watchdog does not need it.
        let has_failed = node.fencing_failure.is_some() || wait == Some(FenceWait::Retry);
        if has_failed && wait != Some(FenceWait::Watchdog) {
            return None;
        }
        if let Some(left_ms) = forecast.and_then(|forecast| forecast.ends_in_ms) {
            return Some(PendingFencing {
                wait,
                outlook: countdown(Duration::from_millis(left_ms)),
            });
        }

        let is_expected = is_expected_without_forecast(node, config, fencing, status, others_fence);
        is_expected.then_some(PendingFencing { wait: None, outlook: Outlook::Ends })
    };
    let is_lost = |node: &&NodeStatus| {
        node.member.is_none() || status.patience.unresponsive.contains(node.id)
    };
    status.nodes.iter().filter(is_lost).filter_map(|node| Some((node.id, pending(node)?))).collect()
}

/// Whether a lost node will be fenced, although the fence service of this node has not said when.
/// That happens if another program or member does the fencing, or if the loss is so recent that the
/// fence service has yet to notice it.
fn is_expected_without_forecast(
    node: &NodeStatus,
    config: &Config,
    fencing: &Fencing,
    status: &Status,
    others_fence: bool,
) -> bool {
    if matches!(node.fencing, Some(FenceProgress::Running { .. })) {
        return true;
    }
    // A lost node that is still a member is being removed at this moment.
    let is_recent = node.member.is_some() || status.patience.stable_for < FIRST_FORECAST_TIME;
    // Right after the start, the members have yet to find out which nodes need fencing at all.
    if is_recent && status.quorate && !status.fencing.is_settled && fencing.automatic.is_some() {
        return true;
    }
    // The survivor of a pair fences first, and gets quorum by that.
    let may_fence = status.quorate || (config.survivor_acts && !status.waiting_for_all);
    let has_method = is_fenceable(config, fencing, node.id, guard_ms(node, config).is_some());
    (is_recent || others_fence) && may_fence && has_method
}

/// Whether this node fences nobody, for example because it only votes, but another member will.
fn is_left_to_others(config: &Config, fencing: &Fencing, status: &Status) -> bool {
    let fences = |node: &&NodeStatus| {
        node.member.is_some()
            && node.presence.service.is_some()
            && config.node(node.id).is_some_and(|configured| fencing.is_done_by(configured))
    };
    let fencers: Vec<_> = status.nodes.iter().filter(fences).map(|node| node.id).collect();
    let spares_no_node = fencing.automatic.is_some_and(|delays| delays.after_join != Duration::MAX);
    spares_no_node && !fencers.is_empty() && !fencers.contains(&status.me.node)
}

/// Whether a node without quorum will get it although no further node returns.
#[must_use]
pub fn quorum_outlook(config: &Config, status: &Status, fencings: &PendingFencings) -> Outlook {
    // The survivor of a pair gets quorum once its partner has been fenced.
    let wins_by_fencing = config.survivor_acts
        && (!fencings.is_empty() || status.fencing.with(Standing::Fenced).next().is_some());
    // The witness has given its vote, which is enough but counts only after a wait.
    let has_new_vote = status.device.as_ref().is_some_and(|device| device.alive && device.waiting)
        && status.witness_question.as_ref().is_some_and(|question| question.suffices);
    // The members have enough votes and all of them respond, so they only have to confirm.
    let awaits_confirmation = status.working
        && status.view_votes.eligible
        && status.awaited.is_empty()
        && status.patience.late.is_empty();
    if status.state == State::Member && (wins_by_fencing || has_new_vote || awaits_confirmation) {
        Outlook::Ends
    } else {
        Outlook::NeedsAttention
    }
}
