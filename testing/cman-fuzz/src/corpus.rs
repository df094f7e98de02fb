//! Stores the *corpus*: the inputs with which the fuzzer has reached new code.
//!
//! The fuzzer wants one file per input, in `fuzz/corpus/TARGET/`. The repository instead keeps one
//! text file per target, `corpus/TARGET.txt`, with one input per line in hexadecimal. [`unpack`]
//! and [`pack`] convert between the two forms.

use crate::Target;
use data_encoding::HEXLOWER;
use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// Longer inputs are not kept.
const KEPT_BYTES_MAX: usize = 2048;

fn text_file(target: &Target) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target.name).with_extension("txt")
}

fn fuzzer_directory(target: &Target) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(target.name)
}

/// Returns the seeds of a target, followed by the inputs in its text file.
///
/// # Errors
/// The file cannot be read.
pub fn inputs(target: &Target) -> io::Result<Vec<Vec<u8>>> {
    let text = match fs::read_to_string(text_file(target)) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text?,
    };
    let decode = |line: &str| HEXLOWER.decode(line.as_bytes()).map_err(io::Error::other);
    let kept = text.lines().map(decode).collect::<io::Result<Vec<_>>>()?;
    Ok([(target.seeds)(), kept].concat())
}

/// Writes all inputs to the directory that the fuzzer uses.
///
/// # Errors
/// A file cannot be read or written.
pub fn unpack(target: &Target) -> io::Result<()> {
    let directory = fuzzer_directory(target);
    fs::create_dir_all(&directory)?;
    for (number, input) in inputs(target)?.iter().enumerate() {
        fs::write(directory.join(number.to_string()), input)?;
    }
    Ok(())
}

/// Replaces the target's text file with the inputs in the fuzzer's directory.
///
/// # Errors
/// A file cannot be read or written.
pub fn pack(target: &Target) -> io::Result<()> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(fuzzer_directory(target))? {
        let input = fs::read(entry?.path())?;
        if input.len() <= KEPT_BYTES_MAX {
            lines.push(format!("{}\n", HEXLOWER.encode(&input)));
        }
    }

    lines.sort_by_key(|line| (line.len(), line.clone()));
    lines.dedup();
    fs::write(text_file(target), lines.concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TARGETS;
    use cman_types::Prng;

    /// How many random bytes of an input are overwritten. The input is checked after each one.
    const DAMAGED_BYTES: usize = 20;

    /// Returns the configuration files from the tests of `cman-config`.
    fn fixtures() -> Vec<Vec<u8>> {
        let directory =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/cman-config/tests/fixtures");
        fs::read_dir(directory)
            .unwrap()
            .map(|file| fs::read(file.unwrap().path()).unwrap())
            .collect()
    }

    #[test]
    fn all_kept_inputs_pass() {
        for target in TARGETS {
            let inputs = inputs(&target).unwrap();
            assert!(!inputs.is_empty(), "{}", target.name);
            for input in &inputs {
                (target.check)(input);
            }
        }

        for file in fixtures() {
            crate::configuration::configuration(&file);
        }
    }

    #[test]
    fn damaged_inputs_pass() {
        let mut prng = Prng::new(1);
        for target in TARGETS {
            for mut input in inputs(&target).unwrap() {
                for _ in 0..DAMAGED_BYTES {
                    let at = usize::try_from(prng.below(input.len().max(1) as u64)).unwrap();
                    if let Some(byte) = input.get_mut(at) {
                        *byte = prng.next_u64().to_le_bytes()[0];
                    }
                    (target.check)(&input);
                }
            }
        }
    }
}
