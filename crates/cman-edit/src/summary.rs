//! Describes a change of `cluster.conf` in one line, such as "node n1 is drained; service web is
//! changed (check)".
//!
//! Each clause is about one *subject*: the cluster, a node, a service, a fence device, or another
//! top-level element. Every client that monitors the cluster can read the line. So it names the
//! changed settings but not their values, which could be secret. Only the details of a maintenance
//! are shown.

use crate::{find, maintenance, path::steps};
use cman_config::{Covered, Diagnostics, EditableFile, Maintenance, shown};
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};

/// How many clauses, or settings within a clause, are spelled out. The rest is only counted.
const LISTED_MAX: usize = 4;

/// The elements whose children are subjects, each with the noun for such a child.
const LISTS: [(&str, &str); 3] =
    [("clusternodes", "node"), ("services", "service"), ("fencedevices", "fence device")];

/// The values of one subject's settings, by name.
type Settings<'a> = BTreeMap<&'a str, String>;

/// Describes the change from `old` to `new`. The result is empty if only the version differs.
pub fn summary(old: &EditableFile, new: &EditableFile) -> Result<String, Diagnostics> {
    let old_document = old.document()?;
    let new_document = new.document()?;
    let old_subjects = subjects(old_document.root_element());
    let new_subjects = subjects(new_document.root_element());

    let mut clauses = Vec::new();
    clauses
        .extend(maintenance_clause(maintenance::of(old).as_ref(), maintenance::of(new).as_ref()));
    for subject in old_subjects.keys() {
        if !new_subjects.contains_key(subject) {
            clauses.push(format!("{subject} is removed"));
        }
    }
    for (subject, new_settings) in &new_subjects {
        let Some(old_settings) = old_subjects.get(subject) else {
            clauses.push(format!("{subject} is added"));
            continue;
        };
        if let Some(change) = describe_change(old_settings, new_settings) {
            clauses.push(format!("{subject} {change}"));
        }
    }
    Ok(join_limited(clauses.into_iter(), "; "))
}

fn maintenance_clause(old: Option<&Maintenance>, new: Option<&Maintenance>) -> Option<String> {
    if old == new {
        return None;
    }
    let Some(new) = new else { return Some("maintenance ends".to_owned()) };

    let scope = match &new.services {
        // An announced outage concerns the whole cluster, so no services are named for it.
        Covered::Named(names) if new.outage().is_none() => {
            format!(" of {}", join_limited(names.iter().cloned(), ", "))
        }
        _ => String::new(),
    };
    let verb = if old.is_some() { "goes on" } else { "begins" };
    let reason = if new.reason.is_empty() { String::new() } else { format!(" ({})", new.reason) };
    Some(format!("maintenance{scope} {verb}, until {}{reason}", new.until_text()))
}

/// Says what has happened to a subject, such as "is drained". Returns `None` if its settings are
/// unchanged.
fn describe_change(old: &Settings<'_>, new: &Settings<'_>) -> Option<String> {
    let names: BTreeSet<_> = old.keys().chain(new.keys()).copied().collect();
    let changed: Vec<_> = names.into_iter().filter(|name| old.get(name) != new.get(name)).collect();
    let is_now = |name, value| new.get(name).is_some_and(|text| text.trim() == value);

    let text = match changed.as_slice() {
        [] => return None,
        ["drained"] if is_now("drained", "1") => "is drained",
        ["drained"] => "is resumed",
        ["enabled"] if is_now("enabled", "0") => "is stopped",
        ["enabled"] => "is started",
        _ => &format!("is changed ({})", join_limited(changed.into_iter().map(shown), ", ")),
    };
    Some(text.to_owned())
}

fn join_limited(mut items: impl Iterator<Item = String>, separator: &str) -> String {
    let first = items.by_ref().take(LISTED_MAX).collect::<Vec<_>>().join(separator);
    match items.count() {
        0 => first,
        more => format!("{first}{separator}and {more} more"),
    }
}

/// The settings of all subjects in a file, by the words that name the subject, such as "node n1".
fn subjects<'a>(root: Node<'a, 'a>) -> BTreeMap<String, Settings<'a>> {
    let mut subjects = BTreeMap::from([("the cluster".to_owned(), attributes(root))]);
    // `step` names the element in XPath notation. For a child of the root it is usually just the
    // tag.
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

    // A maintenance has a clause of its own.
    subjects.remove(maintenance::ELEMENT);
    subjects
}

fn attributes<'a>(element: Node<'a, 'a>) -> Settings<'a> {
    let settings = element.attributes().filter(|attribute| attribute.name() != "config_version");
    settings.map(|attribute| (attribute.name(), attribute.value().to_owned())).collect()
}

/// The attributes and child elements of a subject. All children with the same tag, such as
/// `<fence>`, count as one setting. Its value is a dump of their content, which serves only for
/// comparison.
fn settings<'a>(element: Node<'a, 'a>) -> Settings<'a> {
    let mut settings = attributes(element);
    for (child, step) in steps(element) {
        let dump = settings.entry(child.tag_name().name()).or_default();
        for inner in child.descendants().filter(Node::is_element) {
            dump.push_str(&format!("{step}{}{:?}", inner.tag_name().name(), attributes(inner)));
        }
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
        // The summary of replacing one piece of the text.
        let edit = |from, to| summary(&file(text), &file(&text.replace(from, to))).unwrap();

        assert_eq!(edit("'1'", "'2'"), "");
        assert_eq!(edit("'n1'", "'n1' drained='1'"), "node n1 is drained");
        assert_eq!(edit("'a'", "'b'"), "node n1 is changed (fence)");
        assert_eq!(edit("'web'", "'web' enabled='0'"), "service web is stopped");
        assert_eq!(edit("'web'", "'web' check='hush'"), "service web is changed (check)");
        assert_eq!(edit("web", "db"), "service web is removed; service db is added");
        assert!(edit("'1'>", "'1'><a/><b/><c/><d/><e/>").ends_with("d is added; and 1 more"));
    }
}
