//! Runs with one fault that never ends, such as a cut path or a node that stalls again and again.
//!
//! The cluster must settle, and not evict and readmit nodes forever (INV-STABILITY). A node may
//! install at most 4 views in the first minute, and 2 in each later one. The view must not
//! change at all if datagrams are only lost at random, or if paths are cut for good but all nodes
//! can still reach each other through at most one relaying node.

use cman_types::Prng;
use core::time::Duration;

use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    coverage::Coverage,
    faults,
    network::Quality,
    random_run::{self, Outcome, RunOptions},
    violation::{Check, Violation},
    world::{
        Options, QuickViews, World,
        action::{Action, Paths},
        message_load::MessageLoad,
    },
};

/// A fault that never ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PermanentFault {
    /// Nearly a third of all datagrams is lost.
    Loss30,
    /// One direction of one path is cut.
    OneWay,
    /// A pair is cut both ways.
    TwoWay,
    /// A quarter of all directions is cut.
    QuarterCut,
    /// A node receives nothing.
    Deaf,
    /// No datagram of a node arrives anywhere.
    Mute,
    /// A node receives no messages because its data port is closed, or admits only replies. All
    /// nodes send messages.
    NoData,
    /// A node stalls for 1.2 of every 1.8 token timeouts. The token timeout is the time after which
    /// a silent member counts as dead.
    Stalling,
    /// A node stalls for 1.9 of every 2.8 token timeouts.
    Sleeping,
    /// A path is cut and restored, over and over.
    FlappingPath,
    /// A node dies and comes back, over and over.
    FlappingNode,
    /// A node is cut both ways from half of the others.
    HalfCut,
    /// Each node receives only from its neighbours.
    Chain,
}

impl PermanentFault {
    pub const ALL: [Self; 13] = [
        Self::Loss30,
        Self::OneWay,
        Self::TwoWay,
        Self::QuarterCut,
        Self::Deaf,
        Self::Mute,
        Self::NoData,
        Self::Stalling,
        Self::Sleeping,
        Self::FlappingPath,
        Self::FlappingNode,
        Self::HalfCut,
        Self::Chain,
    ];
}

/// How long the cluster is observed after the fault has begun.
pub const WATCH_TIME: Duration = Duration::from_secs(240);

/// The most views that a node may install in the first minute.
pub const FIRST_MINUTE_VIEWS_MAX: usize = 4;

/// The limit for the first minute if a node keeps crashing and restarting. It is higher, because
/// the first three restarts do not delay the node's admission, and the next ones hardly do.
/// Five restarts fit into the minute. Each costs one view for the crash and one for the return, and
/// a sixth crash costs one more. Users are told of the delay in `docs/manual/alarms.md`,
/// "rejoin-delayed".
const RESTARTS_VIEWS_MAX: usize = 11;

/// The most views that a node may install in each later minute.
pub const MINUTE_VIEWS_MAX: usize = 2;

/// Runs one seed with a fault that never ends.
#[must_use]
pub fn run(run_options: &RunOptions) -> Outcome {
    let nodes =
        run_options.nodes.unwrap_or_else(|| random_run::draw_nodes(run_options.seed).max(3));
    // The same seed gives unrelated runs for different numbers of nodes.
    let mut prng = Prng::new(run_options.seed.wrapping_mul(64) + nodes as u64);
    let mut options = Options::quiet(prng.next_u64());
    options.drift = prng.below(2) == 0;
    options.quick_views = QuickViews::of_seed(run_options.seed);
    options.log = run_options.log;
    options.live = run_options.live;
    options.frames = run_options.frames;

    let mut world = World::new(Cluster::plain(nodes), options);
    let fault = prng.choose(&PermanentFault::ALL).unwrap_or(PermanentFault::OneWay);
    let check = form(&mut world).and_then(|()| {
        let victim = draw_victim(&world, &mut prng);
        draw_network(&mut world, &mut prng)?;
        watch(&mut world, &mut prng, fault, victim)
    });

    Outcome {
        nodes,
        coverage: Coverage::default(),
        check,
        tail: world.columns.tail(),
        simulated: world.now,
        digest: world.digest,
    }
}

/// Starts all nodes at once, and waits until they have been in one view for a token timeout.
pub fn form(world: &mut World) -> Check {
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    let token = world.cluster().token;
    random_run::become_fully_formed(world, token * 3 + Duration::from_secs(2))?;
    world.run_for(token)
}

/// Varies the conditions under which the fault begins. In half of the runs multicast is blocked,
/// for all nodes or for one. In half of the runs the nodes send messages.
fn draw_network(world: &mut World, prng: &mut Prng) -> Check {
    let all: Vec<usize> = (0..world.hosts.len()).collect();
    let without_multicast = match prng.below(6) {
        0 | 1 => all,
        2 => vec![prng.index(all.len())],
        _ => Vec::new(),
    };
    for &host in &without_multicast {
        world.network.cut_multicast(host);
    }
    if prng.below(2) == 0 {
        world.set_load(Some(MessageLoad::plain()));
    }
    world.log_world(&format!("no multicast for hosts {without_multicast:?}"));
    world.run_for(world.cluster().token * 2)
}

/// Chooses the host that the fault hits: the coordinator, its deputy (the member that would replace
/// it), or any node.
fn draw_victim(world: &World, prng: &mut Prng) -> usize {
    match prng.below(3) {
        0 => faults::coordinator(world).unwrap_or(0),
        1 => faults::deputy(world).unwrap_or(0),
        _ => prng.index(world.hosts.len()),
    }
}

/// Injects the fault at `victim`, runs for [`WATCH_TIME`], and checks that the cluster has settled.
pub fn watch(world: &mut World, prng: &mut Prng, fault: PermanentFault, victim: usize) -> Check {
    world.installed.clear();
    world.lost_quorum.clear();
    let began = world.now;
    let forbids_views = inject_fault(world, prng, fault, victim);
    world.log_world(&format!("from now on: {fault:?}, views expected: {}", !forbids_views));
    world.run_for(WATCH_TIME)?;

    if matches!(fault, PermanentFault::Deaf | PermanentFault::Mute) {
        check_others_keep_quorum(world, victim, fault);
    }
    if fault == PermanentFault::NoData {
        check_victim_stays_out(world, began);
    }
    check_view_changes(world, began, fault, forbids_views)
}

/// A node whose data port is blocked must not be admitted again after its eviction, so no
/// view may be installed after the first minute.
fn check_victim_stays_out(world: &mut World, began: Real) {
    let settled = began + nanos(Duration::from_secs(60));
    let late: Vec<_> = world.installed.iter().filter(|(at, _)| *at >= settled).copied().collect();
    if !late.is_empty() {
        let what =
            format!("views after the first minute, though a node gets no messages: {late:?}");
        world.fail(Violation::new("stability", &[], what));
    }
}

/// In a cluster of three or more, one node that cannot receive or cannot send must do no more harm
/// than its crash would. So no other node may lose quorum.
fn check_others_keep_quorum(world: &mut World, victim: usize, fault: PermanentFault) {
    let others = world.lost_quorum.iter().filter(|(_, host)| *host != victim);
    let lost: Vec<_> = others.copied().collect();
    if !lost.is_empty() {
        let what = format!("{fault:?}: quorum lost at others than {victim}: {lost:?}");
        world.fail(Violation::new("majority keeps quorum", &[], what));
    }
}

/// Starts the fault. Returns true if the cluster must cope with it without any view change.
fn inject_fault(world: &mut World, prng: &mut Prng, fault: PermanentFault, victim: usize) -> bool {
    let hosts = world.hosts.len();
    // A random host other than the victim.
    let other = (victim + 1 + prng.index(hosts - 1)) % hosts;
    let both_directions = vec![(victim, other), (other, victim)];
    let all_paths = world.paths_between(&(0..hosts).collect::<Vec<_>>());
    let token = world.cluster().token;

    match fault {
        PermanentFault::Loss30 => {
            let base = world.options.quality;
            world.apply(Action::Quality(Quality { loss: 300_000, ..base }));
            true
        }
        PermanentFault::OneWay => cut(world, vec![(victim, other)]),
        PermanentFault::TwoWay => cut(world, both_directions),
        PermanentFault::QuarterCut => {
            let mut paths = all_paths;
            paths.retain(|_| prng.below(4) == 0);
            cut(world, paths)
        }
        PermanentFault::Deaf | PermanentFault::Mute => {
            let outgoing = fault == PermanentFault::Mute;
            let incoming = fault == PermanentFault::Deaf;
            cut(world, world.paths_of(victim, outgoing, incoming))
        }
        PermanentFault::NoData => {
            if prng.below(2) == 0 {
                world.network.data.close(victim);
            } else {
                // A stateful firewall, which admits only replies.
                world.network.data.guard(victim);
            }
            world.set_load(Some(MessageLoad::plain()));
            false
        }
        PermanentFault::Stalling => {
            repeat(world, token * 18 / 10, || {
                [(Duration::ZERO, Action::Stall(victim, token * 12 / 10))]
            });
            false
        }
        PermanentFault::Sleeping => {
            repeat(world, token * 28 / 10, || {
                [(Duration::ZERO, Action::Stall(victim, token * 19 / 10))]
            });
            false
        }
        PermanentFault::FlappingPath => {
            repeat(world, token * 3, || {
                [
                    (Duration::ZERO, Action::Cut(both_directions.clone())),
                    (token * 3 / 2, Action::Repair(both_directions.clone())),
                ]
            });
            false
        }
        PermanentFault::FlappingNode => {
            repeat(world, token * 4, || {
                [(Duration::ZERO, Action::Crash(victim)), (token * 2, Action::Start(victim))]
            });
            false
        }
        PermanentFault::HalfCut => {
            let paths: Paths = (1..=hosts / 2)
                .map(|step| (victim + step) % hosts)
                .flat_map(|peer| [(victim, peer), (peer, victim)])
                .collect();
            cut(world, paths)
        }
        PermanentFault::Chain => {
            let mut paths = all_paths;
            paths.retain(|(from, to)| from.abs_diff(*to) > 1);
            cut(world, paths)
        }
    }
}

/// Cuts paths for good. Returns true if no view change is needed, because every pair of nodes is
/// still connected, directly or through one other node.
fn cut(world: &mut World, paths: Paths) -> bool {
    world.cut(&paths);
    every_pair_has_a_path(world)
}

/// Schedules actions for each period of [`WATCH_TIME`]. Each action comes with its offset from the
/// start of the period.
fn repeat<const N: usize>(
    world: &mut World,
    period: Duration,
    actions: impl Fn() -> [(Duration, Action); N],
) {
    let periods = u32::try_from(nanos(WATCH_TIME) / nanos(period)).unwrap_or(u32::MAX);
    for index in 0..periods {
        for (offset, action) in actions() {
            world.later(period * index + offset, action);
        }
    }
}

/// Whether every pair has a path, both ways, through at most one other node.
#[must_use]
fn every_pair_has_a_path(world: &World) -> bool {
    let hosts = world.hosts.len();
    let are_connected =
        |a: usize, b: usize| world.network.connects(a, b) && world.network.connects(b, a);
    (0..hosts).all(|a| {
        (0..a).all(|b| {
            are_connected(a, b)
                || (0..hosts).any(|via| are_connected(a, via) && are_connected(via, b))
        })
    })
}

/// Fails the run if any node has installed too many views in any minute since `began`. With
/// `forbids_views`, no view may have been installed, and no node may have lost quorum.
pub fn check_view_changes(
    world: &mut World,
    began: Real,
    fault: PermanentFault,
    forbids_views: bool,
) -> Check {
    let minute = nanos(Duration::from_secs(60));
    let minutes = (world.now - began).div_ceil(minute);
    let mut most_views = Vec::new();
    for minute_index in 0..minutes {
        let window = began + minute_index * minute..began + (minute_index + 1) * minute;
        let views_of = |host: usize| {
            world
                .installed
                .iter()
                .filter(|(at, installer)| *installer == host && window.contains(at))
                .count()
        };
        most_views.push((0..world.hosts.len()).map(views_of).max().unwrap_or(0));
    }

    let bound = |minute_index: usize| match (forbids_views, minute_index, fault) {
        (true, ..) => 0,
        (false, 0, PermanentFault::FlappingNode) => RESTARTS_VIEWS_MAX,
        (false, 0, _) => FIRST_MINUTE_VIEWS_MAX,
        (false, ..) => MINUTE_VIEWS_MAX,
    };
    world.log_world(&format!("{fault:?}: views per minute at the worst node: {most_views:?}"));
    if most_views.iter().enumerate().any(|(minute_index, views)| *views > bound(minute_index)) {
        let what = format!(
            "{fault:?}: {most_views:?} views in the minutes, expected none: {forbids_views}"
        );
        world.fail(Violation::new("stability", &[], what));
    }

    if forbids_views && !world.lost_quorum.is_empty() {
        let what = format!("{fault:?}: quorum lost {} times", world.lost_quorum.len());
        world.fail(Violation::new("stability", &[], what));
    }
    world.failure()
}
