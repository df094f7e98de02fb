//! Predicts whether an alarm, a fencing, a failover or a wait for quorum will end without an
//! operator, and when.
//!
//! The status uses this to choose between "no action is needed" and advice such as `confirm-off`.
//! The best source is the *fence service* of this node, the program that fences lost nodes, which
//! reports a *forecast* for each of them. Without a forecast, the outlook is derived from the
//! configuration.

use crate::{LongWaits, Observations, guard_ms};
use cman_config::{Config, Fencing, GUARD_AGENT, ServiceConfig};
use cman_ipc::{
    fencing::{FenceForecast, FenceWait, Standing},
    problems::{Outlook, Problem, ProblemCode},
};
use cman_node::{FenceProgress, NodeStatus, State, Status};
use cman_replicated::locks::StopTime;
use cman_service::status::{PendingFencing, PendingFencings};
use cman_types::{NodeId, NodeSet};
use cman_verdict::{failover::TakeoverTimes, planned::is_fenceable};
use core::time::Duration;

/// Covers the messages and the disk writes that follow a wait.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// After a change of the members, the fence service gets this long to report its plans.
const FIRST_FORECAST_TIME: Duration = Duration::from_secs(2);
/// An alarm outlasts its wait by up to this time, because each member checks its waits only once a
/// second, and then has to tell the others.
const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(2);

/// The outlook of an alarm. Many alarms only describe a wait, such as a fencing in progress.
pub(crate) fn of_alarm(
    seen: &Observations<'_>,
    waits: &LongWaits,
    fencings: &PendingFencings,
    alarm: &Problem,
) -> Option<Outlook> {
    let Observations { config, status, wall, .. } = *seen;
    let within = |left: Duration| Outlook::EndsWithin(left.saturating_add(ANNOUNCEMENT_TIME));
    let is_own = alarm.node == Some(status.me.node);
    let has_new_vote = status.device.as_ref().is_some_and(|device| device.alive && device.waiting);
    Some(match alarm.code {
        // This node is cut off, so the alarm ends when it has quorum again.
        ProblemCode::FencingOpen if is_own => quorum_outlook(config, status, fencings),
        ProblemCode::FencingOpen => fencings.get(&alarm.node?)?.outlook,
        ProblemCode::VoteDelayed => within(waits.vote_delay(alarm.node?)),
        ProblemCode::SlowTimes => within(waits.normal_in()),
        ProblemCode::Maintenance => {
            let until = Duration::from_secs(config.maintenance.as_ref()?.until);
            // Once `until` has passed, the cluster ends the maintenance at an unknown time.
            until.checked_sub(wall).map_or(Outlook::Ends, within)
        }
        // The quorum device has already voted for this node, and the vote counts after a wait.
        ProblemCode::DeviceFailing if has_new_vote && is_own => Outlook::Ends,
        ProblemCode::NodeLate | ProblemCode::ViewChangeWaits | ProblemCode::WitnessVoteNew => {
            Outlook::Ends
        }
        _ => return None,
    })
}

/// When the other members will start a service if its `holder`, which is among the `silent`
/// members, never answers again. `removal_in` is the time until they give up on it.
pub(crate) fn takeover(
    seen: &Observations<'_>,
    service: &ServiceConfig,
    holder: NodeId,
    silent: &NodeSet,
    removal_in: Duration,
    fencings: &PendingFencings,
) -> Outlook {
    let Observations { config, fencing, status, .. } = *seen;
    let remains = |node: &&NodeStatus| node.member.is_some() && !silent.contains(node.id);
    let votes: u32 = status.nodes.iter().filter(remains).map(|node| node.votes).sum();
    let keeps_quorum = config.survivor_acts || votes + status.view_votes.device >= status.needed;
    // In a `two_node` cluster, the survivor has to fence its partner before it takes over any
    // service.
    let needs_fencing = service.fencing || config.two_node;
    if !keeps_quorum || (needs_fencing && !fencings.contains_key(&holder)) {
        return Outlook::NeedsAttention;
    }

    // Nobody knows how long a fence device, or a quorum device of another maker, will take.
    // The witness, too, takes longer than planned if the members have already depended on it.
    let needs_arbiter = votes < status.needed;
    let members = status.nodes.iter().filter(|node| node.member.is_some());
    let all_votes: u32 = status.nodes.iter().map(|node| node.votes).sum();
    let had_majority = 2 * members.map(|node| node.votes).sum::<u32>() > all_votes;
    let has_fence_device = |node| fencing.devices(node).any(|device| device.agent() != GUARD_AGENT);
    if (needs_fencing && silent.iter().any(has_fence_device))
        || (needs_arbiter && (config.voting_witness().is_none() || !had_majority))
    {
        return Outlook::Ends;
    }
    // The planned time counts from the failure, and so includes the whole token timeout.
    let times = TakeoverTimes::of(config, fencing, needs_arbiter);
    let planned = times.of_service(config, service);
    // Some watchdogs need longer than the configuration says, which only their guards know.
    let nodes = status.nodes.iter().filter(|node| needs_fencing && silent.contains(node.id));
    let promised_ms = nodes.filter_map(|node| guard_ms(node, config)).max().unwrap_or(0);
    let promised = times.detection + Duration::from_millis(promised_ms.into());
    countdown(removal_in + planned.max(promised).saturating_sub(status.timing.token))
}

/// Turns the rest of a wait into an outlook. It adds 2 %, because another node may be measuring the
/// wait, and each of the two clocks may be off by 1 %.
fn countdown(left: Duration) -> Outlook {
    Outlook::EndsWithin(left + left / 50 + REACTION_TIME)
}

/// After a change of the members, a service must not start until a lost node has had time to stop
/// it (LK-04). Returns when this wait ends, or `None` if it is over.
pub(crate) fn stop_wait(service: &ServiceConfig, status: &Status) -> Option<Outlook> {
    StopTime(service.stop_time).wait().checked_sub(status.patience.stable_for).map(countdown)
}

/// The fencings that are expected to succeed without an operator. `forecasts` is the latest report
/// of this node's fence service, and `silent` are the members that do not respond.
pub(crate) fn pending_fencings(
    config: &Config,
    fencing: &Fencing,
    status: &Status,
    forecasts: &[FenceForecast],
    silent: &NodeSet,
) -> PendingFencings {
    let others_fence = is_left_to_others(config, fencing, status);
    let pending = |node: &NodeStatus| {
        let forecast = forecasts.iter().find(|forecast| forecast.node == node.id);
        let wait = forecast.map(|forecast| forecast.wait);
        // A fence device that has failed once will probably fail again. So success is expected only
        // if the fence service is waiting for the watchdog of the node instead.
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
    let is_lost = |node: &&NodeStatus| node.member.is_none() || silent.contains(node.id);
    status.nodes.iter().filter(is_lost).filter_map(|node| Some((node.id, pending(node)?))).collect()
}

/// Whether a lost node will be fenced, although the fence service of this node has not said when.
/// That happens if another program does the fencing, or another member (`others_fence`), or if the
/// loss is so recent that the fence service has yet to notice it.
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
    // `stable_for` is the time since the members last changed.
    let is_recent = node.member.is_some() || status.patience.stable_for < FIRST_FORECAST_TIME;
    // Right after the cluster has started, the members have yet to find out which nodes need
    // fencing at all. This wait ends by itself too.
    if is_recent && status.quorate && !status.fencing.is_settled && fencing.automatic.is_some() {
        return true;
    }
    // Fencing needs quorum, except in a pair, whose survivor gets quorum by fencing its partner
    // (`survivor_acts`). With `wait_for_all`, it must have seen that partner once.
    let may_fence = status.quorate || (config.survivor_acts && !status.waiting_for_all);
    let has_method = is_fenceable(config, fencing, node.id, guard_ms(node, config).is_some());
    (is_recent || others_fence) && may_fence && has_method
}

/// Whether this node fences nobody, for example because it only votes, but another member will.
fn is_left_to_others(config: &Config, fencing: &Fencing, status: &Status) -> bool {
    // `presence.service` is set while the fence service is running on the member.
    let fences = |node: &&NodeStatus| {
        node.member.is_some()
            && node.presence.service.is_some()
            && config.node(node.id).is_some_and(|configured| fencing.is_done_by(configured))
    };
    let fencers: Vec<_> = status.nodes.iter().filter(fences).map(|node| node.id).collect();

    // With an endless delay, a node that has not joined since the cluster started is never fenced.
    let spares_no_node = fencing.automatic.is_some_and(|delays| delays.after_join != Duration::MAX);
    spares_no_node && !fencers.is_empty() && !fencers.contains(&status.me.node)
}

/// Whether a node without quorum will get it even if no further node returns.
pub(crate) fn quorum_outlook(
    config: &Config,
    status: &Status,
    fencings: &PendingFencings,
) -> Outlook {
    // The survivor of a pair gets quorum once its partner has been fenced.
    let wins_by_fencing = config.survivor_acts
        && (!fencings.is_empty() || status.fencing.with(Standing::Fenced).next().is_some());
    // The witness, a tie-breaker on shared storage, has given its vote, which is enough but counts
    // only after a wait.
    let has_new_vote = status.device.as_ref().is_some_and(|device| device.alive && device.waiting)
        && status.witness_question.as_ref().is_some_and(|question| question.suffices);
    // The members have enough votes and all of them respond, so quorum only awaits their
    // confirmation. `working` means that no change of the members is in progress.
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
