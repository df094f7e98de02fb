//! Runs the model checker against a *mutant*: a patch that breaks a rule of the protocol on
//! purpose.
//!
//! The model checker explores all interleavings of one change of the cluster's membership, from an
//! initial state that the patch names. It has caught the mutant if it reports a broken property, or
//! if it panics.

use super::{Catch, CaughtAt, Mutant, Outcome, SourceCopy};
use anyhow::{Context, Result};
use std::process::Command;

/// The model checker explores each initial state a second time, with more losses and crashes. This
/// limits the states that it visits then.
const STATES_MAX: &str = "20000";

/// Runs the model checker that was built in `copy`, to which the mutant is already applied.
pub(super) fn run(copy: &SourceCopy, mutant: &Mutant) -> Result<Outcome> {
    let mut model = Command::new(copy.mutated());
    model.args(["--most", STATES_MAX]).args(&mutant.model).current_dir(&copy.tree);
    let output = model.output().context("cannot run the model")?;
    if output.status.success() {
        return Ok(Outcome::Survived);
    }

    let output_text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    let by =
        broken(&output_text).or_else(|| errors.lines().find(|line| line.contains("panicked at")));
    let by = by.with_context(|| format!("the model failed: {errors}"))?;
    Ok(Outcome::Caught(Catch { at: CaughtAt::Model, by: by.to_owned() }))
}

/// The first property that the model reports as broken.
fn broken(output_text: &str) -> Option<&str> {
    let line = output_text.lines().find_map(|line| line.trim_start().strip_prefix("BROKEN: "))?;
    Some(line.split_once(", after").map_or(line, |(property, _)| property))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_first_broken_property() {
        let output_text = "member dead  12 states\n  BROKEN: virtual synchrony, after 9 steps\n    \
                    Pass\n  BROKEN: one quorum, after 3 steps\n2 properties broken";
        assert_eq!(broken(output_text), Some("virtual synchrony"));
        assert_eq!(broken("12 states, 0 properties broken"), None);
    }
}
