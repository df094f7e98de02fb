//! Agents get what they expect from Pacemaker, and their parameters stay secret.

use super::on_site;
use crate::exactly_one::site::{OPERATOR, PAIR, Site};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;

/// With the file `stuck`, the container does not stop. As with the real podman, it is then in the
/// state "stopping", in which `exec` fails although its processes are running.
const PODMAN: &str = r#"idler container; cat >/usr/local/bin/podman <<'END'
#!/bin/sh
case $1 in
run) systemd-run --collect container infinity; until pgrep -x container; do sleep 0.02; done ;;
exec) test ! -e /root/stopping && pgrep -x container || exit 125 ;;
stop) test ! -e /root/stuck || { touch /root/stopping; exit 125; }; pkill -x container ;;
esac
END
chmod +x /usr/local/bin/podman"#;

fn wait_shown(site: &Site, text: &str) -> Result<()> {
    site.wait(OPERATOR, &format!("cman service list | grep -F '{text}'"))
}

/// KP-33, KP-35
#[test]
#[ignore = "takes minutes"]
fn stops_and_probes_follow_the_rules_of_pacemaker() -> Result<()> {
    on_site(|site| {
        a_container_that_does_not_stop_runs_once(site)?;
        a_stale_pid_file_is_cleaned_up(site)?;
        an_upgrade_of_an_agent_keeps_the_standby(site)
    })
}

fn a_container_that_does_not_stop_runs_once(site: &Site) -> Result<()> {
    site.prepare(PODMAN)?;
    site.add("box", "--agent 'podman image=app'")?;
    site.only_on(1, &["container"])?;
    site.run(1, "touch stuck")?;
    site.cman_fails("service move box --timeout 3")?;
    let trace = "/run/cman/steps/box/1.trace.json";
    wait_shown(site, &format!("if it has certainly ended, remove {trace}"))?;
    site.only_on(1, &["container"])?;
    site.run(1, &format!("pkill -x container; rm stuck stopping {trace}"))?;
    site.only_on(2, &["container"])
}

fn a_stale_pid_file_is_cleaned_up(site: &Site) -> Result<()> {
    // No process can have this number.
    site.prepare("idler worker; echo 4194304 >/run/anything_nightly.pid")?;
    let agent = "nightly ocf:heartbeat:anything binfile=/usr/local/bin/worker cmdline_options=1d \
                 trace_ra=1 op stop timeout=1m30s";
    site.add("job", &format!("--agent '{agent}'"))?;
    site.run(2, "test ! -e /run/anything_nightly.pid")?;
    site.move_to("job", 2)?;
    site.only_on(2, &["worker"])?;
    site.run(2, "grep meta_timeout=90000 /var/lib/heartbeat/trace_ra/anything/nightly.stop.*")
}

/// The new version lists the action `promote`, and has lost a parameter.
fn an_upgrade_of_an_agent_keeps_the_standby(site: &Site) -> Result<()> {
    site.machines.run_on(&PAIR, "echo 'echo $HTTPS_PROXY >/root/proxy' >app.start")?;
    site.add("app", "--agent 'lab:daemon program=app text=a cman_env_HTTPS_PROXY=proxy.test:1'")?;
    let upgrade = r#"sed -i 's/"validate-all"/"promote"/; s/"text"/"words"/' \
        /usr/lib/ocf/resource.d/lab/daemon; echo : >app.monitor; rm -f app.reached"#;
    site.run(2, &format!("{upgrade}; systemctl restart cman-services"))?;
    site.wait(2, "test -e app.reached")?;
    site.move_to("app", 2)?;
    site.run(2, "grep -x proxy.test:1 proxy")
}

/// KP-36, KP-39
#[test]
fn a_refusal_changes_nothing_and_no_value_reaches_a_report() -> Result<()> {
    on_site(|site| {
        let hook = r#"echo 'fail 6 "cannot use $OCF_RESKEY_text"' >bad.validate-all
            echo 'echo "uses $OCF_RESKEY_text" >&2
                  echo "$OCF_RESKEY_text" >/root/text' >app.start"#;
        site.machines.run_on(&PAIR, hook)?;
        let config = || site.machines.run(OPERATOR, "cat /etc/cluster/cluster.conf");
        let before = config()?;
        ensure!(site.cman("config level")?.trim() == "1", "the cluster has locks already");
        let refused = "service add bad --nodes n1,n2 --agent 'lab:daemon program=bad text=-phush1'";
        expect_words(&site.cman_fails(refused)?, &["returned 6: cannot use ${text}"])?;
        ensure!(config()? == before, "a refused command has changed the configuration");

        site.add("app", "--agent 'lab:daemon program=app text=-phush2'")?;
        let set = "printf '%s\\n' -phush3 'true -phush4' | \
                   cman service set app --agent 'lab:daemon program=app text=-' --check -";
        site.run(OPERATOR, set)?;
        site.move_to("app", 1)?;
        site.run(1, "grep -x -e -phush3 text")?;
        expect_words(&config()?, &[r#"check="true -phush4""#])?;
        let shown = site.cman("service show app")?;
        expect_words(&shown, &["cman_secret=text program=app text=-\n"])?;

        let report = "cman report --output report.tar.gz && tar -xf report.tar.gz && \
                      test -s cman-report-*/recorder.bin && ! grep -ra 'hush[0-9]' cman-report-*";
        site.machines.run_on(&site.machines.all(), report).map(drop)
    })
}
