//! Removes the secrets from a configuration, so that it can be attached to a bug report.
//!
//! An invalid file is worth sending too, so this module does not use the XML parser. It copies tags
//! and whitespace, and replaces the values of attributes whose names suggest a secret. It removes
//! comments, text between tags, and everything that it does not understand, because a secret could
//! be there, and a setting cannot.

use cman_types::secret::{HIDDEN, is_secret};

/// Returns the configuration without its secrets.
#[must_use]
pub fn redact(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((between, tag)) = rest.split_once('<') {
        push_between(&mut safe, between);
        rest = if let Some(comment) = tag.strip_prefix("!--") {
            safe.push_str("<!-- *** -->");
            comment.split_once("-->").map_or("", |(_, after)| after)
        } else {
            push_tag(&mut safe, tag)
        };
    }
    push_between(&mut safe, rest);
    safe
}

/// Copies the text between two tags if it is whitespace. Any other text becomes `***`, followed by
/// its line breaks.
fn push_between(safe: &mut String, text: &str) {
    if text.trim().is_empty() {
        safe.push_str(text);
    } else {
        safe.push_str(HIDDEN);
        safe.extend(text.chars().filter(|c| *c == '\n'));
    }
}

/// Copies a tag, given without its `<`, and returns the text after it. A `>` inside a quoted value
/// does not end the tag.
fn push_tag<'a>(safe: &mut String, tag: &'a str) -> &'a str {
    safe.push('<');
    let mut rest = tag;
    loop {
        let Some(at) = rest.find(['=', '>', '<', '"', '\'']) else {
            return push_broken(safe);
        };
        let (name, from_delimiter) = rest.split_at(at);
        match from_delimiter.as_bytes().first() {
            Some(b'=') => {
                safe.push_str(name);
                safe.push('=');
                let Some(after) =
                    push_value(safe, name, from_delimiter.get(1..).unwrap_or_default())
                else {
                    return push_broken(safe);
                };
                rest = after;
            }
            Some(b'>') => {
                safe.push_str(name);
                safe.push('>');
                return from_delimiter.get(1..).unwrap_or_default();
            }
            _ => return push_broken(safe),
        }
    }
}

/// Copies a quoted value, or replaces it if its name suggests a secret. Returns the rest; `None` if
/// the value is not quoted or never ends.
fn push_value<'a>(safe: &mut String, name: &str, text: &'a str) -> Option<&'a str> {
    let quoted = text.trim_start();
    let quote = quoted.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let (value, after) = quoted.get(1..)?.split_once(quote)?;
    // A value cannot contain `<`, so the quotes are not paired correctly.
    if value.contains('<') {
        return None;
    }
    // Before the first attribute, `name` also contains the name of the element.
    let name = name.split_whitespace().next_back().unwrap_or_default();
    let value = if is_secret(name, value) { HIDDEN } else { value };
    safe.push(quote);
    safe.push_str(value);
    safe.push(quote);
    Some(after)
}

/// Ends the output with a note that the quotes are not paired. Returns an empty text as the rest,
/// so that nothing more is copied.
fn push_broken(safe: &mut String) -> &'static str {
    safe.push_str(HIDDEN);
    safe.push_str(" [the rest is left out: its quotes do not pair]\n");
    ""
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn secrets_are_blanked_and_all_else_stays() {
        let text = r#"<?xml version="1.0"?>
<cluster name="alpha" config_version="4">
  <cman keyfile="/etc/cluster/cman.key" port="5405" rng_key='hush'/>
  <totem token="2000" key = "hush" secauth="on"/>
  <fencedevices>
    <fencedevice name="apc" agent="fence_apc" login="root" passwd="hush"
        snmp_priv_passwd="hush" community="hush" PassWord="hush > hush"/>
  </fencedevices>
</cluster>
"#;
        let safe = redact(text);
        assert!(!safe.contains("hush"), "{safe}");
        assert!(safe.contains(r#"keyfile="/etc/cluster/cman.key" port="5405" rng_key='***'/>"#));
        assert!(safe.contains(r#"token="2000" key ="***""#), "{safe}");
        assert!(safe.contains(r#"login="root" passwd="***""#));
        assert!(safe.contains(r#"community="***" PassWord="***"/>"#), "{safe}");
        assert_eq!(safe.lines().count(), text.lines().count());
    }

    #[test]
    fn text_and_comments_are_removed() {
        assert_eq!(redact("cman-key-1 00ff\n"), "***\n");
        assert_eq!(redact("<a>hush</a>"), "<a>***</a>");
        assert_eq!(redact(r#"<a/><!-- passwd="hush" --><b/>"#), "<a/><!-- *** --><b/>");
        assert_eq!(redact("<a/><!-- hush"), "<a/><!-- *** -->");
    }

    #[test]
    fn the_rest_of_a_file_is_dropped_after_unpaired_quotes() {
        for text in [
            r#"<a passwd="hush/>"#,
            r#"<a passwd=hush x="1"/>"#,
            r#"<a passwd="hush/><b c="d"/>"#,
            r#"<a passwd=hush/>"#,
            r#"<a "hush" b="c"/>"#,
        ] {
            let safe = redact(text);
            assert!(!safe.contains("hush"), "{safe}");
            assert!(safe.contains("left out"), "{safe}");
        }
    }

    proptest! {
        #[test]
        fn no_secret_of_a_whole_element_survives(
            before in r#"( ?[a-z]{1,8}="[a-z0-9 >]{0,8}"){0,3}"#,
            name in "[a-z_]{0,6}(passwd|password|key|secret)[0-9]{0,2}",
            blank in " {0,2}",
            after in r#"( [a-z]{1,8}='[a-z0-9"]{0,8}'){0,3}"#,
        ) {
            prop_assume!(is_secret(&name, "HUSH"));
            let text = format!(r#"<x {before} {name}{blank}={blank}"HUSH"{after}/>"#);
            let safe = redact(&text);
            prop_assert!(!safe.contains("HUSH"), "{}", safe);
            prop_assert!(!safe.contains("left out"), "{}", safe);
        }

        #[test]
        fn no_input_causes_a_panic(text in r#"[<>"'=a-z \n!-]{0,60}"#) {
            let _any = redact(&text);
        }
    }
}
