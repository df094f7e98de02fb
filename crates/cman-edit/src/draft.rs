//! Collects the pieces of a file to replace, and raises its version.

use crate::{element::Element, error::EditError, find, layout};
use cman_config::{Code, Diagnostics, EditableFile, escape, written_name};
use core::ops::Range;
use roxmltree::Node;

/// A node and its id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NumberedNode {
    /// The id.
    pub id: u32,
    /// The name.
    pub name: String,
}

/// A changed file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Edited {
    /// The new content.
    pub bytes: Vec<u8>,
    /// Its version.
    pub config_version: u64,
    /// The nodes that were added, or received an id.
    pub nodes: Vec<NumberedNode>,
    /// What was changed besides, one sentence each.
    pub notes: Vec<String>,
}

/// The changes of a file so far.
#[derive(Debug)]
pub(crate) struct Draft<'f> {
    file: &'f EditableFile,
    replacements: Vec<(Range<usize>, String)>,
    pub(crate) notes: Vec<String>,
    pub(crate) nodes: Vec<NumberedNode>,
}

impl<'f> Draft<'f> {
    pub(crate) const fn new(file: &'f EditableFile) -> Self {
        Self { file, replacements: Vec::new(), notes: Vec::new(), nodes: Vec::new() }
    }

    fn replace(&mut self, range: Range<usize>, text: String) {
        self.replacements.push((range, text));
    }

    /// Adds an element after everything that `parent` contains.
    pub(crate) fn insert(&mut self, parent: Node<'_, '_>, element: &Element) {
        self.insert_all(parent, std::slice::from_ref(element));
    }

    /// Adds elements after everything that `parent` contains.
    pub(crate) fn insert_all(&mut self, parent: Node<'_, '_>, elements: &[Element]) {
        if elements.is_empty() {
            return;
        }
        let text = self.file.text();
        let unit = layout::indentation(text, parent.document().root_element());
        let separator = layout::separator_within(text, parent, &unit);
        let new: String = elements.iter().map(|it| it.text(&separator, &unit)).collect();
        let range = parent.range();
        let whole = text.get(range.clone()).unwrap_or("");
        let closing = layout::separator_before(text, parent);
        let is_line = closing.contains(['\r', '\n']);
        let closing = if is_line { closing.as_str() } else { "" };
        if whole.ends_with("/>") {
            let name = written_name(parent);
            return self.replace(range.end - 2..range.end, format!(">{new}{closing}</{name}>"));
        }
        let end = range.start + whole.rfind("</").unwrap_or(whole.len());
        let at = text.get(..end).unwrap_or("").trim_end_matches(layout::BLANKS).len();
        let closing = if parent.has_children() { "" } else { closing };
        self.replace(at..at, new + closing);
    }

    /// Adds an element in front of `next`.
    pub(crate) fn insert_before(&mut self, next: Node<'_, '_>, element: &Element) {
        let (start, (separator, text)) = (next.range().start, self.in_place_of(next, element));
        self.replace(start..start, text + &separator);
    }

    /// Replaces an element by another one.
    pub(crate) fn exchange(&mut self, old: Node<'_, '_>, new: &Element) {
        self.replace(old.range(), self.in_place_of(old, new).1);
    }

    /// The separator before `old`, and the text of `new` with the indentation of `old`.
    fn in_place_of(&self, old: Node<'_, '_>, new: &Element) -> (String, String) {
        let unit = layout::indentation(self.file.text(), old.document().root_element());
        let separator = layout::separator_before(self.file.text(), old);
        let text = new.text(&separator, &unit).split_off(separator.len());
        (separator, text)
    }

    /// Adds an element to a list within the root, and the list if there is none.
    pub(crate) fn insert_into_list(
        &mut self,
        root: Node<'_, '_>,
        list: &'static str,
        element: Element,
    ) {
        match find::child(root, list) {
            Some(list) => self.insert(list, &element),
            None => self.insert(root, &Element::new(list).containing(element)),
        }
    }

    /// Removes an element with the line that it is on, unless something else is on that line.
    pub(crate) fn remove(&mut self, element: Node<'_, '_>) {
        let (text, range) = (self.file.text(), element.range());
        let rest = text.get(range.end..).unwrap_or("");
        if layout::ends_line(rest) {
            return self
                .replace(layout::start_with_blanks(text, range.start)..range.end, String::new());
        }
        let blanks = rest.len() - rest.trim_start_matches([' ', '\t']).len();
        self.replace(range.start..range.end + blanks, String::new());
    }

    /// Gives an attribute this value, and adds it if there is none.
    pub(crate) fn set(&mut self, element: Node<'_, '_>, name: &str, value: impl ToString) {
        let value = value.to_string();
        let value = escape(&value);
        if let Some(found) = find::attribute(element, name) {
            return self.replace(found.range_value(), value);
        }
        let (at, blanks) = layout::end_of_attributes(self.file.text(), element);
        self.replace(at..at, format!("{blanks}{name}=\"{value}\""));
    }

    /// Removes an attribute with the blanks before it.
    pub(crate) fn unset(&mut self, element: Node<'_, '_>, name: &str) {
        let Some(found) = find::attribute(element, name) else { return };
        let range = found.range();
        let before = self.file.text().get(..range.start).unwrap_or("");
        self.replace(before.trim_end_matches(layout::BLANKS).len()..range.end, String::new());
    }

    /// The changed file, with the next version; or the file as it is if nothing changes.
    ///
    /// # Errors
    /// As for [`Self::raise_version`].
    pub(crate) fn finish(self, root: Node<'_, '_>) -> Result<Edited, EditError> {
        let text = self.file.text();
        let is_same = |(range, new): &(Range<usize>, String)| text.get(range.clone()) == Some(new);
        if !self.replacements.iter().all(is_same) {
            return self.raise_version(root);
        }
        let config_version = self.next_version(root)?.saturating_sub(1);
        let bytes = self.file.bytes().to_vec();
        Ok(Edited { bytes, config_version, nodes: self.nodes, notes: self.notes })
    }

    /// The changed file, with the next version.
    ///
    /// # Errors
    /// The version is no number, or the largest one; or the encoding of the file does not permit
    /// changes.
    fn raise_version(self, root: Node<'_, '_>) -> Result<Edited, EditError> {
        let config_version = self.next_version(root)?;
        self.finish_as(root, config_version)
    }

    /// The changed file, with this version.
    ///
    /// # Errors
    /// The encoding of the file does not permit changes.
    pub(crate) fn finish_as(
        mut self,
        root: Node<'_, '_>,
        config_version: u64,
    ) -> Result<Edited, EditError> {
        self.set(root, "config_version", config_version);
        let bytes = self.content()?;
        Ok(Edited { bytes, config_version, nodes: self.nodes, notes: self.notes })
    }

    /// The changed file as it is, whatever its version.
    ///
    /// # Errors
    /// The encoding of the file does not permit the changes.
    pub(crate) fn content(&mut self) -> Result<Vec<u8>, EditError> {
        let text = self.file.text();
        self.replacements.sort_by_key(|(range, _)| (range.start, range.end));
        let mut changed = String::with_capacity(text.len() + 1024);
        let mut copied = 0;
        for (range, new) in &self.replacements {
            changed.push_str(text.get(copied..range.start).unwrap_or(""));
            changed.push_str(new);
            copied = range.end;
        }
        changed.push_str(text.get(copied..).unwrap_or(""));
        Ok(self.file.encode(&changed)?)
    }

    /// The version after the present one. A file without a version, or with 0, has version 1.
    pub(crate) fn next_version(&self, root: Node<'_, '_>) -> Result<u64, Diagnostics> {
        let Some(found) = find::attribute(root, "config_version") else { return Ok(1) };
        let version = found.value().trim().parse::<u64>().ok();
        version.and_then(|version| version.max(1).checked_add(1)).ok_or_else(|| {
            let message = "`config_version` cannot be increased, expected a number from 1";
            let help = "write config_version=\"1\" in a new file, and raise it with each change";
            self.file.problem(found.range_value(), Code::NotANumber, message, help)
        })
    }
}

/// Raises the version of a file, and changes nothing else.
///
/// # Errors
/// The file is no XML, or its version cannot be raised.
pub fn raise_version(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    Draft::new(file).raise_version(document.root_element())
}
