//! Prepares text for people: safe for logs and terminals, and with names instead of node ids.

use crate::NodeId;

/// Replaces `node 3` by the name of that node, and the id in `coordinator 3`. Other ids stay.
#[must_use]
pub fn with_names<'a>(text: &str, name_of: impl Fn(NodeId) -> Option<&'a str>) -> String {
    let replace = |text: &str, word: &str, kept: &str| {
        let mut parts = text.split(word);
        let mut named = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (id, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
            let id = id.parse().ok().and_then(NodeId::new).filter(|_| !continues_name(rest));
            match id.and_then(&name_of) {
                Some(name) => named.extend([kept, name, rest]),
                None => named.extend([word, part]),
            }
        }
        named
    };
    replace(&replace(text, "coordinator ", "coordinator "), "node ", "")
}

/// Whether the digits before this text begin a name, as in `10.77.1.10` or `1st`.
fn continues_name(rest: &str) -> bool {
    rest.trim_start_matches(['.', ':', '-', '_']).starts_with(char::is_alphanumeric)
}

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
