//! The pace of the daemon's periodic tasks.

use cman_io::clock;
use std::time::Duration;

/// Sleeps until the clock next shows a multiple of `interval`. A dozen tasks look at something
/// every second. This lets them all wake at the same moment, so that an idle machine sleeps for
/// longer.
pub(crate) async fn tick(interval: Duration) {
    let passed = u128::from(clock::now().as_nanos()) % interval.as_nanos();
    tokio::time::sleep(interval - Duration::from_nanos(passed.try_into().unwrap_or(0))).await;
}
