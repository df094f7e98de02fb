//! A witness on a shared disk: one file, for which each node has a loop device.

use super::{Failure, WITH_WAIT, survives_each_failure, without_events};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{expect_words, printed, refused},
    command::run,
    conf::Conf,
    loop_device::LoopDevice,
    witness::{BOUND, Kind, Site},
};
use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use std::{fs, os::unix::fs::FileExt, thread::sleep, time::Duration};

const SIZE_BYTES: usize = 1 << 20;

fn pair() -> Result<Site> {
    Site::new(&Conf::new(2), Kind::Disk)
}

fn add_is_refused(site: &Site, words: &[&str]) -> Result<()> {
    refused(&mut site.cman(1, &format!("witness add {}", site.arguments))?, 1, words)?;
    ensure!(!site.run(2, "config show")?.contains("<witness"), "the witness has stayed");
    Ok(())
}

/// Keeps the size, which the loop devices rely on.
fn overwrite(site: &Site, content: &[u8]) -> Result<()> {
    Ok(fs::File::options().write(true).open(site.disk_image())?.write_all_at(content, 0)?)
}

/// DW-04. `ROUNDS=20` repeats it, and prints the times.
#[test]
fn one_of_two_nodes_continues() -> Result<()> {
    let rounds = std::env::var("ROUNDS").map_or(Ok(1), |rounds| rounds.parse())?;
    for round in 0..rounds {
        // A new cluster has no delays for nodes that fail often.
        let mut site = Site::with_witness(&Conf::new(2), Kind::Disk)?;
        let mut failures = [Failure::Dies, Failure::CableIsCut];
        failures.rotate_left(round % 2);
        survives_each_failure(&mut site, &failures)?;
    }
    Ok(())
}

/// DW-08
#[test]
fn a_disk_with_data_or_a_user_is_refused_and_unchanged() -> Result<()> {
    let mut site = pair()?;
    let device = site.working_directory(1).join("disk");
    refused(&mut site.cman(1, "witness add disk:///dev/zero")?, 1, &["first MiB", "--yes"])?;
    refused(&mut site.cman(1, "witness add disk:///dev/zero -y")?, 1, &["a block device"])?;
    refused(&mut site.cman(1, "witness add /dev/disk/by-id/none -y")?, 1, &["disk attached"])?;
    let user = rustix::fs::open(&device, OFlags::RDONLY | OFlags::EXCL, Mode::empty())?;
    add_is_refused(&site, &["it is in use"])?;
    drop(user);
    ensure!(fs::read(site.disk_image())? == [0; SIZE_BYTES], "the disk was written");

    run("mkfs.ext2", &["-q", &site.disk_image().to_string_lossy()])?;
    let file_system = fs::read(site.disk_image())?;
    add_is_refused(&site, &["it has data at byte 0", "dd if=/dev/zero"])?;
    ensure!(fs::read(site.disk_image())? == file_system, "the file system was written");

    let small = site.disk_image().with_extension("small");
    site.give_disk(1, LoopDevice::create(&small, 512 << 10)?)?;
    add_is_refused(&site, &["at least 1 MiB"])?;
    ensure!(!site.run(1, "config show")?.contains("feature_level"), "nothing has changed");
    Ok(())
}

/// W-09, DW-08
#[test]
fn two_disks_and_a_cache_are_refused() -> Result<()> {
    let mut site = pair()?;
    let other = site.disk_image().with_extension("other");
    site.give_disk(2, LoopDevice::create(&other, SIZE_BYTES as u64)?)?;
    add_is_refused(&site, &["on n2", "do not share this store"])?;
    ensure!(fs::read(other)? == [0; SIZE_BYTES], "the other disk was written");

    // A loop device reads the device below it through the page cache.
    let cached = LoopDevice::attach(&site.disk_image(), &[])?;
    site.give_disk(2, LoopDevice::attach(&cached.path, &[])?)?;
    add_is_refused(&site, &["a cache"])?;

    site.give_disk(2, LoopDevice::attach(&site.disk_image(), &[])?)?;
    expect_words(&site.add()?, &["votes for all members", "reads per second"])?;
    expect_words(&site.run(2, "witness remove --yes")?, &["log is closed"])?;
    site.add().map(drop)
}

/// DW-09
#[test]
fn a_disk_that_fencing_takes_away_is_refused() -> Result<()> {
    let site = pair()?;
    let file = site.cluster.lab().directory().join("fenced.conf");
    let present = fs::read_to_string(site.cluster.node(1)?.config())?;
    let device = fs::canonicalize(site.working_directory(1).join("disk"))?;
    let named = format!("devices=\"{}\"", device.display());
    for (devices, words) in [("", "may take the disk"), (&named, "on the same LUN")] {
        let fence = r#"<fence><method name="m"><device name="d"/></method></fence>"#;
        let fenced = present.replace(r#"votes="1"/>"#, &format!(">{fence}</clusternode>"));
        let list = format!(r#"<fencedevice name="d" agent="fence_scsi" {devices}/>"#);
        let end = format!("<fencedevices>{list}</fencedevices></cluster>");
        fs::write(&file, fenced.replace("</cluster>", &end))?;
        site.run(1, &format!("config apply --yes {}", file.display()))?;
        add_is_refused(&site, &[words])?;
    }
    ensure!(fs::read(site.disk_image())? == [0; SIZE_BYTES], "the disk was written");
    Ok(())
}

#[test]
fn the_votes_of_a_former_quorum_disk_are_refused() -> Result<()> {
    let conf = Conf { cman: r#"expected_votes="3""#.to_owned(), ..Conf::new(2) };
    add_is_refused(&Site::new(&conf, Kind::Disk)?, &["expects 3 votes", "`expected_votes`"])
}

/// DW-02
#[test]
fn a_node_without_the_disk_loses_a_split_and_an_overwritten_disk_gives_no_vote() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Disk)?;
    fs::remove_file(site.working_directory(1).join("disk"))?;
    site.wait_for_alarm(2, "is the disk attached")?;
    site.survive(&[&[2]], |site| site.cluster.lab_mut().cut(1, 2))?;
    site.give_disk(1, LoopDevice::attach(&site.disk_image(), &[])?)?;
    site.recover()?;

    without_events(&mut site, |site| {
        overwrite(site, &[0; SIZE_BYTES])?;
        site.wait_for_alarm(1, "was overwritten")?;
        site.wait_for_alarm(2, "was overwritten")
    })?;
    overwrite(&site, &[7; SIZE_BYTES])?;
    site.cluster.lab_mut().cut(1, 2)?;
    sleep(WITH_WAIT);
    ensure!(!site.acts(1)? && !site.acts(2)?, "a node acts\n{}", site.logs());
    ensure!(fs::read(site.disk_image())? == [7; SIZE_BYTES], "foreign data were overwritten");
    Ok(())
}

/// DW-10
#[test]
fn a_copy_of_the_disk_gives_no_vote() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Disk)?;
    let copy = site.disk_image().with_extension("copy");
    fs::copy(site.disk_image(), &copy)?;
    site.give_disk(2, LoopDevice::attach(&copy, &[])?)?;
    // A new program probes at once, and not only after a minute.
    let probes = |site: &mut Site, node| {
        site.start_program(node, "true")?;
        sleep(Duration::from_secs(3));
        anyhow::Ok(())
    };
    [1, 2, 1].into_iter().try_for_each(|node| probes(&mut site, node))?;
    site.cluster.wait_until("both refuse the disk", BOUND * 2, |_| {
        let status = printed(&site.cman(1, "witness status")?.output()?);
        Ok(status.matches("has no vote").count() == 2 && status.contains("both could get its vote"))
    })?;
    site.cluster.lab_mut().cut(1, 2)?;
    sleep(WITH_WAIT);
    ensure!(!site.acts(1)? && !site.acts(2)?, "a node acts\n{}", site.logs());
    site.give_disk(2, LoopDevice::attach(&site.disk_image(), &[])?)?;
    site.recover()
}

/// The old disk hangs for as long as another program has its lock.
#[test]
fn a_disk_that_hangs_does_not_block_the_next_one() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Disk)?;
    let old = fs::File::open(site.working_directory(2).join("disk"))?;
    flock(&old, FlockOperation::LockExclusive)?;
    site.wait_for_alarm(1, "does not answer in time")?;
    site.run(1, "witness remove --yes")?;
    let new = site.disk_image().with_extension("new");
    site.give_disk(1, LoopDevice::create(&new, SIZE_BYTES as u64)?)?;
    site.give_disk(2, LoopDevice::attach(&new, &[])?)?;
    site.add().map(drop)
}
