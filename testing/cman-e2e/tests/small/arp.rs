//! A node stays below the limit of a switch with ARP inspection.

use crate::cman::done;
use anyhow::{Context, Result, ensure};
use cman_e2e::{binaries, cases::Scale, command::run, lab::Lab, timeout::TIMEOUT};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Cisco's default limit is 15.
pub(crate) const REQUESTS_PER_SECOND_MAX: f64 = 10.0;

/// Measures how many ARP packets a second pass a hook of a node, `input` or `output`.
pub(crate) fn rate(lab: &Lab, node: usize, hook: &str) -> Result<f64> {
    let namespace = lab.namespace(node);
    let nft = |command: &str| run("ip", &["netns", "exec", &namespace, "nft", command]);
    let began = Instant::now();
    nft(&format!(
        "add table arp rate; add chain arp rate passing {{ type filter hook {hook} priority 0; }}; \
         add rule arp rate passing counter"
    ))?;
    sleep(Duration::from_secs(6));

    let listed = nft("list table arp rate")?;
    let count = listed.split_whitespace().skip_while(|word| *word != "packets").nth(1);
    Ok(count.context("nft shows no counter")?.parse::<f64>()? / began.elapsed().as_secs_f64())
}

///
#[test]
fn a_coordinator_asks_for_its_silent_members_at_a_limited_rate() -> Result<()> {
    let mut cluster = binaries::cluster(&Scale::short().conf(3))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    done(&cluster, 1, "config tolerate 20s")?;
    // The leases become long with the next heartbeats.
    sleep(Duration::from_secs(2));

    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    cluster.lab().ip(1, &["neigh", "flush", "dev", "eth0", "nud", "all"])?;
    let rate = rate(cluster.lab(), 1, "output")?;
    ensure!(rate > 0.0 && rate < REQUESTS_PER_SECOND_MAX, "{rate} requests a second");
    Ok(())
}
