//! Sets the attribute `tolerance` of `cluster.conf`. It is the longest network outage, or pause of
//! a machine, that has no effect on the cluster.

use crate::{
    draft::{Draft, Edited},
    error::EditError,
    find, watchdog_timeout,
};
use cman_config::EditableFile;
use core::time::Duration;

/// Sets the tolerance of the cluster. The timeout of the watchdog follows, unless the user has
/// chosen it.
pub fn set_tolerance(file: &EditableFile, tolerance: Duration) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.set(root, "tolerance", tolerance.as_millis());

    if let Some(guard) = find::child(root, "guard") {
        let old_ms = find::number(root, "tolerance").unwrap_or_default();
        let old_tolerance = Duration::from_millis(old_ms.into());
        watchdog_timeout::adjust(&mut draft, guard, old_tolerance, tolerance);
    }
    draft.finish(root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_the_tolerance_keeps_the_token_timeout() {
        let tolerance = Duration::from_millis(2500);
        let default_token_ms = 1800;
        for token_ms in [None, Some(900)] {
            let text = cman_config::template("alpha", &[(1, "n1")], token_ms);
            let file = EditableFile::read("cluster.conf", text.as_bytes()).unwrap();
            let edited = set_tolerance(&file, tolerance).unwrap();
            let config = cman_config::parse("", &edited.bytes).unwrap().config;
            assert_eq!(config.tolerance, Some(tolerance));
            assert_eq!(config.token, Duration::from_millis(token_ms.unwrap_or(default_token_ms)));

            // Setting the same tolerance again changes nothing.
            let file = EditableFile::read("cluster.conf", &edited.bytes).unwrap();
            assert_eq!(set_tolerance(&file, tolerance).unwrap().bytes, edited.bytes);
        }
    }
}
