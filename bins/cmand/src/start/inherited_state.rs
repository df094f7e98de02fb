//! The state that a daemon takes over from the last one, and whether it may vote by it.

use crate::{configuration::selection::Selection, context::StartupInfo};
use cman_config::{Config, mark};
use cman_io::{
    replace_file,
    state_file::{self, FirstReleaseVotes, StoredState},
};
use cman_node::{ConfigSource, FoundState, StateFile};
use cman_types::{Epoch, Majority, NodeId, VoteState, VoteVersion, hash::fnv_1a};
use std::path::Path;

/// Reads the state. What is missing or cannot be used is empty, and an unreadable file becomes a
/// note for the operator. `unreadable_config`: the agreed configuration, if that is such a file.
pub(super) fn read(
    state_dir: &Path,
    selection: &Selection,
    unreadable_config: Option<&Path>,
    startup: &mut StartupInfo,
) -> StoredState {
    let found = state_file::load(state_dir);
    let mut problems: Vec<String> =
        found.as_ref().err().map(ToString::to_string).into_iter().collect();
    if let Some(path) = unreadable_config {
        // If that fails, so does the write that would replace it.
        let _kept = replace_file::keep_unreadable(path);
        problems.push(format!("{} cannot be used", path.display()));
    }
    let cluster = fnv_1a(startup.config.cluster_name.as_bytes());
    let state = found.ok().flatten();
    let is_ours = match state.as_ref().map(|state| state.cluster) {
        None => false,
        Some(0) => !selection.is_other_cluster,
        Some(stored) => stored == cluster,
    };
    let file = match &state {
        _ if !problems.is_empty() => StateFile::Unreadable,
        Some(state) if is_ours => StateFile::Read { abstains: state.abstains },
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
    state.vote_state = if is_ours {
        vote_state(&state, &startup.config, startup.own_node.id)
    } else {
        VoteState::default()
    };
    state.abstains = FoundState { state: file, config: source(selection) }.abstains();
    report(&state);
    state
}

fn source(selection: &Selection) -> ConfigSource {
    if selection.agreed {
        ConfigSource::Agreed
    } else if mark::is_marked(&selection.content) {
        ConfigSource::WrittenByCluster
    } else {
        ConfigSource::HandMade
    }
}

fn report(state: &StoredState) {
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

/// How votes were counted last. The first release stored only that this node had given up its
/// votes, or that nodes had more votes than configured. Then all nodes are needed once.
fn vote_state(state: &StoredState, config: &Config, me: NodeId) -> VoteState {
    let FirstReleaseVotes { removed, raised } = state.first_release;
    if !removed && raised == Epoch(0) {
        return state.vote_state.clone();
    }
    let votes = config.nodes.iter().map(|node| (node.id, node.votes));
    let total = votes.clone().fold(0, |total: u32, (_, votes)| total.saturating_add(votes));
    let all = (raised > Epoch(0)).then(|| Majority::new(total, votes));
    VoteState {
        version: VoteVersion { epoch: raised.max(Epoch(1)), proposer: Some(me) },
        removed: [me].into_iter().filter(|_| removed).collect(),
        majorities: all.into_iter().collect(),
        ..VoteState::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken_over(removed: bool, raised: u64) -> VoteState {
        let text = "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
                    <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
                    <clusternode name=\"n3\" nodeid=\"3\" votes=\"2\"/></clusternodes></cluster>";
        let config = cman_config::parse("a", text.as_bytes()).unwrap().config;
        let first_release = FirstReleaseVotes { removed, raised: Epoch(raised) };
        let state = StoredState { first_release, ..StoredState::default() };
        vote_state(&state, &config, NodeId::new(2).unwrap())
    }

    #[test]
    fn votes_of_the_first_release_are_taken_over() {
        assert_eq!(taken_over(false, 0), VoteState::default());
        assert_eq!(taken_over(true, 0).to_string(), "1/2 removed=2-2 new=");
        assert_eq!(taken_over(false, 9).to_string(), "9/2 majority=4:1*1-2:2*3-3", "all nodes");
    }
}
