//! Builds the setup of the node.

use crate::{
    configuration::for_node::node_config,
    context::StartupInfo,
    start::{earlier_promises::FormerIncarnations, prepare::Prepared},
    start_error::StartError,
};
use cman_config::{Config, Parsed};
use cman_io::{
    clock,
    state_file::{FirstReleaseVotes, StoredState},
};
use cman_node::{Setup, Timing, WIRE_VERSIONS};
use cman_types::{Epoch, Majority, NodeId, Salt, VoteState, VoteVersion};
use std::net::SocketAddr;

/// Adds fresh random numbers to the configuration.
///
/// # Errors
/// The system has no random numbers.
pub(crate) fn setup(prepared: &Prepared) -> Result<Setup, StartError> {
    let Prepared { startup, found_state, incarnation, selection, .. } = prepared;
    let StartupInfo { config, own_node, interface, longest_token, .. } = startup;
    let mut salt = [0; 16];
    getrandom::fill(&mut salt).map_err(StartError::Random)?;
    let own = SocketAddr::new(interface.address, config.port);
    let found_state = found_state.as_ref();
    let former = FormerIncarnations {
        published: prepared.lease.promised_before(),
        state: found_state,
        boot_id: &prepared.boot_id,
        system_start: clock::system_start(),
    };
    let keys = prepared.keys.ids();
    let id = prepared.keys.identify(&Parsed { config: config.clone(), ..selection.config.clone() });
    Ok(Setup {
        me: own_node.id,
        incarnation: *incarnation,
        salt: Salt(salt),
        seed: getrandom::u64().map_err(StartError::Random)?,
        address: own,
        cluster_name: config.cluster_name.clone(),
        cluster_id: config.cluster_id,
        config: node_config(config, id, keys.first().copied().flatten(), own_node.id, own.ip()),
        wire_versions: WIRE_VERSIONS,
        keys,
        // Zero was stored by an incarnation that had lost its state and ended before it needed an
        // epoch.
        epoch_ceiling: found_state
            .map(|state| state.epoch_ceiling)
            .filter(|ceiling| *ceiling != Epoch(0)),
        wall_seconds: clock::wall().as_secs(),
        promised_until: former.promised_until(clock::now(), Timing::new(*longest_token).lease),
        vote_state: found_state
            .map(|state| vote_state(state, config, own_node.id))
            .unwrap_or_default(),
        config_content: prepared.keys.seal(&selection.content).map_err(StartError::Random)?.into(),
        config_agreed: selection.agreed,
        observe: false,
    })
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
