//! Scenarios in which the vote of the witness has to go to the healthy side of a split.
//!
//! The witness is a log on shared storage (its "store"), whose last record names the nodes that
//! have its vote. After a split, both sides race to write the next record. A side that sees a
//! network fault of its own, such as a lost carrier or unanswered pings to the gateway, delays its
//! write, and so loses (W-17). A node that has the vote but has lost the store lets its partner
//! write for it (W-18). The vote also has to recover after a hang of the store (DW-01).
//!
//! A node "acts" when it has quorum. A "token" is the token timeout, after which a silent member
//! counts as dead.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{all_have_quorum, expect, kept_quorum, leave, others, split, token_timeout, until},
    witness::{acts_alone, away, on_store, one_continues, wait_for_votes},
};
use crate::{
    cluster::Cluster,
    violation::Check,
    witness::{self, StoreAccess, all_have_votes, set_store_access},
    world::{Cable, World},
};

const TOKEN: Duration = Duration::from_millis(1800);
/// How often the witness program of each node reads the log.
const POLL: Duration = Duration::from_secs(1);
/// Longer than all waits of these scenarios.
const LONG: Duration = Duration::from_secs(40);
/// How long a takeover may last if the winner sees no network fault of its own.
const TAKEOVER: Duration = Duration::from_secs(7);
/// How much longer it may last for each such fault.
const DELAY: Duration = Duration::from_secs(2);

pub(super) fn all() -> Vec<Scenario> {
    let pair = witness::cluster(2, TOKEN, POLL);
    let slow_pair = witness::cluster(2, TOKEN * 6, POLL);
    let four = witness::cluster(4, TOKEN, POLL);

    let cases: [(&str, &str, &Cluster, PlainSteps); 13] = [
        ("pulled-cable", "W-17: the node with a carrier wins", &pair, pulled_cable),
        ("long-token-tie", "W-17: the same with a long token", &slow_pair, pulled_cable),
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

    // Each case runs with an object store and with a shared disk.
    let stores = [("", witness::add as fn(&mut World)), ("disk-", witness::add_disk)];
    let mut scenarios = Vec::new();
    for (prefix, add) in stores {
        for (name, text, cluster, steps) in cases {
            scenarios.push(on_store(add, &format!("{prefix}{name}"), text, cluster.clone(), steps));
        }
    }
    scenarios
}

/// Applies `fault` to each node of a pair in turn, at different moments of the poll period. The
/// other node must take over, which `one_continues` checks, and may need `extra` time beyond the
/// usual. The victim has the faster path to the store, so it would win a fair race.
fn each_victim_loses(
    world: &mut World,
    extra: Duration,
    fault: fn(&mut World, usize) -> Check,
) -> Check {
    for round in 0..6_u8 {
        let victim = usize::from(round % 2);
        let survivor = 1 - victim;
        set_store_access(world, victim, StoreAccess::default());
        let slow_path =
            StoreAccess { request_delay: Duration::from_millis(20), ..StoreAccess::default() };
        set_store_access(world, survivor, slow_path);
        // Each round shifts the fault by a further seventh of the poll period.
        world.run_for(LONG + POLL * round.into() / 7)?;
        wait_for_votes(world)?;

        fault(world, victim)?;
        // `TAKEOVER` applies to the usual token, and grows by twice the amount by which a token is
        // longer.
        let within = TAKEOVER + (token_timeout(world) - TOKEN) * 2 + extra;
        one_continues(world, within, &[&[survivor]])?;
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

/// The carrier returns at once, but the spanning tree blocks the port. The pings to the gateway do
/// not show that, so the recent loss of the carrier has to decide.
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
    // Either node may win. Each sees two faults: no carrier, and no answer to its pings.
    one_continues(world, TAKEOVER + DELAY * 2, &[&[0], &[1]])
}

/// The nodes are connected by a direct cable, so the survivor loses its carrier when its partner
/// stops. The gateway is down too. So the survivor sees two faults of its own, and must still keep
/// quorum.
fn dead_partner(world: &mut World) -> Check {
    enum Stop {
        Crash,
        Leave,
        KillDaemon,
    }

    for stop in [Stop::Crash, Stop::Leave, Stop::KillDaemon] {
        for victim in [0, 1] {
            let survivor = 1 - victim;
            world.set_gateway_down(true);
            world.run_for(LONG)?;
            wait_for_votes(world)?;

            match stop {
                Stop::Crash => world.crash(victim),
                Stop::Leave => leave(world, victim)?,
                Stop::KillDaemon => world.kill_daemon(victim),
            }
            world.run_for(POLL / 10)?;
            world.set_cable(survivor, Cable::Pulled);

            // Except after a crash, the survivor is told that its partner has stopped.
            let within = if matches!(stop, Stop::Crash) { TAKEOVER + DELAY * 2 } else { POLL };
            one_continues(world, within, &[&[survivor]])?;
        }
    }
    Ok(())
}

fn unplugged_start(world: &mut World) -> Check {
    world.crash_together(&[0, 1]);
    world.set_cable(0, Cable::Pulled);
    world.run_for(LONG)?;

    // The unplugged node has a head start.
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

/// The store hangs for one node or for both. Afterwards the vote must return, and not lapse again.
fn long_hang(world: &mut World) -> Check {
    for (seconds, hosts) in [(20, &[0][..]), (150, &[0]), (1000, &[0, 1])] {
        for &host in hosts {
            world.set_store_hanging(host, true);
        }
        world.run_for(Duration::from_secs(seconds))?;
        for &host in hosts {
            world.set_store_hanging(host, false);
        }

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

/// Host 0 has the vote but no store, so host 1 writes for it. Host 1 must then be able to go on
/// alone, however host 0 ends.
fn handover(world: &mut World) -> Check {
    #[derive(PartialEq)]
    enum Ending {
        Leave,
        Crash,
        /// The witness program restarts before the node leaves, so it has never seen the log.
        RestartAndLeave,
    }

    for ending in [Ending::Leave, Ending::Crash, Ending::RestartAndLeave] {
        join_survivor_without_store(world)?;
        if ending == Ending::RestartAndLeave {
            witness::restart(world, 0);
        }
        world.run_for(LONG / 4)?;
        world.lost_quorum.clear();

        if ending == Ending::Crash {
            world.crash(0);
        } else {
            leave(world, 0)?;
        }
        one_continues(world, TAKEOVER, &[&[1]])?;
        wait_for_votes(world)?;
    }
    Ok(())
}

/// After the handover, host 0 must no longer rely on the vote that it once had alone.
fn handover_split(world: &mut World) -> Check {
    join_survivor_without_store(world)?;
    world.run_for(LONG / 4)?;
    split(world, &[0]);
    world.run_for(LONG)?;
    expect(world, acts_alone(world, &[1]) && !all_have_quorum(world, &[0]), "only the partner acts")
}

/// Host 1 cannot reach the store, or its writes fail. Host 0 must keep the vote, and so survive the
/// crash of host 1.
fn useless_partner(world: &mut World) -> Check {
    for broken_path in [away(), StoreAccess { holds_writes: true, ..StoreAccess::default() }] {
        set_store_access(world, 1, broken_path);
        join_survivor_without_store(world)?;
        world.run_for(LONG)?;
    }
    world.crash(1);
    world.run_for(LONG)?;
    kept_quorum(world, &[0])
}
