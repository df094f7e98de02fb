//! Drives a headless Chromium through its DevTools protocol.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, ChildStdout, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Chromium reads commands from descriptor 3, and answers on descriptor 4. These tests run as root,
/// which its sandbox does not support.
const COMMAND: &str = "exec chromium --headless --disable-gpu --disable-quic --no-first-run \
    --disable-background-networking --disable-component-update --disable-sync --no-sandbox \
    --remote-debugging-pipe --user-data-dir=\"$0\" 3<&0 4>&1 </dev/null >/dev/null 2>&1";

/// A browser with one tab. It ends when this is dropped.
pub(super) struct Chromium {
    program: Child,
    answers: BufReader<ChildStdout>,
    session: Option<String>,
    last_id: u64,
    _profile: TempDir,
}

impl Chromium {
    /// Opens `url` on a screen of this width. `setup` runs before the scripts of the page.
    pub(super) fn open(url: &str, width: u32, setup: &str) -> Result<Self> {
        let profile = tempfile::tempdir()?;
        let mut command = Command::new("sh");
        command.args(["-c", COMMAND]).arg(profile.path());
        let mut program = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = BufReader::new(program.stdout.take().context("no output")?);
        let mut browser = Self { program, answers, session: None, last_id: 0, _profile: profile };

        let tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }))?;
        let attach = json!({ "targetId": tab["targetId"], "flatten": true });
        let session = browser.call("Target.attachToTarget", attach)?;
        browser.session = session["sessionId"].as_str().map(str::to_owned);

        let screen =
            json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        browser.call("Emulation.setDeviceMetricsOverride", screen)?;
        browser.call("Page.enable", json!({}))?;
        browser.call("Page.addScriptToEvaluateOnNewDocument", json!({ "source": setup }))?;
        browser.call("Page.navigate", json!({ "url": url }))?;
        Ok(browser)
    }

    /// The value of a JavaScript expression, as text.
    pub(super) fn evaluate(&mut self, expression: &str) -> Result<String> {
        let request = json!({ "expression": format!("String({expression})") });
        let answer = self.call("Runtime.evaluate", request)?;
        Ok(answer["result"]["value"].as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the value of `expression` contains all these words, and returns it.
    pub(super) fn wait_for(&mut self, expression: &str, words: &[&str]) -> Result<String> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let value = self.evaluate(expression)?;
            if words.iter().all(|word| value.contains(word)) {
                return Ok(value);
            }
            ensure!(Instant::now() < end, "{expression} lacks one of {words:?}: {value}");
            sleep(POLL_INTERVAL);
        }
    }

    fn call(&mut self, method: &str, params: Value) -> Result<Value> {
        self.last_id += 1;
        let mut request = json!({ "id": self.last_id, "method": method, "params": params });
        if let Some(session) = &self.session {
            request["sessionId"] = json!(session);
        }
        write!(self.program.stdin.as_ref().context("no input")?, "{request}\0")?;

        // Events arrive between the answers.
        loop {
            let mut message = Vec::new();
            self.answers.read_until(0, &mut message)?;
            message.pop().context("Chromium has ended; is the package chromium installed?")?;
            let answer: Value = serde_json::from_slice(&message)?;
            if answer["id"] == self.last_id {
                ensure!(answer["error"].is_null(), "{method}: {}", answer["error"]);
                return Ok(answer["result"].clone());
            }
        }
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // Chromium ends with all its processes when its input is closed.
        drop(self.program.stdin.take());
        let _ended = self.program.wait();
    }
}
