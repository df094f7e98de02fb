//! Decides whether a setting holds a secret, so that no output shows its value.

/// The replacement for a secret in output.
pub const HIDDEN: &str = "***";

/// A setting is secret if its name contains one of these words. IPMI calls its key
/// `hexadecimal_kg`.
const SECRET_WORDS: [&str; 11] = [
    "_kg",
    "auth",
    "community",
    "credential",
    "key",
    "pass",
    "private",
    "psk",
    "pwd",
    "secret",
    "session_url",
];
/// These names contain such a word, but their values are only paths or switches.
const HARMLESS_NAMES: [&str; 3] = ["keyfile", "key_file", "secauth"];

/// These settings hold shell commands or the parameters of resource agents. They can contain a
/// password in any notation, so they always count as secret.
const FREE_TEXT: [&str; 4] = ["check", "command", "ready", "value"];

/// Returns whether an attribute or option of this name, with this value, may hold a secret.
#[must_use]
pub fn is_secret(name: &str, value: &str) -> bool {
    FREE_TEXT.contains(&name)
        || is_named_secret(name, value)
        || secrets_within(value).next().is_some()
}

fn is_named_secret(name: &str, value: &str) -> bool {
    has_secret_name(name) || is_access_token(name, value)
}

/// A "token" is either an access token, which is secret, or the cluster's token timeout, which is a
/// number, perhaps with a unit.
fn is_access_token(name: &str, value: &str) -> bool {
    let unit = value.trim_start_matches(|c: char| c.is_ascii_digit() || "-., ".contains(c));
    name.to_ascii_lowercase().contains("token") && !["", "ms", "s"].contains(&unit)
}

fn has_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word)) && !HARMLESS_NAMES.contains(&name.as_str())
}

/// Finds the secrets that can be recognized in a text: `PASSWORD=x`, `--password x`, and the
/// password of a URL.
pub fn secrets_within(text: &str) -> impl Iterator<Item = &str> {
    let assigned = text.match_indices('=').filter_map(|(at, _)| {
        let (before, after) = text.split_at(at);
        assigned_secret(before, after.strip_prefix('=')?)
    });
    let in_urls = text.split("://").skip(1).filter_map(password_of_url);
    let after_option = text.split("--password ").skip(1).filter_map(shell_value);
    let labelled = labelled_passwords(text);
    assigned.chain(in_urls).chain(after_option).chain(labelled).filter(|secret| !secret.is_empty())
}

/// Finds the notations of YAML, JSON and INI files: `password: x`, `"password":"x"` and
/// `password = x`.
fn labelled_passwords(text: &str) -> impl Iterator<Item = &str> {
    let after_labels = ["password", "Password", "PASSWORD"].map(|label| text.split(label).skip(1));
    after_labels.into_iter().flatten().filter_map(|rest| {
        let rest = rest.trim_start_matches(['"', '\'']);
        shell_value(
            rest.strip_prefix(':').or_else(|| rest.strip_prefix(" ="))?.trim_start_matches(' '),
        )
    })
}

/// Takes the texts before and after an equals sign, and returns the assigned value if it is secret.
fn assigned_secret<'a>(before: &str, after: &'a str) -> Option<&'a str> {
    let name = before.rsplit(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).next()?;
    let value = shell_value(after)?;
    if is_named_secret(name, value) { Some(value) } else { None }
}

/// Returns the value with which a text begins: a quoted string, or else a single word.
fn shell_value(text: &str) -> Option<&str> {
    // If the assignment is itself quoted, as in `sh -c "KEY=\"x\""`, its quotes have backslashes.
    let text = text.trim_start_matches('\\');
    match text.chars().next()? {
        quote @ ('"' | '\'') => Some(text.split(quote).nth(1)?.trim_end_matches('\\')),
        _ => text.split([' ', '\t', '\n', '"', '\'', '&', ';']).next(),
    }
}

/// Takes the text after `://`, and returns the password if it begins with `user:password@host`.
fn password_of_url(text: &str) -> Option<&str> {
    let url = text.split(' ').next()?;
    let authority = url.split('/').next()?;
    let (user, after_colon) = authority.split_once(':')?;
    // People also write a slash into a password without escaping it. That is what follows the
    // colon, unless it is a port or part of an IPv6 address.
    let has_slash =
        !authority.contains(['@', '[']) && !after_colon.bytes().all(|byte| byte.is_ascii_digit());
    let (credentials, _host) = if has_slash { url } else { authority }.rsplit_once('@')?;
    credentials.strip_prefix(user)?.strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_recognized_by_name() {
        for name in ["passwd", "snmp_priv_passwd", "Password", "community", "api-key", "secret"] {
            assert!(is_secret(name, "x"), "{name}");
        }
        for name in ["login", "ipaddr", "keyfile", "secauth", "port"] {
            assert!(!is_secret(name, "x"), "{name}");
        }
        assert!(is_secret("api_token", "3f9a0c71-88ad-4a5e-9a3c"));
        assert!(is_secret("token", "short"));
        assert!(!is_secret("token", "2000 ms"));
    }

    #[test]
    fn secrets_are_recognized_within_values() {
        let text = "PGPASSWORD='a b' psql --port=1 db://me:c@host:5/x?api_token=d&e=f";
        assert_eq!(secrets_within(text).collect::<Vec<_>>(), ["a b", "d", "c"]);
        let text = r#"PASS="a=b c" sh -c "KEY=\"d\"" TOKEN=e token=2000"#;
        assert_eq!(secrets_within(text).collect::<Vec<_>>(), ["a=b c", "d", "e"]);
        let text = r#"pg://u:a/b@h password: c {"Password":"d"} password = e http://h:80/f@g"#;
        assert_eq!(secrets_within(text).collect::<Vec<_>>(), ["a/b", "c", "e", "d"]);
        assert!(is_secret("proxy", "http://me:c@host"));
        assert!(is_secret("extra", "--verbose --password x"));
        assert!(!is_secret("proxy", "http://me@host:1"));
    }

    #[test]
    fn a_command_is_always_secret() {
        assert!(is_secret("check", "mysqladmin -phush ping"));
        assert!(!is_secret("check_grace", "5"));
    }
}
