//! Fuzzes the decoder of announcements. An *announcement* is a list of tagged values in which a
//! daemon tells the other nodes about itself, for example about its release.

use crate::samples;
use cman_diagnosis::announcement::Announcement;

/// Checks that a decoded announcement is unchanged after it is encoded and decoded again.
pub fn check(bytes: &[u8]) {
    let announcement = Announcement::decode(bytes);
    assert_eq!(Announcement::decode(&announcement.encode()), announcement);
}

/// Returns each tagged value that a release has announced, and one input with all of them.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = samples::values_of_releases("announcement.txt");
    seeds.push(seeds.concat());
    seeds
}
