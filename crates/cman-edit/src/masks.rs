//! Keeps a copy without secrets from replacing the real ones.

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

/// Checks each attribute, because any can hold a secret, as a URL does. A mask that `old` has
/// already blocks no other change.
///
/// # Errors
/// The first new mask. A file that is no XML has none.
pub fn refuse_masks(old: &[u8], new: &[u8]) -> Result<(), MaskedValue> {
    let files = [old, new].map(|bytes| EditableFile::read("", bytes).ok());
    let [old, new] = files.each_ref().map(|file| file.as_ref()?.document().ok());
    new.map_or(Ok(()), |new| check(old.as_ref().map(|old| old.root()), new.root()))
}

/// The reader of the files limits the depth of the recursion.
fn check(old: Option<Node<'_, '_>>, new: Node<'_, '_>) -> Result<(), MaskedValue> {
    let mut masked = new.attributes().filter(|it| it.value() == HIDDEN).map(|it| it.name());
    if let Some(name) = masked.find(|name| old.and_then(|it| it.attribute(*name)) != Some(HIDDEN)) {
        return Err(MaskedValue { element: shown(new.tag_name().name()), attribute: shown(name) });
    }
    let before: BTreeMap<_, _> =
        old.into_iter().flat_map(steps).map(|(child, step)| (step, child)).collect();
    for (child, step) in steps(new) {
        check(before.get(&step).copied(), child)?;
    }
    Ok(())
}
