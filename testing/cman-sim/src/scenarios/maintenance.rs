//! Scenarios for a maintenance, during which the cluster tolerates long outages.
//!
//! A "token" is the token timeout, after which a silent member counts as dead. A maintenance begins
//! and ends with a switch of the configuration, which sets or clears a long token. The leases, on
//! which quorum rests, grow with the token. Long leases may still be running after the end, so the
//! nodes stay *patient*, which means that they keep the long timeouts for a while.
//!
//! A pair of nodes has a witness as its tie-breaker: a log on shared storage (the "store") that
//! gives its vote to one side. A node "acts" when it has quorum. The checkers of the simulator fail
//! a run if two sides act at the same time. Each description begins with the rules in `docs/spec`
//! that the scenario tests.

use super::{
    Scenario,
    helpers::{
        NOT_SAFE, SAFE, all_have_quorum, coordinator, expect, few_views, kept_quorum, leave,
        lose_frames, member, nothing_changed, others, propose, settle, split, status,
        stop_losing_frames, together, until,
    },
    missed_switches::version,
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    deployment::{Deployment, layout::Layout},
    violation::{Check, Violation},
    witness::{self, StoreAccess, all_have_votes, set_store_access, withhold_installs},
    world::World,
};
use cman_config::combinations::{Arbiter, FenceKind};
use cman_node::{FenceRequest, FenceStep, Session};
use cman_types::Prng;
use core::time::Duration;
use std::rc::Rc;

const MIB: usize = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);
/// How often each node reads the log of the witness.
const WITNESS_POLL: Duration = SECOND;
/// Enough for anything that the long token does not slow down.
const SOON: Duration = Duration::from_secs(12);
/// The long token of most scenarios.
const LONG_TOKEN: Duration = Duration::from_secs(75);

/// The name, description and steps of a scenario.
type Case = (&'static str, &'static str, fn(&mut World) -> Check);

/// Each runs with three nodes, and with a pair that has a witness.
const CASES: [Case; 7] = [
    ("outage", "R-262: the longest outage, twice in a row, only delays messages", longest_outage),
    ("outage-after-the-end", "R-245: so does one of 4 s just after the end", after_the_end),
    ("outage-in-a-ballot", "R-262: the network fails while the members switch", in_a_ballot),
    ("restarts", "R-262: nodes leave and join as fast as ever", restarts),
    ("dead-member", "R-262: it goes in time, and the rest can end the maintenance", |world| {
        death(world, member(world))
    }),
    ("dead-coordinator", "R-262: the same for the coordinator", |world| {
        death(world, coordinator(world))
    }),
    ("death-after-the-end", "R-245, W-07: the rest keeps its quorum", death_after_the_end),
];

/// These run only with three nodes.
const CASES_OF_THREE: [Case; 3] = [
    ("full-buffer", "R-262: senders wait for a member that is cut off", full_buffer),
    ("claim-renewed", "FR-07: a claim is renewed although the send queue is full", claim_renewed),
    ("claim-delayed", "FR-07: a claim that was held up for long gets its full time", claim_delayed),
];

/// These run only with the pair.
const CASES_OF_A_PAIR: [Case; 7] = [
    ("rolling-reboot", "W-19: each node can run alone soon after its boot", rolling_reboot),
    (
        "restart-in-a-cut",
        "W-16: a standby that restarts leaves the vote to the other",
        restart_in_a_cut,
    ),
    (
        "off-at-the-end",
        "MT-06: a node that boots with the long token knows the wait",
        off_at_the_end,
    ),
    ("missed-beginning", "W-14: a node gets no long lease by the old vote", missed_beginning),
    ("missed-end", "W-07: the winner waits for the long lease of the other node", missed_end),
    ("never-told", "W-14: a survivor begins and ends without its store", never_told),
    ("forgets", "W-15: a later reboot of the survivor takes the usual time", later_reboot),
];

pub(super) fn all() -> Vec<Scenario> {
    let three = Cluster::plain(3);
    let pair = witness::cluster(2, three.token, WITNESS_POLL);
    let of_three = CASES.into_iter().chain(CASES_OF_THREE).map(|case| scenario("", &three, case));
    let of_pair =
        CASES.into_iter().chain(CASES_OF_A_PAIR).map(|case| scenario("witness-", &pair, case));

    // The name, the number of nodes, what decides a split, and how many seconds the survivor may
    // wait for its turn to fence, beyond the configured delay.
    let takeovers = [
        ("majority", 3, Arbiter::Majority, 1),
        ("witness", 2, Arbiter::Witness, 1),
        ("two-node", 2, Arbiter::TwoNode, 11),
    ];
    of_three.chain(of_pair).chain(takeovers.into_iter().filter_map(takeover)).collect()
}

/// Builds a scenario in which the node that runs a service dies during a maintenance. Returns
/// `None` if the layout gives no valid configuration.
fn takeover((name, nodes, arbiter, turn_seconds): (&str, usize, Arbiter, u32)) -> Option<Scenario> {
    let layout = Layout::new(nodes, arbiter, FenceKind::Power);
    let cluster = layout.cluster(&mut Prng::new(1)).ok()?;
    let fence_delay = cluster.parsed()?.fencing.automatic?.after_loss + SECOND * turn_seconds;
    let text = "R-262, CF-13: a holder dies, and the rest ends this maintenance and has another";
    Some(Scenario::new(
        format!("maintenance-takeover-by-{name}"),
        text,
        cluster,
        move |world, prng| {
            let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
            deployment.install()?;
            deployment.die_in_maintenance(fence_delay)
        },
    ))
}

/// Builds a scenario that forms the cluster, and then runs the steps of the case.
fn scenario(prefix: &str, cluster: &Cluster, (name, text, steps): Case) -> Scenario {
    Scenario::new(format!("maintenance-{prefix}{name}"), text, cluster.clone(), move |world, _| {
        if world.cluster().device_votes > 0 {
            witness::add(world);
        }
        settle(world)?;
        // This turns off the checkers that assume fixed timeouts.
        world.rules_vary = true;
        world.run_for(SOON)?;
        steps(world)
    })
}

/// Proposes a configuration with this long token, or with none. Returns its version.
fn propose_long_token(world: &mut World, long_token: Option<Duration>) -> Result<u64, Violation> {
    let proposer = coordinator(world);
    let old = Cluster::clone(world.hosts[proposer].in_force());
    let config_version = old.config_version + 1;
    propose(world, proposer, &Rc::new(Cluster { config_version, long_token, ..old }))?;
    Ok(config_version)
}

fn begin_maintenance(world: &mut World, long_token: Duration) -> Check {
    switch(world, Some(long_token))
}

fn end_maintenance(world: &mut World) -> Check {
    switch(world, None)
}

/// Begins a maintenance with this long token, or ends it with `None`. All members must switch
/// within a second, and the vote of the witness must not be interrupted.
fn switch(world: &mut World, long_token: Option<Duration>) -> Check {
    let witness_states = |world: &World| -> Vec<_> {
        world.running_hosts().into_iter().map(|host| status(world, host)?.device).collect()
    };
    let before = witness_states(world);
    let next = propose_long_token(world, long_token)?;
    world.run_for(SECOND)?;

    let is_ready = |host| {
        version(world, host) == Some(next)
            && status(world, host).is_some_and(|status| status.patience.has_long_lease)
    };
    expect(world, world.running_hosts().into_iter().all(is_ready), "all have the new leases")?;
    expect(world, witness_states(world) == before, "the witness votes as before")?;
    world.installed.clear();
    Ok(())
}

/// Like [`switch`], but only the coordinator learns of the decision. Returns its host.
fn switch_coordinator_only(
    world: &mut World,
    long_token: Option<Duration>,
) -> Result<usize, Violation> {
    let switched = coordinator(world);
    withhold_installs(world);
    let next = propose_long_token(world, long_token)?;
    world.run_while(world.now + nanos(SOON), |world| version(world, switched) != Some(next))?;
    Ok(switched)
}

/// How long a host will stay patient after the end of a maintenance, by its own report.
fn slow_time_left(world: &World, host: usize) -> Duration {
    status(world, host).map(|status| status.patience.normal_in).unwrap_or_default()
}

fn disconnect_store(world: &mut World, host: usize) {
    set_store_access(world, host, StoreAccess { is_unreachable: true, ..StoreAccess::default() });
}

fn reconnect_store(world: &mut World, host: usize) {
    set_store_access(world, host, StoreAccess::default());
}

fn wait_for_quorum(world: &mut World, within: Duration, hosts: &[usize]) -> Check {
    until(world, within, "they act", |world| {
        together(world, hosts) && all_have_quorum(world, hosts)
    })
}

/// Cuts all nodes off from each other and from the store for `length`, while each sends a message.
/// All messages must arrive within a second of the repair, and host 0 must report the length of the
/// outage.
fn outage(world: &mut World, length: Duration) -> Check {
    let hosts = world.running_hosts();
    world.start_delivery_log();
    let side_of_host: Vec<usize> = (0..hosts.len()).collect();
    world.cut_for(length, world.paths_between(&side_of_host));

    for &host in &hosts {
        disconnect_store(world, host);
        world.send_message(host, 100, SAFE);
    }
    world.run_for(length)?;

    for &host in &hosts {
        reconnect_store(world, host);
    }
    world.run_for(SECOND)?;
    let each_from_each = hosts.len() * hosts.len();
    expect(world, world.logged_deliveries().len() == each_from_each, "all deliver all")?;

    let measured = status(world, 0).and_then(|status| status.patience.last_outage);
    let error_max = SECOND + length / 100;
    let is_right = measured.is_some_and(|outage| outage.length.abs_diff(length) < error_max);
    expect(world, is_right, format!("{measured:?} is about {length:?}"))
}

/// With the longest possible token, two outages of ten minutes change no view and cost no quorum.
fn longest_outage(world: &mut World) -> Check {
    begin_maintenance(world, cman_config::MAINTENANCE_TOKEN_MAX)?;
    for _ in 0..2 {
        outage(world, SECOND * 600)?;
    }
    until(world, SOON, "the witness counts", |world| {
        world.witness.is_none() || all_have_votes(world)
    })?;
    nothing_changed(world)
}

/// Just after a maintenance, the nodes still tolerate an outage that is longer than the usual
/// token.
fn after_the_end(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    end_maintenance(world)?;
    outage(world, SECOND * 4)?;
    world.run_for(LONG_TOKEN)?;
    nothing_changed(world)
}

/// The view change that ends a maintenance gets stuck, because the frames of one of its phases are
/// lost. Then the network fails. After the outage the change must complete, with no member evicted.
fn in_a_ballot(world: &mut World) -> Check {
    for frame_kind in ["Propose", "FlushReply", "RecoveryPlan", "RecoveryStatus"] {
        begin_maintenance(world, LONG_TOKEN * 2)?;
        lose_frames(world, frame_kind, None);
        let next = propose_long_token(world, None)?;
        world.run_for(SECOND / 2)?;
        stop_losing_frames(world);

        outage(world, SECOND * 60)?;
        expect(world, version(world, 0) == Some(next), "the maintenance has ended")?;
        few_views(world, 1)?;
    }
    nothing_changed(world)
}

/// During and just after a maintenance, a node that leaves, or whose daemon is killed, is removed
/// within a second. It also rejoins as fast as usual.
fn restarts(world: &mut World) -> Check {
    let all = world.running_hosts();
    for long_token in [Some(cman_config::MAINTENANCE_TOKEN_MAX), None] {
        switch(world, long_token)?;
        for is_orderly in [true, false] {
            let host = member(world);
            if is_orderly {
                leave(world, host)?
            } else {
                world.kill_daemon(host)
            }
            wait_for_quorum(world, SECOND, &others(world, &[host]))?;

            world.run_for(LONG_TOKEN)?;
            world.start(host);
            wait_for_quorum(world, SECOND * 2, &all)?;
            world.run_for(SOON)?;
        }
    }
    Ok(())
}

/// A node that dies in a maintenance is reported as late at once, and is removed when the long
/// timeouts have passed. The survivors keep quorum throughout.
fn death(world: &mut World, dead: usize) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    let timing = world.cluster().timing();
    let rest = others(world, &[dead]);
    let detection_time =
        if world.witness.is_some() { timing.view_by_witness(WITNESS_POLL) } else { LONG_TOKEN };

    world.crash(dead);
    world.run_for(SECOND * 2)?;
    let node = world.hosts[dead].node;
    let is_reported_late = rest
        .iter()
        .filter_map(|&host| status(world, host))
        .any(|status| status.patience.late.contains(node));
    expect(world, is_reported_late, "the dead node is late")?;

    // The new view may come 1 % after the detection time, of which two seconds have passed already.
    wait_for_quorum(world, detection_time * 101 / 100 - SECOND * 2, &rest)?;

    // The survivors can end this maintenance, and go through another one.
    for long_token in [None, Some(LONG_TOKEN), None] {
        switch(world, long_token)?;
        world.run_for(LONG_TOKEN)?;
    }
    kept_quorum(world, &rest)
}

/// A node that dies just after a maintenance is removed once the others have stopped being patient.
fn death_after_the_end(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    end_maintenance(world)?;

    let dead = coordinator(world);
    let rest = others(world, &[dead]);
    let time_left = slow_time_left(world, rest[0]);
    world.crash(dead);
    wait_for_quorum(world, time_left + SOON, &rest)?;
    kept_quorum(world, &rest)
}

/// Messages are kept for a member that is cut off, until the buffer is full and the sender has to
/// wait. The member must not be evicted for that.
fn full_buffer(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    let sender = coordinator(world);
    split(world, &[member(world)]);
    while world.send_message(sender, MIB, NOT_SAFE).is_some() {
        world.run_for(SECOND / 10)?;
    }
    world.run_for(SOON)?;

    world.heal();
    world.run_for(SECOND * 5)?;
    let is_taken = world.send_message(sender, MIB, NOT_SAFE).is_some();
    expect(world, is_taken, "messages flow again")?;
    nothing_changed(world)
}

/// A program on the host `on` requests or renews the claim for host 2. A claim is the exclusive
/// right to fence a lost node, and expires unless it is renewed.
fn claim_host_2(world: &mut World, on: usize) {
    let step = FenceStep::Start { if_lost: true };
    world.client_request(on, Session(1), FenceRequest { node: world.hosts[2].node, step });
}

/// Begins a maintenance, and kills the daemon of host 2. Returns the coordinator and the other
/// member.
fn lose_host_2(world: &mut World) -> Result<(usize, usize), Violation> {
    begin_maintenance(world, LONG_TOKEN)?;
    world.kill_daemon(2);
    wait_for_quorum(world, SOON, &[0, 1])?;
    world.run_for(SECOND)?;
    let hub = coordinator(world);
    Ok((hub, 1 - hub))
}

/// Repairs the network. The host `other` must then be refused the claim, so that it cannot start a
/// second fence agent.
fn expect_second_claim_refused(world: &mut World, other: usize) -> Check {
    world.heal();
    world.run_for(SOON)?;

    world.fence_replies.clear();
    claim_host_2(world, other);
    world.run_for(SECOND)?;
    let is_refused = world.fence_replies.iter().any(|(_, _, reply)| reply.result.is_err());
    expect(world, is_refused, "only one member has the claim")
}

fn fill_send_queue(world: &mut World, host: usize) {
    // Ever smaller messages fill the space that the larger ones leave.
    for length in [MIB, 1 << 15, 1 << 10, 1 << 5] {
        while world.send_message(host, length, NOT_SAFE).is_some() {}
    }
    // Only requests of clients can take the last bytes. What they request does not matter.
    for _ in 0..3 {
        let request = FenceRequest { node: world.hosts[host].node, step: FenceStep::Unfenced };
        world.client_request(host, Session(2), request);
    }
}

/// The member with the claim is cut off, and its send queue is full. Its renewals must not be
/// dropped, or the claim would expire while its fence agent is still running.
fn claim_renewed(world: &mut World) -> Check {
    let (other, fencer) = lose_host_2(world)?;
    claim_host_2(world, fencer);
    world.run_for(SECOND)?;

    split(world, &[fencer]);
    for _ in 0..20 {
        fill_send_queue(world, fencer);
        claim_host_2(world, fencer);
        world.run_for(SECOND)?;
    }
    expect_second_claim_refused(world, other)
}

/// The request for a claim is held up by a cut. The claim must last for its full time from when the
/// request is delivered.
fn claim_delayed(world: &mut World) -> Check {
    let (other, fencer) = lose_host_2(world)?;
    split(world, &[fencer]);
    claim_host_2(world, fencer);
    world.run_for(SECOND * 20)?;
    expect_second_claim_refused(world, other)
}

/// Cuts `loser` off from its partner and from the store, and waits until the partner has quorum.
/// The checkers of the simulator fail the run if both have it at the same time.
fn isolate_and_expect_takeover(world: &mut World, loser: usize) -> Check {
    split(world, &[loser]);
    disconnect_store(world, loser);
    wait_for_quorum(world, LONG_TOKEN * 3, &[1 - loser])
}

/// Only the coordinator begins the maintenance, and is then isolated. The witness has not learned
/// of the long token, so the lease of the coordinator has to end in the usual time.
fn missed_beginning(world: &mut World) -> Check {
    let switched = switch_coordinator_only(world, Some(LONG_TOKEN))?;
    isolate_and_expect_takeover(world, switched)
}

/// The node that misses the end of the maintenance keeps renewing its long lease through the
/// witness. When it loses the store, the other node has to wait for that lease.
fn missed_end(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    let switched = switch_coordinator_only(world, None)?;

    split(world, &[switched]);
    disconnect_store(world, switched);
    world.run_for(LONG_TOKEN / 2)?;

    reconnect_store(world, switched);
    isolate_and_expect_takeover(world, 1 - switched)
}

/// The witness never learns of the maintenance, because the only running node cannot reach the
/// store. That node must keep quorum, and a later takeover must work.
fn never_told(world: &mut World) -> Check {
    world.crash(1);
    wait_for_quorum(world, SOON, &[0])?;
    disconnect_store(world, 0);

    for long_token in [Some(LONG_TOKEN * 4), None] {
        switch(world, long_token)?;
        world.run_for(SOON)?;
    }
    kept_quorum(world, &[0])?;

    reconnect_store(world, 0);
    world.start(1);
    until(world, SOON, "the vote counts on both nodes", all_have_votes)?;
    isolate_and_expect_takeover(world, 0)
}

/// The only running node goes through a maintenance, and reboots when the long leases have ended.
/// It must regain quorum in the usual time.
fn later_reboot(world: &mut World) -> Check {
    world.crash(1);
    wait_for_quorum(world, SOON, &[0])?;
    begin_maintenance(world, LONG_TOKEN)?;
    end_maintenance(world)?;
    world.run_for(slow_time_left(world, 0))?;

    world.crash(0);
    world.start(0);
    wait_for_quorum(world, SOON, &[0])
}

/// The nodes reboot in turn during a maintenance. Each must be able to run alone soon after its
/// boot, without waiting for the length of a long lease.
fn rolling_reboot(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN * 4)?;
    for host in [1, 0, 1, 0] {
        let partner = 1 - host;
        world.lost_quorum.clear();
        leave(world, host)?;
        wait_for_quorum(world, SECOND, &[partner])?;
        world.run_for(SOON)?;

        // After a boot, a daemon has to assume that it has promised a whole long lease, which is
        // three quarters of the long token.
        world.hosts[host].promised_until =
            world.hosts[host].clock.local(world.now) + LONG_TOKEN * 3;
        world.start(host);
        wait_for_quorum(world, SOON, &[0, 1])?;
        until(world, SOON, "the witness counts for the node that has booted", |world| {
            status(world, host).is_some_and(|own| own.view_votes.device > 0)
        })?;
        kept_quorum(world, &[partner])?;
    }

    // A partner that is cut off still has its long lease, so then the full wait has to apply.
    split(world, &[1]);
    disconnect_store(world, 1);
    wait_for_quorum(world, LONG_TOKEN * 12, &[0])
}

/// Host 1 is cut off from its partner, and its daemon restarts. It must not take the vote of the
/// witness away from host 0, which has had quorum all along.
fn restart_in_a_cut(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    split(world, &[1]);
    world.kill_daemon(1);
    world.start(1);
    wait_for_quorum(world, LONG_TOKEN * 2, &[0])?;
    kept_quorum(world, &[0])
}

/// Host 1 is off when the maintenance ends, so the long timeouts apply again after its boot. It
/// must report for how long, and be able to take over in the usual time afterwards.
fn off_at_the_end(world: &mut World) -> Check {
    begin_maintenance(world, LONG_TOKEN)?;
    world.crash(1);
    wait_for_quorum(world, LONG_TOKEN * 2, &[0])?;
    end_maintenance(world)?;
    world.run_for(LONG_TOKEN)?;

    // The node has stored the long token, so it assumes that a long lease, of three quarters of
    // that token, is running from its boot on.
    world.hosts[1].promised_until = world.hosts[1].clock.local(world.now) + LONG_TOKEN * 3 / 4;
    world.start(1);
    wait_for_quorum(world, SOON, &[0, 1])?;

    let time_left = slow_time_left(world, 1);
    expect(world, time_left > SOON, "the node reports slow times")?;
    world.run_for(time_left)?;
    world.crash(0);
    wait_for_quorum(world, SOON, &[1])
}
