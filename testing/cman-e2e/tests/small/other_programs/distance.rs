//! Tests a cluster whose nodes are far apart, so that every packet is delayed.
//!
//! The token timeout is how long a node may be silent before it counts as dead. The commands that
//! change the configuration must warn if it becomes too short for the measured round trip time.

use anyhow::Result;
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    conf::Conf,
    delay::Delay,
};
use std::{fs, time::Duration};

use super::BOUND;

const WARNING: &str = "token timeout is too short: the round trip to n2";

#[test]
fn each_change_warns_of_a_token_that_is_too_short() -> Result<()> {
    let conf = Conf::new(2).token(3000);
    let mut cluster = binaries::cluster(&conf)?;
    let _delay = Delay::insert(cluster.lab(), Duration::from_millis(100))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2], BOUND)?;

    let cman = |arguments: &[&str]| {
        let mut cman = cluster.node(1)?.cman_command();
        cman.env("EDITOR", "sed -i s/3000/1000/").env_remove("VISUAL");
        anyhow::Ok(printed(&bounded(cman.args(arguments), BOUND)?))
    };

    // Both `config apply` and `config edit` shorten the timeout from 3 s to 1 s. The dry run is
    // repeated, because it can warn only once the daemon has measured a round trip.
    let shorter = cluster.lab().directory().join("shorter.conf");
    fs::write(&shorter, conf.token(1000).to_xml())?;
    let dry_run = ["config", "apply", "--dry-run", &shorter.display().to_string()];
    cluster.wait_until(
        "a round trip is known",
        BOUND,
        |_| Ok(cman(&dry_run)?.contains(WARNING)),
    )?;
    expect_words(&cman(&["config", "edit"])?, &["is in force", WARNING])
}
