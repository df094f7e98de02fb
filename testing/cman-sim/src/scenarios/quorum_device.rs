//! A quorum device that votes for one part of the cluster at a time.

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, deputy, expect, heal, kept_quorum, leave, lose_frames, propose,
        settle, split, status, together, token, until, wait_together,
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

pub(super) fn all() -> Vec<Scenario> {
    with_faults().into_iter().chain(with_departures()).collect()
}

fn with_faults() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "device-of-one-part",
            "the votes of a device that no configuration names give quorum to one of two parts",
            with_device(3, 2, false),
            |world, _| one_part(world),
        ),
        Scenario::new(
            "device-and-fewer-votes",
            "a part that has quorum by the device alone is asked to expect fewer votes: it refuses",
            with_device(3, 2, false),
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
            with_device(2, 1, true),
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
            with_device(2, 1, true),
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
            with_device(2, 1, true),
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
            with_device(3, 2, true),
            |world, _| lost_while_leaving(world),
        ),
        Scenario::new(
            "device-lost-after-giving-up",
            "votes are counted again on a node that has given up its lease: it gets no other",
            with_device(3, 2, true),
            |world, _| lost_after_giving_up(world),
        ),
        Scenario::new(
            "device-and-a-departure",
            "one of two nodes leaves: the other one keeps the vote, and waits for nothing",
            with_device(2, 1, true),
            |world, _| departure(world),
        ),
    ]
}

/// `configured`: whether the nodes expect the votes of the device from the start.
fn with_device(nodes: usize, device_votes: u32, configured: bool) -> Cluster {
    Cluster {
        device_votes,
        device_configured: configured,
        device_poll: PERIOD,
        ..Cluster::plain(nodes)
    }
}

/// A new vote counts after six tokens.
pub(super) fn with_slow_device(nodes: usize) -> Cluster {
    let cluster = with_device(nodes, 1, true);
    Cluster { device_poll: cluster.token * 2, ..cluster }
}

/// The cluster is whole, and the vote counts. From then on the server never votes for these hosts.
fn settle_against(world: &mut World, losers: &[usize], noticed_after: Duration) -> Check {
    settle(world)?;
    world.run_for(token(world) * 8)?;
    losers.iter().for_each(|&host| lose_server(world, host, noticed_after));
    Ok(())
}

/// The program on a host loses the server until everything is healed.
pub(super) fn lose_server(world: &mut World, host: usize, noticed_after: Duration) {
    let (node, noticed_at) = (world.hosts[host].node, world.now + nanos(noticed_after));
    world.quorum_device.iter_mut().for_each(|it| it.disconnect(node, noticed_at, Real::MAX));
}

/// Waits until three nodes have agreed to expect the two votes of the device.
fn expect_device(world: &mut World) -> Check {
    settle(world)?;
    let expects = |world: &World| {
        let expected = |&host: &usize| Some(status(world, host)?.expected_votes);
        world.living().iter().all(|host| expected(host) == Some(5))
    };
    until(world, token(world) * 4, "the votes of the device are expected", expects)
}

/// Before a device votes, the nodes agree to expect its votes.
fn one_part(world: &mut World) -> Check {
    expect_device(world)?;
    let within = token(world) * 4;
    for _ in 0..4 {
        let paths = split(world, &[2]);
        wait_together(world, within, &[0, 1])?;
        wait_together(world, within, &[2])?;
        // The checkers notice if both parts act.
        let one_acts = |world: &World| all_claim(world, &[2]) || all_claim(world, &[0, 1]);
        until(world, within * 10, "the part acts for which the device votes", one_acts)?;
        world.mend(&paths);
        heal(world)?;
    }
    Ok(())
}

/// the two would need the device no longer, and the third node would not know that.
fn fewer_votes(world: &mut World) -> Check {
    expect_device(world)?;
    let within = token(world) * 40;
    split(world, &[2]);
    wait_together(world, within, &[0, 1])?;
    until(world, within, "the device votes for the two", |world| all_claim(world, &[0, 1]))?;
    let change = VoteChange::Expected { votes: 3 };
    let result = world.command(0, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))?;
    // The checkers notice if the two still act then.
    until(world, within, "the device votes for the third", |world| all_claim(world, &[2]))?;
    heal(world)
}

/// of two sides with quorum, one gives way.
fn two_quorums_meet(world: &mut World) -> Check {
    settle(world)?;
    let paths = split(world, &[3, 4]);
    let within = token(world) * 4;
    wait_together(world, within, &[3, 4])?;
    wait_together(world, within, &[0, 1, 2])?;
    world.votes.administrator_overrode = true;
    let change = VoteChange::Expected { votes: 2 };
    let result = world.command(3, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))?;
    until(world, within, "both sides act", |world| all_claim(world, &[0, 1, 2, 3, 4]))?;
    world.mend(&paths);
    heal(world)
}

fn pulled_cable(world: &mut World) -> Check {
    settle(world)?;
    let (within, noticed_after) = (token(world) * 8, world.cluster().device_poll * 8 / 5);
    for (loser, winner) in [(0, 1), (1, 0)] {
        world.run_for(within)?;
        split(world, &[loser]);
        until(world, within * 40, "one part acts", |world| {
            together(world, &[winner]) && all_claim(world, &[winner])
        })?;
        // The one that acts loses the server, which gives the vote to the other one at once.
        lose_server(world, winner, noticed_after);
        // The checkers notice if both parts act.
        until(world, within, "the other part acts", |world| all_claim(world, &[loser]))?;
        heal(world)?;
    }
    Ok(())
}

fn hanging_program(world: &mut World) -> Check {
    world.quorum_device.iter_mut().for_each(|device| device.is_dated = true);
    let within = token(world) * 8;
    settle_against(world, &[], Duration::ZERO)?;
    split(world, &[0]);
    let acts_alone = |world: &World, host| together(world, &[host]) && all_claim(world, &[host]);
    until(world, within * 40, "one part acts", |world| {
        acts_alone(world, 0) || acts_alone(world, 1)
    })?;
    let hanging = usize::from(acts_alone(world, 1));
    lose_server(world, hanging, within * 2);
    // The checkers notice if both parts act.
    until(world, within, "the other part acts", |world| acts_alone(world, 1 - hanging))?;
    heal(world)
}

/// The other part waits only for the new period.
fn shorter_poll(world: &mut World) -> Check {
    world.quorum_device.iter_mut().for_each(|device| device.is_dated = true);
    let within = token(world) * 8;
    settle_against(world, &[0], within * 2)?;
    // By the new period its polls are outdated, so they have no effect.
    world.run_for(PERIOD * 2)?;
    let next = Cluster { config_version: 2, device_poll: PERIOD, ..(*world.cluster()).clone() };
    propose(world, 0, &Rc::new(next))?;
    until(world, token(world), "both switch", |world| {
        [0, 1].iter().all(|&host| version(world, host) == Some(2))
    })?;
    world.run_for(token(world) / 4)?;
    split(world, &[0]);
    // The checkers notice if both parts act.
    until(world, within, "the other part acts", |world| {
        together(world, &[1]) && all_claim(world, &[1])
    })?;
    heal(world)
}

fn sleeper(world: &mut World) -> Check {
    settle(world)?;
    let within = token(world) * 4;
    world.run_for(within)?;
    let (asleep, awake) = (coordinator(world), deputy(world));
    lose_server(world, asleep, Duration::ZERO);
    world.stall(asleep, within);
    split(world, &[asleep]);
    // The checkers notice if it acts when it wakes up.
    world.run_for(within * 2)?;
    expect(world, all_claim(world, &[awake]), "one node acts with the device")?;
    heal(world)
}

fn short_stall(world: &mut World) -> Check {
    for (asleep, awake) in [(0, 1), (1, 0)] {
        settle_against(world, &[asleep], token(world) * 3)?;
        world.stall(asleep, token(world) * 3 / 2);
        let goes_on = |world: &World| world.installed.iter().any(|&(_, host)| host == awake);
        until(world, token(world) * 3, "the wait for the device ends", goes_on)?;
        world.run_for(token(world) * 8)?;
        kept_quorum(world, &[awake])?;
        heal(world)?;
    }
    Ok(())
}

/// Each node wins twice, the second time as the coordinator: only then the loser answers its
/// heartbeats with the newer view.
fn returning_loser(world: &mut World) -> Check {
    for (loser, winner) in [(0, 1), (0, 1), (1, 0), (1, 0)] {
        settle_against(world, &[loser], Duration::ZERO)?;
        let paths = split(world, &[loser]);
        world.run_for(token(world) * 2)?;
        world.mend(&paths);
        world.run_for(token(world) * 8)?;
        kept_quorum(world, &[winner])?;
        heal(world)?;
    }
    Ok(())
}

fn two_losses(world: &mut World) -> Check {
    settle_against(world, &[], Duration::ZERO)?;
    world.quorum_device.iter_mut().for_each(|device| device.is_patient = true);
    world.crash(3);
    wait_together(world, token(world) * 2, &[0, 1, 2])?;
    world.run_for(token(world))?;
    world.crash(2);
    wait_together(world, token(world) * 10, &[0, 1])?;
    kept_quorum(world, &[0, 1])?;
    heal(world)
}

fn departure(world: &mut World) -> Check {
    settle(world)?;
    world.run_for(token(world) * 2)?;
    // It also keeps the vote when the other one returns and leaves again at once.
    for _ in 0..3 {
        leave(world, 1)?;
        wait_together(world, token(world) / 4, &[0])?;
        world.run_for(token(world) / 4)?;
        heal(world)?;
    }
    kept_quorum(world, &[0])
}

/// The view of the deputy would have quorum without the device, but no member grants.
fn lost_while_leaving(world: &mut World) -> Check {
    settle(world)?;
    world.run_for(token(world) * 8)?;
    let leaving = deputy(world);
    split(world, &[leaving]);
    world.run_for(token(world) / 2)?;
    let accepted = world.command(leaving, Command::Leave { remove: true }).is_ok();
    expect(world, accepted, "it begins to leave")?;
    lose_server(world, leaving, Duration::ZERO);
    world.run_for(token(world) / 10)?;
    let lease = world.hosts[leaving].lease_page.until;
    expect(world, lease > world.now, "it had a lease by the device")?;
    world.run_for(token(world) / 3)?;
    expect(world, world.hosts[leaving].lease_page.until <= lease, "it extends its lease no more")
}

/// The coordinator still has the grants of all when it accepts the ballot of its departure.
fn lost_after_giving_up(world: &mut World) -> Check {
    settle(world)?;
    world.run_for(token(world) * 8)?;
    let leaving = coordinator(world);
    lose_frames(world, "RecoveryPlan", None);
    leave(world, leaving)?;
    let end = world.now + nanos(token(world));
    let has_given_up = world.run_while(end, |world| all_claim(world, &[leaving]))?;
    expect(world, has_given_up, "it gives up its lease")?;
    // With its next timer it would stop being a hub.
    lose_server(world, leaving, Duration::ZERO);
    poll(world, leaving);
    expect(world, !all_claim(world, &[leaving]), "it has no lease again")
}

fn without_pause(world: &mut World) -> Check {
    settle(world)?;
    let within = token(world) * 4;
    for victim in [0, 1] {
        world.run_for(within)?;
        world.lost_quorum.clear();
        world.crash(victim);
        wait_together(world, within, &[1 - victim])?;
        world.run_for(within)?;
        expect(world, all_claim(world, &[1 - victim]), "one node acts with the device")?;
        heal(world)?;
        let lost = world.lost_quorum.len();
        expect(world, lost == 0, format!("{lost} losses of quorum, none expected"))?;
    }
    Ok(())
}
