//! The vote state as one line of text, for files:
//! `30/2 removed=4-5 new=5-5 deleted=6-6 votes=1:3 expected=5/7 uncounted=3-3 majority=3:1*1-2`.
//! Only the version is always there. A state that rests on a declaration ends with `declared=30/2`,
//! and with `before` and the earlier state if that is known.

use core::{fmt, str::FromStr};

use crate::{
    majority::Majority,
    node::NodeId,
    node_set::NodeSet,
    view::Epoch,
    vote_state::{Declaration, ExpectedVotes, VoteState, VoteVersion},
};

/// The text is no vote state.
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
            declaration.before.iter().try_for_each(|before| write!(f, "{BEFORE}{before}"))?;
        }
        Ok(())
    }
}

impl FromStr for VoteState {
    type Err = InvalidVoteState;

    fn from_str(text: &str) -> Result<Self, InvalidVoteState> {
        let Some((text, before)) = text.split_once(BEFORE) else { return one_state(text) };
        let (mut state, before) = (one_state(text)?, one_state(before)?);
        let declaration = state.declaration.as_mut().filter(|_| before.declaration.is_none());
        declaration.ok_or(InvalidVoteState)?.before = Some(before);
        Ok(state)
    }
}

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
            // Format 1 of the state file: the most votes that were present. No fewer are expected
            // now, because the votes of all counted nodes are.
            "present" => _ = number::<u32>(value)?,
            "majority" => state.majorities.push(majority(value)?),
            "declared" => {
                let declaration = Declaration { ballot: version(value)?, before: None };
                state.declaration = Some(Box::new(declaration));
            }
            _ => return Err(InvalidVoteState),
        }
    }
    // The first releases did not tell them apart.
    state.never_joined = never_joined.unwrap_or_else(|| state.removed.clone());
    Ok(state)
}

fn version(text: &str) -> Result<VoteVersion, InvalidVoteState> {
    let (epoch, proposer) = pair(text, '/')?;
    let epoch = Some(Epoch(epoch)).filter(|epoch| *epoch <= Epoch::MAX).ok_or(InvalidVoteState)?;
    Ok(VoteVersion { epoch, proposer: NodeId::new(proposer) })
}

/// `1-3,5`.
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
    let with_votes = |part: &str| {
        let (votes, of) = part.split_once('*').ok_or(InvalidVoteState)?;
        Ok((number(votes)?, nodes(of)?))
    };
    Ok(Majority { needed, nodes: parts.map(with_votes).collect::<Result<_, _>>()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    ///
    #[test]
    fn a_vote_state_is_read_as_it_was_written() {
        let full = "30/2 removed=4-5,9-9 new=9-9 votes=1:3 votes=7:2 expected=5/7 uncounted=3-3 \
                    majority=3:1*1-2:2*7-7 majority=1";
        let declared = format!("41/1 expected=1/3 declared=40/1 before {full}");
        for text in ["0/0", "30/2 deleted=3-4", "30/2 declared=30/2", full, &declared] {
            assert_eq!(text.parse::<VoteState>().unwrap().to_string(), text);
        }
        assert_eq!("0/0".parse(), Ok(VoteState::default()));
        assert_eq!("0/0 present=4".parse(), Ok(VoteState::default()));
        let old: VoteState = "30/2 removed=4-5".parse().unwrap();
        assert_eq!(old.never_joined, old.removed, "they may not have joined");
        assert_eq!("3/1 removed=4-5 new=".parse::<VoteState>().unwrap().never_joined.len(), 0);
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
