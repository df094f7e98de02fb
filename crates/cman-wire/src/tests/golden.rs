//! Compares the encoding of one sample frame of each kind with `golden.txt`, so that the format
//! cannot change unnoticed. Each line of that file has the name of a frame and its bytes in hex.
//!
//! An intended change needs a new wire version. `REWRITE=1 cargo test -p cman-wire golden` then
//! rewrites the file, and the difference can be reviewed.

use super::samples;
use crate::{Frame, WIRE_VERSION, codec};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/golden.txt");

fn variant_name(frame: &Frame) -> String {
    let text = format!("{frame:?}");
    text.split('(').next().unwrap_or_default().to_owned()
}

fn golden_line(frame: &Frame) -> String {
    let mut bytes = Vec::new();
    codec::encode(frame, &mut bytes);
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{} {hex}\n", variant_name(frame))
}

pub(super) fn bytes_of(hex: &str) -> Vec<u8> {
    let digits: Vec<u32> = hex.chars().filter_map(|digit| digit.to_digit(16)).collect();
    let byte = |pair: &[u32]| u8::try_from(pair[0] * 16 + pair[1]).unwrap();
    digits.chunks_exact(2).map(byte).collect()
}

#[test]
fn the_format_has_not_changed() {
    let text: String = samples::all().iter().map(golden_line).collect();
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(FILE, &text).unwrap();
    }

    let golden = std::fs::read_to_string(FILE).unwrap();
    for (now, before) in text.lines().zip(golden.lines()) {
        assert_eq!(now, before);
    }
    assert_eq!(text.lines().count(), golden.lines().count());
}

#[test]
fn the_stored_bytes_decode_to_the_samples() {
    let golden = std::fs::read_to_string(FILE).unwrap();
    let mut frames = Vec::new();
    for line in golden.lines() {
        let (_, hex) = line.split_once(' ').unwrap();
        frames.extend(codec::decode(WIRE_VERSION, &bytes_of(hex)).unwrap().frames);
    }
    assert_eq!(frames, samples::all());
}

#[test]
fn there_is_a_sample_of_every_kind() {
    // No frame has the kind 20.
    let kinds: Vec<u8> = samples::all().iter().map(codec::kind).collect();
    assert_eq!(kinds, (1..=30).filter(|kind| *kind != 20).collect::<Vec<u8>>());
}
