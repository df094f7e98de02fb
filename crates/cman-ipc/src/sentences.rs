//! The few sentences that programs read as well as people.
//!
//! Released programs write and read these texts, and stored events contain them, so they must not
//! change. Each type here is the only writer and the only reader of its text. A new fact travels as
//! a field or a code instead.

use core::fmt;

const GIVEN_UP: &str = "quorum given up: ";
const LOST: &str = "quorum lost: ";
const CONSEQUENCE: &str = "; services here must not act";

/// The text of an event in which a node ceases to have quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumLoss<'a> {
    /// Whether the node gave up quorum voluntarily, because it is leaving the cluster.
    pub is_given_up: bool,
    /// The cause, as a clause.
    pub why: &'a str,
}

impl<'a> QuorumLoss<'a> {
    /// Parses the text of such an event. A text without a known prefix is taken as the cause of a
    /// loss.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        let text = text.trim_end_matches(CONSEQUENCE);
        let given_up = text.strip_prefix(GIVEN_UP);
        let why = given_up.unwrap_or_else(|| text.trim_start_matches(LOST));
        Self { is_given_up: given_up.is_some(), why }
    }
}

impl fmt::Display for QuorumLoss<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.is_given_up { GIVEN_UP } else { LOST };
        write!(f, "{what}{}{CONSEQUENCE}", self.why)
    }
}

/// The name of the member that has refused a new configuration, as it appears in the error message,
/// in front of the member's reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RefusedBy<'a>(pub &'a str);

impl RefusedBy<'_> {
    /// Whether this error message says that this member has refused.
    #[must_use]
    pub fn is_named_in(self, error: &str) -> bool {
        error.contains(&format!(": {self} "))
    }
}

impl fmt::Display for RefusedBy<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.0)
    }
}

/// The words with which a text about a network link begins, such as `link 1 is down`. A tool that
/// prints the state itself checks for them, so as not to repeat them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkState {
    /// The number of the link.
    pub link: u8,
    /// Whether it works.
    pub is_up: bool,
}

impl LinkState {
    /// Whether a text begins like this.
    #[must_use]
    pub fn begins(self, text: &str) -> bool {
        text.starts_with(&self.to_string())
    }
}

impl fmt::Display for LinkState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "link {} is {}", self.link, if self.is_up { "up" } else { "down" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::ShutdownEvent;

    #[test]
    fn the_texts_of_release_0_5_0_are_read_and_written_alike() {
        for (text, is_given_up) in [
            ("quorum lost: alone; services here must not act", false),
            ("quorum given up: alone; services here must not act", true),
        ] {
            let loss = QuorumLoss { is_given_up, why: "alone" };
            assert_eq!((QuorumLoss::parse(text), loss.to_string().as_str()), (loss, text));
        }

        let error = "version 7 stays in force on all nodes: n1: it is busy";
        assert_eq!(RefusedBy("n1").to_string(), "n1:");
        assert!(RefusedBy("n1").is_named_in(error) && !RefusedBy("1").is_named_in(error));

        assert!(LinkState { link: 1, is_up: false }.begins("link 1 is down: no carrier"));
        assert!(LinkState { link: 2, is_up: true }.begins("link 2 is up: 10.0.0.1 on eth1"));
        assert_eq!(ShutdownEvent::LEFT, "this node has left the cluster");
    }
}
