//! Tests that a node boots into its cluster without any name resolution, and that a daemon which
//! cannot start is reported.
//!
//! A name server may be down, and cloud-init rewrites `/etc/hosts` at each boot. So `cman init`
//! resolves the names once, and stores the addresses in the configuration (CF-17).
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::installed;
use anyhow::Result;
use cman_e2e::{
    attempt::expect_words,
    machines::{BASE, PACKAGE, database::Database, from_environment},
    page::FAKE_MAIL,
    timeout::TIMEOUT,
};

/// Makes each boot write the `/etc/hosts` of cloud-init, which knows only the machine's own name.
/// The name server is an address of the lab that no machine has.
const REWRITE_HOSTS_AT_BOOT: &str = r#"
printf 'f+ /etc/hosts - - - - 127.0.0.1 localhost\\n127.0.1.1 %s\\n\n' "$(uname -n)" \
    >/etc/tmpfiles.d/hosts.conf
echo nameserver 10.77.0.253 >/etc/resolv.conf"#;

#[test]
fn the_database_survives_boots_that_rewrite_the_hosts_file_and_find_no_name_server() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, 2)?;
    reboot_in_turn(&database).inspect_err(|_| println!("{}", database.journals()))
}

fn reboot_in_turn(database: &Database) -> Result<()> {
    let machines = &database.machines;
    database.start_cman(&from_environment(PACKAGE)?)?;
    database.begin_writing()?;
    machines.run_on(database.servers(), REWRITE_HOSTS_AT_BOOT)?;

    for &server in database.servers() {
        machines.shut_down(server)?;
        machines.boot(&[server])?;
        // The boot has really rewritten the file, and yet the service gets a standby again.
        machines.run(server, "grep \"127.0.1.1 $(uname -n)\" /etc/hosts")?;
        machines.repeat(server, "cman status | grep 'standby: n'", 2 * TIMEOUT)?;
        database.wait_for_row()?;
    }
    database.check_rows().map(drop)
}

#[test]
fn a_machine_joins_and_boots_although_its_name_means_a_loopback_address() -> Result<()> {
    let machines = installed(2)?;
    // The last line of the output is the command with which n2 joins.
    let join = machines.run(1, "cman init alpha n1 n2 | tail -n 1")?;
    machines.run(2, &format!("{REWRITE_HOSTS_AT_BOOT}\nsystemd-tmpfiles --create hosts.conf"))?;
    machines.run(2, &join)?;

    machines.shut_down(2)?;
    machines.boot(&[2])?;
    machines.run(2, "grep '127.0.1.1 n2' /etc/hosts")?;
    machines.repeat(2, "cman wait --quorum --timeout 1", TIMEOUT)
}

/// Returns a command that replaces an IP address in the configuration.
fn edit_address(old: &str, new: &str) -> String {
    format!("EDITOR='sed -i s/{old}/{new}/' cman --yes config edit")
}

/// Returns a command that replaces the IP address of the machine.
fn renumber(old: &str, new: &str) -> String {
    format!("ip address del {old}/24 dev eth0; ip address add {new}/24 dev eth0")
}

/// Follows the two procedures of `docs/manual/nodes.md` for changing the IP address of a node.
#[test]
fn a_node_gets_a_new_address_before_or_after_the_configuration_says_so() -> Result<()> {
    let machines = installed(3)?;
    let joins = machines.run(1, "cman init alpha n1 n2 n3 | grep 'cman join'")?;
    for (machine, join) in (2..).zip(joins.lines()) {
        machines.run(machine, join)?;
    }
    let is_healthy = "cman check | grep '^OK.*3 of 3'";
    machines.repeat(1, is_healthy, TIMEOUT)?;

    // The configuration changes first.
    machines.run(1, &edit_address("10.77.0.3", "10.77.0.13"))?;
    machines.run(3, &format!("cman stop\n{}\ncman start", renumber("10.77.0.3", "10.77.0.13")))?;
    machines.repeat(3, is_healthy, TIMEOUT)?;

    // The machine changes first. Its daemon cannot start until an invitation brings it the new
    // configuration.
    machines.run(3, &format!("cman stop\n{}", renumber("10.77.0.13", "10.77.0.23")))?;
    machines.run(3, "systemctl start --no-block cman")?;
    machines.repeat(3, "cman status 2>&1 | grep 'Cannot start'", TIMEOUT)?;
    machines.run(1, &edit_address("10.77.0.13", "10.77.0.23"))?;
    let join = machines.run(1, "cman invite n3 | grep 'cman join'")?;
    machines.run(3, &join)?;
    machines.repeat(3, is_healthy, TIMEOUT)
}

/// Normally one member sends the alerts of the cluster (AL-02). A node whose key is missing cannot
/// become a member, and has to send the alert by itself.
#[test]
fn a_daemon_that_cannot_start_after_a_boot_is_reported_with_its_reason() -> Result<()> {
    let machines = installed(1)?;
    machines.run(1, FAKE_MAIL)?;
    machines.run(1, "cman init alpha n1 && cman wait --quorum --timeout 60")?;
    machines.run(1, "cman alert set 'mail root' --delay 1s")?;
    machines.run(1, "cman stop && mv /etc/cluster/cman.key /root")?;
    // While the daemon is merely stopped, the advice is to start it.
    expect_words(&machines.run(1, "! cman status 2>&1")?, &["cman start"])?;

    machines.shut_down(1)?;
    machines.boot(&[1])?;
    machines.repeat(1, "cman status 2>&1 | grep 'Cannot start: .*cman.key'", TIMEOUT)?;
    machines.repeat(1, "cman check | grep '^UNKNOWN: .*cman.key'", TIMEOUT)?;
    machines.repeat(1, "grep 'alpha: NO DAEMON' /var/log/mails", TIMEOUT)?;
    machines.run(1, "grep cman.key /var/log/mails")?;

    // systemd keeps trying, so the daemon starts as soon as its key is back.
    machines.run(1, "mv /root/cman.key /etc/cluster")?;
    machines.repeat(1, "cman wait --quorum --timeout 1", TIMEOUT)
}
