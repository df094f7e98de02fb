//! A file for programs that change it: its text, the places of all elements in it, and what it
//! takes to write another text in the same way.

use crate::{
    code::Code,
    diagnostic::{Diagnostic, Diagnostics, Findings},
    document,
    encoding::{self, Decoded, Form},
    source::Source,
};
use core::ops::Range;
use roxmltree::Document;

/// An XML file, whether or not it is a valid configuration.
#[derive(Clone, Debug)]
pub struct EditableFile {
    name: String,
    bytes: Vec<u8>,
    text: String,
    /// The text as the XML reader accepts it, with every offset in its place.
    markup: String,
    form: Form,
}

impl EditableFile {
    /// Decodes a file. `name` is only used to name it in messages.
    ///
    /// # Errors
    /// The file is no text, empty, or too large.
    pub fn read(name: &str, bytes: &[u8]) -> Result<Self, Diagnostics> {
        Self::decode(name, bytes).map_err(|problem| Diagnostics::of_one(name, *problem))
    }

    fn decode(name: &str, bytes: &[u8]) -> Result<Self, Box<Diagnostic>> {
        document::check_size(bytes)?;
        let Decoded { text, form, .. } = encoding::decode(bytes)?;
        let source = document::source(&text)?;
        let markup = document::markup(&source, &mut Findings::new(&source)).into_owned();
        let (name, bytes) = (name.to_owned(), bytes.to_vec());
        Ok(Self { name, bytes, text: text.into_owned(), markup, form })
    }

    /// The name of the file.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The bytes of the file.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The text, without a byte order mark.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The elements. Their ranges are those of [`Self::text`].
    ///
    /// # Errors
    /// The file is not well-formed XML.
    pub fn document(&self) -> Result<Document<'_>, Diagnostics> {
        let source = Source::new(&self.text);
        document::document(&source, &self.markup, &mut Findings::new(&source))
            .map_err(|problem| Diagnostics::of_one(&self.name, *problem))
    }

    /// The bytes of another text for this file: in the same encoding, and with a byte order mark if
    /// the file has one.
    ///
    /// # Errors
    /// The text of the file itself would not become the same bytes again, as is possible in some
    /// encodings of East Asia.
    pub fn encode(&self, text: &str) -> Result<Vec<u8>, Diagnostics> {
        if self.form.encode(&self.text) == self.bytes {
            return Ok(self.form.encode(text));
        }
        let message =
            "the file cannot be edited in its encoding without changing other parts of it";
        let help = "save the file as UTF-8, with `<?xml version=\"1.0\"?>` as its first line";
        let problem = Diagnostic::without_place(Code::NotText, message.to_owned(), help);
        Err(Diagnostics::of_one(&self.name, problem))
    }

    /// A problem at a place in the file, which prevents a change.
    #[must_use]
    pub fn problem(&self, at: Range<usize>, code: Code, message: &str, help: &str) -> Diagnostics {
        let source = Source::new(&self.text);
        let problem = Diagnostic::at(&source, at, code, message.to_owned(), help.to_owned());
        Diagnostics::of_one(&self.name, problem)
    }
}
