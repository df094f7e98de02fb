//! Tests that the status says what a client sees, and that its times are true.
//!
//! The service `web` consists of an IP address. In the command lines, `~` stands for a space.

use super::{ALL, KillOnDrop, ServiceCluster, V4};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words},
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

impl ServiceCluster {
    fn json(&self, node: usize, command: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.done(node, &format!("{command} --json"))?)?)
    }

    fn wait_for_output(&self, node: usize, command: &str, text: &str) -> Result<()> {
        let has_text = |_: &_| Ok(self.done(node, command)?.contains(text));
        let waited = self.cluster.wait_until(text, TIMEOUT, has_text);
        waited.map(drop).with_context(|| self.done(node, command).unwrap_or_default())
    }
}

/// n2 is watched only by the coordinator n1, so n3 has to learn of its silence from there.
#[test]
fn a_service_on_a_silent_node_is_interrupted_until_a_stated_time() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;
    fixture.done(1, "config tolerate 8s")?;
    fixture.done(1, "service move web n2")?;
    fixture.wait_for_output(3, "status", "HEALTHY")?;

    fixture.cluster.lab_mut().partition(&[&[2], &[1, 3]])?;
    fixture.wait_for_list(3, r#""state":"interrupted""#)?;

    let asked_at = Instant::now();
    let promised = fixture.json(3, "status")?["managed_services"][0]["ends_in_ms"].as_u64();
    let status = fixture.done(3, "status")?;
    expect_words(&status, &["web is interrupted", "n2 is not responding", "start on n1 within"])?;
    fixture.cluster.wait_until("the failover", TIMEOUT, |_| fixture.has(1, V4))?;
    // The margin is for a busy test machine.
    ensure!(asked_at.elapsed() < 2 * Duration::from_millis(promised.context("no time")?));
    let told = status + &fixture.done(3, "log")?;
    ensure!(!told.contains("relay") && !told.contains("only through"), "{told}");

    // The node was gone for longer than it was out of the view.
    fixture.cluster.lab_mut().heal_all()?;
    fixture.cluster.wait_formed(&ALL, TIMEOUT)?;
    ensure!(!fixture.done(2, "log")?.contains("was away for"));
    Ok(())
}

#[test]
fn a_restart_of_one_daemon_changes_only_its_own_time_of_joining() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    // Each node announces its time within a second.
    sleep(Duration::from_secs(2));
    let before = fixture.json(1, "status")?["nodes"].clone();

    for _ in 0..2 {
        fixture.cluster.node_mut(3)?.stop(TIMEOUT)?;
        fixture.cluster.node_mut(3)?.start()?;
        fixture.cluster.wait_formed(&ALL, TIMEOUT)?;
    }

    let is_true = |_: &_| {
        let after = &fixture.json(3, "status")?["nodes"];
        let is_same = |index: usize| after[index]["since"] == before[index]["since"];
        Ok(is_same(0) && is_same(1) && !is_same(2))
    };
    fixture.cluster.wait_until("the true times", TIMEOUT, is_true)?;
    expect_words(&fixture.done(1, "why n3")?, &["Earlier, n3 left the cluster at"])
}

/// The readiness check fails first, as it does when HAProxy is stopped on all nodes.
#[test]
fn an_outage_begins_with_the_first_failed_check_and_is_told_in_its_words() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    let stopped = fixture.cluster.lab().directory().join("stopped");
    let check = format!("!~test~-e~{}~||~!~echo~the~proxy~is~gone~>&2", stopped.display());
    fixture.done(1, &format!("service add web --address {V4} --ready {check} --check {check}"))?;

    fs::write(&stopped, "")?;
    let stopped_at = Instant::now();
    fixture.wait_for_output(2, "status", "SERVICE DOWN")?;
    let unnoticed = stopped_at.elapsed();
    expect_words(&fixture.done(2, "why web")?, &["the proxy is gone (status 1)"])?;
    fs::remove_file(&stopped)?;
    fixture.wait_for_output(2, "status", "HEALTHY")?;

    let history = fixture.json(2, "why web")?["history"].clone();
    let mut periods = history.as_array().into_iter().flatten();
    let outage = periods.find(|period| period["state"] == "down").context("no outage")?;
    let length = Duration::from_millis(outage["length_ms"].as_u64().context("no length")?);
    ensure!(length > unnoticed / 2, "{outage} began late, after {unnoticed:?}");
    Ok(())
}

#[test]
fn replicas_are_no_fault_and_leave_the_reserve_alone() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    fixture.ip(1, "link set lo alias primary")?;
    let ready = "ip~link~show~lo|grep~-q~primary||exit~198";
    fixture
        .done(1, &format!("service add db --address {V4} --ready {ready} --if-none-ready stop"))?;

    expect_words(&fixture.done(2, "metrics")?, &["cman_reserve_nodes 1"])?;
    ensure!(!fixture.done(2, "service list")?.contains("fault"));
    Ok(())
}

/// The other members record the run, and its loss (LK-21).
#[test]
fn a_job_leaves_a_trace_even_if_its_node_dies() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    fixture.cman(2, "run backup -- sh -c exit~3", 3)?;
    fixture.wait_for_output(1, "why backup", "ended with status 3")?;
    expect_words(&fixture.done(3, "metrics")?, &[r#"cman_job_exit_status{name="backup"} 3"#])?;

    let mut run = fixture.cluster.node(2)?.cman_command();
    let _run = KillOnDrop(run.args(["run", "backup", "--", "sleep", "600"]).spawn()?);
    fixture.wait_for_output(1, "why backup", "has not ended yet")?;
    fixture.cluster.lab_mut().partition(&[&[2], &[1, 3]])?;

    fixture.wait_for_output(1, "status", "a run of job backup on n2 was lost")?;
    fixture.wait_for_output(3, "metrics", r#"code="job-lost""#)?;
    fixture.cluster.lab_mut().heal_all()?;
    fixture.cluster.wait_formed(&ALL, TIMEOUT)?;
    let log = fixture.done(2, "log")?;
    ensure!(log.matches("job backup was lost on n2").count() == 1, "{log}");
    expect_words(&log, &["job backup started on n2", "job backup ended on n2 with status 3"])?;

    // The next complete run ends the alarm.
    fixture.done(3, "run backup -- true")?;
    fixture.wait_for_output(1, "status", "HEALTHY")
}

#[test]
fn a_run_that_is_told_to_end_is_lost_until_one_succeeds_even_for_an_absent_node() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    let mut run = fixture.cluster.node(2)?.cman_command();
    let run = KillOnDrop(run.args(["run", "n1", "--", "sleep", "600"]).spawn()?);
    fixture.wait_for_output(3, "log", "job n1 started")?;
    kill_process(Pid::from_child(&run.0), Signal::TERM)?;
    fixture.wait_for_output(3, "status", "a run of job n1 on n2 was lost")?;
    expect_words(&fixture.done(3, "why n1")?, &["job n1 started on n2, and was lost"])?;

    fixture.cluster.lab_mut().partition(&[&[3], &[1, 2]])?;
    fixture.wait_for_output(1, "status", "n3 is down")?;
    fixture.done(1, "run n1 -- true")?;
    fixture.cluster.lab_mut().heal_all()?;
    fixture.wait_for_output(3, "status", "HEALTHY")
}

/// The other direction: the side without quorum must not call the run on the other side lost.
#[test]
fn a_node_that_is_cut_off_does_not_take_the_runs_of_others_for_lost() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    let mut run = fixture.cluster.node(1)?.cman_command();
    let _run = KillOnDrop(run.args(["run", "backup", "--", "sleep", "600"]).spawn()?);
    fixture.wait_for_output(3, "log", "job backup started")?;

    fixture.cluster.lab_mut().partition(&[&[3], &[1, 2]])?;
    fixture.wait_for_output(1, "status", "n3 is down")?;
    fixture.cluster.lab_mut().heal_all()?;
    fixture.wait_for_output(3, "status", "HEALTHY")?;

    sleep(Duration::from_secs(2));
    let log = fixture.done(3, "log")?;
    ensure!(!log.contains("was lost on"), "{log}");
    Ok(())
}

#[test]
fn a_service_can_be_removed_on_every_node() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;

    fixture.done(1, "service remove web --yes")?;
    fixture.wait_for_output(2, "log", "service web is removed")?;

    expect_words(&fixture.done(2, "service remove web --yes")?, &["has already been removed"])?;
    fixture.cman(2, "service remove wbe --yes", EXIT_ERROR).map(drop)
}
