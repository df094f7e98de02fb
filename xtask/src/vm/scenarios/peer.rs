//! Compares cman with corosync: how long do the survivors wait for their GFS2 locks after a machine
//! was killed?
//!
//! The scenario replaces cman by corosync on the same virtual machines, and repeats the failure
//! there. It does not switch back, so it has to be the last one.

use super::{
    Outcome,
    death::{self, Failure},
    formation::{LONG_DELAY, SHORT_DELAY},
};
use crate::vm::{
    cluster::{ALL, Cluster, RecoveryTimes},
    load::{Load, MOUNT, seconds},
};
use anyhow::Context;
use std::time::Duration;

/// Releases the volume that an earlier scenario may have left active. This must be done on all
/// guests first: once some have stopped cman, the last one has no quorum, and cannot release locks.
const RELEASE_VOLUMES: &str =
    "systemctl stop shared-volume && vgchange --activate n && systemctl stop lvmlocks";

/// corosync runs with its default timeouts, and the lock manager calls the fence agents itself.
const SWITCH_TO_COROSYNC: &str = "set -e
    systemctl disable --now cman
    cman-libraries disable
    cat >/etc/dlm/dlm.conf <<END
device power fence_ipmilan
connect power node=1 ip=10.0.9.1
connect power node=2 ip=10.0.9.2
connect power node=3 ip=10.0.9.3
END
    cat >/etc/corosync/corosync.conf <<END
totem {
    version: 2
    cluster_name: alpha
    crypto_cipher: none
    crypto_hash: none
}
nodelist {
    node {
        nodeid: 1
        name: n1
        ring0_addr: 10.77.0.1
    }
    node {
        nodeid: 2
        name: n2
        ring0_addr: 10.77.0.2
    }
    node {
        nodeid: 3
        name: n3
        ring0_addr: 10.77.0.3
    }
}
quorum {
    provider: corosync_votequorum
}
END
    systemctl start corosync";
/// When the lock manager starts, it fences every node that is not a member, so all must have joined
/// before.
const WAIT_FOR_ALL_NODES: &str =
    "until corosync-quorumtool -s | grep -q 'Total votes: *3'; do sleep 0.5; done";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    if cluster.last_recovery.is_none() {
        death::run(cluster, "before-peer", 3, Failure::Killed)?;
    }
    let ours = cluster.last_recovery.context("not measured")?;

    cluster.run(&ALL, RELEASE_VOLUMES)?;
    cluster.run(&ALL, SWITCH_TO_COROSYNC)?;
    cluster.run(&ALL, WAIT_FOR_ALL_NODES)?;
    cluster.run(&ALL, LONG_DELAY)?;
    cluster.run(&ALL, "systemctl start dlm")?;
    cluster.run(&ALL, &format!("systemctl start {MOUNT}"))?;
    cluster.run(&ALL, SHORT_DELAY)?;

    let load = Load::start(cluster, "peer")?;
    let theirs = death::fail_and_recover(cluster, &load, 3, Failure::Killed)?;

    let text = |times: RecoveryTimes| {
        format!("{} + {}", seconds(times.detection), seconds(times.recovery))
    };
    let ratio = |ours: Duration, theirs: Duration| theirs.as_secs_f64() / ours.as_secs_f64();
    Ok(format!(
        "until fencing and after it: cman {}, corosync {}: {:.1} times, {:.1} times together",
        text(ours),
        text(theirs),
        ratio(ours.detection, theirs.detection),
        ratio(ours.total(), theirs.total())
    ))
}
