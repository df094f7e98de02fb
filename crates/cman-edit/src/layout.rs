//! The line breaks and the indentation of a file.

use cman_config::written_name;
use roxmltree::Node;

/// Blanks of XML.
pub(crate) const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];
const LINE_ENDS: [char; 2] = ['\r', '\n'];

/// What stands before an element: the line break and the indentation if it begins its line, else
/// the blanks between it and what is before it on the line.
pub(crate) fn separator_before(text: &str, element: Node<'_, '_>) -> String {
    let before = text.get(..element.range().start).unwrap_or("");
    let line = before.rsplit(LINE_ENDS).next().unwrap_or("");
    let blanks = line.get(line.trim_end_matches(BLANKS).len()..).unwrap_or("");
    if blanks.len() == line.len() {
        return format!("{}{blanks}", line_break(text));
    }
    blanks.to_owned()
}

/// How the lines of this text end; empty if it has one line only.
fn line_break(text: &str) -> &'static str {
    match text.find(LINE_ENDS).and_then(|at| text.get(at..)) {
        Some(rest) if rest.starts_with("\r\n") => "\r\n",
        Some(rest) if rest.starts_with('\r') => "\r",
        Some(_) => "\n",
        None => "",
    }
}

/// By how much an element is indented within another one: as the first one that begins a line.
pub(crate) fn indentation(text: &str, root: Node<'_, '_>) -> String {
    let indented = |element: Node<'_, '_>| {
        let (inner, outer) =
            (separator_before(text, element), separator_before(text, element.parent_element()?));
        let begins_line = inner.contains(LINE_ENDS);
        inner.strip_prefix(&outer).filter(|_| begins_line).map(str::to_owned)
    };
    let elements = root.descendants().filter(Node::is_element).take(ELEMENTS_EXAMINED_MAX);
    elements.filter_map(indented).next().unwrap_or_else(|| "  ".to_owned())
}

/// How many elements are examined for their indentation.
const ELEMENTS_EXAMINED_MAX: usize = 50;

/// What stands before an element that is added to `parent`: the same as before the last one there.
pub(crate) fn separator_within(text: &str, parent: Node<'_, '_>, unit: &str) -> String {
    if let Some(last) = parent.last_element_child() {
        return separator_before(text, last);
    }
    let outer = separator_before(text, parent);
    if outer.contains(LINE_ENDS) { outer + unit } else { String::new() }
}

/// Where the blanks begin that belong to an element, which go when it is removed.
pub(crate) fn start_with_blanks(text: &str, start: usize) -> usize {
    let before = text.get(..start).unwrap_or("");
    let content = before.trim_end_matches(BLANKS).len();
    let blanks = before.get(content..).unwrap_or("");
    let line_break = blanks.rfind(LINE_ENDS);
    let is_pair = line_break.is_some_and(|at| blanks.get(..=at).is_some_and(ends_with_pair));
    content + line_break.map_or(0, |at| at - usize::from(is_pair))
}

fn ends_with_pair(text: &str) -> bool {
    text.ends_with("\r\n")
}

/// Whether nothing but the end of the line or of the surrounding element follows.
pub(crate) fn ends_line(rest: &str) -> bool {
    let rest = rest.trim_start_matches([' ', '\t']);
    rest.is_empty() || rest.starts_with(LINE_ENDS) || rest.starts_with("</")
}

/// The last attribute of an element with the blanks before it, and where it ends; else those of a
/// new one after the name of the element.
pub(crate) fn end_of_attributes(text: &str, element: Node<'_, '_>) -> (usize, String) {
    let Some(last) = element.attributes().next_back().map(|last| last.range()) else {
        let name = written_name(element);
        return (element.range().start + 1 + name.len(), " ".to_owned());
    };
    let before = text.get(..last.start).unwrap_or("");
    let blanks = before.get(before.trim_end_matches(BLANKS).len()..).unwrap_or(" ");
    (last.end, blanks.to_owned())
}
