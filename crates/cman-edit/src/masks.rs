//! Keeps the mask `***` from overwriting a real secret.
//!
//! Where cman shows a configuration without its secrets, it prints `***` in their place. If an
//! operator applied such a copy, the cluster would lose the passwords of its fence devices.

use crate::path::steps;
use cman_config::{EditableFile, shown};
use cman_types::secret::HIDDEN;
use roxmltree::Node;
use std::collections::BTreeMap;

/// A new value that is only the mask of a secret.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "`{attribute}` of `<{element}>` is \"{HIDDEN}\", which stands for a hidden secret; write the \
     real value, which `cman config show` prints for root"
)]
pub struct MaskedValue {
    element: String,
    attribute: String,
}

/// Fails if `new` has the mask as the value of an attribute. All attributes are checked, because
/// any of them, such as a URL, can hold a secret.
///
/// A mask that `old` already has at the same place is accepted, so that it does not block unrelated
/// changes. A file that is not XML counts as having no masks.
pub fn refuse_masks(old: &[u8], new: &[u8]) -> Result<(), MaskedValue> {
    let old_file = EditableFile::read("", old).ok();
    let old_document = old_file.as_ref().and_then(|file| file.document().ok());
    let Ok(new_file) = EditableFile::read("", new) else { return Ok(()) };
    let Ok(new_document) = new_file.document() else { return Ok(()) };
    check(old_document.as_ref().map(|document| document.root()), new_document.root())
}

/// Checks the element `new` and everything below it. `old` is the element with the same path in the
/// old file. The recursion is bounded, because the parser rejects deeply nested files.
fn check(old: Option<Node<'_, '_>>, new: Node<'_, '_>) -> Result<(), MaskedValue> {
    for attribute in new.attributes() {
        let name = attribute.name();
        if attribute.value() == HIDDEN && old.and_then(|old| old.attribute(name)) != Some(HIDDEN) {
            return Err(MaskedValue {
                element: shown(new.tag_name().name()),
                attribute: shown(name),
            });
        }
    }

    // A *step* is the last component of a child's path, and identifies that child in both files.
    let old_children: BTreeMap<_, _> =
        old.into_iter().flat_map(steps).map(|(child, step)| (step, child)).collect();
    for (child, step) in steps(new) {
        check(old_children.get(&step).copied(), child)?;
    }
    Ok(())
}
