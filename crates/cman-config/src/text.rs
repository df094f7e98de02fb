//! Makes text from the file safe to quote in a message.

/// The longest quotation in a message, in characters.
const SHOWN_MAX: usize = 60;

/// Shortens a text for a message, and replaces its control characters.
#[must_use]
pub fn shown(text: &str) -> String {
    let mut out: String = text.chars().take(SHOWN_MAX).map(printable).collect();
    if text.chars().nth(SHOWN_MAX).is_some() {
        out.push_str("...");
    }
    out
}

/// The character, or a stand-in for one that would move the cursor, colour the terminal or turn
/// the direction of writing.
pub(crate) fn printable(c: char) -> char {
    match c {
        '\t' | '\n' | '\r' => ' ',
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => '\u{fffd}',
        c if c.is_control() => '\u{fffd}',
        c => c,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_unprintable_is_shown() {
        assert_eq!(shown("a\u{1b}[31mb\tc"), "a\u{fffd}[31mb c");
        assert_eq!(shown(&"x".repeat(70)).len(), SHOWN_MAX + 3);
    }
}
