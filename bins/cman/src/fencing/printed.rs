//! Collects the output of a fence agent or another command, and prepares it for messages without
//! revealing secrets.

use cman_io::child::Output;
use cman_types::secret::HIDDEN;

/// Output beyond this size is dropped.
pub(crate) const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// How many lines a message shows. They are the last ones, because an agent names its problem at
/// the end.
const LINES_MAX: usize = 10;

#[derive(Default, Debug)]
pub(crate) struct Printed(pub(crate) Output);

impl Printed {
    /// All that was kept.
    pub(crate) fn all(&self) -> String {
        String::from_utf8_lossy(&self.0.bytes).into_owned()
    }

    /// The last lines for people, without these secrets and without control characters.
    pub(crate) fn text(&self, secrets: &[&str]) -> String {
        let mut text = self.all();
        // If the output was cut in the middle of a secret, the part that was kept would not be
        // recognised. So the incomplete line is dropped.
        if self.0.is_cut {
            text.truncate(text.rfind('\n').unwrap_or(0));
        }

        let mut secrets: Vec<&str> =
            secrets.iter().copied().filter(|secret| !secret.is_empty()).collect();
        // The longest secrets are hidden first, because one secret may be the beginning of another.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        for secret in secrets {
            text = text.replace(secret, HIDDEN);
        }

        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let lines = text.lines().map(|line| line.chars().map(printable).collect::<String>());
        let lines: Vec<String> =
            lines.map(|line| line.trim_end().to_owned()).filter(|line| !line.is_empty()).collect();
        lines.get(lines.len().saturating_sub(LINES_MAX)..).unwrap_or_default().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(text: &str) -> Printed {
        Printed(Output { bytes: text.into(), is_cut: false })
    }

    #[test]
    fn secrets_are_hidden() {
        let printed = printed("login root/hush2\n\n\u{1b}[31mhush refused\r\n");
        assert_eq!(printed.text(&["hush", "", "hush2"]), "login root/***\n [31m*** refused");
    }

    #[test]
    fn a_secret_at_the_end_of_what_is_kept_is_hidden() {
        let printed = Printed(Output { bytes: "login\nhu".into(), is_cut: true });
        assert_eq!(printed.text(&["hush"]), "login");
    }

    #[test]
    fn the_last_lines_are_shown() {
        let text: String = (1..=30).map(|line| format!("{line}\n")).collect();
        let text = printed(&text).text(&[]);
        assert!(text.starts_with("21\n") && text.ends_with("\n30"), "{text}");
    }
}
