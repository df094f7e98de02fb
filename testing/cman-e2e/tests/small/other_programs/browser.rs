//! The web page in Chromium.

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
    let witness = watched.coordinator()?;
    let victim = watched.lose_node()?.victim;
    let node = watched.cluster.node(witness)?;
    let mut groups = Groups::open(&node.run_dir(), "test")?;
    groups.join(&GroupName::new(b"<b>bold</b>")?)?;
    let document = WebPage::open(node)?.in_chromium(tempfile::tempdir()?.path())?;
    let absent = format!("<title>n{victim}: absent</title>");
    let (down, viewer) = (format!("n{victim} is down."), format!("as n{witness} sees it"));
    expect_words(&document, &[">DEGRADED<", &down, &viewer, &absent, "<rect", "&lt;b&gt;bold"])
}
