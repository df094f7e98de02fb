//! Scenarios in which the nodes are connected by several redundant links.
//!
//! In active mode, messages travel on all links. In passive mode, they use one good link, and move
//! to another one when it fails. Either way, a faulty link must not change the view, cost quorum,
//! or hold up messages for long.

use core::time::Duration;
use std::collections::BTreeMap;

use super::{
    Scenario,
    helpers::{PERCENT_LOST, expect, nothing_changed, settle},
};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    network::LinkFault,
    violation::Check,
    world::{World, message_load::MessageLoad},
};

const NODES: usize = 5;
/// How many different sets of faults [`random_faults`] draws.
const ROUNDS: u32 = 30;
/// How long each set of faults lasts.
const ROUND: Duration = Duration::from_secs(3);
/// No node may wait longer for the next message, although all paths change at the same time.
const GAP_MAX: Duration = Duration::from_millis(700);
/// The messages that each node sends: the average time between bursts, and the size limits of the
/// usual and the rare large messages.
const LOAD: MessageLoad =
    MessageLoad { gap: Duration::from_millis(60), small: 400, large: 8000, safe: false };

const LOSSY: LinkFault = LinkFault::Loss(20 * PERCENT_LOST);
/// The link drops datagrams above this size, which include the full datagrams of messages.
const NARROW: LinkFault = LinkFault::Size(1250);

pub(super) fn all() -> Vec<Scenario> {
    // The last two values are the number of links, and whether the mode is passive.
    let modes: [(&str, &'static str, u8, bool); 4] = [
        ("links-2-active", "two links with random faults, all used: no change", 2, false),
        ("links-2-passive", "two links with random faults, one used: no change", 2, true),
        ("links-3-active", "three links with random faults, all used: no change", 3, false),
        ("links-3-passive", "three links with random faults, one used: no change", 3, true),
    ];
    let mut all: Vec<Scenario> = modes
        .into_iter()
        .map(|(name, text, links, passive)| {
            let cluster = Cluster { links, passive, ..Cluster::plain(NODES) };
            Scenario::new(name, text, cluster, |world, _| random_faults(world))
        })
        .collect();

    all.push(Scenario::new(
        "links-passive-uses-one",
        "two good links: the messages travel on one of them",
        Cluster { links: 2, passive: true, ..Cluster::plain(NODES) },
        |world, _| one_is_used(world),
    ));

    // Each of these faults hits link 0 of two.
    let faults: [(&str, &'static str, LinkFault); 3] = [
        ("links-lossy", "the first link is lossy: the messages leave it", LOSSY),
        (
            "links-narrow",
            "the first link carries small datagrams only: the messages leave it",
            NARROW,
        ),
        ("links-flapping", "the first link comes and goes: the messages leave it", LinkFault::Cut),
    ];

    all.push(Scenario::new(
        "links-lossy-and-narrow",
        "one link is lossy, and the other one carries small datagrams only: no change",
        Cluster { links: 2, passive: true, ..Cluster::plain(NODES) },
        |world, _| all_are_bad(world),
    ));
    all.push(Scenario::new(
        "links-without-multicast",
        "one link carries no multicasts, and the other one fails: messages arrive at once",
        Cluster { links: 2, passive: true, ..Cluster::plain(NODES) },
        |world, _| (0..2).try_for_each(|link| no_multicast(world, link)),
    ));
    all.extend(faults.map(|(name, text, fault)| {
        let cluster = Cluster { links: 2, passive: true, ..Cluster::plain(NODES) };
        Scenario::new(name, text, cluster, move |world, _| bad_one_is_left(world, fault))
    }));
    all
}

/// Changes the faults of all links at once, again and again. Each pair of hosts always keeps one
/// good link.
fn random_faults(world: &mut World) -> Check {
    settle(world)?;
    world.start_delivery_log();
    world.set_load(Some(LOAD));

    for _ in 0..ROUNDS {
        for host in 0..NODES {
            for peer in host + 1..NODES {
                draw_faults_between(world, host, peer);
            }
        }
        world.run_for(ROUND)?;
        nothing_changed(world)?;
    }
    no_long_gap(world)?;

    world.set_load(None);
    world.run_for(Duration::from_secs(2))?;
    world.check_idle(0)
}

/// Gives random faults to all links between two hosts but one. That link works in both directions,
/// because nodes test a link with probes, which need an answer.
fn draw_faults_between(world: &mut World, host: usize, peer: usize) {
    let links = world.cluster().links;
    let good = world.prng.below(u64::from(links));
    for link in 0..links {
        for path in [(host, peer), (peer, host)] {
            let fault = match world.prng.below(6) {
                _ if u64::from(link) == good => LinkFault::None,
                0 | 1 => LinkFault::Cut,
                2 => LOSSY,
                3 => LinkFault::Size(1000),
                _ => LinkFault::None,
            };
            world.network.set_link(link, path, fault);
        }
    }
}

/// Fails if more than [`GAP_MAX`] has passed between two deliveries at any host.
fn no_long_gap(world: &mut World) -> Check {
    let mut last_delivery_at: BTreeMap<usize, Real> = BTreeMap::new();
    // The longest gap so far, the host that had it, and when it ended.
    let mut longest = (0, 0, 0);
    for delivery in world.logged_deliveries() {
        let before = last_delivery_at.insert(delivery.host, delivery.at).unwrap_or(delivery.at);
        longest = longest.max((delivery.at - before, delivery.host, delivery.at));
    }

    let (gap, host, at) = longest;
    let text = format!("host {host} waited {} ms for a message until {at}", gap / 1_000_000);
    expect(world, gap <= nanos(GAP_MAX), text)
}

/// Messages must leave a faulty link soon, must not keep trying it, and must return to it when it
/// has recovered.
fn bad_one_is_left(world: &mut World, fault: LinkFault) -> Check {
    const STEP: Duration = Duration::from_millis(500);
    /// The nodes have so many steps to notice the fault.
    const DETECTION_STEPS: u32 = 10;

    settle(world)?;
    world.set_load(Some(LOAD));
    world.run_for(Duration::from_secs(10))?;
    expect_link(world, 0, "before the fault")?;

    for step in 0..80 {
        // `LinkFault::Cut` stands for a flapping link here: down for four steps, and up for four.
        let is_good = fault == LinkFault::Cut && step % 8 >= 4;
        set_link(world, 0, if is_good { LinkFault::None } else { fault });
        world.run_for(STEP)?;
        if step >= DETECTION_STEPS {
            expect_link(world, 1, "during the fault")?;
        }
    }

    set_link(world, 0, LinkFault::None);
    // Nodes measure the largest datagram that a path carries only every 16 s.
    world.run_for(Duration::from_secs(25))?;
    expect_link(world, 0, "after the fault")?;
    nothing_changed(world)
}

/// If no link is good, messages have to use both.
fn all_are_bad(world: &mut World) -> Check {
    settle(world)?;
    world.start_delivery_log();
    world.set_load(Some(LOAD));
    world.run_for(Duration::from_secs(5))?;

    set_link(world, 0, LOSSY);
    set_link(world, 1, NARROW);
    world.run_for(Duration::from_secs(60))?;

    no_long_gap(world)?;
    nothing_changed(world)
}

/// Only `link` remains, and it drops multicasts. The senders must switch to unicast, so that the
/// receivers need not request the messages one by one.
fn no_multicast(world: &mut World, link: u8) -> Check {
    let other = 1 - link;
    set_link(world, other, LinkFault::None);
    settle(world)?;
    set_link(world, link, LinkFault::Multicast);
    world.set_load(Some(LOAD));
    world.run_for(Duration::from_secs(5))?;

    set_link(world, other, LinkFault::Cut);
    world.run_for(Duration::from_secs(2))?;

    let count_requests =
        |world: &World| -> u64 { world.hosts.iter().map(|host| host.sent.repair_requests).sum() };
    let before = count_requests(world);
    world.run_for(Duration::from_secs(10))?;
    let requests = count_requests(world) - before;
    let text = format!("{requests} requests for messages that were sent without multicast");
    // Without the switch to unicast, each of hundreds of messages would have to be requested.
    expect(world, requests < 20, text)?;
    nothing_changed(world)
}

/// Gives a link this fault between all hosts.
fn set_link(world: &mut World, link: u8, fault: LinkFault) {
    for from in 0..NODES {
        for to in (0..NODES).filter(|to| *to != from) {
            world.network.set_link(link, (from, to), fault);
        }
    }
}

/// Fails unless all nodes report that their messages travel on this link only.
fn expect_link(world: &mut World, link: u8, when: &str) -> Check {
    let mut wrong = Vec::new();
    for host in &world.hosts {
        let Some(running) = &host.running else { continue };
        let status = running.node.status(host.clock.local(world.now));
        for node in status.nodes.iter().filter(|node| !node.paths.is_empty()) {
            let used = node.paths.iter().filter(|path| path.carries_messages);
            let used: Vec<u8> = used.map(|path| path.link).collect();
            if used != [link] {
                wrong.push(format!("from {} to {}: {used:?}", host.node, node.id));
            }
        }
    }

    let text = format!("{when} messages travel on link {link} only: {}", wrong.join(", "));
    expect(world, wrong.is_empty(), text)
}

/// In passive mode, the same messages must need clearly fewer datagrams than in active mode
///
fn one_is_used(world: &mut World) -> Check {
    settle(world)?;
    let count_datagrams = |world: &mut World| -> Result<u64, crate::violation::Violation> {
        let before: u64 = world.hosts.iter().map(|host| host.sent.datagrams).sum();
        world.run_for(Duration::from_secs(10))?;
        Ok(world.hosts.iter().map(|host| host.sent.datagrams).sum::<u64>() - before)
    };

    let idle = count_datagrams(world)?;
    world.set_load(Some(LOAD));
    let passive = count_datagrams(world)? - idle;

    for host in 0..NODES {
        let links = cman_node::Links { numbers: vec![0, 1], passive: false };
        let set = world.command(host, cman_node::Command::SetLinks(links));
        expect(world, set.is_ok(), "the mode can change")?;
    }
    let active = count_datagrams(world)? - idle;

    let text = format!("{passive} datagrams with one path, {active} with all");
    // Passive mode must save more than a third.
    expect(world, passive * 3 < active * 2, text)?;
    nothing_changed(world)
}
