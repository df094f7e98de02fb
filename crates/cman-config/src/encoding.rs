//! Decodes the bytes of a file into text.
//!
//! If the file has a byte order mark, that decides the encoding. Otherwise the XML declaration
//! decides, and the default is UTF-8. Nothing is guessed: any other file is refused, with the place
//! of its first wrong byte.

use crate::{code::Code, diagnostic::Diagnostic, source::Source};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::borrow::Cow;

/// The XML declaration is searched for in this many bytes. Only whitespace may precede it.
const DECLARATION_BYTES_MAX: usize = 4096;

/// The text of a file.
#[derive(Debug)]
pub(crate) struct Decoded<'b> {
    /// The text, without a byte order mark.
    pub(crate) text: Cow<'b, str>,
    pub(crate) form: Form,
}

/// How a text is stored in a file: its encoding, and whether it has a byte order mark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Form {
    encoding: &'static Encoding,
    has_mark: bool,
}

impl Form {
    /// The bytes of a text. A character that the encoding lacks becomes a reference such as
    /// `&#8364;`, which means the same in XML.
    pub(crate) fn encode(self, text: &str) -> Vec<u8> {
        let mark = if self.has_mark { "\u{feff}" } else { "" };
        let units = || mark.encode_utf16().chain(text.encode_utf16());
        if self.encoding == UTF_16LE {
            units().flat_map(u16::to_le_bytes).collect()
        } else if self.encoding == UTF_16BE {
            units().flat_map(u16::to_be_bytes).collect()
        } else {
            let (bytes, _, _) = self.encoding.encode(text);
            // Apart from UTF-16, only UTF-8 can have a mark, so the mark is written in UTF-8.
            [mark.as_bytes(), &bytes].concat()
        }
    }
}

/// Decodes a file.
///
/// # Errors
/// [`Code::NotText`] for what is not text, or is in another encoding than the file declares.
pub(crate) fn decode(bytes: &[u8]) -> Result<Decoded<'_>, Box<Diagnostic>> {
    let (text, encoding, is_malformed) = declared_encoding(bytes).unwrap_or(UTF_8).decode(bytes);

    let help = "save the file as UTF-8";
    if text.contains('\0') {
        let message = "the file is binary, or in UTF-16 without a byte order mark".to_owned();
        let help = format!("check that this is the right file; if it is, {help}");
        return Err(Box::new(Diagnostic::without_place(Code::NotText, message, &help)));
    }
    if is_malformed {
        // The decoder has replaced the bytes that it could not read.
        let at = text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0);
        let span = at..at + char::REPLACEMENT_CHARACTER.len_utf8();
        let message = format!("this character is not valid {}", encoding.name());
        let help = declared_label(bytes).map_or_else(
            || help.to_owned(),
            |label| {
                format!(
                    "cman cannot read the file as `{}`; {help}, with `<?xml version=\"1.0\"?>` as \
                     its first line",
                    crate::shown(&String::from_utf8_lossy(label))
                )
            },
        );
        let source = Source::new(&text);
        return Err(Box::new(Diagnostic::at(&source, span, Code::NotText, message, help)));
    }

    let has_mark = Encoding::for_bom(bytes).is_some();
    Ok(Decoded { text, form: Form { encoding, has_mark } })
}

/// The encoding that the file declares, unless it is unknown, or the file is to be read as UTF-8.
fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let label = declared_label(bytes)?;
    // The library takes ASCII to mean Windows-1252. But an editor saves such a file as UTF-8 when
    // somebody adds another character.
    let names_of_ascii = ["ascii", "us-ascii", "ansi_x3.4-1968"];
    if names_of_ascii.iter().any(|name| label.eq_ignore_ascii_case(name.as_bytes())) {
        return None;
    }
    // The declaration was readable as ASCII, so the file cannot be in UTF-16, whatever it says.
    Encoding::for_label(label).filter(|encoding| encoding.is_ascii_compatible())
}

/// The encoding that `<?xml version="1.0" encoding="..."?>` names.
fn declared_label(bytes: &[u8]) -> Option<&[u8]> {
    let beginning = bytes.get(..DECLARATION_BYTES_MAX).unwrap_or(bytes).trim_ascii_start();
    let declaration = beginning.strip_prefix(b"<?xml")?;
    let end = declaration.windows(2).position(|pair| pair == b"?>")?;
    let declaration = declaration.get(..end)?;

    let name = b"encoding";
    let at = declaration.windows(name.len()).position(|window| window == name)?;
    let value = declaration.get(at + name.len()..)?.trim_ascii_start();
    let value = value.strip_prefix(b"=")?.trim_ascii_start();

    let (quote, value) = value.split_first()?;
    let is_quote = matches!(quote, b'"' | b'\'');
    value.split(|byte| byte == quote).next().filter(|label| is_quote && !label.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::WINDOWS_1252;

    const TEXT: &str = "<?xml version=\"1.0\"?>\n<!-- für die Büroserver – 5 € -->\n<a/>\n";

    fn declaring(encoding: &str) -> String {
        TEXT.replace("?>", &format!(" encoding=\"{encoding}\"?>"))
    }

    /// Decodes a file, and checks that encoding the text gives the same bytes again.
    fn decoded(bytes: &[u8]) -> String {
        let Decoded { text, form } = decode(bytes).unwrap();
        assert_eq!(form.encode(&text), bytes);
        text.into_owned()
    }

    fn utf_16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn utf_8_is_read_with_and_without_mark_and_declaration() {
        let marked = [b"\xef\xbb\xbf", TEXT.as_bytes()].concat();
        assert_eq!(decoded(TEXT.as_bytes()), TEXT);
        assert_eq!(decoded(&marked), TEXT);
        for name in ["UTF-8", "utf8", "US-ASCII"] {
            assert_eq!(decoded(declaring(name).as_bytes()), declaring(name));
        }
    }

    #[test]
    fn utf_16_is_read_in_both_byte_orders_if_it_has_a_mark() {
        for text in [TEXT.to_owned(), declaring("UTF-16"), declaring("utf-8")] {
            let marked = format!("\u{feff}{text}");
            assert_eq!(decoded(&utf_16(&marked, u16::to_le_bytes)), text);
            assert_eq!(decoded(&utf_16(&marked, u16::to_be_bytes)), text);
        }
    }

    #[test]
    fn declared_encodings_are_read() {
        for name in ["windows-1252", "ISO-8859-1", "latin1", "iso-8859-15", "windows-1250"] {
            let text = declaring(name).replace(" – 5 €", "");
            let (bytes, _, unmappable) =
                Encoding::for_label(name.as_bytes()).unwrap().encode(&text);
            assert!(!unmappable && core::str::from_utf8(&bytes).is_err());
            assert_eq!(decoded(&bytes), text);
        }
        let text = declaring("Shift_JIS").replace("für die Büroserver – 5 €", "事務所");
        let (bytes, _, _) = encoding_rs::SHIFT_JIS.encode(&text);
        assert_eq!(decoded(&bytes), text);
    }

    #[test]
    fn characters_that_an_encoding_lacks_become_references() {
        let text = declaring("ISO-8859-15").replace('–', "-");
        let (bytes, _, _) = encoding_rs::ISO_8859_15.encode(&text);
        let form = decode(&bytes).unwrap().form;
        // ISO-8859-15 has `€` as the byte 0xa4, but lacks `ж`.
        assert_eq!(form.encode("<a b=\"€ж\"/>"), b"<a b=\"\xa4&#1078;\"/>");
    }

    #[test]
    fn a_file_that_wrongly_declares_utf_16_is_read_as_utf_8() {
        let text = declaring("UTF-16");
        assert_eq!(decoded(text.as_bytes()), text);
    }

    #[test]
    fn an_unknown_encoding_does_no_harm_to_utf_8() {
        assert_eq!(decoded(declaring("x-mac-ce").as_bytes()), declaring("x-mac-ce"));
        let bytes = [declaring("CP850").as_bytes(), b"<!-- f\x81r -->"].concat();
        let problem = decode(&bytes).unwrap_err();
        assert!(problem.help.contains("`CP850`; save the file as UTF-8"), "{}", problem.help);
    }

    /// The file may be a `corosync.conf`, which an XML declaration would break.
    #[test]
    fn a_file_without_a_declaration_is_not_told_to_get_one() {
        assert_eq!(decode(b"# M\xfcller\ntotem {}").unwrap_err().help, "save the file as UTF-8");
    }

    #[test]
    fn undeclared_encoding_is_refused_with_its_place() {
        for text in [TEXT.to_owned(), declaring("UTF-8")] {
            let (bytes, _, _) = WINDOWS_1252.encode(&text);
            let problem = decode(&bytes).unwrap_err();
            assert_eq!((problem.line, problem.column), (2, 7));
            assert_eq!(problem.message, "this character is not valid UTF-8");
        }
    }

    #[test]
    fn any_other_content_is_refused_with_the_advice_to_use_utf_8() {
        let whole_utf_16 = utf_16("\u{feff}<a/>", u16::to_le_bytes);
        let odd_length = &whole_utf_16[..whole_utf_16.len() - 1];
        let utf_32: Vec<u8> = "<a/>".chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();
        let unmarked_utf_16 = utf_16("<a/>", u16::to_le_bytes);
        let elf = b"\x7fELF\x02\x01\x01\0\0\xff";
        for wrong in [odd_length, &unmarked_utf_16, &utf_32, elf, b"<a>\0</a>"] {
            let problem = decode(wrong).unwrap_err();
            assert_eq!(problem.code, Code::NotText, "{wrong:?}");
            assert!(problem.help.contains("save the file as UTF-8"), "{}", problem.help);
        }
    }
}
