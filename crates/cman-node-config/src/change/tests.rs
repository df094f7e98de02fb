//! Which changes are refused, and with which advice.

use super::*;
use cman_ipc::locks::ListedLock;
use cman_types::NodeId;
use cman_types::lock::{LockKind, LockName, LockTerms};
use core::time::Duration;

fn n2() -> NodeId {
    NodeId::new(2).unwrap()
}

/// Three nodes. The arguments are attributes; the steps of a service follow after `|`.
fn config(second_node: &str, services: &[&str]) -> Config {
    let parts = services.iter().map(|it| it.split_once('|').unwrap_or((it, "")));
    let services: Vec<_> =
        parts.map(|(it, steps)| format!("<service {it}>{steps}</service>")).collect();
    let node = |(id, more): (u32, &str)| {
        format!(
            "<clusternode name='n{id}' nodeid='{id}' {more}><fence><method name='1'>\
             <device name='power' port='{id}'/></method></fence></clusternode>"
        )
    };
    let text = format!(
        "<cluster name='a' config_version='1' feature_level='4'><fence_daemon automatic='1'/>\
         <clusternodes>{}</clusternodes><services>{}</services><fencedevices>\
         <fencedevice name='power' agent='fence_apc'/></fencedevices></cluster>",
        [(1, ""), (2, second_node), (3, "")].map(node).concat(),
        services.concat()
    );
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
}

/// n2 holds the service `app`.
fn held_with(note: &str) -> ServiceHolders {
    let name = LockName::of_service("app").unwrap();
    let terms = LockTerms { note: note.to_owned(), ..LockTerms::new(name) };
    let listed = vec![ListedLock { node: n2(), terms, token: Some(1), hindrance: None }];
    ServiceHolders { listed, ..ServiceHolders::default() }
}

fn absent_for(seconds: u64) -> ServiceHolders {
    let unlisted = vec![(n2(), Duration::from_secs(seconds))];
    ServiceHolders { unlisted, ..ServiceHolders::default() }
}

/// The text of the refusal; empty without one.
fn refusal(old: &Config, new: &Config, holders: &ServiceHolders) -> String {
    let node_addresses = &NodeAddresses::from([([10, 0, 0, 2].into(), "n2".to_owned())]);
    let checked = check_change(old, new, Arrival::Proposed { holders, node_addresses });
    checked.err().map(|it| it.to_string()).unwrap_or_default()
}

/// CF-12
#[test]
fn a_node_takes_over_what_it_would_refuse_as_a_proposal() {
    let (old, new) = (config("", &[]), config("", &["name='web' address='10.0.0.2'"]));
    assert!(refusal(&old, &new, &ServiceHolders::default()).contains("is the address of n2"));
    assert_eq!(check_change(&old, &new, Arrival::Adopted), Ok(()));
}

/// LK-13
#[test]
fn a_wait_is_shortened_only_when_no_unit_needs_it() {
    let app = |node, more| config(node, &[&format!("name='app' unit='app' fencing='off' {more}")]);
    let (running, stopped) = (app("", "stop_time='60'"), app("", "stop_time='60' enabled='0'"));
    let (lower, voter) = (app("", ""), app("votes_only='1'", "stop_time='60'"));
    let (removed, none, held) = (config("", &[]), ServiceHolders::default(), held_with(""));

    assert!(refusal(&running, &lower, &none).contains("cman service stop app"));
    for (old, new) in [(&stopped, &lower), (&stopped, &removed), (&running, &voter)] {
        assert!(refusal(old, new, &held).contains("has not stopped on n2"));
        assert!(refusal(old, new, &absent_for(60)).contains("n2; try again in 2 s"));
        assert_eq!(refusal(old, new, &absent_for(62)), "");
    }
    for (old, new) in [(&lower, &running), (&running, &stopped), (&lower, &removed)] {
        assert_eq!([&held, &absent_for(60)].map(|it| refusal(old, new, it)), ["", ""]);
    }
}

const APP: &str = "name='app' unit='app'";
const RENAMED: &str = "name='new' unit='app'";

fn lost() -> ServiceHolders {
    let nodes = || [n2()].into_iter().collect();
    ServiceHolders { unfenced: nodes(), possible_writers: nodes(), ..absent_for(100) }
}

/// LK-15
#[test]
fn a_unit_gets_another_lock_only_when_no_member_can_run_it() {
    let (none, renamed) = (ServiceHolders::default(), config("", &[RENAMED]));
    assert!(refusal(&config("", &[APP]), &renamed, &none).contains("cannot pass"));
    for old in [config("", &[]), config("", &["name='app' unit='app' enabled='0'"])] {
        assert!(refusal(&old, &renamed, &held_with("")).contains("app still stops on n2"));
        let syncing = ServiceHolders { is_syncing: true, ..none.clone() };
        assert!(refusal(&old, &renamed, &syncing).contains("has just joined"));
        assert_eq!(refusal(&old, &renamed, &none), "");
    }
    let changed = "name='app' unit='other'";
    let (old, new) = (config("", &[changed]), config("", &[changed, RENAMED]));
    let unnoticed = ServiceHolders { redefined: vec![1], ..held_with("") };
    let mut inherited = held_with("stopping: its daemon has ended");
    inherited.listed[0].token = Some(0);
    for holders in [unnoticed, inherited] {
        assert!(refusal(&old, &new, &holders).contains("app still stops on n2"));
    }
    assert_eq!(refusal(&old, &new, &held_with("")), "");
}

/// LK-15
#[test]
fn a_service_can_be_added_while_an_unrelated_one_is_stopping() {
    for app in [APP, "name='app' unit='app' enabled='0'"] {
        let old = config("", &[app]);
        let new = config("", &[app, "name='web' unit='web'"]);
        for note in ["stopping: it moves", "stopping: delayed: app.service", "cannot stop: app"] {
            assert_eq!(refusal(&old, &new, &held_with(note)), "", "{note}");
        }
    }
}

/// LK-15
#[test]
fn a_unit_gets_another_lock_only_when_no_absent_node_can_run_it() {
    let (empty, fenced) = (config("", &[]), config("", &[APP]));
    let unfenced = config("", &["name='app' unit='app' fencing='off'"]);
    for (old, new) in [(&empty, &fenced), (&empty, &unfenced), (&fenced, &unfenced)] {
        assert!(refusal(old, new, &lost()).contains("cman node confirm-off n2"));
        assert_eq!(refusal(old, new, &absent_for(0)), "");
    }
    let address = config("", &["name='web' address='10.0.0.9'"]);
    for (old, new) in [(&fenced, &empty), (&unfenced, &fenced), (&empty, &address)] {
        assert_eq!(refusal(old, new, &lost()), "");
    }
    let replaced = ServiceHolders { replaced: lost().unfenced, ..lost() };
    assert!(refusal(&empty, &unfenced, &replaced).contains("confirm-off --former 2"));
    let without_methods = ServiceHolders { possible_writers: Default::default(), ..lost() };
    assert_eq!(refusal(&empty, &unfenced, &without_methods), "");
}

/// LK-15
#[test]
fn a_node_that_may_run_a_fenced_unit_stays_one_that_is_waited_for() {
    let (old, voter) = (config("", &[APP]), config("votes_only='1'", &[APP]));
    let (mut removed, mut held) = (old.clone(), held_with(""));
    removed.nodes.remove(1);
    held.listed[0].terms.kind = LockKind::FencedUnit;
    for new in [&voter, &removed] {
        assert!(refusal(&old, new, &held).contains("cman node drain n2"));
        assert!(refusal(&old, new, &lost()).contains("cman node confirm-off n2"));
        assert_eq!(refusal(&old, new, &absent_for(0)), "");
    }
}

/// CF-12
#[test]
fn no_change_adds_a_unit_of_cman() {
    let (own, holders) = (config("", &["name='a' unit='cman-witness'"]), ServiceHolders::default());
    assert!(refusal(&config("", &[]), &own, &holders).contains("part of the cluster itself"));
    assert_eq!(refusal(&own, &own, &holders), "");
}

/// KP-40
#[test]
fn only_a_service_that_has_ipsrcaddr_may_keep_it() {
    let holders = ServiceHolders::default();
    let with_agent = config("", &["name='a'|<agent name='IPsrcaddr'/>"]);
    assert!(refusal(&config("", &[]), &with_agent, &holders).contains("`--address-source`"));
    assert_eq!(refusal(&with_agent, &with_agent, &holders), "");
}

/// LK-15
#[test]
fn a_disk_does_not_pass_to_another_service_under_another_name() {
    let app = "name='app'|<mount device='LABEL=a' directory='/a'/><unit name='app'/>";
    let other = "name='new'|<mount device='/dev/sdb' directory='/b'/>";
    let (old, held) = (config("", &[app]), held_with(""));
    assert!(refusal(&old, &config("", &[APP, other]), &held).contains("cannot pass"));
    assert_eq!(refusal(&old, &config("", &[app, other]), &held), "");
    assert!(refusal(&config("", &[APP]), &old, &lost()).contains("n2"));
}

/// CF-16
#[test]
fn a_quorum_device_permits_a_maintenance_only_without_a_longer_token() {
    let old = Config { has_quorumd: true, ..config("", &[]) };
    for (token, is_refused) in
        [(None, false), (Some(old.token), false), (Some(old.token * 2), true)]
    {
        let (services, reason) = (cman_config::Covered::All, String::new());
        let maintenance =
            Some(cman_config::Maintenance { token, tolerance: None, until: 0, services, reason });
        let new = Config { maintenance, ..old.clone() };
        let text = refusal(&old, &new, &ServiceHolders::default());
        assert_eq!(text.contains("cman witness add"), is_refused, "{text}");
    }
}

/// DR-08
#[test]
fn a_discarded_copy_is_trusted_again_only_when_it_is_in_sync() {
    let db = |attributes| config("", &[&format!("name='db' {attributes}|<drbd resource='r0'/>")]);
    let check = |new: &Config, holders: &ServiceHolders| {
        let arrival = Arrival::Proposed { holders, node_addresses: &NodeAddresses::new() };
        check_change(&db("nodes='n1,n2' discarded_copy='n2'"), new, arrival)
    };
    let trusted = db("nodes='n1,n2'");
    let silent = ServiceHolders::default();
    assert!(matches!(check(&trusted, &silent), Err(Refusal::DiscardedCopy { .. })));
    assert_eq!(check(&db("nodes='n1,n2' discarded_copy='n1'"), &silent), Ok(()));
    assert_eq!(check(&db("nodes='n1,n3'"), &silent), Ok(()));

    let name = LockName::new("service/?/drbd/report/db").unwrap();
    let note = r#"{"copy":{"node":2,"state":"Current","link":"Connected"}}"#.to_owned();
    let terms = LockTerms { note, ..LockTerms::new(name) };
    let listed = vec![ListedLock { node: n2(), terms, token: None, hindrance: None }];
    assert_eq!(check(&trusted, &ServiceHolders { listed, ..silent }), Ok(()));
}
