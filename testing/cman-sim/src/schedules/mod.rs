//! Schedules: sequences of faults with which a random run begins.
//!
//! Some errors show only if several things happen in the right order: for example, a node restarts
//! while another one still relies on its vote, *and* comes up on the other side of a partition.
//! Chance alone produces that once in hundreds of runs. Most runs therefore begin with one of these
//! schedules, and continue with random faults.
//!
//! A scenario is a fixed test with a fixed cluster. A schedule, in contrast, has to cope with
//! whatever cluster the run has drawn from its seed, and draws its own details at random.

mod config_updates;
mod declarations;
pub(crate) mod files;
mod growth;
pub(crate) mod members;
mod messages;
mod non_members;
mod promises;
mod proposers;
mod removed;
mod stateless;
mod ties;
mod undecided;

use cman_types::Prng;
use core::time::Duration;

use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::{Scenario, helpers::expect},
    violation::{Check, Violation},
    world::World,
};

/// `Ok(false)` if a schedule does not apply to the cluster, and an error if an invariant was
/// broken.
type Applicable = Result<bool, Violation>;

/// One sequence of faults.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The name by which the command line selects it.
    pub name: &'static str,
    /// A description for people.
    pub text: &'static str,
    /// A cluster to which it applies, for running it as a scenario.
    cluster: fn() -> Cluster,
    /// The counter that records how often it has run.
    coverage: CoveragePoint,
    pub(crate) run: fn(&mut World, &mut Prng) -> Applicable,
}

/// All schedules.
pub const ALL: [Schedule; 33] = [
    promises::FORGOTTEN,
    promises::CUT_OFF,
    promises::RIVAL_DEPUTIES,
    removed::OLDER_BASIS,
    removed::HALVES,
    removed::GIVEN_UP_ELSEWHERE,
    growth::BACK_AT_ONCE,
    growth::ADDED_AT_ONCE,
    ties::TWO_QUORUMS,
    ties::DEVICE_TAKEOVER,
    undecided::UNDECIDED,
    undecided::RENEWED,
    undecided::PARTIAL_PLAN,
    proposers::NEARLY_DEAF,
    proposers::DEAF_TWICE,
    proposers::LOSSY,
    proposers::LATE_DEPUTY,
    proposers::UNFETCHED,
    non_members::TWIN,
    non_members::LATE_HELLO,
    non_members::DEAF_STARTER,
    non_members::ECHOES,
    members::HEAVY_SLEEPER,
    messages::CUT_MESSAGE,
    messages::LEFT_BEHIND,
    messages::LOST_CAUSE,
    messages::FULL_QUEUE,
    files::MIXED_FILES,
    config_updates::CONFIG_UPDATES,
    config_updates::CONFIG_UPDATES_WITH_DEVICE,
    stateless::NEVER_STARTED,
    stateless::LOST_STATE,
    declarations::DECLARED,
];

/// Schedules that apply to few clusters. They have three chances in the draw instead of one.
const RARELY_POSSIBLE: [Schedule; 10] = [
    removed::GIVEN_UP_ELSEWHERE,
    removed::OLDER_BASIS,
    removed::HALVES,
    growth::BACK_AT_ONCE,
    ties::TWO_QUORUMS,
    ties::DEVICE_TAKEOVER,
    proposers::NEARLY_DEAF,
    proposers::UNFETCHED,
    members::HEAVY_SLEEPER,
    config_updates::CONFIG_UPDATES_WITH_DEVICE,
];

/// The schedules as scenarios: `schedule-NAME`, each in a suitable cluster.
pub(crate) fn as_scenarios() -> Vec<Scenario> {
    let scenario = |schedule: Schedule| {
        let name = format!("schedule-{}", schedule.name);
        Scenario::new(name, schedule.text, (schedule.cluster)(), move |world, prng| {
            let played = (schedule.run)(world, prng)?;
            expect(world, played, "the schedule can be played")
        })
    };
    ALL.into_iter().map(scenario).collect()
}

/// Tries the schedules in random order, until one applies to this cluster.
pub fn run_one(world: &mut World, prng: &mut Prng) -> Check {
    let mut untried = [&ALL[..], &RARELY_POSSIBLE, &RARELY_POSSIBLE].concat();
    while !untried.is_empty() {
        let index = prng.index(untried.len());
        let schedule = untried[index];
        // This removes all copies of a schedule that has several chances.
        untried.retain(|other| other.name != schedule.name);

        // The previous schedule may have injected faults before it found that it does not apply.
        world.heal();
        world.log_world(&format!("schedule: {}", schedule.text));
        if (schedule.run)(world, prng)? {
            world.coverage.count_one(schedule.coverage);
            return Ok(());
        }
    }
    Ok(())
}

/// Lets time pass until `holds` is true, but for at most `within`. Returns whether it is true.
fn wait_for(
    world: &mut World,
    within: Duration,
    holds: impl Fn(&World) -> bool,
) -> Result<bool, Violation> {
    let end = world.now + nanos(within);
    while world.now < end && !holds(world) {
        world.run_for(Duration::from_millis(5))?;
    }
    Ok(holds(world))
}

/// All hosts, in random order.
pub(crate) fn shuffled(world: &World, prng: &mut Prng) -> Vec<usize> {
    let mut remaining: Vec<usize> = (0..world.hosts.len()).collect();
    let mut all = Vec::new();
    while !remaining.is_empty() {
        let index = prng.index(remaining.len());
        all.push(remaining.swap_remove(index));
    }
    all
}

/// A random time between zero and `percent` % of the token timeout.
fn up_to_percent_of_token(world: &World, prng: &mut Prng, percent: u64) -> Duration {
    let drawn = u32::try_from(prng.below(percent + 1)).unwrap_or(0);
    world.cluster().silence_limit() * drawn / 100
}

/// All paths, both ways, between one group of hosts and another.
pub(crate) fn between(some: &[usize], others: &[usize]) -> Vec<(usize, usize)> {
    let pairs = some.iter().flat_map(|&a| others.iter().map(move |&b| (a, b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}
