//! Explains XML errors that are caused by lookalike characters.
//!
//! Word processors and web pages replace quotation marks, dashes and spaces with typographic ones.
//! A configuration that was copied from there looks correct, but is not XML.

use crate::source::Source;
use core::ops::Range;

/// A character that looks like another one.
struct Lookalike {
    /// Its name in messages.
    what: &'static str,
    /// The character that XML requires.
    meant: char,
}

/// Recognises a character that resembles a part of the XML syntax.
fn lookalike(c: char) -> Option<Lookalike> {
    let (what, meant) = match c {
        '“' | '”' | '„' | '‟' | '″' | '«' | '»' => ("typographic quotation marks", '"'),
        '‘' | '’' | '‚' | '‛' | '′' | '´' | '`' => ("typographic quotation marks", '"'),
        '‐' | '‑' | '‒' | '–' | '—' | '−' => ("a typographic dash", '-'),
        '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{3000}' => ("a no-break space", ' '),
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => ("an invisible character", ' '),
        // The full-width forms are in the same order as the ASCII characters.
        '\u{ff01}'..='\u{ff5e}' => {
            let meant = char::from_u32(u32::from(c) - 0xff01 + u32::from('!'))?;
            ("a full-width character", meant)
        }
        _ => return None,
    };
    Some(Lookalike { what, meant })
}

/// Checks whether a lookalike has made the XML parser stop at `offset`. If so, this returns the
/// range of that character, a message, and advice.
pub(crate) fn explain(
    source: &Source<'_>,
    offset: usize,
) -> Option<(Range<usize>, String, String)> {
    let text = source.text();
    let after = text.get(offset..)?;
    // In a comment with wrong dashes, the parser stops at the `<!` before them.
    let begin = offset + after.strip_prefix("<!").map_or(0, |_| "<!".len());
    let here = text.get(begin..)?.char_indices().next().map(|(at, c)| (begin + at, c));
    let here = here.filter(|&(_, c)| lookalike(c).is_some());
    let (at, c) = here.or_else(|| earlier_wrong_quote(text, offset))?;

    let Lookalike { what, meant } = lookalike(c)?;
    let message = format!("{what}, expected `{meant}`");
    let help = match meant {
        ' ' => {
            "write an ordinary space, here and wherever text was copied from the same place".into()
        }
        '"' => "write \" at both ends of each value: name=\"value\"".into(),
        _ => format!("write `{meant}`, here and wherever text was copied from the same place"),
    };
    Some((at..at + c.len_utf8(), message, help))
}

/// Finds a typographic quotation mark earlier in the tag that contains `offset`.
///
/// If a value begins with `"` and ends with a typographic mark, the parser reads on to the next
/// `"`, and only fails there. A mark inside a word is skipped, because it is an apostrophe.
fn earlier_wrong_quote(text: &str, offset: usize) -> Option<(usize, char)> {
    let tag = text.get(..offset)?.rfind('<')?;
    let inside = text.get(tag..offset)?;
    let mut before = ' ';
    let mut characters = inside.char_indices().peekable();
    while let Some((at, c)) = characters.next() {
        let next = characters.peek().map_or(' ', |&(_, next)| next);
        let ends_value = next.is_ascii_whitespace() || matches!(next, '/' | '>' | '?');
        if (ends_value || before == '=') && lookalike(c).is_some_and(|found| found.meant == '"') {
            return Some((tag + at, c));
        }
        before = c;
    }
    None
}

/// Describes a character that a name cannot contain.
pub(crate) fn describe(c: char) -> String {
    match lookalike(c) {
        Some(found) => format!("contains {}", found.what),
        None if c == ' ' => "contains a space".to_owned(),
        None if c.is_control() => "contains a control character".to_owned(),
        None => format!("contains the character `{c}`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lookalike and its message, if the parser has stopped at the text `stopped_at`.
    fn found(text: &str, stopped_at: &str) -> Option<String> {
        let source = Source::new(text);
        let (span, message, _) = explain(&source, text.find(stopped_at).unwrap())?;
        Some(format!("{} {message}", source.slice(span)))
    }

    #[test]
    fn the_character_itself_is_named() {
        let quotes = "“ typographic quotation marks, expected `\"`";
        assert_eq!(found("<a b=“c”/>", "“").as_deref(), Some(quotes));
        let dash = "– a typographic dash, expected `-`";
        assert_eq!(found("<!–– c ––>", "<!").as_deref(), Some(dash));
        let blank = "\u{a0} a no-break space, expected ` `";
        assert_eq!(found("<a\u{a0}b=\"c\"/>", "\u{a0}").as_deref(), Some(blank));
        let wide = "＝ a full-width character, expected `=`";
        assert_eq!(found("<a b＝\"c\"/>", "＝").as_deref(), Some(wide));
    }

    #[test]
    fn a_wrong_mark_before_the_place_is_found() {
        let quotes = "” typographic quotation marks, expected `\"`";
        assert_eq!(found("<a b=\"c” d=\"e\"/>", "e\"").as_deref(), Some(quotes));
        // An apostrophe is not blamed, and neither is a tag without a lookalike.
        assert_eq!(found("<a b=\"don’t\" d=e/>", "e/"), None);
        assert_eq!(found("<a b=c/>", "c/"), None);
    }
}
