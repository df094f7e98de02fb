//! What the tests of DRBD share: access to the files in `samples`, which are recorded output of
//! DRBD 8.4.11 with drbd-utils 9.22.

mod parsers;
mod replica;
mod status;

use super::ResourceState;

/// The output of `drbdsetup events2` in a named situation.
macro_rules! events {
    ($situation:literal) => {
        include_str!(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/src/drbd/samples/events2-",
            $situation,
            ".txt"
        ))
    };
}
use events;

fn state(output: &str) -> ResourceState {
    ResourceState::parse(output).unwrap().unwrap()
}
