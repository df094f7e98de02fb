//! Each kind of step fails or hangs, in its start and in its stop.

use super::{STEPS, TRACES, on_site};
use crate::exactly_one::site::{IS_RESET, LATE, OPERATOR, Site};
use anyhow::{Context, Result, ensure};

/// Lets the unit and the mount obey the same files as the agent.
const HOOKS: &str = r#"touch outside; cat >/usr/local/bin/hook <<'END'
#!/bin/sh
[ ! -e /root/$1.$2 ] || { touch /root/$1.reached; . /root/$1.$2; }
END
printf '#!/bin/sh\n/bin/mount "$@" && hook disk start\n' >/usr/local/bin/mount
printf '#!/bin/sh\nhook disk stop && /bin/umount "$@"\n' >/usr/local/bin/umount
chmod +x /usr/local/bin/hook /usr/local/bin/mount /usr/local/bin/umount
unit database.service.d/hooks.conf [Service] 'ExecStartPost=hook database start' \
    'ExecStop=hook database stop' TimeoutSec=6"#;

const HANG: &str = "sleep 1000";
const KILL_KEEPER: &str = "systemctl kill --kill-who=main --signal=KILL cman-services";

/// The file on n1, its content, and what `cman service list` then shows. systemd ends a unit
/// whatever its stop command does, so nothing is shown for that.
type Fault = (&'static str, &'static str, Option<&'static str>);

const FAULTS: [Fault; 12] = [
    ("export.start", "fail 1 broken", Some("agent daemon has failed: start returned 1: broken")),
    ("export.stop", "fail 1 broken", Some("agent daemon has not stopped: stop returned 1: broken")),
    ("export.start", HANG, Some("agent daemon has failed: start: no result within 6 s")),
    ("export.stop", HANG, Some("agent daemon has not stopped: stop: no result within 6 s")),
    ("disk.start", "echo broken >&2; exit 32", Some("mount /srv/db has failed: broken")),
    ("disk.stop", "echo broken >&2; exit 32", Some("mount /srv/db has not stopped: broken")),
    ("disk.start", HANG, Some("mount /srv/db has not started")),
    ("disk.stop", HANG, Some("mount /srv/db is still stopping")),
    ("database.start", "exit 1", Some("database.service has failed: exit-code")),
    ("database.stop", "exit 1", None),
    ("database.start", HANG, Some("database.service has failed: timeout")),
    ("database.stop", HANG, None),
];

fn with_hooks(test: impl FnOnce(&Site) -> Result<()>) -> Result<()> {
    on_site(|site| {
        site.prepare(HOOKS)?;
        site.add("db", STEPS)?;
        test(site)
    })
}

fn wait_shown(site: &Site, text: &str) -> Result<()> {
    site.machines.repeat(OPERATOR, &format!("cman service list | grep -F '{text}'"), LATE)
}

/// Ends the back-off of all nodes, and brings the service to one.
fn settle_on(site: &Site, node: usize) -> Result<()> {
    site.machines.repeat(OPERATOR, "cman service start db", LATE)?;
    site.move_to("db", node)?;
    site.wait_ready("db")?;
    site.only_on(node, TRACES)
}

fn suffer(site: &Site, fault @ (file, script, shown): Fault, kills_keeper: bool) -> Result<()> {
    let is_start = file.ends_with(".start");
    let run = || {
        settle_on(site, if is_start { 2 } else { 1 })?;
        // The pause lets the keeper die in the middle of the action.
        site.run(1, &format!("rm -f *.reached; echo 'sleep 1; {script}' >{file}"))?;
        site.run(OPERATOR, "cman service move db --timeout 5 >/dev/null 2>&1 &")?;
        site.wait(1, "ls *.reached")?;
        if kills_keeper {
            site.run(1, KILL_KEEPER)?;
        }
        match shown {
            // The next keeper interrupts the start.
            Some(_) if kills_keeper && is_start => {}
            Some(text) if kills_keeper => {
                let logged =
                    format!("journalctl _PID=$(pgrep -fx .*/cman-services) | grep -F '{text}'");
                site.machines.repeat(1, &logged, LATE)?;
            }
            Some(text) => wait_shown(site, text)?,
            None => {}
        }
        if !is_start && shown.is_some() {
            site.only_on(1, &["/srv/db"])?;
            site.run(1, &format!("rm {file}"))?;
        }
        site.wait_listed("db", "running +n2")?;
        site.run(1, &format!("rm -f {file}"))?;
        site.only_on(2, TRACES)
    };
    run().with_context(|| format!("{fault:?}, keeper killed: {kills_keeper}"))
}

/// KP-31, KP-33, KP-34
#[test]
fn a_failed_step_is_named_and_leaves_nothing() -> Result<()> {
    with_hooks(|site| {
        suffer(site, FAULTS[1], true)?;
        suffer(site, FAULTS[2], false)?;
        // Only the data on the disk show that the parameters are wrong.
        let wrong = "echo '! mountpoint -q /srv/db || fail 6 misspelt' | \
                     tee export.idle export.start export.stop export.monitor";
        site.run(1, wrong)?;
        settle_on(site, 2)?;
        site.run(2, "kill $(pgrep -x export)")?;
        wait_shown(site, "agent daemon has failed: it no longer runs")?;
        wait_shown(site, "agent daemon has failed: start returned 6: misspelt")?;
        site.only_on(2, TRACES)
    })
}

/// KP-31
#[test]
#[ignore = "takes minutes"]
fn each_step_fails_and_hangs() -> Result<()> {
    with_hooks(|site| FAULTS.into_iter().try_for_each(|fault| suffer(site, fault, false)))
}

/// KP-31
#[test]
#[ignore = "takes minutes"]
fn each_step_fails_and_hangs_while_the_keeper_dies() -> Result<()> {
    with_hooks(|site| FAULTS.into_iter().try_for_each(|fault| suffer(site, fault, true)))
}

/// KP-33
#[test]
#[ignore = "takes minutes"]
fn a_node_whose_agent_never_stops_is_fenced() -> Result<()> {
    with_hooks(|site| {
        site.run(1, &format!("echo {HANG} >export.stop"))?;
        site.cman_fails("service move db --timeout 3")?;
        site.machines.repeat(1, IS_RESET, LATE)?;
        ensure!(site.has(1, "/srv/db"), "the mount has stopped before the agent");
        site.machines.act_as_watchdog(1)?;
        site.only_on(2, TRACES)?;
        site.machines.boot(&[1])
    })
}
