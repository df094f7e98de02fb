//! Breaks long lines where a reader would pause.

/// Breaks `text` into lines of at most `columns` characters, and indents all but the first. A
/// command in backticks stays on one line so that it can be copied, even if that line is too long.
pub(crate) fn wrap(text: &str, columns: usize, indent: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = text.to_owned();
    while let Some(at) = line_end(&rest, columns, indent) {
        let (line, next) = rest.split_at(at);
        lines.push(line.trim_end().to_owned());
        rest = format!("{:indent$}{}", "", next.trim_start());
    }
    lines.push(rest);
    lines
}

/// The offset of the space at which the first line ends; `None` if the text stays on one line.
fn line_end(text: &str, columns: usize, indent: usize) -> Option<usize> {
    let (limit, _) = text.char_indices().nth(columns)?;

    let mut is_in_command = false;
    let mut spaces = Vec::new();
    for (at, character) in text.char_indices() {
        match character {
            // A backtick begins a command only if another one follows to end it.
            '`' => is_in_command = !is_in_command && text[at + 1..].contains('`'),
            // The spaces of the indentation are no place for a break.
            ' ' if !is_in_command && at > indent => spaces.push(at),
            _ => {}
        }
    }

    // Break after the strongest punctuation, unless that would fill less than a third of the line.
    // Failing that, break at the last space that fits, or else at the first one beyond the limit.
    let (fitting, beyond) = spaces.split_at(spaces.partition_point(|at| *at <= limit));
    let last_after = |punctuation: &[char]| {
        fitting.iter().rfind(|at| **at > limit / 3 && text[..**at].ends_with(punctuation))
    };
    let pause = last_after(&['.', '?']).or(last_after(&[';'])).or(last_after(&[':', ',']));
    pause.or(fitting.last()).or(beyond.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::wrap;

    #[test]
    fn lines_end_with_a_sentence_and_commands_stay_whole() {
        let columns = 24;
        let indent = 2;
        // The `ö` has two bytes, and must count as one character.
        let lines = wrap("! db is down. To see why run `cman why db` on nöde 2", columns, indent);
        assert_eq!(lines, ["! db is down.", "  To see why run", "  `cman why db` on nöde", "  2"]);

        let no_columns = 0;
        assert_eq!(wrap("unbreakable word", no_columns, indent), ["unbreakable", "  word"]);
    }
}
