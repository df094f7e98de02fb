//! Random faults of nodes, of the network and of the store, in clusters with a witness. In half of
//! the runs the times of the cluster change as well, and nodes miss that.

use cman_node::Command;
use cman_types::Prng;
use cman_witness_log::Standing;
use core::time::Duration;
use std::rc::Rc;

use super::{Way, restart, set_way, standing};
use crate::{
    clock::nanos,
    cluster::Cluster,
    faults::{FaultKind, Faults},
    random_run::{Outcome, RunOptions, is_whole, liveness_bound, remain_whole},
    scenarios::helpers::{
        all_claim, coordinator, kept_quorum, lose_frames, others, settle, split, status, together,
        until,
    },
    scenarios::missed_switches::version,
    violation::Check,
    world::{Options, World, action::Action},
};

const STEPS: u32 = 40;
const TOKENS_MS: [u64; 4] = [400, 1000, 1800, 5000];
const POLLS_MS: [u64; 4] = [200, 500, 1000, 3000];

fn up_to(prng: &mut Prng, span: Duration) -> Duration {
    Duration::from_nanos(prng.below(nanos(span) + 1))
}

fn draw_times(prng: &mut Prng) -> (Duration, Duration) {
    let mut draw = |all: [u64; 4]| Duration::from_millis(all[prng.index(all.len())]);
    (draw(TOKENS_MS), draw(POLLS_MS))
}

/// From a failure to the view of a half that needs the witness, without the requests.
pub(crate) fn takeover_time(cluster: &Cluster) -> Duration {
    cluster.token + cluster.device_poll * 5 / 2 + cluster.lease() + cluster.heartbeat_interval()
}

/// Runs one seed.
pub(crate) fn run(order: &RunOptions) -> Outcome {
    let mut prng = Prng::new(order.seed ^ 0x0077_6974_6e65);
    let nodes = order.nodes.unwrap_or([2, 2, 2, 2, 3, 4, 4, 6][prng.index(8)]);
    let (token, poll) = draw_times(&mut prng);
    let mut cluster = super::cluster(nodes, token, poll);
    if nodes == 3 {
        // One node is a half, and so are the two others.
        cluster.votes[prng.index(3)].1 = 2;
    }
    let RunOptions { log, live, frames, .. } = *order;
    let drift = prng.below(3) != 0;
    let options = Options { log, live, frames, drift, ..Options::quiet(prng.next_u64()) };
    let mut world = World::new(cluster, options);
    super::add(&mut world);
    let check = play(&mut world, &mut prng);
    let (tail, World { coverage, now, digest, .. }) = (world.columns.tail(), world);
    Outcome { nodes, coverage, check, tail, simulated: now, digest }
}

fn play(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let changes_times = prng.below(2) == 0;
    // INV-MAJORITY expects calm three tokens after a fault, but a ballot waits for the witness.
    let waits_long = world.cluster().device_poll > world.cluster().token * 2;
    if changes_times || waits_long {
        world.configurations_change = true;
        world.hosts.iter_mut().for_each(|host| host.observed = false);
    }
    let mut faults = Faults::new(prng.next_u64(), world.cluster().token);
    let mut is_emptied = false;
    for step in 0..STEPS {
        let span = takeover_time(&world.cluster());
        match prng.below(16) {
            0..4 => disturb_nodes(world, prng, span),
            4..8 => disturb_store(world, prng, span),
            8..11 if changes_times => change_times(world, prng, step, span)?,
            8..11 => _ = faults.inject(world, draw_kind(prng)),
            11 if prng.below(40) == 0 => {
                world.witness.iter_mut().for_each(|witness| witness.records.clear());
                is_emptied = true;
            }
            11..13 => disturb_program(world, prng, span),
            _ => {
                heal(world);
                world.run_for(span + up_to(prng, span))?;
            }
        }
        let pause = if prng.below(2) == 0 { span / 8 } else { span * 3 / 2 };
        world.run_for(up_to(prng, pause))?;
    }
    recover(world)?;
    if is_emptied { Ok(()) } else { lose_half(world, prng) }
}

fn draw_kind(prng: &mut Prng) -> FaultKind {
    let kinds = FaultKind::ALL.iter().copied().filter(|kind| !kind.is_of_votes());
    prng.choose(&kinds.collect::<Vec<_>>()).unwrap_or(FaultKind::Crash)
}

/// Hosts with half of the votes, if there are such.
fn draw_half(world: &World, prng: &mut Prng) -> Vec<usize> {
    let (cluster, mut hosts) = (world.cluster(), others(world, &[]));
    let (mut half, mut missing) = (Vec::new(), cluster.expected_votes() / 2);
    while !hosts.is_empty() {
        let host = hosts.swap_remove(prng.index(hosts.len()));
        if let Some(left) = missing.checked_sub(cluster.votes_of(world.hosts[host].node)) {
            half.push(host);
            missing = left;
        }
    }
    half
}

fn disturb_nodes(world: &mut World, prng: &mut Prng, span: Duration) {
    let (host, half) = (prng.index(world.hosts.len()), draw_half(world, prng));
    match prng.below(8) {
        0 => world.crash_together(&half),
        1 => world.kill_daemon(host),
        2 => _ = world.command(host, Command::Leave { remove: false }),
        3 => half.iter().for_each(|&host| world.stall(host, up_to(prng, span * 2))),
        _ => {
            let paths = split(world, &half);
            return world.later(up_to(prng, span * 4), Action::Mend(paths));
        }
    }
    for host in half.into_iter().chain([host]) {
        world.later(up_to(prng, span * 2), Action::Start(host));
    }
}

fn disturb_store(world: &mut World, prng: &mut Prng, span: Duration) {
    let (poll, good) = (world.cluster().device_poll, Way::default());
    let way = match prng.below(8) {
        0 | 1 => Way { is_away: true, ..good },
        2 => Way { is_unmounted: true, ..good },
        3 => Way { there: up_to(prng, poll), back: up_to(prng, poll), ..good },
        4 => Way { jitter: up_to(prng, poll * 2), lost: 200_000, ..good },
        5 => Way { failing: 800_000, jitter: poll / 8, ..good },
        6 => Way { late_writes: up_to(prng, span * 3), ..good },
        _ => good,
    };
    let hosts = if prng.below(4) == 0 { others(world, &[]) } else { draw_half(world, prng) };
    hosts.into_iter().for_each(|host| set_way(world, host, way));
}

/// The operator takes the witness at any time: that may cost data, but never lets two sides act.
fn disturb_program(world: &mut World, prng: &mut Prng, span: Duration) {
    let host = prng.index(world.hosts.len());
    match (prng.below(4), &mut world.witness) {
        (0, Some(witness)) => witness.hang(host, up_to(prng, span)),
        (1 | 2, Some(witness)) => witness.take(host),
        _ => restart(world, host),
    }
}

/// A heartbeat of the new view would replace the install.
pub(crate) fn withhold_installs(world: &mut World) {
    ["Install", "Heartbeat"].into_iter().for_each(|kind| lose_frames(world, kind, None));
}

/// Often only the coordinator installs the switch, and is then cut off with some others.
fn change_times(world: &mut World, prng: &mut Prng, step: u32, span: Duration) -> Check {
    let (host, (token, device_poll)) = (coordinator(world), draw_times(prng));
    let config_version = u64::from(step) + 2;
    let next = Cluster { config_version, token, device_poll, ..(*world.cluster()).clone() };
    let file = world.config_file(&Rc::new(next), world.hosts[host].keys[0]);
    let is_missed = prng.below(3) != 0;
    if world.command(host, Command::ProposeConfig(file)).is_err() || !is_missed {
        return Ok(());
    }
    withhold_installs(world);
    let end = world.now + nanos(span);
    world.run_while(end, |world| version(world, host) != Some(config_version))?;
    let half = draw_half(world, prng);
    split(world, &half);
    world.script = None;
    disturb_store(world, prng, span);
    Ok(())
}

fn heal(world: &mut World) {
    world.heal();
    for host in 0..world.hosts.len() {
        set_way(world, host, Way::default());
        world.start(host);
    }
}

/// Nodes that are about to end, or that left with `remove`, come back as well.
fn recover(world: &mut World) -> Check {
    let longest = Duration::from_millis(TOKENS_MS[TOKENS_MS.len() - 1]);
    let token = if world.configurations_change { longest } else { world.cluster().token };
    for _ in 0..2 {
        heal(world);
        world.run_for(token * 3)?;
    }
    heal(world);
    let hosts = others(world, &[]);
    if hosts.iter().any(|&host| version(world, host) != version(world, 0)) {
        // A half that has missed a switch and acts by the witness refuses the newer nodes. The
        // operator stops its programs, so that it takes their configuration over (W-07).
        hosts
            .iter()
            .for_each(|&host| set_way(world, host, Way { is_away: true, ..Way::default() }));
        for _ in 0..4 {
            world.run_for(token * 6)?;
            hosts.iter().for_each(|&host| world.start(host));
        }
        heal(world);
    }
    remain_whole(world, liveness_bound(token))
}

/// Whether the vote of the witness counts on all nodes of a whole cluster.
pub(crate) fn all_have_votes(world: &World) -> bool {
    let counts = |host| {
        let device = status(world, host).and_then(|status| status.device);
        device.is_some_and(|it| it.alive && !it.waiting)
            && standing(world, host) == Some(Standing::Votes)
    };
    is_whole(world) && (0..world.hosts.len()).all(counts)
}

/// W-04: whatever has happened, the witness returns, and lets a half continue without a pause.
fn lose_half(world: &mut World, prng: &mut Prng) -> Check {
    let longest = takeover_time(&super::cluster(2, Duration::from_secs(5), Duration::from_secs(3)));
    // A late write or a hanging program may interrupt the vote once more.
    world.run_for(longest * 4)?;
    until(world, longest * 2, "the vote counts on all nodes", all_have_votes)?;
    let (cluster, lost) = (world.cluster(), draw_half(world, prng));
    let (survivors, within) = (others(world, &lost), takeover_time(&cluster) + cluster.token * 2);
    world.lost_quorum.clear();
    world.crash_together(&lost);
    until(world, within, "the other half acts", |world| {
        together(world, &survivors) && all_claim(world, &survivors)
    })?;
    world.run_for(within)?;
    // The vote of a member with a slow clock may count a moment after the install.
    let may_pause = world.options.drift && survivors.len() > 1;
    if may_pause { Ok(()) } else { kept_quorum(world, &survivors) }
}
