//! Names the elements of `cluster.conf` in XPath notation.
//!
//! A *step* is one component of a path, such as `clusternode[@name="n1"]` or `method[2]`. Steps
//! appear in messages, and also serve to match the elements of two versions of a file.

use crate::find;
use roxmltree::Node;
use std::collections::BTreeMap;

/// The order of these elements matters, so they are identified by their position even if they have
/// a name.
const ORDERED: [&str; 2] = ["method", "device"];

/// Returns each child element of `parent` with its step. A child is identified by its `name`
/// attribute where possible, and otherwise by its position among the children with the same tag.
pub(crate) fn steps<'a, 'input>(parent: Node<'a, 'input>) -> Vec<(Node<'a, 'input>, String)> {
    let children = || parent.children().filter(Node::is_element);
    let mut steps = Vec::new();

    // The children of a service are started in order, whatever their tags. So their position counts
    // among all children.
    let is_service = parent.parent_element().is_some_and(|list| tag_of(list) == "services");
    if is_service {
        for (child, position) in children().zip(1_usize..) {
            steps.push((child, format!("*[{position}][self::{}]", tag_of(child))));
        }
        return steps;
    }

    let mut name_counts = BTreeMap::new();
    for child in children() {
        *name_counts.entry((tag_of(child), usable_name(child))).or_insert(0_usize) += 1;
    }

    let mut positions = BTreeMap::new();
    for child in children() {
        let tag = tag_of(child);
        let position = positions.entry(tag).or_insert(0_usize);
        *position += 1;

        let name = usable_name(child);
        let is_unique = name_counts.get(&(tag, name)) == Some(&1);
        let step = match name {
            Some(name) if is_unique => format!("{tag}[@name=\"{name}\"]"),
            _ if *position == 1 => tag.to_owned(),
            _ => format!("{tag}[{position}]"),
        };
        steps.push((child, step));
    }
    steps
}

fn tag_of<'a>(element: Node<'a, '_>) -> &'a str {
    element.tag_name().name()
}

/// The `name` attribute of an element, if a step may identify the element by it.
fn usable_name<'a>(element: Node<'a, '_>) -> Option<&'a str> {
    // The root elements of two files must match even if the cluster was renamed.
    let is_root_element = element.parent_element().is_none();
    if is_root_element || ORDERED.contains(&tag_of(element)) {
        return None;
    }
    // A step has no way to escape a quotation mark.
    find::value(element, "name").filter(|name| !name.contains('"'))
}
