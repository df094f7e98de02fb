//! Decides whether a setting holds a secret, so that no output shows its value.

/// The replacement for a secret in output.
pub const HIDDEN: &str = "***";

/// Parts of names whose values are secret.
const SECRET: [&str; 7] = ["auth", "community", "credential", "key", "pass", "pwd", "secret"];
/// Names that contain such a part, but whose values are only paths or switches.
const NO_SECRET: [&str; 3] = ["keyfile", "key_file", "secauth"];

/// The alert command, the checks of a service and the parameters of its agents can contain a
/// password in any notation.
const FREE_TEXT: [&str; 4] = ["check", "command", "ready", "value"];

/// The shortest `token` that is a secret. A shorter one, or a number, is the token timeout of the
/// cluster.
const TOKEN_BYTES_MIN: usize = 20;

/// Returns whether an attribute or option of this name, with this value, may hold a secret.
#[must_use]
pub fn is_secret(name: &str, value: &str) -> bool {
    FREE_TEXT.contains(&name)
        || is_named_secret(name, value)
        || secrets_within(value).next().is_some()
}

fn is_named_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_timeout = is_number(value) || name.starts_with("token") && value.len() < TOKEN_BYTES_MIN;
    has_secret_name(&name) || (name.contains("token") && !is_timeout)
}

fn has_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET.iter().any(|part| name.contains(part)) && !NO_SECRET.contains(&name.as_str())
}

fn is_number(value: &str) -> bool {
    value.bytes().all(|byte| byte.is_ascii_digit())
}

/// The secrets that can be recognized in a text: `PASSWORD=x`, and the password of a URL.
pub fn secrets_within(text: &str) -> impl Iterator<Item = &str> {
    let pieces = text.split('=').zip(text.match_indices('='));
    let assigned = pieces.filter_map(|(before, (at, _))| {
        let name = before.rsplit(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).next()?;
        if !has_secret_name(name) && !name.to_ascii_lowercase().contains("token") {
            return None;
        }
        // Within a quoted word of the shell, the quotes of the value are escaped.
        let after = text.get(at + 1..)?.trim_start_matches('\\');
        let value = match after.chars().next()? {
            quote @ ('"' | '\'') => after.split(quote).nth(1)?.trim_end_matches('\\'),
            _ => after.split([' ', '\t', '\n', '"', '\'', '&', ';']).next()?,
        };
        (has_secret_name(name) || !is_number(value)).then_some(value)
    });
    let in_urls = text.split("://").skip(1).filter_map(|rest| {
        let (user, _host) = rest.split([' ', '/']).next()?.rsplit_once('@')?;
        Some(user.split_once(':')?.1)
    });
    assigned.chain(in_urls).filter(|secret| !secret.is_empty())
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
        assert!(!is_secret("token", "2000 ms"));
    }

    #[test]
    fn secrets_are_recognized_within_values() {
        let text = "PGPASSWORD='a b' psql --port=1 db://me:c@host:5/x?api_token=d&e=f";
        assert_eq!(secrets_within(text).collect::<Vec<_>>(), ["a b", "d", "c"]);
        let text = r#"PASS="a=b c" sh -c "KEY=\"d\"" TOKEN=e token=2000"#;
        assert_eq!(secrets_within(text).collect::<Vec<_>>(), ["a=b c", "d", "e"]);
        assert!(is_secret("proxy", "http://me:c@host") && !is_secret("proxy", "http://me@host:1"));
        assert!(is_secret("check", "mysqladmin -phush ping") && !is_secret("check_grace", "5"));
    }
}
