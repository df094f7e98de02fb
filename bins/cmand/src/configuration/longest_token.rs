//! The longest token by which a promise of this node may still hold.
//!
//! A boot erases what the last daemon published about its promises, and the configuration on disk
//! may have a shorter token than they had. So the state directory keeps the longest one. It is
//! raised before the node can use a longer token, and lowered when the promises by it have ended.

use cman_config::Config;
use cman_node::Timing;
use std::time::Duration;

/// Decides what the state directory has to keep.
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

    /// Returns the token `in_use`, once, when it may replace the one on disk: when a wait by it
    /// outlasts all promises, which end after `promised_for`.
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

    ///
    #[test]
    fn a_token_stays_until_a_shorter_one_covers_the_promises() {
        let seconds = Duration::from_secs;
        let mut longest = LongestToken::new(seconds(30));
        assert_eq!(longest.raise(seconds(20)), seconds(30));
        for (in_use, promised, lowered) in
            [(30, 0, None), (4, 4, None), (4, 3, Some(4)), (4, 0, None)]
        {
            assert_eq!(longest.lower(seconds(in_use), seconds(promised)), lowered.map(seconds));
        }
        assert_eq!(longest.raise(seconds(40)), seconds(40));
    }
}
