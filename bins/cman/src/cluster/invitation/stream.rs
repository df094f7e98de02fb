//! A TCP connection with one time limit for all reads and writes together. A timeout for each read
//! would not be enough, because a peer could hold the connection by sending one byte at a time.

use cman_invitation::Connection;
use std::{
    io::{self, ErrorKind, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

pub(super) struct TimedStream {
    stream: TcpStream,
    end: Instant,
}

impl TimedStream {
    /// Reads and writes time out at once until [`Connection::limit`] has set a time limit.
    pub(super) fn new(stream: TcpStream) -> Self {
        Self { stream, end: Instant::now() }
    }

    /// The remaining time, in the form that the socket's timeout setters take.
    fn left(&self) -> io::Result<Option<Duration>> {
        let left = self.end.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(Some(left)) }
    }
}

impl Connection for TimedStream {
    fn limit(&mut self, time: Duration) {
        self.end = Instant::now() + time;
    }
}

impl Read for TimedStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(self.left()?)?;
        self.stream.read(buffer)
    }
}

impl Write for TimedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(self.left()?)?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
