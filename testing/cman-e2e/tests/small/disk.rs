//! Tests that the cluster continues when a node's state directory is full, read-only, lost or
//! rolled back.
//!
//! The directory stores two counters that must never go back: the *epoch*, which numbers the
//! *views* (the agreed member lists), and the *incarnation*, which tells the runs of a daemon
//! apart.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words, binaries, cluster::Cluster, command::run, conf::Conf, node::Node,
};
use rustix::fs::{FlockOperation, flock};
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// How long the cluster may take to form, or to report a problem.
const WAIT_MAX: Duration = Duration::from_secs(40);

/// How long a daemon may take to end.
const EXIT_TIME_MAX: Duration = Duration::from_secs(10);

fn three_nodes() -> Result<Cluster> {
    binaries::cluster(&Conf::new(3).token(500))
}

/// Waits until all three nodes are members, and returns their epoch.
fn wait_for_epoch(cluster: &mut Cluster) -> Result<u64> {
    cluster.wait_formed(&[1, 2, 3], WAIT_MAX)?;
    epoch(cluster)
}

/// The highest epoch that any of the three is in.
fn epoch(cluster: &Cluster) -> Result<u64> {
    let mut highest = 0;
    for status in cluster.statuses(&[1, 2, 3]) {
        highest = highest.max(status?.view.context("no view")?.epoch);
    }
    Ok(highest)
}

/// One node leaves and returns. Each of the two is a new view, with a higher epoch.
fn leave_and_return(cluster: &mut Cluster, number: usize) -> Result<()> {
    cluster.node(number)?.tool_prints(&["leave"])?;
    cluster.node_mut(number)?.wait_exit(EXIT_TIME_MAX)?;
    cluster.node_mut(number)?.start()?;
    cluster.wait_formed(&[1, 2, 3], WAIT_MAX)?;
    Ok(())
}

/// A small tmpfs that is mounted over a directory, and unmounted when this is dropped.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn at(directory: &Path) -> Result<Self> {
        let path = directory.to_str().context("not UTF-8")?;
        run("mount", &["-t", "tmpfs", "-o", "size=64k,mode=0700", "tmpfs", path])?;
        Ok(Self(directory.to_owned()))
    }

    /// Leaves no room for another byte.
    pub(crate) fn fill(&self) -> Result<()> {
        let mut file = fs::File::create(self.0.join("ballast"))?;
        while file.write_all(&[0; 512]).is_ok() {}
        Ok(())
    }

    /// Frees the space that `fill` took.
    fn empty(&self) -> Result<()> {
        Ok(fs::remove_file(self.0.join("ballast"))?)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if let Some(path) = self.0.to_str() {
            // Lazily: a daemon may still be using it.
            if let Err(why) = run("umount", &["--lazy", path]) {
                eprintln!("cannot unmount {path}: {why:#}");
            }
        }
    }
}

/// Returns the alarms of all three nodes as one text.
fn alarms(cluster: &Cluster) -> Result<String> {
    let statuses = cluster.statuses(&[1, 2, 3]).into_iter();
    statuses.map(|status| Ok(status?.raw["alarms"].to_string())).collect()
}

/// The daemons tell each other their problems, so one node's metrics show those of all (AN-02).
#[test]
fn the_full_disk_of_a_member_is_visible_on_the_others() -> Result<()> {
    let mut cluster = three_nodes()?;
    let disk = SmallDisk::at(&cluster.node(2)?.state_dir())?;
    cluster.start_all()?;
    wait_for_epoch(&mut cluster)?;
    let is_shown = |cluster: &Cluster| -> Result<bool> {
        let labels = r#"code="state-not-stored",severity="warning",node="n2""#;
        Ok(cluster.node(1)?.tool_prints(&["metrics"])?.contains(labels))
    };

    disk.fill()?;
    cluster.wait_until("the problem", WAIT_MAX, is_shown)?;
    disk.empty()?;
    cluster.wait_until("its end", WAIT_MAX, |cluster| Ok(!is_shown(cluster)?))?;
    drop(cluster);
    Ok(())
}

#[test]
fn a_full_disk_is_a_warning() -> Result<()> {
    let mut cluster = three_nodes()?;
    let disks: Vec<_> =
        cluster.nodes().map(|node| SmallDisk::at(&node.state_dir())).collect::<Result<_>>()?;
    cluster.start_all()?;
    let before = wait_for_epoch(&mut cluster)?;

    for disk in &disks {
        disk.fill()?;
    }
    // The daemon stores its epoch only once per block of epochs, so use up more than a block.
    for _ in 0..12 {
        leave_and_return(&mut cluster, 3)?;
    }
    let after = epoch(&cluster)?;
    ensure!(after >= before + 16, "only {} views in between", after - before);
    let logs: String = cluster.nodes().map(Node::log).collect();
    expect_words(&logs, &["warn", "state"])?;
    let reported = alarms(&cluster)?;
    expect_words(&reported, &["cannot write", "state", "no space"])?;

    // The alarms end when there is room again.
    for disk in &disks {
        disk.empty()?;
    }
    leave_and_return(&mut cluster, 2)?;
    cluster.wait_until("the alarms to end", Duration::from_secs(20), |cluster| {
        Ok(!alarms(cluster)?.contains("cannot write"))
    })?;
    drop(cluster);
    Ok(())
}

/// Node 3 gives up its vote and returns, but node 2 cannot store its return. After a restart,
/// node 2 would expect only two votes, so the cluster raises an alarm and refuses further changes
/// (R-147).
#[test]
fn a_change_of_votes_that_too_few_have_stored_is_an_alarm() -> Result<()> {
    const ALARM: &str = "too few nodes have stored the last change of votes";
    // The refusal below comes after eight times the timeout for a silent member. With 1400 ms, that
    // is longer than `cman_tool` waits for an ordinary reply, so the test also shows that the tool
    // waits longer for this one.
    let mut cluster = binaries::cluster(&Conf::new(3).token(1400))?;
    let disk = SmallDisk::at(&cluster.node(2)?.state_dir())?;
    cluster.start_all()?;
    wait_for_epoch(&mut cluster)?;

    cluster.node(3)?.tool_prints(&["leave", "remove"])?;
    cluster.node_mut(3)?.wait_exit(EXIT_TIME_MAX)?;
    cluster.wait_formed(&[1, 2], WAIT_MAX)?;
    // The daemon deletes this file when it cannot update it (FR-18), which must not make room.
    let state = cluster.node(2)?.state_dir();
    fs::hard_link(state.join("fencing"), state.join("second-name"))?;
    disk.fill()?;
    cluster.node_mut(3)?.start()?;
    wait_for_epoch(&mut cluster)?;

    cluster.wait_until("the alarm", WAIT_MAX, |cluster| Ok(alarms(cluster)?.contains(ALARM)))?;
    let refusal = cluster.node(1)?.tool_prints(&["votes", "-v", "2"]).err();
    let refusal = format!("{:#}", refusal.context("the votes were changed again")?);
    expect_words(&refusal, &["has not stored the last change"])?;

    disk.empty()?;
    cluster.wait_until("its end", WAIT_MAX, |cluster| Ok(!alarms(cluster)?.contains(ALARM)))?;
    cluster.node_mut(2)?.kill()?;
    cluster.wait_formed(&[1, 3], WAIT_MAX)?;
    drop(cluster);
    Ok(())
}

#[test]
fn a_state_directory_is_not_written_before_it_could_be_locked() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(1).token(500))?;
    let state = cluster.node(1)?.state_dir();
    let disk = SmallDisk::at(&state)?;
    disk.fill()?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], WAIT_MAX)?;
    expect_words(&cluster.node(1)?.log(), &["state directory", "no space", "trying again"])?;
    // With no room for its lock file, the daemon raises an alarm and writes nothing. Only the file
    // `ballast`, which fills the disk, is there.
    let alarms = |cluster: &Cluster| -> Result<String> {
        Ok(cluster.node(1)?.status()?.raw["alarms"].to_string())
    };
    expect_words(&alarms(&cluster)?, &["cannot use the state directory", "no space"])?;
    let names = |path: PathBuf| path.file_name().map(std::ffi::OsStr::to_owned);
    let found: Vec<_> = read_all(&state)?.into_iter().filter_map(|(path, _)| names(path)).collect();
    ensure!(found == ["ballast"], "there is {found:?}");

    // When there is room again, the daemon locks the directory and stores its state.
    disk.empty()?;
    cluster.wait_until("the alarm to end", Duration::from_secs(20), |cluster| {
        Ok(!alarms(cluster)?.contains("state directory"))
    })?;
    ensure!(state.join("state").exists(), "no state is kept");
    let lock = fs::File::open(state.join("state.lock"))?;
    let second = flock(&lock, FlockOperation::NonBlockingLockExclusive);
    ensure!(second.is_err(), "the state directory is not locked");
    cluster.node_mut(1)?.stop(EXIT_TIME_MAX)?;
    ensure!(state.join("state").exists(), "the state is gone");
    drop(cluster);
    Ok(())
}

#[test]
fn a_directory_that_cannot_be_written_or_read_is_a_warning() -> Result<()> {
    let mut cluster = three_nodes()?;
    let state = cluster.node(2)?.state_dir();
    let path = state.to_str().context("not UTF-8")?;
    // Root can write in spite of the mode. A read-only mount stops even root.
    let disk = SmallDisk::at(&state)?;
    fs::File::create(state.join("state.lock"))?;
    run("mount", &["-o", "remount,ro", "--options-source", "disable", path])?;
    let node = cluster.node_mut(2)?;
    node.start()?;
    let ended = node.wait_exit(Duration::from_secs(3));
    // The daemon may refuse to start, or continue with a warning. It must not be silent.
    expect_words(&node.log(), &["state", "read-only"])?;
    if let Ok(status) = ended {
        ensure!(status.code() == Some(1), "it ended with {status}");
    }
    drop(disk);

    // A node whose state is unreadable starts like one that has lost it.
    let mut cluster = three_nodes()?;
    cluster.start_all()?;
    let before = wait_for_epoch(&mut cluster)?;
    cluster.node_mut(2)?.stop(EXIT_TIME_MAX)?;
    for file in fs::read_dir(cluster.node(2)?.state_dir())? {
        let file = file?.path();
        if file.is_file() && fs::metadata(&file)?.len() > 0 {
            fs::write(file, b"\xff\x00garbage")?;
        }
    }
    cluster.node_mut(2)?.start()?;
    ensure!(wait_for_epoch(&mut cluster)? > before, "epochs do not grow");
    expect_words(&cluster.node(2)?.log(), &["without its stored state"])
}

#[test]
fn lost_state_is_replaced_by_a_higher_epoch() -> Result<()> {
    let mut cluster = three_nodes()?;
    cluster.start_all()?;
    let mut before = wait_for_epoch(&mut cluster)?;

    // One node at a time loses its state, while the others remember the epoch.
    for number in 1..=3 {
        cluster.node_mut(number)?.stop(EXIT_TIME_MAX)?;
        clear(&cluster.node(number)?.state_dir())?;
        cluster.node_mut(number)?.start()?;
        let now = wait_for_epoch(&mut cluster)?;
        ensure!(now > before, "the epoch went from {before} to {now}");
        before = now;
    }

    // When all nodes lose their state, they derive the epoch from the seconds of the wall clock.
    // The views above may have come faster than one a second, so let the clock catch up first.
    while wall_seconds()? <= before {
        std::thread::sleep(Duration::from_millis(100));
    }
    for number in 1..=3 {
        cluster.node_mut(number)?.kill()?;
        clear(&cluster.node(number)?.state_dir())?;
    }
    cluster.start_all()?;
    let now = wait_for_epoch(&mut cluster)?;
    ensure!(now > before, "after all lost their state the epoch went from {before} to {now}");
    Ok(())
}

#[test]
fn state_rolled_back_does_not_roll_the_cluster_back() -> Result<()> {
    let mut cluster = three_nodes()?;
    cluster.start_all()?;
    wait_for_epoch(&mut cluster)?;
    let state = cluster.node(1)?.state_dir();
    let snapshot = read_all(&state)?;
    for _ in 0..3 {
        leave_and_return(&mut cluster, 3)?;
    }
    let before = epoch(&cluster)?;
    let current_incarnation = cluster.node(1)?.status()?.raw["incarnation"].as_u64();

    // Restore the old files of node 1, as from a backup.
    cluster.node_mut(1)?.kill()?;
    clear(&state)?;
    for (path, content) in snapshot {
        fs::write(path, content)?;
    }
    cluster.node_mut(1)?.start()?;

    let now = wait_for_epoch(&mut cluster)?;
    ensure!(now > before, "the epoch went from {before} to {now}");
    let new_incarnation = cluster.node(1)?.status()?.raw["incarnation"].as_u64();
    ensure!(
        new_incarnation > current_incarnation,
        "the incarnation went from {current_incarnation:?} to {new_incarnation:?}"
    );
    Ok(())
}

fn wall_seconds() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}

fn clear(directory: &Path) -> Result<()> {
    fs::remove_dir_all(directory)?;
    Ok(fs::create_dir(directory)?)
}

fn read_all(directory: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut files = Vec::new();
    for file in fs::read_dir(directory)? {
        let path = file?.path();
        files.push((path.clone(), fs::read(path)?));
    }
    Ok(files)
}
