//! `cman config get` and `ccs_tool query`: print what an XPath expression selects.
//!
//! The configuration is parsed by `roxmltree`, but the XPath library `sxd_xpath` needs a tree of
//! its own. So the elements are copied into such a tree, and their positions in the file are
//! remembered.

use crate::{
    config::files,
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_edit::EditableFile;
use cman_tool_support::Failure;
use core::{fmt::Display, ops::Range};
use roxmltree::Document;
use serde::Serialize;
use std::{collections::HashMap, path::Path, thread};
use sxd_document::{
    Package,
    dom::{self, Element},
};
use sxd_xpath::{Context, Factory, Value, nodeset::Node};

// The XPath library recurses over the expression and over the document. To rule out a stack
// overflow, both are limited, and the library runs in a thread with a large stack.
const EXPRESSION_BYTES_MAX: usize = 1000;
const DEPTH_MAX: usize = 1000;
const STACK_BYTES: usize = 256 << 20;

#[derive(Serialize)]
struct Selected<'a> {
    schema: Schema,
    file: &'a str,
    values: Vec<String>,
}

/// Prints each selected value on a line. An expression that selects nothing is an error.
pub(crate) fn run(
    cluster: &Cluster,
    file: Option<&Path>,
    expressions: &[String],
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, file)?;
    if expressions.iter().any(|expression| expression.len() > EXPRESSION_BYTES_MAX) {
        return Err(Failure::of(format!(
            "an expression has more than {EXPRESSION_BYTES_MAX} bytes; ask for less at once"
        )));
    }

    let values = thread::scope(|scope| {
        let evaluate = || evaluate(&file, expressions);
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, evaluate);
        let thread =
            thread.map_err(|error| Failure::of(format!("cannot start a thread: {error}")))?;
        thread.join().unwrap_or_else(|_| Err(Failure::of("the expression cannot be evaluated")))
    })?;

    let text: String = values.iter().map(|value| format!("{value}\n")).collect();
    Ok(Answer::new(text, Selected { schema: Schema, file: file.name(), values }))
}

fn evaluate(file: &EditableFile, expressions: &[String]) -> Result<Vec<String>, Failure> {
    let document = file.document()?;
    let package = Package::new();
    let positions = copy(&document, package.as_document())?;

    let mut values = Vec::new();
    for expression in expressions {
        let xpath =
            Factory::new().build(expression).map_err(|error| invalid(expression, &error))?;
        let xpath = xpath.ok_or_else(|| invalid(expression, &"it is empty"))?;
        let found = xpath.evaluate(&Context::new(), package.as_document().root());
        let nodes = match found.map_err(|error| invalid(expression, &error))? {
            Value::Nodeset(nodes) => nodes,
            other => {
                values.push(other.into_string());
                continue;
            }
        };
        if nodes.size() == 0 {
            let file = file.name();
            return Err(Failure::of(format!(
                "XPath expression {expression}: it selects nothing in {file}"
            )));
        }

        // A wildcard selects attributes of any name, so their names are printed too, as the
        // original `ccs_tool` did.
        let with_names = expression.contains("@*");
        let mut nodes: Vec<Node<'_>> = nodes.iter().collect();
        nodes.sort_by_cached_key(|node| positions.sort_key(node));
        values.extend(nodes.into_iter().map(|node| positions.text(node, with_names, file.text())));
    }
    Ok(values)
}

/// Adds an example of a valid expression to the library's terse error.
fn invalid(expression: &str, problem: &dyn Display) -> Failure {
    Failure::of(format!(
        "XPath expression {expression}: {problem}; expected one such as \
         //clusternode[@name=\"n1\"]/@nodeid"
    ))
}

/// The position of each element in the file, with the names of its attributes in their order.
#[derive(Default)]
struct ElementPositions<'d>(HashMap<Element<'d>, (Range<usize>, Vec<String>)>);

impl ElementPositions<'_> {
    /// Sorts nodes into the order of the file, because the XPath library does not keep the order of
    /// attributes. The key is the offset of the element, and then 0 for the element itself or the
    /// number of the attribute.
    fn sort_key(&self, node: &Node<'_>) -> (usize, usize) {
        let (element, name) = match node {
            Node::Element(element) => (Some(*element), None),
            Node::Attribute(found) => (found.parent(), Some(found.name().local_part())),
            _ => (None, None),
        };
        let known = element.and_then(|element| self.0.get(&element));
        known.map_or((0, 0), |(range, attributes)| {
            let position = attributes.iter().position(|attribute| Some(attribute.as_str()) == name);
            (range.start, position.map_or(0, |position| position + 1))
        })
    }

    /// The value of an attribute, or an element as it stands in the file.
    fn text(&self, node: Node<'_>, with_name: bool, text: &str) -> String {
        match node {
            Node::Attribute(found) if with_name => {
                format!("{}={}", found.name().local_part(), found.value())
            }
            Node::Element(element) => {
                let range = self.0.get(&element).map(|(range, _)| range.clone());
                range.and_then(|range| text.get(range)).unwrap_or("").to_owned()
            }
            other => other.string_value(),
        }
    }
}

/// Copies the elements into the tree of the XPath library. Returns where each stands in the file.
fn copy<'d>(from: &Document<'_>, to: dom::Document<'d>) -> Result<ElementPositions<'d>, Failure> {
    let mut positions = ElementPositions::default();
    let mut pending = vec![(from.root_element(), None::<Element<'d>>, 0)];
    while let Some((element, parent, depth)) = pending.pop() {
        if depth > DEPTH_MAX {
            return Err(Failure::of(format!(
                "elements are nested more than {DEPTH_MAX} levels deep; is this the right file?"
            )));
        }

        let copied = to.create_element(element.tag_name().name());
        for attribute in element.attributes() {
            copied.set_attribute_value(attribute.name(), attribute.value());
        }
        match parent {
            Some(parent) => parent.append_child(copied),
            None => to.root().append_child(copied),
        }

        let attributes = element.attributes().map(|attribute| attribute.name().to_owned());
        positions.0.insert(copied, (element.range(), attributes.collect()));

        // The children are pushed in reverse, so that they are popped in the order of the file.
        let children = element.children().filter(roxmltree::Node::is_element);
        pending.extend(children.rev().map(|child| (child, Some(copied), depth + 1)));
    }
    Ok(positions)
}
