//! What another daemon announces about itself.

use crate::samples;
use cman_diagnosis::announcement::Announcement;

/// An announcement that was read can be written, and then means the same.
pub fn check(bytes: &[u8]) {
    let announcement = Announcement::decode(bytes);
    assert_eq!(Announcement::decode(&announcement.encode()), announcement);
}

/// Each value alone, and all of them together.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = samples::values_of_releases("announcement.txt");
    seeds.push(seeds.concat());
    seeds
}
