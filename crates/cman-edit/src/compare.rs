//! Lists the differences between two files: of what they mean, not of how they are written.

use crate::path::steps;
use cman_config::{Diagnostics, EditableFile, shown};
use cman_types::{
    secret::{HIDDEN, is_secret},
    text::one_line,
};
use roxmltree::Node;
use std::collections::BTreeMap;

/// A longer path loses its middle. Otherwise one long name would be copied into each difference
/// below it.
const PATH_BYTES_MAX: usize = 400;

/// One difference.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The attribute, or the element that has none, in the notation of XPath.
    pub path: String,
    /// Its value in the first file; `None` if it is not there, empty for an element.
    pub old: Option<String>,
    /// The same in the second file. Secrets are hidden in both.
    pub new: Option<String>,
}

/// The differences in the order of the files: what is changed or gone, then what is new.
///
/// # Errors
/// A file is no XML.
pub fn differences(old: &EditableFile, new: &EditableFile) -> Result<Vec<Difference>, Diagnostics> {
    let mut all = Vec::new();
    for_each_difference(old, new, |difference| all.push(difference))?;
    Ok(all)
}

/// The same, one at a time. Time and memory are in proportion to the size of the files.
///
/// # Errors
/// A file is no XML.
pub fn for_each_difference(
    old: &EditableFile,
    new: &EditableFile,
    mut found: impl FnMut(Difference),
) -> Result<(), Diagnostics> {
    let (old, new) = (old.document()?, new.document()?);
    let mut path = String::new();
    compare_children(old.root(), Some(new.root()), &mut path, &mut |path, old, new| {
        found(Difference { path: shown_path(path), old: Some(old), new });
    });
    compare_children(new.root(), Some(old.root()), &mut path, &mut |path, new, old| {
        if old.is_none() {
            found(Difference { path: shown_path(path), old, new: Some(new) });
        }
    });
    Ok(())
}

/// Reports what `element` contains and `other` lacks or has with another value: the path, and both
/// values. The reader of the files limits the depth of the recursion.
fn compare_children(
    element: Node<'_, '_>,
    other: Option<Node<'_, '_>>,
    path: &mut String,
    report: &mut impl FnMut(&str, String, Option<String>),
) {
    let others = other.into_iter().flat_map(steps);
    let others: BTreeMap<_, _> = others.map(|(child, step)| (step, child)).collect();
    for (child, step) in steps(element) {
        let (other, length) = (others.get(&step).copied(), path.len());
        path.extend(["/", &step]);
        compare_attributes(child, other, path, report);
        compare_children(child, other, path, report);
        path.truncate(length);
    }
}

/// The same for the attributes. An element without attributes is reported itself.
fn compare_attributes(
    element: Node<'_, '_>,
    other: Option<Node<'_, '_>>,
    path: &mut String,
    report: &mut impl FnMut(&str, String, Option<String>),
) {
    if other.is_none() && element.attributes().len() == 0 {
        report(path, String::new(), None);
    }
    let others = other.iter().flat_map(Node::attributes);
    let others: BTreeMap<_, _> = others.map(|it| (it.name(), it.value())).collect();
    for (name, value) in element.attributes().map(|it| (it.name(), it.value())) {
        let (other, length) = (others.get(name).copied(), path.len());
        if other != Some(value) {
            path.extend(["/@", name]);
            report(path, shown_value(name, value), other.map(|other| shown_value(name, other)));
            path.truncate(length);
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
    let head = (0..=PATH_BYTES_MAX / 2).rev().find_map(|end| path.get(..end));
    let tail = (path.len() - PATH_BYTES_MAX / 2..).find_map(|start| path.get(start..));
    one_line(&format!("{}...{}", head.unwrap_or_default(), tail.unwrap_or_default()))
}
