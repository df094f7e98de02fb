//! Parses the `options_file` of a fence device, which has lines of the form `NAME=VALUE`.
//!
//! The file holds options for a fence agent, such as a password, that should stay out of the
//! cluster's configuration. People write it by hand, so the parser also accepts the habits of shell
//! scripts and INI files.

use cman_config::FenceOption;

/// The size of the largest file that is accepted.
pub const BYTES_MAX: u64 = 16 << 10;

/// The options that the file must not have. They decide what happens to which node, so they belong
/// in the configuration, where all members see them.
const NOT_IN_FILE: [&str; 6] = ["action", "option", "delay", "nodename", "port", "plug"];

/// Reads the content of a file. An error continues a sentence that begins with the name of the
/// file. It quotes no line, because a line may contain a password.
pub fn parse(bytes: &[u8]) -> Result<Vec<FenceOption>, String> {
    // This drops a byte order mark, which also selects the UTF-16 that PowerShell writes.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed || text.contains('\0') || bytes.len() as u64 > BYTES_MAX {
        return Err(format!("is no text of up to {BYTES_MAX} bytes"));
    }

    let mut options = Vec::new();
    let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim);
    for (line, number) in lines.zip(1..) {
        if line.is_empty() || line.starts_with(['#', ';', '[']) {
            continue;
        }

        let line = line.strip_prefix("export ").unwrap_or(line);
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c))
        };
        let pair = line.split_once(['=', ':']).map(|(name, value)| (name.trim(), value));
        let Some((name, value)) = pair.filter(|(name, _)| is_name(name)) else {
            return Err(format!("lacks NAME=VALUE on line {number}"));
        };
        if NOT_IN_FILE.contains(&name) {
            return Err(format!("has `{name}`, which belongs in the configuration"));
        }
        options.push(FenceOption {
            name: name.into(),
            value: without_quotes_or_comment(value).into(),
        });
    }
    Ok(options)
}

/// A value without the quotes around it, and without a comment after it. Quotes and `#` within a
/// password stay.
fn without_quotes_or_comment(value: &str) -> &str {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn password(bytes: &[u8]) -> String {
        let [option] = &parse(bytes).unwrap()[..] else { panic!("not one option") };
        assert_eq!(option.name, "password");
        option.value.to_string()
    }

    #[test]
    fn a_file_is_read_as_people_and_editors_write_it() {
        for text in [
            "\u{feff}password=a b\r\n",
            "; BMC\r[n2]\rpassword = a b # since May\r",
            "export password=\"a b\"\t; old",
            "password: 'a b'",
        ] {
            assert_eq!(password(text.as_bytes()), "a b", "{text}");
        }
        let utf16 = "\u{feff}password=é\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(password(&Vec::from_iter(utf16)), "é");
    }

    #[test]
    fn a_password_keeps_its_own_quotes_and_comment_characters() {
        for value in ["#a", "a#b;c", "\"a", "'a'b", "a=b:c", "it's"] {
            assert_eq!(password(format!("password={value}").as_bytes()), value);
        }
        assert_eq!(password(b"password=\"a #\"b\" # c"), "a #\"b");
    }
}
