//! Finds out how an XML file is formatted, so that edits can imitate its line breaks and
//! indentation.
//!
//! The *separator* of an element is the whitespace that precedes it. If the element begins a line,
//! that is one line break and the indentation. All positions are byte offsets into `text`, which is
//! the whole file.

use cman_config::written_name;
use roxmltree::Node;

/// The whitespace characters of XML.
pub(crate) const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];
const LINE_ENDS: [char; 2] = ['\r', '\n'];

/// The separator of an existing element.
pub(crate) fn separator_before(text: &str, element: Node<'_, '_>) -> String {
    let before = text.get(..element.range().start).unwrap_or("");
    let line_so_far = before.rsplit(LINE_ENDS).next().unwrap_or("");
    let blanks = trailing_blanks(line_so_far);
    let begins_line = blanks.len() == line_so_far.len();
    if begins_line { format!("{}{blanks}", line_break(text)) } else { blanks.to_owned() }
}

fn trailing_blanks(text: &str) -> &str {
    text.get(text.trim_end_matches(BLANKS).len()..).unwrap_or("")
}

/// The line break that the file uses. It is empty if the file has only one line.
fn line_break(text: &str) -> &'static str {
    match text.find(LINE_ENDS).and_then(|at| text.get(at..)) {
        Some(rest) if rest.starts_with("\r\n") => "\r\n",
        Some(rest) if rest.starts_with('\r') => "\r",
        Some(_) => "\n",
        None => "",
    }
}

/// One level of indentation, as the first child element that begins a line has it. The default is
/// two spaces.
pub(crate) fn indentation(text: &str, root: Node<'_, '_>) -> String {
    for element in root.descendants().filter(Node::is_element).take(ELEMENTS_EXAMINED_MAX) {
        let Some(parent) = element.parent_element() else { continue };
        let separator = separator_before(text, element);
        if separator.contains(LINE_ENDS)
            && let Some(indent) = separator.strip_prefix(&separator_before(text, parent))
        {
            return indent.to_owned();
        }
    }
    "  ".to_owned()
}

/// How many elements are examined for their indentation.
const ELEMENTS_EXAMINED_MAX: usize = 50;

/// The separator for a new child of `parent`. It is that of the last child, if there is one.
/// Otherwise the new child is indented by `indent` more than its parent.
pub(crate) fn separator_within(text: &str, parent: Node<'_, '_>, indent: &str) -> String {
    if let Some(last) = parent.last_element_child() {
        return separator_before(text, last);
    }
    let outer = separator_before(text, parent);
    if outer.contains(LINE_ENDS) { outer + indent } else { String::new() }
}

/// Where the separator of the element at `start` begins. Removing the element from there on leaves
/// no empty line behind, but keeps any empty lines before it.
pub(crate) fn start_with_blanks(text: &str, start: usize) -> usize {
    let before = text.get(..start).unwrap_or("");
    let blanks = trailing_blanks(before);
    let blanks_start = before.len() - blanks.len();
    let Some(last_break) = blanks.rfind(LINE_ENDS) else { return blanks_start };

    let is_crlf = blanks.get(..=last_break).is_some_and(|head| head.ends_with("\r\n"));
    let break_start = if is_crlf { last_break - 1 } else { last_break };
    blanks_start + break_start
}

/// Whether `rest`, the text after an element, continues with the end of the line or with the
/// parent's end tag.
pub(crate) fn ends_line(rest: &str) -> bool {
    let rest = rest.trim_start_matches([' ', '\t']);
    rest.is_empty() || rest.starts_with(LINE_ENDS) || rest.starts_with("</")
}

/// Returns the position at which to append an attribute, and the whitespace to put before it. That
/// whitespace is copied from the last attribute, if there is one.
pub(crate) fn end_of_attributes(text: &str, element: Node<'_, '_>) -> (usize, String) {
    let Some(last) = element.attributes().next_back().map(|last| last.range()) else {
        let name_end = element.range().start + "<".len() + written_name(element).len();
        return (name_end, " ".to_owned());
    };
    let before = text.get(..last.start).unwrap_or("");
    (last.end, trailing_blanks(before).to_owned())
}
