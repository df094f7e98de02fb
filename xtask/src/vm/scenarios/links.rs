//! The first of two networks fails while three virtual machines, or *guests*, write to GFS2. The
//! kernel's lock manager must continue over the second network, for which the guide makes it use
//! SCTP.
//!
//! The second network stays configured for the scenarios after this one.

use super::{Outcome, formation, restart::longest_gap};
use crate::vm::{
    cluster::{ALL, Cluster},
    load::{Load, seconds},
};
use cman_e2e::lab::Network;
use std::time::{Duration, Instant};

/// The heading of the guide's section for two networks.
const TITLE: &str = "Two networks";

/// For this long after a failure, a guest may still write under locks that it already had.
const LOCK_GRACE: Duration = Duration::from_secs(2);

/// Gives each node its address in the second network.
const ADD_LINK: &str = r#"set -e
    cat >add <<'END'
s|<clusternode name="n\(.\)".*|&<altname name="10.78.0.\1"/>|
END
    EDITOR='sed -i -f add' ccs_tool edit"#;

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    cluster.run_on(1, ADD_LINK)?;
    formation::follow(cluster, TITLE)?;
    let load = Load::start(cluster, "links")?;

    let failure = Instant::now();
    cluster.lab.change_on(Network::FIRST, |faults| faults.partition(&[&[1], &[2], &[3]]))?;
    load.wait_for_reports(cluster, &ALL, failure + LOCK_GRACE)?;
    let longest = longest_gap(cluster, &ALL, failure)?;
    cluster.ensure_nobody_fenced(failure)?;

    load.check(cluster, &ALL)?;
    cluster.lab.heal()?;
    Ok(format!("without the first network, writing stopped for {}", seconds(longest)))
}
