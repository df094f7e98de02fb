//! Faults that never end (INV-STABILITY): at most 4 view changes in the first minute, then at most
//! 2 a minute; none as long as every pair has a path through one other node. A node that starts
//! anew again and again costs more in the first minute, because three restarts are free.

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
    /// A node stalls 1.2 T in each 1.8 T.
    Stalling,
    /// A node stalls 1.9 T in each 2.8 T.
    Sleeping,
    /// A path comes and goes.
    FlappingPath,
    /// A node dies and comes back, over and over.
    FlappingNode,
    /// A node is cut both ways from half of the others.
    HalfCut,
    /// Each node receives only from its neighbours.
    Chain,
}

impl PermanentFault {
    /// All of them.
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

/// How long a lasting fault is watched.
pub const WATCH_TIME: Duration = Duration::from_secs(240);

/// View changes in the first minute, at most.
pub const FIRST_MINUTE_VIEWS_MAX: usize = 4;

/// The same if a node dies and starts anew: two for each of the first five starts, and one for the
/// last death.
const RESTARTS_VIEWS_MAX: usize = 11;

/// View changes in each further minute, at most.
pub const MINUTE_VIEWS_MAX: usize = 2;

/// Runs one seed with a fault that never ends.
#[must_use]
pub fn run(order: &RunOptions) -> Outcome {
    let nodes = order.nodes.unwrap_or_else(|| random_run::draw_nodes(order.seed).max(3));
    let mut prng = Prng::new(order.seed.wrapping_mul(64) + nodes as u64);
    let mut options = Options::quiet(prng.next_u64());
    options.drift = prng.below(2) == 0;
    options.quick_views = QuickViews::of_seed(order.seed);
    options.log = order.log;
    options.live = order.live;
    options.frames = order.frames;
    let mut world = World::new(Cluster::plain(nodes), options);
    let at = usize::try_from(prng.below(PermanentFault::ALL.len() as u64)).unwrap_or(0);
    let lasting = PermanentFault::ALL.get(at).copied().unwrap_or(PermanentFault::OneWay);
    let check = form(&mut world).and_then(|()| {
        let victim = draw_victim(&world, &mut prng);
        draw_network(&mut world, &mut prng)?;
        watch(&mut world, &mut prng, lasting, victim)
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

/// All nodes start at once and become whole.
///
/// # Errors
/// They do not.
pub fn form(world: &mut World) -> Check {
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    let token = world.cluster().token;
    random_run::become_whole(world, token * 3 + Duration::from_secs(2))?;
    world.run_for(token)
}

/// In half of the networks multicast is blocked, for all nodes or for one. In half of the clusters
/// nodes send messages.
///
/// # Errors
/// An invariant was broken while the nodes got used to it.
fn draw_network(world: &mut World, prng: &mut Prng) -> Check {
    let all: Vec<usize> = (0..world.hosts.len()).collect();
    let deaf = match prng.below(6) {
        0 | 1 => all,
        2 => vec![usize::try_from(prng.below(all.len() as u64)).unwrap_or(0)],
        _ => Vec::new(),
    };
    deaf.iter().for_each(|&host| world.network.cut_multicast(host));
    if prng.below(2) == 0 {
        world.set_load(Some(MessageLoad::plain()));
    }
    world.log_world(&format!("no multicast for hosts {deaf:?}"));
    world.run_for(world.cluster().token * 2)
}

/// The coordinator, its deputy, or any node.
fn draw_victim(world: &World, prng: &mut Prng) -> usize {
    match prng.below(3) {
        0 => faults::coordinator(world).unwrap_or(0),
        1 => faults::deputy(world).unwrap_or(0),
        _ => usize::try_from(prng.below(world.hosts.len() as u64)).unwrap_or(0),
    }
}

/// Lets a fault of one host last, and counts the views.
///
/// # Errors
/// Too many, or an invariant was broken.
pub fn watch(world: &mut World, prng: &mut Prng, lasting: PermanentFault, victim: usize) -> Check {
    world.installed.clear();
    world.lost_quorum.clear();
    let began = world.now;
    let none_expected = begin(world, prng, lasting, victim);
    world.log_world(&format!("from now on: {lasting:?}, views expected: {}", !none_expected));
    world.run_for(WATCH_TIME)?;
    if matches!(lasting, PermanentFault::Deaf | PermanentFault::Mute) {
        check_others_keep_quorum(world, victim, lasting);
    }
    if lasting == PermanentFault::NoData {
        check_victim_stays_out(world, began);
    }
    check_view_changes(world, began, lasting, none_expected)
}

/// A node that receives no messages is not admitted again.
fn check_victim_stays_out(world: &mut World, began: Real) {
    let settled = began + nanos(Duration::from_secs(60));
    let late: Vec<_> = world.installed.iter().filter(|(at, _)| *at >= settled).copied().collect();
    if !late.is_empty() {
        let what =
            format!("views after the first minute, though a node gets no messages: {late:?}");
        world.fail(Violation::new("stability", &[], what));
    }
}

/// One node of three or more that receives nothing, or from which nothing arrives, costs the others
/// no more than its crash would.
fn check_others_keep_quorum(world: &mut World, victim: usize, lasting: PermanentFault) {
    let others = world.lost_quorum.iter().filter(|(_, host)| *host != victim);
    let lost: Vec<_> = others.copied().collect();
    if !lost.is_empty() {
        let what = format!("{lasting:?}: quorum lost at others than {victim}: {lost:?}");
        world.fail(Violation::new("majority keeps quorum", &[], what));
    }
}

/// Starts the fault; returns whether it must not change any view.
fn begin(world: &mut World, prng: &mut Prng, lasting: PermanentFault, victim: usize) -> bool {
    let hosts = world.hosts.len();
    let other = (victim + 1 + usize::try_from(prng.below(hosts as u64 - 1)).unwrap_or(0)) % hosts;
    let token = world.cluster().token;
    match lasting {
        PermanentFault::Loss30 => {
            let base = world.options.quality;
            world.apply(Action::Quality(Quality { loss: 300_000, ..base }));
            true
        }
        PermanentFault::OneWay => cut(world, vec![(victim, other)]),
        PermanentFault::TwoWay => cut(world, vec![(victim, other), (other, victim)]),
        PermanentFault::QuarterCut => {
            let all = world.paths_between(&(0..hosts).collect::<Vec<_>>());
            let some = all.into_iter().filter(|_| prng.below(4) == 0).collect();
            cut(world, some)
        }
        PermanentFault::Deaf => cut(world, world.paths_of(victim, false, true)),
        PermanentFault::Mute => cut(world, world.paths_of(victim, true, false)),
        PermanentFault::NoData => {
            if prng.below(2) == 0 {
                world.network.data.close(victim);
            } else {
                world.network.data.guard(victim);
            }
            world.set_load(Some(MessageLoad::plain()));
            false
        }
        PermanentFault::Stalling => every(world, token * 18 / 10, |_| {
            vec![(Duration::ZERO, Action::Stall(victim, token * 12 / 10))]
        }),
        PermanentFault::Sleeping => every(world, token * 28 / 10, |_| {
            vec![(Duration::ZERO, Action::Stall(victim, token * 19 / 10))]
        }),
        PermanentFault::FlappingPath => every(world, token * 3, |_| {
            let path = vec![(victim, other), (other, victim)];
            vec![(Duration::ZERO, Action::Cut(path.clone())), (token * 3 / 2, Action::Mend(path))]
        }),
        PermanentFault::FlappingNode => every(world, token * 4, |_| {
            vec![(Duration::ZERO, Action::Crash(victim)), (token * 2, Action::Start(victim))]
        }),
        PermanentFault::HalfCut => {
            let half: Paths = (1..=hosts / 2)
                .map(|step| (victim + step) % hosts)
                .flat_map(|far| [(victim, far), (far, victim)])
                .collect();
            cut(world, half)
        }
        PermanentFault::Chain => {
            let far = world.paths_between(&(0..hosts).collect::<Vec<_>>());
            cut(world, far.into_iter().filter(|(from, to)| from.abs_diff(*to) > 1).collect())
        }
    }
}

/// Cuts paths for good; returns whether every pair still has a path through one other node.
fn cut(world: &mut World, paths: Paths) -> bool {
    world.cut(&paths);
    every_pair_has_a_path(world)
}

/// Schedules actions repeatedly. Returns false, because views may change.
fn every(
    world: &mut World,
    period: Duration,
    actions: impl Fn(u32) -> Vec<(Duration, Action)>,
) -> bool {
    let times = u32::try_from(nanos(WATCH_TIME) / nanos(period)).unwrap_or(u32::MAX);
    for time in 0..times {
        for (after, action) in actions(time) {
            world.later(period * time + after, action);
        }
    }
    false
}

/// Whether every pair has a path, both ways, through at most one other node.
#[must_use]
pub fn every_pair_has_a_path(world: &World) -> bool {
    let hosts = world.hosts.len();
    let both = |a: usize, b: usize| world.network.connects(a, b) && world.network.connects(b, a);
    (0..hosts)
        .all(|a| (0..a).all(|b| both(a, b) || (0..hosts).any(|via| both(a, via) && both(via, b))))
}

/// Counts the views that any single node installed in each minute since `began`.
///
/// # Errors
/// Too many.
pub fn check_view_changes(
    world: &mut World,
    began: Real,
    fault: PermanentFault,
    none_expected: bool,
) -> Check {
    let minute = nanos(Duration::from_secs(60));
    let minutes = (world.now - began).div_ceil(minute);
    let mut worst = Vec::new();
    for number in 0..minutes {
        let window = began + number * minute..began + (number + 1) * minute;
        let views_of = |host: usize| {
            world
                .installed
                .iter()
                .filter(|(at, installer)| *installer == host && window.contains(at))
                .count()
        };
        worst.push((0..world.hosts.len()).map(views_of).max().unwrap_or(0));
    }
    let bound = |number: usize| match (none_expected, number, fault) {
        (true, ..) => 0,
        (false, 0, PermanentFault::FlappingNode) => RESTARTS_VIEWS_MAX,
        (false, 0, _) => FIRST_MINUTE_VIEWS_MAX,
        (false, ..) => MINUTE_VIEWS_MAX,
    };
    world.log_world(&format!("{fault:?}: views per minute at the worst node: {worst:?}"));
    if worst.iter().enumerate().any(|(number, views)| *views > bound(number)) {
        let what =
            format!("{fault:?}: {worst:?} views in the minutes, expected none: {none_expected}");
        world.fail(Violation::new("stability", &[], what));
    }
    if none_expected && !world.lost_quorum.is_empty() {
        let what = format!("{fault:?}: quorum lost {} times", world.lost_quorum.len());
        world.fail(Violation::new("stability", &[], what));
    }
    world.failure()
}
