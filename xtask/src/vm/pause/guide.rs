//! Sets two virtual machines, or *guests*, up by running the commands that the guide for PostgreSQL
//! prints. Where its text asks the reader to act, such as to cut the power, this module does so.

use super::pair::{HYPERVISOR, HostedPair};
use crate::vm::{
    cluster::PAIR,
    database::{TRUST_CLIENT, database_setup},
    guides::{self, set_poll},
    load::seconds,
    suite::Outcome,
};
use anyhow::Result;
use cman_e2e::{
    lab::Lab,
    page::{FAKE_MAIL, Section},
};
use std::time::{Duration, Instant};

// With the default times, the heartbeats, the witness and the check of PostgreSQL take up most of
// an emulated processor. These settings are all that the suite adds to the commands of the guide.
const LONG_TOKEN: &str =
    r#"EDITOR="sed -i 's|  <clusternodes>|<totem token=\"15000\"/>&|'" cman config edit"#;
const WITNESS_POLL: Duration = Duration::from_secs(7);
const RARE_CHECKS: &str = "--check-interval 20s --check-timeout 60s --check-grace 5m";

/// The blocks of the guide that install packages, and the others.
pub(in crate::vm) fn pages() -> Result<(Vec<Section>, Vec<Section>)> {
    guides::adapt_and_split(database_setup()?)
}

/// Takes two bare guests to a running database, and through the failover that ends the guide.
pub(super) fn set_up(pair: &mut HostedPair<'_, '_>) -> Outcome {
    let start = Instant::now();
    provision(pair)?;

    for step in pair.steps.clone() {
        let began = Instant::now();
        follow(pair, &step)?;
        println!("  {}: {}", step.title, seconds(began.elapsed()));
    }
    pair.cluster.wait_for(&[2], "grep 'moved from n1 to n2' /var/log/mails")?;
    Ok(format!("the guide ended {} after the guests had booted", seconds(start.elapsed())))
}

/// Installs the mock `virsh`, gives the bare guests what the guide takes for granted, and lets the
/// client log in to the database. The logs of the guests survive a reset from now on.
fn provision(pair: &mut HostedPair<'_, '_>) -> Result<()> {
    pair.cluster.run_on(HYPERVISOR, &crate::vm::trial::install_virsh())?;

    // `ssh-copy-id` logs in with the key that all guests have, and the reader accepts the host key.
    let script = format!(
        "echo {} host1 host2 >>/etc/hosts
        echo StrictHostKeyChecking accept-new >/root/.ssh/config
        mkdir /var/log/journal; journalctl --flush
        {TRUST_CLIENT}
        {FAKE_MAIL}",
        Lab::address(HYPERVISOR)
    );
    pair.cluster.run(&PAIR, &script).map(drop)
}

/// Runs a block, and does what the text around it asks of the reader.
fn follow(pair: &mut HostedPair<'_, '_>, step: &Section) -> Result<()> {
    if step.script.contains("witness add") {
        pair.cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
        pair.cluster.follow(step)?;
        pair.cluster.run_on(1, &set_poll(WITNESS_POLL)).map(drop)
    } else if step.script.contains("service add db") {
        let script = step.script.replace("--check-port", &format!("{RARE_CHECKS} --check-port"));
        pair.cluster.follow(&Section { script, ..step.clone() })
    } else if step.title.contains("watchdog") {
        // These steps are only for physical servers.
        Ok(())
    } else if step.script.contains("cman service list") {
        // The guide tests a failover by cutting the power of n1.
        pair.wait_until_ready()?;
        pair.cluster.power.off(1)?;
        pair.wait_for_database(2)?;
        pair.cluster.follow(step)
    } else {
        pair.cluster.follow(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vm::database::DATABASE_PAGE;
    use cman_e2e::page;

    /// A block that does not say on which machine it runs is not read, and would go untested.
    #[test]
    fn every_block_of_the_guide_is_run() {
        let (installation, steps) = pages().unwrap();
        let guide = include_str!("../../../../docs/manual/postgresql.md");
        let (setup, _) = guide.split_once("## Major upgrades").unwrap();
        assert_eq!(installation.len() + steps.len(), setup.matches("```sh").count());
    }

    /// Only the guide for PostgreSQL is followed with a hypervisor, so the other must not differ.
    #[test]
    fn all_guides_fence_through_the_hypervisor_with_the_same_commands() {
        let mut tested = page::read(DATABASE_PAGE).unwrap();
        tested.retain(guides::is_for_hypervisor);
        assert!(!tested.is_empty());

        let sections = page::read("docs/manual/gfs2.md").unwrap();
        for block in &tested {
            let has_block = |section: &Section| section.script.contains(&block.script);
            assert!(sections.iter().any(has_block), "the guide for GFS2 lacks:\n{}", block.script);
        }
    }
}
