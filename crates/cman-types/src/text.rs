//! Prepares text for people: safe for logs and terminals, and with names instead of node ids.

use crate::NodeId;

/// Replaces the node ids in a message by the names of the nodes.
///
/// If node 3 is called `db3`, then `node 3 has left` becomes `db3 has left`, and `coordinator 3`
/// becomes `coordinator db3`. Other numbers, and the ids of unknown nodes, stay as they are.
#[must_use]
pub fn with_names<'a>(text: &str, name_of: impl Fn(NodeId) -> Option<&'a str>) -> String {
    let text = replace_ids(text, "coordinator ", "coordinator ", &name_of);
    replace_ids(&text, "node ", "", &name_of)
}

/// Wherever `prefix` is followed by a node id, replaces both by `new_prefix` and the node's name.
fn replace_ids<'a>(
    text: &str,
    prefix: &str,
    new_prefix: &str,
    name_of: &impl Fn(NodeId) -> Option<&'a str>,
) -> String {
    let mut parts = text.split(prefix);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let digit_count = part.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = part.split_at(digit_count);

        if !continues_name(rest)
            && let Some(name) = digits.parse().ok().and_then(NodeId::new).and_then(name_of)
        {
            result.extend([new_prefix, name, rest]);
        } else {
            result.extend([prefix, part]);
        }
    }
    result
}

/// Whether digits that are followed by `rest` are part of a longer word, such as `10.77.1.10` or
/// `1st`, and thus not a node id.
fn continues_name(rest: &str) -> bool {
    rest.trim_start_matches(['.', ':', '-', '_']).starts_with(char::is_alphanumeric)
}

/// Escapes the characters that a terminal would interpret, except for line breaks.
#[must_use]
pub fn escape_control(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        // Unicode's line separators and its marks for right-to-left text can disguise a message.
        let is_layout = matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}')
            || matches!(c, '\u{2066}'..='\u{2069}');
        if is_layout || (c.is_control() && c != '\n') {
            safe.extend(c.escape_default());
        } else {
            safe.push(c);
        }
    }
    safe
}

/// Escapes the same characters, and also replaces line breaks by spaces.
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
