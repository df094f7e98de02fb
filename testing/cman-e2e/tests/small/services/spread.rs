//! Many services spread over the nodes.

use super::{ALL, Site};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, timeout::TIMEOUT};
use serde_json::Value;

/// How many addresses of services each node has.
fn shares(site: &Site) -> Result<Vec<usize>> {
    ALL.iter().map(|&node| Ok(site.ip(node, "-4 address")?.matches("/32").count())).collect()
}

/// Waits until each service is running, with its standbys in the order of the configuration.
fn wait_for_standbys(site: &Site) -> Result<()> {
    let is_ready = |_: &_| {
        for number in 1..=10 {
            let shown = site.done(1, &format!("service show s{number} --json"))?;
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
    site.cluster.wait_until("all services have their standbys", TIMEOUT, is_ready).map(drop)
}

#[test]
fn ten_services_spread_when_added_after_each_death_and_on_rebalance() -> Result<()> {
    let mut site = Site::new()?;
    site.done(1, "config level 4")?;
    let add = |number: u8| format!("service add s{number} --address 10.77.0.{}", 100 + number);
    for number in 1..=10 {
        site.done(2, &add(number))?;
    }
    ensure!(shares(&site)? == [4, 3, 3], "{:?}", shares(&site)?);
    expect_words(&site.done(3, &add(1))?, &["Nothing was changed", "s1 is running on n1"])?;

    for dead in ALL {
        wait_for_standbys(&site)?;
        expect_words(&site.done(1, "service rebalance --json")?, &[r#""changed":false"#])?;
        site.cluster.node_mut(dead)?.kill_daemon()?;
        let halves = ALL.map(|node| if node == dead { 0 } else { 5 });
        site.cluster
            .wait_until("each survivor has five", TIMEOUT, |_| Ok(shares(&site)? == halves))?;

        site.cluster.node_mut(dead)?.start()?;
        site.cluster.wait_formed(&ALL, TIMEOUT)?;
        wait_for_standbys(&site)?;
        let planned = site.done(1, "service rebalance --dry-run")?;
        ensure!(planned.matches("Would move").count() == 3, "{planned}");
        ensure!(shares(&site)? == halves, "the dry run has moved a service");
        let printed = site.done(1, "service rebalance")?;
        let mut sorted = shares(&site)?;
        sorted.sort_unstable();
        ensure!(sorted == [3, 3, 4], "{sorted:?}: {printed}");
    }
    Ok(())
}
