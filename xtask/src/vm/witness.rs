//! The suite `--witness`: two virtual machines, or *guests*, keep a witness on NFS, which a third
//! one serves.
//!
//! A witness is a log on shared storage that acts as the third vote of a cluster of two. After each
//! kind of failure, one guest must continue alone without ever losing its quorum. The NFS clients
//! keep their default caches, which could mislead a node because they remember that a file was
//! absent.

use super::{
    cluster::{COMMAND_MAX, Cluster, PAIR, partner_of},
    guides::{LONG_TOKEN, set_poll},
    load::seconds,
    suite::Outcome,
};
use anyhow::{Result, ensure};
use cman_e2e::{
    page::{Place, Section},
    witness::COUNT_LOSSES,
};
use rustix::process::Signal;
use std::time::{Duration, Instant};

const SERVER: usize = 3;

const SERVE: &str = "mkdir -p /srv/nas
    echo '/srv/nas n1(rw,sync,no_root_squash,no_subtree_check) \
        n2(rw,sync,no_root_squash,no_subtree_check)' >/etc/exports
    systemctl start nfs-server";
/// Mounts the export without directory delegations, because a dead node that held one would block
/// the survivor.
const MOUNT: &str = "modprobe nfsv4; option=/sys/module/nfsv4/parameters/directory_delegations
    test ! -e $option || echo N >$option
    mkdir -p /mnt/nas; mountpoint -q /mnt/nas || mount -t nfs4 n3:/srv/nas /mnt/nas";

const WITNESS_POLL: Duration = Duration::from_secs(10);
/// The witness has voted for both nodes before the failure. That vote has expired after this time,
/// so a node that still has quorum then has obtained a vote of its own.
const SHARED_VOTE: Duration = Duration::from_secs(30);

const IS_HEALTHY: &str = "cman check && cman witness status";
/// Succeeds on a guest that is the only member and has quorum.
const ACTS_ALONE: &str =
    "test $(cman node list | grep -c ' member ') = 1 && cman wait --quorum --timeout 1";

/// Returns the commands that install the packages of this suite into the image.
pub(super) fn installation() -> Section {
    let script = "apt-get update
        apt-get install --no-install-recommends ./cmand_*.deb nfs-kernel-server
        systemctl disable nfs-server";
    Section { title: "cman and NFS".to_owned(), place: Place::Every, script: script.to_owned() }
}

/// What happens to n2.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    CableIsCut,
    IsCutOff,
    Freezes,
    Stops,
    DaemonIsKilled,
    Dies,
}

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    use Failure::{CableIsCut, DaemonIsKilled, Dies, Freezes, IsCutOff, Stops};
    cluster.run_on(SERVER, SERVE)?;
    cluster.run(&PAIR, MOUNT)?;

    let join = cluster.run_on(1, "cman init pair n1 n2 2>/dev/null | tail -n 1")?;
    cluster.run_on(2, &join)?;
    cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;

    // On a busy host, the command may fail because the polling period that it chooses is too short.
    // That is acceptable as long as the witness has stayed in the configuration.
    let add = "cman witness add file:///mnt/nas/pair || \
               grep '<witness' /etc/cluster/cluster.conf | grep -v trial=";
    println!("{}", cluster.run_for(&[1], add, 3 * COMMAND_MAX)?.concat());
    cluster.run_on(1, &set_poll(WITNESS_POLL))?;

    let mut results = Vec::new();
    for failure in [CableIsCut, IsCutOff, Freezes, Stops, DaemonIsKilled, Dies] {
        results.push(format!("{failure:?} {}", seconds(survive(cluster, failure)?)));
    }
    Ok(format!("one node continued without a loss of quorum: {}", results.join(", ")))
}

fn succeeds(cluster: &mut Cluster<'_>, guest: usize, script: &str) -> bool {
    cluster.run_on(guest, script).is_ok()
}

/// Causes a failure, checks that one guest continues, and repairs the cluster. Returns the time
/// until that guest was the only member and had quorum.
fn survive(cluster: &mut Cluster<'_>, failure: Failure) -> Result<Duration> {
    cluster.wait("the witness votes for both", 2 * COMMAND_MAX, |cluster| {
        Ok(PAIR.into_iter().all(|guest| succeeds(cluster, guest, IS_HEALTHY)))
    })?;

    let losses = cluster.run(&PAIR, COUNT_LOSSES)?;
    let start = Instant::now();
    match failure {
        Failure::CableIsCut => cluster.lab.cut(1, 2)?,
        Failure::IsCutOff => cluster.lab.partition(&[&[1, SERVER], &[2]])?,
        Failure::Freezes => cluster.signal(2, Signal::STOP)?,
        Failure::Stops => drop(cluster.run_on(2, "systemctl stop cman")?),
        Failure::DaemonIsKilled => {
            // Without its execute permission, systemd cannot restart the daemon.
            let kill = "chmod -x /usr/sbin/cmand
                kill -KILL $(systemctl show --property=MainPID --value cman)";
            cluster.run_on(2, kill)?;
        }
        Failure::Dies => cluster.power.off(2)?,
    }

    let candidates = if failure == Failure::CableIsCut { &PAIR[..] } else { &[1] };
    let mut winner = 0;
    cluster.wait("one guest acts alone", COMMAND_MAX, |cluster| {
        let found = candidates.iter().find(|&&guest| succeeds(cluster, guest, ACTS_ALONE));
        if let Some(&guest) = found {
            winner = guest;
        }
        Ok(found.is_some())
    })?;
    let took = start.elapsed();

    cluster.sleep(SHARED_VOTE)?;
    let has_kept_quorum = losses.get(winner - 1) == Some(&cluster.run_on(winner, COUNT_LOSSES)?);
    ensure!(has_kept_quorum, "{failure:?}: n{winner} has lost its quorum");
    if matches!(failure, Failure::CableIsCut | Failure::IsCutOff) {
        let both_act = succeeds(cluster, partner_of(winner), "cman wait --quorum --timeout 1");
        ensure!(!both_act, "{failure:?}: both guests act");
    }

    cluster.lab.heal()?;
    match failure {
        Failure::Freezes => cluster.signal(2, Signal::CONT)?,
        Failure::Dies => cluster.boot(&[2])?,
        _ => {}
    }
    // systemd may be in the middle of a restart that is bound to fail. A blocking start would
    // report that failure.
    let start = "chmod +x /usr/sbin/cmand; systemctl --no-block start cman";
    cluster.run_on(2, &format!("{MOUNT}; {start}"))?;
    Ok(took)
}
