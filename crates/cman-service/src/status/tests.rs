use super::*;
use crate::keeper::{Peers, should_fail_back};
use cman_types::lock::{LockName, LockTerms};

fn config() -> Config {
    let text = r#"<cluster name="a" config_version="1" feature_level="2"><clusternodes>
        <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/>
        <clusternode name="n3" nodeid="3"/></clusternodes>
        <services><service name="web" address="10.0.0.9"/></services></cluster>"#;
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
}

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn request(id: u32, token: Option<u64>, hindrance: Option<Hindrance>, note: &str) -> ListedLock {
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
    let [leaving, guarded, expected] = &nodes.map(|id| NodeSet::from_iter(id.map(node)));
    let expected = &expected.iter().map(|node| ("web".to_owned(), node)).collect();
    let (unresponsive, fencings) = (&NodeSet::new(), &PendingFencings::new());
    let facts = ClusterFacts {
        config,
        fencing: &Fencing::default(),
        locks,
        members,
        is_quorate,
        leaving,
        guarded,
        expected,
        unresponsive,
        fencings,
    };
    let (status, _) = facts.assess(&config.services[0], None);
    (status.state.name(), status.node.map(NodeId::get), status.reason)
}

#[test]
fn a_service_that_runs_nowhere_has_a_reason() {
    let fencing = request(1, None, Some(Hindrance::Fencing(vec![node(3)])), "starting");
    let advice = "n3 must be fenced first; if it is certainly off, run `cman node confirm-off n3`";
    assert_eq!(shown(&[fencing], true), ("down", None, advice.into()));
    let replaced = request(1, None, Some(Hindrance::Fencing(vec![node(2)])), "starting");
    assert_eq!(shown(&[replaced], true).2, FORMER_MACHINE);
    let reason = format!("no node can run it (n1: the check failed; n2: {NO_KEEPER})");
    assert_eq!(shown(&[request(1, None, None, "the check failed")], true).2, reason);
    let mut stray = request(1, None, None, "its unit ran here without the lock");
    stray.terms.is_occupied = true;
    assert_eq!(shown(&[stray], true), ("waiting", None, "its unit is still stopping on n1".into()));
    assert_eq!(shown(&[], false).0, "unknown");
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
    let (status, _) = facts.assess(&config.services[0], None);
    assert_eq!(status.obstacles[0].text, "the node has no fence method");
}

/// What n1 shows while n3 is going to be fenced within 7 s.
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
    let (status, forecast) = facts.assess(&config.services[0], stop_wait);
    (status, forecast.outlook)
}

const fn within(seconds: u64) -> Outlook {
    Outlook::EndsWithin(core::time::Duration::from_secs(seconds))
}

#[test]
fn confirm_off_is_advised_only_for_nodes_that_will_not_be_fenced() {
    let awaiting = |nodes| [request(1, None, Some(Hindrance::Fencing(nodes)), "starting")];
    let (status, outlook) = during_failover(&awaiting(vec![node(3)]), None, Some(within(2)));
    assert_eq!(status.reason, "n3 must be fenced first (waiting for the watchdog)");
    assert_eq!(outlook, within(7));
    assert_eq!(during_failover(&awaiting(vec![node(3)]), None, Some(within(9))).1, within(9));

    let (status, outlook) = during_failover(&awaiting(vec![node(2), node(3)]), None, None);
    assert!(status.reason.ends_with("`cman node confirm-off n2`"), "{}", status.reason);
    assert_eq!(outlook, Outlook::NeedsAttention);
}

#[test]
fn a_service_is_not_running_on_a_member_that_is_being_removed() {
    let standby = request(1, None, Some(Hindrance::Held(node(3))), "starting");
    let locks = [request(3, Some(4), None, ""), standby];
    let (status, outlook) = during_failover(&locks, Some(3), None);
    assert_eq!((status.state, status.node, outlook), (ServiceState::Waiting, None, Outlook::Ends));
    assert_eq!(during_failover(&locks[..1], Some(3), None).1, Outlook::NeedsAttention);
}

/// FR-14
#[test]
fn the_wait_for_a_guard_asks_for_no_fencing() {
    let fencing = request(1, None, Some(Hindrance::Fencing(vec![node(3)])), "starting");
    let reason = "waiting for the watchdog of n3".to_owned();
    assert_eq!(shown_with(&[fencing], true, [None, Some(3), None]), ("waiting", None, reason));
}

#[test]
fn a_keeper_that_starts_or_ends_is_not_reported_as_missing() {
    assert_eq!(shown_with(&[], true, [None, None, Some(1)]).0, "waiting");
    assert!(shown_with(&[], true, [Some(1), None, None]).2.contains("n1: it is shutting down"));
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
    for (holder, state, alarms) in [
        (HolderState::Unhealthy("the check failed".into()), "down", 1),
        (HolderState::Unattended("the check failed".into()), "running", 0),
        (HolderState::Unhealthy(not_ready), "running", 0),
        (HolderState::NotUp("slow".into()), "down", 0),
    ] {
        let locks = [request(1, Some(4), None, &holder.to_string())];
        assert_eq!(unhealthy_alarms(&config(), &locks).len(), alarms, "{holder}");
        assert_eq!(shown(&locks, true), (state, Some(1), holder.reason()));
    }
}

#[test]
fn the_newest_holder_counts() {
    let old = request(1, Some(4), None, "stopping: quorum was lost");
    let new = request(2, Some(5), None, "");
    assert_eq!(shown(&[old.clone(), new], true), ("running", Some(2), String::new()));
    assert_eq!(shown(&[old], false), ("stopping", Some(1), "quorum was lost".into()));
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
        ("the status", shown(locks, true).1.map(node)),
        ("the status after a removal", of_removed_service("web", &reports).node),
        ("the verdict", places.holder),
        ("the keepers", (1..=2).map(node).find(is_held_by)),
        ("the failback", (1..=2).map(node).find(needs_no_failback)),
    ]
}

/// LK-11
#[test]
fn all_readers_name_the_same_one_of_two_holders() {
    let running = |id, token| request(id, Some(token), None, "");
    let mut lost = running(2, 6);
    lost.terms.is_candidate = false;
    for (winner, loser) in [
        (running(2, 6), running(1, 5)),
        (running(1, 5), running(2, 5)),
        (running(1, 5), request(2, Some(6), None, "stopping: drained")),
        (running(2, 5), request(1, Some(6), None, "cannot stop: busy")),
        (running(1, 5), lost),
    ] {
        let expected = Some(winner.node);
        for locks in [[winner.clone(), loser.clone()], [loser, winner]] {
            for (reader, holder) in holders_by_reader(&locks) {
                assert_eq!(holder, expected, "{reader}, given {locks:?}");
            }
        }
    }
}

/// The nodes on which the verdict counts for `web`.
fn dependable(locks: &[ListedLock]) -> Vec<u32> {
    let mut places = ServicePlaces {
        name: "web".to_owned(),
        holder: None,
        candidates: vec![node(1), node(2)],
        needs_fencing: false,
        is_pinned: false,
    };
    narrow_places(&mut places, &config().services[0], locks, |_| true);
    places.candidates.into_iter().map(NodeId::get).collect()
}

/// KP-14
#[test]
fn a_node_is_a_standby_if_it_is_one_for_the_service_that_is_required() {
    let of = |service, mut request: ListedLock| {
        request.terms.name = LockName::of_service(service).unwrap();
        request
    };
    // This is the note of release 0.5.0.
    let note = "web.service requires db.service, and the service db is not running here";
    let missing =
        reports::MissingService { need: "web.service requires db.service", service: "db" };
    assert_eq!(missing.to_string(), note);
    let with = |db| dependable(&[request(1, Some(5), None, ""), request(2, None, None, note), db]);

    assert_eq!(
        with(of("db", request(2, None, Some(Hindrance::Held(node(1))), "starting"))),
        [1, 2]
    );
    assert_eq!(with(of("db", request(2, None, None, "no carrier"))), [1]);
    assert_eq!(with(of("db", request(2, None, None, note))), [1], "a circle ends");
}

/// KP-22
#[test]
fn no_node_is_counted_on_while_none_is_ready() {
    let not_ready = HolderState::NotReady("status 1".to_owned()).to_string();
    let holder = request(1, Some(5), None, &HolderState::Unhealthy(not_ready.clone()).to_string());
    assert_eq!(dependable(&[holder, request(2, None, None, &not_ready)]), [0_u32; 0]);
}
