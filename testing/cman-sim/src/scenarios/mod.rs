//! The list of all scenarios, and the code that runs them.
//!
//! A scenario is a fixed sequence of faults in a simulated cluster, together with the outcome that
//! it expects. It reproduces a case that once went wrong, or tests a guarantee. Each runs as a
//! test, and by name with `cman-sim scenario NAME`.
//!
//! Nodes that lose quorum normally keep their view (the agreed list of members) for a while, and
//! wait for the silent members to return. The option [`QuickViews`] turns this wait off, so
//! that a minority installs a view of its own at once.

mod any_instant;
mod bad_member;
mod barriers;
mod blockades;
mod carried_lease;
mod changed_times;
mod congestion;
mod copied_files;
mod deaths;
mod dirty;
mod distance;
pub(crate) mod failing_hubs;
mod fencing;
mod group_load;
mod guards;
mod healthy_side;
pub(crate) mod helpers;
mod keepers;
mod large;
mod links;
mod load;
mod locks;
mod lost_knowledge;
mod maintenance;
mod message_helpers;
mod missed_ends;
pub(crate) mod missed_switches;
mod multicast;
mod mutant_cases;
mod no_data;
mod overtaken;
mod passed_work;
mod paths;
mod pauses;
mod ports;
mod programs;
pub(crate) mod proposers;
mod quorum;
mod quorum_device;
mod quorum_options;
mod restarts;
mod slow_readers;
mod stale_members;
mod stalls;
mod starts;
mod survivors;
mod tokens;
mod undecided_votes;
mod view_ends;
mod votes;
mod waits;
mod wire_versions;
mod witness;
mod writers;

use cman_types::Prng;

use crate::{
    cluster::Cluster,
    digest::Digest,
    schedules,
    violation::Check,
    world::{Options, QuickViews, World},
};

/// The steps of a scenario.
type ScenarioFn = Box<dyn Fn(&mut World, &mut Prng) -> Check + Send + Sync>;

/// The steps of a scenario that needs no random number generator of its own.
type PlainSteps = fn(&mut World) -> Check;

/// The scenarios that work only if a minority installs a view of its own at once.
const NEED_QUICK_VIEWS: &[&str] = &[
    "carried-lease",
    "lone-install-without-all",
    "schedule-declared-off",
    "schedule-forgotten-promise",
    "schedule-heavy-sleeper",
    "skip-then-meet",
    "stalling-heavy-coordinator",
    "thousand-nodes-heal-500-500",
    "undecided-twice",
    "votes-changed-and-missed",
];

/// The largest cluster in which the status of each node is checked throughout the run.
const CHECKED_NODES_MAX: usize = 64;

/// Makes the random numbers of a scenario differ from those of its world, which has the same seed.
const SEED_SALT: u64 = 0x7363_656e;

/// A cluster, and the steps to run in it.
pub struct Scenario {
    /// The name by which `cman-sim scenario` selects it.
    pub name: String,
    /// A description for people.
    pub text: &'static str,
    cluster: Cluster,
    /// Whether the status of each node is checked against the true state throughout the run. That
    /// is too slow for large clusters.
    checks_states: bool,
    /// Whether it tests the wait for silent members, and so must not be repeated with quick views.
    needs_wait: bool,
    steps: ScenarioFn,
}

impl core::fmt::Debug for Scenario {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Scenario").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Scenario {
    /// Whether it is one of the few scenarios that take longer than all others together.
    /// `cargo xtask test --all` runs them, except for those with a thousand nodes, which belong to
    /// `cargo xtask release-checks`.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        let prefixes = ["links", "lossy-member", "groups-64", "thousand-"];
        prefixes.iter().any(|prefix| self.name.starts_with(prefix)) || self.name.contains("loaded")
    }

    /// A scenario in a cluster of `nodes` nodes with the default settings.
    fn plain((name, text, nodes, steps): (&str, &'static str, usize, PlainSteps)) -> Self {
        Self::new(name, text, Cluster::plain(nodes), move |world: &mut World, _: &mut Prng| {
            steps(world)
        })
    }

    pub(crate) fn new(
        name: impl Into<String>,
        text: &'static str,
        cluster: Cluster,
        steps: impl Fn(&mut World, &mut Prng) -> Check + Send + Sync + 'static,
    ) -> Self {
        let checks_states = cluster.len() <= CHECKED_NODES_MAX;
        let steps = Box::new(steps);
        Self { name: name.into(), text, cluster, checks_states, needs_wait: false, steps }
    }
}

/// How a scenario went.
#[derive(Debug)]
pub struct ScenarioOutcome {
    /// The broken invariant, if any.
    pub check: Check,
    /// The last lines of the log of the run.
    pub tail: Vec<String>,
    /// A hash of everything that happened, to compare runs.
    pub digest: Digest,
    /// Whether a node has waited for silent members.
    has_waited: bool,
}

/// All scenarios.
#[must_use]
pub fn all() -> Vec<Scenario> {
    let groups = [
        starts::all(),
        deaths::all(),
        missed_ends::all(),
        missed_switches::all(),
        changed_times::all(),
        maintenance::all(),
        undecided_votes::all(),
        fencing::all(),
        guards::all(),
        locks::all(),
        writers::all(),
        waits::all(),
        tokens::all(),
        passed_work::all(),
        keepers::all(),
        paths::all(),
        links::all(),
        multicast::all(),
        stalls::all(),
        pauses::all(),
        restarts::all(),
        carried_lease::all(),
        lost_knowledge::all(),
        wire_versions::all(),
        quorum::all(),
        quorum_device::all(),
        quorum_options::all(),
        witness::all(),
        healthy_side::all(),
        blockades::all(),
        votes::all(),
        mutant_cases::all(),
        stale_members::all(),
        survivors::all(),
        group_load::all(),
        barriers::all(),
        ports::all(),
        view_ends::all(),
        dirty::all(),
        load::all(),
        congestion::all(),
        slow_readers::all(),
        distance::all(),
        no_data::all(),
        bad_member::all(),
        copied_files::all(),
        proposers::all(),
        overtaken::all(),
        failing_hubs::all(),
        any_instant::all(),
        large::all(),
        schedules::as_scenarios(),
    ];
    groups.into_iter().flatten().collect()
}

/// The scenario with this name.
#[must_use]
pub fn named(name: &str) -> Option<Scenario> {
    all().into_iter().find(|scenario| scenario.name == name)
}

/// Runs a scenario. If `live` is set, its log goes to standard output.
///
/// If a node has waited for silent members, the scenario runs again with quick views, so that it
/// also covers the views of minorities and their merges.
#[must_use]
pub fn run(scenario: &Scenario, seed: u64, live: bool) -> ScenarioOutcome {
    let run_with = |quick_views| {
        let options = Options { quick_views, live, ..Options::quiet(seed) };
        // The log takes most of the time, so only a scenario that failed is run again with it. That
        // is left out if the log was printed live, or the cluster is too large to check its states.
        let outcome = run_once(scenario, options.clone());
        if outcome.check.is_ok() || live || !scenario.checks_states {
            return outcome;
        }
        run_once(scenario, Options { log: true, ..options })
    };

    if NEED_QUICK_VIEWS.contains(&scenario.name.as_str()) {
        return run_with(QuickViews::Everywhere);
    }

    let first = run_with(QuickViews::Nowhere);
    if first.check.is_err() || !first.has_waited || scenario.needs_wait {
        return first;
    }

    let mut second = run_with(QuickViews::Everywhere);
    second.digest.include(first.digest);
    second
}

fn run_once(scenario: &Scenario, mut options: Options) -> ScenarioOutcome {
    let mut prng = Prng::new(options.seed ^ SEED_SALT);
    options.check_states = scenario.checks_states;
    let mut world = World::new(scenario.cluster.clone(), options);
    let check = (scenario.steps)(&mut world, &mut prng);
    ScenarioOutcome {
        check,
        tail: world.columns.tail(),
        digest: world.digest,
        has_waited: world.has_waited,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique() {
        let names: std::collections::BTreeSet<_> =
            all().into_iter().map(|scenario| scenario.name).collect();
        assert_eq!(names.len(), all().len());
    }

    #[test]
    fn scenarios_that_need_quick_views_exist() {
        assert!(NEED_QUICK_VIEWS.iter().all(|name| named(name).is_some()));
    }

    #[test]
    fn an_unknown_name_finds_no_scenario() {
        assert!(named("no such scenario").is_none());
    }
}
