//! Waits for changes of the table of locks, so that a program need not poll it.

use crate::{
    connection::{REPLY_TIMEOUT, Socket},
    error::Error,
    wire::Wire,
};
use cman_ipc::{Channel, Message, Reply, Request};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// The longest pause between two announcements that a slow reader imposes on itself.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Which changes a [`LockWatch`] announces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockScope {
    /// Those of services: their locks, their states, and cman's messages about them.
    Services,
    /// Those of every lock.
    All,
}

/// A subscription to changes of the table of locks, on a connection of its own.
///
/// Open it first, and then call [`Connection::locks`](crate::Connection::locks) and
/// [`wait`](Self::wait) in turns. No change is missed in between. Changes are not queued: however
/// many there have been, `wait` returns once.
#[derive(Debug)]
pub struct LockWatch {
    wire: Wire,
    scope: LockScope,
    /// When the caller was last told to read the table, unless it has called `wait` since.
    announced_at: Option<Instant>,
    /// The daemon's count of changes at the last announcement.
    seen: u64,
    /// Whether the daemon has yet to answer the request for the next change.
    is_asking: bool,
}

impl LockWatch {
    /// Connects to the daemon of `run_dir`. `program` appears in the daemon's log.
    ///
    /// # Errors
    /// Fails when no daemon runs there, or when the caller may not use the socket.
    pub fn open(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        scope: LockScope,
    ) -> Result<Self, Error> {
        let path = run_dir.join(socket.file());
        let (wire, _) = Wire::greet(&path, program, Channel::Stream, REPLY_TIMEOUT)?;
        let mut watch = Self { wire, scope, announced_at: None, seen: 0, is_asking: false };

        // The daemon's count is never 0, so it answers the first request at once.
        if !watch.wait(Some(REPLY_TIMEOUT))? {
            return Err(Error::TimedOut { after: REPLY_TIMEOUT });
        }
        Ok(watch)
    }

    /// Waits until the table may have changed since the last call, but no longer than `timeout`;
    /// `None` is no limit. Returns false if the time has passed without a change.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn wait(&mut self, timeout: Option<Duration>) -> Result<bool, Error> {
        // Hundreds of services can change in one burst. A caller that rests for as long as its last
        // reading took leaves the daemon time to handle them.
        let reading_time = self.announced_at.take().map(|at| at.elapsed()).unwrap_or_default();
        let pause = reading_time.min(PAUSE_MAX).min(timeout.unwrap_or(Duration::MAX));
        std::thread::sleep(pause);

        if !self.is_asking {
            let is_for_all = self.scope == LockScope::All;
            let request = Request::LockChanges { is_for_all, seen: self.seen };
            self.wire.send(&Message::Request(request), REPLY_TIMEOUT)?;
            self.is_asking = true;
        }
        match self.wire.receive_answer(timeout.map(|timeout| timeout - pause)) {
            Ok(Message::Reply(Reply::LockChanges(count))) => {
                self.seen = count;
                self.is_asking = false;
                self.announced_at = Some(Instant::now());
                Ok(true)
            }
            Ok(_) => Err(Error::Unexpected),
            Err(Error::TimedOut { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
