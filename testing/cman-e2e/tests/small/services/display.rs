//! Tests what operators and monitoring see of a service: in the status, the log, `cman why`, `cman
//! check`, the metrics and the notification hooks.
//!
//! The service `web` consists of an IP address. The *keeper* is the program on each node that runs
//! it there while the node holds its lock. A *standby* is a node that would take it over.
//!
//! In the command lines, `~` stands for a space. Dropping an entry of `fixture.keepers` kills that
//! keeper.

use super::{KillOnDrop, ServiceCluster, V4};
use anyhow::Result;
use cman_e2e::{
    attempt::{EXIT_CRITICAL, EXIT_ERROR, EXIT_WARNING, bounded, expect_words, printed},
    timeout::TIMEOUT,
};
use std::{fs, os::unix::fs::PermissionsExt};

/// A removed service may still have the address that a new one needs (KP-11).
#[test]
fn no_service_is_added_while_a_removed_one_has_not_stopped() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;

    // The keeper of n1 is killed, and `web` is removed. Its lock stays until the address has
    // expired.
    fixture.keepers.remove(0);
    let mut cman = fixture.cluster.node(2)?.cman_command();
    cman.env("EDITOR", "sed -i /\"web\"/d").args(["config", "edit", "--yes"]);
    bounded(&mut cman, TIMEOUT)?;

    // The result depends on the timing. Either the address has expired, and only one node gets it,
    // or the command is refused.
    let mut cman = fixture.cluster.node(2)?.cman_command();
    let added = bounded(cman.args(["service", "add", "www", "--address", V4]), TIMEOUT)?;
    if added.status.success() {
        let has_started = |_: &_| Ok(fixture.has(2, V4)? || fixture.has(3, V4)?);
        fixture.cluster.wait_until("a node with the address", TIMEOUT, has_started)?;
        return fixture.expect_on(if fixture.has(2, V4)? { 2 } else { 3 }, V4);
    }
    expect_words(&printed(&added), &["the service web still stops on n1"])
}

#[test]
fn each_place_shows_where_a_service_runs_or_why_nowhere() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;

    // A hook on n3 appends every notification to a file.
    let hooks = tempfile::tempdir()?;
    let hook = hooks.path().join("hook");
    let seen = hooks.path().join("seen.txt");
    fs::write(&hook, format!("#!/bin/sh\necho $CMAN_NOTIFICATION $(cat) >>{}\n", seen.display()))?;
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755))?;
    let mut notify = fixture.cluster.node(3)?.cman_command();
    let _notify = KillOnDrop(notify.arg("notify").arg(hooks.path()).spawn()?);
    let hook_has = |fixture: &ServiceCluster, text: &str| {
        let has = |_: &_| Ok(fs::read_to_string(&seen).unwrap_or_default().contains(text));
        fixture.cluster.wait_until(text, TIMEOUT, has).map(drop)
    };

    hook_has(&fixture, "CMAN_REASON_STATECHANGE")?;
    expect_words(&fixture.done(3, "status")?, &["SERVICE", "web      running  n1    10.77.0.200"])?;

    // The service fails over to n2.
    fixture.cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    let moved = "service web runs on n2; it ran on n1, which is absent";
    hook_has(&fixture, moved)?;
    hook_has(&fixture, "CMAN_REASON_SERVICE")?;
    expect_words(&fixture.done(3, "log")?, &[moved])?;
    let why = fixture.done(3, "why web")?;
    expect_words(&why, &["It can move to n3.", "web moved from n1 to n2 after"])?;
    expect_words(&why, &["ran on n1 for", "down for", "running on n2"])?;
    expect_words(&fixture.done(1, "why web")?, &["is unknown: this node has no quorum"])?;
    let placed = r#"cman_service_info{service="web",node="n2"} 1"#;
    expect_words(
        &fixture.done(3, "metrics")?,
        &[placed, "cman_service_failover_timestamp_seconds{"],
    )?;

    // Without keepers, it runs nowhere.
    fixture.keepers.clear();
    let reason = "is down: no node can run it (n2: cman-services.service is not running there";
    hook_has(&fixture, reason)?;
    expect_words(&fixture.done(3, "status")?, &["SERVICE DOWN", "web is not running", reason])?;
    expect_words(&fixture.cman(3, "check", EXIT_CRITICAL)?, &["CRITICAL", reason])?;
    expect_words(&fixture.done(3, "status --json")?, &["managed_services", "\"down\""])?;
    expect_words(&fixture.done(3, "metrics")?, &[r#"cman_service_down{service="web"} 1"#])
}

/// The status, `check`, `config explain` and the metrics all judge whether a node may fail.
#[test]
fn each_verdict_notices_a_service_without_a_standby() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;
    // A drained node takes no services, so n3 is the only standby. The loss of n1 is still
    // harmless.
    fixture.done(1, "node drain n2")?;
    expect_words(&fixture.done(3, "status")?, &["One node may fail", "drained", "standby: n3"])?;
    fixture.done(3, "config explain --without n1")?;

    // n3 was the last standby, and now loses its keeper.
    fixture.keepers.pop();
    fixture.wait_for_list(3, "cman-services.service is not running there")?;
    let words = ["DEGRADED", "A failure of n1 stops web.", "`cman node resume n2`"];
    expect_words(&fixture.done(3, "status")?, &words)?;
    expect_words(&fixture.cman(3, "check", EXIT_WARNING)?, &["no more node may fail"])?;
    expect_words(
        &fixture.cman(3, "config explain --without n1", EXIT_ERROR)?,
        &["this stops web"],
    )?;
    let problem = r#"cman_problem{code="no-standby",severity="warning",node="n1",service="web"} 1"#;
    expect_words(&fixture.done(3, "metrics")?, &[problem, "cman_reserve_nodes 0", "cman_health 1"])
}

/// An unhealthy service is not stopped if no other node could do better (KP-17).
#[test]
fn a_service_that_fails_its_check_everywhere_runs_but_counts_as_down() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    let broken = fixture.cluster.lab().directory().join("broken");
    let check = format!("--check test~!~-e~{} --check-interval 1", broken.display());
    fixture.done(1, &format!("service add web --address {V4} --nodes n1 {check}"))?;
    expect_words(&fixture.done(1, "service list")?, &[&format!(" {V4} ")])?;

    fs::write(broken, "")?;
    fixture.wait_for_list(3, r#""state":"down""#)?;
    expect_words(
        &fixture.cman(3, "check", EXIT_CRITICAL)?,
        &["service web is down on n1: the check failed"],
    )?;
    let metrics = [
        r#"cman_service_down{service="web"} 1"#,
        r#"cman_service_running{service="web"} 0"#,
        r#"cman_service_unhealthy{service="web"} 1"#,
    ];
    expect_words(&fixture.done(3, "metrics")?, &metrics)?;
    fixture.expect_on(1, V4)
}
