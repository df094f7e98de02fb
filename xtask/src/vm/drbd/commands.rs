//! Scenarios for PostgreSQL on DRBD in which nothing fails: an operator adds an unsafe resource,
//! checks the file system, or moves the database.
//!
//! Each begins with the database on n1, and a client that writes rows.

use super::{guide, pair::DrbdPair};
use crate::vm::{cluster::PAIR, load::seconds, suite::Outcome};
use anyhow::ensure;
use std::time::Instant;

const MOVES: usize = 20;

/// A second resource, with asynchronous replication and without fencing.
const WRITE_UNSAFE_RESOURCE: &str = "cat >/etc/drbd.d/r1.res <<END
resource r1 {
    device /dev/drbd1;
    disk /dev/vdc;
    meta-disk internal;
    on n1 { address 10.77.0.1:7789; }
    on n2 { address 10.77.0.2:7789; }
    net { protocol A; after-sb-1pri discard-secondary; }
}
END";
const ADD_IS_REFUSED: &str =
    "! cman --yes service add files --nodes n1,n2 --drbd r1 --mount /dev/drbd1:/srv/files 2>&1";
/// The lines of DRBD's configuration that the refusal must recommend.
const LINES_TO_WRITE: [&str; 4] = [
    "`protocol C;`",
    "`fencing resource-and-stonith;`",
    "`fence-peer \"cman-services fence-peer\";`",
    "`after-sb-1pri disconnect;`",
];

pub(super) fn add_unsafe_resource(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.cluster.run(&PAIR, WRITE_UNSAFE_RESOURCE)?;
    let refusal = pair.cluster.run_on(1, ADD_IS_REFUSED);
    pair.cluster.run(&PAIR, "rm /etc/drbd.d/r1.res")?;

    let refusal = refusal?;
    for line in refusal.lines() {
        println!("    {line}");
    }

    let unwrapped = refusal.split_whitespace().collect::<Vec<_>>().join(" ");
    for line in LINES_TO_WRITE {
        ensure!(unwrapped.contains(line), "the refusal does not mention {line}");
    }
    pair.cluster.run(&PAIR, "! grep r1 /etc/cluster/cluster.conf")?;
    Ok(format!("the refusal names {} lines", LINES_TO_WRITE.len()))
}

pub(super) fn check_file_system(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let began = Instant::now();
    let processes = pair.cluster.power.processes();
    let promotions = pair.promotions(2)?;

    pair.follow(guide::FILE_SYSTEM)?;
    let pause = pair.pause_since(began)?;
    ensure!(pair.cluster.power.processes() == processes, "a machine was fenced");

    pair.recover()?;
    pair.expect_primary(1)?;
    ensure!(pair.promotions(2)? == promotions, "the database has moved");
    Ok(format!("the client paused for {}", seconds(pause)))
}

pub(super) fn move_repeatedly(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let processes = pair.cluster.power.processes();
    let mut pauses = Vec::new();
    for target in [2, 1].into_iter().cycle().take(MOVES) {
        let began = Instant::now();
        let promotions = pair.promotions(target)?;
        pair.move_to(target)?;
        pauses.push(pair.pause_since(began)?);
        ensure!(pair.promotions(target)? == promotions + 1, "n{target} was not promoted once");
    }
    // A reset by the watchdog would have ended the QEMU process of that machine.
    ensure!(pair.cluster.power.processes() == processes, "a machine was fenced");

    pauses.sort();
    let median = seconds(pauses[MOVES / 2]);
    let longest = seconds(pauses[MOVES - 1]);
    Ok(format!("{MOVES} moves paused the client for {median} (median), at most {longest}"))
}
