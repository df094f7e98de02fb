//! Messages of programs that must go on while nobody reads their standard error.

use std::{
    sync::{
        LazyLock,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

/// Further lines are lost while this many wait.
const WAITING_LINES_MAX: usize = 1024;
/// How long the end of a program waits for its lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

enum Entry {
    Line(String),
    /// The writer drops this when it has written all earlier lines.
    Flush(#[expect(dead_code, reason = "its end is the message")] SyncSender<()>),
}

static QUEUE: LazyLock<SyncSender<Entry>> = LazyLock::new(|| {
    let (queue, queued) = sync_channel(WAITING_LINES_MAX);
    // Without the thread all lines are lost, and the program goes on.
    let _writer = thread::Builder::new().spawn(move || {
        for entry in queued {
            if let Entry::Line(line) = entry {
                crate::message(&line);
            }
        }
    });
    queue
});

/// Writes a line to standard error, and does not wait for that.
pub fn write(line: String) {
    let _lost = QUEUE.try_send(Entry::Line(line));
}

/// Waits a moment until all lines are written.
pub fn flush() {
    let (written, is_written) = sync_channel(0);
    drop(QUEUE.try_send(Entry::Flush(written)));
    let _ended = is_written.recv_timeout(FLUSH_TIMEOUT);
}
