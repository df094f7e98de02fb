//! Plays the hypervisor of the trial's virtual machines, the *guests*.
//!
//! The trial runs commands such as `virsh suspend n1` on a guest that stands in for the host. A
//! script there passes them to this process. The power switches answer `destroy` and `domstate`
//! themselves, and forward all others to [`serve`]. The command `witness` is not libvirt's: it
//! separates a guest from the bucket of its witness.

use super::{Equipment, bucket};
use crate::vm::{
    cluster::{Cluster, PAIR},
    guest::Carrier,
    power::ForwardedRequest,
};
use anyhow::{Result, bail, ensure};
use std::{sync::mpsc::Receiver, time::Duration};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The script that installs the stand-in for `virsh` on a guest.
pub(in crate::vm) fn install_virsh() -> String {
    let virsh = include_str!("../guest/virsh");
    format!("cat >/usr/bin/virsh <<'END'\n{virsh}END\nchmod +x /usr/bin/virsh")
}

/// Carries out requests until `is_done` returns true.
pub(super) fn serve(
    cluster: &mut Cluster<'_>,
    equipment: Equipment,
    requests: &Receiver<ForwardedRequest>,
    mut is_done: impl FnMut() -> Result<bool>,
) -> Result<()> {
    while !is_done()? {
        // QEMU ends when its guest is reset, whereas a real machine boots again.
        for guest in PAIR {
            if cluster.power.has_ended_by_itself(guest) {
                cluster.switch_on(guest)?;
            }
        }
        if let Ok(request) = requests.recv_timeout(POLL_INTERVAL) {
            let _has_given_up =
                request.success.send(obey(cluster, equipment, &request.line).is_ok());
        }
    }
    Ok(())
}

/// Carries out one command of `virsh`. Like libvirt, it refuses to start a guest that is on, and to
/// do anything else with one that is off.
fn obey(cluster: &mut Cluster<'_>, equipment: Equipment, line: &str) -> Result<()> {
    let words: Vec<_> = line.split_whitespace().filter(|word| *word != "--force-boot").collect();
    let [command, name, arguments @ ..] = words.as_slice() else { bail!("no guest is named") };
    let guest = name.trim_start_matches('n').parse()?;
    ensure!(
        PAIR.contains(&guest) && cluster.is_on(guest) == (*command != "start"),
        "the guest is in the wrong state"
    );

    match (*command, arguments) {
        ("start", []) => {
            cluster.set_filter(guest, "")?;
            cluster.switch_on(guest)
        }
        ("suspend", []) => cluster.guest(guest)?.pause(),
        ("resume", []) => cluster.guest(guest)?.resume(),
        ("domif-setlink", [_, "down"]) => cluster.guest(guest)?.set_carrier(Carrier::Off),
        ("domif-setlink", [_, "up"]) => cluster.guest(guest)?.set_carrier(Carrier::On),
        ("blkdeviotune", [_, "--total-bytes-sec", limit]) => {
            limit_disk(cluster, equipment, guest, limit.parse()?)
        }
        ("witness", ["hangs"]) => cluster.set_filter(guest, &bucket::blocking_rules()),
        ("witness", ["works"]) => cluster.set_filter(guest, ""),
        _ => bail!("unknown command"),
    }
}

/// Limits the throughput of the disk of the database; 0 lifts the limit.
fn limit_disk(
    cluster: &mut Cluster<'_>,
    equipment: Equipment,
    guest: usize,
    bytes_per_second: u64,
) -> Result<()> {
    match equipment {
        Equipment::SharedDisk => cluster.guest(guest)?.limit_shared_disk(bytes_per_second),
        Equipment::OwnDisks => cluster.guest(guest)?.limit_local_disk(bytes_per_second),
        // That disk is not the hypervisor's, so any limit drops the guest's iSCSI packets instead.
        Equipment::San => cluster.set_filter(
            guest,
            if bytes_per_second == 0 { "" } else { "tcp dport 3260 drop; tcp sport 3260 drop;" },
        ),
    }
}
