//! The guests form a cluster and mount the file system, as the how-to page says.

use super::Outcome;
use crate::vm::{
    cluster::{ALL, Cluster},
    load::{MOUNT, seconds},
};
use anyhow::{Result, ensure};
use cman_e2e::page::Section;
use std::time::{Duration, Instant};

/// Fencing waits for 30 s after a node has joined, because others may follow when a cluster starts.
/// On a busy machine that is too short for the lock managers of all guests to start.
pub(in crate::vm) const LONG_DELAY: &str =
    "echo 'DLM_CONTROLD_OPTS=\"--post_join_delay 900\"' >/etc/default/dlm";

/// The tests need not wait so long once all are there.
pub(in crate::vm) const SHORT_DELAY: &str = "echo post_join_delay=2 >>/etc/dlm/dlm.conf
    rm -f /etc/default/dlm
    dlm_tool set_config post_join_delay=2";

/// An emulated processor is slow, and other programs of this machine stop it for seconds. Only
/// measurements need the usual time until a guest counts as dead.
pub(super) const PATIENT_TOKEN: Duration = Duration::from_secs(10);

pub(super) fn run(cluster: &mut Cluster<'_>, sections: &[Section]) -> Outcome {
    let start = Instant::now();
    cluster.run(&ALL, LONG_DELAY)?;
    for section in sections {
        let before = Instant::now();
        cluster.follow(section)?;
        if section.title.starts_with("2.") && !cluster.is_optimized {
            let totem = format!("<totem token=\"{}\"/>", PATIENT_TOKEN.as_millis());
            let edit = format!("s|  <clusternodes>|  {totem}\\n&|");
            cluster.run_on(1, &format!("sed -i '{edit}' /etc/cluster/cluster.conf"))?;
        }
        println!("  {}: {}", section.title, seconds(before.elapsed()));
    }
    let formed = start.elapsed();
    cluster.run(&ALL, SHORT_DELAY)?;
    equal_files(cluster)?;
    Ok(format!("mounted {} after the guests had booted", seconds(formed)))
}

/// Files that each guest writes are the same on all.
fn equal_files(cluster: &mut Cluster<'_>) -> Result<()> {
    let write = format!(
        "cd {MOUNT} && head -c 4M /dev/urandom >$(uname -n).big && mkdir $(uname -n) &&
         for i in $(seq 20); do echo $i >$(uname -n)/$i; done"
    );
    cluster.run(&ALL, &write)?;
    let sums = cluster.run(&ALL, &format!("cd {MOUNT} && cksum *.big n*/*"))?;
    ensure!(sums[0].lines().count() == 63, "files are missing:\n{}", sums[0]);
    ensure!(sums.iter().all(|sum| *sum == sums[0]), "the guests read different files: {sums:?}");
    Ok(())
}
