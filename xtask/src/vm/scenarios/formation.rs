//! Three virtual machines, or *guests*, form a cluster and mount a GFS2 file system, by the
//! commands that the guide prints.
//!
//! When the kernel's lock manager starts, it fences the nodes that have not joined within its
//! `post_join_delay`. The default of 30 s is too short for slow guests, so the scenarios change
//! that delay with the scripts below.

use super::Outcome;
use crate::vm::{
    cluster::{ALL, Cluster, PAIR},
    load::{MOUNT, seconds},
};
use anyhow::{Result, ensure};
use cman_e2e::page::{self, FAKE_MAIL, Place, Section};
use std::time::{Duration, Instant};

pub(in crate::vm) const PAGE: &str = "docs/manual/gfs2.md";

/// Gives all guests ample time to start their lock managers.
pub(super) const LONG_DELAY: &str =
    "echo 'DLM_CONTROLD_OPTS=\"--post_join_delay 900\"' >/etc/default/dlm";

/// Shortens the delay once all guests have joined, so that scenarios need not wait for it.
pub(in crate::vm) const SHORT_DELAY: &str = "echo post_join_delay=2 >>/etc/dlm/dlm.conf
    rm -f /etc/default/dlm
    sync
    dlm_tool set_config post_join_delay=2";

/// Restores the delay that the guide has set, from the next boot on.
pub(super) const DELAY_OF_GUIDE: &str = "sed -i '/^post_join_delay=2$/d' /etc/dlm/dlm.conf";

/// Longer than the default delay.
pub(super) const LATE: Duration = Duration::from_secs(40);

/// The longest interruption that the cluster is told to tolerate. An emulated processor is slow,
/// and other programs of the host can stall it for seconds. Only measurements with optimized
/// programs use cman's default.
pub(super) const PATIENT_TOLERANCE: Duration = Duration::from_secs(8);

/// A shell function that goes before the commands of the guide. It types a password when `cman`
/// asks for one, and answers every question with yes.
const READER: &str =
    r#"cman() { if test "$1" = join; then cat; else echo secret; fi | command cman --yes "$@"; }"#;

/// Runs the steps of the guide, and checks that the file system works and that nobody was fenced.
pub(in crate::vm) fn run(cluster: &mut Cluster<'_>, sections: &[Section]) -> Outcome {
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
    check_files_are_shared(cluster)?;
    Ok(format!("mounted {} after the guests had booted", seconds(formed)))
}

/// Acts as a slow reader, who reaches the last machine only after the default delay. The guide must
/// work even so.
fn follow_slowly(cluster: &mut Cluster<'_>, section: &Section) -> Result<()> {
    cluster.run(&PAIR, &section.typed(""))?;
    cluster.sleep(LATE)?;
    cluster.follow(&Section { place: Place::One(3), ..section.clone() })
}

/// Runs the commands below a heading of the guide.
pub(super) fn follow(cluster: &mut Cluster<'_>, title: &str) -> Result<()> {
    let mut sections = page::read(PAGE)?;
    sections.retain(|section| section.title == title);
    ensure!(!sections.is_empty(), "{PAGE} has no commands below \"{title}\"");
    for section in sections {
        cluster.follow(&Section { script: format!("{READER}\n{}", section.script), ..section })?;
    }
    Ok(())
}

/// Lets each guest write files, and checks that all guests read the same content.
fn check_files_are_shared(cluster: &mut Cluster<'_>) -> Result<()> {
    let write = format!(
        "cd {MOUNT} && head -c 4M /dev/urandom >$(uname -n).big && mkdir $(uname -n) &&
         for i in $(seq 20); do echo $i >$(uname -n)/$i; done"
    );
    cluster.run(&ALL, &write)?;

    let sums = cluster.run(&ALL, &format!("cd {MOUNT} && cksum *.big n*/*"))?;
    // Each guest has written one big file and 20 small ones.
    ensure!(sums[0].lines().count() == ALL.len() * (1 + 20), "files are missing:\n{}", sums[0]);
    ensure!(sums.iter().all(|sum| *sum == sums[0]), "the guests read different files: {sums:?}");
    Ok(())
}
