//! Elements and attributes by name.

pub(crate) use cman_config::attribute;
use roxmltree::Node;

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
