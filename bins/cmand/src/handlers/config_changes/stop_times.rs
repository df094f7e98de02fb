//! Refuses a configuration by which a successor would not wait for a running unit (LK-13).

use crate::configuration::node_name;
use cman_config::{Config, ServiceConfig};
use cman_ipc::locks::ListedLock;
use cman_services::locks::StopTime;
use cman_types::{NodeId, lock::STOP_TIME};
use std::time::Duration;

/// Where the units of services may run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holders<'a> {
    pub(super) listed: &'a [ListedLock],
    /// Other nodes, each with the time for which it has had no lease.
    pub(super) unlisted: &'a [(NodeId, Duration)],
}

/// # Errors
/// A clause with the service, the obstacle and the remedy.
pub(super) fn check(old: &Config, new: &Config, holders: Holders<'_>) -> Result<(), String> {
    for service in old.services.iter().filter(|service| service.stop_time > STOP_TIME) {
        let ServiceConfig { name, stop_time, enabled, .. } = service;
        let is_lowered =
            !new.services.iter().any(|it| it.name == *name && it.stop_time >= *stop_time);
        let is_forgotten = |node| is_lowered || new.node(node).is_none_or(|it| it.votes_only);
        let obstacle = if is_lowered && *enabled {
            Some(format!("is not stopped; run `cman service stop {name}` first"))
        } else {
            holders.obstacle(service, old, is_forgotten)
        };
        if let Some(obstacle) = obstacle {
            let seconds = stop_time.as_secs();
            return Err(format!(
                "it would shorten the wait of {seconds} s for the service {name}, which {obstacle}"
            ));
        }
    }
    Ok(())
}

impl Holders<'_> {
    /// A clause, if the unit may run on a node that `counts`.
    fn obstacle(
        self,
        service: &ServiceConfig,
        config: &Config,
        counts: impl Fn(NodeId) -> bool,
    ) -> Option<String> {
        let mut own =
            self.listed.iter().filter(|it| it.terms.name.service() == Some(&service.name));
        if let Some(holder) = own.find(|it| it.token.is_some() && counts(it.node)) {
            let node = node_name(holder.node, config);
            return Some(format!("has not stopped on {node}; move it, or wait until it has"));
        }
        let absent = self.unlisted.iter().filter(|(node, _)| counts(*node));
        let &(node, absence) = absent.min_by_key(|(_, absence)| *absence)?;
        let left = StopTime(service.stop_time).wait().checked_sub(absence)?.as_secs() + 1;
        Some(format!("may still run on {}; try again in {left} s", node_name(node, config)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::lock::{LockName, LockTerms};

    fn config(second_node: &str, service: &str) -> Config {
        let text = format!(
            "<cluster name='a' config_version='1' feature_level='3'><clusternodes>\
             <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2' {second_node}/>\
             <clusternode name='n3' nodeid='3'/></clusternodes><services>\
             <service name='app' unit='app' fencing='off' {service}/></services></cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    /// LK-13
    #[test]
    fn a_wait_is_shortened_only_when_no_unit_needs_it() {
        let node = NodeId::new(2).unwrap();
        let terms = LockTerms::new(LockName::of_service("app").unwrap());
        let none = Holders { listed: &[], unlisted: &[] };
        let held = Holders {
            listed: &[ListedLock { node, terms, token: Some(1), hindrance: None }],
            ..none
        };
        let just_lost = Holders { unlisted: &[(node, Duration::from_secs(60))], ..none };
        let long_lost = Holders { unlisted: &[(node, Duration::from_secs(62))], ..none };
        let running = config("", "stop_time='60'");
        let stopped = config("", "stop_time='60' enabled='0'");
        let (lower, voter) = (config("", ""), config("votes_only='1'", "stop_time='60'"));
        let removed = Config { services: Vec::new(), ..lower.clone() };

        assert!(check(&running, &lower, none).unwrap_err().contains("cman service stop app"));
        for (old, new) in [(&stopped, &lower), (&stopped, &removed), (&running, &voter)] {
            assert!(check(old, new, held).unwrap_err().contains("has not stopped on n2"));
            assert!(check(old, new, just_lost).unwrap_err().contains("n2; try again in 2 s"));
            assert_eq!(check(old, new, long_lost), Ok(()));
        }
        for (old, new) in [(&lower, &running), (&running, &stopped), (&lower, &removed)] {
            assert_eq!([held, just_lost].map(|it| check(old, new, it)), [Ok(()), Ok(())]);
        }
    }
}
