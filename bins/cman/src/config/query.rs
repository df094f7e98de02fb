//! `cman config get` and `ccs_tool query`: print what an XPath expression selects.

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

/// The longest expression, in bytes, and the deepest element: the library uses the stack for both.
const EXPRESSION_BYTES_MAX: usize = 1000;
const DEPTH_MAX: usize = 1000;
const STACK_BYTES: usize = 256 << 20;

#[derive(Serialize)]
struct Selected<'a> {
    schema: Schema,
    file: &'a str,
    values: Vec<String>,
}

/// Lists what each expression selects, one line for each.
///
/// # Errors
/// The configuration cannot be read, or an expression is wrong or selects nothing.
pub(crate) fn run(
    cluster: &Cluster,
    file: Option<&Path>,
    expressions: &[String],
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, file)?;
    let too_long = expressions.iter().find(|it| it.len() > EXPRESSION_BYTES_MAX);
    if too_long.is_some() {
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
    let places = copy(&document, package.as_document())?;
    let mut values = Vec::new();
    for expression in expressions {
        let xpath = Factory::new().build(expression).map_err(|error| wrong(expression, &error))?;
        let xpath = xpath.ok_or_else(|| wrong(expression, &"it is empty"))?;
        let found = xpath.evaluate(&Context::new(), package.as_document().root());
        let nodes = match found.map_err(|error| wrong(expression, &error))? {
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
        // As in the cluster suite, attributes of any name are shown with their names.
        let with_names = expression.contains("@*");
        let mut nodes: Vec<Node<'_>> = nodes.iter().collect();
        nodes.sort_by_cached_key(|node| places.offset(node));
        values.extend(nodes.into_iter().map(|node| places.text(node, with_names, file.text())));
    }
    Ok(values)
}

/// The library names the problem only.
fn wrong(expression: &str, problem: &dyn Display) -> Failure {
    Failure::of(format!(
        "XPath expression {expression}: {problem}; expected one such as \
         //clusternode[@name=\"n1\"]/@nodeid"
    ))
}

/// The position of each element in the file, with the names of its attributes in their order.
#[derive(Default)]
struct ElementPositions<'d>(HashMap<Element<'d>, (Range<usize>, Vec<String>)>);

impl ElementPositions<'_> {
    /// The order of the file. The XPath library does not keep that of attributes.
    fn offset(&self, node: &Node<'_>) -> (usize, usize) {
        let (element, name) = match node {
            Node::Element(element) => (Some(*element), None),
            Node::Attribute(found) => (found.parent(), Some(found.name().local_part())),
            _ => (None, None),
        };
        let place = element.and_then(|element| self.0.get(&element));
        place.map_or((0, 0), |(range, attributes)| {
            let position = attributes.iter().position(|known| Some(known.as_str()) == name);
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
    let mut places = ElementPositions::default();
    let mut open = vec![(from.root_element(), None::<Element<'d>>, 0)];
    while let Some((element, parent, depth)) = open.pop() {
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
        places.0.insert(copied, (element.range(), attributes.collect()));
        let inner = element.children().filter(roxmltree::Node::is_element);
        let inner: Vec<_> = inner.map(|inner| (inner, Some(copied), depth + 1)).collect();
        open.extend(inner.into_iter().rev());
    }
    Ok(places)
}
