//! What an operator does while nothing has failed.

use super::{guide, site::Site};
use crate::vm::{cluster::PAIR, load::seconds, scenarios::Outcome};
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
const LINES_TO_WRITE: [&str; 4] = [
    "`protocol C;`",
    "`fencing resource-and-stonith;`",
    "`fence-peer \"cman-services fence-peer\";`",
    "`after-sb-1pri disconnect;`",
];

pub(super) fn add_unsafe_resource(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.run(&PAIR, WRITE_UNSAFE_RESOURCE)?;
    let refusal = site.cluster.run_on(1, ADD_IS_REFUSED);
    site.cluster.run(&PAIR, "rm /etc/drbd.d/r1.res")?;
    let refusal = refusal?;
    refusal.lines().for_each(|line| println!("    {line}"));

    let unwrapped = refusal.split_whitespace().collect::<Vec<_>>().join(" ");
    for line in LINES_TO_WRITE {
        ensure!(unwrapped.contains(line), "the refusal does not mention {line}");
    }
    site.cluster.run(&PAIR, "! grep r1 /etc/cluster/cluster.conf")?;
    Ok(format!("the refusal names {} lines", LINES_TO_WRITE.len()))
}

pub(super) fn check_file_system(site: &mut Site<'_, '_>) -> Outcome {
    let (began, machines) = (Instant::now(), site.cluster.power.processes());
    let promotions = site.promotions(2)?;
    site.follow(guide::FILE_SYSTEM)?;
    let pause = site.pause_since(began)?;
    ensure!(site.cluster.power.processes() == machines, "a machine was fenced");
    site.recover()?;
    site.expect_primary(1)?;
    ensure!(site.promotions(2)? == promotions, "the database has moved");
    Ok(format!("the client paused for {}", seconds(pause)))
}

pub(super) fn move_repeatedly(site: &mut Site<'_, '_>) -> Outcome {
    let machines = site.cluster.power.processes();
    let mut pauses = Vec::new();
    for target in [2, 1].into_iter().cycle().take(MOVES) {
        let (began, promotions) = (Instant::now(), site.promotions(target)?);
        site.move_to(target)?;
        pauses.push(site.pause_since(began)?);
        ensure!(site.promotions(target)? == promotions + 1, "n{target} was not promoted once");
    }
    // QEMU ends when the watchdog resets its guest.
    ensure!(site.cluster.power.processes() == machines, "a machine was fenced");
    pauses.sort();
    let (median, longest) = (seconds(pauses[MOVES / 2]), seconds(pauses[MOVES - 1]));
    Ok(format!("{MOVES} moves paused the client for {median} (median), at most {longest}"))
}
