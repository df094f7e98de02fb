//! `cman service rebalance`: moves services until they are spread evenly over the nodes.
//!
//! A service stays where a failover has put it, so after an outage one node may run most of them.
//! This command computes a target for each running service, and moves them there. It then updates
//! the *spread order* of each service that names no nodes of its own. That is the order of
//! preference in which nodes take it over, chosen so that failovers spread the load too.

use super::{
    Goal, Services, find,
    listing::{Snapshot, empty_answer},
    outages::tied_services,
};
use crate::{
    config::{change, options::Files},
    ui::Answer,
};
use cman_client::Connection;
use cman_config::Config;
use cman_service::balance::{Running, balance};
use cman_tool_support::Failure;
use serde::Serialize;
use std::time::Duration;

#[derive(Serialize)]
struct Move<'a> {
    service: &'a str,
    from: String,
    to: String,
}

#[derive(Serialize)]
struct Rebalanced<'a> {
    changed: bool,
    moves: Vec<Move<'a>>,
}

impl Services<'_> {
    /// Moves one service at a time. Each move has the whole `timeout`.
    pub(crate) fn rebalance(&self, timeout: Duration, is_dry_run: bool) -> Result<Answer, Failure> {
        let mut daemon = self.common.connect_admin()?;
        let config = self.configuration()?;
        let before = Snapshot::read(&mut daemon)?;
        if !before.is_quorate {
            let sentence = "Services cannot be moved, because this node has no quorum.";
            return Err(Failure::new(sentence, "`cman status` shows what is missing."));
        }
        let services = self.running_services(&mut daemon, &config, &before);
        let targets = balance(&services);

        let mut moves = Vec::new();
        for &Running { name, node, .. } in &services {
            let Some(&target) = targets.get(name).filter(|&&target| target != node) else {
                continue;
            };
            let from = before.name(node);
            let to = before.name(target);
            if is_dry_run {
                self.tell([format!("Would move {name} from {from} to {to}.")]);
            } else {
                self.tell([format!("Moving {name} from {from} to {to}.")]);
                Self::new(self.common, self.cluster.clone(), timeout)
                    .hand_over(&mut daemon, &config, find(&config, name)?, Some(target))
                    .map_err(|failure| failure.then("The remaining services were not moved."))?;
            }
            moves.push(Move { service: name, from, to });
        }
        if moves.is_empty() {
            self.tell(["No service needs to move.".to_owned()]);
        }

        // The orders are stored last. When a node's place in an order changes, it is not ready to
        // take that service over for a moment, which could make a move fail.
        let store_orders = |file: &_| cman_edit::spread_failovers(file, &targets);
        let file = self.cluster.configuration()?.config;
        let has_new_orders = store_orders(&file)?.bytes != file.bytes();
        if has_new_orders && !is_dry_run {
            change::run(&self.cluster, &Files::default(), store_orders)?;
        }

        let shares = config.working_nodes().map(|node| {
            let count = targets.values().filter(|&&target| target == node.id).count();
            format!("{count} on {}", node.name)
        });
        let title = if is_dry_run { "Services afterwards" } else { "Services" };
        let text = format!("{title}: {}.\n", shares.collect::<Vec<_>>().join(", "));
        let names: Vec<_> = config.services.iter().map(|service| service.name.as_str()).collect();
        let answer = Snapshot::read(&mut daemon)?.report(empty_answer(), &names);
        let changed = has_new_orders || !moves.is_empty();
        Ok(Answer { text: text.into_bytes(), ..answer }.with_fields(Rebalanced { changed, moves }))
    }

    /// Lists the running services, each with the nodes to which it may move. A service that is
    /// under maintenance or in trouble gets no such nodes, so it counts as load but stays where it
    /// is.
    fn running_services<'c>(
        &self,
        daemon: &mut Connection,
        config: &'c Config,
        snapshot: &Snapshot,
    ) -> Vec<Running<'c>> {
        let diagnosis = daemon.diagnosis().unwrap_or_default();
        let overlaps = tied_services(&diagnosis);

        let mut running = Vec::new();
        for service in config.services.iter().filter(|service| service.enabled) {
            let name = service.name.as_str();
            let status = snapshot.status(name);
            let Some(node) = status.node else { continue };
            let mut standbys = Vec::new();
            if config.maintenance.as_ref().is_some_and(|maintenance| maintenance.covers(name)) {
                self.tell([format!("Service {name} is under maintenance, so it is not moved.")]);
            } else if overlaps.contains_key(name) {
                self.tell([format!("Service {name} may have run twice, so it is not moved.")]);
            } else if Goal::Runs.is_reached(snapshot, name) {
                standbys = status.standby;
            } else {
                self.tell([format!("{}. It is not moved.", snapshot.row(name).sentence())]);
            }
            running.push(Running { name, node, standbys, named_nodes: &service.nodes });
        }
        running
    }
}
