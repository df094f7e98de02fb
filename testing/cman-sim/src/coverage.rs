//! Counts how often simulated runs reach interesting situations, called *coverage points*.
//!
//! Runs that pass prove little if they never get into the difficult situations. So each point has a
//! minimum, and a large batch of runs fails if it stays below that. Each run has its own *seed*,
//! which determines its faults.

use core::fmt;

use crate::runner::RunKind;

/// The minimums of the points are given for this number of seeds.
const SEEDS_PER_MINIMUM: u64 = 1000;

macro_rules! coverage_points {
    ($($point:ident, $minimum:literal, $text:literal;)+) => {
        /// A situation that runs should reach.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum CoveragePoint {
            $(#[doc = $text] $point,)+
        }

        impl CoveragePoint {
            /// All points.
            pub const ALL: &[Self] = &[$(Self::$point),+];

            /// Its label in the table.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self { $(Self::$point => $text),+ }
            }

            /// How often 1000 runs together must reach it.
            #[must_use]
            pub const fn minimum(self) -> u64 {
                match self { $(Self::$point => $minimum),+ }
            }
        }
    };
}

// Each line has the name of a point, its minimum, and its label in the printed table.
coverage_points! {
    // Random faults, and how the membership protocol reacted.
    Faults, 20_000, "faults";
    Views, 10_000, "views installed";
    Crashes, 1_000, "crashes";
    Reported, 50, "daemons killed whose machine reported it";
    CoordinatorCrashes, 300, "coordinator crashed while its view worked";
    DeadInFlush, 20, "coordinator crashed between propose and recovery plan";
    DeadInRecover, 20, "coordinator crashed between recovery plan and install";
    DeadInInstall, 20, "coordinator crashed between the first and the last install";
    DeadTogether, 50, "coordinator and a second node crashed together";
    HalfDead, 20, "half of the cluster crashed at once";
    TwiceInARow, 20, "the next proposer hit as well";
    Stalls, 1_000, "stalls";
    LongStalls, 100, "stalls longer than the token";
    Tolerances, 200, "clusters with a tolerance";
    SlowLinks, 300, "links that became slow";
    SlowReaders, 300, "programs that began to read slowly";
    PausedSenders, 100, "bursts of messages that a node refused while a program read slowly";
    Partitions, 300, "partitions";
    Merges, 300, "merges of two views";
    Relays, 1_000, "frames relayed";
    LeaseExpiries, 300, "leases expired";
    Commits, 20, "half-installed views completed";
    ActingBeats, 500, "heartbeats of deputies acting as hub";
    Nacks, 100, "proposals outvoted";

    // Ordered messages, and their recovery at the end of a view.
    Messages, 1_000_000, "messages accepted";
    Deliveries, 1_000_000, "messages delivered";
    GroupEvents, 100_000, "group events that clients received";
    PortEvents, 30_000, "port events that clients received";
    WithoutOrder, 100, "messages without order record recovered";
    Holes, 35, "views that ended with a hole that no member could fill";
    RecordsLost, 50, "deliveries whose order record was lost with the coordinator";
    AfterTransition, 100, "messages delivered after the transitional event";
    Laggards, 20, "members evicted for falling behind";
    QueueFull, 20, "messages refused because the queue was full";

    // Joins, restarts, departures, and faults of disks and datagrams.
    Holds, 20, "rejoins delayed";
    Refusals, 5, "unknown nodes rejected";
    StateLost, 50, "starts with the state lost";
    StateRolledBack, 30, "starts with the state rolled back";
    ClockBack, 30, "starts with the wall clock stepped back";
    LostAndBack, 10, "starts with the state lost and the clock stepped back";
    SameIncarnation, 2, "starts with an incarnation that was used before";
    FastRestarts, 50, "restarts faster than a heartbeat";
    DiskFaults, 100, "disks slow or failing";
    MulticastDead, 100, "multicast blocked while unicast works";
    Leaves, 50, "nodes that left cleanly";
    Removes, 20, "nodes that left with remove";
    Returns, 20, "removed nodes that came back";
    Kills, 30, "nodes killed by an administrator";
    VoteChanges, 20, "votes changed by an administrator";
    Replays, 1_000, "old datagrams replayed";
    Garbage, 1_000, "datagrams of garbage";
    Dropped, 1, "datagrams dropped by a full socket buffer";

    // The fixed sequences of faults in `crate::schedules`, which describes each of them.
    ForgottenPromises, 10, "voters that changed sides within a lease";
    RivalDeputies, 3, "voters of two deputies that restarted";
    CutOffAtOnce, 12, "members cut off at the moment of a proposal";
    OlderBasis, 3, "restarted voters among those with an older basis";
    ReturnsInHalves, 1, "removed nodes back in two halves";
    GivenUpElsewhere, 2, "votes given up to a quorum that others missed";
    ReturnsAtOnce, 5, "removed nodes back within a lease";
    AddedAtOnce, 3, "clusters whose configuration doubled their nodes";
    NeverStarted, 1, "clusters that grew while some of their nodes had never run";
    LostAfterRemoval, 1, "majorities that gave up their votes and lost their state";
    Declarations, 1, "truthful declarations that the absent nodes are off";
    TwoQuorums, 1, "two sides with quorum that met again and again";
    DeviceTakeovers, 1, "crashes after which the rest needed the quorum device";
    Undecided, 5, "views without a sleeper whose coordinator crashed";
    PartialPlans, 5, "changes of votes whose plan reached only some members";
    NearlyDeaf, 5, "deaf hubs that received members for a moment";
    LossyMembers, 3, "members that lost most of their datagrams";
    LateDeputies, 5, "deputies that crashed shortly before they proposed";
    Unfetched, 3, "joins while the messages of one member arrived nowhere";
    Twins, 12, "second nodes with the id of a member";
    LateHellos, 12, "joins whose hellos came later";
    DeafStarters, 12, "nodes with delayed rejoin that received nothing";
    Echoes, 12, "first datagrams of stopped nodes replayed";
    HeavySleepers, 1, "coordinators with most votes that stalled repeatedly";
    CutMessages, 12, "large messages cut by a view change";
    LeftBehind, 12, "members whose data port was blocked";
    FullQueues, 12, "members that sent more than their queue holds";
    LostCauses, 12, "messages lost with their sender and the coordinator";
    MixedFiles, 12, "clusters whose nodes had different files";
    ConfigUpdates, 12, "clusters whose configuration changed under faults";
    ConfigUpdatesWithDevice, 1, "such clusters with a quorum device";

    // Quorum devices and witnesses.
    DeviceVotes, 1_000, "polls with the vote of a quorum device";
    DiskConflicts, 50, "ballots on the disk of a witness that met a higher one";
    DiskTornWrites, 1, "torn writes on that disk";

    // Nodes whose clients hold state that must not be merged (`crate::dirty_clients`).
    Marked, 200, "nodes whose clients began to carry state";
    Disallowed, 20, "nodes with state that were away, and ended";
    StateApart, 5, "healed clusters in partitions that each carry state";

    // The recovery after the faults of a random run.
    LiveAfterHeal, 990, "clusters whole again after the faults";

    // Deployments with services, fencing and an operator.
    FollowedReadiness, 20, "changes of readiness that a service has followed in time";
    StepsStoppedByHand, 10, "steps that an administrator has stopped during a maintenance";
    ToleratedOutages, 100, "interruptions within the tolerance, also that of a maintenance";
    MaintenancesExpired, 50, "ends of a maintenance that a daemon proposed";
    PromisedFailures, 200, "deaths in a deployment whose verdict was that one node may fail";
    Countdowns, 500, "waits of a service for which the status announced a time";
    LastingFaults, 100, "lasting faults of one part of a machine in a healthy deployment";
    SharedProblems, 100, "troubles that would follow a service to any other node";
    ReportedIncidents, 50, "incidents whose records and alerts were compared with the service";
    Overlaps, 20, "overlaps after a paused machine for which an alarm was required";
    TwoFaults, 200, "rounds in which two things went wrong together";
    WitnessChanges, 5, "witnesses that a deployment has gained or lost";
    AddedNodes, 10, "nodes that a deployment has gained";
    LoneWriters, 500, "answers of the fence-peer handler that let DRBD go on without its peer";
    AcceptedLosses, 20, "starts with an old DRBD copy that an operator has allowed";
    Promotions, 2_000, "promotions of a PostgreSQL standby";
    Pairings, 2_000, "PostgreSQL primaries that have got their standby back";
    Rewinds, 200, "rewinds of a PostgreSQL copy that had diverged";
    NewCopies, 1_000, "new copies of a PostgreSQL database";
    InterruptedTasks, 200, "faults in the midst of a keeper's task on PostgreSQL";
    MissedCommits, 100, "machines that resumed with a stopped clock, and had missed commits";
    ChosenCopies, 20, "PostgreSQL copies that an operator has chosen although they lacked commits";

    // The last phase of a random run, in which the recovered cluster must detect a crash in time.
    TimedCrashes, 300, "crashes in a quiet cluster, timed";
}

impl CoveragePoint {
    /// Whether runs of this kind have to reach the minimum.
    #[must_use]
    pub const fn is_required_of(self, kind: RunKind) -> bool {
        match self {
            Self::LoneWriters | Self::AcceptedLosses => matches!(kind, RunKind::Drbd),
            Self::Promotions
            | Self::Pairings
            | Self::Rewinds
            | Self::NewCopies
            | Self::InterruptedTasks
            | Self::MissedCommits
            | Self::ChosenCopies => matches!(kind, RunKind::Postgresql),
            Self::DiskConflicts => matches!(kind, RunKind::Services | RunKind::DiskWitness),
            // In other runs too few clusters have such a disk for a minimum to be reliable.
            Self::DiskTornWrites => matches!(kind, RunKind::DiskWitness),
            // These occur only in runs with services.
            Self::FollowedReadiness
            | Self::StepsStoppedByHand
            | Self::ToleratedOutages
            | Self::MaintenancesExpired
            | Self::PromisedFailures
            | Self::Countdowns
            | Self::LastingFaults
            | Self::SharedProblems
            | Self::ReportedIncidents
            | Self::Overlaps
            | Self::TwoFaults
            | Self::WitnessChanges
            | Self::AddedNodes => matches!(kind, RunKind::Services),
            _ => matches!(kind, RunKind::RandomFaults(None)),
        }
    }

    /// Whether only runs in which the nodes send messages all the time can reach the minimum.
    /// *Silent* runs lack that traffic. They still reach the other points about messages, because
    /// some fixed sequences of faults send a few messages themselves.
    #[must_use]
    pub const fn needs_messages(self) -> bool {
        matches!(
            self,
            Self::SlowLinks
                | Self::SlowReaders
                | Self::PausedSenders
                | Self::Messages
                | Self::Deliveries
                | Self::GroupEvents
                | Self::PortEvents
        )
    }
}

/// How often each point was reached, in one run or in many. The vectors are indexed by point.
#[derive(Clone, Debug)]
pub struct Coverage {
    counts: Vec<u64>,
    /// How many runs reached each of them at least once.
    runs: Vec<u64>,
}

impl Default for Coverage {
    fn default() -> Self {
        Self { counts: vec![0; CoveragePoint::ALL.len()], runs: vec![0; CoveragePoint::ALL.len()] }
    }
}

impl Coverage {
    /// Counts that a point was reached once.
    pub fn count_one(&mut self, point: CoveragePoint) {
        self.add(point, 1);
    }

    /// Counts that a point was reached several times.
    pub fn add(&mut self, point: CoveragePoint, times: u64) {
        if let Some(count) = self.counts.get_mut(point as usize) {
            *count += times;
        }
    }

    /// How often a point was reached.
    #[must_use]
    pub fn count(&self, point: CoveragePoint) -> u64 {
        self.counts.get(point as usize).copied().unwrap_or(0)
    }

    /// How many of the runs that were merged reached a point.
    #[must_use]
    pub fn runs(&self, point: CoveragePoint) -> u64 {
        self.runs.get(point as usize).copied().unwrap_or(0)
    }

    /// Adds the counts of a run.
    pub fn merge_run(&mut self, run: &Self) {
        for ((count, runs), more) in self.counts.iter_mut().zip(&mut self.runs).zip(&run.counts) {
            *count += more;
            *runs += u64::from(*more > 0);
        }
    }

    /// The points that `seeds` runs of this kind have reached too rarely, each with its count and
    /// its minimum. If the runs were `silent`, points that need messages are left out.
    #[must_use]
    pub fn missed(
        &self,
        kind: RunKind,
        seeds: u64,
        silent: bool,
    ) -> Vec<(CoveragePoint, u64, u64)> {
        let mut missed = Vec::new();
        for &point in CoveragePoint::ALL {
            let is_required = point.is_required_of(kind) && !(silent && point.needs_messages());
            let minimum = point.minimum() * seeds / SEEDS_PER_MINIMUM;
            if is_required && self.count(point) < minimum {
                missed.push((point, self.count(point), minimum));
            }
        }
        missed
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for point in CoveragePoint::ALL {
            let count = self.count(*point);
            let runs = self.runs(*point);
            writeln!(f, "{count:>12} {runs:>7}  {}", point.text())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimums_scale_with_the_number_of_seeds() {
        let mut coverage = Coverage::default();
        for point in CoveragePoint::ALL {
            coverage.add(*point, point.minimum());
        }
        assert!(coverage.missed(RunKind::RandomFaults(None), 1000, false).is_empty());

        let missed = coverage.missed(RunKind::RandomFaults(None), 2000, false);
        assert!(missed.iter().any(|(point, ..)| *point == CoveragePoint::Commits));

        let mut twice = Coverage::default();
        twice.merge_run(&coverage);
        twice.merge_run(&coverage);
        assert!(twice.missed(RunKind::RandomFaults(None), 2000, false).is_empty());

        // A third run reaches only one point.
        let mut once_more = Coverage::default();
        once_more.count_one(CoveragePoint::Commits);
        twice.merge_run(&once_more);
        assert_eq!(
            (twice.runs(CoveragePoint::Commits), twice.runs(CoveragePoint::QueueFull)),
            (3, 2)
        );
    }

    #[test]
    fn runs_without_messages_are_excused_only_from_points_that_need_messages() {
        let missed = |silent| {
            let missed =
                Coverage::default().missed(RunKind::RandomFaults(None), 1000, silent).into_iter();
            missed.map(|(point, ..)| point).collect::<Vec<_>>()
        };
        let all = missed(false);
        for point in [CoveragePoint::Holes, CoveragePoint::Commits, CoveragePoint::LiveAfterHeal] {
            assert!(all.contains(&point), "{point:?}");
        }

        let (excused, required): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|point| point.needs_messages());
        assert_eq!(missed(true), required);
        assert_eq!(
            excused,
            [
                CoveragePoint::SlowLinks,
                CoveragePoint::SlowReaders,
                CoveragePoint::PausedSenders,
                CoveragePoint::Messages,
                CoveragePoint::Deliveries,
                CoveragePoint::GroupEvents,
                CoveragePoint::PortEvents
            ]
        );
    }
}
