//! What operators learn about faults: at once from the overview, the page and the metrics, and
//! later from the history.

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

/// How long something that the daemon knows may take to the eyes of an operator.
const VISIBLE_MAX: Duration = Duration::from_secs(1);

#[test]
fn the_history_survives_a_restart_and_damage() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let Loss { victim, stayers, .. } = watched.lose_node()?;
    let witness = watched.cluster.node_mut(stayers[0])?;
    witness.stop(TIMEOUT)?;
    let history = witness.state_dir().join("history");
    OpenOptions::new().append(true).open(history)?.write_all(b"0000 damage\n\xff")?;
    witness.start()?;
    watched.cluster.wait_formed(&stayers, TIMEOUT)?;
    let witness = watched.cluster.node(stayers[0])?;
    let name = format!("n{victim}");
    let past = witness.tool_prints(&["history", "--since", "1h", "--node", &name])?;
    expect_words(&past, &[&format!("{name} joined"), &format!("{name} left")])?;
    let end = witness.tool_prints(&["history"])?;
    expect_words(&end, &["shutdown: this node has left the cluster"])?;
    let why = witness.tool_prints(&["why", &name])?;
    let missing = format!("records of {name} (no member) are missing");
    expect_words(&why, &["stopped responding", "has not returned", &missing])?;
    ensure!(!why.contains("quorum"), "the other two had quorum: {why}");
    Ok(())
}

/// Five nodes, each with a fence device that never works.
fn cluster_with_broken_switch() -> Result<Cluster> {
    let mut conf = Scale::short().conf(5);
    conf.more = "<fencedevices><fencedevice name=\"d\" agent=\"false\"/></fencedevices>".to_owned();
    let fence = "<fence><method><device name=\"d\"/></method></fence>";
    let text =
        conf.to_xml().replace(" votes=\"1\"/>", &format!(" votes=\"1\">{fence}</clusternode>"));
    let cluster = binaries::cluster(&conf)?;
    cluster.nodes().try_for_each(|node| node.configure_text(&text))?;
    Ok(cluster)
}

/// Waits until the overview and the page of a node have this text, and its metrics this line.
fn wait_visible(
    watched: &WatchedCluster,
    on: usize,
    page: &WebPage,
    text: &str,
    metric: &str,
) -> Result<()> {
    let visible = watched.cluster.wait_until(&format!("{text} visible"), VISIBLE_MAX, |cluster| {
        let node = cluster.node(on)?;
        expect_words(&node.tool_prints(&["overview"])?, &[text])?;
        expect_words(&page.get("/now", PASSWORD)?, &[text])?;
        expect_words(&node.tool_prints(&["metrics"])?, &[metric])?;
        Ok(true)
    });
    visible.map(drop)
}

/// A node that is cut off explains that, while it waits for the others and afterwards.
fn expect_own_story(watched: &WatchedCluster, minority: usize, witness: usize) -> Result<()> {
    let name = format!("n{minority}");
    let why = watched.cluster.node(minority)?.tool_prints(&["why", &name])?;
    expect_words(&why, &[&format!("{name} lost ")])?;
    watched.cluster.remove_silent(&[minority], TIMEOUT)?;
    let why = watched.cluster.node(minority)?.tool_prints(&["why", &name])?;
    let missing = format!("n{witness} (no member)");
    expect_words(&why, &[&format!("{name} lost "), "cannot tell", &missing])
}

#[test]
fn faults_have_the_same_words_everywhere_and_every_member_explains_them() -> Result<()> {
    let mut watched = WatchedCluster::started(cluster_with_broken_switch()?, &[1, 2, 3, 4, 5])?;
    let (coordinator, ordinary) = (watched.coordinator()?, watched.ordinary()?);
    let (witness, other, minority) = (ordinary[0], ordinary[1], ordinary[2]);
    let page = WebPage::open(watched.cluster.node(witness)?)?;

    // Without root a daemon has alarms about its priority and its memory.
    let daemon = &watched.cluster.node(witness)?.status()?.raw["daemon"];
    let problems =
        1 + ["realtime", "memory_locked"].iter().filter(|it| daemon[it] == false).count();
    watched.cluster.lab_mut().cut(coordinator, other)?;
    let apart = "cannot reach each other; other members relay for them";
    watched.cluster.wait_until("the cut is known", TIMEOUT, |cluster| {
        Ok(cluster.node(witness)?.tool_prints(&["overview"])?.contains(apart))
    })?;
    wait_visible(&watched, witness, &page, apart, &format!("cman_problems {problems}.0\n"))?;
    watched.cluster.lab_mut().heal()?;

    watched.cluster.lab_mut().cut(witness, other)?;
    for end in [witness, other] {
        watched.cluster.wait_until("the cut is known at its end", TIMEOUT, |cluster| {
            let node = cluster.node(end)?;
            expect_words(
                &node.tool_prints(&["overview"])?,
                &[&format!("n{}: it and n{} {apart}", witness.min(other), witness.max(other))],
            )?;
            let down = format!("path to n{} down", witness + other - end);
            expect_words(&node.tool_prints(&["history"])?, &[&down]).map(|()| true)
        })?;
    }
    watched.cluster.lab_mut().heal()?;

    let node = watched.cluster.node(witness)?;
    let keyfile = node.keyfile().display().to_string();
    node.tool_prints(&["key", "rotate", "--keyfile", &keyfile])?;
    wait_visible(&watched, witness, &page, "with a new key", "cman_key_timestamp_seconds ")?;

    let Loss { victim, stayers, .. } = watched.lose_node()?;
    let absent = format!("cman_member{{node=\"n{victim}\"}} 0.0\n");
    wait_visible(&watched, witness, &page, "absent", &absent)?;

    let node = watched.cluster.node(witness)?;
    let mut fence = Command::new(node.program("fence_node"));
    fence.env("CMAN_RUN_DIR", node.run_dir()).env("CMAN_CONFIG", node.config());
    let output = fence.arg(format!("n{victim}")).output()?;
    ensure!(!output.status.success(), "the switch is broken");
    let unfenced = format!("n{witness} could not fence n{victim}");
    let failed = format!("cman_fencing_failed{{node=\"n{victim}\"}} 1.0\n");
    wait_visible(&watched, witness, &page, &unfenced, &failed)?;

    let majority: Vec<usize> =
        stayers.iter().copied().filter(|number| *number != minority).collect();
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&majority, &[minority]])?;
    watched.watch.wait_formed(&majority, &majority, since, TIMEOUT)?;
    let alone = WebPage::open(watched.cluster.node(minority)?)?;
    wait_visible(&watched, minority, &alone, "NO QUORUM", "cman_quorate 0.0\n")?;
    expect_own_story(&watched, minority, witness)?;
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
    let (path, earlier) = (node.keyfile(), std::fs::read(node.keyfile())?);
    node.tool_prints(&["key", "rotate", "--keyfile", &path.display().to_string()])?;
    watched.cluster.wait_until("the earlier key is retired", TIMEOUT, |_| {
        Ok(std::fs::read_to_string(&path)?.lines().count() == 1)
    })?;
    let present = std::fs::read(&path)?;
    for (key, is_problem) in [(earlier, true), (present, false)] {
        std::fs::write(&path, key)?;
        watched.cluster.wait_until("the file is checked", TIMEOUT, |_| {
            Ok(node.tool_prints(&["overview"])?.contains("has another key") == is_problem)
        })?;
    }
    Ok(())
}
