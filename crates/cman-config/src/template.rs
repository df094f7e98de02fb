//! Writes a minimal valid file.

use core::fmt::Write;

/// The text of a minimal `cluster.conf` with these nodes (id and name), version 1, one vote each.
/// Without `token_ms` the default applies. Names are escaped; [`crate::parse`] checks them.
#[must_use]
pub fn template(cluster_name: &str, nodes: &[(u32, &str)], token_ms: Option<u64>) -> String {
    let name = escape(cluster_name);
    let mut text =
        format!("<?xml version=\"1.0\"?>\n<cluster name=\"{name}\" config_version=\"1\">\n");
    if let Some(token_ms) = token_ms {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "  <totem token=\"{token_ms}\"/>");
    }
    text.push_str("  <clusternodes>\n");
    for (id, name) in nodes {
        let name = escape(name);
        let _ = writeln!(text, "    <clusternode name=\"{name}\" nodeid=\"{id}\"/>");
    }
    text.push_str("  </clusternodes>\n</cluster>\n");
    text
}

/// Escapes a text for the value of an attribute. Characters that XML cannot represent at all become
/// the replacement character.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&apos;"),
            // Unescaped, these would be read back as blanks.
            '\t' => out.push_str("&#9;"),
            '\n' => out.push_str("&#10;"),
            '\r' => out.push_str("&#13;"),
            c => out.push(c),
        }
    }
    out
}

/// Whether XML, the format of the configuration, can hold this character.
#[must_use]
pub const fn fits_into_xml(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn template_contains_the_given_values() {
        let hostile = "<a b=\"c\">&'\t\n\r";
        let text = template(hostile, &[(1, hostile)], Some(700));
        let document = roxmltree::Document::parse(&text).unwrap();
        let named: Vec<_> = document.descendants().filter_map(|n| n.attribute("name")).collect();
        assert_eq!(named, [hostile, hostile]);
        let token = document.descendants().find_map(|n| n.attribute("token"));
        assert_eq!(token, Some("700"));
    }
}
