//! Which changes are refused, and with which advice.

use super::*;
use cman_types::lock::{LockName, LockTerms};
use core::time::Duration;

fn n2() -> NodeId {
    NodeId::new(2).unwrap()
}

/// Three nodes. The arguments are attributes.
fn config(second_node: &str, services: &[&str]) -> Config {
    let services: Vec<_> = services.iter().map(|it| format!("<service {it}/>")).collect();
    let text = format!(
        "<cluster name='a' config_version='1' feature_level='3'><clusternodes>\
         <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2' {second_node}/>\
         <clusternode name='n3' nodeid='3'/></clusternodes><services>{}</services></cluster>",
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
