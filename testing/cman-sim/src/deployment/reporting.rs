//! Compares what the cluster reports about an outage with what a client would have seen (OU-01 to
//! OU-06, AL-03).
//!
//! One incident hits a healthy service. Every node runs the real code that records outages. One
//! node, the *sender*, also runs the real code that computes the *verdict* on the cluster's health
//! and decides when to send an alert. Their results are compared with the time in which the service
//! did not answer.

use cman_config::{AlertConfig, Config};
use cman_diagnosis::{
    Observations,
    outages::{OutageLog, SharedOutages},
};
use cman_ipc::{
    outages::{OutageKind, ServiceOutage},
    problems::ProblemCode,
};
use cman_types::{MemberId, NodeId, lock::MoveTarget};
use cman_verdict::{
    Health, Verdict,
    alerts::{
        planned::PlannedWork,
        schedule::{Change, Report, Schedule},
    },
};
use core::time::Duration;
use std::collections::BTreeMap;

use super::{
    Deployment, POLL_INTERVAL,
    half_broken::{Fault, Target, seconds},
    layout::one_of,
    observed::with_facts,
};
use crate::{
    clock::{Real, nanos},
    coverage::CoveragePoint,
    digest::Digest,
    violation::{Check, Violation},
};

// The names of the invariants.
const RECORDS: &str = "outages are recorded as they were";
const VERDICT: &str = "the verdict follows the outage";
const RECOVERY: &str = "the verdict recovers";
const ALERTS: &str = "each outage is reported once";

/// How far the recorded length of an outage may be off, in addition to one interval of the health
/// check.
const ERROR_MAX: Duration = seconds(3);
/// An outage that lasts is announced within this time after it has been noticed.
const ANNOUNCED_WITHIN: Duration = seconds(45);
/// All alerts about an outage are sent within this time after its end. It covers the pause between
/// two messages, and the time for which events are collected for the second one.
const AFTERMATH: Duration = seconds(80);
/// Longer than an incident and the longest back-off after it.
const RETURN_MAX: Duration = seconds(400);
/// A reboot, or the time in which the service cannot start, lasts this long plus a random extra.
const INCIDENT_MIN: Duration = seconds(20);
const INCIDENT_EXTRA_SECONDS_MAX: u64 = 80;

/// What happens to the service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Incident {
    Move,
    Crash,
    /// It stops answering, which only its health check notices.
    Hang,
    /// It crashes, and for a while cannot be started on any node.
    BrokenEverywhere,
    /// The machine that runs it reboots.
    HolderReboots,
    /// All machines reboot at once.
    PowerCut,
}

/// What the daemon and the sender of one host remember.
struct Reporter {
    daemon: Option<MemberId>,
    /// Its own records of outages.
    log: OutageLog,
    /// The part of those records that it announces to the other nodes.
    shared: SharedOutages,
    /// Decides when an alert is due.
    schedule: Schedule,
}

/// Everything that is observed during one incident.
struct Watch {
    incident: Incident,
    service: String,
    /// The configuration of the cluster, with alerts turned on.
    config: Config,
    reporters: BTreeMap<usize, Reporter>,
    /// When the service stopped serving, and when it first served again.
    down_at: Option<Real>,
    back_at: Option<Real>,
    /// When a node first recorded the failure.
    noticed_at: Option<Real>,
    /// The alerts that were sent, with their times.
    messages: Vec<(Real, Report)>,
    /// A hash of the verdicts and the alerts so far, by which two runs can be compared.
    digest: Digest,
}

const fn alert_config() -> AlertConfig {
    AlertConfig {
        command: String::new(),
        delay: AlertConfig::DELAY_DEFAULT,
        repeat: AlertConfig::REPEAT_DEFAULT,
    }
}

impl Reporter {
    fn new(daemon: Option<MemberId>, log: OutageLog) -> Self {
        let schedule = Schedule::new(&alert_config());
        Self { daemon, log, shared: SharedOutages::default(), schedule }
    }
}

impl Deployment<'_> {
    /// Checks the reports about a random incident.
    pub(super) fn check_some_reports(&mut self) -> Check {
        use Incident::*;
        let all = [Move, Crash, Hang, BrokenEverywhere, HolderReboots, PowerCut];
        let incident = one_of(&mut self.prng, &all);
        self.check_reports(incident).map(drop)
    }

    /// Causes an incident, and checks the reports about it. Returns false if the cluster does not
    /// suit the incident.
    pub(crate) fn check_reports(&mut self, incident: Incident) -> Result<bool, Violation> {
        // This fault only selects a suitable service, and is not injected.
        let similar_fault =
            if incident == Incident::Hang { Fault::FailingCheck } else { Fault::EndlessStart };
        let Some(target) = self.prepare_target(similar_fault)? else { return Ok(false) };
        let Some(conf) = self.conf(target.holder) else { return Ok(false) };
        self.world.coverage.count_one(CoveragePoint::ReportedIncidents);
        self.world.log(target.holder, || format!("holds {} at {incident:?}", target.service.name));

        let watch = &mut Watch {
            incident,
            service: target.service.name.clone(),
            config: Config { alert: Some(alert_config()), ..conf.parsed.config.clone() },
            reporters: BTreeMap::new(),
            down_at: None,
            back_at: None,
            noticed_at: None,
            messages: Vec::new(),
            digest: Digest::default(),
        };

        // The nodes have to see the service running before they can record its outage.
        self.follow(watch, &target, seconds(1), |_| false)?;
        let was_healthy = self.first_unhealthy().is_none();
        self.cause_incident(watch, &target);

        // A move may be too quick to be seen. There is then nothing to compare, and waiting longer
        // could mistake a failback, the return of the service to its preferred node, for the move.
        self.follow(watch, &target, ERROR_MAX, |watch| watch.down_at.is_some())?;
        if watch.down_at.is_none() {
            return Ok(true);
        }

        self.follow(watch, &target, RETURN_MAX, |watch| watch.back_at.is_some())?;
        self.repair_parts();
        let (Some(down_at), Some(back_at)) = (watch.down_at, watch.back_at) else {
            let what = format!("{} is not back after {incident:?}", watch.service);
            return self.fail("served after an incident", what).map(|()| true);
        };
        self.follow(watch, &target, AFTERMATH, |_| false)?;
        self.judge_records(watch, &target, Duration::from_nanos(back_at - down_at))?;
        self.judge_alerts(watch, back_at)?;

        // The alarm about a failed start lasts until a start succeeds on that node (KP-17;
        // `docs/manual/alarms.md`, "service-obstacle").
        if was_healthy && incident != Incident::BrokenEverywhere {
            self.expect_healthy(incident)?;
        }
        Ok(true)
    }

    fn first_unhealthy(&self) -> Option<usize> {
        self.living_hosts().into_iter().find(|&host| !self.looks_healthy(host))
    }

    /// No alarm may outlast its cause.
    fn expect_healthy(&mut self, incident: Incident) -> Check {
        self.wait_until(RETURN_MAX, |this| this.first_unhealthy().is_none())?;
        let Some(host) = self.first_unhealthy() else { return Ok(()) };
        let line =
            |seen: Observations<'_>| with_facts(&seen, &[], |facts| Verdict::of(facts).line());
        let line = self.observe(host, line).unwrap_or_default();
        self.fail(RECOVERY, format!("long after {incident:?}, it is: {line}"))
    }

    fn cause_incident(&mut self, watch: &mut Watch, target: &Target) {
        let Target { index, holder, .. } = *target;
        let length = INCIDENT_MIN + self.seconds_up_to(INCIDENT_EXTRA_SECONDS_MAX);
        match watch.incident {
            Incident::Move => self.move_service(holder, &watch.service, MoveTarget::Elsewhere),
            Incident::Crash => self.crash(target),
            Incident::Hang => self.defects(holder).programs[index].is_unresponsive = true,
            Incident::BrokenEverywhere => {
                for host in self.living_hosts() {
                    let until = self.world.hosts[host].clock.local(self.world.now) + length;
                    let last_step = target.service.steps.len() - 1;
                    self.keepers.system(host).units[index].steps[last_step].broken_until = until;
                }
                self.crash(target);
            }
            Incident::HolderReboots => self.keepers.machines.reboot(self.world, holder, length),
            Incident::PowerCut => {
                for host in self.living_hosts() {
                    self.keepers.machines.reboot(self.world, host, length);
                }
            }
        }

        // All other incidents take the service down at once. The outage of a move has to be
        // observed.
        if watch.incident != Incident::Move {
            watch.down_at = Some(self.world.now);
        }
    }

    /// Lets time pass until `is_over`, but no longer than `most`. Meanwhile it notes when the
    /// service is down, and lets every host record and report.
    fn follow(
        &mut self,
        watch: &mut Watch,
        target: &Target,
        most: Duration,
        is_over: impl Fn(&Watch) -> bool,
    ) -> Check {
        let end = self.world.now + nanos(most);
        while self.world.now < end && !is_over(watch) {
            self.run_for(POLL_INTERVAL)?;
            if self.unserved(target.holder).contains(&watch.service) {
                watch.down_at.get_or_insert(self.world.now);
            } else if watch.down_at.is_some() {
                watch.back_at.get_or_insert(self.world.now);
            }
            let mut has_sender = false;
            for host in self.living_hosts() {
                if let Err(what) = self.report_on(host, watch, &mut has_sender) {
                    return self.fail(VERDICT, format!("{what} at {:?}", watch.incident));
                }
            }
        }
        self.world.digest.include(watch.digest);
        Ok(())
    }

    /// Runs the daemon of a host once, and its sender if it is the first host with quorum.
    /// `has_sender` says whether an earlier host has already taken that role. Returns an error if
    /// the verdict is not critical although a failure is on record and still lasts.
    fn report_on(
        &self,
        host: usize,
        watch: &mut Watch,
        has_sender: &mut bool,
    ) -> Result<(), String> {
        let daemon = self.world.hosts[host].me();
        let mut reporter = match watch.reporters.remove(&host) {
            Some(reporter) if reporter.daemon == daemon => reporter,
            // The daemon has restarted, and keeps only what it has stored on its disk.
            Some(Reporter { log, .. }) => {
                let stored = OutageLog::restore(&log.stored(), log.observed_at());
                Reporter::new(daemon, stored.unwrap_or_default())
            }
            None => Reporter::new(daemon, OutageLog::default()),
        };

        let result = self.observe(host, |seen| {
            let mut seen = Observations { config: &watch.config, ..seen };
            // Merge the records that the other members announce, add the own observations, and
            // publish the result.
            for (node, announced) in &mut seen.announced {
                let shared = self.shared_by(*node, &watch.reporters).unwrap_or_default();
                announced.outage_digest = Some(shared.digest);
                reporter.log.merge(shared.page);
            }
            reporter.log.update(&seen, &seen.services_for_events(), self.is_syncing(host));
            reporter.shared = reporter.log.share(&seen);

            if !seen.status.quorate || *has_sender {
                reporter.schedule.stand_by(seen.at);
                return Ok(());
            }
            *has_sender = true;

            let outages: Vec<_> = reporter.log.all().cloned().collect();
            let is_failing = |outage: &ServiceOutage| {
                outage.service == watch.service && outage.is_open_failure()
            };
            let is_recorded = outages.iter().any(is_failing);
            if is_recorded {
                watch.noticed_at.get_or_insert(self.world.now);
            }
            let (health, report) = send(&mut reporter, &seen, &outages, &mut watch.digest);
            if let Some(report) = report {
                watch.messages.push((self.world.now, report));
            }
            let is_over = watch.back_at.is_some();
            if is_recorded && !is_over && health != Health::Critical {
                return Err(format!("the verdict is {health:?} during the outage"));
            }
            Ok(())
        });
        watch.reporters.insert(host, reporter);
        result.unwrap_or(Ok(()))
    }

    /// The outage records that a node announces to the others.
    fn shared_by(
        &self,
        node: NodeId,
        reporters: &BTreeMap<usize, Reporter>,
    ) -> Option<SharedOutages> {
        Some(reporters.get(&self.world.host_of(node)?)?.shared.clone())
    }

    /// Whether a host does not know yet who holds which service, because it has no daemon or has
    /// just got a new view.
    pub(super) fn is_syncing(&self, host: usize) -> bool {
        let host = &self.world.hosts[host];
        let now = host.clock.local(self.world.now);
        host.running.as_ref().is_none_or(|daemon| daemon.node.service_holders(now).is_syncing)
    }

    /// All nodes with quorum must have the same record of the outage, with the right kind, and with
    /// about the `real` length.
    fn judge_records(&mut self, watch: &Watch, target: &Target, real: Duration) -> Check {
        let Watch { incident, service, reporters, .. } = watch;
        let members = reporters
            .iter()
            .filter(|(host, _)| self.world.hosts[**host].claims_quorum(self.world.now));
        // Only the first record is compared. A failback may be adding a second one, of which the
        // nodes learn at slightly different times.
        let first_of = |reporter: &Reporter| {
            reporter.log.all().find(|outage| outage.service == *service).cloned()
        };
        let mut versions: Vec<_> = members.map(|(_, reporter)| first_of(reporter)).collect();
        versions.dedup();
        let [Some(record)] = versions.as_slice() else {
            return self.fail(RECORDS, format!("after {incident:?}, the nodes have {versions:?}"));
        };

        let kind =
            if *incident == Incident::Move { OutageKind::Planned } else { OutageKind::Failure };
        let interval = target.service.check.as_ref().map_or(Duration::ZERO, |check| check.interval);
        let is_close = |length: Duration| length.abs_diff(real) <= ERROR_MAX + interval;
        if record.kind != kind || !record.length().is_some_and(is_close) {
            return self
                .fail(RECORDS, format!("{incident:?} took {real:?}, but there is {record:?}"));
        }
        Ok(())
    }

    /// A failure must be reported exactly once, and a planned move not at all. A long outage must
    /// also be announced while it lasts, and must not be declared resolved before it is.
    fn judge_alerts(&mut self, watch: &Watch, back_at: Real) -> Check {
        let Watch { incident, service, messages, .. } = watch;
        // The outages of a service are numbered from 1, so the first is that of this incident.
        let outages = messages.iter().flat_map(|(_, report)| &report.outages);
        let count =
            outages.filter(|outage| outage.service == *service && outage.number == 1).count();
        let expected_count = usize::from(*incident != Incident::Move);
        if count != expected_count {
            return self.fail(ALERTS, format!("{incident:?} was reported {count} times"));
        }

        // When the first alert was sent in which the problem "service down" has this change.
        let first_with = |change| {
            let has_change = |report: &Report| {
                report.problems.iter().any(|entry| {
                    (entry.change, entry.problem.code) == (change, ProblemCode::ServiceDown)
                        && entry.problem.service.as_ref() == Some(service)
                })
            };
            messages.iter().find(|(_, report)| has_change(report)).map(|(at, _)| *at)
        };
        let announced_at = first_with(Change::New);

        // After a reboot, the node that sends may not have been the sender since the outage began,
        // so its alert may be later.
        let has_same_sender = !matches!(incident, Incident::HolderReboots | Incident::PowerCut);
        let due_at = watch.noticed_at.map(|at| at + nanos(ANNOUNCED_WITHIN));
        if has_same_sender
            && due_at.is_some_and(|due| back_at > due && announced_at.is_none_or(|at| at > due))
        {
            return self
                .fail(ALERTS, format!("the long outage of {incident:?} was announced late"));
        }
        if first_with(Change::Resolved).is_some_and(|at| at < back_at || announced_at.is_none()) {
            return self.fail(ALERTS, format!("the outage of {incident:?} was wrongly resolved"));
        }
        Ok(())
    }
}

/// What the thread that sends the alerts does. Returns the verdict, and the message if one is due.
fn send(
    reporter: &mut Reporter,
    seen: &Observations<'_>,
    outages: &[ServiceOutage],
    digest: &mut Digest,
) -> (Health, Option<Report>) {
    let Reporter { log, schedule, .. } = reporter;
    let now = seen.at;
    let health = with_facts(seen, outages, |facts| {
        let verdict = Verdict::of(facts);
        digest.verdict(now, &verdict);
        let problems: Vec<_> =
            verdict.problems.iter().map(|finding| finding.problem.clone()).collect();
        schedule.on_verdict(now, &problems, &PlannedWork::of(facts, Vec::new()));
        verdict.health
    });

    schedule.on_outages(outages);
    let report = schedule.poll(now);
    if let Some(report) = &report {
        digest.alert(now, report);
        schedule.on_sent(now);
        for outage in &report.outages {
            log.mark_reported(&outage.service, outage.number);
        }
    }
    (health, report)
}
