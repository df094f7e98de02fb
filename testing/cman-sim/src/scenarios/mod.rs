//! Scenarios with names: cases that went wrong once, or that the guarantees cover. Each runs by
//! name (`cman-sim scenario NAME`) and as a test.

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
mod releases;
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

type Play = Box<dyn Fn(&mut World, &mut Prng) -> Check + Send + Sync>;

/// A play that leaves nothing to chance.
type PlainPlay = fn(&mut World) -> Check;

/// The scenarios that depend on the time at which a side without quorum changes its view.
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

/// A scenario.
pub struct Scenario {
    /// Its name.
    pub name: String,
    /// A description for people.
    pub text: &'static str,
    cluster: Cluster,
    /// Whether states are looked at all the time; too slow for a thousand nodes.
    look: bool,
    /// Whether it tests the wait for silent members.
    needs_wait: bool,
    play: Play,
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

    /// A scenario of ordinary nodes that uses no random numbers.
    fn plain((name, text, nodes, play): (&str, &'static str, usize, PlainPlay)) -> Self {
        Self::new(name, text, Cluster::plain(nodes), move |world: &mut World, _: &mut Prng| {
            play(world)
        })
    }

    pub(crate) fn new(
        name: impl Into<String>,
        text: &'static str,
        cluster: Cluster,
        play: impl Fn(&mut World, &mut Prng) -> Check + Send + Sync + 'static,
    ) -> Self {
        let look = cluster.len() <= 64;
        Self { name: name.into(), text, cluster, look, needs_wait: false, play: Box::new(play) }
    }
}

/// How a scenario went.
#[derive(Debug)]
pub struct ScenarioOutcome {
    /// The broken invariant, if any.
    pub check: Check,
    /// The end of the column log.
    pub tail: Vec<String>,
    /// The digest of everything that happened.
    pub digest: Digest,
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
        releases::all(),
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

/// Runs a scenario. `live`: the column log goes to standard output.
///
/// If a side has waited for silent members, the scenario runs again without that wait, so that it
/// also covers the views of minorities and their merges.
#[must_use]
pub fn run(scenario: &Scenario, seed: u64, live: bool) -> ScenarioOutcome {
    let run_with = |quick_views| {
        let options = Options { quick_views, live, ..Options::quiet(seed) };
        // The log takes most of the time, so only a scenario that failed is played again with it.
        let outcome = play(scenario, options.clone());
        if outcome.check.is_ok() || live || !scenario.look {
            return outcome;
        }
        play(scenario, Options { log: true, ..options })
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

fn play(scenario: &Scenario, mut options: Options) -> ScenarioOutcome {
    let mut prng = Prng::new(options.seed ^ 0x7363_656e);
    options.check_states = scenario.look;
    let mut world = World::new(scenario.cluster.clone(), options);
    let check = (scenario.play)(&mut world, &mut prng);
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
        let names: std::collections::BTreeSet<_> = all().into_iter().map(|it| it.name).collect();
        assert_eq!(names.len(), all().len());
        assert!(NEED_QUICK_VIEWS.iter().all(|name| names.contains(*name)));
        assert!(named("no such scenario").is_none());
    }
}
