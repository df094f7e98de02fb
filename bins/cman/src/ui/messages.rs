//! Reports the progress of fencing on standard error, in syslog, or in both.
//!
//! Syslog is needed when another program runs this one as its fence agent, because such programs
//! discard the output. Fencing must not wait for a slow reader, so neither kind of write blocks.

use super::output;
use std::{io, os::unix::net::UnixDatagram, path::Path};

const SYSLOG_SOCKET: &str = "/dev/log";
/// The facility `daemon` (3) with the severity `notice` (5), which makes 29.
const PRIORITY: u8 = (3 << 3) | 5;

/// Where messages go.
#[derive(Debug)]
pub(crate) struct Messages {
    /// Whether they go to standard error.
    pub(crate) print: bool,
    /// Whether they go to syslog.
    pub(crate) log: bool,
}

impl Messages {
    /// Writes a message of one or more lines. A message that cannot be written is dropped. Fencing
    /// continues, and the exit status still tells its result.
    pub(crate) fn write(&self, text: &str) {
        if self.print {
            output::remark_in_background(text);
        }
        if self.log {
            log_as("fence_node", text);
        }
    }
}

/// Writes to syslog under the name `program`. A failure is ignored.
pub(crate) fn log_as(program: &str, text: &str) {
    let _lost = log(Path::new(SYSLOG_SOCKET), program, text);
}

/// Writes each line as an entry of its own.
fn log(socket: &Path, program: &str, text: &str) -> io::Result<()> {
    let log = UnixDatagram::unbound()?;
    log.connect(socket)?;
    // A log that is stuck must not delay fencing.
    log.set_nonblocking(true)?;
    let pid = std::process::id();
    for line in text.lines() {
        log.send(format!("<{PRIORITY}>{program}[{pid}]: {line}").as_bytes())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_becomes_a_syslog_entry() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let socket = UnixDatagram::bind(&path).unwrap();

        log(&path, "fence_node", "one\ntwo").unwrap();

        let mut bytes = [0; 100];
        let pid = std::process::id();
        for line in ["one", "two"] {
            let length = socket.recv(&mut bytes).unwrap();
            let entry = String::from_utf8_lossy(&bytes[..length]).into_owned();
            assert_eq!(entry, format!("<29>fence_node[{pid}]: {line}"));
        }
    }
}
