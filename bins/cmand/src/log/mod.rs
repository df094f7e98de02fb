//! A log that never blocks the threads that use it.
//!
//! Each line goes into a bounded queue. A separate thread writes the lines, because a pipe, a
//! terminal or the system logger may block for any time. If the queue is full, the line is dropped,
//! and the number of dropped lines is logged later. The latest lines are kept for `cman_tool
//! report`.

pub(crate) mod debug;
pub(crate) mod panics;
pub(crate) mod rate_limit;
pub(crate) mod subscriber;
mod wall_time;

use cman_io::{clock, lock::Lock};
use cman_types::text::escape_control;
use debug::DebugFilter;
use std::{
    collections::VecDeque,
    io::{self, Write as _},
    os::unix::net::{UnixDatagram, UnixStream},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};
use tracing::Level;

/// How many of the latest lines are kept.
const RECENT_MAX: usize = 500;
const QUEUE_MAX: usize = 1024;
/// Enough to format one line.
const STACK_BYTES: usize = 128 << 10;
/// How long the end of the program waits until all lines are written.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);
/// The socket of the system logger: syslog(3).
const SYSLOG_PATH: &str = "/dev/log";

/// The syslog facility "daemon", which is encoded above the three bits of the priority.
const FACILITY_DAEMON: u8 = 3 << 3;

/// A handle on the log. All clones write to the same queue.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    queue: SyncSender<Entry>,
    lost: Arc<AtomicU64>,
    recent: Arc<Lock<VecDeque<String>>>,
    debug_filter: DebugFilter,
}

#[derive(Debug)]
enum Entry {
    Line {
        at: Duration,
        level: Level,
        text: String,
    },
    /// Switches from the terminal to the system logger.
    Detach,
    /// Replies when all earlier entries are written.
    Flush(SyncSender<()>),
}

impl Log {
    /// Starts the thread. It writes to stderr: with the time if stderr is a terminal, or with the
    /// level in systemd's notation if it is the journal.
    pub(crate) fn start() -> io::Result<Self> {
        let (queue, entries) = sync_channel(QUEUE_MAX);
        let log = Self {
            queue,
            lost: Arc::default(),
            recent: Arc::default(),
            debug_filter: DebugFilter::default(),
        };
        let output = if stderr_is_journal() { Output::Journal } else { Output::Terminal };
        let writer = Writer { output, recent: log.recent.clone(), lost: log.lost.clone() };
        let thread = thread::Builder::new().name("cman-log".into()).stack_size(STACK_BYTES);
        // This thread exists before the signal handlers do, so it must not accept signals.
        cman_io::signals::while_blocked(|| thread.spawn(move || writer.run(&entries)))?;
        Ok(log)
    }

    /// Logs a line. Drops and counts it if the queue is full.
    pub(crate) fn line(&self, level: Level, text: String) {
        let at = clock::wall();
        if self.queue.try_send(Entry::Line { at, level, text }).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Switches from the terminal to the system logger.
    pub(crate) fn detach(&self) {
        // Fails only if the thread has ended.
        let _gone = self.queue.send(Entry::Detach);
    }

    pub(crate) const fn debug_filter(&self) -> &DebugFilter {
        &self.debug_filter
    }

    /// The latest lines, oldest first.
    pub(crate) fn recent(&self) -> Vec<String> {
        self.recent.lock().iter().cloned().collect()
    }

    /// Waits until all lines are written, at most for a second.
    pub(crate) fn flush(&self) {
        let (done, written) = sync_channel(1);
        if self.queue.try_send(Entry::Flush(done)).is_ok() {
            // A blocked pipe or terminal must not keep the program from ending.
            let _late = written.recv_timeout(FLUSH_LIMIT);
        }
    }
}

struct Writer {
    output: Output,
    recent: Arc<Lock<VecDeque<String>>>,
    lost: Arc<AtomicU64>,
}

enum Output {
    Terminal,
    Journal,
    Syslog(SyslogSocket),
}

struct SyslogSocket {
    path: PathBuf,
    socket: Option<SyslogConnection>,
}

enum SyslogConnection {
    Datagrams(UnixDatagram),
    Stream(UnixStream),
}

impl Writer {
    fn run(mut self, entries: &Receiver<Entry>) {
        while let Ok(entry) = entries.recv() {
            match entry {
                Entry::Line { at, level, text } => {
                    self.report_lost();
                    self.write(at, level, &text);
                }
                Entry::Detach => self.output = Output::Syslog(SyslogSocket::at(SYSLOG_PATH)),
                // The caller may have given up.
                Entry::Flush(done) => drop(done.send(())),
            }
        }
    }

    fn report_lost(&mut self) {
        let lost = self.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let text = format!("{lost} log lines were dropped: the log is too slow");
            self.write(clock::wall(), Level::WARN, &text);
        }
    }

    fn write(&mut self, at: Duration, level: Level, text: &str) {
        let time = wall_time::format(at);
        let text = &printable(text);
        let stamped = format!("{time} {}: {text}", level_name(level));
        self.output.write(level, text, &stamped);

        let mut recent = self.recent.lock();
        if recent.len() == RECENT_MAX {
            recent.pop_front();
        }
        recent.push_back(stamped);
    }
}

/// Escapes control characters and indents continuation lines. Parts of a message come from clients
/// and files, which must not be able to control the terminal or to forge a line of the log.
fn printable(text: &str) -> String {
    escape_control(text.trim_end()).replace('\n', "\n  ")
}

impl Output {
    /// `stamped` is `text` with its time and level. Only a terminal needs those, because the other
    /// outputs add their own. Errors are dropped, because there is nowhere to report them.
    fn write(&mut self, level: Level, text: &str, stamped: &str) {
        let priority = priority(level);
        match self {
            Self::Terminal => drop(writeln!(io::stderr(), "{stamped}")),
            Self::Journal => {
                for line in text.lines() {
                    let _dropped = writeln!(io::stderr(), "<{priority}>{line}");
                }
            }
            Self::Syslog(syslog) => syslog.send_lines(priority, text),
        }
    }
}

impl SyslogSocket {
    fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), socket: None }
    }

    fn send_lines(&mut self, priority: u8, text: &str) {
        let head = format!("<{}>cmand[{}]: ", FACILITY_DAEMON | priority, std::process::id());
        for line in text.lines() {
            self.send(format!("{head}{line}").as_bytes());
        }
    }

    /// Connects again if the system logger was restarted or was not running before.
    fn send(&mut self, line: &[u8]) {
        if self.socket.as_ref().is_none_or(|socket| socket.send(line).is_err()) {
            self.socket = self.connect().ok();
            let _dropped = self.socket.as_ref().map(|socket| socket.send(line));
        }
    }

    fn connect(&self) -> io::Result<SyslogConnection> {
        let socket = UnixDatagram::unbound()?;
        match socket.connect(&self.path) {
            Ok(()) => Ok(SyslogConnection::Datagrams(socket)),
            // Some system loggers have a socket of the other type.
            Err(_) => UnixStream::connect(&self.path).map(SyslogConnection::Stream),
        }
    }
}

impl SyslogConnection {
    fn send(&self, line: &[u8]) -> io::Result<()> {
        match self {
            Self::Datagrams(socket) => socket.send(line).map(drop),
            // Each message ends with a zero, as in syslog(3).
            Self::Stream(stream) => (&*stream).write_all(&[line, b"\0"].concat()),
        }
    }
}

/// Writes an error to stderr while there is no log. It is lost if stderr is full or closed.
pub(crate) fn print_error(text: &str) {
    let _lost = writeln!(io::stderr().lock(), "cmand: {text}");
}

/// Whether stderr is connected to the journal. systemd names the journal's stream in
/// `JOURNAL_STREAM`. That variable is compared with stderr, because a child process inherits it
/// even if its stderr goes elsewhere.
fn stderr_is_journal() -> bool {
    let journal = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    rustix::fs::fstat(io::stderr())
        .is_ok_and(|stat| journal == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// The numbers of sd-daemon(3) and syslog(3).
fn priority(level: Level) -> u8 {
    match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        _ => 7,
    }
}

fn level_name(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warning",
        Level::INFO => "info",
        Level::DEBUG => "debug",
        _ => "trace",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_lines_are_kept_in_order() {
        let recent = Arc::default();
        let output = Output::Syslog(SyslogSocket::at("/nowhere"));
        let mut writer = Writer { output, recent: Arc::clone(&recent), lost: Arc::default() };
        for number in 0..RECENT_MAX + 2 {
            writer.write(Duration::ZERO, Level::INFO, &format!("line {number}"));
        }
        let recent = recent.lock();
        assert_eq!(recent.len(), RECENT_MAX);
        assert!(recent.front().unwrap().ends_with(" info: line 2"));
        assert!(recent.back().unwrap().ends_with(" info: line 501"));
    }

    #[test]
    fn a_message_controls_no_terminal_and_forges_no_other_message() {
        let output = Output::Syslog(SyslogSocket::at("/nowhere"));
        let mut writer = Writer { output, recent: Arc::default(), lost: Arc::default() };
        writer.write(Duration::ZERO, Level::INFO, "a\x1b[2J\r\nquorum gained\n");
        let line = writer.recent.lock().pop_back().unwrap();
        assert!(line.ends_with(" info: a\\u{1b}[2J\\r\n  quorum gained"), "{line:?}");
    }

    #[test]
    fn syslog_may_have_a_socket_for_streams() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        SyslogSocket::at(&path).send_lines(priority(Level::INFO), "one\ntwo");
        let mut received = String::new();
        io::Read::read_to_string(&mut listener.accept().unwrap().0, &mut received).unwrap();
        let lines: Vec<_> = received.split_terminator('\0').collect();
        assert!(lines[0].ends_with(": one") && lines[1].ends_with(": two"), "{received:?}");
    }

    #[test]
    fn syslog_is_reconnected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut syslog = SyslogSocket::at(&path);
        syslog.send_lines(priority(Level::INFO), "to nobody");
        // The system logger starts, and is then restarted.
        for text in ["first", "second"] {
            let listener = UnixDatagram::bind(&path).unwrap();
            syslog.send_lines(priority(Level::INFO), text);
            let mut line = [0; 100];
            let size = listener.recv(&mut line).unwrap();
            assert!(line[..size].ends_with(text.as_bytes()));
            drop(listener);
            std::fs::remove_file(&path).unwrap();
        }
    }

    #[test]
    fn full_queue_drops_lines_and_reports_it() {
        let (queue, entries) = sync_channel(1);
        let log = Log {
            queue,
            lost: Arc::default(),
            recent: Arc::default(),
            debug_filter: DebugFilter::default(),
        };
        // The queue has room for only the first line.
        for number in 0..3 {
            log.line(Level::INFO, format!("line {number}"));
        }

        let recent = log.recent.clone();
        let lost = log.lost.clone();
        drop(log.queue);
        let output = Output::Syslog(SyslogSocket::at("/nowhere"));
        Writer { output, recent: recent.clone(), lost }.run(&entries);
        let recent = recent.lock();
        assert!(recent[0].ends_with("2 log lines were dropped: the log is too slow"));
        assert!(recent[1].ends_with("line 0"));
    }
}
