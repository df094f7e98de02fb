//! The course of a trial whose cluster is set up: one episode after another, and then the final
//! check.
//!
//! Each episode is judged in the same way. Lost rows, two writers, or a database that does not come
//! back end the trial at once. An episode with a single event is also held to the limits of that
//! event. If it exceeds one, the trial continues, and fails at the end.

use super::{
    action::Action,
    client::Client,
    faults::{Episode, Happening},
    judge,
    limits::{self, Limits, Reboots},
    observer::{Observer, Trace},
    plan::{Cue, Event},
    recovery::Recovery,
    repairs::Repairs,
    self_reports::SelfReports,
    servers::{Servers, WAIT_MAX},
    setup::{self, Setup},
    storage::Storage,
    testbed::Operation,
};
use crate::page;
use anyhow::{Context, Result, ensure};
use std::{
    ops::Range,
    path::Path,
    sync::Mutex,
    time::{Duration, Instant},
};

/// A cluster that overreacts to a harmless fault has begun to do so within this time after its end.
const AFTERMATH: Duration = Duration::from_secs(3);

/// A fault that a client must notice has had its effect if the client has waited this long. A
/// failover to a copy can be quicker, and shows the effect too.
const NOTICEABLE: Duration = Duration::from_secs(1);

/// What has happened in one episode.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) happenings: Vec<Happening>,
    /// From the end of the previous episode until the cluster had recovered.
    pub(super) time: Range<Instant>,
    /// The sum of the client's outages.
    pub(super) outage: Duration,
    /// The limit for that, if the episode had a single event.
    pub(super) outage_max: Option<Duration>,
    /// How long the client still had to wait after the last repair.
    pub(super) wait_after_repair: Duration,
    /// Whether the database stayed down until the trial gave the command that cman named.
    pub(super) was_rescued: bool,
    /// What the trial has done to help, and which warnings have remained.
    pub(super) notes: Vec<String>,
    /// The limits that were exceeded.
    pub(super) violations: Vec<String>,
}

/// A trial in progress.
pub(super) struct Run<'a> {
    pub(super) title: &'a str,
    pub(super) servers: Servers<'a>,
    pub(super) repairs: &'a Repairs<'a>,
    pub(super) setup: &'a Setup<'a>,
    pub(super) client: &'a Client,
    /// The clients that bypass the address of the service.
    pub(super) direct_clients: &'a [Client],
    pub(super) observer: &'a Observer,
    /// The time in which cman promises to replace a silent node.
    pub(super) takeover: Duration,
    /// `None` if cman's history cannot be compared with the client's.
    pub(super) self_reports: Option<SelfReports>,
    pub(super) records: Vec<Record>,
    /// The end of the last episode.
    pub(super) judged_until: Instant,
}

impl<'a> Run<'a> {
    /// Upgrades all machines with a stop of the whole cluster, as the manual describes.
    pub(super) fn upgrade(&mut self, package: &Path) -> Result<()> {
        /// The time for the commands, for forming the cluster, and for the waits after its start.
        const OUTAGE_MAX: Duration = Duration::from_secs(60);

        let servers = self.servers;
        let began = Instant::now();
        servers.on_all(|machine| setup::upload(servers, machine, package))?;
        let has_pacemaker = false;
        for step in page::upgrade_steps(has_pacemaker)? {
            servers.on_all(|machine| servers.run_long(machine, &step.typed("")))?;
        }

        let happening = Happening {
            name: "upgrade".to_owned(),
            is_command: true,
            cuts_power: false,
            machine: *servers.all().start(),
            time: began..Instant::now(),
            failure: None,
        };
        let limits = Limits { outage: OUTAGE_MAX, ..Limits::default() };
        self.conclude(vec![happening], &[], Some(limits))
    }

    /// Carries out the events of one episode, and judges it.
    pub(super) fn play(&mut self, events: &[Event]) -> Result<()> {
        let holder = self.holder()?;
        let boots_before = self.servers.on_all(|machine| self.servers.boot_id(machine))?;
        let alone = if let [event] = events { Some(event) } else { None };
        let must_survive =
            alone.filter(|event| limits::keeps_sessions(event, self.servers.settings()));
        let session = must_survive.map(|_| self.client.open_session()).transpose()?;

        let Self { servers, repairs, setup, client, judged_until: since, .. } = *self;
        let episode = Episode {
            servers,
            repairs,
            setup,
            client,
            holder,
            events,
            happenings: Mutex::default(),
        };
        println!("{}: {}", self.title, episode.describe());
        let happenings = episode.run();
        let switched_off: Vec<_> = happenings
            .iter()
            .filter(|happening| happening.cuts_power && happening.failure.is_none())
            .map(|happening| happening.machine)
            .collect();

        // A slow command can stretch a short interruption beyond what the cluster has to sit out.
        let tolerance = servers.settings().tolerance;
        let is_too_long =
            |happening: &Happening| happening.time.end - happening.time.start > tolerance;
        let was_stretched = alone.is_some_and(|event| event.action.is_short_interruption())
            && happenings.iter().any(is_too_long);
        let limits = match alone {
            Some(event) if !was_stretched => {
                Some(Limits::of(event, self.takeover, servers.settings()))
            }
            _ => None,
        };
        self.conclude(happenings, events, limits)?;
        if was_stretched && let Some(record) = self.records.last_mut() {
            record.notes.push("it lasted longer than the tolerance, so it has no limits".into());
        }

        // A command that reports success without doing anything would make every trial pass.
        for machine in switched_off {
            ensure!(
                servers.retry(WAIT_MAX, || servers.boot_id(machine))? != boots_before[machine - 1],
                "the command `power_off` has not cut the power of {}",
                servers.name(machine)
            );
        }
        if let Some(event) = alone
            && event.offset == 0
            && event.action.must_interrupt()
        {
            ensure!(
                client.longest_gap_since(since) >= NOTICEABLE || self.holder()? != holder,
                "the client has not noticed the fault \"{}\"; check its command",
                event.action
            );
        }

        if let (Some(mut session), Some(_)) = (session, limits) {
            servers.sleep(AFTERMATH)?;
            if let Err(error) = session.check() {
                self.add_violation(format!("an open session was lost: {error:#}"));
            }
        }
        Ok(())
    }

    /// The last episode. The database may be working from memory while its disk is damaged, so its
    /// machine loses that memory, and everything is then read from the disk.
    pub(super) fn check_disk(&mut self) -> Result<()> {
        let servers = self.servers;
        if servers.testbed.offers(Operation::PowerOff) {
            let length = self.takeover;
            self.play(&[Event {
                action: Action::PowerCut,
                offset: 0,
                length,
                cue: Cue::Start,
                delay: Duration::ZERO,
            }])?;
        } else {
            let machine = self.holder()?;
            let began = Instant::now();
            let boot_before = servers.boot_id(machine)?;
            let _ends_with_the_machine = servers.run(machine, "reboot --force --no-sync");
            servers.retry(WAIT_MAX, || {
                ensure!(servers.boot_id(machine)? != boot_before, "the machine was not reset");
                Ok(())
            })?;
            let happening = Happening {
                name: "reset".to_owned(),
                is_command: false,
                cuts_power: false,
                machine,
                time: began..Instant::now(),
                failure: None,
            };
            self.conclude(vec![happening], &[], None)?;
        }

        if let Some(self_reports) = &self.self_reports
            && let Err(error) = self_reports.check_alerts(servers)
        {
            self.add_violation(format!("{error:#}"));
        }
        let holder = self.holder()?;
        judge::check_rows(servers, self.client, self.direct_clients)?;
        self.stop_clients();
        servers.on_all(|machine| servers.run_long(machine, "systemctl disable --now trial-job"))?;
        judge::check_data(servers, holder)
    }

    /// The client of the service, and then the direct ones.
    pub(super) fn clients(&self) -> impl Iterator<Item = &'a Client> + use<'a> {
        [self.client].into_iter().chain(self.direct_clients)
    }

    pub(super) fn stop_clients(&self) {
        for client in self.clients() {
            client.stop();
        }
    }

    /// Repairs what is still broken, lets the cluster recover, and judges the episode.
    fn conclude(
        &mut self,
        happenings: Vec<Happening>,
        events: &[Event],
        limits: Option<Limits>,
    ) -> Result<()> {
        let Self { servers, repairs, client, judged_until: since, .. } = *self;
        let mut recovery = Recovery::new(servers, repairs, client);
        let mut wait_after_repair = Duration::ZERO;
        let recovered = repairs.finish().and_then(|()| {
            let repaired = Instant::now();
            recovery.await_database(events.len() > 1)?;
            wait_after_repair = repaired.elapsed();
            judge::check_rows(servers, client, self.direct_clients)?;
            if servers.settings().storage == Storage::Copies {
                recovery.await_second_copy()?;
            }
            recovery.restore_redundancy()?;
            // The last steps may have moved the database once more.
            recovery.await_database(false)?;
            self.await_full_observation()
        });

        self.judged_until = Instant::now();
        let outages = client.outages_since(since);
        let mut outage: Duration = outages.iter().map(|outage| outage.end - outage.start).sum();
        if recovered.is_err() {
            outage += client.present_gap();
        }
        // In a rush, the client keeps its session. But the database is down for all new clients,
        // and that is what cman has to record.
        let downtimes = match (events, happenings.as_slice()) {
            ([Event { action: Action::Rush, .. }], [rush]) if rush.failure.is_none() => {
                vec![rush.time.clone()]
            }
            _ => outages,
        };
        self.records.push(Record {
            happenings,
            time: since..self.judged_until,
            outage,
            outage_max: limits.map(|limits| limits.outage + servers.settings().allowance),
            wait_after_repair,
            was_rescued: recovery.was_rescued,
            notes: recovery.notes,
            violations: Vec::new(),
        });

        // Two writers are the cause of whatever else has failed, so they are reported first.
        let overlaps = self.observer.observations().overlaps_since(since);
        judge::check_overlaps(servers, &overlaps, events, since)?;
        recovered?;

        self.print_last_record();
        if let Some(limits) = limits {
            self.check_limits(limits);
        }
        if let ([event], Some(_), Some(self_reports)) = (events, limits, &mut self.self_reports)
            && let Err(error) = self_reports.check_history(servers, event, since, &downtimes)
        {
            self.add_violation(format!("{error:#}"));
        }
        Ok(())
    }

    /// Holds the last episode, which had a single event, to its limits.
    fn check_limits(&mut self, limits: Limits) {
        let Some(record) = self.records.last() else { return };
        let mut violations = Vec::new();
        if let Some(outage_max) = record.outage_max
            && record.outage > outage_max
        {
            violations
                .push(format!("the outage of {:.1?} exceeds {outage_max:.1?}", record.outage));
        }
        violations
            .extend(record.happenings.iter().filter_map(|happening| happening.failure.clone()));

        let is_target =
            |machine| record.happenings.iter().any(|happening| happening.machine == machine);
        let boots = self.observer.observations().boots.clone();
        for (machine, _) in boots.into_iter().filter(|(_, time)| record.time.contains(time)) {
            let may_reboot = match limits.reboots {
                Reboots::None => false,
                Reboots::Target => is_target(machine),
                Reboots::Any => true,
            };
            if !may_reboot {
                violations.push(format!("{} was reset without need", self.servers.name(machine)));
            }
        }
        for violation in violations {
            self.add_violation(violation);
        }
    }

    fn add_violation(&mut self, violation: String) {
        println!("{}:   VIOLATION: {violation}", self.title);
        if let Some(record) = self.records.last_mut() {
            record.violations.push(violation);
        }
    }

    fn print_last_record(&self) {
        let Some(Record { outage, wait_after_repair, notes, .. }) = self.records.last() else {
            return;
        };
        println!(
            "{}:   outage {:.1} s; the client wrote {:.1} s after the last repair",
            self.title,
            outage.as_secs_f64(),
            wait_after_repair.as_secs_f64()
        );
        for note in notes {
            println!("{}:   {note}", self.title);
        }
    }

    /// Waits until the new cluster is ready for the first episode.
    pub(super) fn await_readiness(&mut self) -> Result<()> {
        let mut recovery = Recovery::new(self.servers, self.repairs, self.client);
        recovery.await_database(false)?;
        recovery.restore_redundancy()?;
        self.await_full_observation()?;
        self.judged_until = Instant::now();
        Ok(())
    }

    /// Waits until every machine answers the observer, and each trace is seen somewhere. Otherwise
    /// the observer could be blind, or notice a boot only in the next episode.
    fn await_full_observation(&self) -> Result<()> {
        let now = Instant::now();
        for machine in self.servers.all() {
            self.servers.retry(WAIT_MAX, || {
                let has_answered = self.observer.observations().has_answered(machine, now);
                ensure!(has_answered, "{} cannot be observed", self.servers.name(machine));
                Ok(())
            })?;
        }
        for &trace in self.servers.settings().storage.exclusive_traces() {
            self.await_trace(trace, now)?;
        }
        Ok(())
    }

    /// The machine that serves the clients.
    fn holder(&self) -> Result<usize> {
        self.await_trace(self.servers.settings().storage.trace_of_holder(), Instant::now())
    }

    fn await_trace(&self, trace: Trace, since: Instant) -> Result<usize> {
        self.servers.retry(WAIT_MAX, || {
            self.observer
                .observations()
                .machine_with(trace, since)
                .with_context(|| format!("no machine has the {trace}"))
        })
    }
}
