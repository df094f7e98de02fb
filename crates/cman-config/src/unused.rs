//! Reports the elements and attributes that have no effect, because they are unknown, obsolete or
//! repeated.
//!
//! The walk enters only the elements that the [schema](crate::schema) knows, so a deeply nested
//! file cannot overflow the stack.

use crate::{
    code::Code,
    diagnostic::Findings,
    schema::{CLUSTER, Child, ELEMENTS, Element, Treatment},
    suggest::nearest,
    text::shown,
    value,
};
use core::ops::Range;
use roxmltree::{Attribute, NS_XML_URI, Node};
use std::collections::{BTreeMap, BTreeSet};

/// Attributes of XML itself, such as `xml:base`. Tools that combine files write them.
const XML_OWN: [&str; 4] = ["base", "id", "lang", "space"];

/// Reports everything below `root` that has no effect, and elements given more often than once.
pub(crate) fn check(root: Node<'_, '_>, findings: &mut Findings<'_>) {
    Walk { findings, noted: BTreeSet::new() }.element(root, &CLUSTER);
}

/// One pass over the file.
struct Walk<'f, 's> {
    findings: &'f mut Findings<'s>,
    /// The ignored names that have been reported, each with its element. An attribute that every
    /// node has is thus reported only once.
    noted: BTreeSet<(&'static str, &'static str)>,
}

/// The attributes of one element that are ignored for the same reason. They share one message.
struct Ignored {
    code: Code,
    help: &'static str,
    names: Vec<&'static str>,
    /// Where the first one stands.
    span: Range<usize>,
}

impl Walk<'_, '_> {
    fn element(&mut self, node: Node<'_, '_>, schema: &'static Element) {
        let mut ignored: Vec<Ignored> = Vec::new();
        for attribute in node.attributes() {
            self.attribute(attribute, schema, &mut ignored);
        }
        for Ignored { code, help, names, span } in ignored {
            let inside = schema.name;
            let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
            let names = names.join(", ");
            let message = match code {
                Code::NotUsedYet => {
                    format!("this version does nothing with {names} of `<{inside}>`")
                }
                _ if names.contains(',') => format!("{names} of `<{inside}>` have no effect"),
                _ => format!("{names} of `<{inside}>` has no effect"),
            };
            self.findings.report(code, span, message, help);
        }

        let mut seen = BTreeMap::new();
        for child in node.children() {
            if child.is_element() {
                self.child(child, schema, &mut seen);
            } else if child.is_text() {
                self.stray_text(child, schema);
            }
        }
    }

    fn attribute(
        &mut self,
        attribute: Attribute<'_, '_>,
        schema: &'static Element,
        ignored: &mut Vec<Ignored>,
    ) {
        let name = attribute.name();
        if let Some(namespace) = attribute.namespace() {
            if !(namespace == NS_XML_URI && XML_OWN.contains(&name)) {
                self.foreign_attribute(attribute, schema);
            }
            return;
        }

        let span = attribute.range_qname();
        let Some((known, treatment)) = schema.attribute(name) else {
            // Any unknown attribute of such an element is an option for a fence agent.
            if schema.takes_options {
                return;
            }
            return self.findings.report_with(Code::UnknownAttribute, span, || {
                let message =
                    format!("`{}` is not an attribute of `<{}>`", shown(name), schema.name);
                (message, help_for_attribute(name, schema))
            });
        };

        let (code, help) = match treatment.with_value(attribute.value().trim()) {
            Treatment::Read | Treatment::SilentFor(..) => return,
            Treatment::NoEffect(help) => (Code::NoEffect, help),
            Treatment::NotUsedYet(help) => (Code::NotUsedYet, help),
        };
        if !self.noted.insert((schema.name, known)) {
            return;
        }
        match ignored.iter_mut().find(|others| others.code == code && others.help == help) {
            Some(others) => others.names.push(known),
            None => ignored.push(Ignored { code, help, names: vec![known], span }),
        }
    }

    fn foreign_attribute(&mut self, attribute: Attribute<'_, '_>, schema: &'static Element) {
        let span = attribute.range_qname();
        let written = shown(self.findings.text(span.clone()));
        self.findings.report_with(Code::UnknownAttribute, span, || {
            let message = format!(
                "`{written}` is in another XML namespace, so it is not an attribute of `<{}>`",
                schema.name
            );
            (message, help_for_foreign(schema.attribute(attribute.name()).is_some()))
        });
    }

    fn foreign_element(&mut self, node: Node<'_, '_>, schema: &'static Element) {
        self.findings.report_with(Code::UnknownElement, value::tag_span(node), || {
            let message = format!(
                "`<{}>` is in another XML namespace, so it is not an element of `<{}>`",
                shown(value::written_name(node)),
                schema.name
            );
            (message, help_for_foreign(schema.child(node.tag_name().name()).is_some()))
        });
    }

    /// Checks one child of an element. `seen` counts the earlier children of each name.
    fn child<'n>(
        &mut self,
        node: Node<'n, '_>,
        schema: &'static Element,
        seen: &mut BTreeMap<&'n str, usize>,
    ) {
        if !value::is_ours(node) {
            return self.foreign_element(node, schema);
        }
        let name = node.tag_name().name();
        let span = value::tag_span(node);
        let inside = schema.name;
        match schema.child(name) {
            Some(Child::Checked(element)) => {
                let count = seen.entry(name).or_insert(0);
                *count += 1;
                // An element that may appear only once is reported at its second occurrence, and
                // not again at later ones.
                match *count {
                    1 => self.element(node, element),
                    _ if !element.once => self.element(node, element),
                    2 => {
                        let message = format!(
                            "`<{name}>` appears more than once in `<{inside}>`; only the first is \
                             used"
                        );
                        let help = format!("put everything into one `<{name}>`");
                        self.findings.report(Code::RepeatedElement, span, message, help);
                    }
                    _ => {}
                }
            }
            Some(Child::Unchecked(_, Treatment::Read)) => {}
            Some(Child::Unchecked(known, Treatment::NoEffect(help))) => {
                if self.noted.insert((inside, known)) {
                    let message = format!("`<{name}>` within `<{inside}>` has no effect");
                    self.findings.report(Code::NoEffect, span, message, *help);
                }
            }
            Some(Child::Unchecked(known, Treatment::NotUsedYet(help))) => {
                if self.noted.insert((inside, known)) {
                    let message = format!("this version does nothing with `<{name}>`");
                    self.findings.report(Code::NotUsedYet, span, message, *help);
                }
            }
            // `SilentFor` depends on a value, so the schema never uses it for an element.
            Some(Child::Unchecked(_, Treatment::SilentFor(..))) | None => {
                self.findings.report_with(Code::UnknownElement, span, || {
                    let message = format!("`<{}>` is not an element of `<{inside}>`", shown(name));
                    (message, help_for_element(name, schema))
                });
            }
        }
    }

    fn stray_text(&mut self, node: Node<'_, '_>, schema: &'static Element) {
        let raw = node.document().input_text().get(node.range()).unwrap_or("");
        let text = raw.trim();
        if text.is_empty() {
            return;
        }
        let start = node.range().start + (raw.len() - raw.trim_start().len());
        let message = format!("unexpected text in `<{}>`: `{}`", schema.name, shown(text));
        let help = "remove it, or make it a comment: `<!-- ... -->`";
        self.findings.report(Code::StrayText, start..start + text.len(), message, help);
    }
}

/// Advice for a name of another namespace. Without the namespace it may be a known one.
fn help_for_foreign(known: bool) -> String {
    let help = if known {
        "write it without a prefix and without `xmlns`, or remove it"
    } else {
        "remove it; cluster.conf does not use XML namespaces"
    };
    help.to_owned()
}

/// Returns the advice for an unknown attribute, which may be misplaced or misspelt.
fn help_for_attribute(name: &str, schema: &Element) -> String {
    let elsewhere = ELEMENTS.iter().find(|element| element.reads(name));
    if let Some(element) = elsewhere {
        return format!("it belongs to `<{}>`", element.name);
    }
    if let Some(meant) = nearest(name, schema.attributes.iter().map(|&(known, _)| known)) {
        return format!("did you mean `{meant}`?");
    }
    let read = schema.attributes.iter().filter(|(_, treatment)| treatment.is_read());
    let read: Vec<String> = read.map(|(known, _)| format!("`{known}`")).collect();
    match read.as_slice() {
        [] => format!("remove it; `<{}>` has no attributes", schema.name),
        names => format!("remove it; `<{}>` has {}", schema.name, names.join(", ")),
    }
}

/// Returns the advice for an unknown element, which may be misplaced or misspelt.
fn help_for_element(name: &str, schema: &Element) -> String {
    if let Some(parent) = ELEMENTS.iter().find(|element| element.child(name).is_some()) {
        return format!("it belongs in `<{}>`", parent.name);
    }
    if let Some(meant) = nearest(name, schema.children.iter().map(Child::name)) {
        return format!("did you mean `<{meant}>`?");
    }
    if schema.reads(name) {
        return format!("write it as an attribute: `<{} {name}=\"...\">`", schema.name);
    }
    "remove it; cluster.conf(5) lists all elements".to_owned()
}
