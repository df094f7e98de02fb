//! `cman wait`, and the waiting part of `cman start`. Both poll the daemon until a [`Goal`] is
//! reached: membership, membership *together* with another node, quorum, or quorum with all lost
//! nodes fenced. They show meanwhile what is still missing.

use super::{exit_reason::ExitReason, unit};
use crate::{
    cluster::options::{Goal, Wait},
    ui::{
        Common,
        deadline::{Deadline, timed_out},
        progress::Progress,
    },
};
use cman_client::{
    Connection, Error,
    ipc::{StatusReply, nodes::NodeState, status::State},
};
use cman_overview::troubles;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::time::Duration;

/// The interval between two requests for the status.
const INTERVAL: Duration = Duration::from_millis(50);

/// The interval between two attempts to connect to a daemon that is not there yet.
const DAEMON_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn run(common: &Common, args: &Wait) -> Result<(), Failure> {
    let goal = args.goal;
    let progress = Progress::new(common.json);
    let exit_reason = ExitReason::watch(common);
    let deadline = Deadline::after(args.timeout);
    wait_for_daemon(common, args, deadline, &progress)?;
    until(common, goal, deadline, &progress, &exit_reason)?;
    drop(progress);
    common.done(goal.reached())
}

/// Waits until the daemon accepts connections, provided that it is expected to start. Any other
/// error is left to the next attempt to connect, which reports it.
fn wait_for_daemon(
    common: &Common,
    args: &Wait,
    deadline: Deadline,
    progress: &Progress,
) -> Result<(), Failure> {
    loop {
        let Err(error) = common.open_to_read(deadline.patience()) else { return Ok(()) };
        // A daemon is expected if its process exists already, if the caller says so, or if systemd
        // is about to start it.
        let is_expected = matches!(error, Error::NotListening { .. })
            || (error.is_not_running() && (args.expects_daemon || unit::is_starting(common)));
        if !is_expected {
            return Ok(());
        }
        if deadline.has_passed() {
            return Err(timed_out(format!("Timed out. {error}"), error.advice()));
        }
        progress.set_message("Waiting for the cluster daemon to start");
        deadline.sleep(DAEMON_INTERVAL);
    }
}

/// Waits for a goal. Fails with exit code 2 when the time limit has passed.
pub(super) fn until(
    common: &Common,
    goal: Goal,
    deadline: Deadline,
    progress: &Progress,
    exit_reason: &ExitReason,
) -> Result<(), Failure> {
    let lost = |error| connection_lost(error, deadline, exit_reason);
    let mut daemon = common.open_to_read(deadline.patience()).map_err(lost)?;
    loop {
        daemon.set_reply_timeout(deadline.patience());
        let status = daemon.status().map_err(lost)?;
        // `waiting` describes what is still missing, and is `None` once the goal is reached.
        let waiting = if !goal.is_reached(&status)? {
            Some(goal.describe_wait(&status, &missing(&mut daemon, status.node)))
        } else if goal == Goal::Fenced {
            open_fencing(&mut daemon).map_err(lost)?
        } else {
            None
        };
        let Some(waiting) = waiting else { return Ok(()) };

        if deadline.has_passed() {
            return Err(timed_out(format!("Timed out. {waiting}."), goal.advice(&status)));
        }
        progress.set_message(waiting);
        deadline.sleep(INTERVAL);
    }
}

/// Describes the fencing that programs have to wait for, if there is one.
fn open_fencing(daemon: &mut Connection) -> Result<Option<String>, Error> {
    let status = daemon.fencing_status()?;
    if status.is_safe() {
        return Ok(None);
    }

    let mut nodes = daemon.nodes()?.nodes.into_iter();
    let awaited = nodes.find(|node| status.of(node.id).is_some_and(|entry| entry.is_awaited));
    Ok(Some(match awaited {
        // No node is awaited, so the members have yet to exchange what they know about fencing.
        None => "Waiting for the state of the other members".to_owned(),
        // This node has to regain its access to shared storage.
        Some(own) if own.id == status.node => {
            "Waiting until cman-fence.service has unfenced this node".to_owned()
        }
        // A member is in charge of the fencing, but runs no fence agent. So it is waiting for the
        // node's watchdog, and a confirmation by the operator would not help (FR-14).
        Some(node)
            if status.of(node.id).is_some_and(|entry| entry.is_claimed)
                && daemon.open_fencings()?.iter().all(|open| open.node != node.id) =>
        {
            format!("Waiting until the watchdog of {} has certainly reset it", node.name)
        }
        Some(node) => {
            format!("Waiting until {} is fenced; `cman status` shows if you need to act", node.name)
        }
    }))
}

/// Why a member has no quorum, as a clause.
pub(super) fn why_inquorate(status: &StatusReply, missing: &[String]) -> String {
    let quorum = &status.quorum;
    // The daemon may give no reason.
    let why = match quorum.why.as_str() {
        "" => format!("votes here: {}, needed: {}", quorum.votes, quorum.needed),
        why => why.to_owned(),
    };
    why + &absent(missing)
}

fn absent(missing: &[String]) -> String {
    match missing {
        [] => String::new(),
        names => format!("; not there: {}", names.join(", ")),
    }
}

impl Goal {
    /// What to do if the goal was not reached in time.
    fn advice(self, status: &StatusReply) -> String {
        match status.links.first() {
            // No other node has answered, which suggests a firewall. cman uses two adjacent ports.
            Some(link) if self == Self::Together => format!(
                "The daemon keeps trying. Open the UDP ports {} and {} between the machines; \
                 `cman status` shows more.",
                link.port.saturating_sub(1),
                link.port
            ),
            _ => "`cman status` shows more, and `cman why NODE` explains why a node is missing."
                .into(),
        }
    }

    /// Returns whether membership and quorum suffice for the goal. Fails if they never will.
    fn is_reached(self, status: &StatusReply) -> Result<bool, Failure> {
        match status.state {
            State::Leaving | State::Left => Err(Failure::new(
                "The daemon is leaving the cluster.",
                "Once it has stopped, start it again with `cman start`.",
            )),
            State::Disallowed => Err(Failure::new(
                "The other nodes do not admit this one, because its programs still have cluster \
                 state from before it was cut off.",
                "Restart this machine, or stop every program on it that uses the cluster, and \
                 join again.",
            )),
            State::Starting | State::Joining => Ok(false),
            State::Member if self == Self::Together => {
                Ok(status.view.as_ref().is_some_and(|view| view.members.len() > 1))
            }
            State::Member => Ok(self == Self::Membership || status.quorum.quorate),
        }
    }

    /// Describes what is missing.
    fn describe_wait(self, status: &StatusReply, missing: &[String]) -> String {
        // A node that has joined and left too often has to wait before it may join again.
        if let Some(held) = status.hold_downs.iter().find(|held| held.node == status.node) {
            return format!("Waiting for membership: {}", troubles::hold_down(held));
        }
        if status.state != State::Member {
            return format!("Waiting for membership, {} now{}", status.state, absent(missing));
        }
        if self == Self::Together {
            return format!("Waiting for another node{}", absent(missing));
        }
        format!("Waiting for quorum: {}", why_inquorate(status, missing))
    }

    /// The message when the goal is reached.
    pub(super) const fn reached(self) -> &'static str {
        match self {
            Self::Membership | Self::Together => "This node is a member.",
            Self::Quorum => "This node is a member and quorate.",
            Self::Fenced => "This node is quorate, and no node is waiting to be fenced.",
        }
    }
}

/// The names of the configured nodes that are not members. Empty if the daemon does not answer,
/// because this is only additional information.
pub(crate) fn missing(daemon: &mut Connection, own: NodeId) -> Vec<String> {
    let nodes = daemon.nodes().map(|reply| reply.nodes).unwrap_or_default();
    let others = nodes.into_iter().filter(|node| node.id != own);
    let missing = others.filter(|node| node.state != NodeState::Member);
    missing.map(|node| node.name).collect()
}

fn connection_lost(error: Error, deadline: Deadline, exit_reason: &ExitReason) -> Failure {
    match error {
        Error::Closed => exit_reason.failure("The cluster daemon has stopped."),
        Error::TimedOut { .. } if deadline.has_passed() => {
            timed_out(error.to_string(), error.advice())
        }
        error => error.into(),
    }
}
