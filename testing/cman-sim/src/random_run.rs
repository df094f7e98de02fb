//! A run with random faults. The seed determines everything: the size of the cluster, its
//! configuration, the network, the kinds of faults and their times.
//!
//! 1. The nodes start, together or one by one.
//! 2. Most seeds play a [schedule](schedules): a sequence of faults that chance hardly produces.
//! 3. *Safety*: at least 20 faults of at least 4 kinds in at least 60 s, invariants checked at
//!    every step.
//! 4. *Liveness*: everything is healed; in bounded time all living nodes are in one view, and have
//!    been for a token.
//! 5. The cluster is quiet, and stays so.
//! 6. Nodes crash in the quiet cluster: the survivors detect it within token + 300 ms (several:
//!    500 ms), and a majority never loses quorum.

use cman_types::{FeatureLevel, Instant, MemberId, NodeId, Prng, View, VoteOptions};
use core::time::Duration;

use crate::{
    bottlenecks::Bottlenecks,
    clock::{Real, nanos, up_to},
    cluster::{Cluster, REJOIN_DELAY_MAX},
    coverage::{Coverage, CoveragePoint},
    digest::Digest,
    dirty_clients::DirtyClients,
    faults::{self, FaultKind, Faults},
    host::StopReason,
    network::Quality,
    quorum_device,
    releases::Releases,
    scenarios::helpers::{all_claim, coordinator, others, until, wait_together},
    schedules::{self, Schedule},
    violation::{Check, Violation},
    world::{
        Options, QuickViews, World,
        action::Action,
        message_load::{BURST_MEAN, MessageLoad},
    },
};

/// The options of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    /// The seed.
    pub seed: u64,
    /// The number of nodes; drawn from the seed if not given.
    pub nodes: Option<usize>,
    /// Only faults of this kind.
    pub only: Option<FaultKind>,
    /// Only this schedule, and no other faults.
    pub schedule: Option<Schedule>,
    /// Keep the column log.
    pub log: bool,
    /// Print the column log at once.
    pub live: bool,
    /// Include all frames in it, also heartbeats.
    pub frames: bool,
    /// Nodes send no messages.
    pub silent: bool,
}

/// How a run went.
#[derive(Debug)]
pub struct Outcome {
    /// How many nodes there were.
    pub nodes: usize,
    /// What it covered.
    pub coverage: Coverage,
    /// The broken invariant, if any.
    pub check: Check,
    /// The end of the column log.
    pub tail: Vec<String>,
    /// How much time was simulated.
    pub simulated: Real,
    /// Fingerprints of the run.
    pub digest: Digest,
}

/// Least number of faults of a run.
const FAULTS_MIN: u32 = 20;

/// A run is abandoned after this number of attempts at faults.
const ATTEMPTS_MAX: usize = 1000;

/// After this number of attempts, a run that has seen too few kinds of faults gets one more kind.
const ATTEMPTS_PER_EXTRA_KIND: usize = 40;

/// Most faults of a run whose token is short.
const FAULTS_MAX: u32 = 90;

/// Least time of a run.
const SPAN_MIN: Duration = Duration::from_secs(60);

/// Least number of messages of a run whose nodes send messages.
const MESSAGES_MIN: u64 = 1_000;

/// The time between two messages of a host that makes up for missing ones.
const CATCH_UP_GAP: Duration = Duration::from_millis(10);

/// The times of a cluster that `cman init` has made.
const NEW_CLUSTER_TOKEN: Duration = Duration::from_millis(1800);
const NEW_CLUSTER_TOLERANCE: Duration = Duration::from_secs(5);

/// The shortest tolerance that `cluster.conf` accepts.
const TOLERANCE_MIN: Duration = Duration::from_secs(1);

/// How long it may take until a healed cluster is whole: the longest rejoin delay by a slow clock,
/// and ten attempts of a token and a half besides.
#[must_use]
pub fn liveness_bound(token: Duration) -> Duration {
    REJOIN_DELAY_MAX * 101 / 100 + token * 15
}

/// The number of nodes that a seed draws.
#[must_use]
pub fn draw_nodes(seed: u64) -> usize {
    let mut prng = Prng::new(seed ^ 0x006e_6f64_6573);
    match prng.below(20) {
        0 => 2,
        _ => 3 + usize::try_from(prng.below(7)).unwrap_or(0),
    }
}

/// Draws a configuration.
fn draw_cluster(prng: &mut Prng, nodes: usize) -> Cluster {
    let mut cluster = Cluster::plain(nodes);
    let ms = match prng.below(20) {
        0 => 200,
        1 => 300 + prng.below(400),
        2..=5 => 1000,
        6 => 3000 + prng.below(3000),
        7 => 60_000,
        _ => 2000,
    };
    cluster.token = Duration::from_millis(ms);
    if prng.below(4) == 0 {
        for (_, votes) in &mut cluster.votes {
            *votes = u32::try_from(prng.below(4)).unwrap_or(1);
        }
        if let Some((_, votes)) = cluster.votes.first_mut() {
            *votes += 1;
        }
    }
    if nodes > 2 && prng.below(10) == 0 {
        // One of them outweighs all others.
        let at = usize::try_from(prng.below(nodes as u64)).unwrap_or(0);
        let others: u32 = cluster.votes.iter().map(|(_, votes)| votes).sum();
        if let Some((_, votes)) = cluster.votes.get_mut(at) {
            *votes = others + 1;
        }
    }
    if prng.below(4) == 0 {
        let mut id = 0;
        for (node, _) in &mut cluster.votes {
            id += 1 + u32::try_from(prng.below(50)).unwrap_or(0);
            *node = NodeId::new(id).unwrap_or(*node);
        }
    }
    if nodes == 2 {
        cluster.two_node = prng.below(4) != 0;
        cluster.votes.iter_mut().for_each(|(_, votes)| *votes = 1);
    }
    cluster.wait_for_all = cluster.two_node || prng.below(8) == 0;
    cluster.multicast = prng.below(6) != 0;
    if cluster.multicast && prng.below(8) == 0 {
        let at = usize::try_from(prng.below(nodes as u64)).unwrap_or(0);
        cluster.unresolved.extend(cluster.votes.get(at).map(|(node, _)| *node));
    }
    cluster
}

/// The seeds 3, 7, 11 and so on have a tolerance, and every other one of them has the times
/// of a new cluster. The rest get a tolerance of up to two token timeouts, because the cost of a
/// run grows with the number of heartbeats that fit into it.
fn draw_tolerance(seed: u64, cluster: &mut Cluster) {
    match seed % 8 {
        3 => {
            cluster.token = NEW_CLUSTER_TOKEN;
            cluster.tolerance = NEW_CLUSTER_TOLERANCE;
        }
        7 => {
            let mut prng = Prng::new(seed ^ 0x746f_6c65_7261_7465);
            let without_effect = cluster.timing().tolerance;
            let drawn = without_effect + up_to(&mut prng, cluster.token * 2 - without_effect);
            cluster.tolerance = drawn.max(TOLERANCE_MIN);
        }
        _ => return,
    }
    cluster.feature_level = FeatureLevel::TOLERANCE;
}

/// One cluster in five has a tie-breaker, and one in ten `last_man_standing`. The numbers come from
/// a generator of their own, so that the other clusters do not depend on them.
fn draw_vote_options(seed: u64, cluster: &Cluster) -> VoteOptions {
    let mut prng = Prng::new(seed ^ 0x006f_7074_696f_6e73);
    let mut tie_breakers: Vec<NodeId> = cluster.votes.iter().map(|(node, _)| *node).collect();
    match prng.below(10) {
        0 if !cluster.two_node => {}
        1 if !cluster.two_node => tie_breakers.reverse(),
        _ => tie_breakers.clear(),
    }
    let last_man_standing = (prng.below(10) == 0).then_some(cluster.silence_limit() * 5);
    VoteOptions { tie_breakers, last_man_standing }
}

/// One cluster in six has a quorum device, unless something else breaks ties. Half of these learn
/// of it only when a program registers it.
fn draw_device(seed: u64, cluster: &mut Cluster) {
    let mut prng = Prng::new(seed ^ 0x6465_7669_6365);
    if prng.below(6) != 0 || cluster.two_node || cluster.vote_options.exclude_devices() {
        return;
    }
    let of_nodes = cluster.expected_votes();
    cluster.device_votes = 1 + u32::try_from(prng.below(of_nodes.into())).unwrap_or(0);
    cluster.device_poll = quorum_device::PERIOD;
    cluster.device_configured = prng.below(2) == 0;
}

fn draw_options(prng: &mut Prng, order: &RunOptions, cluster: &Cluster) -> Options {
    let token = cluster.token;
    let micros = |prng: &mut Prng, most| Duration::from_micros(prng.below(most));
    let mut quality = Quality::QUIET;
    if prng.below(4) == 0 {
        // A deputy has handed out leases before the old ones end only where a round trip is short
        // against the token.
        quality.latency = micros(prng, 2_000).min(token / 100);
        quality.jitter = micros(prng, 10_000).min(token / 40);
    }
    let interval = token / 12;
    let timer_lateness = match prng.below(6) {
        0 => interval / 4,
        1 => Duration::ZERO,
        _ => Duration::from_micros(50),
    };
    Options {
        seed: prng.next_u64(),
        quality,
        drift: prng.below(3) != 0,
        timer_lateness,
        loopback: prng.below(4) == 0,
        check_states: true,
        log: order.log,
        live: order.live,
        frames: order.frames,
        quick_views: QuickViews::of_seed(order.seed),
        // The load is drawn even for a silent run, so that the later draws stay the same.
        load: (!order.silent).then_some(draw_load(prng, cluster)),
    }
}

/// Draws the message rate. Most runs send little more than [`MESSAGES_MIN`] messages, because many
/// short runs find more than a few long ones. A few runs fill the windows. A run lasts longer than
/// [`SPAN_MIN`], so a rate slightly too low is enough.
fn draw_load(prng: &mut Prng, cluster: &Cluster) -> MessageLoad {
    let mut load = MessageLoad::plain();
    let most = if prng.below(32) == 0 { 7_000 } else { 1_500 };
    let wanted = most - prng.below(MESSAGES_MIN);
    let host_time = SPAN_MIN * u32::try_from(cluster.len()).unwrap_or(1);
    load.gap = Duration::from_nanos(nanos(host_time) * BURST_MEAN / wanted);
    // A tolerance makes the whole run longer, which should not multiply its messages.
    load.gap = load.gap.mul_f64(cluster.silence_limit().div_duration_f64(cluster.token));
    if prng.below(4) == 0 {
        load.small = 3000;
    }
    if prng.below(8) == 0 {
        load.large = 300_000;
    }
    load
}

/// The kinds of faults of a run: at least four, unless one is given.
fn draw_kinds(prng: &mut Prng, only: Option<FaultKind>) -> Vec<FaultKind> {
    if let Some(only) = only {
        return vec![only];
    }
    let mut left = FaultKind::ALL.to_vec();
    left.retain(|kind| !kind.is_of_votes());
    let wanted = 4 + prng.below(left.len() as u64 - 4);
    let mut kinds = Vec::new();
    while (kinds.len() as u64) < wanted && !left.is_empty() {
        let at = usize::try_from(prng.below(left.len() as u64)).unwrap_or(0);
        kinds.push(left.swap_remove(at));
    }
    match prng.clone().below(8) {
        0 => kinds.push(FaultKind::Votes),
        1 => kinds.push(FaultKind::Expected),
        2 => kinds.extend([FaultKind::Votes, FaultKind::Expected]),
        _ => {}
    }
    kinds
}

/// Runs one seed.
#[must_use]
pub fn run(order: &RunOptions) -> Outcome {
    let nodes = order.nodes.unwrap_or_else(|| draw_nodes(order.seed));
    let mut prng = Prng::new(order.seed.wrapping_mul(64) + nodes as u64);
    let mut cluster = draw_cluster(&mut prng, nodes);
    draw_tolerance(order.seed, &mut cluster);
    cluster.vote_options = draw_vote_options(order.seed, &cluster);
    draw_device(order.seed, &mut cluster);
    let options = draw_options(&mut prng, order, &cluster);
    let mut world = World::new(cluster, options);
    world.releases = Releases::draw(order.seed);
    if world.cluster().timing().follows_tolerance() {
        world.coverage.count_one(CoveragePoint::Tolerances);
    }
    // Half of the machines know that no promise of an earlier daemon holds.
    for host in world.hosts.iter_mut().filter(|_| prng.below(2) == 0) {
        host.promised_until = Instant::ZERO;
    }
    let check = run_phases(&mut world, &mut prng, order);
    Outcome {
        nodes,
        coverage: world.coverage.clone(),
        check,
        tail: world.columns.tail(),
        simulated: world.now,
        digest: world.digest,
    }
}

fn run_phases(world: &mut World, prng: &mut Prng, order: &RunOptions) -> Check {
    let only = order.only;
    let token = world.cluster().silence_limit();
    let forms_first = prng.below(2) == 0;
    let has_schedule = only.is_none() && prng.below(4) != 0;
    // Some nodes never start before the faults have ended.
    let needs_all = forms_first || has_schedule || order.schedule.is_some() || only.is_some();
    let missing = if needs_all { 0 } else { prng.below(world.hosts.len().div_ceil(2) as u64) };
    start_all_but(world, prng, usize::try_from(missing).unwrap_or(0));
    if forms_first {
        first_quorum(world)?;
    }
    if let Some(schedule) = order.schedule {
        (schedule.run)(world, prng)?;
        heal(world, prng)?;
        return remain_whole(world, liveness_bound(token));
    }
    if has_schedule {
        schedules::run_one(world, prng)?;
    }
    let mut dirty_clients = DirtyClients::draw(order.seed);
    let mut bottlenecks = Bottlenecks::draw(order);
    inject_faults(world, prng, &mut dirty_clients, &mut bottlenecks, only)?;
    heal(world, prng)?;
    dirty_clients.resolve(world, liveness_bound(token))?;
    remain_whole(world, liveness_bound(token))?;
    world.coverage.count_one(CoveragePoint::LiveAfterHeal);
    stay_quiet(world, token * 3)?;
    bottlenecks.check_pauses_end(world)?;
    send_missing_messages(world)?;
    crash_in_quiet_cluster(world, prng)?;
    check_deliveries(world)
}

/// Sends the messages that are missing for the minimum.
fn send_missing_messages(world: &mut World) -> Check {
    let Some(usual) = world.load() else { return Ok(()) };
    world.set_load(Some(MessageLoad { gap: CATCH_UP_GAP, ..usual }));
    while world.messages.accepted < MESSAGES_MIN {
        world.run_for(CATCH_UP_GAP * 10)?;
    }
    world.set_load(Some(usual));
    Ok(())
}

/// All sending stops. Every accepted message must have been delivered at all members.
fn check_deliveries(world: &mut World) -> Check {
    world.set_load(None);
    world.run_for(world.cluster().silence_limit())?;
    let (accepted, delivered) = (world.messages.accepted, world.messages.delivered);
    world.coverage.add(CoveragePoint::Messages, accepted);
    world.coverage.add(CoveragePoint::Deliveries, delivered);
    world.coverage.add(CoveragePoint::GroupEvents, world.groups.events);
    world.coverage.add(CoveragePoint::PortEvents, world.ports.events);
    match world.living().first() {
        Some(&host) => world.check_idle(host),
        None => Ok(()),
    }
}

fn start_all_but(world: &mut World, prng: &mut Prng, missing: usize) {
    let token = nanos(world.cluster().silence_limit());
    let within = match prng.below(3) {
        0 => 0,
        1 => token / 10,
        _ => token * 2,
    };
    for host in schedules::shuffled(world, prng).into_iter().skip(missing) {
        let after = Duration::from_nanos(prng.below(within + 1));
        world.later(after, Action::Start(host));
    }
}

/// The nodes find each other. In a view of all nodes, none waits for earlier promises.
fn first_quorum(world: &mut World) -> Check {
    let (cluster, all) = (world.cluster(), others(world, &[]));
    let within = cluster.silence_limit() * 4 + Duration::from_secs(2);
    let end = world.now + nanos(within);
    wait_together(world, within, &all)?;
    if cluster.suffices(world.hosts.iter().map(|host| host.node)) {
        // The members get their leases with its next heartbeats.
        let what = "the coordinator of all nodes has quorum";
        until(world, cluster.token / 4, what, |world| all_claim(world, &[coordinator(world)]))?;
    }
    become_whole(world, Duration::from_nanos(end.saturating_sub(world.now)))
}

/// The safety phase.
fn inject_faults(
    world: &mut World,
    prng: &mut Prng,
    dirty_clients: &mut DirtyClients,
    bottlenecks: &mut Bottlenecks,
    only: Option<FaultKind>,
) -> Check {
    let token = world.cluster().silence_limit();
    let mut kinds = draw_kinds(prng, only);
    world.log_world(&format!("faults: {kinds:?}"));
    let mut faults = Faults::new(prng.next_u64(), token);
    let until = world.now + nanos(SPAN_MIN);
    let shortest = nanos(SPAN_MIN) / u64::from(FAULTS_MAX);
    let gap = (nanos(token) / 100 * (30 + prng.below(90))).max(shortest);
    let (mut attempts, mut done) = (0, 0);
    let mut seen = Vec::new();
    while world.now < until || done < FAULTS_MIN || (seen.len() < 4 && only.is_none()) {
        if attempts > ATTEMPTS_MAX {
            let what = format!("{done} faults of kinds {seen:?} in {attempts} attempts");
            world.fail(Violation::new("enough faults", &[], what));
            return world.failure();
        }
        world.run_for(Duration::from_nanos(gap / 2 + prng.below(gap)))?;
        // The first faults go through the kinds in turn, so that each of them is tried.
        let at = if attempts < 2 * kinds.len() {
            attempts % kinds.len()
        } else {
            usize::try_from(prng.below(kinds.len() as u64)).unwrap_or(0)
        };
        attempts += 1;
        dirty_clients.step(world);
        bottlenecks.step(world);
        if let Some(device) = &mut world.quorum_device {
            device.disconnect_some(world.now, token);
        }
        if attempts % ATTEMPTS_PER_EXTRA_KIND == 0 && seen.len() < 4 && only.is_none() {
            // Some kinds of faults find no victim in this cluster: add another kind.
            let others: Vec<FaultKind> =
                FaultKind::ALL.iter().copied().filter(|kind| !kind.is_of_votes()).collect();
            let at = usize::try_from(prng.below(others.len() as u64)).unwrap_or(0);
            kinds.extend(others.get(at));
        }
        if world.living().is_empty() {
            // All nodes are down and none is scheduled to restart: an administrator starts one.
            let host = world.draw_host();
            world.start(host);
        }
        let kind = kinds.get(at).copied().unwrap_or(FaultKind::Crash);
        if faults.inject(world, kind) {
            done += 1;
            if !seen.contains(&kind) {
                seen.push(kind);
            }
        }
        world.failure()?;
    }
    Ok(())
}

/// All faults end. Crashed nodes are started; nodes that left stay away or come back.
fn heal(world: &mut World, prng: &mut Prng) -> Check {
    world.heal();
    for host in 0..world.hosts.len() {
        let stays_away = world.hosts[host].ended == Some(StopReason::Left) && prng.below(2) == 0;
        if !stays_away {
            world.start(host);
        }
    }
    let stops =
        |&host: &usize| world.hosts[host].running.as_ref().is_some_and(|it| it.stop_expected);
    if world.living().iter().all(stops) {
        // All nodes are about to end: one comes back afterwards. A node ends two tokens at most
        // after it has learned that it must.
        world.start(0);
        world.run_for(world.cluster().silence_limit() * 3)?;
        world.start(0);
    }
    Ok(())
}

/// Whether all running nodes are in one view without absent members, and have quorum if votes
/// suffice.
#[must_use]
pub fn is_whole(world: &World) -> bool {
    let living = world.living();
    let Some(view) = living.first().and_then(|&host| world.hosts[host].view()) else {
        return false;
    };
    let cluster = &world.hosts[0].cluster;
    // A view of all nodes admits those that abstain.
    let mut voting = View::clone(view);
    voting
        .members
        .retain(|member| living.len() == cluster.len() || !world.abstains(member.id.node));
    let must_act = world.votes.must_suffice(cluster, &voting);
    view.members.len() == living.len()
        && living.iter().all(|&index| {
            let host = &world.hosts[index];
            host.view().is_some_and(|other| other.id == view.id)
                && host.me().is_some_and(|me| view.contains(&me))
                && (!must_act || host.claims_quorum(world.now))
                && host
                    .running
                    .as_ref()
                    .is_some_and(|running| !running.leaving && running.node.is_working())
        })
}

/// Waits until the cluster is whole.
///
/// # Errors
/// It is not whole in time, or an invariant was broken.
pub fn become_whole(world: &mut World, within: Duration) -> Check {
    let until = world.now + nanos(within);
    while world.now < until {
        world.run_for(Duration::from_millis(20))?;
        if is_whole(world) {
            return Ok(());
        }
    }
    Err(not_whole(world, within))
}

/// Waits until the cluster has been whole for a token. A node that was silent for almost a token at
/// the moment of healing may still propose, or be evicted, afterwards; it is admitted again.
///
/// # Errors
/// It is not whole in time, or an invariant was broken.
pub fn remain_whole(world: &mut World, within: Duration) -> Check {
    let until = world.now + nanos(within);
    let token = world.cluster().silence_limit();
    while world.now < until {
        become_whole(world, Duration::from_nanos(until - world.now))?;
        world.installed.clear();
        world.run_for(token)?;
        if world.installed.is_empty() && is_whole(world) {
            return Ok(());
        }
    }
    Err(not_whole(world, within))
}

fn not_whole(world: &mut World, within: Duration) -> Violation {
    let describe = |&index: &usize| {
        let host = &world.hosts[index];
        let view = host.view().map(|view| {
            let nodes: Vec<NodeId> = view.nodes().collect();
            (view.id.epoch, nodes)
        });
        let why = host.running.as_ref().map(|running| {
            let status = running.node.status(host.clock.local(world.now));
            status.why_quorate
        });
        format!(
            "{:?} quorate {} in {view:?}: {}",
            host.node,
            host.claims_quorum(world.now),
            why.unwrap_or_default()
        )
    };
    let states: Vec<String> = world.living().iter().map(describe).collect();
    let nodes: Vec<NodeId> = world.living().iter().map(|&host| world.hosts[host].node).collect();
    let what = format!("not whole within {} ms: {}", within.as_millis(), states.join("; "));
    let violation = Violation::new("liveness after healing", &nodes, what);
    world.fail(violation.clone());
    Violation { at: world.now, ..violation }
}

/// A whole cluster without faults installs no view and loses no quorum.
///
/// # Errors
/// It does.
pub fn stay_quiet(world: &mut World, span: Duration) -> Check {
    let cluster = world.cluster();
    if let Some(window) = cluster.vote_options.last_man_standing
        && world.living().len() < world.hosts.len()
    {
        // The votes of absent nodes are expected no longer: that takes one more view.
        world.run_for(window + cluster.silence_limit())?;
    }
    world.installed.clear();
    world.lost_quorum.clear();
    world.run_for(span)?;
    excuse_view_for_fencing_tokens(world);
    let Some(&(at, host)) = world.installed.first().or(world.lost_quorum.first()) else {
        return Ok(());
    };
    let what = format!(
        "although nothing happened: views {:?}, losses of quorum {:?} (when, host)",
        world.installed, world.lost_quorum
    );
    let node = world.hosts[host].node;
    world.now = world.now.max(at);
    world.fail(Violation::new("no change without faults", &[node], what));
    world.failure()
}

/// While a node is absent, a cluster with locks may install the same members once more, to raise
/// the epoch of its fencing tokens (LK-14). Removes that view from those that are counted.
fn excuse_view_for_fencing_tokens(world: &mut World) {
    for (index, host) in world.hosts.iter().enumerate() {
        let Some(running) = &host.running else { continue };
        let (Some(view), Some((_, earlier))) = (&running.view, &running.earlier_view) else {
            continue;
        };
        let has_locks = host.cluster.feature_level >= FeatureLevel::LOCKS;
        let is_any_absent = view.members.len() < host.cluster.len();
        if has_locks
            && is_any_absent
            && view.ids().eq(earlier.ids())
            && let Some(last) = world.installed.iter().rposition(|(_, by)| *by == index)
        {
            world.installed.remove(last);
        }
    }
}

/// Nodes die in a quiet cluster.
fn crash_in_quiet_cluster(world: &mut World, prng: &mut Prng) -> Check {
    let living = world.living();
    let Some(coordinator) = faults::coordinator(world).filter(|_| living.len() >= 2) else {
        return Ok(());
    };
    let members: Vec<usize> = living.iter().copied().filter(|&host| host != coordinator).collect();
    let any = |prng: &mut Prng| {
        let at = usize::try_from(prng.below(members.len() as u64)).unwrap_or(0);
        members.get(at).copied().unwrap_or(coordinator)
    };
    let victims = match prng.below(4) {
        0 => vec![any(prng)],
        1 => vec![coordinator],
        2 => vec![coordinator, faults::deputy(world).unwrap_or(coordinator)],
        _ => vec![coordinator, any(prng)],
    };
    if victims.len() >= living.len() {
        return Ok(());
    }
    world.coverage.count_one(CoveragePoint::TimedCrashes);
    crash_and_time(world, &victims)
}

/// The member ids of the nodes on these hosts that vote.
fn survivors_of(world: &World, hosts: &[usize]) -> Vec<MemberId> {
    let ids = hosts.iter().filter_map(|&host| world.hosts[host].me());
    ids.filter(|id| !world.abstains(id.node)).collect()
}

/// Crashes these hosts of a quiet cluster. The survivors must detect it in time, with one view
/// change each.
///
/// # Errors
/// They do not, or a majority lost quorum, or an invariant was broken.
pub fn crash_and_time(world: &mut World, victims: &[usize]) -> Check {
    let cluster = world.cluster();
    let timing = cluster.timing();
    world.installed.clear();
    world.lost_quorum.clear();
    let claimed = world.living().iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    world.quorum_device.iter_mut().for_each(|device| device.is_patient = true);
    world.crash_together(victims);
    let survivors = world.living();
    let more = if victims.len() > 1 { 500 } else { 300 };
    // The smoothed delay of earlier stalls is halved with each token: T/64 may be left.
    let stalls = cluster.token / 64;
    let late = world.options.timer_lateness + Duration::from_millis(more);
    let bound = (timing.token + stalls) * 101 / 100 + late;
    world.run_for(bound)?;
    if cluster.device_votes > 0 && !world.is_majority(&cluster, &survivors_of(world, &survivors)) {
        // The view waits for the vote of the device.
        world.run_for(timing.token * 3 / 2 + quorum_device::PERIOD * 5 / 2)?;
    }
    let majority = world.is_majority(&cluster, &survivors_of(world, &survivors));
    if !majority && survivors.iter().any(|&host| world.hosts[host].has_waited()) {
        // The best candidate may have begun its wait up to a token after the first.
        world.run_for(timing.silence_wait() * 101 / 100 + timing.token * 2)?;
    }
    let nodes: Vec<NodeId> = survivors.iter().map(|&host| world.hosts[host].node).collect();
    let together = survivors.iter().all(|&host| {
        world.hosts[host].view().is_some_and(|view| view.nodes().eq(nodes.iter().copied()))
    });
    if !together {
        let what = format!("survivors are not in one view of their own after {bound:?}");
        world.fail(Violation::new("detection time", &nodes, what));
    }
    world.run_for(timing.token)?;
    excuse_view_for_fencing_tokens(world);
    if world.installed.len() != survivors.len() {
        let what = format!("{} views for {} survivors", world.installed.len(), survivors.len());
        world.fail(Violation::new("one view for a crash", &nodes, what));
    }
    let majority = majority && !cluster.two_node;
    if majority && claimed && !world.lost_quorum.is_empty() {
        let what = format!("quorum lost at {:?}", world.lost_quorum);
        world.fail(Violation::new("a majority keeps quorum", &nodes, what));
    }
    world.failure()
}
