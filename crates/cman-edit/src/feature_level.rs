//! Raises the feature level of a `cluster.conf` (CF-10).
//!
//! The feature level is an attribute of `<cluster>` that says which features the cluster may use.
//! Every node must run a release that supports this level, so edits raise it only as far as they
//! need to.

use crate::{
    draft::{Draft, Edited},
    error::EditError,
    find,
};
use cman_config::{EditableFile, LEVEL_ATTRIBUTE};
use cman_types::FeatureLevel;
use roxmltree::Node;

/// The level of the file with this root element.
pub(crate) fn level(root: Node<'_, '_>) -> u32 {
    find::number(root, LEVEL_ATTRIBUTE).unwrap_or(FeatureLevel::BASE.0.into())
}

impl Draft<'_> {
    /// Raises the level of the file unless it is high enough. A change that adds a setting calls
    /// this, so that the setting and its level come into force together or not at all.
    pub(crate) fn require_level(&mut self, root: Node<'_, '_>, level: FeatureLevel) {
        if self::level(root) < level.0.into() {
            self.set(root, LEVEL_ATTRIBUTE, level);
            self.notes.push(format!(
                "The feature level rises to {level}. Nodes can no longer be downgraded to a \
                 release that does not support it."
            ));
        }
    }
}

/// Raises the feature level of a file, for a feature that has no setting. A file whose level is
/// high enough stays as it is.
pub fn require_level(file: &EditableFile, level: FeatureLevel) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.require_level(root, level);
    draft.finish(root)
}

/// Prepares `new` to replace `present` by raising its feature level to that of `present`, because a
/// cluster refuses a lower level (CF-11). The version stays as it is. If `present` is invalid,
/// `new` is returned unchanged.
pub fn keep_level(present: &EditableFile, new: &EditableFile) -> Result<EditableFile, EditError> {
    let Ok(parsed) = cman_config::parse(present.name(), present.bytes()) else {
        return Ok(new.clone());
    };
    let document = new.document()?;
    let mut draft = Draft::new(new);
    draft.require_level(document.root_element(), parsed.config.feature_level);
    Ok(EditableFile::read(new.name(), &draft.content()?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::element::Element;

    fn file(attributes: &str) -> EditableFile {
        let text = format!("<cluster name=\"a\" {attributes}><!-- b --></cluster>");
        EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
    }

    /// A file that states no level has level 1. The version rises only together with the level
    /// (CF-10).
    #[test]
    fn the_level_rises_only_if_it_is_too_low() {
        let no_level = "config_version=\"4\"";
        let level_2 = "config_version=\"5\" feature_level=\"2\"";
        for (before, needed, after) in [
            (no_level, 1, no_level),
            (no_level, 2, level_2),
            (level_2, 1, level_2),
            (level_2, 2, level_2),
            (level_2, 3, "config_version=\"6\" feature_level=\"3\""),
        ] {
            let edited = require_level(&file(before), FeatureLevel(needed)).unwrap();
            assert_eq!(edited.bytes, file(after).bytes(), "{before}, level {needed}");
            assert_eq!(edited.notes.len(), usize::from(before != after));
        }
    }

    #[test]
    fn adding_a_setting_and_its_level_raises_the_version_once() {
        let file = file("config_version=\"4\"");
        let document = file.document().unwrap();
        let root = document.root_element();

        let mut draft = Draft::new(&file);
        draft.insert(root, &Element::new("witness"));
        draft.require_level(root, FeatureLevel(2));
        let text = String::from_utf8(draft.finish(root).unwrap().bytes).unwrap();

        assert!(text.contains("config_version=\"5\" feature_level=\"2\""), "{text}");
        assert!(text.contains("<witness/>"), "{text}");
    }
}
