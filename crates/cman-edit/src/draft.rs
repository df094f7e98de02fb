//! Edits the text of a `cluster.conf` without disturbing its formatting.
//!
//! A [`Draft`] collects replacements of byte ranges in the original text, and applies them all at
//! the end. The parsed document is never modified, so its nodes stay valid, but do not show the
//! pending changes. The ranges of two replacements must not overlap.

use crate::{element::Element, error::EditError, find, layout};
use cman_config::{Code, Diagnostics, EditableFile, escape, written_name};
use core::ops::Range;
use roxmltree::Node;

/// A cluster node, with the id that an edit has given it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NumberedNode {
    pub id: u32,
    pub name: String,
}

/// A changed file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Edited {
    /// The new content.
    pub bytes: Vec<u8>,
    /// The `config_version` in the new content.
    pub config_version: u64,
    /// The nodes that were added, or received an id.
    pub nodes: Vec<NumberedNode>,
    /// Sentences that tell the operator of side effects of the edit.
    pub notes: Vec<String>,
}

/// The pending changes to a file. `notes` and `nodes` are passed on to [`Edited`].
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

    /// Adds elements after everything that `parent` contains. Call this at most once for a
    /// self-closing parent, because it rewrites the parent's `/>`.
    pub(crate) fn insert_all(&mut self, parent: Node<'_, '_>, elements: &[Element]) {
        if elements.is_empty() {
            return;
        }
        let text = self.file.text();
        let indent = layout::indentation(text, parent.document().root_element());
        let separator = layout::separator_within(text, parent, &indent);
        let new: String =
            elements.iter().map(|element| element.text(&separator, &indent)).collect();

        // If the parent begins a line, then so does its end tag, with the same indentation.
        let before_parent = layout::separator_before(text, parent);
        let before_end_tag = if before_parent.contains(['\r', '\n']) { &before_parent } else { "" };

        let range = parent.range();
        let parent_text = text.get(range.clone()).unwrap_or("");
        if parent_text.ends_with("/>") {
            let name = written_name(parent);
            let self_closing = range.end - "/>".len()..range.end;
            self.replace(self_closing, format!(">{new}{before_end_tag}</{name}>"));
            return;
        }

        // The new elements go in front of the whitespace that precedes the end tag. Only a
        // completely empty parent needs new whitespace there.
        let end_tag = range.start + parent_text.rfind("</").unwrap_or(parent_text.len());
        let at = text.get(..end_tag).unwrap_or("").trim_end_matches(layout::BLANKS).len();
        let trailer = if parent.has_children() { "" } else { before_end_tag };
        self.replace(at..at, new + trailer);
    }

    /// Adds an element in front of `next`.
    pub(crate) fn insert_before(&mut self, next: Node<'_, '_>, element: &Element) {
        let start = next.range().start;
        let (separator, text) = self.in_place_of(next, element);
        self.replace(start..start, text + &separator);
    }

    /// Replaces an element by another one.
    pub(crate) fn exchange(&mut self, old: Node<'_, '_>, new: &Element) {
        let (_, text) = self.in_place_of(old, new);
        self.replace(old.range(), text);
    }

    /// Returns the whitespace before `old`, and the text of `new` indented to fit at that place.
    fn in_place_of(&self, old: Node<'_, '_>, new: &Element) -> (String, String) {
        let indent = layout::indentation(self.file.text(), old.document().root_element());
        let separator = layout::separator_before(self.file.text(), old);
        let text = new.text(&separator, &indent).split_off(separator.len());
        (separator, text)
    }

    /// Adds an element to a list such as `<clusternodes>`, which is created below `root` if
    /// necessary.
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

    /// Removes an element. If it has a line to itself, the line is removed too.
    pub(crate) fn remove(&mut self, element: Node<'_, '_>) {
        let text = self.file.text();
        let range = element.range();
        let rest = text.get(range.end..).unwrap_or("");

        let removed = if layout::ends_line(rest) {
            layout::start_with_blanks(text, range.start)..range.end
        } else {
            // Whatever follows on the line, such as a comment, moves into the element's place.
            let blanks = rest.len() - rest.trim_start_matches([' ', '\t']).len();
            range.start..range.end + blanks
        };
        self.replace(removed, String::new());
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

    /// Applies the changes and raises the version. If they leave the text as it is, the file keeps
    /// its version.
    pub(crate) fn finish(self, root: Node<'_, '_>) -> Result<Edited, EditError> {
        let text = self.file.text();
        let is_same = |(range, new): &(Range<usize>, String)| text.get(range.clone()) == Some(new);
        if !self.replacements.iter().all(is_same) {
            return self.raise_version(root);
        }

        // Nothing has changed, so the result has the present version.
        let config_version = self.next_version(root)?.saturating_sub(1);
        let bytes = self.file.bytes().to_vec();
        Ok(Edited { bytes, config_version, nodes: self.nodes, notes: self.notes })
    }

    /// Applies the changes, if there are any, and raises the version in any case.
    fn raise_version(self, root: Node<'_, '_>) -> Result<Edited, EditError> {
        let config_version = self.next_version(root)?;
        self.finish_as(root, config_version)
    }

    /// Applies the changes and sets the version to `config_version`.
    pub(crate) fn finish_as(
        mut self,
        root: Node<'_, '_>,
        config_version: u64,
    ) -> Result<Edited, EditError> {
        self.set(root, "config_version", config_version);
        let bytes = self.content()?;
        Ok(Edited { bytes, config_version, nodes: self.nodes, notes: self.notes })
    }

    /// Applies the changes without touching the version. Fails if the file's encoding does not
    /// permit them.
    pub(crate) fn content(&mut self) -> Result<Vec<u8>, EditError> {
        let text = self.file.text();
        self.replacements.sort_by_key(|(range, _)| (range.start, range.end));

        let mut changed = String::with_capacity(text.len() + 1024);
        let mut copied = 0;
        for (range, new) in &self.replacements {
            if let Some(character) =
                new.chars().find(|character| !cman_config::fits_into_xml(*character))
            {
                return Err(EditError::ControlCharacter(character.into()));
            }
            changed.push_str(text.get(copied..range.start).unwrap_or(""));
            changed.push_str(new);
            copied = range.end;
        }
        changed.push_str(text.get(copied..).unwrap_or(""));

        Ok(self.file.encode(&changed)?)
    }

    /// The version that follows the file's present one. A missing version is followed by 1. Version
    /// 0 counts as 1, and so is followed by 2.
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
pub fn raise_version(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    Draft::new(file).raise_version(document.root_element())
}
