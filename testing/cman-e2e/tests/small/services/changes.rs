//! Tests the commands that change or exercise a running service: `cman service set`, `restart`,
//! `show` and `test`.
//!
//! The service `web` consists of an IP address, and runs on n1 at first. A *standby* is a node that
//! would take it over. In the command lines, `~` stands for a space within an argument. Several
//! tests use a health check that fails on a node where an interface has the alias `broken`: `! ip
//! link | grep broken`. The rules KP-nn are in `docs/spec/keeper.md`.

use super::{ServiceCluster, V4, V6};
use anyhow::{Result, anyhow, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    command::run,
    timeout::TIMEOUT,
};
use rustix::process::Signal;
use serde_json::Value;
use std::{net::TcpListener, thread};

/// A new health check or order of nodes needs no restart, but a new address does (KP-11 and KP-18).
#[test]
fn a_service_restarts_only_for_the_settings_that_need_it() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    // How often the service has started on n1, n2 and n3.
    let starts = || fixture.cluster.nodes().map(|node| node.log().matches("web: starts").count());

    // These settings take effect without a restart, so there is still only one start, on n1.
    let set = fixture
        .done(3, "service set web --nodes N2,n1 --failback=off --check true --check-interval 1m")?;
    expect_words(&set, &["running on n1"])?;
    ensure!(starts().eq([1, 0, 0]));

    expect_words(&fixture.done(3, "service restart web")?, &["running on n1"])?;
    fixture
        .cluster
        .wait_until("the second start is logged", TIMEOUT, |_| Ok(starts().eq([2, 0, 0])))?;
    ensure!(fixture.has(1, V4)?);
    expect_words(&fixture.done(3, "service show web")?, &["n2,n1", "60s", "Standby: n2."])?;

    // Excluding the current node moves the service, and a new address replaces the old one.
    expect_words(&fixture.done(1, "service set web --nodes n3")?, &["running on n3"])?;
    fixture.done(1, &format!("service set web --address {V6} --unset check"))?;
    ensure!(fixture.has(3, V6)? && !fixture.has(3, V4)?);
    let shown: Value = serde_json::from_str(&fixture.done(2, "service show web --json")?)?;
    ensure!(shown["settings"]["address"] == V6 && shown["settings"]["check"].is_null(), "{shown}");

    // A stopped service can be changed, and stays stopped.
    fixture.done(1, "service stop web")?;
    expect_words(&fixture.done(1, "service set web --unset nodes")?, &["is stopped"])?;
    expect_words(&fixture.cman(1, "service restart web", EXIT_ERROR)?, &["is stopped"])?;
    // The status and the log describe the last change, which has made version 7.
    expect_words(&fixture.done(1, "status --json")?, &[" configuration 7: "])?;
    expect_words(&fixture.done(1, "log")?, &[": service web is changed (nodes)"])
}

#[test]
fn a_failing_check_is_corrected_and_its_password_is_in_no_log() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    // In a shell, the check is `PGPASSWORD=hush; echo denied: $PGPASSWORD >&2; false`.
    let check = "PGPASSWORD=hush;echo~denied:~$PGPASSWORD~>&2;false --check-interval 1";
    let added = fixture.cman(
        1,
        &format!("service add web --address {V4} --nodes n1 --check {check}"),
        EXIT_ERROR,
    )?;
    expect_words(&fixture.done(2, "service set web --check true")?, &["running on n1."])?;

    let logs: String = fixture.cluster.nodes().map(|node| node.log()).collect();
    ensure!(logs.matches("web: the check wrote: denied: ***").count() == 1, "{logs}");
    ensure!(![logs, added, fixture.done(1, "log")?].concat().contains("hush"));
    Ok(())
}

#[test]
fn a_check_is_not_stored_untried_because_the_keeper_hangs() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    fixture.signal_keeper(1, Signal::STOP)?;
    let refusal = fixture.cman(2, "service set web --check false", EXIT_ERROR)?;
    expect_words(&refusal, &["n1 did not answer", "Nothing was changed"])
}

#[test]
fn a_command_stops_waiting_for_a_service_that_another_one_has_stopped() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    // The service is starting until its first check has ended.
    let mut add = fixture.cluster.node(1)?.cman_command();
    add.args(["service", "add", "web", "--address", V4]);
    add.args(["--check", "sleep 100", "--check-timeout", "200s"]);
    let adding = thread::spawn(move || refused(&mut add, EXIT_ERROR, &["has stopped or removed"]));

    fixture.wait_for_list(2, "starting")?;
    fixture.done(2, "service stop web")?;
    adding.join().map_err(|_| anyhow!("the thread has panicked"))?.map(drop)
}

#[test]
fn a_wrong_setting_stops_nothing_or_can_be_undone() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;

    // These mistakes are found before anything is changed.
    for (option, why) in
        [("--interface eht0", "eht0 does not exist"), ("--address 10.78.0.9", "no interface")]
    {
        let refused = fixture.cman(2, &format!("service set web {option}"), EXIT_ERROR)?;
        expect_words(&refused, &[why, "Nothing was changed"])?;
        ensure!(fixture.has(1, V4)?);
    }

    // This one shows only afterwards, so the error gives the command that undoes it.
    let failed = fixture.cman(2, "service set web --nodes n2 --check false", EXIT_ERROR)?;
    expect_words(&failed, &["the change: cman service set web --nodes 'n1,n2,*' --unset check"])?;
    expect_words(
        &fixture.done(2, "service set web --nodes n1,n2,* --unset check")?,
        &["is running"],
    )
}

/// A typing error in a health check must not cause an outage, so the nodes try it first (KP-36).
#[test]
fn a_check_that_cannot_work_is_refused_before_it_is_stored() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    let add = format!("service add other --address {V6} --check sytemctl~is-active~other");
    expect_words(
        &fixture.cman(2, &add, EXIT_ERROR)?,
        &["On n1, n2, n3: sytemctl: command not found"],
    )?;

    // A misspelt program, an open quote, another misspelt program, a failure, and a closed port.
    for (option, why) in [
        ("--check curll~localhost", "curll: command not found"),
        ("--check test~'a", "syntax error"),
        ("--check ip~link|grpe~eth0", "grpe: not found (status 127)"),
        ("--check echo~$CMAN_ADDRESS~>&2;false", "where web runs (10.77.0.200 (status 1))"),
        ("--check-port 81", "nothing listens on 10.77.0.200:81"),
    ] {
        let refused = fixture.cman(2, &format!("service set web {option}"), EXIT_ERROR)?;
        expect_words(&refused, &[why, "Nothing was changed"])?;
    }

    let shown: Value = serde_json::from_str(&fixture.done(2, "service show web --json")?)?;
    ensure!(shown["settings"]["check_interval"].is_null(), "a check was stored: {shown}");
    ensure!(fixture.has(1, V4)?);
    Ok(())
}

/// `--check-port` is a health check that tests whether something listens on the port (KP-07).
#[test]
fn a_service_moves_when_its_port_closes() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    let listen = |node| fixture.cluster.lab().within(node, || Ok(TcpListener::bind("0.0.0.0:80")?));
    let first = listen(1)?;
    let _second = listen(2)?;
    let set = fixture.done(2, "service set web --check-port 80 --check-interval 1")?;
    expect_words(&set, &["running on n1"])?;

    drop(first);
    fixture.expect_on(2, V4)?;
    fixture.wait_for_list(3, "nothing listens on 10.77.0.200:80")
}

/// A failed restart moves the service away, and the node is shown with a warning until the service
/// has started there again (KP-17 and KP-18).
#[test]
fn a_node_whose_restart_has_failed_is_no_standby() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    fixture.done(2, "service set web --check !~ip~link|grep~broken")?;
    fixture.ip(1, "link set eth0 alias broken")?;
    let failed = fixture.cman(2, "service restart web", EXIT_ERROR)?;
    expect_words(&failed, &["The restart on n1 has failed", "running on n2"])?;

    // n1 would still take over, as the last choice, so the JSON lists it. The text output does not
    // count it as a standby, and warns of its failed start.
    fixture.wait_for_list(2, r#""standby":["n3","n1"]"#)?;
    let words = ["DEGRADED", "the last start of service web on n1 has failed", "standby: n3"];
    expect_words(&fixture.done(2, "status")?, &words)?;
    for (command, standby) in [
        ("service list", "standby: n3\n"),
        ("service show web", "Standby: n3."),
        ("why web", "It can move to n3."),
    ] {
        let warning = "the last start of service web on n1 has failed";
        expect_words(&fixture.done(2, command)?, &[standby, warning])?;
    }

    // Only a successful start on n1 ends the warning.
    fixture.done(2, "service start web")?;
    expect_words(&fixture.done(2, "status")?, &["the last start of service web on n1 has failed"])?;
    fixture.ip(1, "link set eth0 alias repaired")?;
    fixture.done(2, "service move web n1")?;
    let is_ready = |_: &_| Ok(fixture.done(2, "status")?.contains("HEALTHY"));
    fixture.cluster.wait_until("n1 counts again", TIMEOUT, is_ready).map(drop)
}

/// Output such as a report shows `***` in place of a secret. A file that was copied from there must
/// not come into force (CF-12).
#[test]
fn the_members_refuse_a_file_with_the_mask_of_a_secret() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    let text = fixture.done(1, "config show")?.replace("<service ", "<service check='***' ");
    let node = fixture.cluster.node(1)?;
    node.configure_text(&text.replace("config_version=\"2\"", "config_version=\"3\""))?;
    refused(
        node.tool_command().args(["version", "-r"]),
        EXIT_ERROR,
        &["stands for a hidden secret"],
    )
    .map(drop)
}

/// `cman service test` moves a service to each standby in turn, and then back.
#[test]
fn a_test_visits_each_standby_and_ends_at_a_broken_one() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    fixture.done(2, "service set web --check !~ip~link|grep~broken --check-interval 1")?;
    expect_words(
        &fixture.cman(2, "service test web", EXIT_ERROR)?,
        &["to n2, n3, and back to n1", "--yes"],
    )?;

    let tested = fixture.done(2, "service test web --yes")?;
    expect_words(&tested, &["n1 to n2: ", "n2 to n3: ", "n3 to n1: "])?;
    let proved = format!("Proved on n3: it has {V4}; its check passes.");
    expect_words(&tested, &[&proved, "Not proved: that other machines reach"])?;
    ensure!(
        fixture.has(1, V4)?
            && fixture.cluster.nodes().all(|node| node.log().contains("web: starts"))
    );

    // A drained node is skipped.
    fixture.done(2, "node drain n2")?;
    let tested: Value = serde_json::from_str(&fixture.done(2, "service test web --yes --json")?)?;
    ensure!(tested["moves"][0]["to"] == "n3" && tested["skipped"][0] == "n2: drained", "{tested}");

    // After a failure, the service returns to its original node.
    fixture.ip(3, "link set eth0 alias broken")?;
    expect_words(
        &fixture.cman(2, "service test web --yes", EXIT_ERROR)?,
        &["stopped at the move to n3"],
    )?;
    ensure!(fixture.has(1, V4)? && !fixture.has(3, V4)?);
    Ok(())
}

/// During `cman service test`, another node tries to connect to the service's port (KP-36).
#[test]
fn a_test_warns_of_a_firewall_that_keeps_clients_from_a_standby() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;
    let lab = fixture.cluster.lab();
    let listen = |node| lab.within(node, || Ok(TcpListener::bind("0.0.0.0:8080")?));
    let _servers = [listen(1)?, listen(2)?, listen(3)?];
    fixture.done(2, "service set web --check-port 8080")?;
    let tested = fixture.done(2, "service test web --yes")?;
    expect_words(&tested, &[&format!("n1 can connect to {V4}:8080")])?;
    ensure!(!tested.contains("Warning") && !tested.contains("other machines"), "{tested}");

    // The firewall is on n2, where the command runs. n2's own connections bypass it, so only an
    // attempt from another node can reveal it.
    let firewall = "add table inet wall; add chain inet wall in { type filter hook input priority \
                    0; }; add rule inet wall in iifname eth0 tcp dport 8080 drop";
    run("ip", &["netns", "exec", &lab.namespace(2), "nft", firewall])?;
    let tested = fixture.done(2, "service test web --yes")?;
    expect_words(&tested, &["n1 cannot connect to the service on n2", "n2 can connect to"])
}

/// A service can move away and back so quickly that a daemon sees only that the same node holds its
/// lock with a new fencing token, the number of the grant. That must not count as a crash (OU-02).
#[test]
fn the_round_trips_of_an_address_are_not_recorded_as_crashes() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    fixture.done(1, &format!("service add web --address {V4} --nodes n1,n2"))?;
    for _ in 0..5 {
        fixture.done(1, "service test web --yes")?;
    }

    let history = fixture.done(1, "why web")?;
    ensure!(!history.contains("crashed"), "{history}");
    Ok(())
}

#[test]
fn a_start_right_after_a_repair_waits_for_the_next_check() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    let check = "--check !~ip~link|grep~broken --check-interval 3";
    fixture.done(2, &format!("service add web --address {V4} --nodes n1 {check}"))?;
    fixture.ip(1, "link set lo alias broken")?;
    fixture.wait_for_list(2, r#""state":"down""#)?;

    fixture.ip(1, "link set lo alias repaired")?;
    expect_words(&fixture.done(2, "service start web")?, &["running on n1."])
}
