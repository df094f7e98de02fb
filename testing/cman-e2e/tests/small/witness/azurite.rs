//! Tests a witness, the tie-breaker of a pair, that keeps its log in Azure Blob Storage. The
//! emulator Azurite plays the server.
//!
//! The test is run only before a release. CONTRIBUTING.md has the command.

use super::{FAILURES, survives_each_failure};
use anyhow::Result;
use cman_e2e::{
    conf::Conf,
    witness::{Kind, WitnessCluster},
};

/// Lets a node die, freeze, stop or lose its network. Each time, exactly one node must keep quorum.
#[test]
#[ignore = "needs azurite-blob of the npm package azurite"]
fn one_of_two_nodes_continues() -> Result<()> {
    survives_each_failure(
        &mut WitnessCluster::with_witness(&Conf::new(2), Kind::Azurite)?,
        &FAILURES,
    )
}
