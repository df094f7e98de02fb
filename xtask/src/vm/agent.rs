//! Commands in a guest, through the agent of QEMU. It needs no network in the guest.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, ErrorKind, Write},
    os::unix::net::UnixStream,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

/// How often a running command is looked at.
const LOOK: Duration = Duration::from_millis(100);

/// How long the agent may take for one answer. The guests share few processors.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The connection with the agent of one guest.
#[derive(Debug)]
pub(super) struct Agent {
    stream: BufReader<UnixStream>,
    /// Begun, but not complete.
    line: Vec<u8>,
    requests: u64,
}

/// A command that runs in a guest, by its process id there.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running(u64);

/// What a command has printed, and its exit status.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) status: i64,
    pub(super) output: String,
}

impl Agent {
    /// Connects with a guest that has just been started. The agent answers when the guest is up.
    pub(super) fn connect(socket: &Path) -> Result<Self> {
        let stream = connect(socket)?;
        Ok(Self { stream: BufReader::new(stream), line: Vec::new(), requests: 0 })
    }

    /// Whether the agent answers within this time.
    pub(super) fn answers(&mut self, limit: Duration) -> bool {
        self.call("guest-ping", &json!({}), limit).is_ok()
    }

    /// Starts a shell with a script, which stops at its first failing command.
    pub(super) fn start(&mut self, script: &str) -> Result<Running> {
        let arguments = json!({
            "path": "/bin/sh",
            "arg": ["-ec", script],
            "env": [
                "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
                "HOME=/root",
                "LC_ALL=C",
                // A guest on a busy machine needs longer for an answer than the usual 25 s.
                "SYSTEMD_BUS_TIMEOUT=300",
            ],
            "input-data": "eQo=", // "y", the answer to questions
            "capture-output": true,
        });
        let started = self.call("guest-exec", &arguments, ANSWER_MAX)?;
        started["pid"].as_u64().map(Running).context("the agent named no process")
    }

    /// The result of a command, if it has ended. It can be fetched once.
    pub(super) fn result(&mut self, running: Running) -> Result<Option<Finished>> {
        let status = self.call("guest-exec-status", &json!({ "pid": running.0 }), ANSWER_MAX)?;
        if status["exited"] != true {
            return Ok(None);
        }
        let output = text(&status["out-data"]) + &text(&status["err-data"]);
        Ok(Some(Finished { status: status["exitcode"].as_i64().unwrap_or(-1), output }))
    }

    fn call(&mut self, command: &str, arguments: &Value, limit: Duration) -> Result<Value> {
        self.requests += 1;
        let id = self.requests;
        let request = json!({ "execute": command, "arguments": arguments, "id": id });
        let end = Instant::now() + limit;
        self.stream.get_ref().set_write_timeout(Some(limit))?;
        self.stream.get_mut().write_all(format!("{request}\n").as_bytes())?;
        loop {
            let mut answer = self.read(end).with_context(|| format!("no answer to {command}"))?;
            // An answer that came too late for an earlier request.
            if answer["id"] != id {
                continue;
            }
            if let Some(error) = answer.get("error") {
                bail!("{command} failed: {error}");
            }
            return Ok(answer["return"].take());
        }
    }

    fn read(&mut self, end: Instant) -> Result<Value> {
        let left = end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        self.stream.get_ref().set_read_timeout(Some(left))?;
        match self.stream.read_until(b'\n', &mut self.line) {
            Ok(0) => bail!("the guest has ended"),
            Ok(_) if self.line.ends_with(b"\n") => {
                let line = std::mem::take(&mut self.line);
                Ok(serde_json::from_slice(&line)?)
            }
            Ok(_) => bail!("the guest has ended"),
            Err(why) if why.kind() == ErrorKind::WouldBlock => bail!("the guest is silent"),
            Err(why) => Err(why.into()),
        }
    }
}

/// Connects with a socket that QEMU is about to make.
pub(super) fn connect(socket: &Path) -> Result<UnixStream> {
    let end = Instant::now() + ANSWER_MAX;
    loop {
        match UnixStream::connect(socket) {
            Ok(stream) => return Ok(stream),
            Err(why) if Instant::now() > end => {
                return Err(why).with_context(|| format!("no {}", socket.display()));
            }
            Err(_) => sleep(LOOK),
        }
    }
}

/// Output is encoded in base64.
fn text(encoded: &Value) -> String {
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_u32, 0);
    for character in encoded.as_str().unwrap_or_default().bytes() {
        let value = match character {
            b'A'..=b'Z' => character - b'A',
            b'a'..=b'z' => character - b'a' + 26,
            b'0'..=b'9' => character - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            _ => break,
        };
        bits = bits << 6 | u32::from(value);
        count += 6;
        if count >= 8 {
            count -= 8;
            let [byte, ..] = (bits >> count).to_le_bytes();
            bytes.push(byte);
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_decoded() {
        assert_eq!(text(&json!("eQo=")), "y\n");
        assert_eq!(text(&json!("w6TDtj8/Pg==")), "\u{e4}\u{f6}??>");
        assert_eq!(text(&Value::Null), "");
    }
}
