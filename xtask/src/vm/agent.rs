//! Runs commands in a virtual machine, the *guest*, through QEMU's guest agent.
//!
//! The agent is reached over a virtual serial port, so it works while a test has cut the guest's
//! network. Each request and each answer is one line of JSON.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, ErrorKind, Write},
    os::unix::net::UnixStream,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

/// The time between two attempts to connect to a socket.
const CONNECT_RETRY: Duration = Duration::from_millis(100);

/// How long the agent may take for one answer. The guests share few processors.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The connection with the agent of one guest.
#[derive(Debug)]
pub(super) struct Agent {
    stream: BufReader<UnixStream>,
    /// The beginning of an answer whose read has timed out.
    line: Vec<u8>,
    /// How many requests have been sent. It is also the id of the last one.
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

    /// Returns the result of a command if it has ended. The agent then forgets the command.
    pub(super) fn result(&mut self, running: Running) -> Result<Option<Finished>> {
        let status = self.call("guest-exec-status", &json!({ "pid": running.0 }), ANSWER_MAX)?;
        if status["exited"] != true {
            return Ok(None);
        }
        let output = decode_base64(&status["out-data"]) + &decode_base64(&status["err-data"]);
        Ok(Some(Finished { status: status["exitcode"].as_i64().unwrap_or(-1), output }))
    }

    fn call(&mut self, command: &str, arguments: &Value, limit: Duration) -> Result<Value> {
        self.requests += 1;
        let id = self.requests;
        let request = json!({ "execute": command, "arguments": arguments, "id": id });
        let deadline = Instant::now() + limit;
        self.stream.get_ref().set_write_timeout(Some(limit))?;
        self.stream.get_mut().write_all(format!("{request}\n").as_bytes())?;

        loop {
            let mut answer =
                self.read(deadline).with_context(|| format!("no answer to {command}"))?;
            // Skip late answers to earlier requests that have timed out.
            if answer["id"] != id {
                continue;
            }
            if let Some(error) = answer.get("error") {
                bail!("{command} failed: {error}");
            }
            return Ok(answer["return"].take());
        }
    }

    fn read(&mut self, deadline: Instant) -> Result<Value> {
        let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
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

/// Connects to a socket of QEMU, and retries while QEMU has not yet created it.
pub(super) fn connect(socket: &Path) -> Result<UnixStream> {
    let deadline = Instant::now() + ANSWER_MAX;
    loop {
        match UnixStream::connect(socket) {
            Ok(stream) => return Ok(stream),
            Err(why) if Instant::now() > deadline => {
                return Err(why).with_context(|| format!("no {}", socket.display()));
            }
            Err(_) => sleep(CONNECT_RETRY),
        }
    }
}

/// Decodes the output of a command. An absent value gives an empty string.
fn decode_base64(encoded: &Value) -> String {
    let mut bytes = Vec::new();
    let mut bits = 0_u32;
    let mut bit_count = 0;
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
        bit_count += 6;
        if bit_count >= 8 {
            bit_count -= 8;
            let [byte, ..] = (bits >> bit_count).to_le_bytes();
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
        assert_eq!(decode_base64(&json!("eQo=")), "y\n");
        assert_eq!(decode_base64(&json!("w6TDtj8/Pg==")), "\u{e4}\u{f6}??>");
        assert_eq!(decode_base64(&Value::Null), "");
    }
}
