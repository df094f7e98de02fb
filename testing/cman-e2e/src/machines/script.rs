//! The scripts of tests run under `sh -e`. This module covers two places where the shell ignores
//! that option, and would let a failed check pass.

use anyhow::{Result, ensure};
use std::time::Duration;

/// Refuses a script such as `! pidof nginx; ls`. The shell never stops at a negated command, so its
/// result counts only at the end of a script. Quotes are not parsed: this catches slips, no more.
pub(super) fn ensure_no_check_is_ignored(script: &str) -> Result<()> {
    let all_but_last = script.trim_end().rsplit([';', '\n']).skip(1);
    for command in all_but_last.map(str::trim) {
        let continues = command.ends_with(['&', '|', '\\']) || command.starts_with("! {");
        let is_negated = command.starts_with("! ") || command.contains("&& ! ");
        ensure!(
            !is_negated || continues,
            "the shell would ignore the result of `{command}`: run it as a script of its own"
        );
    }
    Ok(())
}

/// A script that repeats another one until it succeeds, and prints its last output after the limit.
/// Each round has a shell of its own, because `-e` has no effect in the condition of a loop.
pub(super) fn repeated(script: &str, limit: Duration) -> String {
    let quoted = script.replace('\'', r"'\''");
    let seconds = limit.as_secs();
    format!(
        "end=$(($(date +%s) + {seconds}))
        until last=$(sh -ec '{quoted}' 2>&1); do
            test $(date +%s) -lt $end || {{ echo \"$last\"; exit 1; }}
            sleep 0.5
        done"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::run;

    #[test]
    fn a_negated_command_must_reach_the_end_of_its_script() {
        for script in ["! a; b", "a && ! b; c", "a\n  ! b | c\nd"] {
            assert!(ensure_no_check_is_ignored(script).is_err(), "{script}");
        }
        for script in ["a; ! b\n", "! a &&\n! b", "! { a; b; } | c", "test ! -e a; b"] {
            assert!(ensure_no_check_is_ignored(script).is_ok(), "{script}");
        }
    }

    #[test]
    fn each_round_stops_at_its_first_failing_command() {
        let once = |script| run("sh", &["-ec", &repeated(script, Duration::ZERO)]);
        assert!(once("test 'a b' = \"a b\"; true").is_ok());
        assert!(once("false; true").is_err());
    }
}
