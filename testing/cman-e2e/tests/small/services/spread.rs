//! Checks that services without a list of preferred nodes are spread evenly over the cluster.
//!
//! Each gets an order of nodes, its `spread_order`, so that the services of a dead node are shared
//! out evenly too. They move back only with `cman service rebalance`.

use super::{ALL, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, timeout::TIMEOUT};
use serde_json::Value;

/// Counts the services on each node. Each has one address, which `ip` shows with `/32`.
fn shares(fixture: &ServiceCluster) -> Result<Vec<usize>> {
    ALL.iter().map(|&node| Ok(fixture.ip(node, "-4 address")?.matches("/32").count())).collect()
}

/// Waits until each service is running, and all other nodes are ready to take it over in the
/// configured order.
fn wait_for_standbys(fixture: &ServiceCluster) -> Result<()> {
    let is_ready = |_: &_| {
        for number in 1..=10 {
            let shown = fixture.done(1, &format!("service show s{number} --json"))?;
            let shown: Value = serde_json::from_str(&shown)?;

            let service = &shown["service"];
            let order = shown["settings"]["spread_order"].as_array().into_iter().flatten();
            let others: Value = order.filter(|node| **node != service["node"]).cloned().collect();
            if service["state"] != "running" || service["standby"] != others {
                return Ok(false);
            }
        }
        Ok(true)
    };
    fixture.cluster.wait_until("all services have their standbys", TIMEOUT, is_ready).map(drop)
}

#[test]
fn ten_services_spread_when_added_after_each_death_and_on_rebalance() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    let add = |number: u8| format!("service add s{number} --address 10.77.0.{}", 100 + number);
    for number in 1..=10 {
        fixture.done(2, &add(number))?;
    }
    ensure!(shares(&fixture)? == [4, 3, 3], "{:?}", shares(&fixture)?);

    // Repeating the command for an existing service does not move it.
    expect_words(&fixture.done(3, &add(1))?, &["Nothing was changed", "s1 is running on n1"])?;

    // Each node dies in turn, while the services are balanced.
    for dead in ALL {
        wait_for_standbys(&fixture)?;
        expect_words(&fixture.done(1, "service rebalance --json")?, &[r#""changed":false"#])?;

        fixture.cluster.node_mut(dead)?.kill_daemon()?;
        let halves = ALL.map(|node| if node == dead { 0 } else { 5 });
        fixture
            .cluster
            .wait_until("each survivor has five", TIMEOUT, |_| Ok(shares(&fixture)? == halves))?;

        // The node returns empty, and a rebalance gives it three services.
        fixture.cluster.node_mut(dead)?.start()?;
        fixture.cluster.wait_formed(&ALL, TIMEOUT)?;
        wait_for_standbys(&fixture)?;
        let planned = fixture.done(1, "service rebalance --dry-run")?;
        ensure!(planned.matches("Would move").count() == 3, "{planned}");
        ensure!(shares(&fixture)? == halves, "the dry run has moved a service");

        let printed = fixture.done(1, "service rebalance")?;
        let mut sorted = shares(&fixture)?;
        sorted.sort_unstable();
        ensure!(sorted == [3, 3, 4], "{sorted:?}: {printed}");
    }
    Ok(())
}
