//! The witness, with its real state machine and a faulty store (W-02 to W-08, W-11, DW-06).

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, expect, heal, kept_quorum, leave, nothing_changed, others, propose,
        settle, split, together, until,
    },
    missed_switches::version,
};
use crate::{
    clock::{ERROR_MAX, PERFECT, nanos},
    cluster::Cluster,
    violation::Check,
    witness::{self, Way, all_have_votes, set_way, standing, withhold_installs},
    world::World,
};
use cman_node::Command;
use cman_types::{FeatureLevel, VoteChange};
use cman_witness_log::Standing;
use core::time::Duration;
use std::rc::Rc;

/// The defaults of the product.
const TOKEN: Duration = Duration::from_millis(1800);
const POLL: Duration = Duration::from_secs(1);
/// Longer than all waits of these scenarios.
const LONG: Duration = Duration::from_secs(40);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(super) fn away() -> Way {
    Way { is_away: true, ..Way::default() }
}

/// A scenario that begins with a whole cluster on which the vote counts.
fn scenario(
    name: &str,
    text: &'static str,
    cluster: Cluster,
    play: impl Fn(&mut World) -> Check + Send + Sync + 'static,
) -> Scenario {
    on_store(witness::add, name, text, cluster, play)
}

pub(super) fn on_store(
    add: fn(&mut World),
    name: &str,
    text: &'static str,
    cluster: Cluster,
    play: impl Fn(&mut World) -> Check + Send + Sync + 'static,
) -> Scenario {
    Scenario::new(format!("witness-{name}"), text, cluster, move |world, _| {
        add(world);
        settle(world)?;
        wait_for_votes(world)?;
        play(world)
    })
}

fn pair() -> Cluster {
    witness::cluster(2, TOKEN, POLL)
}

pub(super) fn all() -> Vec<Scenario> {
    let good = Way::default();
    let stores = [
        ("fast", good),
        ("slow", Way { there: ms(150), back: ms(150), ..good }),
        ("losing", Way { lost: 50_000, ..good }),
        ("failing", Way { failing: 1_000_000, there: ms(150), back: ms(150), ..good }),
    ];
    let text = "one of two nodes fails in each way: one continues in time, and keeps its quorum";
    let tables = stores.map(|(name, way)| {
        scenario(&format!("{name}-store"), text, pair(), move |world| each_failure(world, way))
    });
    let text = "two equal halves lose each other: one continues, and keeps its quorum";
    let halves = [4, 6].map(|nodes| {
        scenario(&format!("halves-of-{nodes}"), text, witness::cluster(nodes, TOKEN, POLL), halves)
    });
    let text = "the same if the coordinator's clock is fast, and the wait for the vote is long";
    let drift = scenario("drift", text, witness::cluster(4, TOKEN / 3, POLL * 2), drifting_half);
    let others = [with_faults(), with_other_times(), with_sole_votes(), with_a_disk()];
    tables.into_iter().chain(halves).chain([drift]).chain(others.into_iter().flatten()).collect()
}

fn with_a_disk() -> Vec<Scenario> {
    type Case = (&'static str, &'static str, usize, fn(&mut World) -> Check);
    let cases: [Case; 9] = [
        ("fast", "one of two nodes fails in each way", 2, |it| each_failure(it, Way::default())),
        ("slow", "the same if each access takes 5 to 15 ms", 2, |world| {
            each_failure(world, Way { there: ms(5), jitter: ms(5), ..Way::default() })
        }),
        ("loaded", "each access takes 150 ms: both nodes keep the vote", 2, |world| {
            (0..2).for_each(|host| set_way(world, host, Way { there: ms(150), ..Way::default() }));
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
    let on_disk = |(name, text, nodes, play): Case| {
        let cluster = witness::cluster(nodes, TOKEN, POLL);
        let cluster = Cluster { feature_level: FeatureLevel::DISK_WITNESS, ..cluster };
        on_store(witness::add_disk, &format!("disk-{name}"), text, cluster, play)
    };
    cases.into_iter().map(on_disk).collect()
}

/// DW-06: host 0 proposes a record for itself, and cannot finish it. Long afterwards it dies.
fn unfinished_proposal(world: &mut World) -> Check {
    let has_proposal = |world: &World| {
        let disk = world.witness.as_ref().and_then(|witness| witness.disk.as_ref());
        disk.and_then(|disk| disk.slots[0].state()).is_some_and(|it| it.accepted.is_some())
    };
    let other_disk = Way { is_unmounted: true, ..Way::default() };
    set_way(world, 1, other_disk);
    split(world, &[0]);
    world.run_while(world.now + nanos(LONG), |world| !has_proposal(world))?;
    set_way(world, 0, other_disk);
    heal(world)?;
    expect(world, has_proposal(world), "the proposal is unfinished")?;
    (0..2).for_each(|host| set_way(world, host, Way::default()));
    world.run_for(LONG)?;
    wait_for_votes(world)?;
    world.crash(0);
    one_continues(world, ms(7000), &[&[1]])
}

/// W-11.
fn with_sole_votes() -> Vec<Scenario> {
    let pair = || Cluster { feature_level: FeatureLevel::SOLE_VOTE, ..pair() };
    vec![
        scenario(
            "sole-takeovers",
            "one of two nodes fails in each way, with sole votes",
            pair(),
            |world| each_failure(world, Way::default()),
        ),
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
                first_wins(world)?;
                heal(world)?;
                until(world, LONG, "the vote counts on all nodes", all_have_votes)?;
                second_wins(world)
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
            Cluster { feature_level: FeatureLevel::SOLE_VOTE, ..witness::cluster(5, TOKEN, POLL) },
            split_after_declaration,
        ),
        scenario(
            "sole-taken",
            "a survivor that reaches the store stops after a false declaration",
            pair(),
            was_away,
        ),
    ]
}

fn sole_survivor(world: &mut World) -> Check {
    world.configurations_change = true;
    world.crash(1);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;
    set_way(world, 0, away());
    world.run_for(LONG)?;
    witness::restart(world, 0);
    world.run_for(LONG)?;
    // A partner that reaches the store would get the vote (W-18).
    set_way(world, 1, away());
    world.start(1);
    until(world, LONG, "the partner joins", |world| acts_alone(world, &[0, 1]))?;
    world.run_for(LONG / 4)?;
    let next = Cluster { config_version: 2, ..(*world.cluster()).clone() };
    propose(world, 0, &Rc::new(next))?;
    until(world, LONG, "both switch", |world| (0..2).all(|it| version(world, it) == Some(2)))?;
    world.run_for(LONG / 4)?;
    split(world, &[0]);
    until(world, LONG, "it acts alone again", |world| acts_alone(world, &[0]))?;
    set_way(world, 0, Way::default());
    world.run_for(LONG)?;
    kept_quorum(world, &[0])
}

/// W-08, R-209.
fn split_after_declaration(world: &mut World) -> Check {
    world.crash_together(&[2, 3, 4]);
    until(world, LONG, "two nodes are left", |world| together(world, &[0, 1]))?;
    let change = VoteChange::Expected { votes: 2 };
    let is_requested = world.command(0, Command::ChangeVotes { ticket: 1, change }).is_ok();
    expect(world, is_requested, "the others are declared off")?;
    world.run_for(LONG)?;
    second_wins(world)?;
    set_way(world, 1, away());
    set_way(world, 0, Way::default());
    world.run_for(LONG)?;
    expect(world, acts_alone(world, &[1]) && !all_claim(world, &[0]), "only the winner acts")
}

fn late_shared_record(world: &mut World) -> Check {
    first_wins(world)?;
    set_way(world, 0, Way { holds_writes: true, ..Way::default() });
    heal(world)?;
    until(world, LONG, "the partner joins", |world| acts_alone(world, &[0, 1]))?;
    split(world, &[0]);
    until(world, LONG, "it acts alone again", |world| acts_alone(world, &[0]))?;
    witness::restart(world, 0);
    world.run_for(LONG / 4)?;
    expect(world, acts_alone(world, &[0]), "reads alone give an ordinary vote")?;
    witness::execute_held_writes(world);
    second_wins(world)
}

/// Only host 1 reaches the store during a split. The checkers notice if both act.
fn second_wins(world: &mut World) -> Check {
    set_way(world, 0, away());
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
            "old answers reach a node whose vote was taken: it stops before the other one acts",
            pair(),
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

/// W-07: in each, one of two nodes misses the switch.
fn with_other_times() -> Vec<Scenario> {
    vec![
        scenario(
            "and-shorter-times",
            "the node with the old times loses the store: the other one waits for those",
            witness::cluster(2, ms(6000), ms(4000)),
            |world| {
                missed_switch(world, (ms(400), ms(200)), |world, _, old| {
                    set_way(world, old, away())
                })
            },
        ),
        scenario(
            "and-a-longer-poll",
            "the node with the new period votes and loses the store: the other one waits for it",
            pair(),
            |world| {
                missed_switch(world, (TOKEN, ms(10_000)), |world, new, _| {
                    let _broken = world.run_for(ms(100));
                    set_way(world, new, away());
                })
            },
        ),
        scenario(
            "and-a-longer-token",
            "the node with the new token loses the store: it gets no long lease by the old vote",
            pair(),
            |world| {
                missed_switch(world, (ms(20_000), POLL), |world, new, _| {
                    set_way(world, new, away())
                })
            },
        ),
        scenario(
            "vote-across-a-switch",
            "a program hangs during the switch to a longer period: its old vote is refused",
            pair(),
            |world| {
                let host = coordinator(world);
                world.witness.iter_mut().for_each(|witness| witness.hang(host, ms(1000)));
                world.run_for(POLL / 2)?;
                missed_switch(world, (TOKEN, ms(10_000)), |world, new, _| {
                    set_way(world, new, away())
                })
            },
        ),
    ]
}

pub(super) fn wait_for_votes(world: &mut World) -> Check {
    until(world, LONG, "the vote counts on all nodes", all_have_votes)?;
    world.installed.clear();
    world.lost_quorum.clear();
    Ok(())
}

pub(super) fn acts_alone(world: &World, hosts: &[usize]) -> bool {
    together(world, hosts) && all_claim(world, hosts)
}

/// One of the parts acts in its own view in time, and has never lost its quorum.
pub(super) fn one_continues(world: &mut World, within: Duration, parts: &[&[usize]]) -> Check {
    until(world, within, "a part acts", |world| parts.iter().any(|it| acts_alone(world, it)))?;
    world.run_for(LONG / 4)?;
    let winner = parts.iter().find(|part| acts_alone(world, part)).copied().unwrap_or_default();
    expect(world, !winner.is_empty(), "it still acts")?;
    kept_quorum(world, winner)?;
    heal(world)
}

/// W-04, W-05.
fn each_failure(world: &mut World, way: Way) -> Check {
    for (failure, victim) in (0..6).flat_map(|failure| [(failure, 0), (failure, 1)]) {
        (0..2).for_each(|host| set_way(world, host, way));
        world.run_for(LONG / 4 + POLL * failure / 7)?;
        wait_for_votes(world)?;
        let other = [1 - victim];
        let (mut within, mut parts) = (ms(7000), vec![&other[..]]);
        match failure {
            0 => world.crash(victim),
            1 => world.stall(victim, LONG),
            2 => {
                set_way(world, victim, away());
                split(world, &[victim]);
            }
            3 => {
                split(world, &[victim]);
                parts = vec![&[0], &[1]];
            }
            4 => within = leave(world, victim).map(|()| ms(1000))?,
            _ => {
                world.kill_daemon(victim);
                within = ms(1000);
            }
        }
        one_continues(world, within, &parts)?;
    }
    Ok(())
}

fn halves(world: &mut World) -> Check {
    let half: Vec<usize> = (0..world.hosts.len()).step_by(2).collect();
    let rest = others(world, &half);
    split(world, &half);
    one_continues(world, ms(7000), &[&half, &rest])
}

/// W-04.
fn drifting_half(world: &mut World) -> Check {
    let fast = coordinator(world);
    let slow = others(world, &[fast]);
    world.set_rate(fast, PERFECT + ERROR_MAX);
    world.set_rate(slow[0], PERFECT - ERROR_MAX);
    slow[1..].iter().for_each(|&host| world.crash(host));
    let mut half = [fast, slow[0]];
    half.sort_unstable();
    one_continues(world, ms(7000), &[&half])
}

/// W-03.
fn store_away(world: &mut World) -> Check {
    (0..2).for_each(|host| set_way(world, host, away()));
    world.run_for(Duration::from_secs(3600))?;
    expect(world, standing(world, 0) == Some(Standing::Unconfirmed), "that is known")?;
    (0..2).for_each(|host| set_way(world, host, Way::default()));
    until(world, ms(5000), "the vote returns", all_have_votes)?;
    nothing_changed(world)
}

/// W-05, W-08.
fn was_away(world: &mut World) -> Check {
    world.crash(1);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;
    world.crash(0);
    world.start(1);
    world.run_for(LONG)?;
    let is_behind = matches!(standing(world, 1), Some(Standing::Behind(_)));
    expect(world, is_behind && !all_claim(world, &[1]), "the node that was away waits")?;
    world.crash(1);
    world.start(0);
    until(world, LONG, "the last node starts alone", |world| acts_alone(world, &[0]))?;
    split(world, &[0]);
    world.start(1);
    world.run_for(LONG / 4)?;
    taken_by(world, 1, |_| Ok(()))
}

/// An operator takes the witness although the other node runs. The checkers notice if both act.
fn taken_by(world: &mut World, host: usize, meanwhile: impl Fn(&mut World) -> Check) -> Check {
    let records = |world: &World| world.witness.as_ref().map(|witness| witness.records.len());
    let (before, end) = (records(world), world.now + nanos(LONG));
    world.witness.iter_mut().for_each(|witness| witness.take(host));
    world.run_while(end, |world| records(world) == before)?;
    meanwhile(world)?;
    until(world, LONG, "the node acts that has taken it", |world| acts_alone(world, &[host]))
}

/// Only host 0 reaches the store during a split, and then both do.
fn first_wins(world: &mut World) -> Check {
    set_way(world, 1, away());
    split(world, &[0]);
    until(world, LONG, "one node acts", |world| acts_alone(world, &[0]))?;
    set_way(world, 1, Way::default());
    world.run_for(POLL * 2)
}

/// W-04: the answers come more and more slowly, so a vote by their arrival would never end.
fn late_answers(world: &mut World) -> Check {
    first_wins(world)?;
    for back in [ms(600), ms(1300)] {
        set_way(world, 0, Way { back, ..Way::default() });
        world.run_for(POLL * 5)?;
    }
    taken_by(world, 1, |world| {
        world.run_for(ms(1300))?;
        set_way(world, 0, away());
        Ok(())
    })
}

/// W-03.
fn unmounted(world: &mut World) -> Check {
    first_wins(world)?;
    set_way(world, 0, Way { is_unmounted: true, ..Way::default() });
    taken_by(world, 1, |_| Ok(()))
}

/// W-02.
fn odd_votes(world: &mut World) -> Check {
    (0..3).for_each(|host| set_way(world, host, away()));
    world.crash(2);
    one_continues(world, TOKEN * 2, &[&[0, 1]])?;
    (0..3).for_each(|host| set_way(world, host, Way::default()));
    wait_for_votes(world)?;
    world.crash_together(&[1, 2]);
    world.run_for(LONG)?;
    expect(world, !all_claim(world, &[0]), "one of three nodes does not act")
}

/// The coordinator switches to this token and period, and is cut off before the other node does.
/// `then` gets the hosts with the new times and with the old ones. The checkers notice if both act.
fn missed_switch(
    world: &mut World,
    (token, device_poll): (Duration, Duration),
    then: fn(&mut World, usize, usize),
) -> Check {
    world.configurations_change = true;
    world.hosts.iter_mut().for_each(|host| host.observed = false);
    let (new, end) = (coordinator(world), world.now + nanos(LONG));
    let next = Cluster { config_version: 2, token, device_poll, ..(*world.cluster()).clone() };
    withhold_installs(world);
    propose(world, new, &Rc::new(next))?;
    world.run_while(end, |world| version(world, new) == Some(1))?;
    split(world, &[new]);
    then(world, new, 1 - new);
    until(world, LONG, "the node with the store acts", |world| {
        acts_alone(world, &[0]) || acts_alone(world, &[1])
    })?;
    expect(world, version(world, 1 - new) == Some(1), "one has missed the switch")
}
