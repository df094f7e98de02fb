//! Tests configuration files that an operator edits or copies by hand while some or all nodes are
//! down (CF-06, CF-07).
//!
//! Each daemon stores the configuration on which the cluster last *agreed*, and the operator's file
//! may differ from it at the next start. A file with a higher `config_version` is proposed to the
//! cluster, and any other is overwritten. If the newer file changes the port or the encryption, the
//! node tries both settings, so that it finds the others whichever they use.
//!
//! `Conf { plain: true, .. }` turns encryption off. A `WatchedCluster` follows the events of its
//! nodes, and `watch.remove` stops following a node whose daemon is about to end.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    cases::{Scale, WatchedCluster, links},
    cluster::{Cluster, now_ns},
    conf::Conf,
    lab::{Lab, Network},
    timeout::TIMEOUT,
};
use std::{fs, thread::sleep, time::Duration};

const ALL: [usize; 3] = [1, 2, 3];

/// Returns a configuration of three nodes, with these attributes in its `<cman>` element.
fn conf(version: u64, cman_attributes: &str) -> Conf {
    Conf { version, cman: cman_attributes.to_owned(), ..Scale::short().conf(3) }
}

/// Starts three nodes on machines that have two networks. The cluster uses only the first.
fn start_cluster(conf: &Conf) -> Result<WatchedCluster> {
    let mut lab = Lab::new(3)?;
    lab.add_networks(2)?;
    WatchedCluster::started(Cluster::in_lab(lab, &conf.to_xml(), &binaries::programs()?)?, &ALL)
}

/// Starts three nodes that use both networks, each as a redundant link.
fn start_cluster_with_two_links() -> Result<WatchedCluster> {
    let mut lab = Lab::new(3)?;
    lab.add_networks(2)?;
    let text = links::with_links(&conf(1, ""), 2);
    WatchedCluster::started(Cluster::in_lab(lab, &text, &binaries::programs()?)?, &ALL)
}

fn stop_all(watched: &mut WatchedCluster) -> Result<()> {
    for number in ALL {
        watched.watch.remove(number);
        watched.cluster.node_mut(number)?.stop(TIMEOUT)?;
    }
    Ok(())
}

/// Starts all nodes with a copy of this file, and waits until they have agreed on it.
fn start_all_with(watched: &mut WatchedCluster, file: &Conf) -> Result<()> {
    for number in ALL {
        watched.cluster.node(number)?.configure_text(&file.to_xml())?;
        watched.cluster.node_mut(number)?.start()?;
    }
    wait_for_version(watched, file.version)
}

fn with_addresses_in_second_network(text: &str) -> String {
    ALL.iter().fold(text.to_owned(), |text, &node| {
        let name = format!("name=\"n{node}\"");
        let address = Network::SECOND.address(node);
        text.replace(&name, &format!("{name} address=\"{address}\""))
    })
}

/// Waits until all nodes form one cluster that uses this version of the configuration.
fn wait_for_version(watched: &WatchedCluster, version: u64) -> Result<()> {
    watched.cluster.wait_formed(&ALL, TIMEOUT)?;
    watched.cluster.wait_until("one version everywhere", TIMEOUT, |cluster| {
        let mut statuses = cluster.statuses(&ALL).into_iter();
        Ok(statuses.all(|status| status.is_ok_and(|status| status.config_version == version)))
    })?;
    Ok(())
}

/// Stops one node after the other, gives it a new file and starts it, as a playbook would. The
/// nodes that have not been restarted yet must keep quorum.
fn roll_out_file(watched: &mut WatchedCluster, text: &str, version: u64) -> Result<()> {
    for number in ALL {
        let since = now_ns();
        watched.watch.remove(number);
        watched.cluster.node_mut(number)?.stop(TIMEOUT)?;
        watched.cluster.node(number)?.configure_text(text)?;
        watched.cluster.node_mut(number)?.start()?;
        watched.cluster.wait_formed(&ALL, TIMEOUT)?;

        let others: Vec<usize> = ALL.into_iter().filter(|other| *other > number).collect();
        let changes = watched.watch.most_changes(&others, since)?;
        ensure!(changes.quorum == 0, "{changes:?}\n{}", watched.watch.timeline());
    }
    wait_for_version(watched, version)
}

#[test]
fn a_copied_file_changes_the_port() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    roll_out_file(&mut watched, &conf(2, "port=\"6809\"").to_xml(), 2)
}

#[test]
fn a_copied_file_enables_encryption() -> Result<()> {
    let mut watched = start_cluster(&Conf { plain: true, ..conf(1, "") })?;
    roll_out_file(&mut watched, &conf(2, "").to_xml(), 2)
}

/// A former member rejoins with the agreed configuration, however badly its file is damaged.
#[test]
fn a_damaged_file_is_replaced() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    watched.watch.remove(3);

    for text in ["", "<cluster name="] {
        watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
        watched.cluster.node(3)?.configure_text(text)?;
        watched.cluster.node_mut(3)?.start()?;
        wait_for_version(&watched, 1)?;
        watched.cluster.wait_until("the file", TIMEOUT, |cluster| {
            // The daemon appends a line that identifies the cluster, so only the start is compared.
            let file = fs::read_to_string(cluster.node(3)?.config())?;
            Ok(file.starts_with(conf(1, "").to_xml().trim_end()))
        })?;
    }

    // An operator who removes the file does not want the node to join.
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    fs::remove_file(watched.cluster.node(3)?.config())?;
    watched.cluster.node_mut(3)?.start()?;
    ensure!(!watched.cluster.node_mut(3)?.wait_exit(TIMEOUT * 2)?.success(), "it succeeded");
    expect_words(
        &watched.cluster.node(3)?.log(),
        &["cannot read the configuration", "rejoin its cluster, copy"],
    )
}

/// A file that is not newer than the agreed configuration is ignored, even if it gives the node
/// another id, or does not list it at all.
#[test]
fn an_older_file_does_not_change_who_a_node_is() -> Result<()> {
    let mut watched = start_cluster(&conf(2, ""))?;
    watched.watch.remove(3);
    let renumbered = conf(2, "").to_xml().replace("nodeid=\"3\"", "nodeid=\"13\"");

    // This backup is from before node 3 was added.
    let backup = Conf { version: 1, ..Scale::short().conf(2) }.to_xml();

    for text in [renumbered, backup] {
        watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
        watched.cluster.node(3)?.configure_text(&text)?;
        watched.cluster.node_mut(3)?.start()?;
        wait_for_version(&watched, 2)?;
    }
    Ok(())
}

/// The operator chose another port because a firewall blocks the earlier one.
#[test]
fn all_nodes_find_each_other_although_the_earlier_port_is_closed() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    stop_all(&mut watched)?;
    for number in ALL {
        // These are the default ports.
        for port in [5404, 5405] {
            watched.cluster.lab_mut().close_port(number, port)?;
        }
    }
    start_all_with(&mut watched, &conf(2, "port=\"6809\""))
}

/// All keys are lost, so the operator turns encryption off.
#[test]
fn nodes_start_without_their_keys_if_the_new_file_needs_none() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    stop_all(&mut watched)?;
    for number in ALL {
        fs::remove_file(watched.cluster.node(number)?.keyfile())?;
    }
    start_all_with(&mut watched, &Conf { plain: true, ..conf(2, "") })
}

/// Node 3 misses the change to the configuration `after`, and returns with its old file.
fn expect_rejoin_with_old_file(after: &Conf) -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    change_config_without_node_3(&mut watched, after)?;
    watched.cluster.node_mut(3)?.start()?;
    wait_for_version(&watched, after.version)
}

#[test]
fn an_absent_node_is_found_on_the_earlier_port() -> Result<()> {
    expect_rejoin_with_old_file(&conf(2, "port=\"6809\""))
}

#[test]
fn an_absent_node_rejoins_although_it_still_encrypts() -> Result<()> {
    expect_rejoin_with_old_file(&Conf { plain: true, ..conf(2, "") })
}

/// The operator changes the addresses but not the version, so the agreed addresses still apply.
/// Node 3 no longer has its agreed address, so its daemon fails, and must say what to do.
#[test]
fn new_addresses_need_a_new_version() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    watched.cluster.lab().ip(3, &["address", "del", "10.77.0.3/24", "dev", "eth0"])?;
    watched
        .cluster
        .node(3)?
        .configure_text(&with_addresses_in_second_network(&conf(1, "").to_xml()))?;

    watched.cluster.node_mut(3)?.start()?;
    ensure!(!watched.cluster.node_mut(3)?.wait_exit(TIMEOUT * 2)?.success(), "it succeeded");
    expect_words(&watched.cluster.node(3)?.log(), &["raise its config_version above 1"])
}

/// Stops node 3. The other two then switch to the configuration `after`, and restart to apply it.
fn change_config_without_node_3(watched: &mut WatchedCluster, after: &Conf) -> Result<()> {
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    watched.cluster.node(1)?.configure_text(&after.to_xml())?;
    watched.cluster.node(1)?.tool_prints(&["version", "-r"])?;

    for number in [1, 2] {
        watched.watch.remove(number);
        watched.cluster.node_mut(number)?.stop(TIMEOUT)?;
        watched.cluster.node_mut(number)?.start()?;
        watched.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    }
    Ok(())
}

/// Node 3 misses the change from `before` to `after`. The operator copies the new file to it before
/// it returns.
fn expect_rejoin_with_new_file(before: &Conf, after: &Conf) -> Result<()> {
    let mut watched = start_cluster(before)?;
    change_config_without_node_3(&mut watched, after)?;
    watched.cluster.node(3)?.configure_text(&after.to_xml())?;
    watched.cluster.node_mut(3)?.start()?;
    wait_for_version(&watched, after.version)
}

#[test]
fn an_absent_node_finds_the_others_on_another_port() -> Result<()> {
    expect_rejoin_with_new_file(&conf(1, ""), &conf(2, "port=\"6809\""))
}

#[test]
fn an_absent_node_finds_the_others_after_they_began_to_encrypt() -> Result<()> {
    expect_rejoin_with_new_file(&Conf { plain: true, ..conf(1, "") }, &conf(2, ""))
}

#[test]
fn an_absent_node_finds_the_others_after_they_ended_encryption() -> Result<()> {
    expect_rejoin_with_new_file(&conf(1, ""), &Conf { plain: true, ..conf(2, "") })
}

struct KillOnDrop(std::process::Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// Starts a daemon of another cluster on the machine of a node, where it occupies the default port.
fn daemon_of_another_cluster(cluster: &Cluster, number: usize) -> Result<KillOnDrop> {
    let directory = cluster.lab().directory().join("other");
    fs::create_dir_all(&directory)?;
    let config = directory.join("cluster.conf");
    let text = conf(1, "").to_xml().replace("<cluster name=\"", "<cluster name=\"other-");
    fs::write(&config, text)?;

    let node = cluster.node(number)?;
    let mut command = cluster.lab().command(number, node.program("cmand"));
    command.args(["--foreground", "--name", &format!("n{number}"), "--config"]).arg(config);
    command.arg("--keyfile").arg(node.keyfile()).arg("--run-dir").arg(directory.join("run"));
    command.arg("--state-dir").arg(directory.join("state"));
    let daemon = KillOnDrop(command.spawn()?);
    let pid = directory.join("run/cmand.pid");
    cluster.wait_until("the other daemon", TIMEOUT, |_| Ok(pid.exists()))?;
    Ok(daemon)
}

/// Another program took the port, so the operator chose another one.
#[test]
fn a_node_starts_although_its_earlier_port_is_taken() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    stop_all(&mut watched)?;
    let _other = daemon_of_another_cluster(&watched.cluster, 3)?;
    start_all_with(&mut watched, &conf(2, "port=\"6809\""))
}

/// The first network is gone for good, so the operator moves all nodes to the second.
#[test]
fn all_nodes_move_while_they_are_down() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    stop_all(&mut watched)?;
    for number in ALL {
        watched.cluster.lab().ip(number, &["link", "set", "eth0", "down"])?;
        watched
            .cluster
            .node(number)?
            .configure_text(&with_addresses_in_second_network(&conf(2, "").to_xml()))?;
        watched.cluster.node_mut(number)?.start()?;
    }
    wait_for_version(&watched, 2)
}

/// The operator enters the new address on a running member, and copies that file to the moved node.
#[test]
fn one_node_moves_while_it_is_down() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    let lab = watched.cluster.lab();
    lab.ip(3, &["address", "del", &format!("{}/24", Lab::address(3)), "dev", "eth0"])?;
    lab.ip(3, &["address", "add", "10.77.0.33/24", "dev", "eth0"])?;

    let text = conf(2, "").to_xml().replace("name=\"n3\"", "name=\"n3\" address=\"10.77.0.33\"");
    watched.cluster.node(1)?.configure_text(&text)?;
    watched.cluster.node(1)?.tool_prints(&["version", "-r"])?;
    watched.cluster.node(3)?.configure_text(&text)?;
    watched.cluster.node_mut(3)?.start()?;
    wait_for_version(&watched, 2)
}

/// The only network dies, and the operator gives all nodes a second one.
#[test]
fn a_second_network_replaces_a_dead_one() -> Result<()> {
    let mut watched = start_cluster(&conf(1, ""))?;
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&[1], &[2], &[3]])?;
    for number in ALL {
        watched.watch.wait_inquorate(&[number], since, TIMEOUT)?;
    }

    let text = links::with_links(&conf(2, ""), 2);
    for number in ALL {
        watched.watch.remove(number);
        watched.cluster.node_mut(number)?.stop(TIMEOUT)?;
        watched.cluster.node(number)?.configure_text(&text)?;
        watched.cluster.node_mut(number)?.start()?;
    }
    wait_for_version(&watched, 2)
}

/// The first network card of a machine is dead when it boots.
#[test]
fn a_node_starts_without_its_first_link() -> Result<()> {
    let mut watched = start_cluster_with_two_links()?;
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    watched.cluster.lab().ip(3, &["link", "set", "eth0", "down"])?;
    watched.cluster.node_mut(3)?.start()?;
    watched.cluster.wait_formed(&ALL, TIMEOUT)?;

    watched.cluster.lab().ip(3, &["link", "set", "eth0", "up"])?;
    watched.cluster.wait_until("the first link", TIMEOUT, |cluster| {
        let links = printed(&cluster.node(3)?.tool(&["links"])?);
        Ok(links.lines().any(|line| line.starts_with("Link 0") && !line.contains("down")))
    })?;
    Ok(())
}

/// Node 3 gets a new address, but the `/etc/hosts` of the other nodes still has the old one.
#[test]
fn an_outdated_hosts_file_disturbs_no_link() -> Result<()> {
    let mut watched = start_cluster_with_two_links()?;
    watched.watch.remove(3);
    watched.cluster.node_mut(3)?.stop(TIMEOUT)?;
    let lab = watched.cluster.lab();
    lab.ip(3, &["address", "del", &format!("{}/24", Lab::address(3)), "dev", "eth0"])?;
    lab.ip(3, &["address", "add", "10.77.0.33/24", "dev", "eth0"])?;
    lab.write_hosts(3, &lab.hosts().replace(&format!("{} ", Lab::address(3)), "10.77.0.33 "))?;
    watched.cluster.node_mut(3)?.start()?;
    watched.cluster.wait_formed(&ALL, TIMEOUT)?;

    let both_work = |cluster: &Cluster| {
        let node = cluster.node(1)?;
        let links = printed(&node.tool(&["links"])?);
        let is_known = printed(&node.tool(&["nodes", "-a"])?).contains("10.77.0.33 10.78.0.3");
        Ok(is_known
            && !links.contains("down")
            && !links.contains("unreachable")
            && !links.contains("drops"))
    };
    watched.cluster.wait_until("both links", TIMEOUT, both_work)?;

    // A daemon checks its links once a second. After the next check, node 1 must not log that a
    // path or multicast has failed, or works again.
    sleep(Duration::from_secs(1));
    let before = watched.cluster.node(1)?.log().len();
    sleep(Duration::from_secs(12));
    let log = watched.cluster.node(1)?.log().split_off(before);
    for change in ["reachable on link", "does not work on link", "works again on link"] {
        ensure!(!log.contains(change), "{log}");
    }
    Ok(())
}

/// Eight commands add a fence device each, all at once. A command that loses the race must retry on
/// top of the winner's change, so that the version rises from 1 to 9.
#[test]
fn changes_at_the_same_time_are_all_made() -> Result<()> {
    let watched = start_cluster(&conf(1, ""))?;
    let mut commands = Vec::new();
    for device in 1..=8 {
        let node = watched.cluster.node(1 + device % 3)?;
        let mut command = watched.cluster.lab().command(node.number(), node.program("ccs_tool"));
        command.args(["addfence", &format!("device{device}"), "fence_null"]);
        command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
        commands.push(command);
    }

    let running = commands
        .into_iter()
        .map(|mut command| std::thread::spawn(move || bounded(&mut command, TIMEOUT * 2)));
    for command in running.collect::<Vec<_>>() {
        let output = command.join().map_err(|_| anyhow::anyhow!("it panicked"))??;
        ensure!(output.status.success(), "{}", printed(&output));
    }

    wait_for_version(&watched, 9)?;
    let text = fs::read_to_string(watched.cluster.node(1)?.config())?;
    ensure!((1..=8).all(|device| text.contains(&format!("device{device}\""))), "{text}");
    Ok(())
}
