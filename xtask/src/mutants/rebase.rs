//! `cargo xtask mutants --rebase` fits the mutants to sources that have changed around them. A
//! *mutant* is a patch that breaks the protocol on purpose, to prove that a test detects the fault.
//!
//! `git apply` rejects a patch as soon as one line of its context differs, so even a new comment
//! can break a mutant. This module searches for the patched place more leniently. It ignores
//! comments, empty lines and indentation, needs only a part of the context, and follows code that
//! has moved to another file of the same crate.
//!
//! It never guesses. If the lines that a mutant replaces have changed themselves, or if two places
//! fit equally well, the patch is left as it is, and somebody has to write it anew.

use super::{Mutant, PATCHES};
use crate::repository;
use anyhow::{Context, Result, bail, ensure};
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fs,
    io::Write,
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The lines of source files, by their paths in the repository.
type Sources = BTreeMap<PathBuf, Vec<String>>;

/// A group of adjacent changed lines in a patch, together with the old lines around it.
#[derive(Debug, Default)]
struct Edit {
    before: Vec<String>,
    removed: Vec<String>,
    added: Vec<String>,
    after: Vec<String>,
}

/// A place at which an edit fits.
#[derive(Debug)]
struct Place {
    file: PathBuf,
    /// The indexes of the lines to replace.
    lines: Range<usize>,
    /// How many lines of the edit's context are found around them.
    matching_context: usize,
}

/// Rewrites each patch that no longer applies, and fails if some have to be written anew.
pub(super) fn run(mutants: &[Mutant]) -> Result<()> {
    let mut failures = 0;
    for mutant in mutants {
        let path = repository::root().join(PATCHES).join(format!("{}.patch", mutant.name));
        if applies(&path)? {
            continue;
        }
        match rebased(&fs::read_to_string(&path)?) {
            Ok(patch) => {
                fs::write(&path, patch)?;
                println!("{}: rebased", mutant.name);
            }
            Err(reason) => {
                failures += 1;
                println!("{}: NOT REBASED: {reason:#}", mutant.name);
            }
        }
    }
    ensure!(failures == 0, "{failures} patches in {PATCHES} have to be written anew by hand");
    println!("All patches apply. Run the rebased mutants to see that they are still caught.");
    Ok(())
}

/// Whether the patch in this file applies to the sources as they are.
pub(super) fn applies(patch: &Path) -> Result<bool> {
    let mut git = Command::new("git");
    git.args(["apply", "--check"]).arg(patch).current_dir(repository::root());
    Ok(git.output().context("cannot run git")?.status.success())
}

/// Returns a patch with the same header that makes the same edits in today's sources.
fn rebased(patch: &str) -> Result<String> {
    let (mut result, parts) = split(patch);

    let mut mutated = Sources::new();
    for part in parts {
        let file = part.lines().find_map(|line| line.strip_prefix("+++ b/"));
        let file = Path::new(file.context("a part of the patch names no file")?.trim_end());
        let mut sources = sources_of_crate(file)?;
        sources.extend(mutated.clone());

        // An edit changes the context of its neighbours, so all places are found before the first
        // edit is made. They are then made from the bottom up, which keeps the indexes valid.
        let mut placed = Vec::new();
        for edit in edits(part) {
            placed.push((best_place(&edit, file, &sources)?, edit));
        }
        placed.sort_by_key(|(place, _)| Reverse(place.lines.start));
        for (place, edit) in placed {
            let original = sources.get(&place.file).cloned().unwrap_or_default();
            mutated.entry(place.file).or_insert(original).splice(place.lines, edit.added);
        }
    }

    for (file, lines) in &mutated {
        result += &difference(file, lines)?;
    }
    Ok(result)
}

/// Splits a patch into its header and its parts, one for each file. The line `diff --git` before a
/// part is optional.
fn split(patch: &str) -> (String, Vec<&str>) {
    let mut parts = patch.split("\n--- a/");
    let start = parts.next().unwrap_or_default();
    let header = start.split("\ndiff --git ").next().unwrap_or_default();
    (format!("{header}\n"), parts.collect())
}

/// Reads all Rust files of the crate to which a file belongs, or used to belong.
fn sources_of_crate(file: &Path) -> Result<Sources> {
    let root = repository::root();
    let directory = file.ancestors().find(|parent| root.join(parent).join("Cargo.toml").exists());
    let directory = directory.unwrap_or(file);

    let mut sources = Sources::new();
    for path in repository::files()? {
        if path.starts_with(directory) && path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(root.join(&path))?;
            sources.insert(path, text.lines().map(str::to_owned).collect());
        }
    }
    Ok(sources)
}

/// Splits the part of a patch about one file into its edits.
fn edits(part: &str) -> Vec<Edit> {
    let is_changed = |line: &&str| line.starts_with(['-', '+']);
    let marked_with = |marks: &[char], lines: &[&str]| -> Vec<String> {
        lines.iter().filter_map(|line| line.strip_prefix(marks)).map(str::to_owned).collect()
    };

    let mut edits = Vec::new();
    for hunk in part.split("\n@@").skip(1) {
        let lines: Vec<&str> = hunk.lines().skip(1).collect();
        let mut start = 0;
        for group in lines.chunk_by(|a, b| is_changed(a) == is_changed(b)) {
            let end = start + group.len();
            if group.iter().all(is_changed) {
                edits.push(Edit {
                    before: marked_with(&[' ', '-'], &lines[..start]),
                    removed: marked_with(&['-'], group),
                    added: marked_with(&['+'], group),
                    after: marked_with(&[' ', '-'], &lines[end..]),
                });
            }
            start = end;
        }
    }
    edits
}

/// Finds the place whose surroundings are most like the context of an edit. Other files are
/// considered only if the edit fits nowhere in the file that the patch names.
fn best_place(edit: &Edit, named: &Path, sources: &Sources) -> Result<Place> {
    let mut candidates: Vec<Place> =
        sources.iter().flat_map(|(file, lines)| places(edit, file, lines)).collect();
    if candidates.iter().any(|place| place.file == named) {
        candidates.retain(|place| place.file == named);
    }
    candidates.sort_by_key(|place| place.matching_context);

    let line = edit.removed.iter().chain(&edit.after).next().map_or("", |line| line.trim());
    let Some(best) = candidates.pop() else {
        bail!("the code at `{line}` in {} has changed", named.display());
    };
    let has_rival = candidates.iter().any(|other| other.matching_context == best.matching_context);
    ensure!(!has_rival, "`{line}` fits at several places");
    Ok(best)
}

/// Lists the places in one file at which an edit fits.
fn places(edit: &Edit, file: &Path, lines: &[String]) -> Vec<Place> {
    let (indexes, code) = code_lines(lines);
    let (_, before) = code_lines(&edit.before);
    let (_, removed) = code_lines(&edit.removed);
    let (_, after) = code_lines(&edit.after);

    let mut places = Vec::new();
    for start in 0..code.len() {
        if !code[start..].starts_with(&removed) {
            continue;
        }
        let end = start + removed.len();
        let above = equal_lines(code[..start].iter().rev(), before.iter().rev());
        let below = equal_lines(code[end..].iter(), after.iter());

        // Only its neighbours identify the place of an insertion, so both have to be there.
        let (fits, lines) = if removed.is_empty() {
            (above > 0 && below > 0, indexes[start]..indexes[start])
        } else {
            (above + below > 0, indexes[start]..indexes[end - 1] + 1)
        };
        if fits {
            places.push(Place { file: file.to_owned(), lines, matching_context: above + below });
        }
    }
    places
}

/// Returns the indexes and the unindented texts of the lines that are neither empty nor comments.
fn code_lines(lines: &[String]) -> (Vec<usize>, Vec<&str>) {
    let trimmed = lines.iter().map(|line| line.trim()).enumerate();
    trimmed.filter(|(_, line)| !line.is_empty() && !line.starts_with("//")).unzip()
}

/// Counts how many lines are equal before the first difference.
fn equal_lines<T: PartialEq>(a: impl Iterator<Item = T>, b: impl Iterator<Item = T>) -> usize {
    a.zip(b).take_while(|(a, b)| a == b).count()
}

/// Returns the part of a patch that turns a file into these lines.
fn difference(file: &Path, mutated: &[String]) -> Result<String> {
    let old_name = format!("a/{}", file.display());
    let new_name = format!("b/{}", file.display());

    let mut diff = Command::new("diff");
    diff.args(["--unified", "--label", &old_name, "--label", &new_name]);
    diff.arg(repository::root().join(file)).arg("-");
    let mut diff = diff.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    writeln!(diff.stdin.take().context("diff has no input")?, "{}", mutated.join("\n"))?;

    let hunks = String::from_utf8(diff.wait_with_output()?.stdout)?;
    ensure!(!hunks.is_empty(), "the patch no longer changes {}", file.display());
    Ok(format!("diff --git {old_name} {new_name}\n{hunks}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REMOVES_WAIT: &str = "+++ b/a.rs\n@@ -1,3 +1,2 @@\n ask();\n-wait();\n act();\n";
    const INSERTS_RETURN: &str = "+++ b/a.rs\n@@ -1,2 +1,3 @@\n ask();\n+return;\n wait();\n";

    /// Returns the file and the lines at which the only edit of a patch for `a.rs` is placed.
    fn place_of(patch: &str, files: &[(&str, &str)]) -> Result<(String, Range<usize>)> {
        let mut sources = Sources::new();
        for (name, text) in files {
            sources.insert(name.into(), text.lines().map(str::to_owned).collect());
        }
        let place = best_place(&edits(patch)[0], Path::new("a.rs"), &sources)?;
        Ok((place.file.display().to_string(), place.lines))
    }

    #[test]
    fn a_patch_has_the_same_parts_with_and_without_the_line_of_git() {
        let expected = ("# rule: R-85\n\n".to_owned(), vec!["a.rs\n+++ b/a.rs\n"]);

        assert_eq!(split("# rule: R-85\n\n--- a/a.rs\n+++ b/a.rs\n"), expected);
        assert_eq!(split("# rule: R-85\n\ndiff --git a b\n--- a/a.rs\n+++ b/a.rs\n"), expected);
    }

    #[test]
    fn comments_empty_lines_and_indentation_do_not_hide_the_place() {
        let files = [("a.rs", "ask();\n\n// The lease must end first.\n    wait();\nact();")];

        assert_eq!(place_of(REMOVES_WAIT, &files).unwrap(), ("a.rs".into(), 3..4));
        assert_eq!(place_of(INSERTS_RETURN, &files).unwrap(), ("a.rs".into(), 3..3));
    }

    #[test]
    fn the_place_with_more_of_the_context_wins() {
        let files = [("a.rs", "ask();\nwait();\nlog();\nask();\nwait();\nact();")];

        assert_eq!(place_of(REMOVES_WAIT, &files).unwrap(), ("a.rs".into(), 4..5));
    }

    #[test]
    fn code_is_followed_into_another_file() {
        let files = [("a.rs", "other();"), ("b.rs", "ask();\nwait();\nact();")];

        assert_eq!(place_of(REMOVES_WAIT, &files).unwrap(), ("b.rs".into(), 1..2));
    }

    #[test]
    fn a_patch_is_not_rebased_if_its_own_line_has_changed() {
        let error = place_of(REMOVES_WAIT, &[("a.rs", "ask();\nsleep();\nact();")]).unwrap_err();

        assert_eq!(error.to_string(), "the code at `wait();` in a.rs has changed");
    }

    #[test]
    fn a_patch_is_not_rebased_if_two_places_fit_equally_well() {
        let files = [("a.rs", "ask();\nwait();\nlog();\nwait();\nact();")];

        let error = place_of(REMOVES_WAIT, &files).unwrap_err();

        assert_eq!(error.to_string(), "`wait();` fits at several places");
    }
}
