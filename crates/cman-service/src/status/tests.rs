//! Tests the state of the service `web` as users see it, given the requests for its lock.
//!
//! Each node reports through its request. The *holder* has a fencing token, which is greater for
//! each later grant. A *candidate* waits for the lock because of some `Hindrance`, and any other
//! node gives its obstacle in its request. Unless a test says otherwise, n1 and n2 are
//! members, and n3 is absent.

use super::*;
use crate::keeper::{Peers, should_fail_back};
use cman_reports::{Candidacy, Reason, ServiceReport};
use cman_types::lock::{LockKind, LockName};

fn config() -> Config {
    let text = r#"<cluster name="a" config_version="1"><clusternodes>
        <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/>
        <clusternode name="n3" nodeid="3"/></clusternodes>
        <services><service name="web" address="10.0.0.9"/></services></cluster>"#;
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
}

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn request(id: u32, report: &ServiceReport) -> ListedLock {
    let terms = report.to_request(LockName::of_service("web").unwrap(), LockKind::Address, 0);
    ListedLock { node: node(id), terms, token: None, hindrance: None }
}

/// The request of a node that cannot run the service for this reason.
fn obstacle(id: u32, reason: impl Into<Reason>) -> ListedLock {
    request(id, &ServiceReport::Obstacle(reason.into()))
}

fn holding(id: u32, token: u64, state: HolderState) -> ListedLock {
    ListedLock { token: Some(token), ..request(id, &ServiceReport::Holder(state)) }
}

fn candidate(id: u32, hindrance: Hindrance) -> ListedLock {
    let report = ServiceReport::Candidate(Candidacy::default());
    ListedLock { hindrance: Some(hindrance), ..request(id, &report) }
}

/// The fencing token of a holder, where its value does not matter.
const TOKEN: u64 = 4;

/// The state of the service, the id of its node, and the reason for the state.
type Shown = (&'static str, Option<u32>, String);

/// How the cluster differs from a healthy one. The numbers are ids of nodes.
#[derive(Clone, Copy, Default)]
struct Situation {
    lacks_quorum: bool,
    leaving: Option<u32>,
    /// This node is absent, and its watchdog may not have stopped its work yet.
    guarded: Option<u32>,
    /// The request of this node is missing, but may still come.
    expected: Option<u32>,
}

fn shown(locks: &[ListedLock]) -> Shown {
    shown_in(Situation::default(), locks)
}

fn shown_without_quorum(locks: &[ListedLock]) -> Shown {
    shown_in(Situation { lacks_quorum: true, ..Situation::default() }, locks)
}

fn shown_in(situation: Situation, locks: &[ListedLock]) -> Shown {
    let config = &config();
    let expected = situation.expected.map(|id| ("web".to_owned(), node(id)));
    let facts = ClusterFacts {
        config,
        fencing: &Fencing::default(),
        locks,
        members: &[node(1), node(2)].into_iter().collect(),
        is_quorate: !situation.lacks_quorum,
        leaving: &NodeSet::from_iter(situation.leaving.map(node)),
        guarded: &NodeSet::from_iter(situation.guarded.map(node)),
        expected: &BTreeSet::from_iter(expected),
        unresponsive: &NodeSet::new(),
        fencings: &PendingFencings::new(),
    };
    let status = facts.assess(&config.services[0], None, |_| Outlook::Ends);
    (status.state.name(), status.node.map(NodeId::get), status.reason)
}

#[test]
fn a_service_that_runs_nowhere_has_a_reason() {
    let fencing = candidate(1, Hindrance::Fencing(vec![node(3)]));
    let advice = "n3 must be fenced first; if it is certainly off, run `cman node confirm-off n3`";
    assert_eq!(shown(&[fencing]), ("down", None, advice.into()));

    // n2 is a member, so this fencing concerns the machine that n2 has replaced.
    let replaced = candidate(1, Hindrance::Fencing(vec![node(2)]));
    assert_eq!(shown(&[replaced]).2, FORMER_MACHINE);

    let reason = format!("no node can run it (n1: the check failed; n2: {NO_KEEPER})");
    assert_eq!(shown(&[obstacle(1, "the check failed")]).2, reason);

    // A unit runs on n1 without the lock, so n1 keeps all nodes from getting it.
    let stop = HolderState::Stopping("its unit ran here without the lock".into());
    let stray = request(1, &ServiceReport::Occupied(stop));
    assert_eq!(shown(&[stray]), ("waiting", None, "its unit is still stopping on n1".into()));

    assert_eq!(shown_without_quorum(&[]).0, "unknown");
}

#[test]
fn a_node_without_a_fence_method_is_not_taken_for_one_without_a_keeper() {
    let mut config = config();
    config.services[0].fencing = true;
    let facts = ClusterFacts {
        config: &config,
        fencing: &Fencing::default(),
        locks: &[],
        members: &[node(1)].into_iter().collect(),
        is_quorate: true,
        leaving: &NodeSet::new(),
        guarded: &NodeSet::new(),
        expected: &BTreeSet::new(),
        unresponsive: &NodeSet::new(),
        fencings: &PendingFencings::new(),
    };
    let status = facts.assess(&config.services[0], None, |_| Outlook::Ends);
    assert_eq!(status.obstacles[0].text, "the node has no fence method");
}

/// What n1 shows while n3 is going to be fenced within 7 s. `unresponsive` is a member that is
/// being removed, and `stop_wait` is how long a former holder may still take to stop the service.
fn during_failover(
    locks: &[ListedLock],
    unresponsive: Option<u32>,
    stop_wait: Option<Outlook>,
) -> (ServiceStatus, Outlook) {
    let config = &config();
    let fencing = PendingFencing { wait: Some(FenceWait::Watchdog), outlook: within(7) };
    let facts = ClusterFacts {
        config,
        fencing: &Fencing::default(),
        locks,
        members: &[node(1)].into_iter().collect(),
        is_quorate: true,
        leaving: &NodeSet::new(),
        guarded: &NodeSet::new(),
        expected: &BTreeSet::new(),
        unresponsive: &unresponsive.map(node).into_iter().collect(),
        fencings: &[(node(3), fencing)].into(),
    };
    let status = facts.assess(&config.services[0], stop_wait, |_| Outlook::Ends);
    let outlook = status.outlook;
    (status, outlook)
}

const fn within(seconds: u64) -> Outlook {
    Outlook::EndsWithin(core::time::Duration::from_secs(seconds))
}

#[test]
fn confirm_off_is_advised_only_for_nodes_that_will_not_be_fenced() {
    let awaiting = |nodes| [candidate(1, Hindrance::Fencing(nodes))];
    let (status, outlook) = during_failover(&awaiting(vec![node(3)]), None, Some(within(2)));
    assert_eq!(status.reason, "n3 must be fenced first (waiting for the watchdog)");
    // The outlook is the longer of the two waits, for the fencing and for the former holder.
    assert_eq!(outlook, within(7));
    assert_eq!(during_failover(&awaiting(vec![node(3)]), None, Some(within(9))).1, within(9));

    // Nothing is going to fence n2.
    let (status, outlook) = during_failover(&awaiting(vec![node(2), node(3)]), None, None);
    assert!(status.reason.ends_with("`cman node confirm-off n2`"), "{}", status.reason);
    assert_eq!(outlook, Outlook::NeedsAttention);
}

#[test]
fn a_service_is_not_running_on_a_member_that_is_being_removed() {
    let standby = candidate(1, Hindrance::Held(node(3)));
    let locks = [holding(3, TOKEN, HolderState::Running), standby];
    let (status, outlook) = during_failover(&locks, Some(3), None);
    assert_eq!(
        (status.state, status.node, outlook),
        (ServiceState::Interrupted, None, Outlook::Ends)
    );
    // Without the standby, no node is going to take over.
    assert_eq!(during_failover(&locks[..1], Some(3), None).1, Outlook::NeedsAttention);
}

/// The watchdog of n3 stops its work, so waiting is enough (FR-14).
#[test]
fn the_wait_for_a_watchdog_does_not_ask_the_operator_to_fence() {
    let fencing = candidate(1, Hindrance::Fencing(vec![node(3)]));
    let reason = "waiting for the watchdog of n3".to_owned();
    let situation = Situation { guarded: Some(3), ..Situation::default() };
    assert_eq!(shown_in(situation, &[fencing]), ("waiting", None, reason));
}

#[test]
fn a_node_that_is_starting_or_shutting_down_is_not_reported_as_broken() {
    let starting = Situation { expected: Some(1), ..Situation::default() };
    assert_eq!(shown_in(starting, &[]).0, "waiting");

    let ending = Situation { leaving: Some(1), ..Situation::default() };
    assert!(shown_in(ending, &[]).2.contains("n1: it is shutting down"));
}

/// The service has a holder, but does not serve its clients (KP-01).
#[test]
fn a_service_whose_start_or_stop_hangs_is_down() {
    let of = |state: HolderState| shown(&[holding(1, TOKEN, state)]);
    assert_eq!(
        of(HolderState::Stuck("busy".into())),
        ("down", Some(1), "cannot stop: busy".into())
    );
    assert_eq!(of(HolderState::NotUp("slow".into())), ("down", Some(1), "slow".into()));
}

/// During a maintenance, the operator's work may explain the failure (KP-01).
#[test]
fn a_failing_check_counts_as_down_unless_a_maintenance_covers_it() {
    let not_ready = Reason::NotReady("status 1".into());
    // Each case has what the holder reports, the state that users see, and the number of alarms.
    // `Unattended` is a problem during a maintenance. A holder that is merely not ready is running.
    for (holder, state, alarms) in [
        (HolderState::Unhealthy("the check failed".into()), "down", 1),
        (HolderState::Unattended("the check failed".into()), "running", 0),
        (HolderState::Unhealthy(not_ready), "running", 0),
        (HolderState::NotUp("slow".into()), "down", 0),
    ] {
        let locks = [holding(1, TOKEN, holder.clone())];
        assert_eq!(unhealthy_alarms(&config(), &locks).len(), alarms, "{holder}");
        assert_eq!(shown(&locks), (state, Some(1), holder.reason()));
    }
}

#[test]
fn a_former_holder_is_shown_only_while_there_is_no_other() {
    let old = holding(1, 4, HolderState::Stopping("quorum was lost".into()));
    let new = holding(2, 5, HolderState::Running);
    assert_eq!(shown(&[new, old.clone()]), ("running", Some(2), String::new()));
    assert_eq!(shown_without_quorum(&[old]), ("stopping", Some(1), "quorum was lost".into()));
}

/// The node that each reader of the lock table takes for the holder.
fn holders_by_reader(locks: &[ListedLock]) -> [(&'static str, Option<NodeId>); 6] {
    let config = config();
    let service = &config.services[0];
    let reports = Reports::of("web", locks);
    let mut places = ServicePlaces {
        name: "web".to_owned(),
        holder: None,
        candidates: Vec::new(),
        needs_fencing: false,
        is_pinned: false,
        has_replicas: false,
    };
    narrow_places(&mut places, service, locks, |_| true);
    let is_held_by = |own: &NodeId| Peers::of(&reports, *own).is_held_here;
    // The preferred node takes the service back unless it has it already.
    let needs_no_failback = |own: &NodeId| {
        let service = ServiceConfig { nodes: vec![*own], ..service.clone() };
        !should_fail_back(&config, &service, &reports, *own)
    };
    [
        ("the commands", reports.holder().map(|holder| holder.node)),
        ("the status", shown(locks).1.map(node)),
        ("the status after a removal", of_removed_service("web", &reports).node),
        ("the verdict", places.holder),
        ("the keepers", (1..=2).map(node).find(is_held_by)),
        ("the failback", (1..=2).map(node).find(needs_no_failback)),
    ]
}

/// After a split has healed, the lock table can list two holders for a moment. All parts of cman
/// must agree on the one that remains, which the table lists first (LK-11).
#[test]
fn all_readers_name_the_first_of_two_holders() {
    let running = |id, token| holding(id, token, HolderState::Running);
    // The table can know of a reason why the later grant loses, such as a move.
    for locks in [[running(2, 6), running(1, 5)], [running(1, 5), running(2, 6)]] {
        for (reader, holder) in holders_by_reader(&locks) {
            assert_eq!(holder, Some(locks[0].node), "{reader}, given {locks:?}");
        }
    }
}

/// The nodes that count as able to run `web`, when cman judges which failures it would survive.
fn dependable(locks: &[ListedLock]) -> Vec<u32> {
    let mut places = ServicePlaces {
        name: "web".to_owned(),
        holder: None,
        candidates: vec![node(1), node(2)],
        needs_fencing: false,
        is_pinned: false,
        has_replicas: false,
    };
    let mut locks = locks.to_vec();
    locks.sort_by_key(|request| request.terms.name.clone());
    narrow_places(&mut places, &config().services[0], &locks, |_| true);
    places.candidates.into_iter().map(NodeId::get).collect()
}

/// If `db` fails over to n2, `web` follows (KP-14).
#[test]
fn a_node_is_a_standby_if_it_is_one_for_the_service_that_is_required() {
    let of = |service, mut request: ListedLock| {
        request.terms.name = LockName::of_service(service).unwrap();
        request
    };
    let need = "web.service requires db.service".to_owned();
    let missing = Reason::MissingService { need, service: "db".to_owned() };

    // n1 runs `web`, and n2 lacks `db`. The cases differ in what n2 reports about `db`.
    let with =
        |db| dependable(&[holding(1, 5, HolderState::Running), obstacle(2, missing.clone()), db]);

    assert_eq!(with(of("db", candidate(2, Hindrance::Held(node(1))))), [1, 2]);
    assert_eq!(with(of("db", obstacle(2, "no carrier"))), [1]);
    assert_eq!(with(of("db", obstacle(2, missing.clone()))), [1], "a circle ends");
}

/// n1 fails its readiness check, and runs the service only because n2 fails that check too (KP-22).
#[test]
fn no_node_is_counted_on_while_none_is_ready() {
    let not_ready = Reason::NotReady("status 1".to_owned());
    let holder = holding(1, 5, HolderState::Unhealthy(not_ready.clone()));
    assert_eq!(dependable(&[holder, obstacle(2, not_ready)]), [0_u32; 0]);
}
