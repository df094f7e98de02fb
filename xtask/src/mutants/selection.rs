//! Selects the mutants that run before a release. A *mutant* is a patch that breaks the protocol on
//! purpose, to prove that a checker of the simulator detects the fault.
//!
//! Running all mutants takes hours. Running only the changed ones is not enough either: a change
//! that weakens a checker touches no patch, so it would never be noticed. Each release therefore
//! also runs a tenth of all mutants, and the next release runs the next tenth.

use super::PATCHES;
use crate::{releases, repository};
use anyhow::Result;
use cman_e2e::command::run as run_command;
use cman_types::hash::fnv_1a;

/// After this many releases, every mutant has had its turn.
const ROTATION_RELEASES: u64 = 10;

/// The options of `cargo xtask mutants` that select a subset. Given together, they add up.
#[derive(Debug, clap::Args)]
pub(super) struct Subset {
    /// Select the mutants whose patch is new or has changed since the last release
    #[arg(long, conflicts_with = "names")]
    changed: bool,
    /// Select the tenth of all mutants whose turn it is in the next release; adds to --changed
    #[arg(long, conflicts_with = "names")]
    tenth: bool,
}

/// A [`Subset`], resolved with the help of git and `releases.toml`.
#[derive(Debug)]
pub(super) struct Selection {
    /// The names of the mutants that are selected because their patch has changed.
    changed: Vec<String>,
    /// The number of releases so far, if the tenth of the next release is selected.
    earlier_releases: Option<u64>,
}

impl Subset {
    /// Returns `None` if neither option was given, so that all mutants run.
    pub(super) fn resolve(&self) -> Result<Option<Selection>> {
        if !self.changed && !self.tenth {
            return Ok(None);
        }
        let mut selection = Selection { changed: Vec::new(), earlier_releases: None };
        if self.changed {
            selection.changed = changed_since(&releases::last()?.commit)?;
        }
        if self.tenth {
            // A release is entered into the file only after it has passed its checks, so a check
            // that is repeated after a correction runs the same tenth again.
            selection.earlier_releases = Some(releases::count()?.try_into()?);
        }
        Ok(Some(selection))
    }
}

impl Selection {
    /// Whether the mutant with this name runs.
    pub(super) fn contains(&self, name: &str) -> bool {
        let has_changed = self.changed.iter().any(|changed| changed == name);
        has_changed || self.earlier_releases.is_some_and(|releases| has_its_turn(name, releases))
    }
}

/// Whether a mutant belongs to the tenth that runs after this many releases.
///
/// The turn depends on nothing but the name. With a position in the list, each added mutant would
/// shift the later ones, and some could miss their turn again and again. The hasher of the standard
/// library would not do either, because its result may change with the version of Rust.
fn has_its_turn(name: &str, earlier_releases: u64) -> bool {
    fnv_1a(name.as_bytes()) % ROTATION_RELEASES == earlier_releases % ROTATION_RELEASES
}

/// The names of the patches that differ from those of a commit. A patch changes with the code that
/// it breaks.
fn changed_since(commit: &str) -> Result<Vec<String>> {
    let root = repository::text_of(repository::root())?;
    let files = run_command("git", &["-C", root, "diff", "--name-only", commit, "--", PATCHES])?;
    let name = |file: &str| Some(file.rsplit('/').next()?.strip_suffix(".patch")?.to_owned());
    Ok(files.lines().filter_map(name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_names() -> Vec<String> {
        crate::mutants::all().unwrap().into_iter().map(|mutant| mutant.name).collect()
    }

    fn selected(changed: &[String], earlier_releases: Option<u64>) -> Vec<String> {
        let selection = Selection { changed: changed.to_vec(), earlier_releases };
        all_names().into_iter().filter(|name| selection.contains(name)).collect()
    }

    #[test]
    fn any_ten_consecutive_releases_run_each_mutant_once() {
        for first in [0, 6, 19] {
            let releases = first..first + ROTATION_RELEASES;
            let mut run: Vec<_> = releases.flat_map(|count| selected(&[], Some(count))).collect();
            run.sort();
            assert_eq!(run, all_names(), "from release {first} on");
        }
    }

    /// A different hash would reshuffle the turns, and some mutants would wait for up to twice as
    /// many releases.
    #[test]
    fn the_turn_of_a_name_never_changes() {
        assert!(has_its_turn("asked-in-vain", 8));
        assert!(has_its_turn("no-relay", 0));
    }

    #[test]
    fn no_release_runs_much_more_than_a_tenth() {
        let total = all_names().len();
        for releases in 0..ROTATION_RELEASES {
            let count = selected(&[], Some(releases)).len();
            assert!(count <= total / 5, "{count} of {total} after {releases} releases");
        }
    }

    #[test]
    fn a_changed_mutant_runs_once_whether_or_not_it_has_its_turn() {
        let tenth = selected(&[], Some(0));
        let out_of_turn = selected(&[], Some(1)).remove(0);
        let changed = [tenth[0].clone(), out_of_turn.clone()];
        let mut expected = tenth;
        expected.push(out_of_turn);
        expected.sort();
        assert_eq!(selected(&changed, Some(0)), expected);
        assert_eq!(selected(&changed, None).len(), 2);
    }

    #[test]
    fn the_tenth_follows_the_file_of_releases() {
        let selection = Subset { changed: false, tenth: true }.resolve().unwrap().unwrap();
        let file = std::fs::read_to_string(repository::root().join("releases.toml")).unwrap();
        let entries = file.lines().filter(|line| *line == "[[release]]").count();
        assert_eq!(selection.earlier_releases, Some(entries.try_into().unwrap()));
        assert!(selection.changed.is_empty());
    }

    #[test]
    fn without_an_option_all_mutants_run() {
        assert!(Subset { changed: false, tenth: false }.resolve().unwrap().is_none());
    }
}
