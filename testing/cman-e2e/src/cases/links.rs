//! Breaks the redundant networks (*links*) of a cluster one after the other, while all nodes send
//! messages.
//!
//! At least one link always works between any two nodes. So the members and the quorum must not
//! change, and messages must keep flowing.

use super::{Scale, WatchedCluster};
use crate::{
    binaries,
    cluster::{Cluster, now_ns},
    conf::Conf,
    corosync::Corosync,
    figure::Figure,
    lab::{Lab, Network},
    ordered::{Load, Members, Session, check, session::Seen},
    timeout::TIMEOUT,
};
use anyhow::{Context, Result, ensure};
use std::{thread::sleep, time::Duration};

const NODES: usize = 5;
/// What each node sends.
const LOAD: Load = Load { rate: 50, size: None };
/// The pause between two faults.
const PAUSE: Duration = Duration::from_secs(2);
/// No member may wait longer for a message.
const GAP_MAX_MS: f64 = 500.0;

/// The name of a fault, the function that injects it, and the function that repairs it.
type Fault = (&'static str, fn(&mut Lab) -> Result<()>, fn(&mut Lab) -> Result<()>);

const FAULTS: [Fault; 7] = [
    (
        "link 0 cut",
        |lab| lab.change_on(Network::FIRST, |faults| faults.partition(&ALL_ISOLATED)),
        Lab::heal_all,
    ),
    (
        "link 1 cut",
        |lab| lab.change_on(Network::SECOND, |faults| faults.partition(&ALL_ISOLATED)),
        Lab::heal_all,
    ),
    (
        "link 0 carries nothing from one node",
        |lab| {
            lab.change_on(Network::FIRST, |faults| {
                for to in 2..=NODES {
                    faults.one_way(1, to);
                }
            })
        },
        Lab::heal_all,
    ),
    (
        "link 1 loses 20 %",
        |lab| lab.change_on(Network::SECOND, |faults| faults.loss_all(20.0)),
        Lab::heal_all,
    ),
    ("a path of link 0 has a smaller MTU", |lab| lab.limit_size(2, 3, 1000), Lab::heal_all),
    ("an address disappears", |lab| change_address(lab, "del"), |lab| change_address(lab, "add")),
    (
        "an interface goes down",
        |lab| lab.ip(4, &["link", "set", "eth1", "down"]),
        |lab| lab.ip(4, &["link", "set", "eth1", "up"]),
    ),
];

/// A partition in which no node reaches any other.
const ALL_ISOLATED: [&[usize]; NODES] = [&[1], &[2], &[3], &[4], &[5]];

/// Returns the XML of `conf`, with an `altname` added to each node for each link after the first.
#[must_use]
pub fn with_links(conf: &Conf, links: usize) -> String {
    (1..=conf.nodes).fold(conf.to_xml(), |text, node| {
        let id = format!("nodeid=\"{node}\" votes=\"1\"");
        let names = Network::all(links).skip(1).map(|network| network.address(node));
        let names: String = names.map(|name| format!("<altname name=\"{name}\"/>")).collect();
        text.replace(&format!("{id}/>"), &format!("{id}>{names}</clusternode>"))
    })
}

/// Adds or deletes (`add`, `del`) the second address of node 3.
fn change_address(lab: &Lab, action: &str) -> Result<()> {
    let address = format!("{}/24", Network::SECOND.address(3));
    lab.ip(3, &["address", action, &address, "dev", "eth1"])
}

/// Breaks the links one after the other, each time for `length`.
fn break_links(lab: &mut Lab, length: Duration) -> Result<()> {
    for (what, begin, end) in FAULTS {
        begin(lab).with_context(|| what.to_owned())?;
        sleep(length);
        end(lab).with_context(|| what.to_owned())?;
        sleep(PAUSE);
    }
    Ok(())
}

/// Runs the scenario with `links` links. If `passive` is set, messages use one link at a time, and
/// otherwise all of them.
pub fn links(scale: &Scale, links: usize, passive: bool) -> Result<Vec<Figure>> {
    let mode = if passive { "passive" } else { "active" };
    let conf = Conf { cman: format!("link_mode=\"{mode}\""), ..scale.conf(NODES) };
    let mut lab = Lab::new(NODES)?;
    lab.add_networks(links)?;
    let cluster = Cluster::in_lab(lab, &with_links(&conf, links), &binaries::programs()?)?;
    let all: Vec<_> = (1..=NODES).collect();
    let mut watched = WatchedCluster::started(cluster, &all)?;

    watched.cluster.wait_until("all paths", TIMEOUT, |cluster| {
        for &node in &all {
            if working_paths(cluster, node)? != links * (NODES - 1) {
                return Ok(false);
            }
        }
        Ok(true)
    })?;

    let seed = 1;
    let members = Members::start(&watched.cluster, LOAD, seed, TIMEOUT)?;
    let since = now_ns();
    break_links(watched.cluster.lab_mut(), scale.fault / 3)?;

    let changes = watched.watch.most_changes(&all, since)?;
    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    let checked = check(&sessions)?;
    ensure!(checked.pairs > 0, "no two members stayed together");

    let prefix = format!("{links} links, {mode}");
    let figures = [
        Figure::strict("views", changes.views as f64, "views", 0.0),
        Figure::strict("changes of quorum", changes.quorum as f64, "changes", 0.0),
        longest_gap(&sessions, since),
    ];
    Ok(figures.into_iter().map(|figure| figure.of(&prefix)).collect())
}

/// Counts the working paths that a node reports. It has one path to each other node on each link.
fn working_paths(cluster: &Cluster, node: usize) -> Result<usize> {
    let printed = cluster.node(node)?.tool_prints(&["links", "--json"])?;
    let links: serde_json::Value = serde_json::from_str(&printed)?;
    let links = links["links"].as_array().context("no links")?;
    let paths = links.iter().filter_map(|link| link["paths"].as_array()).flatten();
    Ok(paths.filter(|path| path["up"] == true).count())
}

/// Returns the longest time between two messages at any receiver, after `since`.
#[must_use]
pub fn longest_gap(sessions: &[Session], since: u64) -> Figure {
    let longest = sessions.iter().map(|session| {
        let messages = session.seen.iter().filter(|entry| matches!(entry.seen, Seen::Message(_)));
        let times = messages.map(|entry| entry.at).filter(|at| *at > since);
        let gaps = times.clone().zip(times.skip(1)).map(|(one, next)| next - one);
        gaps.max().unwrap_or(0)
    });
    let ms = longest.max().unwrap_or(0) as f64 / 1e6;
    Figure::amount("longest time without a message", ms, "ms", GAP_MAX_MS)
}

/// Injects the same faults into a corosync cluster with two links, for comparison. Its figures have
/// no limits.
pub fn with_corosync(scale: &Scale) -> Result<Vec<Figure>> {
    let all: Vec<_> = (1..=NODES).collect();
    let mut corosync = Corosync::with_links(NODES, 2)?;
    let start = now_ns();
    for &node in &all {
        corosync.start(node)?;
    }
    corosync.wait(&all, start)?;

    let mut tickers = corosync.start_tickers(&all)?;
    break_links(corosync.lab_mut(), scale.fault / 3)?;

    let mut most_views = 0.0_f64;
    let mut longest_gap_ms = 0.0_f64;
    for ticker in &mut tickers {
        let (views, gap_ms) = ticker.stop()?;
        most_views = most_views.max(views);
        longest_gap_ms = longest_gap_ms.max(gap_ms);
    }

    let prefix = "2 links, corosync with knet";
    let figures = [
        Figure::information("views", most_views, "views"),
        Figure::information("longest time without a message", longest_gap_ms, "ms"),
    ];
    Ok(figures.into_iter().map(|figure| figure.of(prefix)).collect())
}
