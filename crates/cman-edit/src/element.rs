//! [`Element`], an owned XML element with a builder interface. Edits use it for the elements that
//! they add to `cluster.conf`.

use crate::error::EditError;
use cman_config::{escape, shown};
use std::fmt::Write;

/// An element with its attributes and child elements. This type also represents a section of
/// `corosync.conf`, whose settings are then the attributes.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) children: Vec<Self>,
}

impl Element {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Adds an attribute.
    pub(crate) fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.attributes.push((name.to_owned(), value.to_string()));
        self
    }

    /// Removes an attribute.
    pub(crate) fn lacking(mut self, name: &str) -> Self {
        self.attributes.retain(|(found, _)| found != name);
        self
    }

    /// Adds an attribute if there is a value.
    pub(crate) fn with_some(self, name: &str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Adds the options of a fence agent as attributes. Fails if an option is not of the form
    /// `NAME=VALUE`, or if the element already has an attribute of that name.
    pub(crate) fn with_options(mut self, options: &[String]) -> Result<Self, EditError> {
        for option in options {
            let error = |problem| EditError::Option { option: shown(option), problem };
            let (name, value) =
                option.split_once('=').ok_or(error("has no value, expected NAME=VALUE"))?;
            if !is_attribute_name(name) {
                return Err(error("has an invalid name, expected NAME=VALUE"));
            }
            if self.attributes.iter().any(|(taken, _)| taken == name) {
                return Err(error("has a name that is already in use; give each option once"));
            }
            self.attributes.push((name.to_owned(), value.to_owned()));
        }
        Ok(self)
    }

    /// Adds a child element.
    pub(crate) fn containing(mut self, child: Self) -> Self {
        self.children.push(child);
        self
    }

    /// A copy with only those attributes and children that `other` does not have. Returns `None` if
    /// none are left.
    pub(crate) fn without(&self, other: &Self) -> Option<Self> {
        let is_new = |attribute: &&(String, String)| !other.attributes.contains(attribute);
        let attributes: Vec<_> = self.attributes.iter().filter(is_new).cloned().collect();
        let is_new = |child: &&Self| !other.children.contains(child);
        let children: Vec<_> = self.children.iter().filter(is_new).cloned().collect();
        let new = Self { name: self.name.clone(), attributes, children };
        (!new.is_empty()).then_some(new)
    }

    /// The value of an attribute. If it is repeated, the last value counts, as in corosync.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.attributes.iter().rfind(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.attributes.is_empty() && self.children.is_empty()
    }

    /// The element as XML, preceded by `separator`, which is usually a line break and indentation.
    /// Each level of children is indented by `indent` more. With an empty `separator`, everything
    /// is on one line.
    pub(crate) fn text(&self, separator: &str, indent: &str) -> String {
        let mut text = format!("{separator}<{}", self.name);
        for (name, value) in &self.attributes {
            // Writing to a string cannot fail.
            let _ = write!(text, " {name}=\"{}\"", escape(value));
        }
        if self.children.is_empty() {
            return text + "/>";
        }

        text.push('>');
        let inner =
            if separator.is_empty() { String::new() } else { format!("{separator}{indent}") };
        text.extend(self.children.iter().map(|child| child.text(&inner, indent)));
        let _ = write!(text, "{separator}</{}>", self.name);
        text
    }
}

fn is_attribute_name(name: &str) -> bool {
    let letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    let other = |c: char| letter(c) || c.is_ascii_digit() || "-.".contains(c);
    name.starts_with(letter) && name.chars().all(other)
}
