//! Tests `libsam`, corosync's library that supervises a program and starts it again when it fails.

use super::{BOUND, formed};
use anyhow::{Result, ensure};
use cman_e2e::c_programs::{Program, Watched};

/// The scenarios of `supervised.c`, and what each prints, both with cman and with corosync.
pub(crate) const PROGRAMS: &[(&str, &str)] = &[
    ("states", "states\n"),
    ("restarted", "1 exits\n2 is silent\n3 is killed\n4 ends\n"),
    ("checked", "3 checks\n"),
    ("ends", "ends\n"),
];

#[test]
fn failing_programs_are_started_again() -> Result<()> {
    let cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/supervised", Watched::No)?;
    for &(name, expected) in PROGRAMS {
        let printed = program.succeeds(cluster.node(1)?, &[name], BOUND)?;
        ensure!(printed == expected, "{name} printed {printed}");
    }
    Ok(())
}
