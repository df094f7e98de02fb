//! Tells the protocol state machine (the *node*) when the wall clock is set, as by NTP after a
//! boot.
//!
//! The node reads no clock itself. Each holder of a lock gets a *fencing token*, a number that must
//! be greater than that of the previous holder. When quorum passes to machines that were absent,
//! they do not know the last token, and rely on the wall clock to choose a greater one (LK-14).

use crate::context::Context;
use crate::ticks::tick;
use cman_io::clock;
use cman_node::Command;
use cman_types::Instant;
use std::{sync::Arc, time::Duration};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Smaller steps of the clock are ignored, because the node counts whole seconds.
const STEP_MIN: Duration = Duration::from_secs(1);

/// Runs until it is aborted.
pub(crate) async fn follow(context: Arc<Context>) {
    // The monotonic time and the wall-clock time of the last report.
    let mut reported: Option<(Instant, Duration)> = None;
    loop {
        tick(CHECK_INTERVAL).await;
        let now = clock::now();
        let wall = clock::wall();
        let expected = reported.map(|(then, wall_then)| wall_then + now.since(then));
        if expected.is_none_or(|expected| wall.abs_diff(expected) >= STEP_MIN) {
            let command = Command::SetWallClock { seconds: wall.as_secs() };
            reported = context.engine.run_command(command).await.ok().map(|_| (now, wall));
        }
    }
}
