//! Tests a witness on a shared disk. The disk is one file, for which each node has a loop device.
//!
//! A *witness* is the tie-breaker of a pair: a log whose last record names the nodes that have its
//! vote. It is safe only if both nodes really see the same disk. A node *acts* while it has quorum.
//! The rules DW-nn are in `docs/spec/disk-witness.md`.
//!
//! `fixture.survive(sides, fault)` causes the fault, and waits until one of the listed sides
//! continues alone without a loss of quorum. `recover` repairs the network and restarts the nodes.
//! `start_program(node, setup)` restarts `cman-witness` after the shell command `setup`, where
//! `true` does nothing.

use super::{Failure, WITH_WAIT, survives_each_failure, without_events};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, printed, refused},
    command::run,
    conf::Conf,
    loop_device::LoopDevice,
    witness::{BOUND, Kind, WitnessCluster},
};
use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use std::{fs, os::unix::fs::FileExt, thread::sleep, time::Duration};

const SIZE_BYTES: usize = 1 << 20;

/// Starts two nodes that have the disk, but no witness yet.
fn pair() -> Result<WitnessCluster> {
    WitnessCluster::new(&Conf::new(2), Kind::Disk)
}

fn add_is_refused(fixture: &WitnessCluster, words: &[&str]) -> Result<()> {
    refused(
        &mut fixture.cman(1, &format!("witness add {}", fixture.arguments))?,
        EXIT_ERROR,
        words,
    )?;
    ensure!(!fixture.run(2, "config show")?.contains("<witness"), "the witness has stayed");
    Ok(())
}

/// Overwrites the disk in place. Its size must stay the same, because of the loop devices.
fn overwrite(fixture: &WitnessCluster, content: &[u8]) -> Result<()> {
    Ok(fs::File::options().write(true).open(fixture.disk_image())?.write_all_at(content, 0)?)
}

/// A node dies, or the cable between the nodes is cut, and exactly one node keeps quorum (DW-04).
/// The environment variable `ROUNDS` repeats the test, to measure the failover times.
#[test]
fn one_of_two_nodes_continues() -> Result<()> {
    let rounds = std::env::var("ROUNDS").map_or(Ok(1), |rounds| rounds.parse())?;
    for round in 0..rounds {
        // Each round has a new cluster, because a node that fails often has to wait before it
        // rejoins.
        let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Disk)?;
        let mut failures = [Failure::Dies, Failure::CableIsCut];
        // The victims alternate within the list, so the other order lets the other node die.
        failures.rotate_left(round % 2);
        survives_each_failure(&mut fixture, &failures)?;
    }
    Ok(())
}

/// Adding a witness formats the disk, so a wrong device must be refused before any write (DW-08).
#[test]
fn a_disk_with_data_or_a_user_is_refused_and_unchanged() -> Result<()> {
    let mut fixture = pair()?;
    let device = fixture.working_directory(1).join("disk");
    refused(
        &mut fixture.cman(1, "witness add disk:///dev/zero")?,
        EXIT_ERROR,
        &["first MiB", "--yes"],
    )?;
    refused(
        &mut fixture.cman(1, "witness add disk:///dev/zero -y")?,
        EXIT_ERROR,
        &["a block device"],
    )?;
    refused(
        &mut fixture.cman(1, "witness add /dev/disk/by-id/none -y")?,
        EXIT_ERROR,
        &["disk attached"],
    )?;

    // Another program has the device open exclusively.
    let user = rustix::fs::open(&device, OFlags::RDONLY | OFlags::EXCL, Mode::empty())?;
    add_is_refused(&fixture, &["it is in use"])?;
    drop(user);
    ensure!(fs::read(fixture.disk_image())? == [0; SIZE_BYTES], "the disk was written");

    // The disk has a file system.
    run("mkfs.ext2", &["-q", &fixture.disk_image().to_string_lossy()])?;
    let file_system = fs::read(fixture.disk_image())?;
    add_is_refused(&fixture, &["it has data at byte 0", "dd if=/dev/zero"])?;
    ensure!(fs::read(fixture.disk_image())? == file_system, "the file system was written");

    // The disk is too small.
    let small = fixture.disk_image().with_extension("small");
    fixture.give_disk(1, LoopDevice::create(&small, 512 << 10)?)?;
    add_is_refused(&fixture, &["at least 1 MiB"])?;
    ensure!(!fixture.run(1, "config show")?.contains("<witness"), "nothing has changed");
    Ok(())
}

/// Adding a witness tests whether each node sees the writes of the other (W-09, DW-08).
#[test]
fn two_disks_and_a_cache_are_refused() -> Result<()> {
    let mut fixture = pair()?;
    // n2 has another disk than n1.
    let other = fixture.disk_image().with_extension("other");
    fixture.give_disk(2, LoopDevice::create(&other, SIZE_BYTES as u64)?)?;
    add_is_refused(&fixture, &["on n2", "do not share this store"])?;
    ensure!(fs::read(other)? == [0; SIZE_BYTES], "the other disk was written");

    // n2 gets a loop device on top of another one, which it reads through the page cache.
    let cached = LoopDevice::attach(&fixture.disk_image(), &[])?;
    fixture.give_disk(2, LoopDevice::attach(&cached.path, &[])?)?;
    add_is_refused(&fixture, &["a cache"])?;

    // With the right disk it works, also a second time after the witness was removed.
    fixture.give_disk(2, LoopDevice::attach(&fixture.disk_image(), &[])?)?;
    expect_words(&fixture.add()?, &["votes for all members", "reads per second"])?;
    expect_words(&fixture.run(2, "witness remove --yes")?, &["log is closed"])?;
    fixture.add().map(drop)
}

/// `fence_scsi` locks a node out of its disks, so the witness must not be on one of them (DW-09).
#[test]
fn a_disk_that_fencing_takes_away_is_refused() -> Result<()> {
    let fixture = pair()?;
    let file = fixture.cluster.lab().directory().join("fenced.conf");
    let present = fs::read_to_string(fixture.cluster.node(1)?.config())?;
    let device = fs::canonicalize(fixture.working_directory(1).join("disk"))?;
    let named = format!("devices=\"{}\"", device.display());

    // The agent has either no list of devices, or one that names the disk.
    for (devices, words) in [("", "may take the disk"), (&named, "on the same LUN")] {
        let fence = r#"<fence><method name="m"><device name="d"/></method></fence>"#;
        let fenced = present.replace(r#"votes="1"/>"#, &format!(">{fence}</clusternode>"));
        let list = format!(r#"<fencedevice name="d" agent="fence_scsi" {devices}/>"#);
        let end = format!("<fencedevices>{list}</fencedevices></cluster>");
        fs::write(&file, fenced.replace("</cluster>", &end))?;
        fixture.run(1, &format!("config apply --yes {}", file.display()))?;
        add_is_refused(&fixture, &[words])?;
    }
    ensure!(fs::read(fixture.disk_image())? == [0; SIZE_BYTES], "the disk was written");
    Ok(())
}

/// The pair still expects a third vote, from a quorum disk that the witness is to replace.
#[test]
fn the_votes_of_a_former_quorum_disk_are_refused() -> Result<()> {
    let conf = Conf { cman: r#"expected_votes="3""#.to_owned(), ..Conf::new(2) };
    add_is_refused(
        &WitnessCluster::new(&conf, Kind::Disk)?,
        &["expects 3 votes", "`expected_votes`"],
    )
}

/// First n1 loses its access to the disk, and then something else overwrites the disk (DW-02).
#[test]
fn a_node_without_the_disk_loses_a_split_and_an_overwritten_disk_gives_no_vote() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Disk)?;
    fs::remove_file(fixture.working_directory(1).join("disk"))?;
    fixture.wait_for_alarm(2, "is the disk attached")?;
    fixture.survive(&[&[2]], |fixture| fixture.cluster.lab_mut().cut(1, 2))?;
    fixture.give_disk(1, LoopDevice::attach(&fixture.disk_image(), &[])?)?;
    fixture.recover()?;

    // An overwritten disk raises an alarm, but does not disturb a complete cluster.
    without_events(&mut fixture, |fixture| {
        overwrite(fixture, &[0; SIZE_BYTES])?;
        fixture.wait_for_alarm(1, "was overwritten")?;
        fixture.wait_for_alarm(2, "was overwritten")
    })?;

    // Neither node wins a split now, and neither writes over the foreign data.
    overwrite(&fixture, &[7; SIZE_BYTES])?;
    fixture.cluster.lab_mut().cut(1, 2)?;
    sleep(WITH_WAIT);
    ensure!(!fixture.acts(1)? && !fixture.acts(2)?, "a node acts\n{}", fixture.logs());
    ensure!(fs::read(fixture.disk_image())? == [7; SIZE_BYTES], "foreign data were overwritten");
    Ok(())
}

/// If one node is given a copy of the disk, both could win a split. Their regular *probes*, with
/// which they test that they share the disk, must detect that (DW-10).
#[test]
fn a_copy_of_the_disk_gives_no_vote() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Disk)?;
    let copy = fixture.disk_image().with_extension("copy");
    fs::copy(fixture.disk_image(), &copy)?;
    fixture.give_disk(2, LoopDevice::attach(&copy, &[])?)?;

    // A restarted `cman-witness` probes at once, instead of after a minute.
    for node in [1, 2, 1] {
        fixture.start_program(node, "true")?;
        sleep(Duration::from_secs(3));
    }
    fixture.cluster.wait_until("both refuse the disk", BOUND * 2, |_| {
        let status = printed(&fixture.cman(1, "witness status")?.output()?);
        Ok(status.matches("has no vote").count() == 2 && status.contains("both could get its vote"))
    })?;

    fixture.cluster.lab_mut().cut(1, 2)?;
    sleep(WITH_WAIT);
    ensure!(!fixture.acts(1)? && !fixture.acts(2)?, "a node acts\n{}", fixture.logs());

    fixture.give_disk(2, LoopDevice::attach(&fixture.disk_image(), &[])?)?;
    fixture.recover()
}

/// The test makes the old disk hang on n2, by holding the file lock that each request needs.
#[test]
fn a_disk_that_hangs_does_not_block_the_next_one() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Disk)?;
    let old = fs::File::open(fixture.working_directory(2).join("disk"))?;
    flock(&old, FlockOperation::LockExclusive)?;
    fixture.wait_for_alarm(1, "does not answer in time")?;

    fixture.run(1, "witness remove --yes")?;
    let new = fixture.disk_image().with_extension("new");
    fixture.give_disk(1, LoopDevice::create(&new, SIZE_BYTES as u64)?)?;
    fixture.give_disk(2, LoopDevice::attach(&new, &[])?)?;
    fixture.add().map(drop)
}
