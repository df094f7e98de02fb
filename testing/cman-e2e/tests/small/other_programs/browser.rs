//! Loads the cluster's status page in Chromium, and checks the document that its scripts build.

use anyhow::Result;
use cman_client::{Groups, groups::GroupName};
use cman_e2e::{
    attempt::expect_words,
    cases::{Scale, WatchedCluster},
    web_page::WebPage,
};

#[test]
fn a_browser_draws_the_page_and_shows_names_as_text() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let observer = watched.coordinator()?;
    let victim = watched.lose_node()?.victim;
    let node = watched.cluster.node(observer)?;

    // Any client can choose the name of a group, so the page must escape it.
    let mut groups = Groups::open(&node.run_dir(), "test")?;
    groups.join(&GroupName::new(b"<b>bold</b>")?)?;

    let document = WebPage::open(node)?.in_chromium(tempfile::tempdir()?.path())?;
    let absent = format!("<title>n{victim}: absent</title>");
    let down = format!("n{victim} is down.");
    let viewer = format!("as n{observer} sees it");
    expect_words(&document, &[">DEGRADED<", &down, &viewer, &absent, "<rect", "&lt;b&gt;bold"])
}
