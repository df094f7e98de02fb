//! Breaks the network paths between some of five nodes.
//!
//! As long as every pair of nodes can still talk through one other node, membership and quorum must
//! not change. Otherwise the membership may change, but only rarely. The scenarios are in
//! `cman_e2e::cases::paths`. They return measurements, each with a limit, and `fault` is how long
//! each fault lasts.

use anyhow::Result;
use cman_e2e::{
    cases::{Scale, paths},
    figure::check_all,
};
use std::time::Duration;

#[test]
fn no_single_broken_path_changes_the_membership() -> Result<()> {
    check_all(&paths::cuts(&Scale { fault: Duration::from_secs(8), ..Scale::short() })?)
}

#[test]
fn heavy_packet_loss_does_not_change_the_membership() -> Result<()> {
    check_all(&paths::loss(&Scale { fault: Duration::from_secs(20), ..Scale::short() })?)
}

#[test]
fn a_node_that_reaches_only_half_of_the_others_stays_a_member() -> Result<()> {
    check_all(&paths::half_cut_off(&Scale { fault: Duration::from_secs(15), ..Scale::short() })?)
}

#[test]
fn the_membership_rarely_changes_if_nodes_reach_only_their_neighbours() -> Result<()> {
    check_all(&paths::chain(&Scale { fault: Duration::from_secs(25), ..Scale::short() })?)
}
