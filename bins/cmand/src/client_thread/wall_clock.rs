//! Tells the node when the wall clock is set, as by NTP after a boot (LK-14).

use crate::context::Context;
use cman_io::clock;
use cman_node::Command;
use cman_types::Instant;
use std::{sync::Arc, time::Duration};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The node counts whole seconds.
const STEP_MIN: Duration = Duration::from_secs(1);

/// Runs until it is aborted.
pub(crate) async fn follow(context: Arc<Context>) {
    let mut reported: Option<(Instant, Duration)> = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (now, wall) = (clock::now(), clock::wall());
        if reported.is_none_or(|(at, then)| wall.abs_diff(then + now.since(at)) >= STEP_MIN) {
            let command = Command::SetWallClock { seconds: wall.as_secs() };
            reported = context.engine.run_command(command).await.ok().map(|_| (now, wall));
        }
    }
}
