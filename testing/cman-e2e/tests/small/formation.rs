//! Tests that daemons which start together quickly form one cluster with quorum.

use anyhow::Result;
use cman_e2e::{
    cases::{Scale, formation},
    figure::check_all,
};

#[test]
fn three_nodes_form_a_cluster_quickly() -> Result<()> {
    const NODES: usize = 3;
    const LIMIT_SECONDS: f64 = 2.0;
    // The limit applies to the default token timeout, not to the short one of most tests.
    let scale = Scale { token_ms: None, ..Scale::short() };
    check_all(&formation::together(&scale, NODES, LIMIT_SECONDS)?)
}
