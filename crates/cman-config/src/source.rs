//! Converts between byte offsets in the text of a file, and lines and columns.

use core::ops::Range;

/// The text of a file. Offsets are in bytes, after a byte order mark if there is one.
#[derive(Debug)]
pub(crate) struct Source<'s> {
    text: &'s str,
    /// Where each line begins; the first is 0.
    line_starts: Vec<usize>,
}

impl<'s> Source<'s> {
    /// Indexes the lines of a text. A line ends with a line feed, a carriage return, or both.
    pub(crate) fn new(text: &'s str) -> Self {
        let mut line_starts = vec![0];
        line_starts.extend(text.match_indices('\n').map(|(at, _)| at + 1));

        let returns = text.match_indices('\r').map(|(at, _)| at + 1);
        let alone = returns.filter(|&at| text.as_bytes().get(at) != Some(&b'\n'));
        line_starts.extend(alone);
        line_starts.sort_unstable();
        Self { text, line_starts }
    }

    pub(crate) const fn text(&self) -> &'s str {
        self.text
    }

    /// Converts a line and a column of the XML parser, both counted from 1, into an offset. Unlike
    /// this type, the parser ends lines only at line feeds.
    pub(crate) fn offset_of(&self, line: u32, column: u32) -> usize {
        let index = |n: u32| usize::try_from(n).unwrap_or(usize::MAX).saturating_sub(1);
        let start = match index(line) {
            0 => 0,
            n => self.text.match_indices('\n').nth(n - 1).map_or(self.text.len(), |(at, _)| at + 1),
        };
        let rest = self.text.get(start..).unwrap_or("");
        let within = rest.char_indices().nth(index(column)).map_or(rest.len(), |(at, _)| at);
        start.saturating_add(within)
    }

    /// The line of an offset, from 1.
    pub(crate) fn line_number(&self, offset: usize) -> usize {
        self.line_starts.partition_point(|&start| start <= offset).max(1)
    }

    /// Line and column of an offset, both from 1, the column in characters.
    pub(crate) fn place(&self, offset: usize) -> (usize, usize) {
        let line = self.line_number(offset);
        let start = self.line_starts.get(line - 1).copied().unwrap_or(0);
        let before = self.text.get(start..offset).unwrap_or("");
        (line, before.chars().count() + 1)
    }

    /// The line (from 1) without its end.
    pub(crate) fn line(&self, line: usize) -> &'s str {
        let start = self.line_starts.get(line.saturating_sub(1)).copied().unwrap_or(0);
        let next_line = self.line_starts.partition_point(|&other| other <= start);
        let end = self.line_starts.get(next_line).copied().unwrap_or(self.text.len());
        self.text.get(start..end).unwrap_or("").trim_end_matches(['\n', '\r'])
    }

    /// The text in a range; empty if the range is not one of whole characters.
    pub(crate) fn slice(&self, range: Range<usize>) -> &'s str {
        self.text.get(range).unwrap_or("")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_count_characters_from_one() {
        let source = Source::new("<a>\r\n äö<b/>\n");
        assert_eq!(source.place(0), (1, 1));
        let at = source.text.find("<b").unwrap();
        assert_eq!(source.place(at), (2, 4));
        assert_eq!(source.offset_of(2, 4), at);
        assert_eq!(source.line(1), "<a>");
        assert_eq!(source.line(2), " äö<b/>");
        // A line that does not exist gives the first one.
        assert_eq!(source.line(99), "<a>");
    }

    #[test]
    fn lines_end_as_on_any_system() {
        for end in ["\n", "\r\n", "\r"] {
            let text = ["<a>", "<b/>", "</a>"].join(end);
            let source = Source::new(&text);
            assert_eq!(source.place(text.find("<b").unwrap()), (2, 1), "{end:?}");
            assert_eq!((source.line(2), source.line(3)), ("<b/>", "</a>"), "{end:?}");
        }
    }

    #[test]
    fn places_out_of_range_are_harmless() {
        let source = Source::new("<a/>");
        assert_eq!(source.offset_of(9, 9), 4);
        assert_eq!(source.offset_of(0, 0), 0);
        assert_eq!(source.place(99), (1, 1));
        assert_eq!(source.slice(3..99), "");
    }
}
