//! Derives the state of each service from the configuration and the requests for its lock.

use crate::{
    configuration::node_name as name, context::Context, engine::Snapshot, missing_requests::Place,
};
use cman_config::{Config, NodeConfig, ServiceConfig};
use cman_ipc::{
    locks::{Hindrance, ListedLock},
    problems::{Problem, ProblemCode},
    services::{ServiceObstacle, ServiceState, ServiceStatus},
};
use cman_types::{NodeId, NodeSet, holder_state::HolderState, lock::STOP_TIME, text};
use std::collections::BTreeSet;

const FORMER_MACHINE: &str = "a replaced or removed machine may still run it; see `cman status`";
const NO_KEEPER: &str = "cman-services.service does not run there";

/// What the state of a service follows from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub(super) config: &'a Config,
    pub(super) locks: &'a [ListedLock],
    pub(super) members: &'a NodeSet,
    pub(super) is_quorate: bool,
    /// The members that leave.
    pub(super) leaving: &'a NodeSet,
    /// The absent nodes that need no fencing, and whose guards may still stop programs (FR-14).
    pub(super) guarded: &'a NodeSet,
    /// The requests that are missing, and may still come.
    pub(super) expected: &'a BTreeSet<Place>,
}

/// All services, in the order of the configuration.
pub(crate) fn all(context: &Context, snapshot: &Snapshot) -> Vec<ServiceStatus> {
    let (config, status) = (&*context.configuration.config(), &snapshot.status);
    context.health.missing_requests.observe(config, snapshot);
    let settled = status.nodes.iter().filter(|it| it.member.is_none() && it.fencing.is_none());
    let is_claimed = |id: &NodeId| status.fencing.of(*id).is_some_and(|it| it.is_claimed);
    let facts = Facts {
        config,
        locks: current_locks(snapshot),
        members: &status.view.iter().flat_map(|view| view.nodes()).collect(),
        is_quorate: status.quorate,
        leaving: &status.nodes.iter().filter(|it| it.leaving).map(|it| it.id).collect(),
        guarded: &settled.map(|it| it.id).filter(is_claimed).collect(),
        expected: &context.health.missing_requests.expected(),
    };
    config.services.iter().map(|service| facts.status(service)).collect()
}

/// The requests for the locks of services, or none if they may be out of date.
pub(crate) fn current_locks(snapshot: &Snapshot) -> &[ListedLock] {
    // A node that waits for silent members does not learn that holders have stopped (R-260).
    if snapshot.status.awaited.is_empty() { &snapshot.service_holders.listed } else { &[] }
}

/// The alarm for a service that counts as down although its holder keeps it running. Clients cannot
/// tell this case from the state alone.
pub(crate) fn unhealthy_alarm(request: &ListedLock, config: &Config) -> Option<Problem> {
    if request.token.is_none() || !is_unusable(&HolderState::from_note(&request.terms.note)) {
        return None;
    }
    let service = request.terms.name.service()?;
    let text = format!(
        "service {service} is unhealthy on {}, but keeps running there until another node can \
         take it over",
        name(request.node, config)
    );
    let problem = Problem::new(ProblemCode::ServiceUnhealthy, text);
    Some(problem.on(request.node).of_service(service).with_command(format!("cman why {service}")))
}

/// Whether a service runs, but fails its check or has a broken interface.
fn is_unusable(holder: &HolderState) -> bool {
    let HolderState::Unhealthy(problem) = holder else { return false };
    // If only the `ready` command fails, the keeper nests that note in this one (KP-21). The
    // command chooses between nodes, and does not show whether the service works.
    !matches!(HolderState::from_note(problem), HolderState::NotReady(_))
}

impl Facts<'_> {
    pub(super) fn status(&self, service: &ServiceConfig) -> ServiceStatus {
        let is_own = |it: &&ListedLock| it.terms.name.service() == Some(&service.name);
        let requests: Vec<&ListedLock> = self.locks.iter().filter(is_own).collect();
        let holders = || requests.iter().filter(|it| it.token.is_some());
        // After a merge, former holders may still be stopping.
        let holder = holders().max_by_key(|it| {
            (it.terms.is_candidate, !HolderState::from_note(&it.terms.note).is_ending(), it.token)
        });
        let waiting = requests.iter().filter(|it| it.hindrance.is_some());
        let nodes = self.config.nodes.iter().filter(|_| service.enabled);
        let obstacles: Vec<_> =
            nodes.filter_map(|node| self.obstacle(service, node, &requests)).collect();
        // A node that stops a unit without the lock is a candidate afterwards.
        let occupier = requests.iter().find(|it| it.terms.is_occupied);
        let foreign_use = requests.iter().find_map(|it| self.foreign_use(it));
        let has_standby = self.is_quorate && foreign_use.is_none();
        let hindrance = waiting.clone().find_map(|it| it.hindrance.clone());
        let hindrance = hindrance.or(occupier.map(|it| Hindrance::Held(it.node)));
        let (state, reason) = match (holder, hindrance) {
            (Some(holder), _) => of_holder(&holder.terms.note),
            _ if !service.enabled => (ServiceState::Stopped, String::new()),
            _ if !self.is_quorate => (ServiceState::Unknown, "this node has no quorum".to_owned()),
            _ if foreign_use.is_some() => (ServiceState::Down, foreign_use.unwrap_or_default()),
            (None, Some(Hindrance::Waiting)) if service.stop_time > STOP_TIME => {
                let seconds = service.stop_time.as_secs();
                (ServiceState::Waiting, format!("a former holder has up to {seconds} s to stop"))
            }
            (None, Some(Hindrance::Waiting)) => {
                (ServiceState::Waiting, Hindrance::Waiting.to_string())
            }
            (None, Some(Hindrance::Held(node))) => {
                let reason = format!("its unit still stops on {}", name(node, self.config));
                match occupier.map(|it| of_holder(&it.terms.note)) {
                    Some((ServiceState::Down, why)) => {
                        (ServiceState::Down, format!("{reason}: {why}"))
                    }
                    _ => (ServiceState::Waiting, reason),
                }
            }
            (None, Some(Hindrance::Fencing(nodes))) => self.awaiting(&nodes),
            (None, Some(other)) => (ServiceState::Down, other.describe(|id| name(id, self.config))),
            (None, None) if self.expected.iter().any(|(name, _)| *name == service.name) => {
                (ServiceState::Waiting, "no node is ready for it yet".to_owned())
            }
            (None, None) => (ServiceState::Down, self.no_candidate(&obstacles)),
        };
        let addresses = service.ips().map(|ip| ip.to_string());
        ServiceStatus {
            name: service.name.clone(),
            resources: addresses.chain(service.steps.iter().map(ToString::to_string)).collect(),
            state,
            node: holder.map(|holder| holder.node),
            reason,
            standby: waiting.filter(|_| has_standby).map(|it| it.node).collect(),
            obstacles,
        }
    }

    /// KP-37: the reason, if this request keeps the service from all nodes until an operator acts.
    fn foreign_use(&self, request: &ListedLock) -> Option<String> {
        let HolderState::NotUp(how) = HolderState::from_note(&request.terms.note) else {
            return None;
        };
        let node = name(request.node, self.config);
        request
            .terms
            .is_occupied
            .then(|| format!("no node may start it while {node} uses its disk: {how}"))
    }

    /// Why a member that is meant to run a service neither holds its lock nor waits for it.
    fn obstacle(
        &self,
        service: &ServiceConfig,
        node: &NodeConfig,
        requests: &[&ListedLock],
    ) -> Option<ServiceObstacle> {
        service.rank(node).filter(|_| self.members.contains(node.id))?;
        let is_leaving = self.leaving.contains(node.id);
        // That is no problem, but commands wait until this obstacle has gone.
        let is_expected = self.expected.contains(&(service.name.clone(), node.id));
        let request = requests.iter().find(|it| it.node == node.id);
        let is_replica = request.is_some_and(|it| cman_settings::is_replica(service, &it.terms));
        let text = match request {
            Some(it) if it.token.is_some() || it.terms.is_candidate => return None,
            Some(it) if it.terms.is_occupied => HolderState::from_note(&it.terms.note).reason(),
            Some(it) => text::one_line(&it.terms.note),
            None if is_leaving => "it shuts down".to_owned(),
            None if is_expected => "it is not ready at the moment".to_owned(),
            None => NO_KEEPER.to_owned(),
        };
        Some(ServiceObstacle {
            node: node.id,
            text,
            is_intended: node.drained || is_leaving || is_expected || is_replica,
        })
    }

    /// The state of a service whose lock waits until these nodes count as off.
    fn awaiting(&self, nodes: &[NodeId]) -> (ServiceState, String) {
        let name = |id| name(id, self.config);
        let unfenced: Vec<_> =
            nodes.iter().copied().filter(|it| !self.guarded.contains(*it)).collect();
        if nodes.iter().any(|it| self.is_former(*it)) {
            (ServiceState::Down, FORMER_MACHINE.to_owned())
        } else if unfenced.is_empty() {
            let nodes = nodes.iter().copied().map(name).collect::<Vec<_>>().join(" and ");
            (
                ServiceState::Waiting,
                format!("it starts when the watchdog of {nodes} has had its time"),
            )
        } else {
            (ServiceState::Down, Hindrance::Fencing(unfenced).with_advice(name))
        }
    }

    /// FR-16: whether a machine that a lock waits for is not the one that has this id now.
    fn is_former(&self, id: NodeId) -> bool {
        self.members.contains(id) || self.config.node(id).is_none()
    }

    fn no_candidate(&self, obstacles: &[ServiceObstacle]) -> String {
        if obstacles.is_empty() {
            return "all nodes that may run it are absent".to_owned();
        }
        let each =
            obstacles.iter().map(|it| format!("{}: {}", name(it.node, self.config), it.text));
        format!("no node can run it ({})", each.collect::<Vec<_>>().join("; "))
    }
}

/// KP-01: a start or a stop that does not end by itself at a known time counts as down. So does a
/// service that runs, but that clients cannot use.
fn of_holder(note: &str) -> (ServiceState, String) {
    let holder = HolderState::from_note(note);
    let state = match holder {
        HolderState::Starting | HolderState::StartFailed(_) | HolderState::NotReady(_) => {
            ServiceState::Starting
        }
        HolderState::Unhealthy(_) if is_unusable(&holder) => ServiceState::Down,
        HolderState::Running | HolderState::Unhealthy(_) | HolderState::Unattended(_) => {
            ServiceState::Running
        }
        HolderState::Paused(_) => ServiceState::Stopped,
        HolderState::Stopping(_) => ServiceState::Stopping,
        HolderState::NotUp(_) | HolderState::StopDelayed(_) | HolderState::Stuck(_) => {
            ServiceState::Down
        }
    };
    (state, holder.reason())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use cman_types::lock::{LockName, LockTerms};

    pub(in crate::managed_services) fn config() -> Config {
        let text = r#"<cluster name="a" config_version="1" feature_level="2"><clusternodes>
            <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/>
            <clusternode name="n3" nodeid="3"/></clusternodes>
            <services><service name="web" address="10.0.0.9"/></services></cluster>"#;
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    pub(in crate::managed_services) fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn request(
        id: u32,
        token: Option<u64>,
        hindrance: Option<Hindrance>,
        note: &str,
    ) -> ListedLock {
        let is_candidate = token.is_some() || hindrance.is_some();
        let terms = LockTerms::new(LockName::of_service("web").unwrap());
        let terms = LockTerms { is_candidate, note: note.to_owned(), ..terms };
        ListedLock { node: node(id), terms, token, hindrance }
    }

    type Shown = (&'static str, Option<u32>, String);

    fn shown(locks: &[ListedLock], is_quorate: bool) -> Shown {
        shown_with(locks, is_quorate, [None; 3])
    }

    /// The last argument has a node that leaves, one that is guarded, and one that is expected.
    fn shown_with(locks: &[ListedLock], is_quorate: bool, nodes: [Option<u32>; 3]) -> Shown {
        let (config, members) = (&config(), &[node(1), node(2)].into_iter().collect());
        let [leaving, guarded, expected] = &nodes.map(|it| NodeSet::from_iter(it.map(node)));
        let expected = &expected.iter().map(|node| ("web".to_owned(), node)).collect();
        let facts = Facts { config, locks, members, is_quorate, leaving, guarded, expected };
        let status = facts.status(&config.services[0]);
        (status.state.name(), status.node.map(NodeId::get), status.reason)
    }

    #[test]
    fn a_service_that_runs_nowhere_has_a_reason() {
        let fencing = request(1, None, Some(Hindrance::Fencing(vec![node(3)])), "starting");
        let advice =
            "n3 must be fenced first; if it is certainly off, run `cman node confirm-off n3`";
        assert_eq!(shown(&[fencing], true), ("down", None, advice.into()));
        let replaced = request(1, None, Some(Hindrance::Fencing(vec![node(2)])), "starting");
        assert_eq!(shown(&[replaced], true).2, FORMER_MACHINE);
        let reason = format!("no node can run it (n1: the check failed; n2: {NO_KEEPER})");
        assert_eq!(shown(&[request(1, None, None, "the check failed")], true).2, reason);
        let mut stray = request(1, None, None, "its unit ran here without the lock");
        stray.terms.is_occupied = true;
        assert_eq!(shown(&[stray], true), ("waiting", None, "its unit still stops on n1".into()));
        assert_eq!(shown(&[], false).0, "unknown");
    }

    /// FR-14
    #[test]
    fn the_wait_for_a_guard_asks_for_no_fencing() {
        let fencing = request(1, None, Some(Hindrance::Fencing(vec![node(3)])), "starting");
        let reason = "it starts when the watchdog of n3 has had its time".to_owned();
        assert_eq!(shown_with(&[fencing], true, [None, Some(3), None]), ("waiting", None, reason));
    }

    #[test]
    fn a_keeper_that_starts_or_ends_is_not_reported_as_missing() {
        assert_eq!(shown_with(&[], true, [None, None, Some(1)]).0, "waiting");
        assert!(shown_with(&[], true, [Some(1), None, None]).2.contains("n1: it shuts down"));
    }

    /// KP-01
    #[test]
    fn a_holder_that_neither_starts_nor_stops_is_down() {
        let of = |state: HolderState| shown(&[request(1, Some(4), None, &state.to_string())], true);
        assert_eq!(
            of(HolderState::Stuck("busy".into())),
            ("down", Some(1), "cannot stop: busy".into())
        );
        assert_eq!(of(HolderState::NotUp("slow".into())), ("down", Some(1), "slow".into()));
    }

    /// KP-01
    #[test]
    fn a_failing_check_counts_as_down_unless_a_maintenance_covers_it() {
        let not_ready = HolderState::NotReady("status 1".into()).to_string();
        for (holder, state, has_alarm) in [
            (HolderState::Unhealthy("the check failed".into()), "down", true),
            (HolderState::Unattended("the check failed".into()), "running", false),
            (HolderState::Unhealthy(not_ready), "running", false),
            (HolderState::NotUp("slow".into()), "down", false),
        ] {
            let request = request(1, Some(4), None, &holder.to_string());
            assert_eq!(unhealthy_alarm(&request, &config()).is_some(), has_alarm, "{holder}");
            assert_eq!(shown(&[request], true), (state, Some(1), holder.reason()));
        }
    }

    #[test]
    fn the_newest_holder_counts() {
        let old = request(1, Some(4), None, "stopping: quorum was lost");
        let new = request(2, Some(5), None, "");
        assert_eq!(shown(&[old.clone(), new], true), ("running", Some(2), String::new()));
        assert_eq!(shown(&[old], false), ("stopping", Some(1), "quorum was lost".into()));
    }
}
