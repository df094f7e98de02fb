//! Scenarios in which the data port of a node is blocked, as by a firewall that admits only the
//! control port.
//!
//! Heartbeats and view changes use the control port, so such a node looks healthy. But messages,
//! their acknowledgements, and the *snapshots* of state that members exchange after a join all use
//! the data port. The coordinator tests data ports by sending *probes*. The cluster must keep a
//! blocked node out, and must not evict healthy nodes in its place.
//!
//! `DataPorts::close` blocks a port, and `DataPorts::guard` lets it admit only replies. T is the
//! token timeout, after which a silent member counts as dead. `settle` forms the cluster. `heal`
//! ends all faults, starts all nodes, and waits until they are in one view again.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        NOT_SAFE, SAFE, all_have_quorum, all_hosts, coordinator, deputy, expect, few_views, heal,
        kept_quorum, lose_frames, member, nothing_changed, others, settle, stop_losing_frames,
        together, token_timeout, until, wait_together,
    },
    message_helpers::{send_after_pauses, wait_stage},
};
use crate::{
    clock::nanos,
    data_port::DataPorts,
    host::ProposalStage,
    violation::{Check, Violation},
    world::World,
};

/// The name, description, number of nodes and body of each scenario.
const CASES: [(&str, &str, usize, PlainSteps); 13] = [
    (
        "no-data-from-the-start",
        "a node starts and receives no messages: it is not admitted until it does",
        5,
        blocked_from_the_start,
    ),
    (
        "no-data-anywhere",
        "all data ports are blocked: each node stays in a view of its own",
        5,
        |world| blocked_everywhere(world, DataPorts::close),
    ),
    (
        "no-data-for-the-coordinator",
        "the coordinator gets no messages any more: the others go on without it, once",
        5,
        blocked_at_coordinator,
    ),
    (
        "no-data-from-half",
        "half of the members report messages that the coordinator lacks: quorum needs them",
        5,
        coordinator_misses_what_half_reports,
    ),
    (
        "no-data-after-one-ack",
        "the coordinator's port fails between two acknowledgements: it evicts nobody",
        3,
        blocked_between_acks,
    ),
    (
        "no-data-after-one-snapshot",
        "the coordinator's port fails between two snapshots: it evicts nobody",
        3,
        blocked_between_snapshots,
    ),
    (
        "no-data-for-two-tokens",
        "the coordinator's port opens again while it probes: nobody is evicted",
        3,
        blocked_for_two_tokens,
    ),
    (
        "no-data-until-the-deadline",
        "a snapshot arrives just after its deadline: nobody is evicted",
        3,
        late_snapshot,
    ),
    (
        "no-data-by-multicast",
        "multicast passes on the control port alone: messages after pauses come all the same",
        5,
        blocked_for_multicast,
    ),
    (
        "no-data-but-answers",
        "all firewalls admit only replies: each node stays in a view of its own",
        5,
        |world| blocked_everywhere(world, DataPorts::guard),
    ),
    (
        "no-data-but-answers-later",
        "a firewall that admits only replies is switched on: its node is evicted once",
        5,
        firewall_switched_on_later,
    ),
    (
        "no-data-for-two",
        "two members receive no messages any more: both are evicted at once",
        7,
        blocked_at_two_members,
    ),
    (
        "no-data-after-joining",
        "a new member receives no messages, and safe ones wait for it: only it is evicted",
        7,
        blocked_while_joining,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// The size of a message, in bytes, where that size does not matter.
const SMALL: usize = 100;

/// How long it may take to evict a member that receives no messages. The member may lag for 2 T
/// (R-56o), the coordinator probes for three heartbeats, and then the view changes.
fn eviction_time(world: &World) -> Duration {
    token_timeout(world) * 235 / 100
}

/// A node that starts with a blocked data port must not be admitted.
fn blocked_from_the_start(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let remaining = others(world, &[victim]);
    world.crash(victim);
    wait_together(world, token_timeout(world) * 2, &remaining)?;

    world.installed.clear();
    world.network.data.close(victim);
    world.start(victim);
    world.run_for(token_timeout(world) * 30)?;

    let is_undisturbed = together(world, &remaining) && all_have_quorum(world, &remaining);
    expect(world, is_undisturbed, "the others do not notice it")?;
    // The only new view is the one in which the blocked node is alone.
    few_views(world, 1)?;
    heal(world)
}

/// All nodes start with data ports that `block` has closed, or has opened only for replies
/// . No node may admit another one.
fn blocked_everywhere(world: &mut World, block: fn(&mut DataPorts, usize)) -> Check {
    for host in 0..5 {
        block(&mut world.network.data, host);
    }

    for host in 0..5 {
        world.start(host);
    }

    world.run_for(token_timeout(world) * 30)?;
    few_views(world, 1)?;
    let alone = (0..5).all(|host| together(world, &[host]));
    expect(world, alone, "each is in a view of its own")?;
    heal(world)
}

/// The coordinator receives no acknowledgements, so all members seem to lag. It must blame itself
/// after 2 T, and the others then go on without it.
fn blocked_at_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let remaining = others(world, &[coordinator]);

    world.network.data.close(coordinator);
    _ = world.send_message(remaining[0], SMALL, NOT_SAFE);
    let almost_two_tokens = token_timeout(world) * 19 / 10;
    world.run_for(almost_two_tokens)?;
    nothing_changed(world)?;

    wait_together(world, token_timeout(world) / 2, &remaining)?;
    until(world, token_timeout(world), "the others act", |world| {
        all_have_quorum(world, &remaining)
    })?;
    world.run_for(token_timeout(world) * 30)?;
    few_views(world, 1)?;
    heal(world)
}

/// The coordinator misses a message that two of its three members have, and report to it. All
/// members answer its probes. There is no quorum without those two, so the coordinator must give up
/// instead of evicting them.
fn coordinator_misses_what_half_reports(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let absent = member(world);
    let remaining = others(world, &[coordinator, absent]);
    world.crash(absent);
    world.run_for(token_timeout(world) * 5)?;
    world.lost_quorum.clear();

    // The first member sends a message, which the coordinator does not get. Nor does the second
    // member, because the message is larger than the limit on the paths to it.
    for &host in &remaining {
        lose_frames(world, "Data", Some((host, coordinator)));
    }

    let set_size_limit = |world: &mut World, limit| {
        for &host in &remaining {
            world.network.set_size_limit(host, remaining[1], limit);
        }
    };
    let datagram_bytes_max = 900;
    let message_bytes = 1200;
    set_size_limit(world, Some(datagram_bytes_max));
    _ = world.send_message(remaining[0], message_bytes, NOT_SAFE);

    let coordinator_keeps_view = |world: &World| {
        world.hosts[coordinator].running.as_ref().is_some_and(|running| running.node.is_working())
    };
    world.run_while(world.now + nanos(token_timeout(world) * 4), coordinator_keeps_view)?;
    set_size_limit(world, None);
    wait_together(world, token_timeout(world) * 6, &remaining)?;
    kept_quorum(world, &remaining)?;
    stop_losing_frames(world);
    heal(world)
}

/// The coordinator's port fails when one of two members has acknowledged a message. Only the other
/// member seems to lag, but it must not be evicted.
fn blocked_between_acks(world: &mut World) -> Check {
    let coordinator = withhold_ack(world)?;
    close_for_coordinator(world, coordinator)
}

/// Lets the coordinator send a message, and drops the acknowledgement of one of the two other
/// members. Returns the coordinator.
fn withhold_ack(world: &mut World) -> Result<usize, Violation> {
    settle(world)?;
    let coordinator = coordinator(world);
    let remaining = others(world, &[coordinator]);
    lose_frames(world, "Ack", Some((remaining[1], coordinator)));
    _ = world.send_message(coordinator, SMALL, NOT_SAFE);
    world.run_for(token_timeout(world) / 10)?;
    Ok(coordinator)
}

/// The coordinator's port fails while it lacks only the snapshot of a member that has just
/// returned. That member must not be evicted.
fn blocked_between_snapshots(world: &mut World) -> Check {
    let coordinator = withhold_snapshot(world)?;
    world.run_for(token_timeout(world) / 2)?;
    close_for_coordinator(world, coordinator)
}

/// A snapshot arrives just after its deadline of T (G-24), while the coordinator is still probing
/// its own port. Its sender must not be evicted.
fn late_snapshot(world: &mut World) -> Check {
    withhold_snapshot(world)?;
    let just_past_deadline = token_timeout(world) * 105 / 100;
    world.run_for(just_past_deadline)?;
    stop_losing_frames(world);
    world.installed.clear();
    world.run_for(token_timeout(world) * 5)?;
    nothing_changed(world)
}

/// Restarts a member, and drops its snapshot on the way to both other members. Returns the
/// coordinator.
fn withhold_snapshot(world: &mut World) -> Result<usize, Violation> {
    settle(world)?;
    let coordinator = coordinator(world);
    let returning = member(world);
    world.crash(returning);
    world.run_for(token_timeout(world) * 5)?;

    lose_frames(world, "Data", Some((returning, coordinator)));
    lose_frames(world, "Data", Some((returning, others(world, &[coordinator, returning])[0])));
    world.start(returning);
    wait_together(world, token_timeout(world) * 2, &all_hosts(world))?;
    world.lost_quorum.clear();
    Ok(coordinator)
}

/// The coordinator's port opens again while it is probing. One member answers a probe before the
/// other one has repeated its lost acknowledgement. The latter must not be evicted.
fn blocked_for_two_tokens(world: &mut World) -> Check {
    let coordinator = withhold_ack(world)?;
    world.network.data.close(coordinator);

    // The coordinator begins to probe when a member has lagged for 2 T.
    world.run_for(token_timeout(world) * 21 / 10)?;

    world.network.data.open(coordinator);
    world.run_for(token_timeout(world) / 10)?;
    stop_losing_frames(world);
    world.run_for(token_timeout(world) * 5)?;
    nothing_changed(world)
}

/// Makes the coordinator's blocked port the only fault. The others must go on without the
/// coordinator, and keep quorum.
fn close_for_coordinator(world: &mut World, coordinator: usize) -> Check {
    let remaining = others(world, &[coordinator]);
    world.network.data.close(coordinator);
    stop_losing_frames(world);
    wait_together(world, token_timeout(world) * 3, &remaining)?;
    kept_quorum(world, &remaining)?;
    heal(world)
}

/// Multicast works on the control port, but not on the data port. Messages must still arrive at
/// once, even after an idle period.
fn blocked_for_multicast(world: &mut World) -> Check {
    world.network.data.unicast_alone = true;
    settle(world)?;
    send_after_pauses(world)
}

/// A member gets a firewall that admits only replies on the data port. It must be evicted when it
/// misses a message, and must not be admitted again.
fn firewall_switched_on_later(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let remaining = others(world, &[victim]);

    world.network.data.guard(victim);
    // After a minute, the firewall has forgotten to whom the node has sent datagrams, and so admits
    // nothing from them.
    world.run_for(Duration::from_secs(60))?;
    nothing_changed(world)?;

    _ = world.send_message(remaining[0], SMALL, NOT_SAFE);
    wait_together(world, eviction_time(world), &remaining)?;
    world.run_for(token_timeout(world) * 30)?;
    few_views(world, 1)?;
    let is_undisturbed = together(world, &remaining) && all_have_quorum(world, &remaining);
    expect(world, is_undisturbed, "the others keep quorum")?;
    heal(world)
}

/// Two members take part in the view change for a restart, but receive no messages in the new
/// view. Both must be evicted in a single further view change (G-24, R-56o).
fn blocked_at_two_members(world: &mut World) -> Check {
    settle(world)?;
    let restarting = member(world);
    let coordinator = coordinator(world);
    let remaining = others(world, &[restarting]);
    let mut deaf = others(world, &[restarting, coordinator]);
    let healthy_members = deaf.split_off(2);

    world.crash(restarting);
    wait_together(world, token_timeout(world) * 2, &remaining)?;
    // The members exchange messages after a loss. Without those, they could not join a ballot.
    world.run_for(token_timeout(world))?;

    for &host in &deaf {
        world.network.data.close(host);
    }

    world.start(restarting);
    wait_together(world, token_timeout(world) * 2, &all_hosts(world))?;

    let connected = [vec![coordinator], healthy_members, vec![restarting]].concat();
    wait_together(world, eviction_time(world), &connected)?;
    // One view each for the crash, the restart and the eviction.
    few_views(world, 3)?;
    heal(world)
}

/// The data port of a node fails while it joins. A *safe* message is delivered only when all
/// members have it, so it waits for that node. The snapshots are ordered after such messages, so
/// the snapshots of all members seem to be late. Only the blocked node may be evicted (G-24).
fn blocked_while_joining(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let sender = deputy(world);
    let remaining = others(world, &[victim]);
    world.crash(victim);
    wait_together(world, token_timeout(world) * 2, &remaining)?;

    // The port fails after the node has passed the probes, when the ballot has begun.
    world.start(victim);
    wait_stage(world, token_timeout(world) * 2, &remaining, ProposalStage::Flush)?;
    world.network.data.close(victim);

    let all = all_hosts(world);
    let end = world.now + nanos(token_timeout(world) * 2);
    while world.now < end && !together(world, &all) {
        world.send_message(sender, 50, SAFE);
        world.run_for(Duration::from_micros(100))?;
    }

    world.installed.clear();
    wait_together(world, eviction_time(world), &remaining)?;
    few_views(world, 1)?;
    heal(world)
}
