//! Splits a cluster of five nodes into three and two, and heals the split.
//!
//! The two sides must never have quorum at the same time, and must merge again afterwards. The
//! scenario is in `cman_e2e::cases::partition`. It returns measurements, each with a limit.

use anyhow::Result;
use cman_e2e::{
    cases::{Scale, partition},
    figure::check_all,
};

#[test]
fn only_the_majority_continues_and_both_sides_merge_again() -> Result<()> {
    check_all(&partition::three_to_two(&Scale::short())?)
}
