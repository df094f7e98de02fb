//! Tests that foreign nodes on the same port and multicast address do not disturb a cluster, and
//! that the cluster reports why it rejects each of them.
//!
//! A `Neighbourhood` is a cluster of three running nodes, with spare machines on its network. A
//! fourth node, `ABSENT`, is configured but not started. The scenarios return measurements, which
//! `check_all` compares with their limits.

use anyhow::{Result, ensure};
use cman_e2e::{
    cases::{
        Scale,
        foreign_nodes::{self, ABSENT, Neighbourhood, VERSION},
    },
    conf::Conf,
    figure::check_all,
};
use serde_json::{Value, json};
use std::time::Duration;

fn scale() -> Scale {
    Scale { fault: Duration::from_secs(4), ..Scale::short() }
}

#[test]
fn foreign_datagrams_are_counted() -> Result<()> {
    check_all(&foreign_nodes::foreigners(&scale())?)
}

#[test]
fn refused_nodes_are_reported_and_one_with_another_file_joins() -> Result<()> {
    let mut neighbourhood = Neighbourhood::new(&scale())?;
    // One foreign node uses the id of node 2, and another is not in the configuration.
    check_all(&neighbourhood.same_id()?)?;
    check_all(&neighbourhood.not_configured()?)?;

    // The absent node starts with a file that has the cluster's version, but gives node 1 seven
    // votes. It can join nevertheless, because the cluster sends it the configuration in force,
    // which it takes over (CF-06).
    let mut other = Conf::new(ABSENT).token(scale().token());
    other.version = VERSION;
    other.votes = vec![(1, 7)];
    neighbourhood.configure_absent(&other)?;
    neighbourhood.watched.cluster.node_mut(ABSENT)?.start()?;
    neighbourhood.watched.cluster.wait_formed(&[1, 2, 3, ABSENT], Duration::from_secs(60))?;

    let reported = |_: &_| expect_events(&neighbourhood).map(|()| true);
    neighbourhood.watched.cluster.wait_until("reported", Duration::from_secs(30), reported)?;
    Ok(())
}

/// Checks that three events have reached the clients of some member: the rejection of the second
/// node 2, the differing configuration of `ABSENT`, and its join.
fn expect_events(neighbourhood: &Neighbourhood) -> Result<()> {
    let mut reported = Vec::new();
    for &number in &neighbourhood.watched.all {
        reported.extend(neighbourhood.watched.watch.events(number)?);
    }
    let has = |kind: &str, pointer: &str, value: Value| {
        reported
            .iter()
            .any(|event| event.event == kind && event.fields.pointer(pointer) == Some(&value))
    };
    ensure!(has("node", "/reason", json!("duplicate_node")), "nothing of a second node 2");
    let other = json!({ "node": ABSENT, "config_version": VERSION });
    ensure!(has("config", "/other", other), "nothing of the other configuration: {reported:?}");
    let has_joined = reported.iter().any(|event| {
        let field = |name| event.fields.get(name);
        field("change") == Some(&json!("joined")) && field("node") == Some(&json!(ABSENT))
    });
    ensure!(has_joined, "nothing of its coming: {reported:?}");
    Ok(())
}
