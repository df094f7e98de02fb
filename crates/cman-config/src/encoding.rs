//! Decodes the bytes of a file into text.
//!
//! If the file has a byte order mark, that decides the encoding. Otherwise the XML declaration
//! decides, and the default is UTF-8. UTF-16 is also recognised by its first bytes. Nothing else is
//! guessed: a file in another encoding without a declaration is refused, with the place of its
//! first byte that is not UTF-8.

use crate::{code::Code, diagnostic::Diagnostic, source::Source, text::shown};
use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use std::borrow::Cow;

/// The XML declaration is searched for in this many bytes. Only whitespace may precede it.
const DECLARATION_BYTES_MAX: usize = 4096;

/// The text of a file.
#[derive(Debug)]
pub(crate) struct Decoded<'b> {
    /// The text, without a byte order mark.
    pub(crate) text: Cow<'b, str>,
    /// The declared encoding, if the file turned out to have a different one.
    pub(crate) contradicted: Option<String>,
    pub(crate) form: Form,
}

/// How a text is stored in a file: its encoding, and whether it has a byte order mark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Form {
    encoding: &'static Encoding,
    has_mark: bool,
}

impl Form {
    const PLAIN: Self = Self { encoding: UTF_8, has_mark: false };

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
    let with_form = |text, form| Decoded { text, contradicted: None, form };
    let plain = |text| with_form(text, Form::PLAIN);
    if is_utf_32(bytes) {
        let message = "the file is UTF-32, expected UTF-8".to_owned();
        return Err(not_text(message, SAVE_AS_UTF_8));
    }

    if let Some((encoding, mark)) = Encoding::for_bom(bytes) {
        let rest = bytes.get(mark..).unwrap_or_default();
        let form = Form { encoding, has_mark: true };
        return decode_as(encoding, rest).map(|text| with_form(text, form));
    }

    let in_encoding = |encoding| {
        let form = Form { encoding, has_mark: false };
        decode_as(encoding, bytes).map(|text| with_form(text, form))
    };
    if let Some(encoding) = utf_16_without_mark(bytes) {
        return in_encoding(encoding);
    }

    let Some(label) = declared_label(bytes) else {
        return decode_utf_8(bytes, None).map(plain);
    };
    let is_ascii_name = ["ascii", "us-ascii", "ansi_x3.4-1968"]
        .iter()
        .any(|name| label.eq_ignore_ascii_case(name.as_bytes()));
    match Encoding::for_label_no_replacement(label) {
        // A file that declares ASCII is read as UTF-8, because an editor saves it in UTF-8 when
        // somebody adds another character.
        Some(encoding) if is_ascii_name || encoding == UTF_8 => {
            decode_utf_8(bytes, None).map(plain)
        }
        // The declaration was readable as ASCII, so the file cannot be in this encoding. Some tool
        // has converted the file, and left the declaration as it was.
        Some(encoding) if !encoding.is_ascii_compatible() => {
            let contradicted = Some(shown(&String::from_utf8_lossy(label)));
            decode_utf_8(bytes, None).map(|text| Decoded { contradicted, ..plain(text) })
        }
        Some(encoding) => in_encoding(encoding),
        None => decode_utf_8(bytes, Some(label)).map(plain),
    }
}

const SAVE_AS_UTF_8: &str = "save the file as UTF-8";

fn not_text(message: String, help: &str) -> Box<Diagnostic> {
    Box::new(Diagnostic::without_place(Code::NotText, message, help))
}

/// Whether the file begins with a byte order mark or a `<` in UTF-32.
fn is_utf_32(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [b'<', 0, 0, 0, ..] | [0, 0, 0, b'<', ..]
    )
}

/// Recognises UTF-16 without a byte order mark, by the two bytes of the initial `<`.
fn utf_16_without_mark(bytes: &[u8]) -> Option<&'static Encoding> {
    match bytes {
        [b'<', 0, second, 0, ..] if *second != 0 => Some(UTF_16LE),
        [0, b'<', 0, second, ..] if *second != 0 => Some(UTF_16BE),
        _ => None,
    }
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

/// Decodes a file as UTF-8. If the file declares an encoding that is not known, `unknown_label` is
/// its name, which is mentioned in the error.
fn decode_utf_8<'b>(
    bytes: &'b [u8],
    unknown_label: Option<&[u8]>,
) -> Result<Cow<'b, str>, Box<Diagnostic>> {
    let error = match core::str::from_utf8(bytes) {
        Ok(text) => return without_nul(Cow::Borrowed(text)),
        Err(error) => error,
    };
    let wrong_at = error.valid_up_to();
    if bytes.contains(&0) {
        return Err(binary());
    }

    // To show the line with the wrong byte, decode the file as Windows-1252. Most such files are in
    // that encoding, and it is close enough for the others.
    let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
    let source = Source::new(&text);
    // Windows-1252 has one character for each byte.
    let offset = text.char_indices().nth(wrong_at).map_or(text.len(), |(offset, _)| offset);
    let found = text.get(offset..).and_then(|rest| rest.chars().next()).unwrap_or(' ');
    let byte = bytes.get(wrong_at).copied().unwrap_or(0);

    let (message, help) = match unknown_label {
        Some(label) => (
            format!(
                "byte 0x{byte:02x} is not UTF-8, and the encoding \"{}\" is not known here",
                shown(&String::from_utf8_lossy(label))
            ),
            format!("{SAVE_AS_UTF_8}, with `<?xml version=\"1.0\"?>` as its first line"),
        ),
        None => (
            format!(
                "byte 0x{byte:02x} is not UTF-8, and the file declares no other encoding; in \
                 Windows-1252 it is `{}`",
                shown(&found.to_string())
            ),
            format!(
                "{SAVE_AS_UTF_8}, or name its encoding in the first line: `<?xml version=\"1.0\" \
                 encoding=\"windows-1252\"?>`"
            ),
        ),
    };
    let span = offset..offset + found.len_utf8();
    Err(Box::new(Diagnostic::at(&source, span, Code::NotText, message, help)))
}

/// Decodes a file whose encoding is known from its byte order mark or its declaration.
fn decode_as<'b>(
    encoding: &'static Encoding,
    bytes: &'b [u8],
) -> Result<Cow<'b, str>, Box<Diagnostic>> {
    if let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        return without_nul(text);
    }

    // The file is not valid in this encoding. Decode it again to find the first wrong byte.
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let mut before = String::new();
    before.reserve(decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(0));
    let is_last_input = true;
    let (result, read) =
        decoder.decode_to_string_without_replacement(bytes, &mut before, is_last_input);
    // The decoder has read the malformed sequence, and possibly some bytes after it.
    let malformed = match result {
        DecoderResult::Malformed(length, after) => usize::from(length) + usize::from(after),
        DecoderResult::InputEmpty | DecoderResult::OutputFull => 0,
    };
    let byte = bytes.get(read.saturating_sub(malformed)).copied().unwrap_or(0);

    let name = encoding.name();
    let message = format!("byte 0x{byte:02x} is not {name}, the encoding that the file declares");
    let help = format!("{SAVE_AS_UTF_8}, with `<?xml version=\"1.0\"?>` as its first line");
    let end = before.len();
    before.push(char::REPLACEMENT_CHARACTER);
    let source = Source::new(&before);
    let span = end..before.len();
    Err(Box::new(Diagnostic::at(&source, span, Code::NotText, message, help)))
}

fn without_nul(text: Cow<'_, str>) -> Result<Cow<'_, str>, Box<Diagnostic>> {
    if text.contains('\0') { Err(binary()) } else { Ok(text) }
}

fn binary() -> Box<Diagnostic> {
    let message = "the file is binary, expected text".to_owned();
    not_text(message, "check that this is the right file")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "<?xml version=\"1.0\"?>\n<!-- für die Büroserver – 5 € -->\n<a/>\n";

    fn declaring(encoding: &str) -> String {
        TEXT.replace("?>", &format!(" encoding=\"{encoding}\"?>"))
    }

    /// Decodes a file, and checks that encoding the text gives the same bytes again.
    fn decoded(bytes: &[u8]) -> String {
        let Decoded { text, form, .. } = decode(bytes).unwrap();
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
    fn utf_16_is_read_in_both_byte_orders_with_and_without_mark() {
        for text in [TEXT.to_owned(), declaring("UTF-16"), declaring("utf-8")] {
            let marked = format!("\u{feff}{text}");
            assert_eq!(decoded(&utf_16(&marked, u16::to_le_bytes)), text);
            assert_eq!(decoded(&utf_16(&marked, u16::to_be_bytes)), text);
            assert_eq!(decoded(&utf_16(&text, u16::to_le_bytes)), text);
            assert_eq!(decoded(&utf_16(&text, u16::to_be_bytes)), text);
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
        let found = decode(text.as_bytes()).unwrap();
        assert_eq!((&*found.text, found.contradicted.as_deref()), (&*text, Some("UTF-16")));
    }

    #[test]
    fn an_unknown_encoding_does_no_harm_to_utf_8() {
        assert_eq!(decoded(declaring("x-mac-ce").as_bytes()), declaring("x-mac-ce"));
        let bytes = [declaring("CP850").as_bytes(), b"<!-- f\x81r -->"].concat();
        let problem = decode(&bytes).unwrap_err();
        assert!(problem.message.contains("\"CP850\" is not known"), "{}", problem.message);
    }

    #[test]
    fn undeclared_encoding_is_refused_with_its_place() {
        let (undeclared, _, _) = WINDOWS_1252.encode(TEXT);
        let problem = decode(&undeclared).unwrap_err();
        assert_eq!((problem.line, problem.column, problem.text.as_str()), (2, 7, "ü"));
        assert!(problem.message.contains("Windows-1252"), "{}", problem.message);
        let text = declaring("UTF-8");
        let (declared, _, _) = WINDOWS_1252.encode(&text);
        let problem = decode(&declared).unwrap_err();
        assert_eq!((problem.line, problem.column), (2, 7));
        assert!(problem.message.contains("0xfc is not UTF-8"), "{}", problem.message);
    }

    #[test]
    fn binary_content_is_refused() {
        let whole_utf_16 = utf_16("\u{feff}<a/>", u16::to_le_bytes);
        let odd_length = &whole_utf_16[..whole_utf_16.len() - 1];
        let utf_32: Vec<u8> = "<a/>".chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();
        let elf = b"\x7fELF\x02\x01\x01\0\0\xff";
        for wrong in [odd_length, &utf_32, elf, b"<a>\0</a>"] {
            assert_eq!(decode(wrong).unwrap_err().code, Code::NotText, "{wrong:?}");
        }
    }
}
