//! The problems that are found in a `cluster.conf`, each with its place in the file.
//!
//! The readers of the file report to [`Findings`]. The result is a [`Diagnostics`], which prints
//! the problems as a compiler would.

use crate::{
    code::{Code, Severity},
    excerpt::Excerpt,
    source::Source,
    text::shown,
};
use core::{fmt, ops::Range};

/// The most problems that are listed. Any others are only counted, because a file with so many is
/// probably not a `cluster.conf` at all.
const PROBLEMS_MAX: usize = 200;

/// One problem of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Diagnostic {
    pub code: Code,
    /// This is always the severity of `code`.
    pub severity: Severity,
    /// Says what the file has, and what was expected.
    pub message: String,
    /// Advice for the author.
    pub help: String,
    /// The line, from 1; 0 if the problem is the file as a whole.
    pub line: usize,
    /// The column in characters, from 1; 0 if the problem is the file as a whole.
    pub column: usize,
    /// How many characters it covers on that line, at least 1; 0 if it is the file as a whole.
    pub length: usize,
    /// The offending text itself; may be empty.
    pub text: String,
    /// The line that has the problem, shortened if it is long.
    pub(crate) excerpt: Excerpt,
}

impl Diagnostic {
    /// A problem of the file as a whole.
    pub(crate) fn without_place(code: Code, message: String, help: &str) -> Self {
        Self {
            code,
            severity: code.severity(),
            message,
            help: help.to_owned(),
            line: 0,
            column: 0,
            length: 0,
            text: String::new(),
            excerpt: Excerpt::default(),
        }
    }

    /// A problem at a range of offsets.
    pub(crate) fn at(
        source: &Source<'_>,
        range: Range<usize>,
        code: Code,
        message: String,
        help: String,
    ) -> Self {
        let (line, column) = source.place(range.start);
        let text = source.slice(range);
        let length = text.lines().next().unwrap_or("").chars().count().max(1);
        Self {
            line,
            column,
            length,
            text: shown(text),
            excerpt: Excerpt::new(source.line(line), column, length),
            help,
            ..Self::without_place(code, message, "")
        }
    }
}

/// All the problems of one file, in the order of the file. Its `Display` is the text for people:
/// each problem with its place, the line it is on, and what to write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagnostics {
    file_name: String,
    items: Vec<Diagnostic>,
    omitted: usize,
}

impl Diagnostics {
    pub(crate) fn of_one(file_name: &str, problem: Diagnostic) -> Self {
        Self { file_name: file_name.to_owned(), items: vec![problem], omitted: 0 }
    }

    /// The name of the file, as given to [`crate::parse`].
    #[must_use]
    pub fn file_name(&self) -> &str {
        &self.file_name
    }

    /// The problems, in the order of the file.
    pub fn iter(&self) -> core::slice::Iter<'_, Diagnostic> {
        self.items.iter()
    }

    /// Whether there is no problem.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// How many problems are listed.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.items.len()
    }

    /// How many more problems there are than listed.
    #[must_use]
    pub const fn omitted(&self) -> usize {
        self.omitted
    }

    /// Whether any problem is an error, so that the file cannot be used.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        self.iter().any(|problem| problem.severity == Severity::Error)
    }
}

/// Writes `place: severity[code]: message`, the line with the problem underlined, and the help.
fn write_problem(f: &mut fmt::Formatter<'_>, file_name: &str, found: &Diagnostic) -> fmt::Result {
    let Diagnostic { code, severity, message, help, line, column, excerpt, .. } = found;
    if *line == 0 {
        writeln!(f, "{file_name}: {severity}[{code}]: {message}")?;
        return writeln!(f, "  help: {help}");
    }
    writeln!(f, "{file_name}:{line}:{column}: {severity}[{code}]: {message}")?;
    writeln!(f, "{line:>5} | {}", excerpt.text)?;
    writeln!(
        f,
        "      | {:indent$}{:^<underline$}",
        "",
        "",
        indent = excerpt.indent,
        underline = excerpt.underline
    )?;
    writeln!(f, "  help: {help}")
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for found in self {
            write_problem(f, self.file_name(), found)?;
        }
        match self.omitted() {
            0 => Ok(()),
            omitted => writeln!(f, "{}: {omitted} more problems not shown", self.file_name()),
        }
    }
}

impl core::error::Error for Diagnostics {}

impl<'a> IntoIterator for &'a Diagnostics {
    type Item = &'a Diagnostic;
    type IntoIter = core::slice::Iter<'a, Diagnostic>;
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// The problems that were found so far.
#[derive(Debug)]
pub(crate) struct Findings<'s> {
    source: &'s Source<'s>,
    /// The errors, each with its offset in the file, by which the result is sorted.
    errors: Vec<(usize, Diagnostic)>,
    /// The warnings and notes. They are kept apart, so that they cannot crowd out an error.
    others: Vec<(usize, Diagnostic)>,
    /// The number of all problems, including those that are not listed.
    count: usize,
}

impl<'s> Findings<'s> {
    pub(crate) const fn new(source: &'s Source<'s>) -> Self {
        Self { source, errors: Vec::new(), others: Vec::new(), count: 0 }
    }

    /// Adds a problem at a range of offsets.
    pub(crate) fn report(
        &mut self,
        code: Code,
        range: Range<usize>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        self.report_with(code, range, || (message.into(), help.into()));
    }

    /// Adds a problem whose message and help are expensive to compute. `texts` is called only if
    /// the list still has room.
    pub(crate) fn report_with(
        &mut self,
        code: Code,
        range: Range<usize>,
        texts: impl FnOnce() -> (String, String),
    ) {
        let list =
            if code.severity() == Severity::Error { &mut self.errors } else { &mut self.others };
        self.count += 1;
        if list.len() < PROBLEMS_MAX {
            let start = range.start;
            let (message, help) = texts();
            list.push((start, Diagnostic::at(self.source, range, code, message, help)));
        }
    }

    /// The text in a range of offsets.
    pub(crate) fn text(&self, range: Range<usize>) -> &'s str {
        self.source.slice(range)
    }

    /// The line that an offset is on, from 1.
    pub(crate) fn line_of(&self, offset: usize) -> usize {
        self.source.line_number(offset)
    }

    /// Returns the problems in the order of the file. If there are too many, errors are preferred.
    pub(crate) fn into_diagnostics(self, file_name: &str) -> Diagnostics {
        let mut items = self.errors;
        items.extend(self.others);
        items.truncate(PROBLEMS_MAX);
        items.sort_by_key(|(offset, _)| *offset);
        let items: Vec<Diagnostic> = items.into_iter().map(|(_, problem)| problem).collect();

        let omitted = self.count - items.len();
        Diagnostics { file_name: file_name.to_owned(), items, omitted }
    }
}
