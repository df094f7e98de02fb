//! Tests how cman reports on services that are systemd units: in alerts, in the service list, and
//! in the history that `cman why` shows.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::cluster;
use anyhow::Result;
use cman_e2e::timeout::TIMEOUT;

const UNIT: &str = r"printf '[Service]\nExecStart=/bin/sleep infinity\n' \
    >/etc/systemd/system/db.service && systemctl daemon-reload";

/// A unit whose stop waits until `/run/may-stop` exists.
const SLOW_TO_STOP: &str = r#"printf '[Service]\nExecStart=/bin/sleep infinity\n%s\n' \
    'ExecStop=/bin/sh -c "until test -e /run/may-stop; do sleep 1; done"' \
    >/etc/systemd/system/db.service && systemctl daemon-reload"#;

/// A unit that starts only where `/root/works` exists. systemd restarts it after a crash, but not
/// after a failed start.
const NEEDS_A_FILE: &str = r"printf '[Service]\nExecStart=/bin/sleep infinity\n%s\n%s\n' \
    'ExecStartPre=/usr/bin/test -e /root/works' Restart=on-abort \
    >/etc/systemd/system/db.service && systemctl daemon-reload";

/// Sends each alert to nginx on n3, whose access log then shows the subject as the user agent.
const ALERT: &str = r#"cman alert set 'curl -fsS -A "$CMAN_SUBJECT" http://10.77.0.3/'"#;

#[test]
fn the_crash_of_a_unit_reaches_a_web_server() -> Result<()> {
    let machines = cluster(3)?;
    machines.run_on(&machines.all(), UNIT)?;
    machines.run(3, "systemctl start nginx")?;
    machines.run(1, "cman service add db --unit db --fencing off --nodes n1,n2")?;
    machines.run(1, ALERT)?;

    machines.run(1, "systemctl kill --signal KILL db")?;
    machines.wait("the alert arrives", TIMEOUT, || {
        let log = machines.run(3, "cat /var/log/nginx/access.log")?;
        Ok(log.contains("and moved from n1 to n2"))
    })
}

#[test]
fn a_removed_service_is_listed_until_it_has_stopped() -> Result<()> {
    let machines = cluster(2)?;
    machines.run_on(&machines.all(), SLOW_TO_STOP)?;
    machines.run(1, "cman service add db --unit db --fencing off --nodes n1,n2")?;

    // The removal times out, because the stop hangs. Meanwhile the service is still listed on n1,
    // and the cluster does not count as healthy.
    machines.run(1, "cman --yes service remove db --timeout 2s || true")?;
    machines.run(2, "cman service list | grep '^db .* n1'")?;
    machines.run(2, "! cman check")?;

    machines.run(1, "touch /run/may-stop")?;
    machines.repeat(2, "! cman service list | grep '^db '", TIMEOUT)
}

/// cman records each outage of a service with its cause (OU-01), and remembers a failed start
/// across its own restart (KP-17).
#[test]
fn the_history_tells_planned_work_from_failures() -> Result<()> {
    let machines = cluster(2)?;
    machines.run_on(&machines.all(), NEEDS_A_FILE)?;
    machines.run(1, "touch /root/works")?;
    machines.run(1, "cman service add db --unit db --fencing off --nodes n1,n2")?;
    let history_has =
        |words: &str| machines.repeat(2, &format!("cman why db | grep '{words}'"), TIMEOUT);

    machines.run(1, "systemctl restart db")?;
    history_has("planned downtime for .*restarted or changed on n1")?;
    machines.run(1, "systemctl kill --signal KILL db")?;
    history_has("down for .*its program crashed on n1")?;

    // A configuration with a mistyped unit is refused.
    let typo = "cman config show | sed 's/db.service/bd.service/; s/unit=.db./unit=\"bd\"/' >typo";
    machines
        .run(1, &format!("{typo}; cman config apply typo 2>&1 | grep 'No node could run db'"))?;

    // The history survives when the service is removed and added again.
    machines.run(1, "cman service remove db")?;
    machines.run(1, "cman service add db --unit db --fencing off --nodes n1,n2")?;
    history_has("stopped by an operator for .*it was removed")?;
    history_has("its program crashed on n1")?;

    // The unit cannot start on n2, which lacks `/root/works`. That failure is still reported after
    // a restart of `cman-services`, the program that runs the services.
    machines.run(1, "! cman service move db n2")?;
    machines.repeat(2, "test -e /var/lib/cman/failed-starts/db", TIMEOUT)?;
    machines.run(2, "systemctl restart cman-services")?;
    machines.repeat(
        1,
        "cman status --json | grep 'last start of service db on n2 has failed'",
        TIMEOUT,
    )
}
