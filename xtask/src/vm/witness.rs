//! Two guests with a witness on NFS, which the third one serves. The clients have their usual
//! caches, which remember that a name was absent.

use super::{
    cluster::{COMMAND_MAX, Cluster, PAIR},
    load::seconds,
    scenarios::Outcome,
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
/// A dead node with a delegation of the directory would block the other one.
const MOUNT: &str = "modprobe nfsv4; option=/sys/module/nfsv4/parameters/directory_delegations
    test ! -e $option || echo N >$option
    mkdir -p /mnt/nas; mountpoint -q /mnt/nas || mount -t nfs4 n3:/srv/nas /mnt/nas";

/// An emulated processor is slow, and other programs of this machine stop it for seconds.
pub(super) const LONG_TOKEN: &str =
    r#"EDITOR="sed -i 's|  <clusternodes>|<totem token=\"6000\"/>&|'" cman config edit"#;
const WITNESS_POLL: Duration = Duration::from_secs(10);
/// The vote that both nodes had has ended after this time.
const SHARED_VOTE: Duration = Duration::from_secs(30);

const IS_HEALTHY: &str = "cman check && cman witness status";
const ACTS_ALONE: &str =
    "test $(cman node list | grep -c ' member ') = 1 && cman wait --quorum --timeout 1";

/// What the image needs.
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

/// The command that changes how often the nodes ask the witness.
pub(super) fn set_poll(period: Duration) -> String {
    let period = period.as_millis();
    format!(r#"EDITOR="sed -i 's|poll=.[0-9]*.|poll=\"{period}\"|'" cman config edit"#)
}

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    use Failure::{CableIsCut, DaemonIsKilled, Dies, Freezes, IsCutOff, Stops};
    cluster.run_on(SERVER, SERVE)?;
    cluster.run(&PAIR, MOUNT)?;
    let join = cluster.run_on(1, "cman init pair n1 n2 2>/dev/null | tail -n 1")?;
    cluster.run_on(2, &join)?;
    cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
    // The period that the command chooses may be too short for a vote on a busy machine.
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

/// Returns the time until one guest acts alone, and repairs the cluster.
fn survive(cluster: &mut Cluster<'_>, failure: Failure) -> Result<Duration> {
    cluster.wait("the witness votes for both", 2 * COMMAND_MAX, |cluster| {
        Ok(PAIR.into_iter().all(|guest| succeeds(cluster, guest, IS_HEALTHY)))
    })?;
    let (losses, start) = (cluster.run(&PAIR, COUNT_LOSSES)?, Instant::now());
    match failure {
        Failure::CableIsCut => cluster.lab.cut(1, 2)?,
        Failure::IsCutOff => cluster.lab.partition(&[&[1, SERVER], &[2]])?,
        Failure::Freezes => cluster.signal(2, Signal::STOP)?,
        Failure::Stops => drop(cluster.run_on(2, "systemctl stop cman")?),
        Failure::DaemonIsKilled => {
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
        Ok(found.inspect(|&&guest| winner = guest).is_some())
    })?;
    let took = start.elapsed();
    cluster.pass(SHARED_VOTE)?;
    let kept = losses.get(winner - 1) == Some(&cluster.run_on(winner, COUNT_LOSSES)?);
    ensure!(kept, "{failure:?}: n{winner} has lost its quorum");
    if matches!(failure, Failure::CableIsCut | Failure::IsCutOff) {
        let both_act = succeeds(cluster, 3 - winner, "cman wait --quorum --timeout 1");
        ensure!(!both_act, "{failure:?}: both guests act");
    }
    cluster.lab.heal()?;
    match failure {
        Failure::Freezes => cluster.signal(2, Signal::CONT)?,
        Failure::Dies => cluster.boot(&[2])?,
        _ => {}
    }
    // A start that waits would report the failure of an attempt that systemd has already begun.
    let start = "chmod +x /usr/sbin/cmand; systemctl --no-block start cman";
    cluster.run_on(2, &format!("{MOUNT}; {start}"))?;
    Ok(took)
}
