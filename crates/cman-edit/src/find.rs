//! Elements and attributes by name.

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

/// The first child element of this name. The others do not count.
pub fn child<'a, 'input>(parent: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    children(parent, name).next()
}

/// The elements of a list within the root, such as those named `clusternode` in `clusternodes`.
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

/// The names of the element and of its attribute in which a problem begins.
#[must_use]
pub fn place_of<'a>(
    document: &'a Document<'a>,
    problem: &Diagnostic,
) -> Option<(&'a str, &'a str)> {
    let mut lines = document.input_text().split_inclusive('\n');
    let start: usize = lines.by_ref().take(problem.line.checked_sub(1)?).map(str::len).sum();
    let at = start + lines.next()?.char_indices().nth(problem.column.checked_sub(1)?)?.0;
    document.descendants().find_map(|element| {
        let found = element.attributes().find(|it| it.range().contains(&at))?;
        Some((element.tag_name().name(), found.name()))
    })
}
