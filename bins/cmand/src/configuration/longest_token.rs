//! The longest token by which a promise of this node may still hold.
//!
//! A boot erases what the last daemon published about its promises, and the configuration on disk
//! may have a shorter token than they had. So the state directory keeps the longest one. It is
//! raised before the node can use a longer token, and lowered when the promises by it have ended.

use std::time::{Duration, Instant};

/// Decides what the state directory has to keep.
#[derive(Debug)]
pub(crate) struct LongestToken {
    token: Duration,
    /// The shorter token that is in use, and since when.
    shorter: Option<(Duration, Instant)>,
}

impl LongestToken {
    pub(crate) const fn new(token: Duration) -> Self {
        Self { token, shorter: None }
    }

    pub(crate) const fn get(&self) -> Duration {
        self.token
    }

    /// Returns what must be on disk before the node may use `token`.
    pub(crate) fn raise(&mut self, token: Duration) -> Duration {
        *self = Self::new(self.token.max(token));
        self.token
    }

    /// Returns the token `in_use`, once, when it may replace the one on disk.
    pub(crate) fn lower(&mut self, now: Instant, in_use: Duration) -> Option<Duration> {
        let unchanged = self.shorter.filter(|(token, _)| *token == in_use);
        self.shorter = (in_use < self.token).then(|| unchanged.unwrap_or((in_use, now)));
        let (_, since) = self.shorter?;
        // A promise is shorter than its token.
        if now.duration_since(since) < self.token {
            return None;
        }
        *self = Self::new(in_use);
        Some(in_use)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Begins with a token of 30 s. Each step is a time, the token in use, and the expected result.
    fn check(steps: &[(u64, u64, Option<u64>)]) {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let mut longest = LongestToken::new(seconds(30));
        for &(at, in_use, expected) in steps {
            let lowered = longest.lower(start + seconds(at), seconds(in_use));
            assert_eq!(lowered, expected.map(seconds), "at {at} s");
        }
    }

    ///
    #[test]
    fn a_token_stays_until_the_promises_by_it_have_ended() {
        check(&[(0, 30, None), (99, 30, None), (100, 2, None), (129, 2, None), (130, 2, Some(2))]);
        check(&[(0, 2, None), (30, 2, Some(2)), (99, 2, None)]);
    }

    #[test]
    fn each_change_of_the_token_begins_the_wait_again() {
        check(&[(0, 20, None), (29, 2, None), (30, 2, None), (59, 2, Some(2))]);
        check(&[(0, 2, None), (10, 30, None), (20, 2, None), (49, 2, None), (50, 2, Some(2))]);
    }

    #[test]
    fn a_proposed_token_never_lowers_the_longest_one() {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let mut longest = LongestToken::new(seconds(30));
        assert_eq!(longest.lower(start, seconds(2)), None);
        assert_eq!(longest.raise(seconds(20)), seconds(30));
        assert_eq!(longest.lower(start + seconds(30), seconds(2)), None, "20 s may have been used");
        assert_eq!(longest.raise(seconds(40)), seconds(40));
    }
}
