//! The alarms about quorum votes that count differently than the configuration suggests: a vote is
//! missing, an operator has forced quorum, or a change of the votes is not complete.

use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode, confirm_off};
use cman_node::Status;
use cman_types::{Instant, Span};

/// Returns the alarms about the votes of nodes. The alarm about the quorum device, a voter that is
/// not a node, comes from [`failing_device`].
pub(super) fn alarms(
    now: Instant,
    status: &Status,
    config: &Config,
) -> impl Iterator<Item = Problem> + use<> {
    let alarms =
        [abstention(status, config), declaration(status, config), incomplete_change(now, status)];
    silent_members(status, config).into_iter().chain(alarms.into_iter().flatten())
}

/// A silent member is normally removed. If the others would have no quorum without it, they wait
/// for it for a while instead. Returns an alarm for each member that they are waiting for.
fn silent_members(status: &Status, config: &Config) -> Vec<Problem> {
    let limit = Span(status.timing.silence_wait());
    let problem = |&node| {
        let name = config.node_name(node);
        let text = format!(
            "{name} is not responding; it stays a member for up to {limit}, because there is no \
             quorum without it"
        );
        Problem::new(ProblemCode::NodeSilent, text).on(node)
    };
    status.awaited.iter().map(problem).collect()
}

/// The names of the other nodes that are not members.
fn absent(status: &Status, config: &Config) -> Vec<String> {
    let is_absent = |id| status.view.as_ref().is_none_or(|view| view.member_of_node(id).is_none());
    let others = config.nodes.iter().filter(|node| node.id != status.me.node);
    others.filter(|node| is_absent(node.id)).map(|node| node.name.clone()).collect()
}

/// A node that has lost its stored state, for example by a reinstallation, may have forgotten a
/// change of the votes. So it does not vote until it has caught up.
fn abstention(status: &Status, config: &Config) -> Option<Problem> {
    if !status.abstains {
        return None;
    }
    let text = "this node has no vote, because it has no stored state of the cluster; it gets \
                its vote when it joins a majority of other nodes, or when all nodes are running";
    let problem = Problem::new(ProblemCode::NoVote, text).on(status.me.node);
    Some(match absent(status, config).as_slice() {
        [] => problem,
        absent => problem.advising(
            ". If the absent nodes cannot be started and are certainly off, run",
            confirm_off(absent),
        ),
    })
}

/// An operator can force quorum by declaring that the absent nodes are off. This alarm lasts for as
/// long as the quorum depends on that declaration.
fn declaration(status: &Status, config: &Config) -> Option<Problem> {
    status.has_declaration.then(|| {
        let text = format!(
            "quorum depends on your declaration that the absent nodes are off ({}). Starting \
             them while they cannot reach this node would cause a split brain. The declaration \
             ends when enough of them have joined, or when all members have stopped. If they are \
             gone for good, replace them with `cman node replace`, or remove all of them",
            absent(status, config).join(", ")
        );
        Problem::new(ProblemCode::Declaration, text).advising(" at once with", "cman config edit")
    })
}

/// A change of votes is complete when enough nodes have stored it, which normally takes one round
/// of heartbeats. Returns an alarm if it is still incomplete although the membership has been
/// unchanged for longer than the token timeout, the time after which a silent member counts as
/// dead. A node without quorum needs no such alarm, because its explanation of the missing quorum
/// says the same.
fn incomplete_change(now: Instant, status: &Status) -> Option<Problem> {
    let has_lasted = status.installed_at.is_some_and(|at| now.since(at) > status.timing.token);
    let text = "too few nodes have stored the last change of votes, so the earlier votes count as \
                well; start absent nodes, and look for a member that cannot write its state \
                directory";
    (status.quorate && status.earlier_votes_count && has_lasted)
        .then(|| Problem::new(ProblemCode::VoteChangeIncomplete, text))
}

/// Returns an alarm if a quorum device is configured, and its vote does not count for this node.
#[must_use]
pub fn failing_device(status: &Status, config: &Config) -> Option<Problem> {
    config.quorum_device.as_ref()?;
    let text = match &status.device {
        None => "no program polls the quorum device on this node; start `corosync-qdevice`",
        Some(device) if device.waiting => {
            "the vote of the quorum device is new and does not count yet; do not stop another \
             node until it does"
        }
        Some(device) if device.alive => return None,
        Some(_) => {
            "the quorum device does not vote for this node; `corosync-qdevice-tool -s` shows \
             whether its server answers"
        }
    };
    Some(Problem::new(ProblemCode::DeviceFailing, text))
}
