//! Runs each scenario of the simulator as a test with its own name. A scenario is a fixed sequence
//! of faults in a simulated cluster.
//!
//! Most scenarios are Rust functions. The others are text files with commands and their expected
//! output, and the names of their tests begin with `text::`.

use cman_sim::{
    scenarios::{self, Scenario},
    text::{self, File},
};
use libtest_mimic::{Arguments, Failed, Trial};
use std::{env, fs, io, path::Path, process::ExitCode};

/// The simulator spends most of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> io::Result<ExitCode> {
    let mut tests: Vec<Trial> = scenarios::all().into_iter().map(test_of).collect();
    for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios"))? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".txt") {
            tests.push(Trial::test(format!("text::{name}"), move || play(&entry.path())));
        }
    }
    Ok(libtest_mimic::run(&Arguments::from_args(), tests).exit_code())
}

fn test_of(scenario: Scenario) -> Trial {
    let is_slow = scenario.is_slow();
    let seed = 1;
    let prints_log = false;
    Trial::test(scenario.name.clone(), move || {
        Ok(scenarios::run(&scenario, seed, prints_log).check?)
    })
    .with_ignored_flag(is_slow)
}

/// Runs a text scenario, and compares its output with the file. If `REWRITE` is set, it updates the
/// file instead of failing.
fn play(path: &Path) -> Result<(), Failed> {
    let expected = fs::read_to_string(path)?;
    let played = text::play(&File::parse(&expected)?)?.to_text();
    if played == expected {
        return Ok(());
    }

    if env::var_os("REWRITE").is_some() {
        return Ok(fs::write(path, played)?);
    }
    let hint = "If this is meant: REWRITE=1 cargo xtask test text::, then read the diff.";
    Err(format!("{}\n{hint}", difference(&expected, &played)).into())
}

/// The first line that differs.
fn difference(expected: &str, played: &str) -> String {
    let same = expected.lines().zip(played.lines()).take_while(|(old, new)| old == new).count();
    let [old, new] = [expected, played].map(|text| text.lines().nth(same).unwrap_or("the end"));
    format!("line {}\n  expected: {old}\n  came:     {new}", same + 1)
}
