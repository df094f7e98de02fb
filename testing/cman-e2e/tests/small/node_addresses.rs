//! Tests the IP addresses of the nodes in the configuration (CF-17).
//!
//! A boot must not depend on a name server. So `cman init`, and the commands that add nodes,
//! resolve each name once and write the address into the configuration. A machine must still be
//! able to get a new address later.

use crate::cman::{cman, done, fresh_machines, join_arguments};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{expect_words, printed},
    cluster::Cluster,
    lab::Lab,
    timeout::TIMEOUT,
};
use std::fs;

/// Creates machines, and runs `cman init` to make a cluster of the first `members` of them.
pub(crate) fn new_cluster(machines: usize, members: usize) -> Result<Cluster> {
    let cluster = fresh_machines(machines)?;
    let numbers: Vec<usize> = (1..=members).collect();
    let names: Vec<_> = numbers.iter().map(|&number| Lab::name(number)).collect();
    let invitations = done(&cluster, 1, &format!("init alpha {}", names.join(" ")))?;

    // `cman init` prints the command with which each of the other nodes joins.
    let lines = invitations.lines().filter_map(join_arguments);
    for (number, line) in (2..).zip(lines) {
        done(&cluster, number, &line)?;
    }
    cluster.wait_formed(&numbers, TIMEOUT)?;
    Ok(cluster)
}

fn written_address(cluster: &Cluster, name: &str) -> Result<String> {
    let query = format!("config get //clusternode[@name='{name}']/@address");
    Ok(done(cluster, 1, &query)?.trim().to_owned())
}

/// Runs `cman config edit` on a node, with a `sed` substitution in place of the editor.
fn edit(cluster: &Cluster, number: usize, substitution: &str) -> Result<()> {
    let mut command = cman(cluster, number, "config edit")?;
    let output = command.env("VISUAL", format!("sed -i '{substitution}'")).output()?;
    ensure!(output.status.success(), "{}", printed(&output));
    Ok(())
}

#[test]
fn nodes_that_come_later_get_their_addresses_too() -> Result<()> {
    // Six machines, of which three are members. Each command that adds a node writes its address.
    let cluster = new_cluster(6, 3)?;
    done(&cluster, 1, "invite n4 --valid-for 1s")?;
    ensure!(written_address(&cluster, "n4")? == Lab::address(4));
    done(&cluster, 1, "node replace n4 n5 --yes --valid-for 1s")?;
    ensure!(written_address(&cluster, "n5")? == Lab::address(5));
    done(&cluster, 1, "node add n6")?;
    ensure!(written_address(&cluster, "n6")? == Lab::address(6));

    // The name `late` resolves only after the node has been added, so the invitation writes its
    // address.
    done(&cluster, 1, "node remove n6 --yes")?;
    edit(&cluster, 1, r#"s|</clusternodes>|<clusternode name="late" nodeid="9"/>&|"#)?;
    cluster.lab().write_hosts(1, &format!("{}10.77.0.9 late\n", cluster.lab().hosts()))?;
    done(&cluster, 1, "invite late --valid-for 1s")?;
    ensure!(written_address(&cluster, "late")? == "10.77.0.9");
    Ok(())
}

const NEW_ADDRESS: &str = "10.77.0.33";

/// A cluster of three, in which n3 is stopped and its machine has [`NEW_ADDRESS`].
fn cluster_with_moved_machine() -> Result<Cluster> {
    let cluster = new_cluster(3, 3)?;
    done(&cluster, 3, "stop")?;
    cluster.lab().ip(3, &["address", "flush", "to", &Lab::address(3)])?;
    cluster.lab().ip(3, &["address", "add", &format!("{NEW_ADDRESS}/16"), "dev", "eth0"])?;
    Ok(cluster)
}

#[test]
fn a_new_address_is_written_on_the_stopped_node_itself() -> Result<()> {
    let cluster = cluster_with_moved_machine()?;
    edit(&cluster, 3, &format!("s/{}/{NEW_ADDRESS}/", Lab::address(3)))?;

    done(&cluster, 3, "start --quorum --timeout 60")?;
    cluster.wait_until("the others have taken over the file", TIMEOUT, |cluster| {
        Ok(written_address(cluster, "n3")? == NEW_ADDRESS)
    })?;
    Ok(())
}

#[test]
fn a_node_follows_its_name_to_a_new_address_and_asks_for_a_correction() -> Result<()> {
    let cluster = cluster_with_moved_machine()?;
    let old = Lab::address(3);
    // Only `/etc/hosts` of n3 has the new address. The configuration still has the old one.
    cluster.lab().write_hosts(3, &cluster.lab().hosts().replace(&old, NEW_ADDRESS))?;

    done(&cluster, 3, "start --quorum --timeout 60")?;
    expect_words(&done(&cluster, 3, "status --json")?, &["address-outdated", "cman config edit"])?;

    edit(&cluster, 1, &format!("s/{old}/{NEW_ADDRESS}/"))?;
    cluster.wait_until("the alarm has ended without a restart", TIMEOUT, |cluster| {
        let status = done(cluster, 3, "status --json")?;
        Ok(!status.contains("address-outdated") && !status.contains("config-needs-restart"))
    })?;
    Ok(())
}

#[test]
fn all_nodes_follow_their_names_to_new_addresses() -> Result<()> {
    let cluster = new_cluster(2, 2)?;
    edit(&cluster, 1, r#"s|<clusternodes|<cman transport="udpu"/>&|"#)?;
    let hosts = "10.77.0.31 n1\n10.77.0.32 n2\n";
    for number in [1, 2] {
        done(&cluster, number, "stop --force --yes")?;
    }

    for number in [1, 2] {
        let lab = cluster.lab();
        lab.ip(number, &["address", "flush", "to", &Lab::address(number)])?;
        lab.ip(number, &["address", "add", &format!("10.77.0.3{number}/16"), "dev", "eth0"])?;
        lab.write_hosts(number, hosts)?;
        done(&cluster, number, "start")?;
    }

    done(&cluster, 1, "wait --quorum --timeout 60").map(drop)
}

#[test]
fn an_invitation_survives_a_join_with_a_wrong_address() -> Result<()> {
    let cluster = new_cluster(3, 2)?;
    let invitation = done(&cluster, 1, "invite n3")?;
    let join = invitation.lines().find_map(join_arguments).context("no invitation")?;
    let right = Lab::address(3);
    edit(&cluster, 1, &format!("s/{right}/{NEW_ADDRESS}/"))?;

    let refusal = printed(&cman(&cluster, 3, &join)?.output()?);
    expect_words(&refusal, &[NEW_ADDRESS, "can still be used"])?;

    edit(&cluster, 1, &format!("s/{NEW_ADDRESS}/{right}/"))?;
    done(&cluster, 3, &join).map(drop)
}

#[test]
fn a_backup_is_restored_on_machines_with_the_old_names_and_new_addresses() -> Result<()> {
    // Machines 1 and 2 form the cluster, and machines 3 and 4 later take their names.
    let cluster = new_cluster(4, 2)?;
    let backup = cluster.lab().directory().join("backup").display().to_string();
    done(&cluster, 1, &format!("backup {backup}"))?;
    for old in [1, 2] {
        done(&cluster, old, "stop")?;
    }

    let hosts = format!("{} n1\n{} n2\n", Lab::address(3), Lab::address(4));
    for new in [3, 4] {
        cluster.lab().write_hosts(new, &hosts)?;
        done(&cluster, new, &format!("restore {backup} --yes"))?;
    }
    done(&cluster, 3, "wait --quorum --timeout 60")?;
    expect_words(&done(&cluster, 3, "config show")?, &[&Lab::address(3), &Lab::address(4)])
}

/// If no name resolves to its configured address, the daemon concludes that the cluster has a
/// separate network. A node that lacks its address there must not fall back to the address of its
/// name.
#[test]
fn a_node_waits_for_its_address_if_the_cluster_has_a_network_of_its_own() -> Result<()> {
    let mut cluster = fresh_machines(2)?;
    let node = cluster.node_mut(1)?;
    node.configure_text(
        r#"<cluster name="alpha" config_version="1"><cman encryption="off"/><clusternodes>
        <clusternode name="n1" nodeid="1" address="10.99.0.1"/>
        <clusternode name="n2" nodeid="2" address="10.99.0.2"/></clusternodes></cluster>"#,
    )?;

    let log = cluster.lab().directory().join("start.log");
    let mut start = cman(&cluster, 1, "start")?.stderr(fs::File::create(&log)?).spawn()?;
    let waited = cluster.wait_until("the daemon waits for its address", TIMEOUT, |_| {
        Ok(fs::read_to_string(&log)?.contains("gives n1 the address 10.99.0.1"))
    });
    start.kill()?;
    start.wait()?;
    waited.with_context(|| fs::read_to_string(&log).unwrap_or_default()).map(drop)
}
