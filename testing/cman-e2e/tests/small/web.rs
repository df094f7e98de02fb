//! Tests `cman-web`, which serves the cluster's status page, with a real daemon.
//!
//! `/` is the page itself. Its script fetches the current state from `/now`, and the events from
//! `/past`.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    cases::{Scale, WatchedCluster},
    timeout::TIMEOUT,
    web_page::{self, PASSWORD, WebPage},
};

#[test]
fn the_page_shows_what_the_overview_shows() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let observer = watched.coordinator()?;
    let node = watched.cluster.node(observer)?;

    // Listening on all addresses needs a password.
    refused(
        &mut web_page::command(node, "0.0.0.0:0"),
        EXIT_ERROR,
        &["needs a password", "--password-file"],
    )?;

    let page = WebPage::open(node)?;
    expect_words(&page.get("/", PASSWORD)?, &["HTTP/1.1 200 ", "default-src 'none'", "<!doctype"])?;
    let refusal = page.get("/now", "wrong")?;
    expect_words(&refusal, &["HTTP/1.1 401 "])?;
    ensure!(!refusal.contains("n1"), "{refusal}");

    // A node dies.
    let victim = watched.lose_node()?.victim;
    watched.cluster.wait_until("the page shows the loss", TIMEOUT, |_| {
        Ok(page.get("/now", PASSWORD)?.contains("\"state_text\":\"absent\""))
    })?;
    // Some texts count seconds, and the page is up to half a second old.
    watched.cluster.wait_until("the page has the same words", TIMEOUT, |cluster| {
        let overview = cluster.node(observer)?.tool_prints(&["overview", "--json"])?;
        expect_words(&page.get("/now", PASSWORD)?, &[overview.trim_end()]).map(|()| true)
    })?;
    let lost = format!("\"left\":[{victim}]");
    watched.cluster.wait_until("the page has the event", TIMEOUT, |_| {
        expect_words(&page.get("/past", PASSWORD)?, &[&lost]).map(|()| true)
    })?;

    watched.cluster.node_mut(observer)?.stop(TIMEOUT)?;
    watched.cluster.wait_until("the page shows that the daemon ended", TIMEOUT, |_| {
        Ok(page.get("/now", PASSWORD)?.contains("{\"error\":"))
    })?;
    Ok(())
}
