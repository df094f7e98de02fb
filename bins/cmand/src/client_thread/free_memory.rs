//! Gives memory back to the system after a peak, such as thousands of connections.
//!
//! The daemon's memory is locked, so the system could never reclaim it by swapping.

use crate::{blocking::in_thread, context::Context, ticks::tick};
use cman_io::sched;
use std::{sync::Arc, time::Duration};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Giving back less than this is not worth delaying the other threads for.
const FREED_BYTES_MIN: usize = 4 << 20;

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    let is_locked = context.health.memory_locked;
    // The allocator goes on counting the memory that was given back as free.
    let mut given_back = 0;
    loop {
        tick(CHECK_INTERVAL).await;
        let free = sched::free_heap_bytes();
        given_back = given_back.min(free);
        if free - given_back >= FREED_BYTES_MIN {
            given_back = free;
            if let Err(error) = in_thread(move || sched::trim_heap(is_locked)).await {
                tracing::warn!("{error}");
            }
        }
    }
}
