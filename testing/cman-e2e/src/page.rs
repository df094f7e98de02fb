//! Extracts the shell commands from a page of the manual, so that tests can run them as printed.
//!
//! Each code block that is marked as `sh` becomes one script. The paragraph before it, or else its
//! heading, says where it runs: `on every machine` or `on n1`. Blocks without such a place are
//! skipped.
//!
//! A machine joins a cluster with an *invitation*, which is a token that an earlier command has
//! printed. The manual writes `LINE` in its place.

use anyhow::{Context, Result, ensure};
use std::{fs, path::Path};

/// Stands for an invitation in the manual.
const PLACEHOLDER: &str = "LINE";
const INVITATION_PREFIX: &str = "cman-invite";

/// A script that installs a fake `mail`, which appends each message to `/var/log/mails`. The guides
/// of the manual use `mail` for alerts.
pub const FAKE_MAIL: &str = r"rm -f /usr/bin/mail
printf '#!/bin/sh\ncat >>/var/log/mails\n' >/usr/bin/mail
chmod +x /usr/bin/mail";

/// The machines that a script is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// All machines, at the same time.
    Every,
    /// The machine with this number.
    One(usize),
}

/// A block of commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The heading above it, of any level.
    pub title: String,
    /// Where it runs.
    pub place: Place,
    /// The commands.
    pub script: String,
}

impl Section {
    /// Returns the script as a person would run it: it stops at the first failure, and `LINE` is
    /// replaced with this machine's invitation. `printed` is the output that [`remember`] has kept.
    #[must_use]
    pub fn typed(&self, printed: &str) -> String {
        // `cman init` prints one invitation for each machine, below a heading with its name.
        let own_part = match self.place {
            Place::One(machine) => printed.split_once(&format!("On n{machine}:\n")),
            Place::Every => None,
        };
        let mut words = own_part.map_or(printed, |(_, rest)| rest).split_whitespace();
        let invitation = words.find(|word| word.starts_with(INVITATION_PREFIX)).unwrap_or_default();
        format!("set -e\n{}", self.script).replace(PLACEHOLDER, invitation)
    }
}

/// Stores the output of a block in `kept` if it contains invitations, which later blocks need.
pub fn remember(kept: &mut String, printed: String) {
    if printed.contains(INVITATION_PREFIX) {
        *kept = printed;
    }
}

/// Reads the blocks of a page, whose `name` is a path in the repository. Fails if there are none.
pub fn read(name: &str) -> Result<Vec<Section>> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name);
    let text =
        fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    // The stores of the tests have no certificate.
    let sections = sections(&text.replace("https://nas:", "http://nas:"));
    ensure!(!sections.is_empty(), "{name} has no commands with a place");
    Ok(sections)
}

/// The manual's commands that upgrade the node with this name. They expect the new package in the
/// current directory.
pub fn upgrade_commands(node: &str) -> Result<String> {
    let blocks = read("docs/manual/restarting.md")?;
    let block = blocks.iter().find(|block| block.title == "Rolling restart and upgrade");
    Ok(block.context("the manual has no commands for an upgrade")?.script.replace("n3", node))
}

/// The manual's steps for an upgrade that needs a stop of all nodes. They expect the new package in
/// the current directory.
pub fn upgrade_steps(has_pacemaker: bool) -> Result<Vec<Section>> {
    let mut steps = read("docs/manual/releases.md")?;
    steps.retain(|step| has_pacemaker || !step.title.contains("Pacemaker"));
    Ok(steps)
}

fn sections(text: &str) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut title = "";
    // The latest paragraph since the last heading or code block.
    let mut paragraph = String::new();
    let mut paragraph_ended = false;

    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(language) = line.strip_prefix("```") {
            let block = lines.by_ref().take_while(|line| *line != "```");
            let script: String = block.flat_map(|line| [line, "\n"]).collect();
            let place = place_in(&paragraph).or_else(|| place_in(title));
            if let (Some(place), "sh") = (place, language) {
                sections.push(Section { title: title.to_owned(), place, script });
            }
            paragraph.clear();
        } else if let Some(heading) = line.strip_prefix("##") {
            title = heading.trim_start_matches('#').trim();
            paragraph.clear();
        } else if line.is_empty() {
            paragraph_ended = true;
        } else {
            if std::mem::take(&mut paragraph_ended) {
                paragraph.clear();
            }
            paragraph.extend([line, " "]);
        }
    }
    sections
}

/// The last place that a text names.
fn place_in(text: &str) -> Option<Place> {
    let words: Vec<_> =
        text.split([' ', ',', ':', '`', '.']).filter(|word| !word.is_empty()).collect();
    let place = |index: usize| match words.get(index..)? {
        [on, "every", "machine", ..] if on.eq_ignore_ascii_case("on") => Some(Place::Every),
        [on, node, ..] if on.eq_ignore_ascii_case("on") => {
            node.strip_prefix('n')?.parse().ok().map(Place::One)
        }
        _ => None,
    };
    (0..words.len()).rev().find_map(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(title: &str, place: Place, script: &str) -> Section {
        Section { title: title.to_owned(), place, script: script.to_owned() }
    }

    #[test]
    fn only_marked_blocks_with_a_place_are_run() {
        let text = "```sh\nno\n```\n## 1. A, on every machine\n```sh\na\n# b\n```\n```\nno\n```\n\
                    ## 2. B, on n2\ntext\n```sh\n## c\n```\n## Others\n```sh\nno\n```\n";
        let wanted = [
            section("1. A, on every machine", Place::Every, "a\n# b\n"),
            section("2. B, on n2", Place::One(2), "## c\n"),
        ];
        assert_eq!(sections(text), wanted);
    }

    #[test]
    fn all_commands_of_the_guides_are_run() {
        let gfs2 = include_str!("../../../docs/manual/gfs2.md");
        let nfs = include_str!("../../../docs/manual/nfs.md");
        let pair = include_str!("../../../docs/manual/shared-disk.md");
        let upgrade = include_str!("../../../docs/manual/releases.md");
        for text in [gfs2, nfs, pair, upgrade] {
            assert_eq!(sections(text).len(), text.matches("```sh").count());
        }
    }

    /// The tests with virtual machines run the last step only from the guide for two machines, so
    /// the other guide must not differ.
    #[test]
    fn both_guides_for_gfs2_end_with_the_same_commands() {
        for title in ["Set up alerts", "Test a failure"] {
            let [three, two] = ["gfs2", "shared-disk"].map(|page| {
                let sections = read(&format!("docs/manual/{page}.md")).unwrap();
                sections.into_iter().find(|section| section.title.ends_with(title)).unwrap().script
            });
            assert_eq!(three, two);
        }
    }

    #[test]
    fn each_machine_uses_its_own_invitation() {
        let mut kept = String::new();
        let init = "On n2:\n  cman join cman-invite-a\nOn n3:\n  cman join cman-invite-b\n";
        remember(&mut kept, init.to_owned());
        remember(&mut kept, "n2 has joined".to_owned());
        let typed = |machine| section("A", Place::One(machine), "join LINE").typed(&kept);
        assert_eq!([2, 3].map(typed), ["set -e\njoin cman-invite-a", "set -e\njoin cman-invite-b"]);
    }

    #[test]
    fn the_paragraph_before_a_block_names_another_place() {
        let text = "### A, on n1\n\nOn n4.\n\nNot on n3, on\nn2:\n```sh\na\n```\n```sh\nb\n```\n\
                    ## B\nOn every machine:\n\n```sh\nc\n```\n";
        let wanted = [
            section("A, on n1", Place::One(2), "a\n"),
            section("A, on n1", Place::One(1), "b\n"),
            section("B", Place::Every, "c\n"),
        ];
        assert_eq!(sections(text), wanted);
    }
}
