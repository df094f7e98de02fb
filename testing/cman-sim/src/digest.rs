//! Digests of simulated runs, with which a refactoring proves that it has changed no behaviour.
//!
//! A run is determined by its seed, so two builds that behave alike do exactly the same at exactly
//! the same simulated times. A digest is a hash of all that. It does not depend on the names of
//! types, fields or variants, but it does depend on the order in which they are declared.
//!
//! [`print_all`] lists the digests of many runs. Compare its output before and after a change.

use cman_node::{Deliver, Event};
use cman_service::keeper::Action;
use cman_types::Instant;
use cman_verdict::{Verdict, alerts::schedule::Report};
use core::{
    fmt,
    hash::{Hash, Hasher},
};
use serde_json::json;

use crate::{
    clock::Real,
    columns::print_line,
    coverage::CoveragePoint,
    random_run::RunOptions,
    runner::{self, RunKind},
    scenarios, schedules,
};

/// The digest of one run. It has several parts, so that a difference shows where to look.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Digest {
    /// Views, quorum, delivered messages, and what the nodes store on their disks.
    nodes: Fingerprint,
    /// The events that clients received about groups, ports, barriers, locks and fencing.
    clients: Fingerprint,
    /// All datagrams, byte for byte.
    datagrams: Fingerprint,
    /// The actions of the keepers, which start and stop the services.
    keepers: Fingerprint,
    /// What the operator is told: the nodes' log messages, the verdicts and the alerts.
    operator: Fingerprint,
}

impl Digest {
    /// Adds an event of the node on a host.
    pub fn event(&mut self, now: Real, host: usize, event: &Event) {
        // The letters keep apart events of different kinds that have equal fields.
        match event {
            Event::View(view) => {
                (now, host, 'v', view.view.id).hash(&mut self.nodes);
                for member in view.view.members.iter() {
                    member.id.hash(&mut self.nodes);
                }
            }
            Event::Quorum { quorate, votes, expected, needed, text } => {
                (now, host, 'q', quorate, votes, expected, needed).hash(&mut self.nodes);
                text.hash(&mut self.operator);
            }
            Event::Deliver(Deliver { view, sender, number, safe, payload }) => {
                (now, host, 'd', view, sender, number, safe, payload).hash(&mut self.nodes);
            }
            Event::Store(store) => {
                let stored = (store.epoch_ceiling, &store.vote_state, store.abstains);
                (now, host, 's', stored).hash(&mut self.nodes);
            }
            Event::Remember { number, memory } => {
                (now, host, 'r', number, memory).hash(&mut self.nodes);
            }
            Event::Left => (now, host, 'l').hash(&mut self.nodes),
            Event::Fatal { text, .. } => {
                (now, host, 'f').hash(&mut self.nodes);
                text.hash(&mut self.operator);
            }
            Event::Notice { text, .. } | Event::Device { text, .. } => {
                (now, host, text).hash(&mut self.operator);
            }
            Event::Client { session, event } => {
                (now, host, session, event).hash(&mut self.clients);
            }
            Event::Group { listeners, event } => {
                (now, host, listeners, event).hash(&mut self.clients);
            }
            _ => {}
        }
    }

    /// Adds a datagram that the node on a host sends.
    pub fn datagram(&mut self, now: Real, host: usize, bytes: &[u8]) {
        (now, host, bytes).hash(&mut self.datagrams);
    }

    /// Adds an action of the keeper on a host.
    pub(crate) fn keeper_action(&mut self, now: Real, host: usize, action: &Action) {
        (now, host, action).hash(&mut self.keepers);
    }

    /// Adds a verdict on the health of the cluster.
    pub(crate) fn verdict(&mut self, now: Instant, verdict: &Verdict<'_>) {
        (now, verdict.line(), verdict.may_fail).hash(&mut self.operator);
        for finding in &verdict.problems {
            json!(finding.problem).to_string().hash(&mut self.operator);
        }
    }

    /// Adds an alert that is sent to the operator.
    pub(crate) fn alert(&mut self, now: Instant, alert: &Report) {
        (now, json!(alert.outages).to_string()).hash(&mut self.operator);
        for entry in &alert.problems {
            let problem = json!(entry.problem).to_string();
            (entry.change as u8, problem, entry.lasted).hash(&mut self.operator);
        }
    }

    /// Adds everything that another digest covers.
    pub(crate) fn include(&mut self, other: Self) {
        other.nodes.hash(&mut self.nodes);
        other.clients.hash(&mut self.clients);
        other.datagrams.hash(&mut self.datagrams);
        other.keepers.hash(&mut self.keepers);
        other.operator.hash(&mut self.operator);
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, clients, datagrams, keepers, operator } = self;
        write!(
            f,
            "nodes={nodes} clients={clients} datagrams={datagrams} keepers={keepers} \
             operator={operator}"
        )
    }
}

/// Prints one line for each named scenario, except the slow ones, and for the first `seeds` seeds
/// of each kind of random run.
///
/// The line of a seed also has a fingerprint of its coverage table, which counts the interesting
/// situations that the run has reached. So it changes as well if the simulator no longer notices a
/// situation that it used to count.
pub fn print_all(seeds: u64, with_scenarios: bool) {
    if with_scenarios {
        for scenario in scenarios::all().iter().filter(|scenario| !scenario.is_slow()) {
            let seed = 1;
            let is_verbose = false;
            let outcome = scenarios::run(scenario, seed, is_verbose);
            let result = if outcome.check.is_ok() { "passed" } else { "failed" };
            print_line(&format!("scenario {} {result} {}", scenario.name, outcome.digest));
        }
    }

    let kinds = [
        ("random", RunKind::RandomFaults(None)),
        ("permanent", RunKind::PermanentFault),
        ("services", RunKind::Services),
        ("disk-witness", RunKind::DiskWitness),
        ("drbd", RunKind::Drbd),
        ("postgresql", RunKind::Postgresql),
    ];
    let schedules = schedules::ALL.map(|schedule| (schedule.name, RunKind::Schedule(schedule)));
    for (name, kind) in kinds.into_iter().chain(schedules) {
        // A schedule is a fixed sequence of faults, so its seeds differ less from each other, and a
        // tenth of them is enough.
        let count = if matches!(kind, RunKind::Schedule(_)) { seeds.div_ceil(10) } else { seeds };
        for seed in 0..count {
            let outcome = runner::run_seed(kind, &RunOptions { seed, ..RunOptions::default() });
            let result = if outcome.check.is_ok() { "passed" } else { "failed" };
            let mut coverage = Fingerprint::default();
            for &point in CoveragePoint::ALL {
                outcome.coverage.count(point).hash(&mut coverage);
            }
            print_line(&format!("{name} {seed} {result} {} coverage={coverage}", outcome.digest));
        }
    }
}

/// A fast hash that stays the same between releases of the compiler. It is not cryptographic.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Fingerprint(u64);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Fingerprint {
    fn mix(&mut self, word: u64) {
        // The factor is 2^64 divided by the golden ratio, a usual choice for spreading the bits.
        let mixed = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 32);
    }
}

impl Hasher for Fingerprint {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.mix(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            // The remaining bytes form one more little-endian word.
            self.mix(rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_of_deployment(seed: u64) -> Digest {
        runner::run_seed(RunKind::Services, &RunOptions { seed, ..RunOptions::default() }).digest
    }

    #[test]
    fn a_seed_has_the_same_digest_each_time() {
        assert_eq!(digest_of_deployment(1), digest_of_deployment(1));
    }

    #[test]
    fn two_deployments_differ_in_every_part_of_their_digests() {
        let first = digest_of_deployment(1);
        let second = digest_of_deployment(2);

        assert_ne!(first.nodes, second.nodes);
        assert_ne!(first.clients, second.clients);
        assert_ne!(first.datagrams, second.datagrams);
        assert_ne!(first.keepers, second.keepers);
        assert_ne!(first.operator, second.operator);
    }
}
