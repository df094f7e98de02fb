//! The healthy side gets the vote of the witness, and everything recovers after a hang of its store
//! (W-17, W-18, DW-01).

use cman_types::FeatureLevel;
use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{all_claim, expect, kept_quorum, leave, others, split, token, until},
    witness::{acts_alone, away, on_store, one_continues, wait_for_votes},
};
use crate::{
    cluster::Cluster,
    violation::Check,
    witness::{self, Way, all_have_votes, set_way},
    world::{Cable, World},
};

const TOKEN: Duration = Duration::from_millis(1800);
const POLL: Duration = Duration::from_secs(1);
/// Longer than all waits of these scenarios.
const LONG: Duration = Duration::from_secs(40);
/// The time of a takeover without a delay, and the delay for each fault.
const TAKEOVER: Duration = Duration::from_secs(7);
const DELAY: Duration = Duration::from_secs(2);

pub(super) fn all() -> Vec<Scenario> {
    let cluster = |nodes, token, feature_level| Cluster {
        feature_level,
        ..witness::cluster(nodes, token, POLL)
    };
    let pair = cluster(2, TOKEN, FeatureLevel::SOLE_VOTE);
    let slow_pair = cluster(2, TOKEN * 6, FeatureLevel::WITNESS);
    let four = cluster(4, TOKEN, FeatureLevel::SOLE_VOTE);
    let cases: [(&str, &str, &Cluster, PlainPlay); 13] = [
        ("pulled-cable", "W-17: the node with a carrier wins", &pair, pulled_cable),
        (
            "long-token-tie",
            "W-17: the same with a long token, at level 2",
            &slow_pair,
            pulled_cable,
        ),
        ("dead-port", "W-17: the node whose pings are answered wins", &pair, dead_port),
        (
            "gateway-down",
            "W-17: without a gateway, a pulled cable still loses",
            &pair,
            gateway_down,
        ),
        ("blocked-port", "W-17: a port that blocks after a flap loses", &pair, blocked_port),
        ("switch-down", "W-17: all lose their carrier, and one side wins", &pair, switch_down),
        (
            "delayed-takeover",
            "W-17: a delay never costs the survivor's quorum",
            &pair,
            dead_partner,
        ),
        ("unplugged-start", "W-17: both start, and the healthy one wins", &pair, unplugged_start),
        ("unplugged-half", "W-17: the half with working cables wins", &four, unplugged_half),
        ("long-hang", "DW-01: the vote is steady after a hang of any length", &pair, long_hang),
        ("handover", "W-18: the partner gets the vote of a node without a store", &pair, handover),
        ("handover-split", "W-18: a vote that was handed over is not sole", &pair, handover_split),
        ("no-handover", "W-18: a partner that cannot write gets no vote", &pair, useless_partner),
    ];
    let stores = [("", witness::add as fn(&mut World)), ("disk-", witness::add_disk)];
    let mut scenarios = Vec::new();
    for (prefix, add) in stores {
        for (name, text, cluster, play) in cases {
            scenarios.push(on_store(add, &format!("{prefix}{name}"), text, cluster.clone(), play));
        }
    }
    scenarios
}

/// Hits each node in turn, at different moments of the poll. The store is closer to the victim, so
/// it would win a fair race.
fn each_victim_loses(
    world: &mut World,
    extra: Duration,
    fault: fn(&mut World, usize) -> Check,
) -> Check {
    for round in 0..6_u8 {
        let victim = usize::from(round % 2);
        set_way(world, victim, Way::default());
        set_way(world, 1 - victim, Way { there: Duration::from_millis(20), ..Way::default() });
        world.run_for(LONG + POLL * round.into() / 7)?;
        wait_for_votes(world)?;
        fault(world, victim)?;
        one_continues(world, TAKEOVER + (token(world) - TOKEN) * 2 + extra, &[&[1 - victim]])?;
    }
    Ok(())
}

fn pulled_cable(world: &mut World) -> Check {
    each_victim_loses(world, Duration::ZERO, |world, victim| {
        world.set_cable(victim, Cable::Pulled);
        Ok(())
    })
}

fn dead_port(world: &mut World) -> Check {
    each_victim_loses(world, Duration::ZERO, |world, victim| {
        world.set_cable(victim, Cable::DeadPort);
        Ok(())
    })
}

fn gateway_down(world: &mut World) -> Check {
    each_victim_loses(world, DELAY, |world, victim| {
        world.set_gateway_down(true);
        world.run_for(LONG)?;
        expect(world, all_have_votes(world) && world.installed.is_empty(), "nothing happens")?;
        world.set_cable(victim, Cable::Pulled);
        Ok(())
    })
}

/// The carrier returns at once, but the spanning tree blocks the port. No ping notices it.
fn blocked_port(world: &mut World) -> Check {
    each_victim_loses(world, Duration::ZERO, |world, victim| {
        split(world, &[victim]);
        world.set_cable(victim, Cable::Pulled);
        world.run_for(TOKEN / 4)?;
        world.set_cable(victim, Cable::Works);
        Ok(())
    })
}

fn switch_down(world: &mut World) -> Check {
    world.set_cable(0, Cable::Pulled);
    world.set_cable(1, Cable::Pulled);
    one_continues(world, TAKEOVER + DELAY * 2, &[&[0], &[1]])
}

/// The nodes have a direct cable, which loses its carrier with the partner. The gateway is down.
fn dead_partner(world: &mut World) -> Check {
    for (failure, victim) in [(0, 0), (0, 1), (1, 0), (1, 1), (2, 0), (2, 1)] {
        world.set_gateway_down(true);
        world.run_for(LONG)?;
        wait_for_votes(world)?;
        match failure {
            0 => world.crash(victim),
            1 => leave(world, victim)?,
            _ => world.kill_daemon(victim),
        }
        world.run_for(POLL / 10)?;
        world.set_cable(1 - victim, Cable::Pulled);
        let within = if failure == 0 { TAKEOVER + DELAY * 2 } else { POLL };
        one_continues(world, within, &[&[1 - victim]])?;
    }
    Ok(())
}

fn unplugged_start(world: &mut World) -> Check {
    world.crash_together(&[0, 1]);
    world.set_cable(0, Cable::Pulled);
    world.run_for(LONG)?;
    world.start(0);
    world.run_for(POLL / 2)?;
    world.start(1);
    until(world, LONG, "the node with a carrier acts", |world| acts_alone(world, &[1]))
}

fn unplugged_half(world: &mut World) -> Check {
    // The switch of these two has lost its uplink, so they still reach each other.
    let cut_off = [0, 1];
    for host in cut_off {
        world.hosts[host].cable = Cable::DeadPort;
        world.hosts[host].unplugged_at = world.now;
    }
    split(world, &cut_off);
    one_continues(world, TAKEOVER, &[&others(world, &cut_off)])
}

fn long_hang(world: &mut World) -> Check {
    for (seconds, hosts) in [(20, &[0][..]), (150, &[0]), (1000, &[0, 1])] {
        hosts.iter().for_each(|host| world.set_store_hanging(*host, true));
        world.run_for(Duration::from_secs(seconds))?;
        hosts.iter().for_each(|host| world.set_store_hanging(*host, false));
        until(world, TAKEOVER, "the vote returns", all_have_votes)?;
        let end = world.now + crate::clock::nanos(LONG);
        let has_lapsed = world.run_while(end, all_have_votes)?;
        expect(world, !has_lapsed, "the vote stays")?;
    }
    kept_quorum(world, &[0, 1])?;
    world.crash(1);
    one_continues(world, TAKEOVER, &[&[0]])
}

/// Host 0 runs alone and loses the store, and then host 1 joins.
fn join_survivor_without_store(world: &mut World) -> Check {
    world.crash(1);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;
    world.run_for(LONG / 4)?;
    world.set_store_hanging(0, true);
    world.run_for(LONG)?;
    world.start(1);
    until(world, LONG, "the partner joins", |world| acts_alone(world, &[0, 1]))
}

fn handover(world: &mut World) -> Check {
    for variant in 0..3 {
        join_survivor_without_store(world)?;
        if variant == 2 {
            // The new program has never seen the log.
            witness::restart(world, 0);
        }
        world.run_for(LONG / 4)?;
        world.lost_quorum.clear();
        if variant == 1 {
            world.crash(0);
        } else {
            leave(world, 0)?;
        }
        one_continues(world, TAKEOVER, &[&[1]])?;
        wait_for_votes(world)?;
    }
    Ok(())
}

/// The checkers notice if both act.
fn handover_split(world: &mut World) -> Check {
    join_survivor_without_store(world)?;
    world.run_for(LONG / 4)?;
    split(world, &[0]);
    world.run_for(LONG)?;
    expect(world, acts_alone(world, &[1]) && !all_claim(world, &[0]), "only the partner acts")
}

fn useless_partner(world: &mut World) -> Check {
    for way in [away(), Way { holds_writes: true, ..Way::default() }] {
        set_way(world, 1, way);
        join_survivor_without_store(world)?;
        world.run_for(LONG)?;
    }
    world.crash(1);
    world.run_for(LONG)?;
    kept_quorum(world, &[0])
}
