//! Reads files with lines of the form `NAME=VALUE`: the keys of a bucket, and the options of a
//! fence device.
//!
//! People and other tools write these files, so the habits of shell scripts and of INI files are
//! both accepted. The values are often passwords, so no character in them is an escape, and a value
//! never continues on the next line.

/// A line that is not empty, not a comment, and not the title of a section.
#[expect(missing_debug_implementations, reason = "the line may have a secret")]
pub struct Line<'a> {
    /// The number of the line in the file.
    pub number: usize,
    /// The name and the value, or `None` if the line has neither `=` nor `:`. The value still has
    /// its quotes and its comment: see [`without_quotes_or_comment`].
    pub assignment: Option<(&'a str, &'a str)>,
}

/// The lines that should be assignments. A line ends with LF, CRLF or CR.
pub fn lines(text: &str) -> impl Iterator<Item = Line<'_>> {
    let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim);
    lines.zip(1..).filter_map(|(line, number)| {
        if line.is_empty() || line.starts_with(['#', ';', '[']) {
            return None;
        }
        let line = line.strip_prefix("export ").unwrap_or(line);
        let assignment = line.split_once(['=', ':']);
        Some(Line { number, assignment: assignment.map(|(name, value)| (name.trim(), value)) })
    })
}

/// A value without the quotes around it, and without a comment after it. Quotes and `#` within a
/// password stay.
pub fn without_quotes_or_comment(value: &str) -> &str {
    let value = value.trim();
    let is_comment = |rest: &str| {
        rest.starts_with(char::is_whitespace) && rest.trim_start().starts_with(['#', ';'])
    };

    // A quote closes the value only if nothing but a comment follows it.
    for quote in ['"', '\''] {
        let Some(inner) = value.strip_prefix(quote) else { continue };
        let mut ends = inner.match_indices(quote).map(|(at, _)| (&inner[..at], &inner[at + 1..]));
        if let Some((quoted, _)) = ends.find(|(_, rest)| rest.is_empty() || is_comment(rest)) {
            return quoted;
        }
    }

    let mut ends = value.char_indices().map(|(at, _)| value.split_at(at));
    ends.find(|(_, rest)| is_comment(rest)).map_or(value, |(value, _)| value)
}
