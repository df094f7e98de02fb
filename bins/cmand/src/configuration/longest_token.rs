//! Tracks the longest token timeout under which this node may have a promise outstanding.
//!
//! A node may act only while it has a *lease*, which a majority keeps renewing. A node helps to
//! renew the leases of other nodes by promising not to support a rival majority for a time, which
//! is derived from the *token timeout* ("token" for short). A daemon that restarts has forgotten
//! its promises, so it must wait until they have expired.
//!
//! After a reboot, the configuration on disk may have a shorter token than those promises had. So
//! the state directory stores the longest token. The stored value is raised before the node uses a
//! longer token, and lowered only when a shorter wait covers all remaining promises.

use cman_config::Config;
use cman_node::Timing;
use std::time::Duration;

/// The value that the state directory has to store. The caller does the writing.
#[derive(Debug)]
pub(crate) struct LongestToken {
    token: Duration,
}

impl LongestToken {
    pub(crate) const fn new(token: Duration) -> Self {
        Self { token }
    }

    pub(crate) const fn get(&self) -> Duration {
        self.token
    }

    /// Returns what must be on disk before the node may use `token`.
    pub(crate) fn raise(&mut self, token: Duration) -> Duration {
        self.token = self.token.max(token);
        self.token
    }

    /// Lowers the value to the token `in_use` if that is safe, and then returns the value to store.
    /// `promised_for` is the time until the last promise expires. A restarted daemon waits for as
    /// long as a lease lasts with the stored token, and that wait must cover `promised_for`.
    pub(crate) fn lower(&mut self, in_use: Duration, promised_for: Duration) -> Option<Duration> {
        if in_use >= self.token || promised_for > Timing::new(in_use).lease {
            return None;
        }
        self.token = in_use;
        Some(in_use)
    }
}

/// The token that covers the promises of a node with this configuration.
pub(crate) fn token_of(config: &Config) -> Duration {
    cman_node_config::timing(config).token_of_promises()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restarted daemon must outwait all earlier promises.
    #[test]
    fn a_token_stays_until_a_shorter_one_covers_the_promises() {
        let seconds = Duration::from_secs;
        let mut longest = LongestToken::new(seconds(30));
        assert_eq!(longest.raise(seconds(20)), seconds(30));

        assert_eq!(longest.lower(seconds(30), seconds(0)), None, "the token is not shorter");
        // A token of 4 s has a lease of 3 s.
        assert_eq!(longest.lower(seconds(4), seconds(4)), None, "a promise outlasts the lease");
        assert_eq!(longest.lower(seconds(4), seconds(3)), Some(seconds(4)));
        assert_eq!(longest.lower(seconds(4), seconds(0)), None, "it is lowered only once");

        assert_eq!(longest.raise(seconds(40)), seconds(40));
    }
}
