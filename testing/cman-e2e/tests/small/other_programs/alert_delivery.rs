//! Runs the example commands from the manual's page on alerts, exactly as they are printed there.
//!
//! Each example sets up an alert command with `mail` or `curl`, and sends a test message.
//! `receivers.py` plays the mail server and the web server, in the node's own network namespace,
//! and appends what it receives to the file `inbox`.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    conf::Conf,
};
use serde_json::Value;
use std::{fs, os::unix::fs::symlink, process::Child, time::Duration};

const MANUAL: &str = include_str!("../../../../../docs/manual/alerts.md");
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// Directs `mail` and `curl` to the local servers, whatever address they are given.
const SETUP: &str = r#"set -e
ln -s "$(command -v s-nail)" mail
echo 'set v15-compat mta=smtp://127.0.0.1 smtp-auth=none sendwait' >.mailrc
echo 'set from=root@example.org hostname=example.org' >>.mailrc
printf 'connect-to "::127.0.0.1:"\ncacert cert.pem\n' >.curlrc
openssl req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=test \
    -addext 'subjectAltName=DNS:*.example.org'"#;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _has_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn each_line_of_the_manual_delivers() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(1))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1], DELIVERY_TIMEOUT)?;

    let node = cluster.node(1)?;
    let directory = tempfile::tempdir()?;
    let home = directory.path();
    symlink(node.program("cman"), home.join("cman"))?;
    fs::write(home.join("receivers.py"), include_str!("receivers.py"))?;

    let shell = |script: &str| {
        let mut shell = cluster.lab().command(1, "sh");
        shell.args(["-c", script]).current_dir(home).env_clear().env("HOME", home);
        shell.env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", home.display()));
        shell.env("CMAN_RUN_DIR", node.run_dir()).env("MAILRC", home.join(".mailrc"));
        shell
    };
    let run = |script: &str| {
        let output = bounded(&mut shell(script), DELIVERY_TIMEOUT)?;
        ensure!(output.status.success(), "{script}: {}", printed(&output));
        Ok(())
    };

    run(SETUP)?;
    let _servers = KillOnDrop(shell("exec python3 receivers.py").spawn()?);
    // This process runs the alert command of the node.
    let _sender = KillOnDrop(shell("exec cman notify --alerts hooks").spawn()?);
    let inbox = home.join("inbox");
    cluster.wait_until("the servers listen", DELIVERY_TIMEOUT, |_| Ok(inbox.exists()))?;

    let lines: Vec<_> = MANUAL.lines().filter(|line| line.starts_with("cman alert set")).collect();
    // One recipient for each example, in the order of the manual.
    let recipients = ["ops@example.org", "ntfy.example.org/alpha", "hooks.example.org/TOKEN"];
    ensure!(lines.len() == recipients.len());
    for (line, recipient) in lines.into_iter().zip(recipients) {
        run(line)?;
        let delivery: Value = serde_json::from_str(&fs::read_to_string(&inbox)?)?;
        ensure!(delivery["to"] == recipient, "{delivery}");
        expect_words(&delivery["subject"].to_string(), &["TEST: n1 can send alerts."])?;
        expect_words(&delivery["text"].to_string(), &["Sent by n1"])?;
        fs::remove_file(&inbox)?;
    }

    // The manual also has a line for cron, which pings a monitoring service while the node is
    // healthy. Without the right to real-time priority, the node is not healthy, so this is
    // skipped.
    let heartbeat = MANUAL.lines().find_map(|line| line.strip_prefix("* * * * * /usr/sbin/"));
    if run("cman check").is_ok() {
        run(heartbeat.context("the manual has no line for cron")?)?;
        expect_words(&fs::read_to_string(&inbox)?, &["ping.example.org/alpha"])?;
    }
    Ok(())
}
