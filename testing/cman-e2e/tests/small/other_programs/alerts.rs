//! Runs Prometheus's `promtool` on the alert rules in `docs/monitoring/alerts.yml`. The test cases
//! are in the file `alerts.yml` next to this one.

use anyhow::Result;
use cman_e2e::command::run;

#[test]
fn a_healthy_cluster_hides_no_alert_of_another_one() -> Result<()> {
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/small/other_programs/alerts.yml");
    run("promtool", &["test", "rules", cases]).map(drop)
}
