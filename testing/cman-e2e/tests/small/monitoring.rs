//! Checks what operators learn about faults.
//!
//! A fault must show at once in three places: `cman_tool overview`, the web page and the metrics.
//! Afterwards, `cman_tool history` lists the events, and `cman_tool why NODE` explains them with
//! the records of all members.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    binaries,
    cases::{Loss, Scale, WatchedCluster},
    cluster::{Cluster, now_ns},
    timeout::TIMEOUT,
    web_page::{PASSWORD, WebPage},
};
use std::{fs::OpenOptions, io::Write, process::Command, time::Duration};

/// How long a fault that the daemon knows of may take to become visible.
const VISIBLE_MAX: Duration = Duration::from_secs(1);

#[test]
fn the_history_survives_a_restart_and_damage() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let Loss { victim, stayers, .. } = watched.lose_node()?;

    // A surviving node restarts, with garbage at the end of its history file.
    let observer = watched.cluster.node_mut(stayers[0])?;
    observer.stop(TIMEOUT)?;
    let history = observer.state_dir().join("history");
    OpenOptions::new().append(true).open(history)?.write_all(b"0000 damage\n\xff")?;
    observer.start()?;
    watched.cluster.wait_formed(&stayers, TIMEOUT)?;

    let observer = watched.cluster.node(stayers[0])?;
    let name = format!("n{victim}");
    let past = observer.tool_prints(&["history", "--since", "1h", "--node", &name])?;
    expect_words(&past, &[&format!("{name} joined"), &format!("{name} left")])?;
    let end = observer.tool_prints(&["history"])?;
    expect_words(&end, &["shutdown: this node has left the cluster"])?;

    let why = observer.tool_prints(&["why", &name])?;
    let missing = format!("records of {name} (no member) are missing");
    expect_words(&why, &["stopped responding", "has not returned", &missing])?;
    ensure!(!why.contains("quorum"), "the other two had quorum: {why}");
    Ok(())
}

/// Five nodes, each with a fence device that never works.
fn cluster_with_broken_fence_device() -> Result<Cluster> {
    let mut conf = Scale::short().conf(5);
    conf.more = "<fencedevices><fencedevice name=\"d\" agent=\"false\"/></fencedevices>".to_owned();
    let fence = "<fence><method><device name=\"d\"/></method></fence>";
    let text =
        conf.to_xml().replace(" votes=\"1\"/>", &format!(" votes=\"1\">{fence}</clusternode>"));
    let cluster = binaries::cluster(&conf)?;
    cluster.nodes().try_for_each(|node| node.configure_text(&text))?;
    Ok(cluster)
}

/// Waits until the overview and the web page of a node contain `text`, and its metrics `metric`.
fn wait_visible(
    watched: &WatchedCluster,
    number: usize,
    page: &WebPage,
    text: &str,
    metric: &str,
) -> Result<()> {
    let visible = watched.cluster.wait_until(&format!("{text} visible"), VISIBLE_MAX, |cluster| {
        let node = cluster.node(number)?;
        expect_words(&node.tool_prints(&["overview"])?, &[text])?;
        expect_words(&page.get("/now", PASSWORD)?, &[text])?;
        expect_words(&node.tool_prints(&["metrics"])?, &[metric])?;
        Ok(true)
    });
    visible.map(drop)
}

/// Checks `why` on the node `minority`, which is cut off, both before and after it has removed the
/// others from its membership. It must admit that it lacks the records of `observer`.
fn expect_isolated_node_explains_itself(
    watched: &WatchedCluster,
    minority: usize,
    observer: usize,
) -> Result<()> {
    let name = format!("n{minority}");
    let why = watched.cluster.node(minority)?.tool_prints(&["why", &name])?;
    expect_words(&why, &[&format!("{name} lost ")])?;

    watched.cluster.remove_silent(&[minority], TIMEOUT)?;
    let why = watched.cluster.node(minority)?.tool_prints(&["why", &name])?;
    let missing = format!("n{observer} (no member)");
    expect_words(&why, &[&format!("{name} lost "), "cannot tell", &missing])
}

#[test]
fn faults_have_the_same_words_everywhere_and_every_member_explains_them() -> Result<()> {
    let mut watched =
        WatchedCluster::started(cluster_with_broken_fence_device()?, &[1, 2, 3, 4, 5])?;
    let coordinator = watched.coordinator()?;
    let ordinary = watched.ordinary()?;
    // The test reads the displays of `observer`. `other` loses paths, and `minority` is later cut
    // off. None of them is the coordinator, the node that has proposed the membership, or the node
    // that dies.
    let observer = ordinary[0];
    let other = ordinary[1];
    let minority = ordinary[2];
    let page = WebPage::open(watched.cluster.node(observer)?)?;

    // Without root a daemon has alarms about its priority and its memory.
    let daemon = &watched.cluster.node(observer)?.status()?.raw["daemon"];
    let daemon_alarms =
        ["realtime", "memory_locked"].iter().filter(|feature| daemon[feature] == false).count();

    // Two nodes other than the observer lose their direct path, which is one more problem.
    let problems = daemon_alarms + 1;
    watched.cluster.lab_mut().cut(coordinator, other)?;
    let apart = "cannot reach each other; other members relay for them";
    watched.cluster.wait_until("the cut is known", TIMEOUT, |cluster| {
        Ok(cluster.node(observer)?.tool_prints(&["overview"])?.contains(apart))
    })?;
    wait_visible(&watched, observer, &page, apart, &format!("cman_problems {problems}.0\n"))?;
    watched.cluster.lab_mut().heal()?;

    // Both ends of a broken path report it too.
    watched.cluster.lab_mut().cut(observer, other)?;
    for (end, peer) in [(observer, other), (other, observer)] {
        watched.cluster.wait_until("the cut is known at its end", TIMEOUT, |cluster| {
            let node = cluster.node(end)?;
            expect_words(
                &node.tool_prints(&["overview"])?,
                &[&format!("n{}: it and n{} {apart}", observer.min(other), observer.max(other))],
            )?;
            let down = format!("path to n{peer} down");
            expect_words(&node.tool_prints(&["history"])?, &[&down]).map(|()| true)
        })?;
    }
    watched.cluster.lab_mut().heal()?;

    // The cluster's key is rotated.
    let node = watched.cluster.node(observer)?;
    let keyfile = node.keyfile().display().to_string();
    node.tool_prints(&["key", "rotate", "--keyfile", &keyfile])?;
    wait_visible(&watched, observer, &page, "with a new key", "cman_key_timestamp_seconds ")?;

    // A node dies.
    let Loss { victim, stayers, .. } = watched.lose_node()?;
    let absent = format!("cman_member{{node=\"n{victim}\"}} 0.0\n");
    wait_visible(&watched, observer, &page, "absent", &absent)?;

    // Fencing the dead node fails.
    let node = watched.cluster.node(observer)?;
    let mut fence = Command::new(node.program("fence_node"));
    fence.env("CMAN_RUN_DIR", node.run_dir()).env("CMAN_CONFIG", node.config());
    let output = fence.arg(format!("n{victim}")).output()?;
    ensure!(!output.status.success(), "the switch is broken");
    let unfenced = format!("n{observer} could not fence n{victim}");
    let failed = format!("cman_fencing_failed{{node=\"n{victim}\"}} 1.0\n");
    wait_visible(&watched, observer, &page, &unfenced, &failed)?;

    // Another node is cut off, and loses quorum.
    let majority: Vec<usize> =
        stayers.iter().copied().filter(|number| *number != minority).collect();
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&majority, &[minority]])?;
    watched.watch.wait_formed(&majority, &majority, since, TIMEOUT)?;
    let alone = WebPage::open(watched.cluster.node(minority)?)?;
    wait_visible(&watched, minority, &alone, "NO QUORUM", "cman_quorate 0.0\n")?;
    expect_isolated_node_explains_itself(&watched, minority, observer)?;

    // After the repair, every member can explain all of this.
    let name = format!("n{minority}");
    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&stayers, TIMEOUT)?;
    for number in stayers {
        let node = watched.cluster.node(number)?;
        let lost = node.tool_prints(&["why", &format!("n{victim}")])?;
        expect_words(&lost, &["stopped responding", &unfenced, "has not returned"])?;
        let parted = node.tool_prints(&["why", &name])?;
        let quorum = format!("{name} lost its quorum");
        expect_words(&parted, &[&quorum, "rejoined at", "second link"])?;
        let past = node.tool_prints(&["history"])?;
        let inquorate = format!("{name}: inquorate");
        expect_words(&past, &["with a new key", &unfenced, &inquorate])?;
        ensure!(!lost.contains("lost its quorum"), "four nodes had quorum: {lost}");
    }
    Ok(())
}

#[test]
fn a_key_file_that_another_program_has_changed_is_a_problem_until_it_is_repaired() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 1)?;
    let node = watched.cluster.node(1)?;
    let path = node.keyfile();
    let earlier = std::fs::read(&path)?;
    node.tool_prints(&["key", "rotate", "--keyfile", &path.display().to_string()])?;
    // The file has one key per line.
    watched.cluster.wait_until("the earlier key is retired", TIMEOUT, |_| {
        Ok(std::fs::read_to_string(&path)?.lines().count() == 1)
    })?;
    let present = std::fs::read(&path)?;

    // Another program puts the retired key into the file, and later the right one.
    for (key, is_problem) in [(earlier, true), (present, false)] {
        std::fs::write(&path, key)?;
        watched.cluster.wait_until("the file is checked", TIMEOUT, |_| {
            Ok(node.tool_prints(&["overview"])?.contains("has another key") == is_problem)
        })?;
    }
    Ok(())
}
