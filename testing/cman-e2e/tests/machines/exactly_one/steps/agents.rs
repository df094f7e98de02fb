//! Tests that OCF agents are run as they expect from Pacemaker, and that their parameters stay
//! secret.
//!
//! n1 and n2 run the services, and n3 gives the commands. `expect_only_on` waits until a node has
//! the given processes and mounts, and checks that the two nodes never had one of them at the same
//! time. In the scripts, `idler NAME` installs `sleep` under that name.
//!
//! The test agent `lab:daemon` runs a process with the name of its parameter `program`. Each of its
//! actions also runs the *hook* `/root/PROGRAM.ACTION` if that exists. Just before the hook, it
//! creates the file `PROGRAM.reached`. In a hook, `fail STATUS REASON` lets the action fail. Agents
//! and the other parts of a service are called its *steps*.

use super::with_shared_disk;
use crate::exactly_one::service_cluster::{OPERATOR, PAIR, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;

/// Installs a fake podman. While the file `stuck` exists, the container does not stop. As with the
/// real podman, it is then in the state "stopping", in which `exec` fails although its processes
/// are running.
const PODMAN: &str = r#"idler container; cat >/usr/local/bin/podman <<'END'
#!/bin/sh
case $1 in
run) systemd-run --collect container infinity; until pgrep -x container; do sleep 0.02; done ;;
exec) test ! -e /root/stopping && pgrep -x container || exit 125 ;;
stop) test ! -e /root/stuck || { touch /root/stopping; exit 125; }; pkill -x container ;;
esac
END
chmod +x /usr/local/bin/podman"#;

fn wait_until_shown(cluster: &ServiceCluster, text: &str) -> Result<()> {
    cluster.wait_until(OPERATOR, &format!("cman service list | grep -F '{text}'"))
}

/// Covers how the stop of an agent is verified (KP-33), and how a standby probes for a resource
/// that runs without it (KP-35).
#[test]
#[ignore = "takes minutes"]
fn stops_and_probes_follow_the_rules_of_pacemaker() -> Result<()> {
    with_shared_disk(|cluster| {
        a_container_that_does_not_stop_runs_once(cluster)?;
        a_stale_pid_file_is_cleaned_up(cluster)?;
        an_upgrade_of_an_agent_keeps_the_standby(cluster)
    })
}

/// The agent's stop fails while the container keeps running, so the service must not start on n2.
fn a_container_that_does_not_stop_runs_once(cluster: &ServiceCluster) -> Result<()> {
    cluster.prepare(PODMAN)?;
    cluster.add("box", "--agent 'podman image=app'")?;
    cluster.expect_only_on(1, &["container"])?;

    cluster.run(1, "touch stuck")?;
    cluster.cman_fails("service move box --timeout 3")?;
    let trace = "/run/cman/steps/box/1.trace.json";
    wait_until_shown(cluster, &format!("if it has certainly ended, remove {trace}"))?;
    cluster.expect_only_on(1, &["container"])?;

    // The file `trace` is cman's record that the agent's resource may still run. The administrator
    // ends the container, and removes that file as advised.
    cluster.run(1, &format!("pkill -x container; rm stuck stopping {trace}"))?;
    cluster.expect_only_on(2, &["container"])
}

/// The standby cleans up after a process that has died. The agent is given in the syntax of
/// Pacemaker's tools, and its debug log (`trace_ra`) shows that it gets the timeout of its stop.
fn a_stale_pid_file_is_cleaned_up(cluster: &ServiceCluster) -> Result<()> {
    // Both nodes get a pid file with a number that no process can have.
    cluster.prepare("idler worker; echo 4194304 >/run/anything_nightly.pid")?;
    let agent = "nightly ocf:heartbeat:anything binfile=/usr/local/bin/worker cmdline_options=1d \
                 trace_ra=1 op stop timeout=1m30s";
    cluster.add("job", &format!("--agent '{agent}'"))?;
    cluster.run(2, "test ! -e /run/anything_nightly.pid")?;

    cluster.move_to("job", 2)?;
    cluster.expect_only_on(2, &["worker"])?;
    cluster.run(2, "grep meta_timeout=90000 /var/lib/heartbeat/trace_ra/anything/nightly.stop.*")
}

/// An upgrade on n2 gives the agent the action `promote`, and removes a parameter that the service
/// uses. A new service would be refused for either, but the existing one can still move there.
fn an_upgrade_of_an_agent_keeps_the_standby(cluster: &ServiceCluster) -> Result<()> {
    cluster.machines.run_on(&PAIR, "echo 'echo $HTTPS_PROXY >/root/proxy' >app.start")?;
    cluster
        .add("app", "--agent 'lab:daemon program=app text=a cman_env_HTTPS_PROXY=proxy.test:1'")?;

    // The empty hook for `monitor` shows when n2 has probed the upgraded agent.
    let upgrade = r#"sed -i 's/"validate-all"/"promote"/; s/"text"/"words"/' \
        /usr/lib/ocf/resource.d/lab/daemon; echo : >app.monitor; rm -f app.reached"#;
    cluster.run(2, &format!("{upgrade}; systemctl restart cman-services"))?;
    cluster.wait_until(2, "test -e app.reached")?;

    cluster.move_to("app", 2)?;
    // The parameter `cman_env_HTTPS_PROXY` has reached the agent as an environment variable.
    cluster.run(2, "grep -x proxy.test:1 proxy")
}

/// Any parameter may be a password, so its value must not appear in a message or in the archive of
/// `cman report` (KP-39). All such values here contain `hush`.
#[test]
fn a_refusal_changes_nothing_and_no_value_reaches_a_report() -> Result<()> {
    with_shared_disk(|cluster| {
        let hook = r#"echo 'fail 6 "cannot use $OCF_RESKEY_text"' >bad.validate-all
            echo 'echo "uses $OCF_RESKEY_text" >&2
                  echo "$OCF_RESKEY_text" >/root/text' >app.start"#;
        cluster.machines.run_on(&PAIR, hook)?;

        // A refused command must not change the configuration (KP-36).
        let config = || cluster.machines.run(OPERATOR, "cat /etc/cluster/cluster.conf");
        let before = config()?;
        let refused = "service add bad --nodes n1,n2 --agent 'lab:daemon program=bad text=-phush1'";
        expect_words(&cluster.cman_fails(refused)?, &["returned 6: cannot use ${text}"])?;
        ensure!(config()? == before, "a refused command has changed the configuration");

        // Each value `-` is read from standard input: first the parameter, then the check. The
        // parameter reaches the agent, but is not shown.
        cluster.add("app", "--agent 'lab:daemon program=app text=-phush2'")?;
        let set = "printf '%s\\n' -phush3 'true -phush4' | \
                   cman service set app --agent 'lab:daemon program=app text=-' --check -";
        cluster.run(OPERATOR, set)?;
        cluster.move_to("app", 1)?;
        cluster.run(1, "grep -x -e -phush3 text")?;
        expect_words(&config()?, &[r#"check="true -phush4""#])?;
        let shown = cluster.cman("service show app")?;
        expect_words(&shown, &["cman_secret=text program=app text=-\n"])?;

        let report = "cman report --recorder --output report.tar.gz && tar -xf report.tar.gz && \
                      test -s cman-report-*/recorder.bin && ! grep -ra 'hush[0-9]' cman-report-*";
        cluster.machines.run_on(&cluster.machines.all(), report).map(drop)
    })
}
