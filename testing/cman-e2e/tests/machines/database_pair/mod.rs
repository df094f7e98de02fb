//! Tests PostgreSQL on two machines that each have a copy of the data, with Debian's programs.
//!
//! A client inserts rows throughout. Each test ends with the check that the pair is healthy, and
//! that both copies have every row that was acknowledged.

mod commands;
mod failovers;
mod guide;
mod repairs;
mod settings;

use anyhow::Result;
use cman_e2e::machines::{
    INSTALLED,
    database::{Database, WAIT_MAX},
    database_pair::TieBreaker,
    from_environment,
};

/// The data directory on each machine.
const DATA: &str = "/var/lib/postgresql/17/main";

/// Runs a test on a cluster whose databases are not a pair yet.
fn with_cluster(tie_breaker: TieBreaker, test: impl FnOnce(&Database) -> Result<()>) -> Result<()> {
    let database = Database::prepare_pair(&from_environment(INSTALLED)?, tie_breaker)?;
    test(&database).and_then(|()| database.check_both_copies()).inspect_err(|_| explain(&database))
}

/// Runs a test on a healthy pair whose primary is n1.
fn with_pair(tie_breaker: TieBreaker, test: impl FnOnce(&Database) -> Result<()>) -> Result<()> {
    with_cluster(tie_breaker, |database| database.start_pair().and_then(|()| test(database)))
}

fn explain(database: &Database) {
    let script = "cman status; journalctl --unit cman --unit cman-services --output short-precise
        grep --invert-match numbers /var/log/postgresql/*.log | tail --lines 40";
    for &server in database.servers() {
        println!("n{server}:\n{}", database.machines.diagnose(server, script));
    }
}

/// Waits until `cman status` on a machine says this.
fn wait_for_status(database: &Database, machine: usize, text: &str) -> Result<()> {
    let script = format!("cman status | tr -s ' \\n' ' ' | grep --fixed-strings -- '{text}'");
    database.machines.repeat(machine, &script, WAIT_MAX)
}

/// Waits until the keeper of a machine has logged this since its boot.
fn wait_for_log(database: &Database, machine: usize, text: &str) -> Result<()> {
    let script = format!("journalctl --boot --unit cman-services | grep '{text}'");
    database.machines.repeat(machine, &script, WAIT_MAX)
}

/// Sends a signal to the process of PostgreSQL that has this word in its title.
fn signal(database: &Database, machine: usize, name: &str, title: &str) -> Result<()> {
    let script = format!("pkill -{name} --uid postgres --full '^postgres: .*{title}'");
    database.machines.run(machine, &script).map(drop)
}

/// Limits what a machine can send to 20 Mbit/s.
fn slow_down_network(database: &Database, machine: usize) -> Result<()> {
    let script = "tc qdisc add dev eth0 root tbf rate 20mbit burst 64kb latency 20ms";
    database.machines.run(machine, script).map(drop)
}
