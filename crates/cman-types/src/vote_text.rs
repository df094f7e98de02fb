//! Writes and reads a [`VoteState`] as one line of text, which is its form in a node's state file.
//!
//! The line begins with the version, such as `30/2` for epoch 30 and proposer 2. The other words
//! are optional. Sets of nodes are written as ranges, such as `1-3,5-5`.
//!
//! | example | meaning |
//! |---|---|
//! | `removed=4-5 new=5-5` | The votes of nodes 4 and 5 are not expected, and 5 has never joined. |
//! | `deleted=6-6` | Node 6 has just been deleted from the configuration. |
//! | `votes=1:3` | An administrator has given node 1 three votes. |
//! | `expected=5/7` | An administrator set the expected votes to 5 when the nodes had 7. |
//! | `uncounted=3-3` | Node 3 has no votes until it rejoins. |
//! | `majority=3:1*1-2:2*7-7` | Quorum needs 3 votes. Nodes 1 and 2 have one each, and 7 has two. |
//! | `declared=30/2` | That ballot declared that the absent nodes are off. |
//! | `before 20/1 ...` | The rest of the line is the state from before that declaration. |

use core::{fmt, str::FromStr};
use std::collections::BTreeMap;

use crate::{
    majority::Majority,
    node::NodeId,
    node_set::NodeSet,
    view::Epoch,
    vote_state::{Declaration, ExpectedVotes, VoteState, VoteVersion},
};

/// The error for a text that is not a vote state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvalidVoteState;

/// Separates a state from the state before its declaration.
const BEFORE: &str = " before ";

impl fmt::Display for VoteVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.epoch, self.proposer.map_or(0, NodeId::get))
    }
}

impl fmt::Display for VoteState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, removed, never_joined, deleted, overrides, majorities, declaration } =
            self;
        write!(f, "{version}")?;
        if !removed.is_empty() {
            write!(f, " removed={} new={}", Ranges(removed), Ranges(never_joined))?;
        }
        if !deleted.is_empty() {
            write!(f, " deleted={}", Ranges(deleted))?;
        }
        for (node, votes) in &overrides.votes {
            write!(f, " votes={node}:{votes}")?;
        }
        if let Some(ExpectedVotes { votes, total }) = overrides.expected {
            write!(f, " expected={votes}/{total}")?;
        }
        if !overrides.uncounted.is_empty() {
            write!(f, " uncounted={}", Ranges(&overrides.uncounted))?;
        }
        for majority in majorities {
            write!(f, " majority={}", majority.needed)?;
            for (votes, nodes) in &majority.nodes {
                write!(f, ":{votes}*{}", Ranges(nodes))?;
            }
        }
        if let Some(declaration) = declaration {
            write!(f, " declared={}", declaration.ballot)?;
            if let Some(before) = &declaration.before {
                write!(f, "{BEFORE}{before}")?;
            }
        }
        Ok(())
    }
}

impl FromStr for VoteState {
    type Err = InvalidVoteState;

    fn from_str(text: &str) -> Result<Self, InvalidVoteState> {
        let Some((current, before)) = text.split_once(BEFORE) else { return one_state(text) };
        let mut state = one_state(current)?;
        let before = one_state(before)?;

        // Only a declaration has an earlier state, and that state cannot have a declaration itself.
        match &mut state.declaration {
            Some(declaration) if before.declaration.is_none() => declaration.before = Some(before),
            _ => return Err(InvalidVoteState),
        }
        Ok(state)
    }
}

/// Parses a state without a `before` part.
fn one_state(text: &str) -> Result<VoteState, InvalidVoteState> {
    let mut words = text.split(' ');
    let mut state =
        VoteState { version: version(words.next().unwrap_or_default())?, ..VoteState::default() };
    let mut never_joined = None;

    for word in words {
        let (name, value) = word.split_once('=').ok_or(InvalidVoteState)?;
        match name {
            "removed" => state.removed = nodes(value)?,
            "new" if value.is_empty() => never_joined = Some(NodeSet::new()),
            "new" => never_joined = Some(nodes(value)?),
            "deleted" => state.deleted = nodes(value)?,
            "votes" => {
                let (node, votes) = pair(value, ':')?;
                state.overrides.votes.insert(node_id(node)?, votes);
            }
            "expected" => {
                let (votes, total) = pair(value, '/')?;
                state.overrides.expected = Some(ExpectedVotes { votes, total });
            }
            "uncounted" => state.overrides.uncounted = nodes(value)?,
            // The first release stored the highest number of votes that it had seen. That is no
            // longer needed, because at least the votes of all nodes are now expected.
            "present" => _ = number::<u32>(value)?,
            "majority" => state.majorities.push(majority(value)?),
            "declared" => {
                let declaration = Declaration { ballot: version(value)?, before: None };
                state.declaration = Some(Box::new(declaration));
            }
            _ => return Err(InvalidVoteState),
        }
    }

    // Early releases did not write `new`. Any of their removed nodes may never have joined.
    state.never_joined = never_joined.unwrap_or_else(|| state.removed.clone());
    Ok(state)
}

fn version(text: &str) -> Result<VoteVersion, InvalidVoteState> {
    let (epoch, proposer) = pair(text, '/')?;
    let epoch = Epoch(epoch);
    if epoch > Epoch::MAX {
        return Err(InvalidVoteState);
    }
    Ok(VoteVersion { epoch, proposer: NodeId::new(proposer) })
}

/// Displays a set of nodes as ranges.
struct Ranges<'a>(&'a NodeSet);

impl fmt::Display for Ranges<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, &(first, last)) in self.0.ranges().iter().enumerate() {
            let comma = if at > 0 { "," } else { "" };
            write!(f, "{comma}{first}-{last}")?;
        }
        Ok(())
    }
}

fn number<T: FromStr>(text: &str) -> Result<T, InvalidVoteState> {
    text.parse().map_err(|_| InvalidVoteState)
}

fn node_id(id: u32) -> Result<NodeId, InvalidVoteState> {
    NodeId::new(id).ok_or(InvalidVoteState)
}

fn pair<A: FromStr, B: FromStr>(text: &str, separator: char) -> Result<(A, B), InvalidVoteState> {
    let (first, second) = text.split_once(separator).ok_or(InvalidVoteState)?;
    Ok((number(first)?, number(second)?))
}

fn nodes(text: &str) -> Result<NodeSet, InvalidVoteState> {
    let mut nodes = NodeSet::new();
    for range in text.split(',') {
        let (first, last) = pair(range, '-')?;
        if !nodes.append(node_id(first)?, node_id(last)?) {
            return Err(InvalidVoteState);
        }
    }
    Ok(nodes)
}

fn majority(text: &str) -> Result<Majority, InvalidVoteState> {
    let mut parts = text.split(':');
    let needed = number(parts.next().unwrap_or_default())?;

    let mut nodes_by_votes = BTreeMap::new();
    for part in parts {
        let (votes, ranges) = part.split_once('*').ok_or(InvalidVoteState)?;
        nodes_by_votes.insert(number(votes)?, nodes(ranges)?);
    }
    Ok(Majority { needed, nodes: nodes_by_votes })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every part of the state must survive a restart.
    #[test]
    fn a_vote_state_is_read_as_it_was_written() {
        let full = "30/2 removed=4-5,9-9 new=9-9 votes=1:3 votes=7:2 expected=5/7 uncounted=3-3 \
                    majority=3:1*1-2:2*7-7 majority=1";
        let declared = format!("41/1 expected=1/3 declared=40/1 before {full}");
        for text in ["0/0", "30/2 deleted=3-4", "30/2 declared=30/2", full, &declared] {
            assert_eq!(text.parse::<VoteState>().unwrap().to_string(), text);
        }
        assert_eq!("0/0".parse(), Ok(VoteState::default()));
    }

    #[test]
    fn the_obsolete_word_present_is_ignored() {
        assert_eq!("0/0 present=4".parse(), Ok(VoteState::default()));
    }

    #[test]
    fn removed_nodes_count_as_never_joined_only_if_the_word_new_is_missing() {
        let without_new: VoteState = "30/2 removed=4-5".parse().unwrap();
        assert_eq!(without_new.never_joined, without_new.removed);

        let with_new: VoteState = "3/1 removed=4-5 new=".parse().unwrap();
        assert!(with_new.never_joined.is_empty());
    }

    #[test]
    fn other_text_is_refused() {
        let wrong = [
            "",
            "7",
            "7/x",
            "7/1 ",
            "7/1 removed",
            "7/1 removed=5-4",
            "7/1 removed=0-1",
            "7/1 votes=0:1",
            "7/1 majority=",
            "7/1 majority=2:1-4",
            "7/1 other=1",
            "7/1 before 5/1",
            "7/1 declared=7/1 before 5/1 declared=5/1",
            "7/1 declared=7/1 before 5/1 before 3/1",
            "18446744073709551615/1",
        ];
        for text in wrong {
            assert_eq!(text.parse::<VoteState>(), Err(InvalidVoteState), "{text}");
        }
    }
}
