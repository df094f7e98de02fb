//! Follows the manual's steps for corosync's unmodified quorum device: `corosync-qdevice` on two
//! nodes, and its server `corosync-qnetd` on a third machine, which is not a node.

use crate::{installed, wait_for_members};
use anyhow::{Context, Result};
use cman_e2e::{
    conf::Conf,
    page::{self, Place},
    timeout::TIMEOUT,
};

const PAGE: &str = "docs/manual/corosync-programs.md";

const SERVER: &str = "systemctl unmask corosync-qnetd && systemctl start corosync-qnetd";
/// Creates an SSH key, and prints its public part. The setup of the certificates logs in from n1 to
/// all machines.
const KEY: &str = "mkdir -p .ssh && echo 'StrictHostKeyChecking accept-new' >.ssh/config && \
    ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519 && cat .ssh/id_ed25519.pub";

#[test]
#[ignore = "takes minutes"]
fn the_steps_for_a_quorum_device_work_as_printed() -> Result<()> {
    let machines = installed(3)?;
    let conf = Conf { cluster: "alpha".to_owned(), ..Conf::new(2) };
    machines.configure(&conf)?;
    machines.run_on(&machines.all(), "echo 10.77.0.3 qnetd.example.org >>/etc/hosts")?;
    machines.run(3, SERVER)?;

    let key = machines.run(1, KEY)?;
    let admit = format!(
        "mkdir -p .ssh && echo '{}' >.ssh/authorized_keys && systemctl unmask ssh && \
         systemctl start ssh",
        key.trim()
    );
    machines.run_on(&machines.all(), &admit)?;
    machines.run_on(&[1, 2], "systemctl start cman")?;
    wait_for_members(&machines, 2)?;

    // The page shows an XML element for the configuration. It is added before the block that starts
    // the device.
    let text = include_str!("../../../../docs/manual/corosync-programs.md");
    let element = text.split("```").find_map(|block| block.strip_prefix("xml\n"));
    let element = element.context("the page shows no element")?.trim();
    let edit = format!(
        "echo 's|  <clusternodes>|{element}&|' >add && EDITOR='sed -i -f add' ccs_tool edit"
    );
    for section in page::read(PAGE)?.into_iter().filter(|section| section.title == "Quorum devices")
    {
        if section.script.contains("systemctl") {
            machines.run(1, &edit)?;
        }
        let script = format!("set -e\n{}", section.script);
        match section.place {
            Place::Every => machines.run_on(&[1, 2], &script).map(drop)?,
            Place::One(machine) => machines.run(machine, &script).map(drop)?,
        }
    }

    let connected = "corosync-qdevice-tool -s | grep -q 'State:.*Connected' && \
        cman_tool status | grep -q 'Quorum device votes: 1' && \
        cman node show | grep -q 'Quorum device votes: 1'";
    machines.wait("the device votes", TIMEOUT, || Ok(machines.run_on(&[1, 2], connected).is_ok()))
}
