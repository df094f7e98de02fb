//! Tests quorum devices that use corosync's `votequorum` interface.
//!
//! A quorum device is an additional voter. A program on each node reports whether the device votes
//! for that node in the current *ring*, which is corosync's word for a list of members.

use super::{BOUND, formed};
use anyhow::{Result, ensure};
use cman_e2e::{
    binaries,
    c_programs::{Program, Watched},
    conf::Conf,
};

/// Both devices vote while the nodes are together. After a split, only the one that was started
/// with `yes` does.
#[test]
fn a_device_decides_about_each_ring() -> Result<()> {
    let conf = Conf { cman: "quorum_dev_poll=\"2000\"".to_owned(), ..Conf::new(2) };
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2], BOUND)?;
    let program = Program::compile_corosync(&cluster, "tests/device", Watched::No)?;
    let mut devices = Vec::new();
    for (node, vote) in [(1, "yes"), (2, "no")] {
        let mut device = program.start(cluster.node(node)?, &[vote])?;
        device.wait_for("quorum 1")?;
        devices.push(device);
    }
    // Each node counts the votes of the two nodes, and one of its device.
    cluster.wait_until("with both devices", BOUND, |cluster| {
        let votes = |node| Ok::<_, anyhow::Error>(cluster.node(node)?.status()?.quorum.votes);
        Ok(votes(1)? == 3 && votes(2)? == 3)
    })?;

    cluster.lab_mut().partition(&[&[1], &[2]])?;
    // Each program first learns that its ring has one member, without a loss of quorum before that.
    // Only then does it print `quorum 1` on node 1, which keeps quorum, and `quorum 0` on node 2.
    for (device, quorum) in devices.iter_mut().zip(["quorum 1\n", "quorum 0\n"]) {
        let before = device.lines_up_to(|line| line.starts_with("members 1"))?;
        let after = device.lines_up_to(|line| line.starts_with("quorum"))?;
        ensure!(!before.contains(&"quorum 0\n".to_owned()) && after == [quorum], "{after:?}");
    }
    let is_quorate = |node| Ok::<_, anyhow::Error>(cluster.node(node)?.status()?.quorum.quorate);
    ensure!(is_quorate(1)? && !is_quorate(2)?, "the daemons do not agree with the devices");
    for device in devices {
        device.finish(BOUND)?;
    }
    Ok(())
}

/// `extra_info.c` registers a device with the name in its first argument, and attaches the second
/// as *extra information*. It prints the information of each node as `node N says ...`.
#[test]
fn all_nodes_see_the_devices_of_all() -> Result<()> {
    let cluster = formed(3)?;
    let program = Program::compile_corosync(&cluster, "tests/extra_info", Watched::No)?;

    let mut one = program.start(cluster.node(1)?, &["disk", "key 1"])?;
    one.wait_for("node 1 says key 1")?;
    let mut two = program.start(cluster.node(2)?, &["disk", "key 2"])?;
    two.wait_for("node 1 says key 1")?;
    for program in [&mut one, &mut two] {
        program.wait_for("node 2 says key 2")?;
    }

    // A device with another name is refused.
    let other = program.succeeds(cluster.node(3)?, &["tape", "key 3"], BOUND)?;
    ensure!(other == "another device\n", "a second device: {other}");

    // Given a node id, the program prints that node's device. The flags mean that the device is
    // registered and has extra information.
    let device = "disk, votes 2, flags 1088, says key";
    for asked in [1, 2] {
        two.type_in(&format!("{asked}\n"))?;
        two.wait_for(&format!("device of {asked}: {device} {asked}"))?;
    }
    two.type_in("3\n")?;
    // As with corosync, the answer about node 3, which has no device, names the device of the
    // asking node.
    two.wait_for("device of 3: disk, votes 2, flags 0, says \n")?;

    // When a program ends, its information is cleared.
    one.finish(BOUND)?;
    two.wait_for("node 1 says \n")?;
    two.finish(BOUND)?;
    Ok(())
}
