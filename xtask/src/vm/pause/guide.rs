//! The commands of the guide, as they are printed.

use super::site::{HYPERVISOR, Site};
use crate::vm::{
    cluster::{PAIR, PATIENT_READER},
    load::seconds,
    scenarios::Outcome,
    shared_disk::{DATABASE_PAGE, TRUST_CLIENT, let_watchdog_fire},
    witness::set_poll,
};
use anyhow::Result;
use cman_e2e::{
    lab::Lab,
    machines::debian::Debian,
    page::{self, FAKE_MAIL, Section},
};
use std::time::{Duration, Instant};

// With the default times, the heartbeats, the witness and the check of PostgreSQL take up most of
// an emulated processor. These settings are all that the suite adds to the commands of the guide.
const LONG_TOKEN: &str =
    r#"EDITOR="sed -i 's|  <clusternodes>|<totem token=\"15000\"/>&|'" cman config edit"#;
const WITNESS_POLL: Duration = Duration::from_secs(7);
const RARE_CHECKS: &str = "--check-interval 20s --check-timeout 60s --check-grace 5m";

/// Whether a block of a guide is only for readers with virtual machines. The other suites treat
/// their guests as physical servers, and leave these blocks out.
pub(in crate::vm) fn is_for_hypervisor(section: &Section) -> bool {
    section.title.ends_with("Fence through the hypervisor")
}

/// The blocks of the guide that install packages, and the others.
pub(in crate::vm) fn pages() -> Result<(Vec<Section>, Vec<Section>)> {
    let mut sections = page::read(DATABASE_PAGE)?;
    for section in &mut sections {
        section.script = format!("{PATIENT_READER}\n{}", Debian::chosen()?.adapt(&section.script));
    }
    let installs = |section: &Section| section.script.lines().any(|line| line.starts_with("apt"));
    Ok(sections.into_iter().partition(installs))
}

/// Takes two bare guests to a running database, and through the failover that ends the guide.
pub(super) fn set_up(site: &mut Site<'_, '_>) -> Outcome {
    let start = Instant::now();
    furnish(site)?;

    for step in site.steps.clone() {
        let began = Instant::now();
        follow(site, &step)?;
        println!("  {}: {}", step.title, seconds(began.elapsed()));
    }
    site.cluster.wait_for(&[2], "grep 'moved from n1 to n2' /var/log/mails")?;
    Ok(format!("the guide ended {} after the guests had booted", seconds(start.elapsed())))
}

/// Gives bare guests what the guide expects of its reader, and lets the client in. Their logs
/// survive a reset from now on.
fn furnish(site: &mut Site<'_, '_>) -> Result<()> {
    let virsh = include_str!("../guest/virsh");
    let install_virsh = format!("cat >/usr/bin/virsh <<'END'\n{virsh}END\nchmod +x /usr/bin/virsh");
    site.cluster.run_on(HYPERVISOR, &install_virsh)?;

    // `ssh-copy-id` logs in with the key that all guests have, and the reader accepts the host key.
    let script = format!(
        "echo {} host1 host2 >>/etc/hosts
        echo StrictHostKeyChecking accept-new >/root/.ssh/config
        mkdir /var/log/journal; journalctl --flush
        {TRUST_CLIENT}
        {FAKE_MAIL}",
        Lab::address(HYPERVISOR)
    );
    site.cluster.run(&PAIR, &script).map(drop)
}

/// Runs a block, and does what the text around it asks of the reader.
fn follow(site: &mut Site<'_, '_>, step: &Section) -> Result<()> {
    if step.script.contains("witness add") {
        site.cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
        site.cluster.follow(step)?;
        site.cluster.run_on(1, &set_poll(WITNESS_POLL)).map(drop)
    } else if step.script.contains("service add db") {
        let script = step.script.replace("--check-port", &format!("{RARE_CHECKS} --check-port"));
        site.cluster.follow(&Section { script, ..step.clone() })
    } else if step.script.contains("--test-reset") {
        let_watchdog_fire(site.cluster, step)
    } else if step.script.contains("cman service list") {
        site.wait_until_ready()?;
        site.cluster.power.off(1)?;
        site.wait_for_database(2)?;
        site.cluster.follow(step)
    } else {
        site.cluster.follow(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block without a place would go untested.
    #[test]
    fn every_block_of_the_guide_is_run() {
        let (installation, steps) = pages().unwrap();
        let guide = include_str!("../../../../docs/manual/postgresql.md");
        assert_eq!(installation.len() + steps.len(), guide.matches("```sh").count());
    }

    /// Only the guide for PostgreSQL is followed with a hypervisor, so the others must not differ.
    #[test]
    fn all_guides_fence_through_the_hypervisor_with_the_same_commands() {
        let mut tested = page::read(DATABASE_PAGE).unwrap();
        tested.retain(is_for_hypervisor);
        assert!(!tested.is_empty());

        for guide in ["shared-disk", "gfs2", "nfs"] {
            let sections = page::read(&format!("docs/manual/{guide}.md")).unwrap();
            for block in &tested {
                let has_block = |section: &Section| section.script.contains(&block.script);
                assert!(sections.iter().any(has_block), "{guide} lacks:\n{}", block.script);
            }
        }
    }
}
