//! Scenarios for the witness, with its real state machine and a faulty store (W-02 to W-08, W-11,
//! DW-06).
//!
//! The *witness* decides between two equal halves of a cluster. It is a log on shared storage, the
//! *store*, whose last *record* names the nodes that have its vote. Only a node that the last
//! record names may write the next one. A *program* on each node reads the log once per poll
//! period, and reports the vote to its daemon. An operator can *take* the vote for a node that the
//! record does not name. A node that the record names alone has a *sole vote*, which it keeps
//! even without the store.
//!
//! A `StoreAccess` describes the connection of one host to the store, with its delays and faults. A
//! node *acts* while it has quorum and an unexpired lease. Throughout each run, the simulator's
//! checkers verify that no two partitions have quorum at the same time.

use super::{
    Scenario,
    helpers::{
        PERCENT, all_have_quorum, coordinator, expect, heal, kept_quorum, leave, nothing_changed,
        others, propose, settle, split, together, until,
    },
    missed_switches::version,
};
use crate::{
    clock::{ERROR_MAX, PERFECT, nanos},
    cluster::Cluster,
    violation::Check,
    witness::{self, StoreAccess, all_have_votes, set_store_access, standing, withhold_installs},
    world::World,
};
use cman_node::Command;
use cman_types::VoteChange;
use cman_witness_log::Standing;
use core::time::Duration;
use std::rc::Rc;

/// The default token timeout of the product.
const TOKEN: Duration = Duration::from_millis(1800);
/// The default poll period of the product.
const POLL: Duration = Duration::from_secs(1);
/// Longer than all waits of these scenarios.
const LONG: Duration = Duration::from_secs(40);

/// One side of a split must act in a view of its own within this time.
const TAKEOVER_MAX: Duration = ms(7000);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A connection on which no request reaches the store.
pub(super) fn away() -> StoreAccess {
    StoreAccess { is_unreachable: true, ..StoreAccess::default() }
}

/// A scenario whose witness is on an ordinary store, and not on a shared disk.
fn scenario(
    name: &str,
    text: &'static str,
    cluster: Cluster,
    steps: impl Fn(&mut World) -> Check + Send + Sync + 'static,
) -> Scenario {
    on_store(witness::add, name, text, cluster, steps)
}

/// A scenario that begins when the cluster has formed and the vote counts on all nodes. `add`
/// creates the witness.
pub(super) fn on_store(
    add: fn(&mut World),
    name: &str,
    text: &'static str,
    cluster: Cluster,
    steps: impl Fn(&mut World) -> Check + Send + Sync + 'static,
) -> Scenario {
    Scenario::new(format!("witness-{name}"), text, cluster, move |world, _| {
        add(world);
        settle(world)?;
        wait_for_votes(world)?;
        steps(world)
    })
}

fn pair() -> Cluster {
    witness::cluster(2, TOKEN, POLL)
}

pub(super) fn all() -> Vec<Scenario> {
    let good = StoreAccess::default();
    // Each of these connections is tried with each way in which a node can fail.
    let stores = [
        ("fast", good),
        ("slow", StoreAccess { request_delay: ms(150), answer_delay: ms(150), ..good }),
        ("losing", StoreAccess { lost_answers: 5 * PERCENT, ..good }),
        (
            "failing",
            StoreAccess {
                failing_writes: 100 * PERCENT,
                request_delay: ms(150),
                answer_delay: ms(150),
                ..good
            },
        ),
    ];
    let text = "one of two nodes fails in each way: one continues in time, and keeps its quorum";
    let failures = stores.map(|(name, connection)| {
        scenario(&format!("{name}-store"), text, pair(), move |world| {
            each_failure(world, connection)
        })
    });

    let text = "two equal halves lose each other: one continues, and keeps its quorum";
    let halves = [4, 6].map(|nodes| {
        scenario(&format!("halves-of-{nodes}"), text, witness::cluster(nodes, TOKEN, POLL), halves)
    });

    let text = "the same if the coordinator's clock is fast, and the wait for the vote is long";
    let drift = scenario("drift", text, witness::cluster(4, TOKEN / 3, POLL * 2), drifting_half);

    let groups = [with_faults(), with_other_times(), with_sole_votes(), with_a_disk()];
    failures.into_iter().chain(halves).chain([drift]).chain(groups.into_iter().flatten()).collect()
}

/// Scenarios whose witness is on a shared disk.
fn with_a_disk() -> Vec<Scenario> {
    // The name, description, number of nodes and body of a scenario.
    type Case = (&'static str, &'static str, usize, fn(&mut World) -> Check);
    let cases: [Case; 9] = [
        ("fast", "one of two nodes fails in each way", 2, |world| {
            each_failure(world, StoreAccess::default())
        }),
        ("slow", "the same if each access takes 5 to 15 ms", 2, |world| {
            each_failure(
                world,
                StoreAccess { request_delay: ms(5), jitter: ms(5), ..StoreAccess::default() },
            )
        }),
        ("loaded", "each access takes 150 ms: both nodes keep the vote", 2, |world| {
            for host in 0..2 {
                set_store_access(
                    world,
                    host,
                    StoreAccess { request_delay: ms(150), ..StoreAccess::default() },
                );
            }
            world.run_for(LONG)?;
            expect(world, all_have_votes(world), "the vote counts")
        }),
        ("halves", "two equal halves lose each other: one keeps its quorum", 4, halves),
        ("away", "the disk is away for an hour: nothing happens", 2, store_away),
        ("survivor", "a survivor keeps its vote without the disk", 2, sole_survivor),
        ("taken", "the node that was away waits for an operator", 2, was_away),
        ("replaced", "a node that sees another disk loses the vote", 2, unmounted),
        ("unfinished", "a proposal from a short cut does not win later", 2, unfinished_proposal),
    ];
    let on_disk = |(name, text, nodes, steps): Case| {
        let cluster = witness::cluster(nodes, TOKEN, POLL);
        on_store(witness::add_disk, &format!("disk-{name}"), text, cluster, steps)
    };
    cases.into_iter().map(on_disk).collect()
}

/// On a disk, a node first proposes a record and then decides it. During a short split, host 0
/// proposes a record for itself alone, and cannot finish it. When host 0 dies long afterwards, that
/// old proposal must not keep the vote from host 1 (DW-06).
fn unfinished_proposal(world: &mut World) -> Check {
    let has_proposal = |world: &World| {
        let disk = world.witness.as_ref().and_then(|witness| witness.disk.as_ref());
        // Each host has its own slot on the disk.
        disk.and_then(|disk| disk.slots[0].state()).is_some_and(|state| state.accepted.is_some())
    };

    // A host that sees another disk cannot write to the witness. That keeps host 1 out from the
    // start, and stops host 0 as soon as its proposal is written.
    let other_disk = StoreAccess { is_unmounted: true, ..StoreAccess::default() };
    set_store_access(world, 1, other_disk);
    split(world, &[0]);
    world.run_while(world.now + nanos(LONG), |world| !has_proposal(world))?;
    set_store_access(world, 0, other_disk);
    heal(world)?;
    expect(world, has_proposal(world), "the proposal is unfinished")?;

    for host in 0..2 {
        set_store_access(world, host, StoreAccess::default());
    }

    world.run_for(LONG)?;
    wait_for_votes(world)?;
    world.crash(0);
    one_continues(world, TAKEOVER_MAX, &[&[1]])
}

/// Scenarios with sole votes (W-11).
fn with_sole_votes() -> Vec<Scenario> {
    vec![
        scenario(
            "sole-survivor",
            "without the store, a survivor keeps its vote over restarts, switches and visits",
            pair(),
            sole_survivor,
        ),
        scenario(
            "sole-vote-shared",
            "the partner has returned and wins the next split: the former survivor stops",
            pair(),
            |world| {
                host_0_wins_split(world)?;
                heal(world)?;
                until(world, LONG, "the vote counts on all nodes", all_have_votes)?;
                host_1_wins_split(world)
            },
        ),
        scenario(
            "sole-late-write",
            "a record for both nodes is on its way while the program restarts: no sole vote",
            pair(),
            late_shared_record,
        ),
        scenario(
            "declared-then-split",
            "two nodes declare the others off, and lose each other: the loser takes no sole vote",
            witness::cluster(5, TOKEN, POLL),
            split_after_declaration,
        ),
    ]
}

/// Host 0 gets a sole vote, and must then keep quorum without the store through each of the
/// following events.
fn sole_survivor(world: &mut World) -> Check {
    world.configurations_change = true;
    world.crash(1);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;

    // Its program restarts.
    set_store_access(world, 0, away());
    world.run_for(LONG)?;
    witness::restart(world, 0);
    world.run_for(LONG)?;

    // Its partner returns, also without the store. With the store, the partner would write a record
    // for both, which would end the sole vote (W-18).
    set_store_access(world, 1, away());
    world.start(1);
    until(world, LONG, "the partner joins", |world| acts_alone(world, &[0, 1]))?;
    world.run_for(LONG / 4)?;

    // The configuration changes.
    let next = Cluster { config_version: 2, ..(*world.cluster()).clone() };
    propose(world, 0, &Rc::new(next))?;
    until(world, LONG, "both switch", |world| (0..2).all(|host| version(world, host) == Some(2)))?;
    world.run_for(LONG / 4)?;

    // The partner is lost again, and the store returns.
    split(world, &[0]);
    until(world, LONG, "it acts alone again", |world| acts_alone(world, &[0]))?;
    set_store_access(world, 0, StoreAccess::default());
    world.run_for(LONG)?;
    kept_quorum(world, &[0])
}

/// Two of five nodes declare the others off, which lets them take the witness (W-08, R-209). Then
/// they lose each other. The loser must not use that declaration to take the vote from the winner
/// when it reaches the store again.
fn split_after_declaration(world: &mut World) -> Check {
    world.crash_together(&[2, 3, 4]);
    until(world, LONG, "two nodes are left", |world| together(world, &[0, 1]))?;
    let change = VoteChange::Expected { votes: 2 };
    let is_requested = world.command(0, Command::ChangeVotes { ticket: 1, change }).is_ok();
    expect(world, is_requested, "the others are declared off")?;
    world.run_for(LONG)?;

    host_1_wins_split(world)?;
    set_store_access(world, 1, away());
    set_store_access(world, 0, StoreAccess::default());
    world.run_for(LONG)?;
    expect(world, acts_alone(world, &[1]) && !all_have_quorum(world, &[0]), "only the winner acts")
}

/// Host 0 has a sole vote, and writes a record for both nodes, but that write is delayed. Its
/// program restarts, and still finds the old record. It must not take a sole vote again, because
/// the delayed record lets host 1 win the next split.
fn late_shared_record(world: &mut World) -> Check {
    host_0_wins_split(world)?;
    set_store_access(world, 0, StoreAccess { holds_writes: true, ..StoreAccess::default() });
    heal(world)?;
    until(world, LONG, "the partner joins", |world| acts_alone(world, &[0, 1]))?;

    split(world, &[0]);
    until(world, LONG, "it acts alone again", |world| acts_alone(world, &[0]))?;
    witness::restart(world, 0);
    world.run_for(LONG / 4)?;
    expect(world, acts_alone(world, &[0]), "reads alone give an ordinary vote")?;

    witness::execute_held_writes(world);
    host_1_wins_split(world)
}

/// Splits the hosts while only host 1 reaches the store, and waits until that host acts.
fn host_1_wins_split(world: &mut World) -> Check {
    set_store_access(world, 0, away());
    split(world, &[0]);
    until(world, LONG, "the node with the store acts", |world| acts_alone(world, &[1]))
}

fn with_faults() -> Vec<Scenario> {
    vec![
        scenario("away", "the store is away for an hour: nothing happens", pair(), store_away),
        scenario(
            "of-a-node-that-was-away",
            "only the node that went on last gets the vote after a restart, or an operator's word",
            pair(),
            was_away,
        ),
        scenario(
            "late-answers",
            "old answers reach a half whose vote was taken: it stops before the other one acts",
            witness::cluster(4, TOKEN, POLL),
            late_answers,
        ),
        scenario(
            "unmounted",
            "a node sees no next record, because it sees none at all: it has no vote",
            pair(),
            unmounted,
        ),
        scenario(
            "of-three-nodes",
            "with an odd number of votes it changes nothing",
            witness::cluster(3, TOKEN, POLL),
            odd_votes,
        ),
    ]
}

/// Scenarios in which only one of two nodes switches to another token timeout or poll period. The
/// winner of the vote must wait for as long as the loser's times require (W-07).
fn with_other_times() -> Vec<Scenario> {
    vec![
        scenario(
            "and-shorter-times",
            "the node with the old times loses the store: the other one waits for those",
            witness::cluster(2, ms(6000), ms(4000)),
            |world| {
                let new_token_and_poll = (ms(400), ms(200));
                missed_switch(world, new_token_and_poll, |world, _, old| {
                    set_store_access(world, old, away())
                })
            },
        ),
        scenario(
            "and-a-longer-poll",
            "the node with the new period votes and loses the store: the other one waits for it",
            pair(),
            |world| {
                missed_switch(world, (TOKEN, ms(10_000)), |world, new, _| {
                    // If a check fails here, the next wait reports it.
                    _ = world.run_for(ms(100));
                    set_store_access(world, new, away());
                })
            },
        ),
        scenario(
            "and-a-longer-token",
            "the node with the new token loses the store: it gets no long lease by the old vote",
            pair(),
            |world| {
                missed_switch(world, (ms(20_000), POLL), |world, new, _| {
                    set_store_access(world, new, away())
                })
            },
        ),
        scenario(
            "vote-across-a-switch",
            "a program hangs during the switch to a longer period: its old vote is refused",
            pair(),
            |world| {
                let host = coordinator(world);
                if let Some(witness) = &mut world.witness {
                    witness.hang(host, ms(1000));
                }
                world.run_for(POLL / 2)?;
                missed_switch(world, (TOKEN, ms(10_000)), |world, new, _| {
                    set_store_access(world, new, away())
                })
            },
        ),
    ]
}

/// Waits until the witness's vote counts on all nodes, and forgets the views and losses of quorum
/// so far.
pub(super) fn wait_for_votes(world: &mut World) -> Check {
    until(world, LONG, "the vote counts on all nodes", all_have_votes)?;
    world.installed.clear();
    world.lost_quorum.clear();
    Ok(())
}

/// Whether exactly these hosts share a view, and have quorum in it.
pub(super) fn acts_alone(world: &World, hosts: &[usize]) -> bool {
    together(world, hosts) && all_have_quorum(world, hosts)
}

/// `parts` lists the groups of hosts that may win. Checks that one of them acts in a view of its
/// own in time, and has never lost quorum. Then ends all faults.
pub(super) fn one_continues(world: &mut World, within: Duration, parts: &[&[usize]]) -> Check {
    until(world, within, "a part acts", |world| parts.iter().any(|part| acts_alone(world, part)))?;
    world.run_for(LONG / 4)?;
    let winner = parts.iter().find(|part| acts_alone(world, part)).copied().unwrap_or_default();
    expect(world, !winner.is_empty(), "it still acts")?;
    kept_quorum(world, winner)?;
    heal(world)
}

/// How one of two nodes fails.
enum Failure {
    Crash,
    Stall,
    /// It loses both its partner and the store.
    Isolation,
    /// It loses only its partner, so either node may win.
    Split,
    Departure,
    DaemonKilled,
}

/// Lets each of two nodes fail in each way, while both have this connection to the store. One node
/// must continue in time, without losing quorum (W-04, W-05).
fn each_failure(world: &mut World, connection: StoreAccess) -> Check {
    use Failure::{Crash, DaemonKilled, Departure, Isolation, Split, Stall};

    let failures = [Crash, Stall, Isolation, Split, Departure, DaemonKilled];

    for (index, failure) in (0..).zip(failures) {
        for victim in [0, 1] {
            for host in 0..2 {
                set_store_access(world, host, connection);
            }
            // Each kind of failure comes a seventh of a poll period later than the one before, so
            // that they hit different moments between two polls.
            world.run_for(LONG / 4 + POLL * index / 7)?;
            wait_for_votes(world)?;

            match failure {
                Crash => world.crash(victim),
                Stall => world.stall(victim, LONG),
                Isolation => {
                    set_store_access(world, victim, away());
                    split(world, &[victim]);
                }
                Split => _ = split(world, &[victim]),
                Departure => leave(world, victim)?,
                DaemonKilled => world.kill_daemon(victim),
            }

            let partner = [1 - victim];
            match failure {
                Crash | Stall | Isolation => one_continues(world, TAKEOVER_MAX, &[&partner])?,
                Split => one_continues(world, TAKEOVER_MAX, &[&[0], &[1]])?,
                // The partner is told that the node has ended, so it need not wait.
                Departure | DaemonKilled => one_continues(world, ms(1000), &[&partner])?,
            }
        }
    }
    Ok(())
}

/// The even hosts are split from the odd ones. Either half may win.
fn halves(world: &mut World) -> Check {
    let half: Vec<usize> = (0..world.hosts.len()).step_by(2).collect();
    let rest = others(world, &half);
    split(world, &half);
    one_continues(world, TAKEOVER_MAX, &[&half, &rest])
}

/// Two of four nodes crash. The other two must keep quorum during the wait for the vote, although
/// their clocks drift apart as fast as they may (W-04).
fn drifting_half(world: &mut World) -> Check {
    let fast = coordinator(world);
    let rest = others(world, &[fast]);
    let slow = rest[0];
    world.set_rate(fast, PERFECT + ERROR_MAX);
    world.set_rate(slow, PERFECT - ERROR_MAX);

    for &host in &rest[1..] {
        world.crash(host);
    }

    let mut half = [fast, slow];
    half.sort_unstable();
    one_continues(world, TAKEOVER_MAX, &[&half])
}

/// An hour without the store must not disturb a healthy cluster (W-03).
fn store_away(world: &mut World) -> Check {
    for host in 0..2 {
        set_store_access(world, host, away());
    }

    world.run_for(Duration::from_secs(3600))?;
    // The program knows that the store no longer confirms its vote.
    expect(world, standing(world, 0) == Some(Standing::Unconfirmed), "that is known")?;

    for host in 0..2 {
        set_store_access(world, host, StoreAccess::default());
    }

    until(world, ms(5000), "the vote returns", all_have_votes)?;
    nothing_changed(world)
}

/// Host 0 goes on alone and then crashes. Host 1 has missed that, so it must not get the vote by
/// itself (W-05), but only from an operator (W-08).
fn was_away(world: &mut World) -> Check {
    world.crash(1);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;

    world.crash(0);
    world.start(1);
    world.run_for(LONG)?;
    let is_behind = matches!(standing(world, 1), Some(Standing::Behind(_)));
    expect(world, is_behind && !all_have_quorum(world, &[1]), "the node that was away waits")?;

    // Host 0, in contrast, may start alone.
    world.crash(1);
    world.start(0);
    until(world, LONG, "the last node starts alone", |world| acts_alone(world, &[0]))?;

    // Host 1 starts again, apart from host 0, and an operator takes the vote for it.
    split(world, &[0]);
    world.start(1);
    world.run_for(LONG / 4)?;
    taken_by(world, &[1], |_| Ok(()))
}

/// An operator takes the vote for `hosts`, although the other nodes are still running. `meanwhile`
/// runs as soon as the new record exists. The other nodes must stop before `hosts` act, which the
/// checkers verify.
fn taken_by(world: &mut World, hosts: &[usize], meanwhile: impl Fn(&mut World) -> Check) -> Check {
    let records = |world: &World| world.witness.as_ref().map(|witness| witness.records.len());
    let before = records(world);
    let end = world.now + nanos(LONG);
    if let Some(witness) = &mut world.witness {
        witness.take(hosts[0]);
    }
    world.run_while(end, |world| records(world) == before)?;
    meanwhile(world)?;
    until(world, LONG, "the side acts that has taken it", |world| acts_alone(world, hosts))
}

/// Splits the hosts while only host 0 reaches the store. When that host acts, host 1 gets the store
/// back.
fn host_0_wins_split(world: &mut World) -> Check {
    set_store_access(world, 1, away());
    split(world, &[0]);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;
    set_store_access(world, 1, StoreAccess::default());
    world.run_for(POLL * 2)
}

/// The store's answers to one half take longer and longer, so they still confirm its vote after an
/// operator has taken it. The vote must expire by when each request was sent, and not by when its
/// answer arrives (W-04). Each half has two nodes, because a sole vote does not expire.
fn late_answers(world: &mut World) -> Check {
    let (winners, losers) = ([0, 1], [2, 3]);
    let connect = |world: &mut World, half: [usize; 2], access| {
        for host in half {
            set_store_access(world, host, access);
        }
    };
    connect(world, losers, away());
    split(world, &winners);
    until(world, LONG, "one half acts", |world| acts_alone(world, &winners))?;
    connect(world, losers, StoreAccess::default());

    for answer_delay in [ms(600), ms(1300)] {
        connect(world, winners, StoreAccess { answer_delay, ..StoreAccess::default() });
        world.run_for(POLL * 5)?;
    }

    // The winners still get the answers that are on their way, and then lose the store.
    taken_by(world, &losers, |world| {
        world.run_for(ms(1300))?;
        connect(world, winners, away());
        Ok(())
    })
}

/// Host 0 sees an empty store, and so no newer record. It must not take that as a confirmation of
/// its vote (W-03).
fn unmounted(world: &mut World) -> Check {
    host_0_wins_split(world)?;
    set_store_access(world, 0, StoreAccess { is_unmounted: true, ..StoreAccess::default() });
    taken_by(world, &[1], |_| Ok(()))
}

/// Three nodes cannot split evenly, so the witness makes no difference: two nodes have quorum
/// without it, and one node has none with it (W-02).
fn odd_votes(world: &mut World) -> Check {
    for host in 0..3 {
        set_store_access(world, host, away());
    }

    world.crash(2);
    one_continues(world, TOKEN * 2, &[&[0, 1]])?;

    for host in 0..3 {
        set_store_access(world, host, StoreAccess::default());
    }

    wait_for_votes(world)?;
    world.crash_together(&[1, 2]);
    world.run_for(LONG)?;
    expect(world, !all_have_quorum(world, &[0]), "one of three nodes does not act")
}

/// The coordinator switches to this token timeout and poll period, and is cut off before the other
/// node does. Then `disconnect` takes the store from one of them. It is called with the host that
/// has the new times, and the host that has the old ones.
fn missed_switch(
    world: &mut World,
    (token, device_poll): (Duration, Duration),
    disconnect: fn(&mut World, usize, usize),
) -> Check {
    world.configurations_change = true;

    // The two configurations will differ, so the checkers only watch for a split brain.
    for host in &mut world.hosts {
        host.observed = false;
    }

    let new = coordinator(world);
    let end = world.now + nanos(LONG);
    let next = Cluster { config_version: 2, token, device_poll, ..(*world.cluster()).clone() };
    withhold_installs(world);
    propose(world, new, &Rc::new(next))?;
    world.run_while(end, |world| version(world, new) == Some(1))?;

    split(world, &[new]);
    disconnect(world, new, 1 - new);
    until(world, LONG, "the node with the store acts", |world| {
        acts_alone(world, &[0]) || acts_alone(world, &[1])
    })?;
    expect(world, version(world, 1 - new) == Some(1), "one has missed the switch")
}
