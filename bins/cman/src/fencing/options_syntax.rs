//! Parses the `options_file` of a fence device, which has lines of the form `NAME=VALUE`.
//!
//! The file holds options for a fence agent, such as a password, that should stay out of the
//! cluster's configuration. People write it by hand, so the parser also accepts the habits of shell
//! scripts and INI files.

use cman_config::FenceOption;
use cman_tool_support::assignments::{self, Line, without_quotes_or_comment};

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
    for Line { number, assignment } in assignments::lines(&text) {
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c))
        };
        let Some((name, value)) = assignment.filter(|(name, _)| is_name(name)) else {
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
        for value in ["#a", "a#b;c", "\"a", "'a'b", "a=b:c", "it's", "a\\n\\"] {
            assert_eq!(password(format!("password={value}").as_bytes()), value);
        }
        assert_eq!(password(b"password=\"a #\"b\" # c"), "a #\"b");
    }
}
