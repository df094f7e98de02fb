//! Reads the state that the last daemon has left, and decides whether this node may vote.
//!
//! The state includes the *vote state*, which says how votes are counted: which nodes were removed,
//! and whose votes were changed. A node that has lost it could help to form a majority by an
//! outdated count. So such a node *abstains*: it can be a member, but its votes do not count
//!

use crate::{configuration::selection::Selection, context::StartupInfo};
use cman_config::{Config, mark};
use cman_io::{
    replace_file,
    state_file::{self, FirstReleaseVotes, StoredState},
};
use cman_node::{ConfigSource, FoundState, StateFile};
use cman_types::{Epoch, Majority, NodeId, VoteState, VoteVersion, hash::fnv_1a};
use std::path::Path;

/// The value of [`StoredState::cluster`] in a state file that does not name its cluster.
const UNKNOWN_CLUSTER: u64 = 0;

/// Reads the state file, and uses an empty state if it is missing or unusable. The state directory
/// also has the configuration on which the cluster last agreed. If the caller could not use that
/// file, `unreadable_config` is its path. Each unreadable file adds a warning to `startup`.
pub(super) fn read(
    state_dir: &Path,
    selection: &Selection,
    unreadable_config: Option<&Path>,
    startup: &mut StartupInfo,
) -> StoredState {
    let found = state_file::load(state_dir);
    let mut problems = Vec::new();
    if let Err(error) = &found {
        problems.push(error.to_string());
    }
    if let Some(path) = unreadable_config {
        // If the file cannot be set aside, it cannot be overwritten either, so it is not lost.
        let _kept = replace_file::keep_unreadable(path);
        problems.push(format!("{} cannot be used", path.display()));
    }

    let cluster = fnv_1a(startup.config.cluster_name.as_bytes());
    let state = found.ok().flatten();
    let is_of_this_cluster = match state.as_ref().map(|state| state.cluster) {
        None => false,
        // The file does not say, so go by whether the configuration has changed to another cluster.
        Some(UNKNOWN_CLUSTER) => !selection.is_other_cluster,
        Some(stored) => stored == cluster,
    };
    let file_status = match &state {
        _ if !problems.is_empty() => StateFile::Unreadable,
        Some(state) if is_of_this_cluster => StateFile::Read { abstains: state.abstains },
        _ => StateFile::Missing,
    };

    for problem in problems {
        let text = format!(
            "{problem}; it is kept with the ending `.unreadable`, and this node continues \
             without its stored state"
        );
        tracing::warn!("{text}");
        startup.warnings.push(text);
    }

    let mut state = StoredState { cluster, ..state.unwrap_or_default() };
    state.vote_state = if is_of_this_cluster {
        vote_state(&state, &startup.config, startup.own_node.id)
    } else {
        VoteState::default()
    };
    state.abstains = FoundState { state: file_status, config: source(selection) }.abstains();
    log_voting_limits(&state);
    state
}

/// Where the configuration comes from. Without stored state, a hand-written file means that the
/// node is founding a cluster. A file that a cluster has written means that state was lost.
fn source(selection: &Selection) -> ConfigSource {
    if selection.agreed {
        ConfigSource::Agreed
    } else if mark::is_marked(&selection.content) {
        ConfigSource::WrittenByCluster
    } else {
        ConfigSource::HandMade
    }
}

fn log_voting_limits(state: &StoredState) {
    if state.abstains {
        tracing::info!(
            "this node has no stored state of its cluster, so it has no vote until it joins a \
             majority of other nodes, or all nodes run"
        );
    }
    if state.vote_state.declaration.is_some() {
        tracing::warn!(
            "the expected votes were lowered without quorum before this start; that holds only if \
             another node has run since then"
        );
    }
}

/// The stored vote state, converted from the format of the first release if necessary.
///
/// That release stored only two facts: whether this node had given up its votes (`removed`), and
/// the epoch (the number of the membership) in which some node had more votes than configured
/// (`raised`, 0 for never). The raised numbers are unknown, so the only safe majority is that of
/// all nodes, until they have met once.
fn vote_state(state: &StoredState, config: &Config, me: NodeId) -> VoteState {
    let FirstReleaseVotes { removed, raised } = state.first_release;
    if !removed && raised == Epoch(0) {
        return state.vote_state.clone();
    }

    let mut converted = VoteState {
        version: VoteVersion { epoch: raised.max(Epoch(1)), proposer: Some(me) },
        ..VoteState::default()
    };
    if removed {
        converted.removed = [me].into_iter().collect();
    }
    if raised > Epoch(0) {
        let votes = config.nodes.iter().map(|node| (node.id, node.votes));
        let total = votes.clone().fold(0, |total: u32, (_, votes)| total.saturating_add(votes));
        converted.majorities = [Majority::new(total, votes)].into_iter().collect();
    }
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vote state of node 2, in a cluster with four votes.
    fn converted(first_release: FirstReleaseVotes) -> VoteState {
        let text = "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
                    <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
                    <clusternode name=\"n3\" nodeid=\"3\" votes=\"2\"/></clusternodes></cluster>";
        let config = cman_config::parse("a", text.as_bytes()).unwrap().config;
        let state = StoredState { first_release, ..StoredState::default() };
        vote_state(&state, &config, NodeId::new(2).unwrap())
    }

    #[test]
    fn votes_of_the_first_release_are_taken_over() {
        let unchanged = FirstReleaseVotes { removed: false, raised: Epoch(0) };
        assert_eq!(converted(unchanged), VoteState::default());

        // The text of a vote state begins with its epoch and its proposer.
        let removed = FirstReleaseVotes { removed: true, ..unchanged };
        assert_eq!(converted(removed).to_string(), "1/2 removed=2-2 new=");

        // All 4 votes are needed: one each from nodes 1 to 2, and two from node 3.
        let raised = FirstReleaseVotes { raised: Epoch(9), ..unchanged };
        assert_eq!(converted(raised).to_string(), "9/2 majority=4:1*1-2:2*3-3", "all nodes");
    }
}
