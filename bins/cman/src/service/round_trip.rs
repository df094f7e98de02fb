//! `cman service test`: moves a service to each of its other nodes, and back to its *home*, the
//! node on which it was running.
//!
//! This shows before a real failure whether every *standby*, a node that would take the service
//! over, can run it, and how long a move takes. After each move the nodes are asked for evidence
//! that the service works there, which is collected in a [`Proof`].

use super::{
    Services, find, inquiry,
    listing::{Snapshot, empty_answer},
    moving::refusal,
    proof::{self, Proof},
};
use crate::ui::Answer;
use cman_config::{Config, ServiceConfig};
use cman_reports::HolderState;
use cman_service::inquiry::{ConnectTrial, Line, Question};
use cman_tool_support::Failure;
use cman_types::NodeId;
use serde::Serialize;
use std::time::Duration;

#[derive(Serialize)]
struct Move {
    from: String,
    to: String,
    duration_ms: u128,
    #[serde(flatten)]
    proof: Proof,
}

#[derive(Serialize)]
struct Tested {
    moves: Vec<Move>,
    skipped: Vec<String>,
    not_proved: Vec<String>,
}

/// The other nodes of a service, divided into those that the test visits and those that it cannot.
#[derive(Default)]
struct Route {
    standbys: Vec<NodeId>,
    /// Why nodes are left out on purpose, such as those that the operator has drained of all work.
    skipped: Vec<String>,
    /// Why nodes cannot take the service, although they should.
    unable: Vec<String>,
}

impl Route {
    fn new(service: &ServiceConfig, home: NodeId, config: &Config, snapshot: &Snapshot) -> Self {
        let mut nodes: Vec<_> = config
            .nodes
            .iter()
            .filter(|node| node.id != home && service.is_meant_for(node))
            .collect();
        nodes.sort_by_key(|node| service.rank(node));
        let mut route = Self::default();
        let obstacles = snapshot.status(&service.name).obstacles;

        for node in nodes {
            let is_intended =
                obstacles.iter().any(|obstacle| obstacle.node == node.id && obstacle.is_intended);
            match refusal(snapshot, config, service, Some(node.id)) {
                None => route.standbys.push(node.id),
                Some(why) if is_intended || node.drained => route.skipped.push(why),
                Some(why) => route.unable.push(why),
            }
        }
        route
    }
}

impl Services<'_> {
    /// Runs the test, if the operator agrees when `confirm` asks. `timeout` applies to each move.
    pub(crate) fn test(
        &self,
        name: &str,
        timeout: Duration,
        confirm: impl FnOnce(&str) -> Result<(), Failure>,
    ) -> Result<Answer, Failure> {
        let mut daemon = self.common.connect_admin()?;
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let mut snapshot = self.await_catching_up(&mut daemon, service)?;
        let home = healthy_holder(name, &config, &snapshot)?;
        let Route { standbys, skipped, unable } = Route::new(service, home, &config, &snapshot);
        if standbys.is_empty() {
            let sentence = format!("No other node could take {name} over.");
            return Err(Failure::new(sentence, [unable, skipped].concat().join("\n")));
        }

        self.tell(self.compare_access_rules(service, &config, home)?);
        let names = standbys.iter().map(|&node| snapshot.name(node)).collect::<Vec<_>>().join(", ");
        let back = snapshot.name(home);
        confirm(&format!(
            "This moves {name} to {names}, and back to {back}. Each move interrupts its clients."
        ))?;

        let mut moves = Vec::new();
        let mut previous = home;
        for node in standbys.into_iter().chain([home]) {
            let from = snapshot.name(previous);
            let to = snapshot.name(node);
            // A new context has a new deadline.
            let mover = Self::new(self.common, self.cluster.clone(), timeout);
            let moved = mover.hand_over(&mut daemon, &config, service, Some(node));
            let (after, time) = moved.map_err(|failure| {
                failure.then(&format!("The test stopped at the move to {to}."))
            })?;
            self.tell([format!("{from} to {to}: {:.1} s", time.as_secs_f64())]);

            let mut proof = self.examine(service, node, &to)?;
            proof.add_connections(&to, &from, &self.connect_from(previous, service)?);
            self.tell(proof.lines(&to));
            moves.push(Move { from, to, duration_ms: time.as_millis(), proof });
            snapshot = after;
            previous = node;
        }

        self.tell(skipped.iter().map(|why| format!("Not tested: {why}.")));
        let not_proved =
            proof::not_proved(service, moves.iter().all(|done| done.proof.was_reached));
        self.tell(not_proved.iter().map(|gap| format!("Not proved: {gap}.")));
        if !unable.is_empty() {
            let sentence =
                format!("Service {name} has run on {names}, but cannot run on all its nodes.");
            return Err(Failure::new(sentence, unable.join("\n")));
        }
        Ok(snapshot.report(empty_answer(), &[name]).with_fields(Tested {
            moves,
            skipped,
            not_proved,
        }))
    }

    /// Asks the node on which a service has just started whether the service uses its mounts.
    fn examine(
        &self,
        service: &ServiceConfig,
        node: NodeId,
        node_name: &str,
    ) -> Result<Proof, Failure> {
        // A service that consists only of addresses has no mounts, so the answer would be empty.
        if service.steps.is_empty() {
            return Ok(Proof::new(service, node_name, Some(&[])));
        }
        let question = Question::MountUse(service.name.clone());
        let answers = inquiry::ask(self.common, &[node], &question)?;
        Ok(Proof::new(service, node_name, answers.get(&node).map(Vec::as_slice)))
    }

    /// Lets another node connect to the service's port, and returns its answer. The health
    /// checks never leave the machine that runs the service, so they cannot tell whether a firewall
    /// keeps clients out.
    fn connect_from(&self, client: NodeId, service: &ServiceConfig) -> Result<Vec<Line>, Failure> {
        let Some(check) = &service.check else { return Ok(Vec::new()) };
        let Some(port) = check.port else { return Ok(Vec::new()) };
        if service.addresses.is_empty() {
            return Ok(Vec::new());
        }

        let question = Question::Connect(ConnectTrial {
            service: service.name.clone(),
            port,
            timeout: check.timeout,
            client: client.get(),
        });
        Ok(inquiry::ask(self.common, &[client], &question)?.remove(&client).unwrap_or_default())
    }
}

/// Returns the node that runs the service. Fails if the service is in no state to be tested.
fn healthy_holder(name: &str, config: &Config, snapshot: &Snapshot) -> Result<NodeId, Failure> {
    // During a maintenance the service may be half upgraded, and must not start on other nodes.
    if config.maintenance.as_ref().is_some_and(|maintenance| maintenance.covers(name)) {
        let sentence = format!("Service {name} is under maintenance.");
        return Err(Failure::new(sentence, "Run `cman maintenance end` first."));
    }

    let is_healthy = snapshot.holder_state(name) == Some(HolderState::Running);
    match snapshot.status(name).node {
        Some(holder) if is_healthy => Ok(holder),
        _ => Err(Failure::new(
            snapshot.row(name).sentence() + ".",
            "Only a healthy, running service can be tested.",
        )),
    }
}
