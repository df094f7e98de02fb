//! Finds the holders whose fencing token is no longer the highest of their lock (LK-11).
//!
//! A *fencing token* is a number that comes with a lock, and is higher for each new holder. A
//! resource can use it to refuse a former holder.
//!
//! If two partitions have both granted a lock, the holder with the higher token may have ended
//! before they merge. A resource that has seen that token would refuse the remaining holder for
//! ever. So each node remembers the tokens that its clients got, and reports them in a merge. A
//! holder with a lower token is then asked to release the lock, which is granted again with a new
//! token.

use super::{Entry, LockName};
use crate::{fencing::Token, message::AllSnapshots};
use cman_wire::record;
use std::collections::BTreeMap;

/// A node remembers the tokens of at most this many locks, which keeps its report small.
const LOCKS_MAX: usize = 256;

/// The highest token that a client has received for each lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct IssuedTokens(BTreeMap<LockName, Token>);

record!(IssuedTokens(BTreeMap<LockName, Token>));

impl IssuedTokens {
    /// Combines the reports of all members.
    pub(super) fn of_members(all: &AllSnapshots) -> Self {
        let mut combined = Self::default();
        for (name, token) in all.values().flat_map(|snapshots| &snapshots.issued_tokens.0) {
            let highest = combined.0.entry(name.clone()).or_insert(*token);
            highest.0 = highest.0.max(token.0);
        }
        combined
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of(&self, name: &LockName) -> Option<u64> {
        self.0.get(name).map(|token| token.0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&LockName, u64)> {
        self.0.iter().map(|(name, token)| (name, token.0))
    }

    /// Records a grant to a client of this node. If that makes too many, forgets the lowest token,
    /// which is the oldest.
    pub(super) fn record(&mut self, name: &LockName, token: u64) {
        self.0.insert(name.clone(), Token(token));
        if self.0.len() > LOCKS_MAX {
            let oldest = self.0.values().map(|token| token.0).min();
            self.0.retain(|_, token| Some(token.0) != oldest);
        }
    }

    /// Whether a client has received a higher token for the lock than this holder has.
    pub(super) fn has_higher_than(&self, holder: &Entry) -> bool {
        let highest = self.0.get(&holder.terms.name);
        holder.token.zip(highest).is_some_and(|(own, highest)| own < highest.0)
    }
}
