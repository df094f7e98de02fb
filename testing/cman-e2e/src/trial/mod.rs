//! A trial in the manner of Jepsen: a client writes to PostgreSQL, and a job runs under `cman run`,
//! while a seed chooses faults and commands.
//!
//! The judge sees only the client, the processes, the mounts and the addresses. Two writers or a
//! lost row end the trial. A needless reset, or an outage that is longer than promised, is
//! recorded, and fails it at the end.
//!
//! | module | content |
//! |---|---|
//! | `plan` | the events that a seed chooses |
//! | `site` | the machines, and how they are set up |
//! | `actions` | causes the faults, and gives the commands |
//! | `reports` | compares the history and the alerts with the client |
//! | `plot` | the picture of events and outages |

mod actions;
mod plan;
mod plot;
mod reports;
mod site;

pub use plan::Shape;

use crate::machines::{
    database::{ADDRESS, FenceDevice, TRACES, WAIT_MAX},
    overlaps::{OverlapWatch, Reader},
};
use anyhow::{Context, Result, ensure};
use plan::{Action, Limits, USUAL_LENGTH_MAX};
use reports::Reports;
use site::{JOB, Site};
use std::{
    fmt, fs,
    ops::Range,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

/// A power switch takes about as long as IPMI. It fails if the machine still runs, and the takeover
/// must then come no later than with the watchdog alone.
const SLOW_SWITCH: FenceDevice = FenceDevice::Confirms(Duration::from_secs(5));

/// The service as the guide of release 0.5.0 adds it, except for its address.
const SERVICE_OF_RELEASE: &str = r#"service add db --mount /dev/disk/by-partlabel/db:/srv/db \
    --unit postgresql@17-main --check-port 5432 --check \
    "setpriv --reuid postgres psql -Xc \"SELECT pg_logical_emit_message(true, 'cman', 'check')\"""#;

/// What a trial runs.
#[derive(Debug)]
pub struct Trial<'a> {
    /// The cluster.
    pub shape: Shape,
    /// Chooses the events.
    pub seed: u64,
    /// No event begins after this time.
    pub length: Duration,
    /// The time for the stop and the start of PostgreSQL, which cman does not promise.
    pub allowance: Duration,
    /// The file system of the machines.
    pub base: &'a Path,
    /// The package under test.
    pub package: &'a Path,
    /// The package of release 0.5.0, if the trial begins with the upgrade from it.
    pub release: Option<&'a Path>,
    /// The directory for `plot.svg` and `journals.txt`.
    pub output: &'a Path,
}

/// An event, and what the client saw of it.
#[derive(Debug)]
struct Record {
    name: String,
    is_command: bool,
    /// From the beginning of the trial.
    time: Range<Duration>,
    /// The sum of all outages since the end of the last record.
    outage: Duration,
    outage_max: Duration,
    /// The servers that their watchdogs have reset without need.
    needless_resets: Vec<usize>,
}

impl fmt::Display for Record {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, time, outage, outage_max, .. } = self;
        let start = time.start.as_secs();
        write!(out, "{name} at {start}s: outage {outage:.1?} of at most {outage_max:.1?}")?;
        self.needless_resets.iter().try_for_each(|server| write!(out, "; n{server} was reset"))
    }
}

/// A trial that runs.
struct Run<'a> {
    trial: &'a Trial<'a>,
    watch: OverlapWatch,
    site: Site,
    began: Instant,
    /// The end of the last record.
    judged_until: Instant,
    records: Vec<Record>,
}

impl Trial<'_> {
    /// Prints each event, and draws the plot. An error of `go_on` ends it before the next event.
    ///
    /// # Errors
    /// Fails with two writers, a lost row, a late return, a needless reset, a refused command or a
    /// cluster that does not recover.
    pub fn run(&self, go_on: impl Fn() -> Result<()>) -> Result<()> {
        fs::create_dir_all(self.output)?;
        let site = Site::new(self.shape, self.base, self.release.unwrap_or(self.package))?;
        let watch = OverlapWatch::start(site.machines(), &site.servers());
        let (began, records) = (Instant::now(), Vec::new());
        let mut run = Run { trial: self, watch, site, began, judged_until: began, records };
        let played = run.set_up().and_then(|()| run.play(go_on));
        // Two writers are the cause of whatever else has failed.
        let judged = run.one_writer().and(played).and_then(|()| run.within_limits());
        fs::write(self.output.join("journals.txt"), run.site.database.journals())?;
        judged.and(run.plot()).with_context(|| {
            format!("{}, seed {}; see {}", self.shape, self.seed, self.output.display())
        })
    }
}

impl Run<'_> {
    fn set_up(&mut self) -> Result<()> {
        let site = &self.site;
        site.add_witness()?;
        site.cman(1, "fence watchdog")?;
        if self.trial.release.is_some() {
            site.cman(1, &format!("{SERVICE_OF_RELEASE} --address {ADDRESS}"))?;
        } else {
            site.database.follow("Add the service")?;
        }
        site.database.begin_writing()?;
        site.recover()?;
        self.began = Instant::now();
        self.judged_until = self.began;
        Ok(())
    }

    fn play(&mut self, go_on: impl Fn() -> Result<()>) -> Result<()> {
        let Trial { shape, seed, length, package, .. } = *self.trial;
        if self.trial.release.is_some() {
            self.upgrade()?;
        }
        // With a fence device, the promise would leave out the time that the device takes.
        let takeover = self.site.promised_takeover()?;
        self.site.database.set_fence_devices(SLOW_SWITCH)?;
        self.site.database.add_power_switches()?;
        let mut reports = Reports::begin(&self.site)?;
        for event in plan::events(shape, seed) {
            sleep(event.after);
            go_on()?;
            if self.began.elapsed() >= length {
                break;
            }
            // A fault that takes minutes must not prolong the trial.
            if event.lasts > USUAL_LENGTH_MAX && self.began.elapsed() + event.lasts > length {
                continue;
            }
            let server = (self.site.database.holder()? - 1 + event.offset) % shape.servers() + 1;
            let role = if event.offset == 0 { "holder" } else { "standby" };
            println!("{shape}: {} on n{server}, the {role}, for {:.1?}", event.action, event.lasts);
            reports.before(&self.site, event.action)?;
            let (name, is_command) = (event.action.to_string(), event.action.is_command());
            self.record(name, is_command, &event.limits(shape, server, takeover), |site| {
                actions::perform(site, &event, server, package)
            })?;
        }
        let resets = self.site.resets().len();
        let (events, rows) = (self.records.len(), self.site.database.check_rows()?);
        println!(
            "{shape}: {events} events, {resets} resets; all {rows} acknowledged rows are there"
        );
        let mut left_out: Vec<_> = Action::all(shape).iter().map(Action::to_string).collect();
        left_out.retain(|name| self.records.iter().all(|record| record.name != *name));
        if !left_out.is_empty() {
            println!("{shape}: the time was too short for: {}", left_out.join("; "));
        }
        reports.judge(&self.site)
    }

    fn upgrade(&mut self) -> Result<()> {
        let (package, name) = (self.trial.package, || "upgrade".to_owned());
        let nothing = &Limits::default();
        for server in self.site.servers() {
            self.record(name(), true, nothing, |site| site.upgrade(server, package))?;
        }
        self.record(name(), true, nothing, |site| {
            site.cman(1, "config tolerate 5s")?;
            site.database.update_service()
        })
    }

    /// Performs an event, lets the cluster recover, and judges what has happened meanwhile.
    fn record(
        &mut self,
        name: String,
        is_command: bool,
        limits: &Limits,
        perform: impl FnOnce(&mut Site) -> Result<()>,
    ) -> Result<()> {
        let start = self.began.elapsed();
        perform(&mut self.site).with_context(|| name.clone())?;
        let time = start..self.began.elapsed();
        self.recover().with_context(|| format!("after {name}"))?;
        let since = std::mem::replace(&mut self.judged_until, Instant::now());
        let outages = self.site.database.outages_since(since);
        let outage = outages.iter().map(|gap| gap.end - gap.start).sum();
        let outage_max = limits.outage + self.trial.allowance;
        let mut needless_resets = self.site.reset_since(since);
        needless_resets.retain(|server| !limits.resets.contains(server));
        let record = Record { name, is_command, time, outage, outage_max, needless_resets };
        println!("{}:   {record}", self.trial.shape);
        self.records.push(record);
        self.one_writer()
    }

    /// Waits until the client writes and the job runs, and checks the rows.
    fn recover(&self) -> Result<()> {
        let Site { database, .. } = &self.site;
        self.site.recover()?;
        database.wait_for_row()?;
        database.check_rows()?;
        // Otherwise the judge could be blind.
        for trace in traces() {
            let has_it = |&server| Reader::new(&database.machines, server).traces().contains(trace);
            let is_there = || Ok(database.servers().iter().any(has_it));
            database.machines.wait(&format!("a server has {trace}"), WAIT_MAX, is_there)?;
        }
        Ok(())
    }

    fn one_writer(&self) -> Result<()> {
        self.watch.ensure_none(traces())
    }

    fn within_limits(&self) -> Result<()> {
        let is_beyond = |record: &&Record| {
            record.outage > record.outage_max || !record.needless_resets.is_empty()
        };
        let beyond: Vec<_> = self.records.iter().filter(is_beyond).map(Record::to_string).collect();
        ensure!(beyond.is_empty(), "these events cost more than promised:\n{}", beyond.join("\n"));
        Ok(())
    }

    fn plot(&self) -> Result<()> {
        let since_start = |moment: Instant| moment.saturating_duration_since(self.began);
        let outages = self.site.database.outages_since(self.began).into_iter();
        let outages: Vec<_> =
            outages.map(|gap| since_start(gap.start)..since_start(gap.end)).collect();
        let resets: Vec<_> = self.site.resets().into_iter().map(since_start).collect();
        let history = plot::History { records: &self.records, outages: &outages, resets: &resets };
        plot::draw(&self.trial.output.join("plot.svg"), &history, self.began.elapsed())
    }
}

/// What at most one server may have.
fn traces() -> impl Iterator<Item = &'static str> {
    TRACES.into_iter().chain([ADDRESS, JOB])
}
