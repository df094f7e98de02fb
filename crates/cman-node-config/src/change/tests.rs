//! Tests of which changes of the configuration are refused, and with which advice.
//!
//! The cluster has three nodes, and n2 is the one whose state varies. It may hold the lock of the
//! service `app`, and so be running it. Or it may be absent, and either fenced or not.

use super::*;
use cman_ipc::copies::{CopyLink, CopyState, DataCopy};
use cman_ipc::locks::ListedLock;
use cman_reports::{Content, HolderState, ServiceReport};
use cman_service::copies;
use cman_types::NodeId;
use cman_types::lock::{LockKind, LockName, LockTerms};
use core::time::Duration;

/// The fencing token of the lock that n2 holds. It identifies that grant of the lock.
const HELD_TOKEN: u64 = 1;

fn n2() -> NodeId {
    NodeId::new(2).unwrap()
}

/// A configuration with these services. Each is given as the attributes of `<service>`, optionally
/// followed by `|` and its child elements. Services have fencing unless they turn it off.
fn config(services: &[&str]) -> Config {
    config_with_n2("", services)
}

/// Like [`config`], with further attributes for the node n2.
fn config_with_n2(n2_attributes: &str, services: &[&str]) -> Config {
    let service_element = |service: &&str| {
        let (attributes, steps) = service.split_once('|').unwrap_or((service, ""));
        format!("<service {attributes}>{steps}</service>")
    };
    let services: Vec<_> = services.iter().map(service_element).collect();
    let node = |(id, more): (u32, &str)| {
        format!(
            "<clusternode name='n{id}' nodeid='{id}' {more}><fence><method name='1'>\
             <device name='power' port='{id}'/></method></fence></clusternode>"
        )
    };
    let text = format!(
        "<cluster name='a' config_version='1'><fence_daemon automatic='1'/>\
         <clusternodes>{}</clusternodes><services>{}</services><fencedevices>\
         <fencedevice name='power' agent='fence_apc'/></fencedevices></cluster>",
        [(1, ""), (2, n2_attributes), (3, "")].map(node).concat(),
        services.concat()
    );
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
}

/// n2 holds the lock of the service `app`.
fn app_held() -> ServiceHolders {
    app_held_in(HolderState::Running)
}

/// Like [`app_held`]. The state is what n2 reports about the service.
fn app_held_in(state: HolderState) -> ServiceHolders {
    let name = LockName::of_service("app").unwrap();
    let terms =
        LockTerms { payload: ServiceReport::Holder(state).to_payload(), ..LockTerms::new(name) };
    let listed = vec![ListedLock { node: n2(), terms, token: Some(HELD_TOKEN), hindrance: None }];
    ServiceHolders { listed, ..ServiceHolders::default() }
}

/// n2 has been absent for this long, and is fenced or needs no fencing.
fn absent_for(seconds: u64) -> ServiceHolders {
    let unlisted = vec![(n2(), Duration::from_secs(seconds))];
    ServiceHolders { unlisted, ..ServiceHolders::default() }
}

/// Proposes the change from `old` to `new`. Returns the text of the refusal, or an empty string if
/// the change is accepted. n2 has the address 10.0.0.2.
fn refusal(old: &Config, new: &Config, holders: &ServiceHolders) -> String {
    let node_addresses = &NodeAddresses::from([([10, 0, 0, 2].into(), "n2".to_owned())]);
    let checked = check_change(old, new, Arrival::Proposed { holders, node_addresses });
    checked.err().map(|refusal| refusal.to_string()).unwrap_or_default()
}

/// A configuration that other nodes already use must not keep a node out of the cluster (CF-12).
#[test]
fn a_node_adopts_a_configuration_that_it_would_refuse_as_a_proposal() {
    let old = config(&[]);
    let new = config(&["name='web' address='10.0.0.2'"]);
    assert!(refusal(&old, &new, &ServiceHolders::default()).contains("is the address of n2"));
    assert_eq!(check_change(&old, &new, Arrival::Adopted), Ok(()));
}

/// After the loss of a node, the next holder waits for the service's stop time. A unit that was
/// started with a long stop time relies on that wait (LK-13).
#[test]
fn a_wait_is_shortened_only_when_no_unit_needs_it() {
    let app = |n2_attributes, app_attributes| {
        config_with_n2(
            n2_attributes,
            &[&format!("name='app' unit='app' fencing='off' {app_attributes}")],
        )
    };
    let slow = app("", "stop_time='60'");
    let slow_disabled = app("", "stop_time='60' enabled='0'");
    let slow_without_n2 = app("votes_only='1'", "stop_time='60'");
    let fast = app("", "");
    let removed = config(&[]);

    // An enabled service could start at any moment, even if no node holds it now.
    assert!(refusal(&slow, &fast, &ServiceHolders::default()).contains("cman service stop app"));

    // These changes shorten the wait for n2. With its margins, that wait is between 61 and 62 s.
    for (old, new) in
        [(&slow_disabled, &fast), (&slow_disabled, &removed), (&slow, &slow_without_n2)]
    {
        assert!(refusal(old, new, &app_held()).contains("has not stopped on n2"));
        assert!(refusal(old, new, &absent_for(60)).contains("n2; try again in 2 s"));
        assert_eq!(refusal(old, new, &absent_for(62)), "");
    }

    // These changes do not shorten it.
    for (old, new) in [(&fast, &slow), (&slow, &slow_disabled), (&fast, &removed)] {
        assert_eq!(refusal(old, new, &app_held()), "");
        assert_eq!(refusal(old, new, &absent_for(60)), "");
    }
}

const APP: &str = "name='app' unit='app'";
const RENAMED: &str = "name='new' unit='app'";

/// n2 has been absent for a long time, but is not fenced, and so may still be writing to shared
/// storage.
fn n2_unfenced() -> ServiceHolders {
    let nodes = || [n2()].into_iter().collect();
    ServiceHolders { unfenced: nodes(), possible_writers: nodes(), ..absent_for(100) }
}

/// A lock is named after its service, so a renamed service would run the same unit under another
/// lock (LK-15).
#[test]
fn a_unit_gets_another_lock_only_when_no_member_can_run_it() {
    let no_holders = ServiceHolders::default();
    let renamed = config(&[RENAMED]);
    assert!(refusal(&config(&[APP]), &renamed, &no_holders).contains("cannot pass"));

    // Once `app` is removed or disabled, only a remaining or unknown holder is in the way.
    for old in [config(&[]), config(&["name='app' unit='app' enabled='0'"])] {
        assert!(refusal(&old, &renamed, &app_held()).contains("app still stops on n2"));
        let syncing = ServiceHolders { is_syncing: true, ..no_holders.clone() };
        assert!(refusal(&old, &renamed, &syncing).contains("has just joined"));
        assert_eq!(refusal(&old, &renamed, &no_holders), "");
    }
}

/// `app` has been given another unit, and a new service is to get its former unit (LK-15).
#[test]
fn a_former_unit_is_not_reused_while_the_holder_may_still_run_it() {
    let changed = "name='app' unit='other'";
    let old = config(&[changed]);
    let new = config(&[changed, RENAMED]);

    // n2 got its lock before `app` was changed.
    let redefined = ServiceHolders { redefined: vec![HELD_TOKEN], ..app_held() };
    // Token 0 means that a restarted daemon holds the lock for a unit that it did not start.
    let mut inherited = app_held_in(HolderState::Stopping("its daemon has ended".into()));
    inherited.listed[0].token = Some(0);
    for holders in [redefined, inherited] {
        assert!(refusal(&old, &new, &holders).contains("app still stops on n2"));
    }

    // n2 got its lock after the change, so it is running the unit `other`.
    assert_eq!(refusal(&old, &new, &app_held()), "");
}

/// The two services have different units, so they cannot get in each other's way (LK-15).
#[test]
fn a_service_can_be_added_while_an_unrelated_one_is_stopping() {
    for app in [APP, "name='app' unit='app' enabled='0'"] {
        let old = config(&[app]);
        let new = config(&[app, "name='web' unit='web'"]);
        for state in [
            HolderState::Stopping("it moves".into()),
            HolderState::StopDelayed("app.service".into()),
            HolderState::Stuck("app".into()),
        ] {
            assert_eq!(refusal(&old, &new, &app_held_in(state.clone())), "", "{state}");
        }
    }
}

/// An absent node that is not fenced may be running any unit (LK-15).
#[test]
fn a_unit_gets_another_lock_only_when_no_absent_node_can_run_it() {
    let empty = config(&[]);
    let with_fencing = config(&[APP]);
    let without_fencing = config(&["name='app' unit='app' fencing='off'"]);

    // Adding a unit, or turning its fencing off, has to wait until n2 is fenced.
    for (old, new) in
        [(&empty, &with_fencing), (&empty, &without_fencing), (&with_fencing, &without_fencing)]
    {
        assert!(refusal(old, new, &n2_unfenced()).contains("cman node confirm-off n2"));
        assert_eq!(refusal(old, new, &absent_for(0)), "");
    }

    // Removing a unit, turning its fencing on, and adding an address are harmless.
    let address = config(&["name='web' address='10.0.0.9'"]);
    for (old, new) in
        [(&with_fencing, &empty), (&without_fencing, &with_fencing), (&empty, &address)]
    {
        assert_eq!(refusal(old, new, &n2_unfenced()), "");
    }

    // If a new machine has taken over the id of n2, the advice refers to the former machine.
    let replaced = ServiceHolders { replaced: n2_unfenced().unfenced, ..n2_unfenced() };
    assert!(refusal(&empty, &without_fencing, &replaced).contains("confirm-off --former 2"));

    // A unit without fencing waits only for nodes that may be writing to shared storage.
    let no_writers = ServiceHolders { possible_writers: Default::default(), ..n2_unfenced() };
    assert_eq!(refusal(&empty, &without_fencing, &no_writers), "");
}

/// No service waits for the fencing of a node that is removed or only votes (LK-15).
#[test]
fn a_node_is_not_dropped_while_it_may_run_a_unit_with_fencing() {
    let old = config(&[APP]);
    let n2_only_votes = config_with_n2("votes_only='1'", &[APP]);
    let mut n2_removed = old.clone();
    let n2_index = 1;
    n2_removed.nodes.remove(n2_index);
    let mut held = app_held();
    held.listed[0].terms.kind = LockKind::FencedUnit;

    for new in [&n2_only_votes, &n2_removed] {
        assert!(refusal(&old, new, &held).contains("cman node drain n2"));
        assert!(refusal(&old, new, &n2_unfenced()).contains("cman node confirm-off n2"));
        assert_eq!(refusal(&old, new, &absent_for(0)), "");
    }
}

/// A configuration that already has such a unit may keep it (CF-12).
#[test]
fn no_change_adds_a_unit_of_cman() {
    let own = config(&["name='a' unit='cman-witness'"]);
    let holders = ServiceHolders::default();
    assert!(refusal(&config(&[]), &own, &holders).contains("part of the cluster itself"));
    assert_eq!(refusal(&own, &own, &holders), "");
}

/// This agent can leave a node without routes, but existing services must keep running (KP-40).
#[test]
fn only_a_service_that_has_ipsrcaddr_may_keep_it() {
    let holders = ServiceHolders::default();
    let with_agent = config(&["name='a'|<agent name='IPsrcaddr'/>"]);
    assert!(refusal(&config(&[]), &with_agent, &holders).contains("`--address-source`"));
    assert_eq!(refusal(&with_agent, &with_agent, &holders), "");
}

/// `LABEL=a` and `/dev/sdb` may be the same disk (LK-15).
#[test]
fn a_disk_does_not_pass_to_another_service_under_another_name() {
    let app = "name='app'|<mount device='LABEL=a' directory='/a'/><unit name='app'/>";
    let other = "name='new'|<mount device='/dev/sdb' directory='/b'/>";
    let old = config(&[app]);

    // The new service may get its mount only if `app` does not give one up at the same time.
    assert!(refusal(&old, &config(&[APP, other]), &app_held()).contains("cannot pass"));
    assert_eq!(refusal(&old, &config(&[app, other]), &app_held()), "");

    // Like a new unit, a new mount has to wait until absent nodes are fenced.
    assert!(refusal(&config(&[APP]), &old, &n2_unfenced()).contains("n2"));
}

/// A maintenance may lengthen the token timeout, which a quorum device cannot follow. The refusal
/// advises a witness instead (CF-16).
#[test]
fn a_quorum_device_permits_a_maintenance_only_without_a_longer_token() {
    let old = Config { has_quorumd: true, ..config(&[]) };
    for (token, is_refused) in
        [(None, false), (Some(old.token), false), (Some(old.token * 2), true)]
    {
        let maintenance = Some(cman_config::Maintenance {
            token,
            tolerance: None,
            until: 0,
            services: cman_config::Covered::All,
            reason: String::new(),
        });
        let new = Config { maintenance, ..old.clone() };
        let text = refusal(&old, &new, &ServiceHolders::default());
        assert_eq!(text.contains("cman witness add"), is_refused, "{text}");
    }
}

/// The operator has given up the DRBD copy on n2, which may still claim to be the latest (DR-08).
#[test]
fn a_discarded_copy_is_trusted_again_only_when_it_is_in_sync() {
    let db = |attributes| config(&[&format!("name='db' {attributes}|<drbd resource='r0'/>")]);
    let check = |new: &Config, holders: &ServiceHolders| {
        let arrival = Arrival::Proposed { holders, node_addresses: &NodeAddresses::new() };
        check_change(&db("nodes='n1,n2' discarded_copy='n2'"), new, arrival)
    };

    // While n2 reports nothing, the attribute can only move to n1, or be dropped when n2 is removed
    // from the service's nodes.
    let trusted = db("nodes='n1,n2'");
    let no_reports = ServiceHolders::default();
    assert!(matches!(check(&trusted, &no_reports), Err(Refusal::DiscardedCopy { .. })));
    assert_eq!(check(&db("nodes='n1,n2' discarded_copy='n1'"), &no_reports), Ok(()));
    assert_eq!(check(&db("nodes='n1,n3'"), &no_reports), Ok(()));

    // n2 reports that its copy is in sync.
    let copy = DataCopy {
        state: CopyState::Current,
        link: CopyLink::Connected,
        ..DataCopy::unknown(n2())
    };
    let terms = copies::Report::new(copy).terms("db").unwrap();
    let listed = vec![ListedLock { node: n2(), terms, token: None, hindrance: None }];
    assert_eq!(check(&trusted, &ServiceHolders { listed, ..no_reports }), Ok(()));
}

/// PG-01, PG-08
#[test]
fn a_replicated_database_keeps_its_instance_and_never_returns_to_an_earlier_generation() {
    let db = |attributes, instance| {
        let step = format!("<postgresql instance='{instance}'/>");
        config(&[&format!("name='db' replication_password='secret' {attributes}|{step}")])
    };
    let check = |attributes, instance| {
        let holders = &ServiceHolders::default();
        let arrival = Arrival::Proposed { holders, node_addresses: &NodeAddresses::new() };
        check_change(
            &db("nodes='n1,n2' generation='5'", "17/main"),
            &db(attributes, instance),
            arrival,
        )
    };
    let service = "db".to_owned();

    assert_eq!(check("nodes='n2,n1' generation='6'", "17/main"), Ok(()));

    let lower = check("nodes='n1,n2' generation='4'", "17/main");
    assert_eq!(lower, Err(Refusal::LowerGeneration { service: service.clone() }));
    let other = check("nodes='n1,n2' generation='5'", "18/main");
    assert_eq!(other, Err(Refusal::OtherDatabase { service: service.clone() }));
    // Nothing shows that n1 has the commits, so n3 must not become its partner.
    let new_partner = check("nodes='n1,n3' generation='5'", "17/main");
    assert_eq!(new_partner, Err(Refusal::PrimaryDropped { service }));
}
