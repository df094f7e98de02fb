//! Checks that a service cannot get an IP address that is already in use.
//!
//! There are two defences. The members refuse a configuration that gives a service the address of a
//! node. And `cman service add` asks the network whether another machine answers for the address.
//!
//! In the test network, node N has the address 10.77.0.N and the hardware address
//! 02:77:00:00:00:0N.

use crate::{
    lock_safety::{answer, configure_service, edit},
    run::formed,
};
use anyhow::Result;
use cman_e2e::attempt::expect_words;

#[test]
fn the_members_refuse_the_address_of_a_node() -> Result<()> {
    let cluster = formed(3)?;
    let lab = cluster.lab();
    let add = |address| configure_service(&cluster, &format!("address='{address}'"));

    // A node's main address and an additional one are refused, and a free one is accepted.
    expect_words(&add("10.77.0.2")?, &["10.77.0.2 is the address of n2"])?;
    lab.ip(3, &["address", "add", "10.99.0.3/24", "dev", "eth0"])?;
    expect_words(&add("10.99.0.3")?, &["10.99.0.3 is the address of n3"])?;
    expect_words(&add("10.77.0.9")?, &["is in force"])?;

    // The node that runs a service has its address, and that must not block later changes.
    lab.ip(2, &["address", "add", "10.77.0.9/32", "dev", "eth0"])?;
    expect_words(&edit(&cluster, "name='app'", "name='app' nodes='n2'")?, &["is in force"])?;

    // A new node cannot have the address of a service either.
    lab.write_hosts(2, &format!("{}\n10.77.0.9 late\n", lab.hosts()))?;
    let node = "<clusternode name='late' nodeid='4'/></clusternodes>";
    expect_words(&edit(&cluster, "</clusternodes>", node)?, &["10.77.0.9 is the address of late"])
}

#[test]
fn the_command_asks_the_network() -> Result<()> {
    // Without its daemon, the third machine is like any other host in the network.
    let mut cluster = formed(3)?;
    cluster.node_mut(3)?.kill()?;
    let lab = cluster.lab();
    lab.ip(1, &["address", "add", "10.99.0.1/24", "dev", "eth0"])?;
    lab.ip(1, &["address", "add", "10.99.0.51/24", "dev", "eth0"])?;
    lab.ip(3, &["address", "add", "10.99.0.50/24", "dev", "eth0"])?;
    lab.ip(3, &["address", "add", "fd77::50/64", "dev", "eth0", "nodad"])?;

    let in_use = "is in use: the machine 02:77:00:00:00:03 answers";
    for (address, complaint) in [
        ("10.99.0.0", "is the network address"),
        ("10.99.0.255", "is the broadcast address"),
        ("fd77::", "is the network address"),
        ("10.99.0.50", in_use),
        ("fd77::50", in_use),
        ("10.99.0.50", "still manages this address"),
        // No machine answers its own probe, so it is the daemon that refuses this address.
        ("10.99.0.51", "is the address of n1"),
        ("10.99.0.51", "take it out of that program first"),
    ] {
        expect_words(
            &answer(&cluster, 1, &format!("service add a --address {address}"))?,
            &[complaint],
        )?;
    }
    Ok(())
}
