//! Tests how a daemon finds out which node of the configuration it is, and which address it uses.
//!
//! Without `--name`, it compares the nodes with the host name and the addresses of its machine. The
//! last test starts from the files of Red Hat's cluster suite, which contained the original cman.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    binaries,
    cluster::Cluster,
    conf::Conf,
    lab::Lab,
    timeout::TIMEOUT,
};
use std::{
    fs::{self, File},
    io::Read,
    process::{Command, Stdio},
    time::Duration,
};

/// Returns the command for a daemon without `--name`, on a machine whose host name is `host`.
fn on_host(cluster: &Cluster, number: usize, host: &str) -> Result<Command> {
    let node = cluster.node(number)?;
    let mut command = cluster.lab().command(number, "unshare");
    // Only the new namespace gets the host name.
    command.args(["--uts", "sh", "-c", "hostname \"$0\" && exec \"$@\"", host]);
    command.arg(&binaries::programs()?.cmand).arg("--foreground");
    command.arg("--config").arg(node.config()).arg("--keyfile").arg(node.keyfile());
    command.arg("--run-dir").arg(node.run_dir()).arg("--state-dir").arg(node.state_dir());
    for name in ["CMAN_NODENAME", "CMAN_CONFIG", "NOTIFY_SOCKET"] {
        command.env_remove(name);
    }
    Ok(command)
}

/// Starts one daemon for each host name, waits until they form a cluster, and kills them.
fn expect_cluster_forms(cluster: &Cluster, hosts: &[&str]) -> Result<()> {
    let mut daemons = Vec::new();
    for (number, host) in (1..).zip(hosts) {
        let log = File::create(cluster.node(number)?.log_file())?;
        let mut command = on_host(cluster, number, host)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        daemons.push(command.spawn().context("cannot start a daemon")?);
    }

    let numbers: Vec<usize> = (1..=hosts.len()).collect();
    let formed = cluster.wait_formed(&numbers, TIMEOUT);
    for mut daemon in daemons {
        daemon.kill()?;
        daemon.wait()?;
    }
    formed.with_context(|| format!("hosts {hosts:?}")).map(drop)
}

/// Configures two nodes with these names, and deletes any state from an earlier cluster.
fn configure(cluster: &mut Cluster, names: [&str; 2]) -> Result<()> {
    let text = Conf::new(2).token(500).to_xml();
    let text = text.replace("\"n1\"", &format!("\"{}\"", names[0]));
    let text = text.replace("\"n2\"", &format!("\"{}\"", names[1]));
    cluster.nodes().try_for_each(|node| {
        if node.state_dir().exists() {
            fs::remove_dir_all(node.state_dir())?;
        }
        node.configure_text(&text)
    })
}

#[test]
fn a_machine_finds_its_node_by_names_and_addresses() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(2).token(500))?;
    let one = Lab::address(1);
    let two = Lab::address(2);
    let names = [("n1.cluster", &one), ("n2.cluster", &two), ("a-hb", &one), ("b-hb", &two)];
    let hosts: String = names.iter().map(|(name, address)| format!("{address} {name}\n")).collect();
    for number in 1..=2 {
        cluster.lab().write_hosts(number, &format!("127.0.0.1 localhost\n{hosts}"))?;
    }

    // The node names differ from the host names only in the domain.
    configure(&mut cluster, ["n1.cluster", "n2.cluster"])?;
    expect_cluster_forms(&cluster, &["n1.example", "n2.example"])?;

    // The node names resolve to the addresses of the machines.
    configure(&mut cluster, ["a-hb", "b-hb"])?;
    expect_cluster_forms(&cluster, &["left", "right"])?;
    expect_words(&cluster.node(1)?.log(), &["this machine is node a-hb"])?;

    // The node names are the addresses themselves.
    configure(&mut cluster, [&one, &two])?;
    expect_cluster_forms(&cluster, &["left", "right"])?;

    // The daemon refuses to start if several nodes match its machine, or if none does.
    configure(&mut cluster, ["a-hb", "n1.cluster"])?;
    let several = ["several nodes", "a-hb, n1.cluster", "--name"];
    refused(&mut on_host(&cluster, 1, "left")?, EXIT_ERROR, &several)?;
    configure(&mut cluster, ["b-hb", "n2.cluster"])?;
    refused(&mut on_host(&cluster, 1, "left")?, EXIT_ERROR, &["no node left", "b-hb, n2.cluster"])
        .map(drop)
}

/// Returns the lines of `/etc/hosts` that give a node both an IPv4 and an IPv6 address.
fn dual_stack_hosts(number: usize) -> String {
    format!("{} n{number}\nfd77::{number} n{number}\n", Lab::address(number))
}

/// n1 has both an IPv4 and an IPv6 address, but n2 has only IPv4, so n1 must use IPv4 too.
#[test]
fn nodes_choose_a_family_that_all_can_use() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(2).token(500))?;
    for number in 1..=2 {
        let hosts = format!("127.0.0.1 localhost\n{}{} n2\n", dual_stack_hosts(1), Lab::address(2));
        cluster.lab().write_hosts(number, &hosts)?;
    }

    cluster.start_all()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    ensure!(cluster.node(1)?.log().contains(&format!("at {} on eth0", Lab::address(1))));
    Ok(())
}

#[test]
fn names_that_resolve_to_different_families_are_reported() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(2).token(500))?;
    let ipv4 = format!("{} n1\n{} n2\n", Lab::address(1), Lab::address(2));
    cluster.lab().write_hosts(1, &format!("127.0.0.1 localhost\n{ipv4}"))?;
    cluster.lab().write_hosts(2, "::1 localhost\nfd77::1 n1\nfd77::2 n2\n")?;
    cluster.start_all()?;

    for (number, words) in [
        (1, ["node n2 uses IPv6 (fd77::2)", "this node uses IPv4 (10.77.0.1)"]),
        (2, ["node n1 uses IPv4 (10.77.0.1)", "this node uses IPv6 (fd77::2)"]),
    ] {
        cluster.wait_until("the mismatch in the log", Duration::from_secs(10), |cluster| {
            let is_logged =
                |phrase: &&str| cluster.node(number).is_ok_and(|node| node.log().contains(phrase));
            Ok(words.iter().all(is_logged))
        })?;
        let alarms = cluster.node(number)?.tool_prints(&["status", "--json"])?;
        expect_words(&alarms, &words)?;
    }
    Ok(())
}

/// The file is in Latin-1, asks for broadcast, names several multicast addresses, and expects fewer
/// votes than its nodes have. The daemon must accept it all, with warnings in its log.
#[test]
fn a_file_of_the_cluster_suite_starts() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(500))?;
    let text = "<?xml version=\"1.0\" encoding=\"ISO-8859-1\"?>\n<!-- f\u{fc}r das B\u{fc}ro -->\n\
        <cluster name=\"lab\" config_version=\"1\" alias=\"B\u{fc}ro\">\n\
        <cman expected_votes=\"1\" broadcast=\"yes\" transport=\"udpb\">\n\
        <multicast addr=\"239.192.1.1\" port=\"5415\" ttl=\"2\"/>\n\
        <multicast addr=\"239.192.1.2\"/><altmulticast addr=\"239.192.1.3\"/></cman>\n\
        <totem token=\"500\" rrp_mode=\"passive\" consensus=\"4800\"/><clusternodes>\n\
        <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\n\
        <clusternode name=\"n3\" nodeid=\"3\"/></clusternodes></cluster>\n";
    // All its characters are in Latin-1, where each is one byte.
    let bytes: Vec<u8> = text.chars().map(u8::try_from).collect::<Result<_, _>>()?;
    cluster.nodes().try_for_each(|node| fs::write(node.config(), &bytes))?;

    // A key from `corosync-keygen` consists of 128 random bytes.
    let mut key = [0; 128];
    File::open("/dev/urandom")?.read_exact(&mut key)?;
    cluster.nodes().try_for_each(|node| fs::write(node.keyfile(), key))?;

    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let quorum = cluster.node(1)?.status()?.quorum;
    ensure!((quorum.expected_votes, quorum.needed) == (3, 2), "{quorum:?}");
    let log = cluster.node(1)?.log();
    expect_words(&log, &["CM0307", "CM0403", "ports 5415 and 5414", "by unicast only"])
}
