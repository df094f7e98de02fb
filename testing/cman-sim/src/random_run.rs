//! A run with random faults. The seed determines everything: the size of the cluster, its
//! configuration, the network, the kinds of faults and their times.
//!
//! 1. The nodes start, together or one by one.
//! 2. Most seeds run a [schedule](schedules): a fixed sequence of faults that chance would hardly
//!    produce.
//! 3. *Safety*: at least 20 faults of at least 4 kinds are injected over at least 60 s. The
//!    invariants are checked at every step.
//! 4. *Liveness*: all faults end. Within a bounded time the cluster must be *fully formed*, which
//!    means that all running nodes are in one view, with quorum if their votes suffice.
//! 5. Without further faults, the view must not change.
//! 6. Nodes crash in the quiet cluster. The survivors must detect that in time, and a majority must
//!    never lose quorum.
//!
//! The *token timeout* is the time after which a silent node is declared dead. `Cluster::token` is
//! its configured value, and `Cluster::silence_limit` the effective one, which may be longer.
//!
//! Several options are drawn from separate generators, whose seeds are mixed with a constant, so
//! that they do not change the other draws.

use cman_types::{Instant, MemberId, NodeId, Prng, View, VoteOptions};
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
    scenarios::helpers::{all_have_quorum, coordinator, others, until, wait_together},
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
    pub seed: u64,
    /// The number of nodes; drawn from the seed if not given.
    pub nodes: Option<usize>,
    /// Only faults of this kind.
    pub only: Option<FaultKind>,
    /// Only this schedule, and no other faults.
    pub schedule: Option<Schedule>,
    /// Keep the log, which has one column for each node.
    pub log: bool,
    /// Print that log while the run is in progress.
    pub live: bool,
    /// Include all frames in the log, also heartbeats.
    pub frames: bool,
    /// Nodes send no messages.
    pub silent: bool,
}

/// How a run went.
#[derive(Debug)]
pub struct Outcome {
    /// How many nodes there were.
    pub nodes: usize,
    /// How often it reached each interesting situation.
    pub coverage: Coverage,
    /// The broken invariant, if any.
    pub check: Check,
    /// The last lines of the log.
    pub tail: Vec<String>,
    /// How much time was simulated.
    pub simulated: Real,
    /// Fingerprints of the run.
    pub digest: Digest,
}

/// The safety phase lasts until it has injected this many faults, of this many kinds.
const FAULTS_MIN: u32 = 20;
const KINDS_MIN: usize = 4;

/// A run is abandoned after this number of attempts at faults.
const ATTEMPTS_MAX: usize = 1000;

/// After this number of attempts, a run that has seen too few kinds of faults gets one more kind.
const ATTEMPTS_PER_EXTRA_KIND: usize = 40;

/// With a short token timeout, the faults are spaced out so that about this many fit into
/// [`SAFETY_PHASE_MIN`].
const FAULTS_MAX: u32 = 90;

/// The shortest duration of the safety phase.
const SAFETY_PHASE_MIN: Duration = Duration::from_secs(60);

/// A run whose nodes send messages sends at least this many.
const MESSAGES_MIN: u64 = 1_000;

/// The time between two messages of a host, while a run catches up with [`MESSAGES_MIN`].
const CATCH_UP_GAP: Duration = Duration::from_millis(10);

/// The size limits that some runs use for their usual messages, and for their rare large ones.
const SEVERAL_DATAGRAMS_BYTES: usize = 3000;
const VERY_LARGE_BYTES: usize = 300_000;

/// How long after the token timeout the survivors of a crash must have their new view.
const VIEW_CHANGE_TIME: Duration = Duration::from_millis(300);
const VIEW_CHANGE_TIME_AFTER_SEVERAL_CRASHES: Duration = Duration::from_millis(500);

/// The times of a cluster that `cman init` has made.
const NEW_CLUSTER_TOKEN: Duration = Duration::from_millis(1800);
const NEW_CLUSTER_TOLERANCE: Duration = Duration::from_secs(5);

/// The shortest tolerance that `cluster.conf` accepts.
const TOLERANCE_MIN: Duration = Duration::from_secs(1);

/// How long a healed cluster may take to be fully formed: the longest delay before an evicted node
/// may rejoin, plus ten attempts at a view change of 1.5 token timeouts each.
#[must_use]
pub fn liveness_bound(token: Duration) -> Duration {
    on_slow_clock(REJOIN_DELAY_MAX) + token * 15
}

/// How long a timer takes on a clock that is 1 % slow, which is the most that the protocol allows.
fn on_slow_clock(duration: Duration) -> Duration {
    duration * 101 / 100
}

/// Draws the number of nodes: 2 for one seed in twenty, and otherwise 3 to 9.
#[must_use]
pub fn draw_nodes(seed: u64) -> usize {
    let mut prng = Prng::new(seed ^ 0x006e_6f64_6573);
    match prng.below(20) {
        0 => 2,
        _ => 3 + prng.index(7),
    }
}

/// Draws a configuration.
fn draw_cluster(prng: &mut Prng, nodes: usize) -> Cluster {
    let mut cluster = Cluster::plain(nodes);
    let token_ms = match prng.below(20) {
        0 => 200,
        1 => 300 + prng.below(400),
        2..=5 => 1000,
        6 => 3000 + prng.below(3000),
        7 => 60_000,
        _ => 2000,
    };
    cluster.token = Duration::from_millis(token_ms);

    // Some clusters have uneven votes. The first node has at least one, so the sum is never 0.
    if prng.below(4) == 0 {
        for (_, votes) in &mut cluster.votes {
            *votes = u32::try_from(prng.below(4)).unwrap_or(1);
        }
        if let Some((_, votes)) = cluster.votes.first_mut() {
            *votes += 1;
        }
    }

    // In some, one node has more votes than all others together.
    if nodes > 2 && prng.below(10) == 0 {
        let at = prng.index(nodes);
        let total: u32 = cluster.votes.iter().map(|(_, votes)| votes).sum();
        if let Some((_, votes)) = cluster.votes.get_mut(at) {
            *votes = total + 1;
        }
    }

    // Some clusters have gaps between their node ids.
    if prng.below(4) == 0 {
        let mut id = 0;
        for (node, _) in &mut cluster.votes {
            id += 1 + u32::try_from(prng.below(50)).unwrap_or(0);
            *node = NodeId::new(id).unwrap_or(*node);
        }
    }

    if nodes == 2 {
        cluster.two_node = prng.below(4) != 0;
        for (_, votes) in &mut cluster.votes {
            *votes = 1;
        }
    }
    cluster.wait_for_all = cluster.two_node || prng.below(8) == 0;

    // With multicast, the nodes must also find a node whose name does not resolve.
    cluster.multicast = prng.below(6) != 0;
    if cluster.multicast && prng.below(8) == 0 {
        let at = prng.index(nodes);
        cluster.unresolved.extend(cluster.votes.get(at).map(|(node, _)| *node));
    }
    cluster
}

/// Gives one seed in four a *tolerance*, the longest interruption that must have no effect.
/// Half of these get the times of a new cluster. The others get at most two token timeouts, because
/// the cost of a run grows with the number of heartbeats that fit into the tolerance.
fn draw_tolerance(seed: u64, cluster: &mut Cluster) {
    match seed % 8 {
        3 => {
            cluster.token = NEW_CLUSTER_TOKEN;
            cluster.tolerance = NEW_CLUSTER_TOLERANCE;
        }
        7 => {
            let mut prng = Prng::new(seed ^ 0x746f_6c65_7261_7465);
            // Without a configured tolerance, a shorter one follows from the token timeout.
            let implicit_tolerance = cluster.timing().tolerance;
            let drawn =
                implicit_tolerance + up_to(&mut prng, cluster.token * 2 - implicit_tolerance);
            cluster.tolerance = drawn.max(TOLERANCE_MIN);
        }
        _ => {}
    }
}

/// One cluster in five has a tie-breaker, and one in ten has `last_man_standing`.
fn draw_vote_options(seed: u64, cluster: &Cluster) -> VoteOptions {
    let mut prng = Prng::new(seed ^ 0x006f_7074_696f_6e73);
    let nodes = cluster.votes.iter().map(|(node, _)| *node);
    let tie_breakers = match prng.below(10) {
        0 if !cluster.two_node => nodes.collect(),
        1 if !cluster.two_node => nodes.rev().collect(),
        _ => Vec::new(),
    };
    let last_man_standing =
        if prng.below(10) == 0 { Some(cluster.silence_limit() * 5) } else { None };
    VoteOptions { tie_breakers, last_man_standing }
}

/// One cluster in six has a quorum device, unless something else breaks ties. In half of these, the
/// device is not in the configuration, and the nodes learn of it only when a program registers it.
fn draw_device(seed: u64, cluster: &mut Cluster) {
    let mut prng = Prng::new(seed ^ 0x6465_7669_6365);
    if prng.below(6) != 0 || cluster.two_node || cluster.vote_options.exclude_devices() {
        return;
    }
    let node_votes = cluster.expected_votes();
    cluster.device_votes = 1 + u32::try_from(prng.below(node_votes.into())).unwrap_or(0);
    cluster.device_poll = quorum_device::PERIOD;
    cluster.device_configured = prng.below(2) == 0;
}

fn draw_options(prng: &mut Prng, run_options: &RunOptions, cluster: &Cluster) -> Options {
    let token = cluster.token;
    let micros = |prng: &mut Prng, most| Duration::from_micros(prng.below(most));
    let mut quality = Quality::QUIET;
    if prng.below(4) == 0 {
        // If the coordinator dies, another member must renew the leases before they end. That works
        // only if a round trip is short compared with the token timeout.
        quality.latency = micros(prng, 2_000).min(token / 100);
        quality.jitter = micros(prng, 10_000).min(token / 40);
    }

    let heartbeat_interval = cluster.heartbeat_interval();
    let timer_lateness = match prng.below(6) {
        0 => heartbeat_interval / 4,
        1 => Duration::ZERO,
        _ => Duration::from_micros(50),
    };

    let seed = prng.next_u64();
    let drift = prng.below(3) != 0;
    let loopback = prng.below(4) == 0;
    // The load is drawn even for a silent run, so that the later draws stay the same.
    let load = draw_load(prng, cluster);
    Options {
        seed,
        quality,
        drift,
        timer_lateness,
        loopback,
        check_states: true,
        log: run_options.log,
        live: run_options.live,
        frames: run_options.frames,
        quick_views: QuickViews::of_seed(run_options.seed),
        load: if run_options.silent { None } else { Some(load) },
    }
}

/// Draws the rate and the sizes of messages. Most runs send only about [`MESSAGES_MIN`] messages,
/// because many short runs find more faults than a few long ones. One run in 32 sends enough to
/// fill the send windows.
fn draw_load(prng: &mut Prng, cluster: &Cluster) -> MessageLoad {
    let mut load = MessageLoad::plain();

    // A run lasts longer than `SAFETY_PHASE_MIN`, so a rate that is slightly too low is enough.
    let most = if prng.below(32) == 0 { 7_000 } else { 1_500 };
    let wanted = most - prng.below(MESSAGES_MIN);
    let host_time = SAFETY_PHASE_MIN * u32::try_from(cluster.len()).unwrap_or(1);
    // `gap` is the time between two bursts of one host, and a burst has `BURST_MEAN` messages.
    load.gap = Duration::from_nanos(nanos(host_time) * BURST_MEAN / wanted);
    // A tolerance makes the whole run longer, which should not multiply its messages.
    load.gap = load.gap.mul_f64(cluster.silence_limit().div_duration_f64(cluster.token));

    if prng.below(4) == 0 {
        load.small = SEVERAL_DATAGRAMS_BYTES;
    }
    if prng.below(8) == 0 {
        load.large = VERY_LARGE_BYTES;
    }
    load
}

/// The kinds of faults of a run: at least four, unless one is given.
fn draw_kinds(prng: &mut Prng, only: Option<FaultKind>) -> Vec<FaultKind> {
    if let Some(only) = only {
        return vec![only];
    }

    let mut remaining = kinds_that_keep_votes();
    let wanted = KINDS_MIN + prng.index(remaining.len() - KINDS_MIN);
    let mut kinds = Vec::new();
    while kinds.len() < wanted {
        kinds.push(remaining.swap_remove(prng.index(remaining.len())));
    }

    // This draw uses a copy of the generator, so that it does not change the later draws.
    match prng.clone().below(8) {
        0 => kinds.push(FaultKind::Votes),
        1 => kinds.push(FaultKind::Expected),
        2 => kinds.extend([FaultKind::Votes, FaultKind::Expected]),
        _ => {}
    }
    kinds
}

fn kinds_that_keep_votes() -> Vec<FaultKind> {
    FaultKind::ALL.iter().copied().filter(|kind| !kind.changes_votes()).collect()
}

/// Runs one seed.
#[must_use]
pub fn run(run_options: &RunOptions) -> Outcome {
    let nodes = run_options.nodes.unwrap_or_else(|| draw_nodes(run_options.seed));
    let mut prng = Prng::new(run_options.seed.wrapping_mul(64) + nodes as u64);
    let mut cluster = draw_cluster(&mut prng, nodes);
    draw_tolerance(run_options.seed, &mut cluster);
    cluster.vote_options = draw_vote_options(run_options.seed, &cluster);
    draw_device(run_options.seed, &mut cluster);
    let options = draw_options(&mut prng, run_options, &cluster);

    let mut world = World::new(cluster, options);
    if world.cluster().timing().follows_tolerance() {
        world.coverage.count_one(CoveragePoint::Tolerances);
    }
    // A starting daemon must wait for leases that an earlier one may have supported. Half of the
    // machines know that there are none, and need not wait.
    for host in &mut world.hosts {
        if prng.below(2) == 0 {
            host.promised_until = Instant::ZERO;
        }
    }
    let check = run_phases(&mut world, &mut prng, run_options);
    Outcome {
        nodes,
        coverage: world.coverage.clone(),
        check,
        tail: world.columns.tail(),
        simulated: world.now,
        digest: world.digest,
    }
}

/// Runs the six phases that the head of this file lists.
fn run_phases(world: &mut World, prng: &mut Prng, run_options: &RunOptions) -> Check {
    let only = run_options.only;
    let token = world.cluster().silence_limit();
    let forms_first = prng.below(2) == 0;
    let has_schedule = only.is_none() && prng.below(4) != 0;

    // If nothing needs all nodes, a minority of them may stay down until the faults have ended.
    let needs_all = forms_first || has_schedule || run_options.schedule.is_some() || only.is_some();
    let missing = if needs_all { 0 } else { prng.index(world.hosts.len().div_ceil(2)) };
    start_all_but(world, prng, missing);
    if forms_first {
        first_quorum(world)?;
    }

    if let Some(schedule) = run_options.schedule {
        (schedule.run)(world, prng)?;
        heal(world, prng)?;
        return remain_fully_formed(world, liveness_bound(token));
    }
    if has_schedule {
        schedules::run_one(world, prng)?;
    }

    let mut dirty_clients = DirtyClients::draw(run_options.seed);
    let mut bottlenecks = Bottlenecks::draw(run_options);
    inject_faults(world, prng, &mut dirty_clients, &mut bottlenecks, only)?;
    heal(world, prng)?;
    dirty_clients.resolve(world, liveness_bound(token))?;
    remain_fully_formed(world, liveness_bound(token))?;
    world.coverage.count_one(CoveragePoint::LiveAfterHeal);

    stay_quiet(world, token * 3)?;
    bottlenecks.check_pauses_end(world)?;
    send_missing_messages(world)?;
    crash_in_quiet_cluster(world, prng)?;
    check_deliveries(world)
}

/// Raises the message rate until the run has sent [`MESSAGES_MIN`] messages.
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

    world.coverage.add(CoveragePoint::Messages, world.messages.accepted);
    world.coverage.add(CoveragePoint::Deliveries, world.messages.delivered);
    world.coverage.add(CoveragePoint::GroupEvents, world.groups.events);
    world.coverage.add(CoveragePoint::PortEvents, world.ports.events);

    match world.running_hosts().first() {
        Some(&host) => world.check_idle(host),
        None => Ok(()),
    }
}

/// Schedules the start of all hosts except `missing` random ones, at once or spread over some time.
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

/// Waits for the first view of all nodes, and requires it to get quorum promptly. With all nodes
/// present, none needs to wait for leases that its earlier daemon may have supported.
fn first_quorum(world: &mut World) -> Check {
    let cluster = world.cluster();
    let all = others(world, &[]);
    let within = cluster.silence_limit() * 4 + Duration::from_secs(2);
    let end = world.now + nanos(within);
    wait_together(world, within, &all)?;

    if cluster.suffices(world.hosts.iter().map(|host| host.node)) {
        // The other members get their leases later, with the coordinator's next heartbeats.
        let what = "the coordinator of all nodes has quorum";
        until(world, cluster.token / 4, what, |world| {
            all_have_quorum(world, &[coordinator(world)])
        })?;
    }
    become_fully_formed(world, Duration::from_nanos(end.saturating_sub(world.now)))
}

/// The safety phase: injects random faults until the run has had enough of them.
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

    // On average, the faults are 30 % to 120 % of the token timeout apart.
    let shortest_gap = nanos(SAFETY_PHASE_MIN) / u64::from(FAULTS_MAX);
    let mean_gap = (nanos(token) / 100 * (30 + prng.below(90))).max(shortest_gap);

    let earliest_end = world.now + nanos(SAFETY_PHASE_MIN);
    let lacks_kinds = |seen: &[FaultKind]| seen.len() < KINDS_MIN && only.is_none();
    let mut attempts = 0;
    let mut injected = 0;
    let mut seen = Vec::new();
    while world.now < earliest_end || injected < FAULTS_MIN || lacks_kinds(&seen) {
        if attempts > ATTEMPTS_MAX {
            let what = format!("{injected} faults of kinds {seen:?} in {attempts} attempts");
            world.fail(Violation::new("enough faults", &[], what));
            return world.failure();
        }
        world.run_for(Duration::from_nanos(mean_gap / 2 + prng.below(mean_gap)))?;

        // The first attempts go through all kinds twice, so that each of them is tried.
        let index = if attempts < 2 * kinds.len() {
            attempts % kinds.len()
        } else {
            prng.index(kinds.len())
        };
        attempts += 1;

        dirty_clients.step(world);
        bottlenecks.step(world);
        if let Some(device) = &mut world.quorum_device {
            device.disconnect_some(world.now, token);
        }
        if attempts % ATTEMPTS_PER_EXTRA_KIND == 0 && lacks_kinds(&seen) {
            // Some kinds of faults find no victim in this cluster, so another kind is added.
            kinds.extend(prng.choose(&kinds_that_keep_votes()));
        }
        if world.running_hosts().is_empty() {
            // All nodes are down, so an administrator starts one.
            let host = world.draw_host();
            world.start(host);
        }

        let kind = kinds.get(index).copied().unwrap_or(FaultKind::Crash);
        if faults.inject(world, kind) {
            injected += 1;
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

    let is_stopping = |&host: &usize| {
        world.hosts[host].running.as_ref().is_some_and(|running| running.stop_expected)
    };
    if world.running_hosts().iter().all(is_stopping) {
        // No node would be left, so host 0 is started. If its daemon is among those that are
        // stopping, that takes at most two token timeouts, and the second start brings it back.
        world.start(0);
        world.run_for(world.cluster().silence_limit() * 3)?;
        world.start(0);
    }
    Ok(())
}

/// Whether all running nodes are in one view without absent members, and have quorum if votes
/// suffice.
#[must_use]
pub fn is_fully_formed(world: &World) -> bool {
    let living = world.running_hosts();
    let Some(view) = living.first().and_then(|&host| world.hosts[host].view()) else {
        return false;
    };

    // A node that has lost its state abstains, which means that its votes do not count. A view of
    // all nodes always gives such a node its votes back.
    let cluster = &world.hosts[0].cluster;
    let mut voters = View::clone(view);
    if living.len() != cluster.len() {
        voters.members.retain(|member| !world.abstains(member.id.node));
    }
    let needs_quorum = world.votes.must_suffice(cluster, &voters);

    let is_working_member = |&index: &usize| {
        let host = &world.hosts[index];
        host.view().is_some_and(|other| other.id == view.id)
            && host.me().is_some_and(|me| view.contains(&me))
            && (!needs_quorum || host.claims_quorum(world.now))
            && host
                .running
                .as_ref()
                .is_some_and(|running| !running.leaving && running.node.is_working())
    };
    view.members.len() == living.len() && living.iter().all(is_working_member)
}

/// Waits until the cluster [`is_fully_formed`], and fails the run if that takes longer than
/// `within`.
pub fn become_fully_formed(world: &mut World, within: Duration) -> Check {
    let until = world.now + nanos(within);
    while world.now < until {
        world.run_for(Duration::from_millis(20))?;
        if is_fully_formed(world) {
            return Ok(());
        }
    }
    Err(fail_as_not_formed(world, within))
}

/// Waits until the cluster has been fully formed, without a view change, for one token timeout. One
/// moment is not enough: a node that was silent for almost that long when the faults ended may
/// still be evicted, or propose a view, and must then be admitted again.
pub fn remain_fully_formed(world: &mut World, within: Duration) -> Check {
    let until = world.now + nanos(within);
    let token = world.cluster().silence_limit();
    while world.now < until {
        become_fully_formed(world, Duration::from_nanos(until - world.now))?;
        world.installed.clear();
        world.run_for(token)?;
        if world.installed.is_empty() && is_fully_formed(world) {
            return Ok(());
        }
    }
    Err(fail_as_not_formed(world, within))
}

/// Fails the run with a description of the view and quorum of each node.
fn fail_as_not_formed(world: &mut World, within: Duration) -> Violation {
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

    let states: Vec<String> = world.running_hosts().iter().map(describe).collect();
    let nodes: Vec<NodeId> =
        world.running_hosts().iter().map(|&host| world.hosts[host].node).collect();
    let what = format!("not whole within {} ms: {}", within.as_millis(), states.join("; "));
    let violation = Violation::new("liveness after healing", &nodes, what);
    world.fail(violation.clone());
    Violation { at: world.now, ..violation }
}

/// Runs a fully formed cluster for `span` without faults. No node may install a view or lose
/// quorum.
pub fn stay_quiet(world: &mut World, span: Duration) -> Check {
    let cluster = world.cluster();
    if let Some(window) = cluster.vote_options.last_man_standing
        && world.running_hosts().len() < world.hosts.len()
    {
        // With this option, the cluster installs one more view after a while, to stop expecting the
        // votes of the absent nodes. See "last_man_standing" in
        // `docs/manual/cluster.conf.5.md`.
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

/// Each holder of a lock gets a *fencing token*, a growing number that is derived from the epoch of
/// the view. While a node is absent, the epoch must keep up with the wall clock, so a cluster
/// may install a view with the same members again (LK-14). This removes such a view from
/// `world.installed`, so that it does not count as a view change. Users are told in
/// `docs/manual/concepts.md`, "A new view with the same members".
fn excuse_view_for_fencing_tokens(world: &mut World) {
    for (index, host) in world.hosts.iter().enumerate() {
        let Some(running) = &host.running else { continue };
        let (Some(view), Some((_, earlier))) = (&running.view, &running.earlier_view) else {
            continue;
        };

        let is_any_absent = view.members.len() < host.cluster.len();
        if is_any_absent
            && view.ids().eq(earlier.ids())
            && let Some(last) = world.installed.iter().rposition(|(_, by)| *by == index)
        {
            world.installed.remove(last);
        }
    }
}

/// The last phase: crashes one or two nodes, usually including the coordinator, and times the
/// reaction.
fn crash_in_quiet_cluster(world: &mut World, prng: &mut Prng) -> Check {
    let living = world.running_hosts();
    let Some(coordinator) = faults::coordinator(world) else { return Ok(()) };
    if living.len() < 2 {
        return Ok(());
    }

    let members: Vec<usize> = living.iter().copied().filter(|&host| host != coordinator).collect();
    let any_member = |prng: &mut Prng| prng.choose(&members).unwrap_or(coordinator);
    let victims = match prng.below(4) {
        0 => vec![any_member(prng)],
        1 => vec![coordinator],
        2 => vec![coordinator, faults::deputy(world).unwrap_or(coordinator)],
        _ => vec![coordinator, any_member(prng)],
    };
    if victims.len() >= living.len() {
        return Ok(());
    }

    world.coverage.count_one(CoveragePoint::TimedCrashes);
    crash_and_time(world, &victims)
}

/// The member ids of the nodes on these hosts, except those that abstain.
fn voters_among(world: &World, hosts: &[usize]) -> Vec<MemberId> {
    let ids = hosts.iter().filter_map(|&host| world.hosts[host].me());
    ids.filter(|id| !world.abstains(id.node)).collect()
}

/// Crashes these hosts of a quiet cluster. The survivors must detect that in time, and install
/// exactly one view each. If they are a majority, they must not lose quorum.
pub fn crash_and_time(world: &mut World, victims: &[usize]) -> Check {
    let cluster = world.cluster();
    let timing = cluster.timing();
    world.installed.clear();
    world.lost_quorum.clear();
    let had_quorum =
        world.running_hosts().iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    if let Some(device) = &mut world.quorum_device {
        // The device must not vote at random now, but wait until the survivors agree.
        device.is_patient = true;
    }
    world.crash_together(victims);
    let survivors = world.running_hosts();

    // After a stall, a death takes longer to detect. That extra time is halved with each
    // token timeout, so after the quiet phase a 64th of the timeout may be left of it.
    let stall_allowance = cluster.token / 64;
    let view_change =
        if victims.len() > 1 { VIEW_CHANGE_TIME_AFTER_SEVERAL_CRASHES } else { VIEW_CHANGE_TIME };
    let bound =
        on_slow_clock(timing.token + stall_allowance) + world.options.timer_lateness + view_change;
    world.run_for(bound)?;

    // Survivors that need the vote of the quorum device wait for that vote before they install
    // their view. See `docs/manual/failover-times.md`, "When a machine dies".
    if cluster.device_votes > 0 && !world.is_majority(&cluster, &voters_among(world, &survivors)) {
        world.run_for(timing.token * 3 / 2 + quorum_device::PERIOD * 5 / 2)?;
    }

    // Survivors without a majority first wait for the silent nodes to return. See
    // `docs/manual/concepts.md`, "A silence leaves no quorum". The node that will propose the view
    // may have begun its wait up to a token timeout after the others.
    let is_majority = world.is_majority(&cluster, &voters_among(world, &survivors));
    if !is_majority && survivors.iter().any(|&host| world.hosts[host].has_waited()) {
        world.run_for(on_slow_clock(timing.silence_wait()) + timing.token * 2)?;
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

    let must_keep_quorum = had_quorum && is_majority;
    if must_keep_quorum && !world.lost_quorum.is_empty() {
        let what = format!("quorum lost at {:?}", world.lost_quorum);
        world.fail(Violation::new("a majority keeps quorum", &nodes, what));
    }
    world.failure()
}
