//! The same failure with corosync on the same guests. It is the last scenario, because corosync
//! stays.

use super::{
    Outcome,
    death::{self, Way},
    formation::{LONG_DELAY, SHORT_DELAY},
};
use crate::vm::{
    cluster::{ALL, Cluster, Waited},
    load::{Load, MOUNT, seconds},
};
use anyhow::Context;
use std::time::Duration;

/// The scenario before this one may have left a volume active. The lock manager cannot stop when
/// the first guests to stop have taken the quorum with them.
const RELEASE_VOLUMES: &str =
    "systemctl stop shared-volume && vgchange --activate n && systemctl stop lvmlocks";

/// Everything is corosync's default, except for the names, and the lock manager runs the agents
/// itself.
const SWITCH: &str = "set -e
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
/// The lock manager fences every node that is no member when it starts.
const WHOLE: &str = "until corosync-quorumtool -s | grep -q 'Total votes: *3'; do sleep 0.5; done";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    if cluster.resumed.is_none() {
        death::run(cluster, "before-peer", 3, Way::Killed)?;
    }
    let ours = cluster.resumed.context("not measured")?;
    cluster.run(&ALL, RELEASE_VOLUMES)?;
    cluster.run(&ALL, SWITCH)?;
    cluster.run(&ALL, WHOLE)?;
    cluster.run(&ALL, LONG_DELAY)?;
    cluster.run(&ALL, "systemctl start dlm")?;
    cluster.run(&ALL, &format!("systemctl start {MOUNT}"))?;
    cluster.run(&ALL, SHORT_DELAY)?;
    let load = Load::start(cluster, "peer")?;
    let theirs = death::lose(cluster, &load, 3, Way::Killed)?;
    let text =
        |waited: Waited| format!("{} + {}", seconds(waited.detection), seconds(waited.recovery));
    let times = |ours: Duration, theirs: Duration| theirs.as_secs_f64() / ours.as_secs_f64();
    Ok(format!(
        "until fencing and after it: cman {}, corosync {}: {:.1} times, {:.1} times together",
        text(ours),
        text(theirs),
        times(ours.detection, theirs.detection),
        times(ours.total(), theirs.total())
    ))
}
