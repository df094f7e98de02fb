//! What the package reports under systemd.

use crate::{SOON, cluster};
use anyhow::Result;

const UNIT: &str = r"printf '[Service]\nExecStart=/bin/sleep infinity\n' \
    >/etc/systemd/system/db.service && systemctl daemon-reload";

const SLOW_TO_STOP: &str = r#"printf '[Service]\nExecStart=/bin/sleep infinity\n%s\n' \
    'ExecStop=/bin/sh -c "until test -e /run/may-stop; do sleep 1; done"' \
    >/etc/systemd/system/db.service && systemctl daemon-reload"#;

/// The access log of nginx on n3 shows the subject as the user agent.
const ALERT: &str = r#"cman alert set 'curl -fsS -A "$CMAN_SUBJECT" http://10.77.0.3/'"#;

#[test]
fn the_crash_of_a_unit_reaches_a_web_server() -> Result<()> {
    let machines = cluster(3)?;
    machines.run_on(&machines.all(), UNIT)?;
    machines.run(3, "systemctl start nginx")?;
    machines.run(1, "cman service add db --unit db --fencing off --nodes n1,n2")?;
    machines.run(1, ALERT)?;
    machines.run(1, "systemctl kill --signal KILL db")?;
    machines.wait("the alert arrives", SOON, || {
        let log = machines.run(3, "cat /var/log/nginx/access.log")?;
        Ok(log.contains("and moved from n1 to n2"))
    })
}

#[test]
fn a_removed_service_is_listed_until_it_has_stopped() -> Result<()> {
    let machines = cluster(2)?;
    machines.run_on(&machines.all(), SLOW_TO_STOP)?;
    machines.run(1, "cman service add db --unit db --fencing off --nodes n1,n2")?;
    machines.run(1, "cman --yes service remove db --timeout 2s || true")?;
    machines.run(2, "cman service list | grep '^db .* n1'")?;
    machines.run(2, "! cman check")?;

    machines.run(1, "touch /run/may-stop")?;
    machines.repeat(2, "! cman service list | grep '^db '", SOON)
}
