//! Removes the values of parameters from the output of OCF agents (KP-39).
//!
//! That output reaches the logs, the other nodes, the web page and reports, and any parameter may
//! contain a password. An ordinary value is replaced by the name of its parameter, so that a
//! message such as "${configfile} does not exist" can still be understood. An IP address stays,
//! because it is not a password, and the operator needs it to look into a fault of the network.

use cman_config::{Agent, agent_parameters::is_for_cman};
use cman_types::secret::{HIDDEN, secrets_within};
use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr};

/// A shorter value is too likely to occur in a message by chance.
const VALUE_BYTES_MIN: usize = 4;
/// These values are never hidden, because they are no secrets and occur in many messages.
const SWITCHES: [&str; 9] = ["0", "1", "auto", "false", "no", "off", "on", "true", "yes"];

/// Whether a value has to be hidden in the output of an agent. A known secret is hidden however
/// short it is, unless it is a mere switch such as `yes`.
pub fn is_worth_hiding(value: &str, is_secret: bool) -> bool {
    let bytes_min = if is_secret { 1 } else { VALUE_BYTES_MIN };
    value.len() >= bytes_min && !SWITCHES.iter().any(|switch| value.eq_ignore_ascii_case(switch))
}

/// Whether a text is an IP address, with or without a prefix length.
fn is_address(text: &str) -> bool {
    let (address, prefix) = text.split_once('/').unwrap_or((text, "0"));
    address.parse::<IpAddr>().is_ok() && prefix.parse::<u8>().is_ok()
}

/// The texts to hide, each with its replacement. They are indexed by their first character, and
/// sorted so that the longest match is found first.
#[derive(Debug, Default)]
pub struct Mask(BTreeMap<char, Vec<(String, String)>>);

impl Mask {
    /// The mask for the parameters of these agents.
    pub fn of<'a>(agents: impl IntoIterator<Item = &'a Agent>) -> Self {
        let mut mask = Self::default();
        for agent in agents {
            // Parameters such as `cman_name` are settings for cman, and are not hidden.
            for (name, value) in agent.parameters.iter().filter(|(name, _)| !is_for_cman(name)) {
                let is_secret = agent.is_secret(name);
                let replacement =
                    if is_secret { HIDDEN.to_owned() } else { format!("${{{name}}}") };
                // An agent may split a value, and a shell changes its blanks and quotes. So each
                // word is hidden on its own too, and so is any password that is embedded in the
                // value.
                let words = value.split(|c: char| c.is_whitespace() || ",\"'".contains(c));
                for text in words.chain([value.as_str()]).chain(secrets_within(value)) {
                    if is_worth_hiding(text, is_secret) && (is_secret || !is_address(text)) {
                        mask.add(text, &replacement);
                    }
                }
            }
        }

        for texts in mask.0.values_mut() {
            texts.sort_by_key(|(text, _)| Reverse(text.len()));
        }
        mask
    }

    fn add(&mut self, text: &str, replacement: &str) {
        if let Some(first) = text.chars().next() {
            self.0.entry(first).or_default().push((text.to_owned(), replacement.to_owned()));
        }
    }

    /// The text without the values. It is read only once, so no replacement is replaced again.
    pub fn apply(&self, text: &str) -> String {
        let mut masked = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let mut candidates = self.0.get(&first).into_iter().flatten();
            let length = match candidates.find(|(value, _)| rest.starts_with(value)) {
                Some((value, replacement)) => {
                    masked.push_str(replacement);
                    value.len()
                }
                None => {
                    masked.push(first);
                    first.len_utf8()
                }
            };
            rest = &rest[length..];
        }
        masked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mask leaves the switch `1` and the value of `cman_name` alone (KP-39).
    #[test]
    fn a_message_loses_the_values_and_stays_readable() {
        let parameters = [
            ("options", "-u  root -pHUSH"),
            ("config", "/etc/é.conf"),
            // This value also occurs in the replacement `${config}`, which must stay as it is.
            ("user", "config"),
            // This short value is hidden only because `cman_secret` declares it a secret.
            ("pin", "42"),
            ("use_auth", "1"),
            ("cman_secret", "pin"),
            ("cman_name", "main"),
        ];
        let agent =
            Agent::new("a", parameters.map(|(name, value)| (name.into(), value.into())).into());
        assert_eq!(
            Mask::of([&agent]).apply("main: -u root -pHUSH: /etc/é.conf, line 1: pin 42 is wrong"),
            "main: -u ${options} ${options}: ${config}, line 1: pin *** is wrong"
        );
    }

    #[test]
    fn an_address_is_shown_unless_it_is_marked_as_secret() {
        let parameters = [
            ("gateway", "10.9.0.1"),
            ("destination", "fd09::/64"),
            ("login", "10.9.0.2/hush"),
            ("peer", "10.9.0.3"),
            ("cman_secret", "peer"),
        ];
        let agent =
            Agent::new("a", parameters.map(|(name, value)| (name.into(), value.into())).into());
        assert_eq!(
            Mask::of([&agent]).apply("fd09::/64 via 10.9.0.1, 10.9.0.2/hush, 10.9.0.3"),
            "fd09::/64 via 10.9.0.1, ${login}, ***"
        );
    }
}
