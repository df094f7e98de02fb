//! `cman service move`: stops a service, and starts it on another node.
//!
//! A service runs on the *holder*, the node that has its lock. A *standby* is a node that is
//! waiting for that lock. The command asks the daemon to hand the lock to a standby, and waits
//! until the service runs there. Because that interrupts the service, it first checks that the
//! target could start it.

use super::{
    Goal, Services, find, inquiry,
    listing::{Snapshot, empty_answer},
};
use crate::{config::node_names, ui::Answer};
use cman_client::{
    Connection,
    locks::{LockName, MoveTarget},
};
use cman_config::{Config, ServiceConfig};
use cman_service::inquiry::Question;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::time::{Duration, Instant};

impl Services<'_> {
    pub(crate) fn move_to(&self, name: &str, node: Option<&str>) -> Result<Answer, Failure> {
        let mut daemon = self.common.connect_admin()?;
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let target = node.map(|node| node_names::node(&config, node)).transpose()?;
        let before = Snapshot::read(&mut daemon)?;
        let answer = empty_answer();

        let Some(holder) = before.status(name).node else {
            let sentence = before.row(name).sentence() + ".";
            return Err(Failure::new(sentence, "Only a running service can be moved."));
        };
        if target == Some(holder) {
            return self.conclude(answer, &[name], Goal::Runs);
        }

        let (after, _) = self.hand_over(&mut daemon, &config, service, target)?;
        let mut answer = after.report(answer, &[name]);

        // `failback` returns a service to its preferred nodes, which are listed first in `nodes`.
        // The move does not last if one of them comes before the new holder.
        let new_holder = after.status(name).node;
        let preferred = service.nodes.iter().take_while(|node| Some(**node) != new_holder);
        let preferred: Vec<_> = preferred.map(|node| after.name(*node)).collect();
        if service.failback && !preferred.is_empty() {
            answer.messages.push(format!(
                "Because `failback` is on, the service returns to {} when that node has been ready \
                 for a minute.",
                preferred.join(" or ")
            ));
        }
        Ok(answer)
    }

    /// Moves a service to `target`, or else to the first standby that is ready. Returns the new
    /// state, and the time from the start of the move until the service was running again.
    ///
    /// For a replicated database, this also waits until the former primary follows the new one, so
    /// that the state does not show a missing standby. That wait is not part of the time.
    pub(super) fn hand_over(
        &self,
        daemon: &mut Connection,
        config: &Config,
        service: &ServiceConfig,
        target: Option<NodeId>,
    ) -> Result<(Snapshot, Duration), Failure> {
        let name = service.name.as_str();
        let before = self.await_catching_up(daemon, service)?;
        if let Some(why) = refusal(&before, config, service, target) {
            let advice = if before.is_backing_off(name, target) {
                format!(
                    "After a failure, a node waits before it takes the service again. `cman \
                     service start {name}` ends that wait."
                )
            } else {
                String::new()
            };
            return Err(cannot_move(name, &why, advice));
        }

        let lock = LockName::of_service(name).map_err(Failure::of)?;
        let nodes = target.map_or_else(|| before.status(name).standby, |target| vec![target]);
        let ready = self.first_ready(service, &nodes, &before)?;
        let began = Instant::now();
        daemon.move_lock(&lock, MoveTarget::Node(ready))?;
        let after = self.wait(daemon, &[name], Goal::RunsAnew(&before))?;

        let node = after.status(name).node;
        let has_failed = match target {
            Some(target) => node != Some(target),
            None => node == before.status(name).node,
        };
        if has_failed {
            let row = after.row(name);
            let sentence = format!("The move has failed. {}.", row.sentence());
            return Err(Failure::new(sentence, row.obstacles.join("\n")));
        }
        let time = began.elapsed();
        Ok((self.await_catching_up(daemon, service)?, time))
    }

    /// The first of these nodes that could start the service at this moment. The nodes are asked
    /// about the service's systemd unit, if it has one. A node counts as ready unless it answers
    /// with an obstacle.
    fn first_ready(
        &self,
        service: &ServiceConfig,
        nodes: &[NodeId],
        snapshot: &Snapshot,
    ) -> Result<NodeId, Failure> {
        let ask = |unit| inquiry::ask(self.common, nodes, &Question::Describe(unit));
        let answers = service.unit().map(ask).transpose()?.unwrap_or_default();
        let mut obstacles = Vec::new();
        for &node in nodes {
            let Some(obstacle) = inquiry::obstacle(&answers, node) else { return Ok(node) };
            obstacles.push(format!("{}: {obstacle}", snapshot.name(node)));
        }
        Err(cannot_move(&service.name, &obstacles.join("; "), String::new()))
    }
}

fn cannot_move(name: &str, why: &str, advice: String) -> Failure {
    Failure::new(format!("Service {name} cannot move: {why}."), advice)
}

/// Returns why a service cannot move to `target`, or, without a target, to any other node. Returns
/// `None` if it can.
pub(super) fn refusal(
    snapshot: &Snapshot,
    config: &Config,
    service: &ServiceConfig,
    target: Option<NodeId>,
) -> Option<String> {
    let status = snapshot.status(&service.name);
    let no_standby = status.standby.is_empty().then(|| {
        let mut reasons = vec!["no other node is ready to run it".to_owned()];
        reasons.extend(snapshot.row(&service.name).obstacles);
        reasons.join("; ")
    });
    let Some(target) = target else { return no_standby };

    let node = snapshot.name(target);
    if let Some(obstacle) = status.obstacles.iter().find(|obstacle| obstacle.node == target) {
        Some(format!("{node}: {}", obstacle.text))
    } else if !config.node(target).is_some_and(|node| service.is_meant_for(node)) {
        Some(format!("{node} is not one of its nodes"))
    } else if !snapshot.is_member(target) {
        Some(format!("{node} is not a member"))
    } else {
        no_standby
    }
}
