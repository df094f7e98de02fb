//! Checks how a service treats real LVM volumes on a shared disk.
//!
//! Thin, cached and RAID volumes and snapshots have metadata that a machine keeps in memory, so
//! they must never be active on two machines. `cman service add` has to refuse them, unless an
//! earlier step of the service activates the volume group. With that step, a thin volume must move
//! without damage.

use super::Outcome;
use crate::vm::{
    cluster::{COMMAND_MAX, Cluster, PAIR, partner_of},
    guides::PATIENT_READER,
};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;

/// Lets LVM identify a machine by its name, unless the scenario `nfs` has already done so.
const CONFIGURE: &str = r#"set -e
    echo 'global/system_id_source = "uname"' >/tmp/line
    grep -qFf /tmp/line /etc/lvm/lvmlocal.conf || cat /tmp/line >>/etc/lvm/lvmlocal.conf"#;

/// Creates a volume of each kind. The group has two physical volumes, because RAID needs them.
const CREATE: &str = "set -e
    vgcreate --setautoactivation n my-data /dev/vdf /dev/vdg
    lvcreate --yes --name plain --size 16M my-data
    lvcreate --yes --thinpool pool --size 32M my-data
    lvcreate --yes --name thin --thinpool pool --virtualsize 16M my-data
    lvcreate --yes --name raid --type raid1 --mirrors 1 --size 16M my-data
    lvcreate --yes --name cached --size 16M my-data /dev/vdf
    lvcreate --yes --name fast --type cache --size 16M my-data/cached /dev/vdg
    lvcreate --yes --name origin --size 16M my-data
    lvcreate --yes --name copy --snapshot --size 16M my-data/origin
    for name in plain thin raid cached origin; do mkfs.ext4 -q /dev/my-data/$name; done";

/// The volumes that must be refused, each with the words by which the refusal describes it.
const REFUSED: [(&str, &str); 4] = [
    ("thin", "a thin LVM volume"),
    ("raid", "an LVM RAID volume"),
    ("cached", "a cached LVM volume"),
    ("origin", "an LVM volume with a snapshot"),
];

/// The option that adds the step which activates the volume group.
const ACTIVATION: &str = "--agent 'LVM-activate vgname=my-data vg_access_mode=system_id'";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    cluster.run(&PAIR, CONFIGURE)?;
    cluster.run_on(1, CREATE)?;

    for (volume, kind) in REFUSED {
        let printed = cluster.run_on(1, &format!("! {} 2>&1", add_command("n1", "", volume)))?;
        expect_words(&printed, &[kind, ACTIVATION])?;
    }

    // A plain volume needs no such step.
    cluster
        .run_on(1, &format!("{} && cman service remove data", add_command("n1", "", "plain")))?;

    cluster.run_on(1, "vgchange --activate n my-data")?;
    move_thin_volume(cluster)?;
    Ok(format!("{} kinds of volumes were refused, and a thin one has moved", REFUSED.len()))
}

fn add_command(nodes: &str, earlier_steps: &str, volume: &str) -> String {
    let mount = format!("--mount /dev/my-data/{volume}:/srv/layers");
    format!("cman service add data --nodes {nodes} {earlier_steps} {mount}")
}

/// Each node writes in turn, so a node with an outdated map of the pool would lose a file.
fn move_thin_volume(cluster: &mut Cluster<'_>) -> Result<()> {
    let is_ready = r#"until cman service list --json | grep '"standby":."n'; do sleep 1; done"#;
    // cman and the resource agent each reload systemd, which takes an emulated machine up to 30 s.
    let add_thin = format!("{PATIENT_READER}\n{}", add_command("n1,n2", ACTIVATION, "thin"));
    cluster.run_for(&[1], &add_thin, 2 * COMMAND_MAX)?;

    for (round, holder) in [1, 2, 1].into_iter().enumerate() {
        cluster.run_on(1, &format!("{is_ready} && cman service move data n{holder}"))?;
        cluster.run_on(holder, &format!("seq 100000 >/srv/layers/{round}.txt"))?;
        cluster.run_on(partner_of(holder), "! dmsetup ls | grep my--data")?;
    }

    let lines = cluster.run_on(1, "cat /srv/layers/*.txt | wc -l")?;
    ensure!(lines.trim() == "300000", "the files have {lines} lines");
    cluster.run_on(1, "cman service remove data").map(drop)
}
