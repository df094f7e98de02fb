//! Tests that a secret is not shown to other users, and does not cross the network in clear text.

use super::expect_refusal;
use crate::{installed, wait_for_members};
use anyhow::{Result, ensure};
use cman_e2e::{lab::Lab, timeout::TIMEOUT};

const PASSWORD: &str = "correct-horse-battery";

/// Like the example in Debian's package, this file asks for no encryption.
fn corosync_conf() -> String {
    let node = |id| {
        format!("node {{\n name: n{id}\n nodeid: {id}\n ring0_addr: {}\n}}\n", Lab::address(id))
    };
    format!(
        "totem {{\n version: 2\n cluster_name: debian\n\
         crypto_cipher: none\n crypto_hash: none\n}}\n\
         quorum {{\n provider: corosync_votequorum\n}}\nnodelist {{\n{}{}}}\n",
        node(1),
        node(2)
    )
}

#[test]
fn a_password_stays_with_root_in_an_imported_cluster() -> Result<()> {
    let machines = installed(2)?;
    std::fs::write(machines.path(1, "root/corosync.conf")?, corosync_conf())?;
    machines.run(
        1,
        "cman config import corosync.conf
        cman key create
        chmod 644 /etc/cluster/cluster.conf; systemctl start cman",
    )?;

    // While the printed command runs, no process has the invitation among its arguments.
    let join = machines.run(1, "cman invite n2")?;
    let watch =
        "while :; do cat /proc/[0-9]*/cmdline 2>/dev/null || true; done >arguments & watcher=$!";
    std::fs::write(machines.path(2, "root/join")?, format!("{watch}\n{join}\nkill $watcher"))?;
    machines.run(2, "sh -e join; grep -qa join arguments; ! grep -qa 'cman-invit[e]' arguments")?;
    wait_for_members(&machines, 2)?;

    // The daemon of n2 receives the configuration with the password.
    let trace = "strace -f -qq -s 65536 -e trace=recvfrom,recvmsg,recvmmsg -yy -o /root/received";
    machines.run(2, &format!("systemd-run --unit tracer {trace} -p $(pidof cmand); sleep 1"))?;
    let agent = "printf '#!/bin/sh\\n' >/usr/sbin/fence_fake; chmod +x /usr/sbin/fence_fake";
    machines.run_on(&[1, 2], agent)?;
    let device = format!("<fencedevice name='bmc' agent='fence_fake' password='{PASSWORD}'/>");
    let edit = format!("sed \"s|<clusternodes>|<fencedevices>{device}</fencedevices>&|\"");
    machines.run(
        1,
        &format!("{edit} /etc/cluster/cluster.conf >new.conf; cman config apply new.conf"),
    )?;
    machines.repeat(2, &format!("grep {PASSWORD} /etc/cluster/cluster.conf"), TIMEOUT)?;
    let received = machines.run(2, "systemctl stop tracer; grep -a '<UDP' received")?;
    ensure!(!received.contains(PASSWORD), "the password was readable on the network");

    let search =
        format!("runuser -u nobody -- grep -rsl {PASSWORD} /etc/cluster /run/cman /var/lib/cman");
    let readable = machines.run_on(&[1, 2], &format!("{search} || true"))?.concat();
    ensure!(readable.is_empty(), "any user can read the password in {readable}");

    machines.run(1, r#"sed 's|<cman |&encryption="off" |' new.conf >open.conf"#)?;
    expect_refusal(&machines, 1, "cman --yes config apply open.conf", &["Encryption is off"])
}
