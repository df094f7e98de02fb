//! The guests form a cluster and mount the file system, as the how-to page says.

use super::Outcome;
use crate::vm::{
    PAGE,
    cluster::{ALL, Cluster, PAIR},
    load::{MOUNT, seconds},
};
use anyhow::{Result, ensure};
use cman_e2e::page::{self, FAKE_MAIL, Place, Section};
use std::time::{Duration, Instant};

/// Fencing waits for 30 s after a node has joined, because others may follow when a cluster starts.
/// On a busy machine that is too short for the lock managers of all guests to start.
pub(super) const LONG_DELAY: &str =
    "echo 'DLM_CONTROLD_OPTS=\"--post_join_delay 900\"' >/etc/default/dlm";

/// The tests need not wait so long once all are there.
pub(in crate::vm) const SHORT_DELAY: &str = "echo post_join_delay=2 >>/etc/dlm/dlm.conf
    rm -f /etc/default/dlm
    sync
    dlm_tool set_config post_join_delay=2";

/// Restores the delay that the guide has set, from the next boot on.
pub(super) const DELAY_OF_GUIDE: &str = "sed -i '/^post_join_delay=2$/d' /etc/dlm/dlm.conf";

/// Longer than those 30 s.
pub(super) const LATE: Duration = Duration::from_secs(40);

/// An emulated processor is slow, and other programs of this machine stop it for seconds. Only
/// measurements need the usual time until a guest counts as dead.
pub(super) const PATIENT_TOLERANCE: Duration = Duration::from_secs(8);

/// The reader types a password when asked, and agrees to everything.
const READER: &str = r#"cman() { echo secret | command cman --yes "$@"; }"#;

pub(super) fn run(cluster: &mut Cluster<'_>, sections: &[Section]) -> Outcome {
    let start = Instant::now();
    cluster.run(&ALL, FAKE_MAIL)?;
    for section in sections {
        let before = Instant::now();
        let mut script = section.script.clone();
        if !cluster.is_optimized {
            let patient = format!("cman init --tolerate {}s", PATIENT_TOLERANCE.as_secs());
            script = script.replace("cman init", &patient);
        }
        let section = Section { script: format!("{READER}\n{script}"), ..section.clone() };
        if section.script.contains("enable_startup_fencing") {
            follow_slowly(cluster, &section)?;
        } else {
            cluster.follow(&section)?;
        }
        println!("  {}: {}", section.title, seconds(before.elapsed()));
    }
    let formed = start.elapsed();
    cluster.ensure_nobody_fenced(start)?;
    cluster.run(&ALL, SHORT_DELAY)?;
    equal_files(cluster)?;
    Ok(format!("mounted {} after the guests had booted", seconds(formed)))
}

/// The reader reaches the last machine only after the lock manager would have fenced it.
fn follow_slowly(cluster: &mut Cluster<'_>, section: &Section) -> Result<()> {
    cluster.run(&PAIR, &section.typed(""))?;
    cluster.pass(LATE)?;
    cluster.follow(&Section { place: Place::One(3), ..section.clone() })
}

/// Runs the commands below a heading of the page.
pub(super) fn follow(cluster: &mut Cluster<'_>, title: &str) -> Result<()> {
    let mut sections = page::read(PAGE)?;
    sections.retain(|section| section.title == title);
    ensure!(!sections.is_empty(), "{PAGE} has no commands below \"{title}\"");
    sections.into_iter().try_for_each(|section| {
        cluster.follow(&Section { script: format!("{READER}\n{}", section.script), ..section })
    })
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
