//! Tests that a node sends ARP requests slowly enough for a switch with ARP inspection, which shuts
//! down a port that sends too many.

use crate::cman::done;
use anyhow::{Context, Result, ensure};
use cman_e2e::{binaries, cases::Scale, command::run, lab::Lab, timeout::TIMEOUT};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The highest rate that the tests accept. Cisco's default limit is 15.
pub(crate) const REQUESTS_PER_SECOND_MAX: f64 = 10.0;

/// Measures how many ARP packets a second pass a netfilter hook of a node, `input` or `output`.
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

/// In a cluster that is configured to tolerate network outages, the daemon restarts address
/// resolution for silent members, to notice their return sooner. It must not flood the switch
/// . Node 1 is the coordinator, the node that proposed the current list of members.
#[test]
fn a_coordinator_asks_for_its_silent_members_at_a_limited_rate() -> Result<()> {
    let mut cluster = binaries::cluster(&Scale::short().conf(3))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    // This runs `cman config tolerate 20s` on node 1.
    done(&cluster, 1, "config tolerate 20s")?;
    // The nodes switch to the longer timeouts with the next heartbeats.
    sleep(Duration::from_secs(2));

    // Cut node 1 off, and make it forget the hardware addresses of the others.
    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    cluster.lab().ip(1, &["neigh", "flush", "dev", "eth0", "nud", "all"])?;

    let rate = rate(cluster.lab(), 1, "output")?;
    ensure!(rate > 0.0 && rate < REQUESTS_PER_SECOND_MAX, "{rate} requests a second");
    Ok(())
}
