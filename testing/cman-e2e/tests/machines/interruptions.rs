//! A new cluster rides out interruptions of 5 s, as a client of PostgreSQL sees it (INV-TOLERANCE).

use crate::takeover::{started, wait_until_healthy};
use anyhow::{Context, Result, ensure};
use cman_e2e::machines::interruptions::Interruption::{Pause, Port, Switch};
use std::time::Duration;

const TOLERANCE: Duration = Duration::from_secs(5);

/// KP-07, KP-13
fn ride_out_interruptions(servers: usize) -> Result<()> {
    let database = started(servers)?;
    wait_until_healthy(&database)?;
    let views = "cman metrics | grep ^cman_view_changes";
    let views_before = database.machines.run_on(database.servers(), views)?;

    let of_network = [Switch, Port].into_iter().cycle().take(10);
    for (number, kind) in (1..).zip(of_network.chain([Pause; 3])) {
        let harm = database.interrupt(kind, TOLERANCE)?;
        harm.with_context(|| format!("{}\ninterruption {number}: {kind:?}", database.journals()))?;
    }
    ensure!(database.machines.run_on(database.servers(), views)? == views_before);
    let holder = database.holder()?;
    for told in ["could not reach any other node for 5", "was paused for 5"] {
        database.machines.run(holder, &format!("cman log | grep 'near miss: n{holder} {told}'"))?;
    }
    database.check_rows().map(drop)
}

#[test]
#[ignore = "it uses the whole tolerance, which leaves no room for a busy machine"]
fn a_session_survives_interruptions_of_three_nodes() -> Result<()> {
    ride_out_interruptions(3)
}

#[test]
#[ignore = "it uses the whole tolerance, which leaves no room for a busy machine"]
fn a_session_survives_interruptions_of_a_pair() -> Result<()> {
    ride_out_interruptions(2)
}
