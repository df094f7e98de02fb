//! Tests a node that fails again and again, because its daemon stalls or its network flaps.
//!
//! The membership must change only rarely, and the other nodes must keep quorum. The faulty node is
//! either the *coordinator*, which has proposed the current membership, or another member. The
//! scenarios are in `cman_e2e::cases::permanent_fault`. They return measurements, each with a
//! limit.

use anyhow::Result;
use cman_e2e::{
    cases::{Scale, permanent_fault},
    figure::check_all,
};

const ON_MEMBER: bool = false;
const ON_COORDINATOR: bool = true;
/// How long each fault goes on.
const MINUTES: usize = 1;

#[test]
fn a_member_that_keeps_stalling() -> Result<()> {
    check_all(&permanent_fault::sleepy(&Scale::short(), ON_MEMBER, MINUTES)?)
}

#[test]
fn a_coordinator_that_keeps_stalling() -> Result<()> {
    check_all(&permanent_fault::sleepy(&Scale::short(), ON_COORDINATOR, MINUTES)?)
}

#[test]
fn a_member_whose_network_keeps_flapping() -> Result<()> {
    check_all(&permanent_fault::flapping(&Scale::short(), ON_MEMBER, MINUTES)?)
}

#[test]
fn a_coordinator_whose_network_keeps_flapping() -> Result<()> {
    check_all(&permanent_fault::flapping(&Scale::short(), ON_COORDINATOR, MINUTES)?)
}
