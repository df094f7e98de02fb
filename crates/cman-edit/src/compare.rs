//! Lists the differences between two `cluster.conf` files.
//!
//! Only elements and attributes are compared, so comments, whitespace and the order of attributes
//! do not count. An element of one file corresponds to the element of the other file that has the
//! same path. A *step* is one component of such a path, as [`steps`] builds it.

use crate::path::steps;
use cman_config::{Diagnostics, EditableFile, shown};
use cman_types::{
    secret::{HIDDEN, is_secret},
    text::one_line,
};
use roxmltree::Node;
use std::collections::BTreeMap;

/// Files may have this attribute, but it is no setting.
const WITHOUT_EFFECT: &str = "/cluster/@feature_level";

/// A longer path is shortened by cutting out its middle. Otherwise one very long element name would
/// be copied into every difference below that element.
const PATH_BYTES_MAX: usize = 400;

/// An attribute that differs between two files, or an element without attributes that only one of
/// them has. In both values, secrets are masked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The attribute or element, in XPath notation.
    pub path: String,
    /// The value in the old file, or `None` if that file lacks it. An element has an empty value.
    pub old: Option<String>,
    /// The value in the new file, in the same form as `old`.
    pub new: Option<String>,
}

/// Returns the changed and removed settings in the order of `old`, followed by the added settings
/// in the order of `new`.
pub fn differences(old: &EditableFile, new: &EditableFile) -> Result<Vec<Difference>, Diagnostics> {
    let mut all = Vec::new();
    for_each_difference(old, new, |difference| all.push(difference))?;
    Ok(all)
}

/// Passes each of the [`differences`] to `found`, without collecting them. Time and memory are
/// proportional to the size of the files.
pub fn for_each_difference(
    old: &EditableFile,
    new: &EditableFile,
    mut found: impl FnMut(Difference),
) -> Result<(), Diagnostics> {
    let old = old.document()?;
    let new = new.document()?;
    let mut path = String::new();
    let mut found = |difference: Difference| {
        if difference.path != WITHOUT_EFFECT {
            found(difference);
        }
    };

    // A walk through the old file finds the changed and the removed settings.
    compare_children(old.root(), Some(new.root()), &mut path, &mut |path, old, new| {
        found(Difference { path: shown_path(path), old: Some(old), new });
    });

    // A walk through the new file finds the added settings. It meets the changed ones again, and
    // skips them.
    compare_children(new.root(), Some(old.root()), &mut path, &mut |path, new, old| {
        if old.is_none() {
            found(Difference { path: shown_path(path), old, new: Some(new) });
        }
    });
    Ok(())
}

/// Reports each setting below `element` that its `counterpart` in the other file lacks, or has with
/// a different value. `report` gets the path, the value in this file, and the value in the other
/// file.
///
/// `path` leads to `element`, and is unchanged on return. The recursion is bounded, because the
/// parser rejects deeply nested files.
fn compare_children(
    element: Node<'_, '_>,
    counterpart: Option<Node<'_, '_>>,
    path: &mut String,
    report: &mut impl FnMut(&str, String, Option<String>),
) {
    let other_children: BTreeMap<_, _> =
        counterpart.into_iter().flat_map(steps).map(|(child, step)| (step, child)).collect();

    for (child, step) in steps(element) {
        let other_child = other_children.get(&step).copied();
        let parent_length = path.len();
        path.extend(["/", &step]);
        compare_attributes(child, other_child, path, report);
        compare_children(child, other_child, path, report);
        path.truncate(parent_length);
    }
}

/// Reports each attribute of `element` that `counterpart` lacks, or has with a different value.
fn compare_attributes(
    element: Node<'_, '_>,
    counterpart: Option<Node<'_, '_>>,
    path: &mut String,
    report: &mut impl FnMut(&str, String, Option<String>),
) {
    // No attribute would reveal that this element is missing, so it is reported itself.
    if counterpart.is_none() && element.attributes().len() == 0 {
        report(path, String::new(), None);
    }

    let other_attributes = counterpart.iter().flat_map(Node::attributes);
    let other_values: BTreeMap<_, _> =
        other_attributes.map(|attribute| (attribute.name(), attribute.value())).collect();

    for attribute in element.attributes() {
        let name = attribute.name();
        let other_value = other_values.get(name).copied();
        if other_value != Some(attribute.value()) {
            let element_length = path.len();
            path.extend(["/@", name]);
            let other_value = other_value.map(|value| shown_value(name, value));
            report(path, shown_value(name, attribute.value()), other_value);
            path.truncate(element_length);
        }
    }
}

fn shown_value(name: &str, value: &str) -> String {
    if is_secret(name, value) { HIDDEN.to_owned() } else { shown(value) }
}

fn shown_path(path: &str) -> String {
    if path.len() <= PATH_BYTES_MAX {
        return one_line(path);
    }

    // Both cuts move to the nearest character boundary.
    let head = (0..=PATH_BYTES_MAX / 2).rev().find_map(|end| path.get(..end));
    let tail = (path.len() - PATH_BYTES_MAX / 2..).find_map(|start| path.get(start..));
    one_line(&format!("{}...{}", head.unwrap_or_default(), tail.unwrap_or_default()))
}
