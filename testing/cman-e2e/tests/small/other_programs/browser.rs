//! Loads the cluster's status page in Chromium, and checks what a visitor sees.

use super::chromium::Chromium;
use anyhow::{Result, ensure};
use cman_client::{Groups, groups::GroupName};
use cman_e2e::{
    attempt::{bounded, printed},
    binaries,
    cluster::Cluster,
    conf::Conf,
    timeout::TIMEOUT,
    web_page::WebPage,
};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::{Child, Stdio},
    thread::sleep,
    time::Duration,
};

const PHONE_WIDTH: u32 = 360;
const DESKTOP_WIDTH: u32 = 1200;
/// A fence agent that finds every node running.
const AGENT: &str = r#"#!/bin/sh
test "$2" = metadata || exec cat >/dev/null
echo '<resource-agent name="fence_test"><actions><action name="status"/></actions></resource-agent>'
"#;
const TEXT: &str = "document.body.innerText";
/// The page asks for new data several times in this time.
const SEVERAL_UPDATES: Duration = Duration::from_secs(3);

/// A cluster, and the page of n1. The keepers, which run the services, end with it.
struct Visited {
    keepers: Vec<Child>,
    page: WebPage,
    cluster: Cluster,
}

impl Visited {
    /// The service `web` runs on n2.
    fn new() -> Result<Self> {
        let mut cluster = binaries::cluster(&Conf::new(3))?;
        cluster.start_all()?;
        cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
        let mut visited =
            Self { keepers: Vec::new(), page: WebPage::open(cluster.node(1)?)?, cluster };
        for number in 1..=3 {
            let node = visited.cluster.node(number)?;
            let mut keeper = visited.cluster.lab().command(number, node.program("cman-services"));
            keeper.env("CMAN_STATE_DIR", node.state_dir()).arg("--run-dir").arg(node.run_dir());
            keeper.arg("--guard-dir").arg(node.run_dir().join("guard"));
            visited.keepers.push(keeper.stderr(Stdio::null()).spawn()?);
        }
        visited.cman(&["service", "add", "web", "--address", "10.77.0.200", "--nodes", "n2,n3"])?;
        Ok(visited)
    }

    fn cman(&self, arguments: &[&str]) -> Result<()> {
        let output = bounded(self.cluster.node(1)?.cman_command().args(arguments), TIMEOUT)?;
        ensure!(output.status.success(), "{}", printed(&output));
        Ok(())
    }
}

impl Drop for Visited {
    fn drop(&mut self) {
        for keeper in &mut self.keepers {
            let _ended = keeper.kill().and_then(|()| keeper.wait());
        }
    }
}

#[test]
fn the_page_follows_a_failover_a_loss_of_quorum_and_the_end_of_the_daemon() -> Result<()> {
    let mut visited = Visited::new()?;
    visited.cman(&["config", "tolerate", "5s"])?;
    // No program fences in this cluster, so the fencing of n2 stays open.
    let agent = visited.cluster.lab().directory().join("fence_test");
    fs::write(&agent, AGENT)?;
    fs::set_permissions(&agent, fs::Permissions::from_mode(0o755))?;
    for node in ["n2", "n3"] {
        visited.cman(&["--yes", "fence", "add", node, &agent.to_string_lossy()])?;
    }
    let mut browser = Chromium::open(&visited.page.url(), DESKTOP_WIDTH, "")?;
    browser.wait_for(TEXT, &["running", "as n1 sees it"])?;

    visited.cluster.lab_mut().partition(&[&[2], &[1, 3]])?;
    browser.wait_for(TEXT, &["SERVICE DOWN", "interrupted", "left"])?;
    browser.wait_for(TEXT, &["n2 is down", "n2 stopped responding", "not fenced"])?;

    visited.cluster.lab_mut().partition(&[&[1], &[2], &[3]])?;
    browser.wait_for(TEXT, &["NO QUORUM", "unreachable"])?;

    // The tab goes to the background, and the daemon dies.
    browser.evaluate("Object.defineProperty(document, 'hidden', { value: true })")?;
    visited.cluster.node_mut(1)?.kill_daemon()?;
    browser.wait_for("document.title", &["NO DAEMON"])?;
    let kept =
        ["The data below is from", "s ago", "systemctl status cman", "n2 stopped responding"];
    browser.wait_for(TEXT, &kept)?;
    ensure!(visited.page.get("/past", cman_e2e::web_page::PASSWORD)?.starts_with("HTTP/1.1 503"));
    Ok(())
}

#[test]
fn the_page_is_usable_on_a_phone_with_a_slow_clock() -> Result<()> {
    let visited = Visited::new()?;
    for node in ["n3", "n2"].into_iter().cycle().take(7) {
        visited.cman(&["service", "move", "web", node])?;
    }
    // Any client can choose the name of a group, so the page must show it as text.
    let mut groups = Groups::open(&visited.cluster.node(1)?.run_dir(), "test")?;
    groups.join(&GroupName::new(b"<b>bold</b>")?)?;
    let slow_clock = "{ const now = Date.now; Date.now = () => now() - 300000; }";
    let mut browser = Chromium::open(&visited.page.url(), PHONE_WIDTH, slow_clock)?;
    browser.wait_for(TEXT, &["HEALTHY", "<b>bold</b>"])?;

    let hidden_rows = "[get('outage-rows').rows.length,
        get('outages').scrollHeight - get('outages').clientHeight]";
    browser.wait_for(hidden_rows, &["7,0"])?;
    let is_mostly_up = "Math.max(...[...document.querySelectorAll('rect.yes')]
        .map((bar) => bar.width.baseVal.valueInSpecifiedUnits)) > 1";
    browser.wait_for(is_mostly_up, &["true"])?;

    browser.evaluate(
        "getSelection().selectAllChildren(document.querySelector('[data-label=resources]'))",
    )?;
    sleep(SEVERAL_UPDATES);
    ensure!(browser.evaluate("getSelection()")?.contains("10.77.0.200"));

    // A failure is explained with one very long word.
    let failing = visited.cluster.lab().directory().join("failing");
    let check = format!("! test -e {} || ! echo {} >&2", failing.display(), "x".repeat(150));
    visited.cman(&["service", "set", "web", "--check", &check])?;
    fs::write(failing, "")?;
    browser.wait_for(TEXT, &["xxxxxxxx"])?;
    let overflow = browser.evaluate("document.documentElement.scrollWidth - innerWidth <= 0")?;
    ensure!(overflow == "true", "the page is wider than the screen");
    Ok(())
}
