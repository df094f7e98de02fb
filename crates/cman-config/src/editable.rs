//! An XML file that a program is going to edit.
//!
//! An editor replaces ranges of the text, so that comments and layout are preserved. For that it
//! needs the position of each element, and must be able to save the result in the file's encoding.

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
    /// The text that is given to the XML parser: `text`, with a misplaced XML declaration replaced
    /// by spaces. So both have the same offsets.
    markup: String,
    /// The encoding, and whether there is a byte order mark.
    form: Form,
}

impl EditableFile {
    /// Decodes a file. `name` is only used to name it in messages.
    ///
    /// # Errors
    /// The file is binary, empty, or too large.
    pub fn read(name: &str, bytes: &[u8]) -> Result<Self, Diagnostics> {
        Self::decode(name, bytes).map_err(|problem| Diagnostics::of_one(name, *problem))
    }

    fn decode(name: &str, bytes: &[u8]) -> Result<Self, Box<Diagnostic>> {
        document::check_size(bytes)?;
        let Decoded { text, form } = encoding::decode(bytes)?;
        let source = document::source(&text)?;
        let markup = document::markup(&source, &mut Findings::new(&source)).into_owned();
        Ok(Self {
            name: name.to_owned(),
            bytes: bytes.to_vec(),
            text: text.into_owned(),
            markup,
            form,
        })
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The text, without a byte order mark.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Parses the file. The ranges of the elements refer to [`Self::text`].
    ///
    /// # Errors
    /// The file is not well-formed XML.
    pub fn document(&self) -> Result<Document<'_>, Diagnostics> {
        let source = Source::new(&self.text);
        document::document(&source, &self.markup, &mut Findings::new(&source))
            .map_err(|problem| Diagnostics::of_one(&self.name, *problem))
    }

    /// Encodes an edited text like this file: in the same encoding, and with a byte order mark if
    /// the file has one.
    ///
    /// # Errors
    /// Decoding and encoding would change even the unedited file, as can happen in some East Asian
    /// encodings.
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

    /// Describes a problem in the range `at` of the text, which prevents an edit.
    #[must_use]
    pub fn problem(&self, at: Range<usize>, code: Code, message: &str, help: &str) -> Diagnostics {
        let source = Source::new(&self.text);
        let problem = Diagnostic::at(&source, at, code, message.to_owned(), help.to_owned());
        Diagnostics::of_one(&self.name, problem)
    }
}
