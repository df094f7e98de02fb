//! Scenarios with one faulty member, one faulty path, or nodes that are added, removed or
//! restarted. The healthy members must keep quorum, and two sides must never have it at the same
//! time.
//!
//! Quorum rests on leases, which a majority renews by grants: promises not to support another side
//! for a while. A node that has just started gives no grants for a while, because it may have
//! forgotten earlier ones. So new nodes raise the number of votes that are needed before
//! they can contribute their own.
//!
//! A "token" is the token timeout, after which a silent member counts as dead. A node "acts" when
//! it has quorum.

use cman_node::Command;
use cman_types::{Instant, NodeId};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainSteps, Scenario,
    helpers::{
        PERCENT_LOST, all_have_quorum, allow_different_configurations, coordinator, deputy, expect,
        heal, kept_quorum, member, others, paths_to_and_from, propose, settle, start_hosts,
        together, token_timeout, until, wait_together,
    },
};
use crate::{
    cluster::Cluster,
    violation::Check,
    world::{World, message_load::MessageLoad},
};

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests.
const CASES: [(&str, &str, usize, PlainSteps); 14] = [
    //
    (
        "small-mtu",
        "large datagrams do not reach a member: it is evicted, and stays out until they do",
        3,
        small_mtu,
    ),
    //
    (
        "lossy-member",
        "a member loses 60 % of all datagrams: the others keep quorum",
        5,
        lossy_member,
    ),
    //
    (
        "deaf-for-a-moment",
        "the coordinator receives nothing for most of a token: it takes no other node for dead",
        5,
        deaf_for_a_moment,
    ),
    //
    (
        "rolling-restart",
        "each node restarts as soon as the one before has quorum: the others never lose it",
        3,
        rolling_restart,
    ),
    //
    (
        "growing-cluster",
        "two nodes get two more at once: the old ones keep quorum",
        2,
        growing_cluster,
    ),
    //
    (
        "growing-in-one-batch",
        "three nodes start just before one is admitted that they would outnumber: quorum stays",
        6,
        growing_in_one_batch,
    ),
    //
    (
        "dead-coordinator-and-wake-ups",
        "the coordinator dies, and the members wake up all the time: that puts off no timer",
        3,
        dead_coordinator_and_wake_ups,
    ),
    //
    (
        "first-quorum",
        "nodes that never ran start together: they have quorum within half a token",
        3,
        first_quorum,
    ),
    // R-158, CF-04.
    (
        "removal-after-a-restart",
        "a member restarts, and another one is removed at once: the two that stay keep quorum",
        3,
        removal_after_a_restart,
    ),
    // CF-04.
    (
        "removal-interrupted",
        "two of five are removed, and all crash meanwhile: two of the others get quorum",
        5,
        removal_interrupted,
    ),
    //
    (
        "twin-of-the-coordinator",
        "a copy of the coordinator's machine starts: it is rejected at once",
        3,
        twin_of_the_coordinator,
    ),
    //
    (
        "ballot-around-a-cut",
        "the coordinator leaves, and a member can't reach the deputy that proposes: it stays",
        5,
        ballot_around_a_cut,
    ),
    // CF-04.
    (
        "added-nodes-outnumber",
        "old nodes are removed before the new ones have joined: the new ones do not act alone",
        3,
        added_nodes_outnumber,
    ),
    //
    (
        "added-nodes-and-a-restart",
        "a member restarts among nodes that were added and never joined: only the others act",
        3,
        added_nodes_and_a_restart,
    ),
];

/// For `World::add_host`: the usual checkers ignore the new host.
const UNOBSERVED: bool = false;

/// Scenarios that also run with a very short and a very long token, and without multicast.
const WITH_VARIANTS: [&str; 5] =
    ["small-mtu", "lossy-member", "rolling-restart", "growing-cluster", "first-quorum"];

pub(super) fn all() -> Vec<Scenario> {
    let variants = |suffix: &'static str, change: fn(&mut Cluster)| {
        let cases = CASES.into_iter().filter(|(name, ..)| WITH_VARIANTS.contains(name));
        cases.map(move |(name, text, nodes, steps)| {
            let mut cluster = Cluster::plain(nodes);
            change(&mut cluster);
            Scenario::new(format!("{name}-{suffix}"), text, cluster, move |world, _| steps(world))
        })
    };

    // Of two conflicting configurations, only one may keep its quorum.
    let changed_on_both_sides = Scenario::new(
        "changed-on-both-sides",
        "two nodes that act alone get different configurations: one gives way when they meet",
        Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) },
        |world, _| changed_on_both_sides(world),
    );

    let usual = CASES.into_iter().map(Scenario::plain).chain([changed_on_both_sides]);
    usual
        .chain(variants("200-ms", |cluster| cluster.token = Duration::from_millis(200)))
        .chain(variants("60000-ms", |cluster| cluster.token = Duration::from_secs(60)))
        .chain(variants("unicast", |cluster| cluster.multicast = false))
        .collect()
}

/// A message load whose rate is scaled to the token. Its small messages have up to `small` bytes.
fn load(world: &World, small: usize) -> Option<MessageLoad> {
    Some(MessageLoad { gap: token_timeout(world) / 14, small, ..MessageLoad::plain() })
}

fn small_mtu(world: &mut World) -> Check {
    /// Heartbeats fit into this size, but full datagrams of messages do not.
    const DATAGRAM_BYTES_MAX: usize = 1272;

    settle(world)?;
    let victim = member(world);
    let rest = others(world, &[victim]);
    for &host in &rest {
        world.network.set_size_limit(host, victim, Some(DATAGRAM_BYTES_MAX));
    }
    // Messages of up to 3000 bytes fill whole datagrams.
    world.set_load(load(world, 3000));

    wait_together(world, token_timeout(world) * 8, &rest)?;
    world.run_for(token_timeout(world) * 20)?;
    let stays_out = together(world, &rest) && all_have_quorum(world, &rest);
    expect(world, stays_out, "the node is not admitted again")?;
    kept_quorum(world, &rest)?;

    world.set_load(None);
    heal(world)
}

fn deaf_for_a_moment(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let to_hub: Vec<(usize, usize)> =
        others(world, &[hub]).into_iter().map(|host| (host, hub)).collect();

    // The last frame may have arrived an eighth of a token before the cut, so 80 % of a token is
    // near the longest deafness that goes unnoticed.
    for percent in [60, 70, 80] {
        let pause = token_timeout(world);
        let deaf_for = token_timeout(world) * percent / 100;
        world.run_for(pause)?;
        world.installed.clear();

        world.cut(&to_hub);
        world.run_for(deaf_for)?;
        world.repair(&to_hub);

        world.run_for(pause * 2)?;
        let views = world.installed.len();
        expect(world, views == 0, format!("{views} views after {percent} % of a token"))?;
    }
    Ok(())
}

fn lossy_member(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let rest = others(world, &[victim]);
    let paths = paths_to_and_from(world, victim);

    world.set_load(load(world, 200));
    world.lose_for(token_timeout(world) * 30, paths, 60 * PERCENT_LOST);
    world.run_for(token_timeout(world) * 30)?;

    kept_quorum(world, &rest)?;
    world.set_load(None);
    heal(world)
}

fn rolling_restart(world: &mut World) -> Check {
    settle(world)?;
    for host in 0..3 {
        let rest = others(world, &[host]);
        let is_accepted = world.command(host, Command::Leave { remove: false }).is_ok();
        expect(world, is_accepted, "a member can leave")?;
        until(world, token_timeout(world) * 3, "it leaves", |world| !world.hosts[host].is_alive())?;

        world.start(host);
        until(world, token_timeout(world) * 4, "it has quorum", |world| {
            all_have_quorum(world, &[host])
        })?;

        kept_quorum(world, &rest)?;
        world.lost_quorum.clear();
    }
    heal(world)
}

/// Forms the cluster, and switches it to a configuration with two more nodes. The hosts of these
/// nodes are added to the world, but not started.
fn configure_two_more(world: &mut World) -> Check {
    settle(world)?;
    allow_different_configurations(world);

    let old_count = world.hosts.len();
    let newer =
        Cluster { token: token_timeout(world), config_version: 2, ..Cluster::plain(old_count + 2) };
    let newer = Rc::new(newer);
    for id in old_count..old_count + 2 {
        let (node, _) = newer.votes[id];
        world.add_host((*newer).clone(), node, UNOBSERVED);
    }

    propose(world, 0, &newer)?;
    until(world, token_timeout(world) * 4, "all switch", |world| {
        (0..old_count).all(|host| world.hosts[host].cluster.config_version == 2)
    })
}

fn growing_cluster(world: &mut World) -> Check {
    configure_two_more(world)?;
    world.lost_quorum.clear();

    let all = [0, 1, 2, 3];
    start_hosts(world, &all);
    until(world, token_timeout(world) * 4, "all have quorum", |world| {
        all_have_quorum(world, &all)
    })?;

    world.run_for(token_timeout(world) * 2)?;
    kept_quorum(world, &[0, 1])
}

/// Host 0 has quorum alone, because the others have given up their votes. Host 1 returns, and three
/// more start just before it is admitted. Host 0 must keep quorum, although the three late nodes
/// may give grants only after its current lease has ended.
fn growing_in_one_batch(world: &mut World) -> Check {
    settle(world)?;
    for host in 1..6 {
        let leaves = world.command(host, Command::Leave { remove: true }).is_ok();
        expect(world, leaves, "a member can leave")?;
        world.run_for(token_timeout(world))?;
        // The node will not know when its earlier grants end, so it waits for a whole lease.
        world.hosts[host].promised_until = Instant::FAR;
    }

    // The random wait varies how much is left of the lease of host 0.
    let phase = u32::try_from(world.prng.below(100)).unwrap_or(0);
    world.run_for(token_timeout(world) * phase / 100)?;
    world.lost_quorum.clear();

    world.start(1);
    // This delay ends just before host 1 is admitted.
    world.run_for(token_timeout(world) * 145 / 1000)?;
    for host in 2..5 {
        world.start(host);
    }

    wait_together(world, token_timeout(world) * 4, &[0, 1, 2, 3, 4])?;
    world.run_for(token_timeout(world) * 2)?;
    kept_quorum(world, &[0])
}

fn dead_coordinator_and_wake_ups(world: &mut World) -> Check {
    settle(world)?;
    world.crash(coordinator(world));
    let survivors = world.running_hosts();

    // The survivors wake up 200 times per token, for 1.5 tokens.
    for _ in 0..300 {
        world.run_for(token_timeout(world) / 200)?;
        for &index in &survivors {
            let host = &mut world.hosts[index];
            let now = host.clock.local(world.now);
            let Some(running) = &mut host.running else { continue };

            // `handle_drained` tells the node that it woke up and found its sockets empty.
            let before = running.node.poll_timeout();
            running.node.handle_drained(now);
            let is_not_postponed =
                running.node.poll_timeout() <= before.map(|before| before.max(now));
            expect(world, is_not_postponed, "a wake-up without news puts off no timer")?;
        }
    }

    expect(world, together(world, &survivors), "the survivors are in one view")
}

fn added_nodes_outnumber(world: &mut World) -> Check {
    configure_two_more(world)?;

    // Hosts 1 and 2 are removed, so the two new nodes would be a majority of the three that remain.
    let mut fewer = Cluster { config_version: 3, ..(*world.hosts[0].cluster).clone() };
    fewer.hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    fewer.votes.drain(1..3);
    propose(world, 0, &Rc::new(fewer))?;
    world.run_for(token_timeout(world) * 4)?;

    // The new nodes start with that configuration, cut off from all old ones.
    let newest = world.hosts[0].cluster.clone();
    for new in [3, 4] {
        world.copy_config(new, &newest);
        let paths: Vec<_> = (0..3).flat_map(|old| [(old, new), (new, old)]).collect();
        world.cut(&paths);
        world.start(new);
    }
    world.run_for(token_timeout(world) * 4)?;

    let acts_alone = all_have_quorum(world, &[3, 4]);
    expect(world, !acts_alone, "the new nodes wait for the others")
}

fn first_quorum(world: &mut World) -> Check {
    let all = [0, 1, 2];
    start_hosts(world, &all);
    until(world, token_timeout(world) / 2, "all have quorum", |world| all_have_quorum(world, &all))
}

fn removal_after_a_restart(world: &mut World) -> Check {
    settle(world)?;
    allow_different_configurations(world);
    let removed = coordinator(world);
    let restarted = member(world);
    let rest = others(world, &[removed]);

    let is_accepted = world.command(restarted, Command::Leave { remove: false }).is_ok();
    expect(world, is_accepted, "a member can leave")?;
    until(world, token_timeout(world) * 3, "it leaves", |world| {
        !world.hosts[restarted].is_alive()
    })?;
    world.start(restarted);
    until(world, token_timeout(world) * 4, "it has quorum", |world| {
        all_have_quorum(world, &[restarted])
    })?;
    world.lost_quorum.clear();

    propose_removal(world, &[removed], rest[0])?;
    wait_together(world, token_timeout(world) * 6, &rest)?;
    world.run_for(token_timeout(world))?;
    kept_quorum(world, &rest)
}

/// An administrator on the host `by` proposes a configuration without the nodes of `removed`.
pub(super) fn propose_removal(world: &mut World, removed: &[usize], by: usize) -> Check {
    propose(world, by, &Rc::new(without(world, removed)))
}

/// The second version of the configuration, without the nodes of some hosts.
pub(super) fn without(world: &World, removed: &[usize]) -> Cluster {
    let removed: Vec<NodeId> = removed.iter().map(|&host| world.hosts[host].node).collect();
    let mut changed = Cluster { config_version: 2, ..(*world.cluster()).clone() };
    changed.votes.retain(|(configured, _)| !removed.contains(configured));
    changed.hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    changed
}

/// Two of five nodes are removed, but all crash when only the coordinator has the new
/// configuration. All but one start again. The coordinator and one other node are then a majority
/// of the remaining three, and must get quorum.
fn removal_interrupted(world: &mut World) -> Check {
    settle(world)?;
    allow_different_configurations(world);
    let hub = coordinator(world);
    let [returns, stays_off, ..] = others(world, &[hub])[..] else { return Ok(()) };
    let survivors = [hub, returns];
    let removed = others(world, &[hub, returns, stays_off]);

    propose_removal(world, &removed, hub)?;
    let has_switched = |world: &World, host: usize| {
        let running = world.hosts[host].running.as_ref();
        running.is_some_and(|running| running.node.config_id().version == 2)
    };

    // Only the coordinator switches and stores the new version. The others crash before the
    // decision reaches them.
    while !has_switched(world, hub) {
        world.run_for(Duration::from_micros(10))?;
    }
    for host in others(world, &[hub]) {
        world.crash(host);
    }
    until(world, token_timeout(world), "it stores that", |world| {
        world.hosts[hub].cluster.config_version == 2
    })?;
    world.crash(hub);

    for host in others(world, &[stays_off]) {
        world.start(host);
    }
    until(world, token_timeout(world) * 20, "two have quorum, and the removed ones end", |world| {
        survivors.iter().all(|&host| has_switched(world, host))
            && all_have_quorum(world, &survivors)
            && removed.iter().all(|&host| !world.hosts[host].is_alive())
    })
}

/// A second machine starts with the node id of the coordinator. Its daemon must end each time.
fn twin_of_the_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let original = coordinator(world);
    let cluster = (*world.cluster()).clone();
    let twin = world.add_host(cluster, world.hosts[original].node, UNOBSERVED);

    // An operator starts the twin three times, after pauses of so many tokens. Errors are
    // collected, so that its host is removed in any case.
    let mut result = Ok(());
    for tokens in [0, 1, 20] {
        let pause = token_timeout(world) * tokens;
        result = result.and(world.run_for(pause));
        world.start(twin);
        let ends =
            until(world, token_timeout(world), "it ends", |world| !world.hosts[twin].is_alive());
        result = result.and(ends);
    }
    world.remove_last_host();
    result?;

    let all = others(world, &[]);
    let is_undisturbed = together(world, &all) && all_have_quorum(world, &all);
    expect(world, is_undisturbed, "the others do not notice it")
}

fn ballot_around_a_cut(world: &mut World) -> Check {
    settle(world)?;
    let old_coordinator = coordinator(world);
    let proposer = deputy(world);
    let victim = member(world);
    world.cut(&[(victim, proposer), (proposer, victim)]);

    let rest = others(world, &[old_coordinator]);
    let is_accepted = world.command(old_coordinator, Command::Leave { remove: false }).is_ok();
    expect(world, is_accepted, "the coordinator can leave")?;

    wait_together(world, token_timeout(world), &rest)?;
    kept_quorum(world, &rest)?;
    heal(world)
}

/// The configuration gets two nodes, which are not started yet. Then a member restarts together
/// with them, cut off from the others.
fn added_nodes_and_a_restart(world: &mut World) -> Check {
    configure_two_more(world)?;
    world.crash(2);
    let side_of_host = [0, 0, 1, 1, 1];
    world.cut(&world.paths_between(&side_of_host));
    for host in 2..5 {
        world.start(host);
    }
    world.run_for(token_timeout(world) * 10)?;

    expect(world, all_have_quorum(world, &[0, 1]), "the members that stayed have quorum")?;
    let other_side_has_quorum = (2..5).any(|host| world.hosts[host].claims_quorum(world.now));
    expect(world, !other_side_has_quorum, "the others have none")
}

/// Each of two nodes acts alone, and its operator changes the configuration there.
fn changed_on_both_sides(world: &mut World) -> Check {
    settle(world)?;
    allow_different_configurations(world);
    world.cut(&[(0, 1), (1, 0)]);
    until(world, token_timeout(world) * 10, "both act alone", |world| {
        all_have_quorum(world, &[0, 1])
    })?;

    for (host, token_ms) in [(0, 900), (1, 1100)] {
        let token = Duration::from_millis(token_ms);
        let changed = Cluster { config_version: 2, token, ..(*world.cluster()).clone() };
        propose(world, host, &Rc::new(changed))?;
    }
    until(world, token_timeout(world) * 4, "both switch", |world| {
        (0..2).all(|host| world.hosts[host].cluster.config_version == 2)
    })?;

    world.repair(&[(0, 1), (1, 0)]);
    until(world, token_timeout(world) * 4, "one gives way", |world| {
        !all_have_quorum(world, &[0, 1])
    })?;
    until(world, token_timeout(world) * 20, "it gets the other configuration, and joins", |world| {
        together(world, &[0, 1]) && all_have_quorum(world, &[0, 1])
    })
}
