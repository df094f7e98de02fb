//! Makes text that programs or files chose safe for logs and terminals.

/// Escapes the characters that a terminal would interpret, except for line breaks.
#[must_use]
pub fn escape_control(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        // These separate lines, or turn the direction of writing.
        let is_layout = matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}')
            || matches!(c, '\u{2066}'..='\u{2069}');
        if is_layout || c.is_control() && c != '\n' {
            safe.extend(c.escape_default());
        } else {
            safe.push(c);
        }
    }
    safe
}

/// The text without line breaks and other control characters.
#[must_use]
pub fn one_line(text: &str) -> String {
    escape_control(text).replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_printable_characters_remain() {
        let text = "ä\x1b[2J\r\n\u{9b}\u{202e}b";
        assert_eq!(escape_control(text), "ä\\u{1b}[2J\\r\n\\u{9b}\\u{202e}b");
        assert_eq!(one_line(text), "ä\\u{1b}[2J\\r \\u{9b}\\u{202e}b");
    }
}
