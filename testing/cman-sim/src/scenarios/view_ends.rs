//! Scenarios about which messages are delivered when a view ends, and in which order.
//!
//! A sender multicasts its message, and the coordinator gives it a sequence number in an *order
//! record*. When the view changes, the members report what they have, and the proposer sends a
//! *plan* of the messages that all of them must still deliver. A sequence number is a *hole* if no
//! surviving member has both its record and its message. A *safe* message is normally delivered
//! only when all members have it. Messages whose fate on the other side of a partition is unknown
//! are delivered after the *transitional* event, which tells the application that the view is about
//! to change.
//!
//! P2 to P6 are the guarantees of delivery in the specification. T is the token timeout, after
//! which a silent member counts as dead.
//!
//! `paths(a, b)` are the one-way paths from the hosts `a` to the hosts `b`. `send` returns a key
//! that identifies the message. Messages use the data port of a host, so closing that port leaves
//! the host in its view for a while, but without messages.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{SAFE, coordinator, expect, heal, others, settle, token_timeout, wait_together},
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

/// The sequence number with which a message is delivered if it has no order record.
const UNORDERED: u64 = 0;

/// The size of each message, in bytes.
const SMALL: usize = 100;

/// An undisturbed message is delivered everywhere within this time.
const SOON: Duration = Duration::from_millis(50);

type Steps = fn(&mut World) -> Check;

pub(super) fn all() -> Vec<Scenario> {
    // The name, description, number of nodes and body of each scenario.
    let cases: [(&str, &'static str, usize, Steps); 7] = [
        (
            "resend-next-view",
            "a sender that missed the order records goes through two views: no repetition",
            5,
            resend_next_view,
        ),
        (
            "two-orders",
            "sides that part without order records end their view in orders of their own",
            5,
            two_orders,
        ),
        (
            "beyond-the-hole",
            "a message died with its sender and the coordinator: nor do its effects come",
            6,
            beyond_the_hole,
        ),
        (
            "early-recovered",
            "some members cannot get a message: no view before they have it",
            6,
            early_recovered,
        ),
        (
            "early-free",
            "members that delivered a message still have it for one that did not get it",
            5,
            early_free,
        ),
        (
            "deaf-flush",
            "an order record of the crashed coordinator arrives while the view ends: it is ignored",
            5,
            late_order_record,
        ),
        (
            "skip-then-meet",
            "a plan with a hole fails; a member that can fill the hole is in the next one",
            6,
            hole_is_filled_in_next_plan,
        ),
    ];
    let make = |(name, text, nodes, steps): (&str, &'static str, usize, Steps)| {
        Scenario::new(name, text, Cluster::plain(nodes), move |world: &mut World, _: &mut Prng| {
            settle(world)?;
            world.start_delivery_log();
            steps(world)
        })
    };
    cases.into_iter().map(make).collect()
}

/// Returns the coordinator, and the other hosts in the order of their ids.
fn coordinator_and_others(world: &World) -> (usize, Vec<usize>) {
    let coordinator = coordinator(world);
    (coordinator, others(world, &[coordinator]))
}

/// Within this time after the coordinator's crash, another member has begun a view change.
fn crash_detection_time(world: &World) -> Duration {
    token_timeout(world) * 13 / 10
}

/// Converts `hosts` to an array, so that a scenario can give each host a name.
fn into_array<const N: usize>(hosts: &[usize]) -> Result<[usize; N], Violation> {
    let wrong = || Violation::new("scenario", &[], format!("not {N} but {hosts:?}"));
    <[usize; N]>::try_from(hosts).map_err(|_| wrong())
}

/// Restores all paths between the hosts in `a` and those in `b`, in both directions.
fn reunite(world: &mut World, a: &[usize], b: &[usize]) {
    world.repair(&paths(a, b));
    world.repair(&paths(b, a));
}

/// A sender never gets the order record of its message, which the majority has delivered. It
/// delivers the message itself when its view ends, and goes through two more views. It must not
/// send the message again after the merge (R-25 (c), P3).
fn resend_next_view(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [a, b, sender, companion] = into_array(&rest)?;
    let majority = [coordinator, a, b];
    let minority = [sender, companion];

    // The message reaches the majority, but nothing comes back.
    world.cut(&paths(&majority, &minority));
    let key = send(world, sender, SMALL)?;
    wait_delivered(world, SOON, &majority, key)?;
    none_delivered(world, &minority, key, "the sender's side does not receive the order records")?;

    world.cut(&paths(&minority, &majority));
    wait_together(world, token_timeout(world) * 4, &minority)?;
    let numbers: Vec<u64> =
        deliveries_of(world, sender, key).map(|delivery| delivery.number).collect();
    expect(
        world,
        numbers == [UNORDERED],
        format!("delivered without an order record: {numbers:?}"),
    )?;

    world.crash(companion);
    wait_together(world, token_timeout(world) * 4, &[sender])?;
    reunite(world, &majority, &minority);
    heal(world)?;
    world.run_for(token_timeout(world))?;
    delivered_in_order(world, &[coordinator, a, b, sender], &[key])
}

/// Three messages are ordered, but only the coordinator's side gets the order records. After the
/// partition each side delivers all three, in an order of its own. The application must be able to
/// tell that the order may differ (P2, P6).
fn two_orders(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [near, low, middle, high] = into_array(&rest)?;
    let with_records = [coordinator, near];
    let without_records = [low, middle, high];

    // The three senders are named after their node ids. They send in another order: high, low,
    // middle.
    world.cut(&paths(&with_records, &without_records));
    let first = send(world, high, SMALL)?;
    wait_delivered(world, SOON, &with_records, first)?;
    let second = send(world, low, SMALL)?;
    wait_delivered(world, SOON, &with_records, second)?;
    let safe = world.send_message(middle, SMALL, SAFE);
    world.run_for(SOON)?;

    world.cut(&paths(&without_records, &with_records));
    wait_together(world, token_timeout(world) * 4, &with_records)?;
    wait_together(world, token_timeout(world) * 4, &without_records)?;
    let Some(safe) = safe else { return expect(world, false, "a safe message is taken") };
    delivered_in_order(world, &with_records, &[first, second, safe])?;
    // Without order records, messages are delivered in the order of their senders' ids: low,
    // middle, high.
    delivered_in_order(world, &without_records, &[second, safe, first])?;

    let is_transitional = |key: Key, hosts: &[usize], world: &World| {
        let mut all = hosts.iter().flat_map(|&host| deliveries_of(world, host, key));
        all.all(|delivery| delivery.phase == Phase::Transitional)
    };
    // On the side without the coordinator, all messages come after the transitional event. The
    // safe message does so on both sides.
    let after = is_transitional(first, &without_records, world)
        && is_transitional(second, &without_records, world);
    expect(world, after, "the side without coordinator delivered it before")?;
    let after = is_transitional(safe, &with_records, world)
        && is_transitional(safe, &without_records, world);
    expect(world, after, "a safe message that is not stable comes after the event")?;

    // The merge must not deliver anything again.
    reunite(world, &with_records, &without_records);
    heal(world)?;
    delivered_in_order(world, &with_records, &[first, second, safe])?;
    delivered_in_order(world, &without_records, &[second, safe, first])
}

/// A message reaches only nodes that then crash, so it leaves a hole. The survivors have two later
/// messages that may depend on it: the next one of the same sender, and one from a node that has
/// read it. They must deliver neither (R-25 (b), P5).
fn beyond_the_hole(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [sender, reader, a, b, c] = into_array(&rest)?;
    let crashing = [coordinator, sender, reader];
    let survivors = [a, b, c];

    // The survivors miss the first message, and their requests for it do not get through.
    world.cut(&paths(&[sender], &survivors));
    world.cut(&paths(&survivors, &crashing));
    let missing = send(world, sender, SMALL)?;
    wait_delivered(world, SOON, &crashing, missing)?;

    world.repair(&paths(&[sender], &survivors));
    let next = send(world, sender, SMALL)?;
    let effect = send(world, reader, SMALL)?;
    wait_delivered(world, SOON, &crashing, next)?;
    wait_delivered(world, SOON, &crashing, effect)?;
    let requests_sent =
        |world: &World| survivors.iter().all(|&host| stats(world, host).requested_units > 0);
    wait_for_moment(world, SOON, "the others request what they lack", requests_sent)?;

    let holes_before = world.coverage.count(CoveragePoint::Holes);
    world.crash_together(&crashing);

    // A survivor's own message cannot depend on the hole, so it must be delivered.
    let own = send(world, b, SMALL)?;
    wait_together(world, token_timeout(world) * 4, &survivors)?;
    wait_delivered(world, SOON, &survivors, own)?;

    for key in [missing, next, effect] {
        none_delivered(
            world,
            &survivors,
            key,
            "what lies in the hole or may rest on it is left out",
        )?;
    }

    let counted = world.coverage.count(CoveragePoint::Holes) - holes_before;
    expect(world, counted == 1, format!("{counted} holes counted, not one"))?;
    heal(world)
}

/// Two members cannot fetch a message that the plan requires. No view may be installed until they
/// have it.
fn early_recovered(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [sender, a, b, c, d] = into_array(&rest)?;
    let have = [coordinator, a, b];
    let lack = [c, d];

    for &host in &lack {
        world.network.data.close(host);
    }

    let key = send(world, sender, SMALL)?;
    wait_delivered(world, SOON, &have, key)?;

    world.crash(sender);
    wait_stage(world, token_timeout(world) * 2, &[coordinator], ProposalStage::Recover)?;
    world.run_for(token_timeout(world) / 2)?;
    nothing_installed(world, "two members lack a message")?;

    // All nodes that have the message crash, so the two must go on without it.
    world.crash_together(&have);

    for &host in &lack {
        world.network.data.open(host);
    }

    wait_together(world, token_timeout(world) * 6, &lack)?;
    none_delivered(world, &lack, key, "no member has the message any more")?;
    heal(world)
}

/// Members must keep a message that they have delivered while another member lacks it, so that they
/// can supply it when the view ends (R-26, R-53o).
fn early_free(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [sender, a, b, late] = into_array(&rest)?;
    world.network.data.close(late);
    let key = send(world, sender, SMALL)?;
    wait_delivered(world, SOON, &[coordinator, sender, a, b], key)?;

    // After this time, the senders no longer slow down for the late member (R-55o). The message
    // must be kept for it all the same.
    world.run_for(SOON * 4)?;
    world.crash_together(&[coordinator, sender]);
    wait_stage(world, token_timeout(world) * 3, &[a, b, late], ProposalStage::Recover)?;
    none_delivered(world, &[late], key, "its data port is blocked")?;

    world.network.data.open(late);
    wait_together(world, token_timeout(world) * 2, &[a, b, late])?;
    delivered_in_order(world, &[a, b, late], &[key])?;
    let is_at_view_end =
        deliveries_of(world, late, key).all(|delivery| delivery.phase != Phase::Working);
    expect(world, is_at_view_end, "it comes with the end of the view")?;
    heal(world)
}

/// An order record of a crashed coordinator arrives when the members have already reported what
/// they have. They must ignore it, because the plan is made from those reports.
fn late_order_record(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [a, b, sender, slow] = into_array(&rest)?;
    let survivors = [a, b, sender, slow];

    let sent = stats(world, sender).sent_units;
    let key = send(world, sender, SMALL)?;
    wait_for_moment(world, SOON, "it is sent", |world| stats(world, sender).sent_units > sent)?;

    // The order record is delayed by 1.35 T, which is longer than it takes to detect a crash.
    let delay = token_timeout(world) * 135 / 100;
    let usual = world.network.quality;
    world.network.quality = Quality { latency: delay, ..Quality::QUIET };
    wait_delivered(world, SOON, &[coordinator], key)?;
    let sent_at = world.now;
    world.crash(coordinator);
    world.network.quality = usual;
    wait_stage(world, crash_detection_time(world), &survivors, ProposalStage::Flush)?;

    // One member's answers are lost, which keeps the view change open until the record arrives.
    let lost = paths(&[slow], &[a, b, sender]);
    world.cut(&lost);
    let arrives = sent_at + nanos(delay + SOON);
    world.run_until(arrives)?;
    nothing_installed(world, "one member has not answered")?;
    none_delivered(world, &survivors, key, "nothing is delivered while a view ends")?;

    world.repair(&lost);
    wait_together(world, token_timeout(world) / 2, &survivors)?;
    delivered_in_order(world, &survivors, &[key])?;
    let unordered = survivors
        .iter()
        .all(|&host| deliveries_of(world, host, key).all(|delivery| delivery.number == UNORDERED));
    expect(world, unordered, "the order record that came too late counts for nothing")?;
    heal(world)
}

/// The first plan skips a message as a hole, and its proposer crashes. The next plan includes a
/// member, `holder`, that has the message. So nobody may have delivered anything by the first plan
///
fn hole_is_filled_in_next_plan(world: &mut World) -> Check {
    let (coordinator, rest) = coordinator_and_others(world);
    let [proposer, quick, slow, holder, sender] = into_array(&rest)?;
    let lack = [proposer, quick, slow];
    let survivors = [quick, slow, holder];

    // Three members cannot get the first message, although order records still reach them. Neither
    // its sender nor `holder` reaches them, and they cannot ask the coordinator for it. For
    // `quick`, that last path is cut below, when it has sent a message of its own.
    world.cut(&paths(&[sender, holder], &lack));
    world.cut(&paths(&[proposer, slow], &[coordinator]));
    world.network.data.close(slow);
    let key = send(world, sender, SMALL)?;
    wait_delivered(world, SOON, &[coordinator], key)?;

    // A second message is ordered behind it.
    let sent = stats(world, quick).sent_units;
    let behind = send(world, quick, SMALL)?;
    wait_for_moment(world, SOON, "it is sent", |world| stats(world, quick).sent_units > sent)?;
    world.cut(&[(quick, coordinator)]);
    wait_delivered(world, SOON, &[coordinator, holder], behind)?;
    world.crash_together(&[coordinator, sender]);

    // The proposer cannot reach `holder`, so its plan has a hole. It crashes after sending the
    // plan. `quick` has everything that this plan requires, but `slow` does not.
    let times = 1;
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, times);
    let holes_before = world.coverage.count(CoveragePoint::Holes);
    let dead = |world: &World| !world.hosts[proposer].is_alive();
    wait_for_moment(world, crash_detection_time(world), "a plan is sent", dead)?;
    let counted = world.coverage.count(CoveragePoint::Holes) - holes_before;
    expect(world, counted == 1, format!("{counted} holes planned for, not one"))?;

    world.repair(&paths(&[holder], &lack));
    world.network.data.open(slow);
    wait_stage(world, token_timeout(world) * 2, &survivors, ProposalStage::Recover)?;
    nothing_installed(world, "the proposer has crashed")?;
    none_delivered(world, &[quick, slow], behind, "nothing is delivered while a view ends")?;
    wait_together(world, token_timeout(world), &survivors)?;
    delivered_in_order(world, &survivors, &[key, behind])?;
    heal(world)
}
