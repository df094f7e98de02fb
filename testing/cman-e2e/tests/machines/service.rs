//! Tests `cman.service`, the systemd unit of the daemon: its start, restart and stop, and what the
//! daemon can do inside that unit.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::{cluster, daemon, installed, wait_for_members};
use anyhow::{Result, ensure};
use cman_e2e::{conf::Conf, timeout::TIMEOUT};
use std::time::{Duration, Instant};

/// Returns a script that waits until `systemctl is-active cman` prints this state.
fn until_state(state: &str) -> String {
    format!(
        "for i in $(seq 300); do test \"$(systemctl is-active cman)\" = {state} && exit; \
         sleep 0.1; done; systemctl status cman; exit 1"
    )
}

#[test]
fn systemd_runs_the_daemon() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, "test -S /run/cman_client && test -S /run/cman_admin")?;

    // A boot starts it, also after a power cut.
    machines.cut_power(1)?;
    machines.boot(&[1])?;
    wait_for_members(&machines, 1)?;

    // It restarts at once after a crash, even more often than systemd's default limit of five
    // starts in ten seconds.
    for _ in 0..6 {
        let pid = daemon(&machines, 1)?;
        machines.run(1, &format!("kill -9 {pid}"))?;
        let restarted = format!("! kill -0 {pid} && systemctl is-active cman");
        machines
            .wait("the daemon restarts", TIMEOUT, || Ok(machines.run(1, &restarted).is_ok()))?;
    }
    // The time from the last crash to the start of the next process.
    let pause = "show() { systemctl show --property=$1TimestampMonotonic --value cman; }; \
        echo $(($(show ExecMainStart) - $(show ActiveExit)))";
    let microseconds: u64 = machines.run(1, pause)?.trim().parse()?;
    ensure!(microseconds < 2_000_000, "it restarted {microseconds} us after its death");
    wait_for_members(&machines, 1)?;

    // It is not restarted after it has left the cluster on purpose.
    machines.run(1, "cman_tool leave --wait --timeout 60")?;
    machines.run(1, &until_state("inactive"))?;
    machines.run(1, "sleep 1; ! systemctl is-active cman")?;

    // A stop removes the socket, and does not count as a failure.
    machines.run(1, "systemctl start cman && systemctl restart cman && systemctl stop cman")?;
    machines.run(1, "! ls /run/cman/cman.sock && test $(systemctl is-failed cman) = inactive")?;
    // The unit logs no noise, such as the usage text of a `kill` that was given no process, or a
    // warning that `CMAND_OPTIONS` is not set.
    machines.run(1, "! journalctl --boot --unit cman | grep -i usage")?;
    machines.run(1, "! journalctl --boot --unit cman | grep CMAND_OPTIONS")?;
    Ok(())
}

/// Checks that the kernel parameter `nocluster` keeps all units from starting, and that `cman
/// start` explains that. A container has the kernel of its host, so a variable stands in for the
/// command line: `holds PARAMETER UNIT` succeeds if the unit would start with that parameter. At
/// the end, a drop-in inverts the condition, so that systemd really skips the unit.
const NOCLUSTER: &str = r#"
holds() { SYSTEMD_PROC_CMDLINE=$1 systemd-analyze condition --unit="$2.service"; }
for libraries in disable enable; do
    cman-libraries $libraries
    for unit in cman cman-fence cman-guard cman-services cman-witness; do
        holds quiet $unit
        if holds nocluster $unit; then exit 1; fi
    done
done
holds quiet corosync
if holds nocluster corosync; then exit 1; fi
systemctl stop cman
cd /etc/systemd/system; mkdir cman.service.d
printf '[Unit]\nConditionKernelCommandLine=nocluster\n' >cman.service.d/test.conf
systemctl daemon-reload
cman start 2>&1 | grep 'systemd has skipped'"#;

#[test]
fn nocluster_keeps_a_machine_out_of_the_cluster() -> Result<()> {
    cluster(1)?.run(1, NOCLUSTER).map(drop)
}

#[test]
fn new_keys_and_configurations_reach_the_files_of_all_nodes() -> Result<()> {
    // The key is in corosync's file, as in a cluster that was converted from corosync.
    let machines = installed(2)?;
    let key = "/etc/corosync/authkey";
    machines.configure(&Conf { cman: format!("keyfile=\"{key}\""), ..Conf::new(2) })?;
    let start = format!("mv /etc/cluster/cman.key {key} && systemctl start cman");
    machines.run_on(&[1, 2], &start)?;
    wait_for_members(&machines, 2)?;

    let first_line = format!("head -n 1 {key}");
    let before = machines.run_on(&[1, 2], &first_line)?;
    machines.run(1, "cman_tool key rotate")?;
    let after = machines.run_on(&[1, 2], &first_line)?;
    ensure!(after[0] == after[1] && after[0] != before[0], "the nodes have different keys");

    // In a container the file may be a bind mount, which can be written to but not replaced.
    let file = "/etc/cluster/cluster.conf";
    machines.run(2, &format!("cp {file} mounted && mount --bind mounted {file}"))?;
    machines.run(1, "ccs_tool addfence apc fence_apc ip=10.0.9.1")?;
    machines.wait("the other node has the new file", TIMEOUT, || {
        Ok(machines.run(2, "cat /etc/cluster/cluster.conf")?.contains("fence_apc"))
    })?;
    // With `-c`, this command reads the file instead of asking the daemon.
    machines.run(2, "ccs_tool lsfence -c /etc/cluster/cluster.conf | grep -q apc")?;
    Ok(())
}

#[test]
fn a_failed_start_is_repeated_until_its_reason_is_solved() -> Result<()> {
    let machines = installed(1)?;
    // Debian's installer maps the host name to a loopback address, which the daemon cannot use.
    machines.run(1, "printf '127.0.0.1 localhost\\n127.0.1.1 n1\\n' >/etc/hosts")?;
    let warned = machines.run(1, "ccs_tool create alpha n1 2>&1")?;
    ensure!(warned.contains("127.0.1.1") && warned.contains("/etc/hosts"), "{warned}");

    let first = Instant::now();
    machines.run(1, "cman_tool keygen && ! systemctl start cman")?;
    machines.wait("the reason is shown", TIMEOUT, || {
        let shown = machines.run(1, "systemctl status --lines=0 cman || true")?;
        Ok(shown.contains("127.0.1.1") && shown.contains("/etc/hosts"))
    })?;
    machines.wait("it is started again", TIMEOUT, || {
        let starts = machines.run(1, "systemctl show --property=NRestarts --value cman")?;
        Ok(starts.trim().parse::<u32>()? > 1)
    })?;
    ensure!(first.elapsed() > Duration::from_secs(5), "there is no pause between the starts");

    // Once the name resolves properly, the next attempt succeeds without a command.
    machines.run(1, "printf '127.0.0.1 localhost\\n10.77.0.1 n1\\n' >/etc/hosts")?;
    machines.run(1, &until_state("active"))?;
    wait_for_members(&machines, 1)
}

#[test]
fn users_of_one_group_may_read_the_state_and_nothing_else() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, "useradd --groups cman monitor && useradd stranger")?;

    for allowed in ["status", "nodes --fence", "links", "version", "wait --quorum"] {
        machines.run(1, &format!("runuser -u monitor -- cman_tool {allowed}"))?;
    }
    let events = "runuser -u monitor -- timeout 2 cman_tool events --json | grep -q '\"view\"'";
    machines.run(1, events)?;

    for refused in ["leave", "services", "expected -e 1", "kill -n n1"] {
        machines.run(1, &format!("! runuser -u monitor -- cman_tool {refused}"))?;
    }
    machines.run(1, "! runuser -u monitor -- cman_bench send --group g --size 10 --count 1")?;
    machines.run(1, "! runuser -u stranger -- cman_tool status")?;
    Ok(())
}

#[test]
fn the_metrics_answer_beside_idle_connections_and_after_many_quick_ones() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, "systemctl start cman-metrics.socket")?;
    let open = "exec {fd}<>/dev/tcp/127.0.0.1/9405";
    let scrape =
        format!("{open}; printf \"GET / HTTP/1.0\\r\\n\\r\\n\" >&$fd; grep \"^cman_up.* 1\" <&$fd");

    // The metrics answer while 100 other connections are idle.
    machines.run(1, &format!("bash -c 'for i in $(seq 100); do {open}; done; {scrape}'"))?;

    // They still answer after 500 connections that were closed at once.
    machines.run(1, &format!("bash -c 'for i in $(seq 500); do {open}; exec {{fd}}>&-; done'"))?;
    let scrape = format!("bash -c '{scrape}'");
    machines.wait("the metrics answer", TIMEOUT, || Ok(machines.run(1, &scrape).is_ok()))
}
