//! The end of a view's sequence: which messages are delivered, and that all members agree.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{coordinator, expect, heal, others, settle, token, wait_together},
    message_helpers::{
        delivered_in_order, deliveries_of, none_delivered, nothing_installed, paths, send, stats,
        wait_delivered, wait_for_moment, wait_stage,
    },
};
use crate::{
    checkers::messages::{Key, Phase},
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    host::ProposalStage,
    network::Quality,
    triggers::{TriggerPoint, TriggeredFault},
    violation::{Check, Violation},
    world::World,
};

/// An undisturbed message is delivered everywhere within this time.
const SOON: Duration = Duration::from_millis(50);

type Play = fn(&mut World) -> Check;

pub(super) fn all() -> Vec<Scenario> {
    let cases: [(&str, &'static str, usize, Play); 7] = [
        // R-25 (c), P3.
        (
            "resend-next-view",
            "a sender that missed the order records goes through two views: no repetition",
            5,
            resend_next_view,
        ),
        // P2, P6.
        (
            "two-orders",
            "sides that part without order records end their view in orders of their own",
            5,
            two_orders,
        ),
        // R-25 (b), P5.
        (
            "beyond-the-hole",
            "a message died with its sender and the coordinator: nor do its effects come",
            6,
            beyond_the_hole,
        ),
        //
        (
            "early-recovered",
            "some members cannot get a message: no view before they have it",
            6,
            early_recovered,
        ),
        // R-26, R-53o.
        (
            "early-free",
            "members that delivered a message still have it for one that did not get it",
            5,
            early_free,
        ),
        //
        (
            "deaf-flush",
            "an order record of the crashed coordinator arrives while the view ends: it is ignored",
            5,
            deaf_flush,
        ),
        //
        (
            "skip-then-meet",
            "a plan with a hole fails; a member that can fill the hole is in the next one",
            6,
            skip_then_meet,
        ),
    ];
    let make = |(name, text, nodes, play): (&str, &'static str, usize, Play)| {
        Scenario::new(name, text, Cluster::plain(nodes), move |world: &mut World, _: &mut Prng| {
            settle(world)?;
            world.start_delivery_log();
            play(world)
        })
    };
    cases.into_iter().map(make).collect()
}

/// The coordinator, and the others in the order of their ids.
fn cast(world: &World) -> (usize, Vec<usize>) {
    let first = coordinator(world);
    (first, others(world, &[first]))
}

/// As many of the cast as a scenario names; there are.
fn named<const N: usize>(hosts: &[usize]) -> Result<[usize; N], Violation> {
    let wrong = || Violation::new("scenario", &[], format!("not {N} but {hosts:?}"));
    <[usize; N]>::try_from(hosts).map_err(|_| wrong())
}

/// All paths between these, both ways, are mended.
fn reunite(world: &mut World, a: &[usize], b: &[usize]) {
    world.mend(&paths(a, b));
    world.mend(&paths(b, a));
}

fn resend_next_view(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [near, near_too, sender, far] = named(&rest)?;
    let (here, there) = ([first, near, near_too], [sender, far]);
    world.cut(&paths(&here, &there));
    let key = send(world, sender, 100)?;
    wait_delivered(world, SOON, &here, key)?;
    none_delivered(world, &there, key, "the sender's side does not receive the order records")?;
    world.cut(&paths(&there, &here));
    wait_together(world, token(world) * 4, &there)?;
    let own: Vec<u64> = deliveries_of(world, sender, key).map(|delivery| delivery.number).collect();
    expect(world, own == [0], format!("delivered without an order record: {own:?}"))?;
    world.crash(far);
    wait_together(world, token(world) * 4, &[sender])?;
    reunite(world, &here, &there);
    heal(world)?;
    world.run_for(token(world))?;
    delivered_in_order(world, &[first, near, near_too, sender], &[key])
}

fn two_orders(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [near, low, middle, high] = named(&rest)?;
    let (here, there) = ([first, near], [low, middle, high]);
    world.cut(&paths(&here, &there));
    let one = send(world, high, 100)?;
    wait_delivered(world, SOON, &here, one)?;
    let two = send(world, low, 100)?;
    wait_delivered(world, SOON, &here, two)?;
    let safe = world.send_message(middle, 100, true);
    world.run_for(SOON)?;
    world.cut(&paths(&there, &here));
    wait_together(world, token(world) * 4, &here)?;
    wait_together(world, token(world) * 4, &there)?;
    let Some(safe) = safe else { return expect(world, false, "a safe message is taken") };
    delivered_in_order(world, &here, &[one, two, safe])?;
    // By the senders' ids: the safe one's is in between.
    delivered_in_order(world, &there, &[two, safe, one])?;
    let late = |key: Key, hosts: &[usize], world: &World| {
        let mut all = hosts.iter().flat_map(|&host| deliveries_of(world, host, key));
        all.all(|delivery| delivery.phase == Phase::Transitional)
    };
    // Messages whose order may differ elsewhere come after the transitional event where the
    // coordinator was lost. Safe messages do so everywhere.
    let after = late(one, &there, world) && late(two, &there, world);
    expect(world, after, "the side without coordinator delivered it before")?;
    let after = late(safe, &here, world) && late(safe, &there, world);
    expect(world, after, "a safe message that is not stable comes after the event")?;
    reunite(world, &here, &there);
    heal(world)?;
    delivered_in_order(world, &here, &[one, two, safe])?;
    delivered_in_order(world, &there, &[two, safe, one])
}

fn beyond_the_hole(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [sender, reader, a, b, c] = named(&rest)?;
    let (lost, left) = ([first, sender, reader], [a, b, c]);
    world.cut(&paths(&[sender], &left));
    world.cut(&paths(&left, &lost));
    let seven = send(world, sender, 100)?;
    wait_delivered(world, SOON, &lost, seven)?;
    world.mend(&paths(&[sender], &left));
    let next = send(world, sender, 100)?;
    let effect = send(world, reader, 100)?;
    wait_delivered(world, SOON, &lost, next)?;
    wait_delivered(world, SOON, &lost, effect)?;
    let requests_sent =
        |world: &World| left.iter().all(|&host| stats(world, host).requested_units > 0);
    wait_for_moment(world, SOON, "the others request what they lack", requests_sent)?;
    let holes = world.coverage.count(CoveragePoint::Holes);
    world.crash_together(&lost);
    let own = send(world, b, 100)?;
    wait_together(world, token(world) * 4, &left)?;
    wait_delivered(world, SOON, &left, own)?;
    for key in [seven, next, effect] {
        none_delivered(world, &left, key, "what lies in the hole or may rest on it is left out")?;
    }
    let counted = world.coverage.count(CoveragePoint::Holes) - holes;
    expect(world, counted == 1, format!("{counted} holes counted, not one"))?;
    heal(world)
}

fn early_recovered(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [sender, a, b, c, d] = named(&rest)?;
    let (have, lack) = ([first, a, b], [c, d]);
    lack.iter().for_each(|&host| world.network.data.close(host));
    let key = send(world, sender, 100)?;
    wait_delivered(world, SOON, &have, key)?;
    world.crash(sender);
    wait_stage(world, token(world) * 2, &[first], ProposalStage::Recover)?;
    world.run_for(token(world) / 2)?;
    nothing_installed(world, "two members lack a message")?;
    // Now only the dead have it.
    world.crash_together(&have);
    lack.iter().for_each(|&host| world.network.data.open(host));
    wait_together(world, token(world) * 6, &lack)?;
    none_delivered(world, &lack, key, "no member has the message any more")?;
    heal(world)
}

fn early_free(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [sender, a, b, late] = named(&rest)?;
    world.network.data.close(late);
    let key = send(world, sender, 100)?;
    wait_delivered(world, SOON, &[first, sender, a, b], key)?;
    // They no longer wait for it with their messages (R-55o).
    world.run_for(SOON * 4)?;
    world.crash_together(&[first, sender]);
    wait_stage(world, token(world) * 3, &[a, b, late], ProposalStage::Recover)?;
    none_delivered(world, &[late], key, "its data port is blocked")?;
    world.network.data.open(late);
    wait_together(world, token(world) * 2, &[a, b, late])?;
    delivered_in_order(world, &[a, b, late], &[key])?;
    let end = deliveries_of(world, late, key).all(|delivery| delivery.phase != Phase::Working);
    expect(world, end, "it comes with the end of the view")?;
    heal(world)
}

fn deaf_flush(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [a, b, sender, slow] = named(&rest)?;
    let left = [a, b, sender, slow];
    let sent = stats(world, sender).sent_units;
    let key = send(world, sender, 100)?;
    wait_for_moment(world, SOON, "it is sent", |world| stats(world, sender).sent_units > sent)?;
    // Messages that the coordinator sends from here on take longer than its crash detection.
    let away = token(world) * 135 / 100;
    let usual = world.network.quality;
    world.network.quality = Quality { latency: away, ..Quality::QUIET };
    wait_delivered(world, SOON, &[first], key)?;
    let sent_at = world.now;
    world.crash(first);
    world.network.quality = usual;
    wait_stage(world, token(world) * 13 / 10, &left, ProposalStage::Flush)?;
    // The others have replied; they wait for a member whose replies are lost.
    let lost = paths(&[slow], &[a, b, sender]);
    world.cut(&lost);
    let arrives = sent_at + nanos(away + SOON);
    world.run_until(arrives)?;
    nothing_installed(world, "one member has not answered")?;
    none_delivered(world, &left, key, "nothing is delivered while a view ends")?;
    world.mend(&lost);
    wait_together(world, token(world) / 2, &left)?;
    delivered_in_order(world, &left, &[key])?;
    let unordered = left.iter().all(|&host| deliveries_of(world, host, key).all(|h| h.number == 0));
    expect(world, unordered, "the order record that came too late counts for nothing")?;
    heal(world)
}

fn skip_then_meet(world: &mut World) -> Check {
    let (first, rest) = cast(world);
    let [proposer, quick, slow, holder, sender] = named(&rest)?;
    let (lack, left) = ([proposer, quick, slow], [quick, slow, holder]);
    // They receive the order records, but not the units that they request.
    world.cut(&paths(&[sender, holder], &lack));
    world.cut(&paths(&[proposer, slow], &[first]));
    world.network.data.close(slow);
    let key = send(world, sender, 100)?;
    wait_delivered(world, SOON, &[first], key)?;
    let sent = stats(world, quick).sent_units;
    let behind = send(world, quick, 100)?;
    wait_for_moment(world, SOON, "it is sent", |world| stats(world, quick).sent_units > sent)?;
    world.cut(&[(quick, first)]);
    wait_delivered(world, SOON, &[first, holder], behind)?;
    world.crash_together(&[first, sender]);
    // The member that could fill the hole is unreachable: the next in line plans without it, and
    // crashes. One member holds everything that this plan requires, another does not.
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, 1);
    let holes = world.coverage.count(CoveragePoint::Holes);
    let dead = |world: &World| !world.hosts[proposer].is_alive();
    wait_for_moment(world, token(world) * 13 / 10, "a plan is sent", dead)?;
    let counted = world.coverage.count(CoveragePoint::Holes) - holes;
    expect(world, counted == 1, format!("{counted} holes planned for, not one"))?;
    world.mend(&paths(&[holder], &lack));
    world.network.data.open(slow);
    wait_stage(world, token(world) * 2, &left, ProposalStage::Recover)?;
    nothing_installed(world, "the proposer has crashed")?;
    none_delivered(world, &[quick, slow], behind, "nothing is delivered while a view ends")?;
    wait_together(world, token(world), &left)?;
    delivered_in_order(world, &left, &[key, behind])?;
    heal(world)
}
