//! Logs to standard error without ever blocking the caller.
//!
//! A write blocks if standard error is a pipe that nobody reads. Programs that must keep running
//! therefore put their lines into a queue, and a background thread writes them.

use std::{
    sync::{
        LazyLock,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

/// The capacity of the queue. Further lines are dropped while it is full.
const WAITING_LINES_MAX: usize = 1024;
/// How long [`flush`] waits at most.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

enum Entry {
    Line(String),
    /// The writer drops this sender when it has written all earlier lines, which wakes the
    /// receiver.
    Flush(#[expect(dead_code, reason = "dropping it is the signal")] SyncSender<()>),
}

static QUEUE: LazyLock<SyncSender<Entry>> = LazyLock::new(|| {
    let (queue, queued) = sync_channel(WAITING_LINES_MAX);
    // If the thread cannot be started, all lines are lost, but the program goes on.
    let _writer = thread::Builder::new().spawn(move || {
        for entry in queued {
            if let Entry::Line(line) = entry {
                crate::message(&line);
            }
        }
    });
    queue
});

/// Queues a line for standard error.
pub fn write(line: String) {
    let _lost = QUEUE.try_send(Entry::Line(line));
}

/// Waits until the queued lines are written, for example before the program exits. It returns at
/// once if the queue is full.
pub fn flush() {
    let (sender, receiver) = sync_channel(0);
    drop(QUEUE.try_send(Entry::Flush(sender)));
    let _dropped_or_timed_out = receiver.recv_timeout(FLUSH_TIMEOUT);
}
