//! Tests that a cluster with the default settings tolerates interruptions of 5 s (INV-TOLERANCE,
//!
//!
//! The switch restarts, one machine loses its link, or the machine with the database is paused. A
//! client's session with PostgreSQL must survive each of these, and the membership must not change.
//! This also checks that ARP does not prolong an interruption, and that a pause counts
//! neither as a failed service (KP-07) nor as a frozen cman (KP-13).

use crate::{running_database, wait_until_healthy};
use anyhow::{Context, Result, ensure};
use cman_e2e::machines::interruptions::{
    AFTERMATH,
    Interruption::{Pause, Port, Switch},
};
use std::time::Duration;

const TOLERANCE: Duration = Duration::from_secs(5);

fn ride_out_interruptions(servers: usize) -> Result<()> {
    let database = running_database(servers)?;
    wait_until_healthy(&database)?;
    // The number of changes of the membership.
    let views = "cman metrics | grep ^cman_view_changes";
    let views_before = database.machines.run_on(database.servers(), views)?;

    // Ten interruptions of the network, alternately of the switch and of one port, and then three
    // pauses.
    let of_network = [Switch, Port].into_iter().cycle().take(10);
    for (number, kind) in (1..).zip(of_network.chain([Pause; 3])) {
        // The inner result is an error if the interruption has done harm.
        let session_survived = database.interrupt(kind, TOLERANCE, AFTERMATH)?;
        session_survived
            .with_context(|| format!("{}\ninterruption {number}: {kind:?}", database.journals()))?;
    }

    ensure!(database.machines.run_on(database.servers(), views)? == views_before);

    // An interruption of more than half the tolerance is logged as a *near miss*, with its length
    // of a little over 5 s.
    let holder = database.holder()?;
    for message in ["could not reach any other node for 5", "was paused for 5"] {
        database
            .machines
            .run(holder, &format!("cman log | grep 'near miss: n{holder} {message}'"))?;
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
