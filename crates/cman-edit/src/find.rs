//! Finds elements and attributes in a parsed `cluster.conf`.

use cman_config::Diagnostic;
pub(crate) use cman_config::attribute;
use roxmltree::{Document, Node};

/// The child elements of this name.
pub fn children<'a, 'input>(
    parent: Node<'a, 'input>,
    name: &str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    parent.children().filter(move |node| node.is_element() && node.tag_name().name() == name)
}

/// The first child element of this name. If an element is repeated, cman uses only the first.
pub fn child<'a, 'input>(parent: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    children(parent, name).next()
}

/// The entries of a list below `root`, such as the `<clusternode>` elements in `<clusternodes>`.
pub fn listed<'a, 'input>(
    root: Node<'a, 'input>,
    list: &str,
    name: &'static str,
) -> Vec<Node<'a, 'input>> {
    child(root, list).into_iter().flat_map(|list| children(list, name)).collect()
}

/// The value of this attribute.
pub(crate) fn value<'a>(element: Node<'a, '_>, name: &str) -> Option<&'a str> {
    attribute(element, name).map(|found| found.value())
}

/// The value of this attribute as a number.
pub(crate) fn number(element: Node<'_, '_>, name: &str) -> Option<u32> {
    value(element, name)?.trim().parse().ok()
}

/// Finds the attribute at which a diagnostic points. Returns the names of its element and of the
/// attribute.
#[must_use]
pub fn place_of<'a>(
    document: &'a Document<'a>,
    problem: &Diagnostic,
) -> Option<(&'a str, &'a str)> {
    let offset = offset_of(document, problem)?;
    document.descendants().find_map(|element| {
        let found = element.attributes().find(|attribute| attribute.range().contains(&offset))?;
        Some((element.tag_name().name(), found.name()))
    })
}

/// Whether a diagnostic points at this element, or at anything inside it.
#[must_use]
pub fn is_in(element: Node<'_, '_>, problem: &Diagnostic) -> bool {
    offset_of(element.document(), problem).is_some_and(|at| element.range().contains(&at))
}

fn offset_of(document: &Document<'_>, problem: &Diagnostic) -> Option<usize> {
    // A diagnostic counts lines and characters from 1, while a document has byte ranges.
    let mut lines = document.input_text().split_inclusive('\n');
    let line_start: usize = lines.by_ref().take(problem.line.checked_sub(1)?).map(str::len).sum();
    let (offset_in_line, _) = lines.next()?.char_indices().nth(problem.column.checked_sub(1)?)?;
    Some(line_start + offset_in_line)
}
