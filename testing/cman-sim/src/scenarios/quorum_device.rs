//! Scenarios with a quorum device, which is a voter that is not a node.
//!
//! The device is a *server* that votes for one partition at a time. A *program* on each node polls
//! the server, and reports the vote to its daemon. A vote expires two poll periods after the last
//! report. A partition that wins the vote has to wait before it counts, so that the loser's leases
//! end first.
//!
//! A node *acts* while it has quorum and an unexpired lease. Throughout each run, the simulator's
//! checkers verify that no two partitions have quorum at the same time. T is the token timeout,
//! after which a silent member counts as dead.
//!
//! The server changes its choice at random, so a scenario may have to wait long until it votes for
//! a certain partition. `settle` forms the cluster. `heal` ends all faults, starts all nodes, and
//! waits until they are in one view again.

use super::{
    Scenario,
    helpers::{
        all_have_quorum, coordinator, deputy, expect, heal, kept_quorum, leave, lose_frames,
        propose, settle, split, status, together, token_timeout, until, wait_together,
    },
    missed_switches::version,
};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    quorum_device::{PERIOD, poll},
    violation::Check,
    world::World,
};
use cman_node::Command;
use cman_types::VoteChange;
use core::time::Duration;
use std::rc::Rc;

/// For [`settle_and_disconnect`]: all programs keep their connection to the server.
const NO_HOSTS: &[usize] = &[];

pub(super) fn all() -> Vec<Scenario> {
    with_faults().into_iter().chain(with_departures()).collect()
}

fn with_faults() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "device-of-one-part",
            "the votes of a device that no configuration names give quorum to one of two parts",
            with_unconfigured_device(),
            |world, _| votes_for_one_partition(world),
        ),
        Scenario::new(
            "device-and-fewer-votes",
            "a part that has quorum by the device alone is asked to expect fewer votes: it refuses",
            with_unconfigured_device(),
            |world, _| fewer_votes(world),
        ),
        Scenario::new(
            "two-quorums-meet",
            "an administrator gives quorum to a minority, which then reaches the majority again",
            Cluster::plain(5),
            |world, _| two_quorums_meet(world),
        ),
        Scenario::new(
            "device-without-pause",
            "one of two nodes dies and returns, and the other one keeps quorum all the time",
            with_device(2, 1),
            |world, _| without_pause(world),
        ),
        Scenario::new(
            "device-of-a-pulled-cable",
            "a node loses the other one and the server, and notices that late: it stops first",
            with_slow_device(2),
            |world, _| pulled_cable(world),
        ),
        Scenario::new(
            "device-of-a-hanging-program",
            "a program repeats a dated vote that the other part has now: its node stops first",
            with_device(2, 1),
            |world, _| hanging_program(world),
        ),
        Scenario::new(
            "device-and-a-shorter-poll",
            "a program hangs, and a configuration shortens the poll: its vote ends earlier, too",
            with_slow_device(2),
            |world, _| shorter_poll(world),
        ),
        Scenario::new(
            "device-of-a-sleeper",
            "a node wakes up after the other one went on with the device: its vote has expired",
            with_device(2, 1),
            |world, _| sleeper(world),
        ),
        Scenario::new(
            "device-and-a-short-stall",
            "one of two nodes wakes up while the other one waits for the device: that one goes on",
            with_slow_device(2),
            |world, _| short_stall(world),
        ),
        Scenario::new(
            "device-and-a-returning-loser",
            "the part without the vote is heard again during the wait: the other keeps quorum",
            with_slow_device(2),
            |world, _| returning_loser(world),
        ),
        Scenario::new(
            "device-and-two-losses",
            "two of four nodes die one soon after the other: the other two keep quorum",
            with_slow_device(4),
            |world, _| two_losses(world),
        ),
    ]
}

fn with_departures() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "device-lost-while-leaving",
            "a hub loses the vote while its request to leave gets no answer: its lease ends",
            with_device(3, 2),
            |world, _| lost_while_leaving(world),
        ),
        Scenario::new(
            "device-lost-after-giving-up",
            "votes are counted again on a node that has given up its lease: it gets no other",
            with_device(3, 2),
            |world, _| lost_after_giving_up(world),
        ),
        Scenario::new(
            "device-and-a-departure",
            "one of two nodes leaves: the other one keeps the vote, and waits for nothing",
            with_device(2, 1),
            |world, _| departure(world),
        ),
    ]
}

/// A cluster with `nodes` nodes, whose configuration names the device, so the nodes expect its
/// votes from the start.
fn with_device(nodes: usize, device_votes: u32) -> Cluster {
    Cluster { device_votes, device_configured: true, device_poll: PERIOD, ..Cluster::plain(nodes) }
}

/// Three nodes, and a device with two votes that they learn of only when its programs register.
fn with_unconfigured_device() -> Cluster {
    Cluster { device_configured: false, ..with_device(3, 2) }
}

/// A cluster whose device is polled only every 2 T, so that a new vote counts only after about 6 T.
pub(super) fn with_slow_device(nodes: usize) -> Cluster {
    let cluster = with_device(nodes, 1);
    Cluster { device_poll: cluster.token * 2, ..cluster }
}

/// Forms the cluster, and waits until the device's vote counts. Then disconnects `losers` from the
/// server, as [`lose_server`] does.
fn settle_and_disconnect(world: &mut World, losers: &[usize], noticed_after: Duration) -> Check {
    settle(world)?;
    world.run_for(token_timeout(world) * 8)?;
    for &host in losers {
        lose_server(world, host, noticed_after);
    }
    Ok(())
}

/// Disconnects the program on `host` from the server until the next `heal`. The program keeps
/// reporting its last vote until `noticed_after` has passed.
pub(super) fn lose_server(world: &mut World, host: usize, noticed_after: Duration) {
    let node = world.hosts[host].node;
    let noticed_at = world.now + nanos(noticed_after);
    if let Some(device) = &mut world.quorum_device {
        device.disconnect(node, noticed_at, Real::MAX);
    }
}

/// Forms a cluster of three, and waits until all nodes expect five votes, including the device's
/// two.
fn wait_until_device_is_expected(world: &mut World) -> Check {
    settle(world)?;
    let expects = |world: &World| {
        let expected = |&host: &usize| Some(status(world, host)?.expected_votes);
        world.running_hosts().iter().all(|host| expected(host) == Some(5))
    };
    until(world, token_timeout(world) * 4, "the votes of the device are expected", expects)
}

/// The cluster is split repeatedly. Each time, only the partition that has the device's votes may
/// act.
fn votes_for_one_partition(world: &mut World) -> Check {
    wait_until_device_is_expected(world)?;
    let within = token_timeout(world) * 4;

    for _ in 0..4 {
        let paths = split(world, &[2]);
        wait_together(world, within, &[0, 1])?;
        wait_together(world, within, &[2])?;
        let one_acts =
            |world: &World| all_have_quorum(world, &[2]) || all_have_quorum(world, &[0, 1]);
        until(world, within * 10, "the part acts for which the device votes", one_acts)?;
        world.repair(&paths);
        heal(world)?;
    }
    Ok(())
}

/// Two of three nodes have quorum only through the device, and are asked to expect three votes
/// instead of five. They must refuse. Otherwise they would no longer need the device, and
/// would still act when it votes for the third node.
fn fewer_votes(world: &mut World) -> Check {
    wait_until_device_is_expected(world)?;
    let within = token_timeout(world) * 40;
    split(world, &[2]);
    wait_together(world, within, &[0, 1])?;
    until(world, within, "the device votes for the two", |world| all_have_quorum(world, &[0, 1]))?;

    let change = VoteChange::Expected { votes: 3 };
    let result = world.command(0, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))?;

    until(world, within, "the device votes for the third", |world| all_have_quorum(world, &[2]))?;
    heal(world)
}

/// An administrator forces quorum on a minority by lowering its expected votes. When the two sides
/// meet again, one must give way so that they can merge.
fn two_quorums_meet(world: &mut World) -> Check {
    settle(world)?;
    let paths = split(world, &[3, 4]);
    let within = token_timeout(world) * 4;
    wait_together(world, within, &[3, 4])?;
    wait_together(world, within, &[0, 1, 2])?;

    // This exempts the run from the check that only one partition has quorum.
    world.votes.may_split_brain = true;
    let change = VoteChange::Expected { votes: 2 };
    let result = world.command(3, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))?;
    until(world, within, "both sides act", |world| all_have_quorum(world, &[0, 1, 2, 3, 4]))?;

    world.repair(&paths);
    heal(world)
}

/// The node that has the vote loses the server too, and its program notices that only after 1.6
/// poll periods. The node must stop acting before the other one starts.
fn pulled_cable(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 8;
    let noticed_after = world.cluster().device_poll * 16 / 10;

    for (successor, unplugged) in [(0, 1), (1, 0)] {
        world.run_for(within)?;
        split(world, &[successor]);
        until(world, within * 40, "one part acts", |world| {
            together(world, &[unplugged]) && all_have_quorum(world, &[unplugged])
        })?;

        // The server gives the vote to the other node at once.
        lose_server(world, unplugged, noticed_after);
        until(world, within, "the other part acts", |world| all_have_quorum(world, &[successor]))?;
        heal(world)?;
    }
    Ok(())
}

/// A program keeps repeating its vote after it has lost the server. The vote is *dated* with the
/// time of the server's last confirmation, so it must expire before the other node acts.
fn hanging_program(world: &mut World) -> Check {
    if let Some(device) = &mut world.quorum_device {
        device.is_dated = true;
    }

    let within = token_timeout(world) * 8;
    settle_and_disconnect(world, NO_HOSTS, Duration::ZERO)?;

    split(world, &[0]);
    let acts_alone =
        |world: &World, host| together(world, &[host]) && all_have_quorum(world, &[host]);
    until(world, within * 40, "one part acts", |world| {
        acts_alone(world, 0) || acts_alone(world, 1)
    })?;

    let hanging = if acts_alone(world, 1) { 1 } else { 0 };
    let noticed_after = within * 2;
    lose_server(world, hanging, noticed_after);

    until(world, within, "the other part acts", |world| acts_alone(world, 1 - hanging))?;
    heal(world)
}

/// The program on host 0 keeps repeating an old dated vote while the cluster switches to a shorter
/// poll period. After a split, host 1 waits only as long as the new period requires. So the old
/// vote must expire by the new period too.
fn shorter_poll(world: &mut World) -> Check {
    if let Some(device) = &mut world.quorum_device {
        device.is_dated = true;
    }

    let within = token_timeout(world) * 8;
    let noticed_after = within * 2;
    settle_and_disconnect(world, &[0], noticed_after)?;

    // The new poll period is `PERIOD`. After two of them, the date of the repeated vote is too old.
    world.run_for(PERIOD * 2)?;
    let next = Cluster { config_version: 2, device_poll: PERIOD, ..(*world.cluster()).clone() };
    propose(world, 0, &Rc::new(next))?;
    until(world, token_timeout(world), "both switch", |world| {
        [0, 1].iter().all(|&host| version(world, host) == Some(2))
    })?;

    world.run_for(token_timeout(world) / 4)?;
    split(world, &[0]);

    until(world, within, "the other part acts", |world| {
        together(world, &[1]) && all_have_quorum(world, &[1])
    })?;
    heal(world)
}

/// The coordinator stalls and is cut off, and the other node goes on with the device. When the
/// coordinator wakes, its vote must have expired.
fn sleeper(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 4;
    world.run_for(within)?;

    let asleep = coordinator(world);
    let awake = deputy(world);
    lose_server(world, asleep, Duration::ZERO);
    world.stall(asleep, within);
    split(world, &[asleep]);

    world.run_for(within * 2)?;
    expect(world, all_have_quorum(world, &[awake]), "one node acts with the device")?;
    heal(world)
}

/// A node stalls, and wakes while the other one is waiting for the device's vote to count. The
/// waiting node must keep quorum.
fn short_stall(world: &mut World) -> Check {
    for (asleep, awake) in [(0, 1), (1, 0)] {
        let noticed_after = token_timeout(world) * 3;
        settle_and_disconnect(world, &[asleep], noticed_after)?;
        world.stall(asleep, token_timeout(world) * 3 / 2);
        let goes_on = |world: &World| world.installed.iter().any(|&(_, host)| host == awake);
        until(world, token_timeout(world) * 3, "the wait for the device ends", goes_on)?;
        world.run_for(token_timeout(world) * 8)?;
        kept_quorum(world, &[awake])?;
        heal(world)?;
    }
    Ok(())
}

/// The node without the vote becomes reachable again while the winner is still waiting for its vote
/// to count. The winner must keep quorum.
///
/// Each node wins twice, so that it is the coordinator the second time. That is the harder case:
/// the loser answers the heartbeats of a coordinator with the newer view that it has formed alone.
fn returning_loser(world: &mut World) -> Check {
    for (loser, winner) in [(0, 1), (0, 1), (1, 0), (1, 0)] {
        settle_and_disconnect(world, &[loser], Duration::ZERO)?;
        let paths = split(world, &[loser]);
        world.run_for(token_timeout(world) * 2)?;
        world.repair(&paths);
        world.run_for(token_timeout(world) * 8)?;
        kept_quorum(world, &[winner])?;
        heal(world)?;
    }
    Ok(())
}

/// Two of four nodes crash in quick succession. The server is *patient*, which means that it
/// answers only when all programs report the same members. The survivors must keep quorum.
fn two_losses(world: &mut World) -> Check {
    settle_and_disconnect(world, NO_HOSTS, Duration::ZERO)?;
    if let Some(device) = &mut world.quorum_device {
        device.is_patient = true;
    }

    world.crash(3);
    wait_together(world, token_timeout(world) * 2, &[0, 1, 2])?;
    world.run_for(token_timeout(world))?;
    world.crash(2);
    wait_together(world, token_timeout(world) * 10, &[0, 1])?;
    kept_quorum(world, &[0, 1])?;
    heal(world)
}

/// When one of two nodes leaves cleanly, the other one keeps the vote and its quorum.
fn departure(world: &mut World) -> Check {
    settle(world)?;
    world.run_for(token_timeout(world) * 2)?;

    // That also holds if the node returns and leaves again at once.
    for _ in 0..3 {
        leave(world, 1)?;
        wait_together(world, token_timeout(world) / 4, &[0])?;
        world.run_for(token_timeout(world) / 4)?;
        heal(world)?;
    }

    kept_quorum(world, &[0])
}

/// The deputy, which stands in for a silent coordinator, is cut off, and renews its own lease with
/// the device's votes. It then asks to leave, and loses the device. Its view would have enough
/// votes without the device, but no member answers its heartbeats, so its lease must not be
/// extended any more.
fn lost_while_leaving(world: &mut World) -> Check {
    settle(world)?;
    world.run_for(token_timeout(world) * 8)?;
    let leaving = deputy(world);
    split(world, &[leaving]);
    world.run_for(token_timeout(world) / 2)?;

    let accepted = world.command(leaving, Command::Leave { remove: true }).is_ok();
    expect(world, accepted, "it begins to leave")?;
    lose_server(world, leaving, Duration::ZERO);
    world.run_for(token_timeout(world) / 10)?;

    let lease = world.hosts[leaving].lease_page.until;
    expect(world, lease > world.now, "it had a lease by the device")?;
    world.run_for(token_timeout(world) / 3)?;
    expect(world, world.hosts[leaving].lease_page.until <= lease, "it extends its lease no more")
}

/// The coordinator gives up its lease when it accepts the view change for its own departure. It
/// then loses the device, which makes it count the votes again. The members' recent replies would
/// be enough for a new lease, but it must not get one.
fn lost_after_giving_up(world: &mut World) -> Check {
    settle(world)?;
    world.run_for(token_timeout(world) * 8)?;
    let leaving = coordinator(world);

    // The view change cannot end while its `RecoveryPlan` is lost.
    lose_frames(world, "RecoveryPlan", None);
    leave(world, leaving)?;
    let end = world.now + nanos(token_timeout(world));
    let has_given_up = world.run_while(end, |world| all_have_quorum(world, &[leaving]))?;
    expect(world, has_given_up, "it gives up its lease")?;

    // The program reports the loss at once. At its next timer the node would stop handing out
    // leases anyway, and the check would prove nothing.
    lose_server(world, leaving, Duration::ZERO);
    poll(world, leaving);
    expect(world, !all_have_quorum(world, &[leaving]), "it has no lease again")
}

/// Either of two nodes crashes and returns. The other one must never lose quorum.
fn without_pause(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 4;

    for victim in [0, 1] {
        world.run_for(within)?;
        world.lost_quorum.clear();
        world.crash(victim);
        wait_together(world, within, &[1 - victim])?;
        world.run_for(within)?;
        expect(world, all_have_quorum(world, &[1 - victim]), "one node acts with the device")?;
        heal(world)?;
        let lost = world.lost_quorum.len();
        expect(world, lost == 0, format!("{lost} losses of quorum, none expected"))?;
    }
    Ok(())
}
