//! Remembers in `caught.txt` which seed of the simulator last caught each mutant.
//!
//! A *mutant* is a patch that breaks the protocol on purpose, and a seed has *caught* it if that
//! simulation fails. The simulator is deterministic, so the same seed usually catches the mutant
//! again. Only if it does not is a search through hundreds of seeds needed.

use super::{CaughtAt, PATCHES};
use crate::repository;
use anyhow::{Context, Result};
use std::{collections::BTreeMap, fs, path::PathBuf};

const HEAD: &str = "# Where each mutant was caught last. `cargo xtask mutants` tries this first, \
                    and updates it.\n";

/// The last catches, by name of the mutant.
#[derive(Debug, Default)]
pub(super) struct LastCatches(BTreeMap<String, CaughtAt>);

fn path() -> PathBuf {
    repository::root().join(PATCHES).join("caught.txt")
}

impl LastCatches {
    /// Reads the file. A missing file is empty.
    pub(super) fn read() -> Result<Self> {
        match fs::read_to_string(path()) {
            Ok(text) => Ok(Self::parse(&text)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).context("cannot read the last catches of mutants"),
        }
    }

    /// Parses lines of the form `NAME KIND SEED`. Others are ignored, which at worst causes a
    /// search.
    fn parse(text: &str) -> Self {
        let catch = |line: &str| {
            let mut words = line.split(' ');
            let name = words.next()?;
            let kind = words.next()?;
            let seed = words.next()?.parse().ok()?;
            let at = match kind {
                "silent" => CaughtAt::Silent(seed),
                "seed" => CaughtAt::Seed(seed),
                "permanent" => CaughtAt::Permanent(seed),
                "services" => CaughtAt::Services(seed),
                "files" => CaughtAt::Files(seed),
                _ => return None,
            };
            Some((name.to_owned(), at))
        };
        Self(text.lines().filter(|line| !line.starts_with('#')).filter_map(catch).collect())
    }

    fn to_text(&self) -> String {
        let line = |(name, at): (&String, &CaughtAt)| match at {
            CaughtAt::Silent(seed) => format!("{name} silent {seed}\n"),
            CaughtAt::Seed(seed) => format!("{name} seed {seed}\n"),
            CaughtAt::Permanent(seed) => format!("{name} permanent {seed}\n"),
            CaughtAt::Services(seed) => format!("{name} services {seed}\n"),
            CaughtAt::Files(seed) => format!("{name} files {seed}\n"),
            CaughtAt::Scenario(_) | CaughtAt::Model => String::new(),
        };
        self.0.iter().map(line).fold(HEAD.to_owned(), |text, line| text + &line)
    }

    /// The run in which this mutant was caught last.
    pub(super) fn of(&self, name: &str) -> Option<&CaughtAt> {
        self.0.get(name)
    }

    /// Stores a catch by a seed. Scenarios are named in the patch, and the model has no seeds.
    pub(super) fn update(&mut self, name: &str, at: &CaughtAt) -> Result<()> {
        let has_seed = !matches!(at, CaughtAt::Scenario(_) | CaughtAt::Model);
        if !has_seed || self.0.get(name) == Some(at) {
            return Ok(());
        }
        self.0.insert(name.to_owned(), at.clone());
        fs::write(path(), self.to_text()).context("cannot store the last catches of mutants")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_as_it_was_written() {
        let text = format!("{HEAD}a seed 7\nb permanent 12\n");
        let last = LastCatches::parse(&text);
        assert_eq!(last.of("b"), Some(&CaughtAt::Permanent(12)));
        assert_eq!(last.to_text(), text);
        assert_eq!(LastCatches::parse("a seed x\nb\n").to_text(), HEAD);
    }
}
