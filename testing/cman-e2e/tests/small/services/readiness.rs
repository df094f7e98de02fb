//! Tests a service's readiness check, the `--ready` command that says whether a node could run it.
//!
//! By default, a service keeps running even if no node is ready. The tests in `tests/machines`
//! cover a service that stops in that case.
//!
//! `fixture.done(node, line)` runs a `cman` command that must succeed. It splits the line at
//! spaces, so `~` stands for a space within an argument.

use super::{ALL, ServiceCluster, V4};
use anyhow::{Result, ensure};
use cman_e2e::attempt::{EXIT_ERROR, expect_words};

/// A check that passes if the loopback interface has the alias `serves`. A file would not do,
/// because the nodes share their files. The check also prints a password, which must not reach a
/// log. In a shell, it is:
///
/// `PASSWORD=hush; echo no $PASSWORD >&2; ip link show lo | grep -q serves`
const READY: &str = "PASSWORD=hush;echo~no~$PASSWORD~>&2;ip~link~show~lo|grep~-q~serves";

/// The service, which consists of an IP address, runs on a ready node if there is one, and
/// otherwise on any node (KP-21 and KP-22).
#[test]
fn an_address_prefers_a_ready_node_and_survives_without_one() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;

    // Only n3 is ready.
    fixture.ip(3, "link set lo alias serves")?;
    let add = format!("service add web --address {V4} --nodes n1,n2,n3 --ready {READY}");
    expect_words(&fixture.done(1, &add)?, &["Service web is running on n3."])?;
    expect_words(
        &fixture.cman(1, "service move web n1", EXIT_ERROR)?,
        &["n1: not ready: no *** (status 1)"],
    )?;

    // No node is ready, so the service stays where it is.
    fixture.ip(3, "link set lo alias broken")?;
    fixture.wait_for_list(1, r#""reason":"not ready: no *** (status 1)""#)?;
    expect_words(&fixture.done(1, "why web")?, &["not ready: no *** (status 1)"])?;
    fixture.expect_on(3, V4)?;

    // When n3 dies, n1 takes over although it is not ready, until n3 is back and ready. n2 is
    // drained first, which bars it from running services, so that n1 is the only choice.
    fixture.done(1, "node drain n2")?;
    fixture.cluster.node_mut(3)?.kill_daemon()?;
    fixture.expect_on(1, V4)?;
    fixture.cluster.node_mut(3)?.start()?;
    fixture.ip(3, "link set lo alias serves")?;
    fixture.expect_on(3, V4)?;

    // Each node has logged the check's output, with the password masked.
    for node in ALL {
        let log = fixture.cluster.node(node)?.log();
        ensure!(log.contains("readiness check wrote: no ***") && !log.contains("hush"), "{log}");
    }
    Ok(())
}

/// A service runs on the node that gets its cluster-wide lock, and the first node of `--nodes` has
/// a head start in that race (KP-01). The slow check uses up the head start of n1, so n2 gets the
/// lock first, and the command has to move the service to n1.
#[test]
fn add_and_start_put_a_service_on_its_first_node_even_if_that_is_late() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    fixture.ip(1, "link set lo alias slow")?;
    // The check takes 3 s on n1: `if ip link show lo | grep -q slow; then sleep 3; fi`.
    let ready = "if~ip~link~show~lo|grep~-q~slow;then~sleep~3;fi --ready-timeout 20";
    let add = format!("service add web --address {V4} --nodes n1,n2 --ready {ready}");
    expect_words(&fixture.done(3, &add)?, &["Service web is running on n1."])?;
    fixture.expect_on(1, V4)?;

    // Starting a service that is already running does not move it.
    fixture.done(3, "service move web n2")?;
    expect_words(&fixture.done(3, "service start web")?, &["Service web is running on n2."])?;

    fixture.done(3, "service stop web")?;
    expect_words(&fixture.done(3, "service start web")?, &["Service web is running on n1."])?;
    fixture.expect_on(1, V4)
}
