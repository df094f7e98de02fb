//! Names elements in the notation of XPath.

use crate::find;
use roxmltree::Node;
use std::collections::BTreeMap;

/// Elements whose order has a meaning: they are named by their position.
const ORDERED: [&str; 2] = ["method", "device"];

/// The elements within one, each with its step of the path: by its name if that is the only one,
/// else by its position.
pub(crate) fn steps<'a, 'input>(parent: Node<'a, 'input>) -> Vec<(Node<'a, 'input>, String)> {
    let elements = || parent.children().filter(Node::is_element);
    let list = parent.parent_element().filter(|it| it.tag_name().name() == "services");
    if list.is_some() {
        // The order within a service counts across the kinds of elements.
        let step = |it: Node<'_, '_>, at: usize| format!("*[{at}][self::{}]", it.tag_name().name());
        return elements().zip(1..).map(|(element, at)| (element, step(element, at))).collect();
    }
    let key = |element: Node<'a, 'input>| {
        // A file has one outermost element, which is the same also with another name.
        let name = find::value(element, "name").filter(|name| !name.contains('"'));
        let name = name.filter(|_| !parent.is_root());
        (element.tag_name().name(), name.filter(|_| !ORDERED.contains(&element.tag_name().name())))
    };
    let mut counts = BTreeMap::new();
    for element in elements() {
        *counts.entry(key(element)).or_insert(0_usize) += 1;
    }
    let mut positions = BTreeMap::new();
    let mut step = |element: Node<'a, 'input>| {
        let (tag, name) = key(element);
        let position = positions.entry(tag).or_insert(0_usize);
        *position += 1;
        let is_only = counts.get(&(tag, name)) == Some(&1);
        match name.filter(|_| is_only) {
            Some(name) => format!("{tag}[@name=\"{name}\"]"),
            None if *position == 1 => tag.to_owned(),
            None => format!("{tag}[{position}]"),
        }
    };
    elements().map(|element| (element, step(element))).collect()
}
