//! Reads the guide for PostgreSQL on DRBD, and sets two virtual machines, or *guests*, up by
//! running the commands that it prints.
//!
//! The guide has numbered steps that lead to a running database. Its other sections, such as the
//! one on replacing a disk, are run by the scenarios.

use super::pair::DrbdPair;
use crate::vm::{
    cluster::PAIR,
    guides::{self, LONG_TOKEN},
    load::seconds,
    suite::Outcome,
};
use anyhow::{Result, ensure};
use cman_e2e::page::{self, Place, Section};
use std::time::Instant;

const PAGE: &str = "docs/manual/drbd.md";

// The headings of the sections that the set-up needs besides the numbered steps, or that scenarios
// run.
const WITNESS: &str = "A witness in a bucket";
pub(super) const THIRD_VOTE: &str = "Or a third machine";
pub(super) const FAILOVER: &str = "Test a failover";
pub(super) const STATUS: &str = "What the status shows";
pub(super) const NEW_DISK: &str = "Replace a disk";
pub(super) const NEW_MACHINE: &str = "Replace a machine";
pub(super) const OVERRIDE: &str = "Only a stale copy is left";
pub(super) const SPLIT_BRAIN: &str = "Recover from a split brain";
pub(super) const FILE_SYSTEM: &str = "Repair the file system";

/// Makes the nodes poll the witness less often, and raises the token timeout further.
const LONG_TIMES: &str = r#"
    EDITOR="sed -i 's|poll=.[0-9]*.|poll=\"5000\"|; s|token=.6000.|token=\"10000\"|'" \
    cman config edit"#;

/// The blocks of commands in the guide.
#[derive(Debug)]
pub(in crate::vm) struct Guide {
    /// Those that install packages. They run while the image is built.
    pub(in crate::vm) installation: Vec<Section>,
    others: Vec<Section>,
}

impl Guide {
    pub(in crate::vm) fn read() -> Result<Self> {
        let (installation, others) = guides::adapt_and_split(page::read(PAGE)?)?;
        Ok(Self { installation, others })
    }

    /// The blocks below a heading.
    pub(super) fn blocks(&self, heading: &str) -> Result<Vec<Section>> {
        let blocks = self.others.iter().filter(|section| section.title.ends_with(heading));
        let blocks: Vec<_> = blocks.cloned().collect();
        ensure!(!blocks.is_empty(), "{PAGE} has no commands below \"{heading}\"");
        Ok(blocks)
    }

    /// The blocks that lead to a running database.
    fn steps(&self) -> Vec<Section> {
        let is_step = |section: &&Section| {
            let is_numbered = section.title.starts_with(|first: char| first.is_ascii_digit());
            section.title == WITNESS || (is_numbered && !section.title.ends_with(FAILOVER))
        };
        self.others.iter().filter(is_step).cloned().collect()
    }

    /// The steps for every machine, which a replacement has to repeat.
    pub(super) fn steps_for_new_machine(&self, guest: usize) -> Vec<Section> {
        let steps = self.steps().into_iter().filter(|section| section.place == Place::Every);
        steps.map(|section| Section { place: Place::One(guest), ..section }).collect()
    }
}

/// Takes two bare guests to a running database.
pub(super) fn set_up(pair: &mut DrbdPair<'_, '_>, has_default_timeouts: bool) -> Outcome {
    let start = Instant::now();
    pair.provision(&PAIR)?;
    for section in pair.guide.steps() {
        let began = Instant::now();
        if section.title == WITNESS && !has_default_timeouts {
            add_patient_witness(pair, &section)?;
        } else if guides::tests_watchdog(&section) {
            pair.cluster.let_watchdog_fire(&section)?;
        } else {
            pair.cluster.follow(&section)?;
        }
        println!("  {}: {}", section.title, seconds(began.elapsed()));
    }
    pair.follow(STATUS)?;
    pair.show_status(1, "after the guide")?;
    Ok(format!("the database ran {} after the guests had booted", seconds(start.elapsed())))
}

/// Adds the witness, which is the cluster's tie-breaker, with long timeouts. With the default ones,
/// the heartbeats and the polling of the witness can take up most of an emulated processor, even if
/// cman is optimized. PostgreSQL then does not start in time.
fn add_patient_witness(pair: &mut DrbdPair<'_, '_>, section: &Section) -> Result<()> {
    pair.cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
    // The command fails if the witness is too slow for the polling period that it has chosen. It
    // still adds the witness, and the period is lengthened below.
    if let Err(why) = pair.cluster.follow(section) {
        ensure!(format!("{why:#}").contains("does not answer in time"), why);
    }
    pair.cluster.run_on(1, LONG_TIMES)?;
    pair.wait_for(1, "cman witness status")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block would go untested if it did not say on which machine it runs, or if its heading was
    /// renamed.
    #[test]
    fn every_block_of_the_guide_is_run() {
        let guide = Guide::read().unwrap();
        let headings = [
            THIRD_VOTE,
            FAILOVER,
            STATUS,
            NEW_DISK,
            NEW_MACHINE,
            OVERRIDE,
            SPLIT_BRAIN,
            FILE_SYSTEM,
        ];
        let later: usize =
            headings.map(|heading| guide.blocks(heading).unwrap().len()).iter().sum();
        let printed = include_str!("../../../../docs/manual/drbd.md").matches("```sh").count();
        assert_eq!(guide.installation.len() + guide.steps().len() + later, printed);
    }
}
