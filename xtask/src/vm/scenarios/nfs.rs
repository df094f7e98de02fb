//! Two virtual machines, or *guests*, run an NFS server as a service, set up by the commands of the
//! guide. The server moves several times, and then its machine dies.
//!
//! The third guest is the client. It keeps writing and holds a file lock, and must see no error,
//! lose no write and keep its lock.

use super::{Outcome, death};
use crate::vm::{
    cluster::{Cluster, partner_of},
    load::{Load, seconds},
};
use anyhow::{Result, bail, ensure};
use cman_e2e::page;
use std::time::{Duration, Instant};

/// The page whose commands make the server.
pub(in crate::vm) const PAGE: &str = "docs/manual/nfs.md";

const SERVERS: [usize; 2] = [1, 2];
const CLIENT: usize = 3;
const MOVES: usize = 5;
const DIRECTORY: &str = "/mnt/files";

/// Starts a writer, which ends at its first error. The writer holds its lock only briefly, so a
/// second unit holds another lock throughout.
const START_CLIENT: &str = "set -e
    systemd-run --unit writer --property StandardError=journal \
        --property StandardOutput=file:/dev/virtio-ports/org.cman.reports \
        shared_counter flock /mnt/files 1000000 n3
    systemd-run --unit locker sh -c 'exec 9>/mnt/files/locked; flock 9; sleep infinity'";
const STOP_CLIENT: &str = "systemctl is-active writer && systemctl stop writer locker";
/// Succeeds on a server that knows the client's permanent lock.
const HAS_LOCK: &str = r#"grep "POSIX.*:$(stat -c %i /srv/files/export/locked) " /proc/locks"#;

/// Prints a line for each part of the service that is active on a guest.
const PARTS: &str = "test -e /dev/mapper/files-data && echo volume
    mountpoint -q /srv/files && echo mount
    pgrep -x nfsd >/dev/null && echo server
    ip -o address | grep -qF 10.77.0.50/ && echo address; true";
const ALL_PARTS: &str = "volume\nmount\nserver\naddress\n";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    let sections = page::read(PAGE)?;
    let [_installation, setup @ .., mount, test] = &sections[..] else {
        bail!("{PAGE} has too few steps");
    };
    for section in setup {
        cluster.follow(section)?;
    }
    cluster.follow(mount)?;
    let load = Load::of_service(DIRECTORY);
    cluster.run_on(CLIENT, START_CLIENT)?;

    // The test of the guide makes the first two moves.
    let mut after_move = outage(cluster, &load, |cluster| cluster.follow(test))?;
    for _ in 2..MOVES {
        let next = partner_of(holder(cluster)?);
        let command = format!("cman service move files n{next}");
        let waited = outage(cluster, &load, |cluster| cluster.run_on(1, &command).map(drop))?;
        after_move = after_move.max(waited);
        ensure!(holder(cluster)? == next, "the server has not moved to n{next}");
    }

    let victim = holder(cluster)?;
    let successor = partner_of(victim);
    let after_death = outage(cluster, &load, |cluster| cluster.power.off(victim))?;
    cluster.run_on(successor, HAS_LOCK)?;

    // A new mount reads from the server, and not from the cache.
    cluster.run_on(CLIENT, &format!("{STOP_CLIENT} && umount {DIRECTORY}"))?;
    cluster.follow(mount)?;
    let count = load.check(cluster, &[CLIENT])?;
    cluster.run_on(CLIENT, &format!("umount {DIRECTORY}"))?;

    death::boot_and_verify(cluster, "after-nfs", &[victim])?;
    ensure!(holder(cluster)? == successor, "the boot of n{victim} has moved the server");
    cluster.run_on(1, "cman service remove files")?;
    let after_move = seconds(after_move);
    let after_death = seconds(after_death);
    Ok(format!(
        "the client waited up to {after_move} in {MOVES} moves, and {after_death} after a power \
         cut; {count} numbers are there"
    ))
}

/// The server that has all parts of the service. The other one must have none.
fn holder(cluster: &mut Cluster<'_>) -> Result<usize> {
    let parts = cluster.run(&SERVERS, PARTS)?;
    match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [ALL_PARTS, ""] => Ok(1),
        ["", ALL_PARTS] => Ok(2),
        _ => bail!("expected the service on one server, found {parts:?}"),
    }
}

/// Returns the longest time for which the client waits because of an event.
fn outage(
    cluster: &mut Cluster<'_>,
    load: &Load,
    event: impl FnOnce(&mut Cluster<'_>) -> Result<()>,
) -> Result<Duration> {
    let is_ready = r#"until cman service list --json | grep '"standby":."n'; do sleep 1; done"#;
    cluster.run_on(1, is_ready)?;
    let start = Instant::now();
    load.wait_for_reports(cluster, &[CLIENT], start)?;
    event(cluster)?;
    load.wait_for_reports(cluster, &[CLIENT], Instant::now())?;
    Ok(cluster.longest_gap(CLIENT, start)?.unwrap_or_default())
}
