//! Sets how long an interruption is tolerated.

use crate::{
    draft::{Draft, Edited},
    error::EditError,
    find, watchdog_timeout,
};
use cman_config::EditableFile;
use cman_types::FeatureLevel;
use core::time::Duration;

/// Sets the tolerance of the cluster, and raises the feature level if necessary. The timeout of the
/// watchdog follows, unless the user has chosen it.
///
/// # Errors
/// The file is not XML.
pub fn set_tolerance(file: &EditableFile, tolerance: Duration) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.set(root, "tolerance", tolerance.as_millis());
    draft.require_level(root, FeatureLevel::TOLERANCE);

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
    fn the_setting_comes_with_its_level_and_keeps_the_token_timeout() {
        let tolerance = Duration::from_millis(2500);
        for token_ms in [None, Some(900)] {
            let text = cman_config::template("alpha", &[(1, "n1")], token_ms);
            let file = EditableFile::read("cluster.conf", text.as_bytes()).unwrap();
            let edited = set_tolerance(&file, tolerance).unwrap();
            let config = cman_config::parse("", &edited.bytes).unwrap().config;
            assert_eq!(
                (config.tolerance, config.feature_level),
                (Some(tolerance), FeatureLevel(5))
            );
            assert_eq!(config.token, Duration::from_millis(token_ms.unwrap_or(1800)));

            let file = EditableFile::read("cluster.conf", &edited.bytes).unwrap();
            assert_eq!(set_tolerance(&file, tolerance).unwrap().bytes, edited.bytes);
        }
    }
}
