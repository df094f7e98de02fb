//! Tests that the default settings lose no data and leak no secret, whatever an administrator
//! overlooks. The judges are the disk, the processes and the bytes on the network.
//!
//! | module | content |
//! |---|---|
//! | [`evidence`] | a fencing counts only with evidence |
//! | [`disks`] | a service starts only on the data that it last wrote |
//! | [`boots`] | a unit that has belonged to a service does not start by itself |
//! | [`changes`] | unsafe changes are refused, and a change takes effect whole or not at all |
//! | [`secrets`] | a secret goes only where root sends it |

mod boots;
mod changes;
mod disks;
mod evidence;
mod secrets;

use crate::cluster;
use anyhow::Result;
use cman_e2e::{
    attempt::expect_words,
    machines::{Machines, watchdog::FAKE_WATCHDOG},
    timeout::TIMEOUT,
};

/// The unit `app` appends the name of its machine to `/srv/db/writers` when it starts.
const INSTALL_APP: &str = r"
cp /bin/sleep /usr/bin/app; mkdir -p /srv/db
cat >/etc/systemd/system/app.service <<'END'
[Service]
ExecStartPre=/bin/sh -c 'hostname >>/srv/db/writers; sync -f /srv/db'
ExecStart=/usr/bin/app infinity
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload; systemctl enable cman";

/// Makes `app` need the shared disk through `/etc/fstab`.
const NEED_DISK: &str = r"
echo /shared-disk /srv/db ext4 noauto >>/etc/fstab
printf '[Unit]\nRequiresMountsFor=/srv/db\n' >>/etc/systemd/system/app.service
systemctl daemon-reload";

const HAS_STANDBY: &str = r#"cman service list --json | grep '"running".*"standby":."n'"#;

/// Three servers with the unit `app`, and with watchdogs that have passed their test.
fn fenced_cluster() -> Result<Machines> {
    let machines = cluster(3)?;
    let keep_device = "echo f /dev/watchdog >/etc/tmpfiles.d/fake.conf";
    machines.run_on(&machines.all(), &format!("{FAKE_WATCHDOG}\n{keep_device}\n{INSTALL_APP}"))?;
    machines.run(1, "cman --yes fence watchdog")?;
    Ok(machines)
}

/// Runs a command that must fail, and print these words.
fn expect_refusal(
    machines: &Machines,
    machine: usize,
    command: &str,
    words: &[&str],
) -> Result<()> {
    expect_words(&machines.run(machine, &format!("! {command} 2>&1"))?, words)
}

/// Waits until the status on n3 has these words.
fn wait_for_status(machines: &Machines, words: &str) -> Result<()> {
    machines.repeat(3, &format!("cman status --json | grep -F '{words}'"), TIMEOUT)
}
