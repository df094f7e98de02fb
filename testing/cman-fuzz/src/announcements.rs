//! Fuzzes the decoder of announcements. An *announcement* is a list of tagged values in which a
//! daemon tells the other nodes about itself, for example about its release.

use cman_diagnosis::announcement::Announcement;

/// Checks that a decoded announcement is unchanged after it is encoded and decoded again.
pub fn check(bytes: &[u8]) {
    let announcement = Announcement::decode(bytes);
    assert_eq!(Announcement::decode(&announcement.encode()), announcement);
}

/// Returns an announcement with a few values. The corpus has the other kinds of values.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let announcement = Announcement {
        release: Some("1.2.3".into()),
        prepared_for: Some(7),
        withdrawal: Some("reason".into()),
        ..Announcement::default()
    };
    vec![announcement.encode()]
}
