//! What a new configuration changes, in the words of the commands. Every monitor reads this, so it
//! has the names of settings, and no values but those of a maintenance.

use crate::{find, maintenance, path::steps};
use cman_config::{Covered, Diagnostics, EditableFile, Maintenance, shown};
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};

/// Further clauses, and further settings in a clause, are only counted.
const LISTED_MAX: usize = 4;

/// The lists of a file, and what each entry is called.
const LISTS: [(&str, &str); 3] =
    [("clusternodes", "node"), ("services", "service"), ("fencedevices", "fence device")];

/// The settings of one node, service, device or other element, by name.
type Settings<'a> = BTreeMap<&'a str, String>;

/// The changes that make `new` of `old`; empty if only the version differs.
///
/// # Errors
/// A file is no XML.
pub fn summary(old: &EditableFile, new: &EditableFile) -> Result<String, Diagnostics> {
    let maintenance = of_maintenance(maintenance::of(old).as_ref(), maintenance::of(new).as_ref());
    let (old, new) = (old.document()?, new.document()?);
    let (old, new) = (subjects(old.root_element()), subjects(new.root_element()));
    let removed = old.keys().filter(|subject| !new.contains_key(*subject));
    let removed = removed.map(|subject| format!("{subject} is removed"));
    let others = new.iter().filter_map(|(subject, new)| match old.get(subject) {
        None => Some(format!("{subject} is added")),
        Some(old) => Some(format!("{subject} {}", predicate(old, new)?)),
    });
    Ok(listed(maintenance.into_iter().chain(removed).chain(others), "; "))
}

fn of_maintenance(old: Option<&Maintenance>, new: Option<&Maintenance>) -> Option<String> {
    if old == new {
        return None;
    }
    let Some(new) = new else { return Some("maintenance ends".to_owned()) };
    let of = match &new.services {
        Covered::Named(names) if new.outage().is_none() => {
            format!(" of {}", listed(names.iter().cloned(), ", "))
        }
        _ => String::new(),
    };
    let verb = if old.is_some() { "goes on" } else { "begins" };
    let reason = if new.reason.is_empty() { String::new() } else { format!(" ({})", new.reason) };
    Some(format!("maintenance{of} {verb}, until {}{reason}", new.until_text()))
}

fn predicate(old: &Settings<'_>, new: &Settings<'_>) -> Option<String> {
    let names: BTreeSet<_> = old.keys().chain(new.keys()).copied().collect();
    let changed: Vec<_> = names.into_iter().filter(|it| old.get(it) != new.get(it)).collect();
    let is = |name, value| new.get(name).is_some_and(|it| it.trim() == value);
    let text = match changed.as_slice() {
        [] => return None,
        ["drained"] if is("drained", "1") => "is drained",
        ["drained"] => "is resumed",
        ["enabled"] if is("enabled", "0") => "is stopped",
        ["enabled"] => "is started",
        _ => &format!("is changed ({})", listed(changed.into_iter().map(shown), ", ")),
    };
    Some(text.to_owned())
}

fn listed(mut items: impl Iterator<Item = String>, separator: &str) -> String {
    let first = items.by_ref().take(LISTED_MAX).collect::<Vec<_>>().join(separator);
    match items.count() {
        0 => first,
        more => format!("{first}{separator}and {more} more"),
    }
}

fn subjects<'a>(root: Node<'a, 'a>) -> BTreeMap<String, Settings<'a>> {
    let mut subjects = BTreeMap::from([("the cluster".to_owned(), attributes(root))]);
    for (element, step) in steps(root) {
        let Some((_, noun)) = LISTS.iter().find(|(list, _)| *list == step) else {
            subjects.insert(shown(&step), settings(element));
            continue;
        };
        for entry in element.children().filter(Node::is_element) {
            let name = shown(find::value(entry, "name").unwrap_or(""));
            subjects.insert(format!("{noun} {name}"), settings(entry));
        }
    }
    subjects.remove(maintenance::ELEMENT);
    subjects
}

fn attributes<'a>(element: Node<'a, 'a>) -> Settings<'a> {
    let settings = element.attributes().filter(|it| it.name() != "config_version");
    settings.map(|it| (it.name(), it.value().to_owned())).collect()
}

/// An element within, such as `fence`, counts as one setting.
fn settings<'a>(element: Node<'a, 'a>) -> Settings<'a> {
    let mut settings = attributes(element);
    for (child, step) in steps(element) {
        let inner = child.descendants().filter(Node::is_element);
        let content = inner.map(|it| format!("{step}{}{:?}", it.tag_name().name(), attributes(it)));
        settings.entry(child.tag_name().name()).or_default().extend(content);
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_named_without_its_values() {
        let text = "<cluster config_version='1'><clusternodes><clusternode name='n1'><fence>\
                    <method name='a'/></fence></clusternode></clusternodes><services>\
                    <service name='web'/></services></cluster>";
        let file = |text: &str| EditableFile::read("", text.as_bytes()).unwrap();
        let of = |from, to| summary(&file(text), &file(&text.replace(from, to))).unwrap();
        assert_eq!(of("'1'", "'2'"), "");
        assert_eq!(of("'n1'", "'n1' drained='1'"), "node n1 is drained");
        assert_eq!(of("'a'", "'b'"), "node n1 is changed (fence)");
        assert_eq!(of("'web'", "'web' enabled='0'"), "service web is stopped");
        assert_eq!(of("'web'", "'web' check='hush'"), "service web is changed (check)");
        assert_eq!(of("web", "db"), "service web is removed; service db is added");
        assert!(of("'1'>", "'1'><a/><b/><c/><d/><e/>").ends_with("d is added; and 1 more"));
    }
}
