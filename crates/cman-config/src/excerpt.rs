//! Cuts out the line of an XML configuration file that a message shows below a problem.

use crate::{secrets::hidden, text::printable};

/// The most characters of a line that are shown.
const WIDTH_MAX: usize = 96;
/// The number of characters that are shown before the problem, if a line has to be shortened.
const LEAD: usize = 40;

/// A line of the file, shortened around the problem, and which part of it to underline. The excerpt
/// is empty if the problem concerns the whole file, and no particular line.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Excerpt {
    pub(crate) text: String,
    /// The number of characters before the underline.
    pub(crate) indent: usize,
    /// The length of the underline, in characters.
    pub(crate) underline: usize,
}

impl Excerpt {
    /// Shortens `line`, and underlines `length` characters at `column`, which counts from 1.
    pub(crate) fn new(line: &str, column: usize, length: usize) -> Self {
        let at = column.saturating_sub(1);
        let fits = at.saturating_add(length) <= WIDTH_MAX;
        let skipped = if fits { 0 } else { at.saturating_sub(LEAD) };

        let mut text = String::new();
        if skipped > 0 {
            text.push_str("...");
        }
        let indent = at - skipped + text.len();
        let (piece, is_cut) = piece(line, skipped);
        text.extend(piece.chars().map(printable));
        if is_cut {
            text.push_str("...");
        }

        let room = text.chars().count().saturating_sub(indent).max(1);
        Self { text: text.trim_end().to_owned(), indent, underline: length.clamp(1, room) }
    }
}

/// Returns the part of a line that follows `skipped` characters, with its secrets hidden, and
/// whether the line continues after that part.
///
/// A secret is the value of an XML attribute, and may begin before the part. So the search for
/// secrets starts at the `<` of the enclosing tag. It does not start at the beginning of the line,
/// because a line can be very long.
fn piece(line: &str, skipped: usize) -> (String, bool) {
    let start_byte = offset(line, skipped);
    let (before, rest) = line.split_at_checked(start_byte).unwrap_or((line, ""));
    let piece_bytes = offset(rest, WIDTH_MAX);

    let tag_byte = before.rfind('<').unwrap_or(0);
    let tag_and_piece = line.get(tag_byte..start_byte + piece_bytes).unwrap_or_default();
    // Hiding keeps the number of characters, so the added beginning can be cut off again.
    let added_chars = before.get(tag_byte..).unwrap_or_default().chars().count();
    (hidden(tag_and_piece).chars().skip(added_chars).collect(), piece_bytes < rest.len())
}

/// Returns the byte offset at which the first `count` characters end.
fn offset(text: &str, count: usize) -> usize {
    let mut chars = text.chars();
    // `Chars::nth` is much faster than `CharIndices::nth` on a long line.
    if count > 0 {
        chars.nth(count - 1);
    }
    text.len() - chars.as_str().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_begins_earlier_is_hidden() {
        let line = format!("<a b=\"c\"/><a passwd=\"{}X", "hush".repeat(30));
        // The problem is the last character, so the excerpt begins inside the password.
        let excerpt = Excerpt::new(&line, line.len(), 1);
        assert!(excerpt.text.starts_with("...**") && !excerpt.text.contains("hush"), "{excerpt:?}");
        assert_eq!(excerpt.indent, excerpt.text.len() - 1);
    }

    #[test]
    fn long_lines_are_shortened_around_the_problem() {
        let line = format!("{}X{}", "a".repeat(500), "b".repeat(500));
        let excerpt = Excerpt::new(&line, 501, 1);
        assert_eq!(excerpt.text.chars().nth(excerpt.indent), Some('X'));
        assert!(excerpt.text.len() <= WIDTH_MAX + 2 * "...".len());
        assert!(excerpt.text.starts_with("...a") && excerpt.text.ends_with("b..."));
    }

    #[test]
    fn an_underline_stays_within_its_line() {
        // The problem begins at column 4, and claims 100 characters, of which the line has two.
        let excerpt = Excerpt::new("ab\tcd", 4, 100);
        assert_eq!((excerpt.text.as_str(), excerpt.indent, excerpt.underline), ("ab cd", 3, 2));
        assert_eq!(Excerpt::new("", 1, 1).underline, 1);
    }
}
