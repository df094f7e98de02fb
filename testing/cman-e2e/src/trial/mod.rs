//! A trial in the manner of Jepsen: a client writes to PostgreSQL, and a job runs under `cman run`,
//! while a seed chooses faults and commands.
//!
//! The judge sees only the client, the processes and the mounts. Two writers or a lost row end the
//! trial. An outage that is longer than promised is recorded, and fails it at the end.
//!
//! | module | content |
//! |---|---|
//! | `plan` | the events that a seed chooses |
//! | `site` | the machines, and how they are set up |
//! | `actions` | causes the faults, and gives the commands |
//! | `upgrade` | the beginning with release 0.3.0 |
//! | `plot` | the picture of events and outages |

mod actions;
mod plan;
mod plot;
mod site;
mod upgrade;

pub use plan::Shape;

use crate::machines::{
    database::{TRACES, WAIT_MAX},
    overlaps::{OverlapWatch, Reader},
};
use anyhow::{Context, Result, bail, ensure};
use site::{JOB, Site};
use std::{
    fs,
    ops::Range,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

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
    /// The package of release 0.3.0, if the trial begins with the upgrade from it.
    pub release: Option<&'a Path>,
    /// The directory for `plot.svg`, and for `journals.txt` after a failure.
    pub output: &'a Path,
}

/// An event, and what the client saw of it.
#[derive(Debug)]
struct Record {
    name: String,
    is_command: bool,
    /// From the beginning of the trial.
    time: Range<Duration>,
    outage: Duration,
    outage_max: Duration,
}

/// A trial that runs.
struct Run<'a> {
    trial: &'a Trial<'a>,
    watch: OverlapWatch,
    site: Site,
    began: Instant,
    records: Vec<Record>,
}

impl Trial<'_> {
    /// Prints each event, and draws the plot. An error of `go_on` ends it before the next event.
    ///
    /// # Errors
    /// Fails with two writers, a lost row, a late return, a refused command or a cluster that does
    /// not recover.
    pub fn run(&self, go_on: impl Fn() -> Result<()>) -> Result<()> {
        fs::create_dir_all(self.output)?;
        let site = Site::new(self.shape, self.base, self.release.unwrap_or(self.package))?;
        let watch = OverlapWatch::start(site.machines(), &site.servers());
        let mut run = Run { trial: self, watch, site, began: Instant::now(), records: Vec::new() };
        let played = run.set_up().and_then(|()| run.play(go_on));
        // Two writers are the cause of whatever else has failed.
        let judged = run.one_writer().and(played).and_then(|()| run.in_time());
        if judged.is_err() {
            fs::write(self.output.join("journals.txt"), run.site.database.journals())?;
        }
        judged
            .and(run.plot())
            .with_context(|| format!("seed {}; see {}", self.seed, self.output.display()))
    }
}

impl Run<'_> {
    fn set_up(&mut self) -> Result<()> {
        let site = &self.site;
        if self.trial.release.is_some() {
            upgrade::set_up_release(site)?;
        } else {
            site.add_witness()?;
            site.cman(1, "config level 3")?;
            site.cman(1, "fence watchdog")?;
            site.database.follow("3.")?;
        }
        site.database.begin_writing()?;
        site.recover()?;
        self.began = Instant::now();
        Ok(())
    }

    fn play(&mut self, go_on: impl Fn() -> Result<()>) -> Result<()> {
        let Trial { shape, seed, length, package, .. } = *self.trial;
        if self.trial.release.is_some() {
            self.upgrade()?;
        }
        let takeover = self.site.promised_takeover()?;
        for event in plan::events(shape, seed) {
            sleep(event.after);
            go_on()?;
            if self.began.elapsed() >= length {
                break;
            }
            let server = (self.site.database.holder()? - 1 + event.offset) % shape.servers() + 1;
            let role = if event.offset == 0 { "holder" } else { "standby" };
            println!("{} on n{server}, the {role}, for {:.1?}", event.action, event.lasts);
            let (name, is_command) = (event.action.to_string(), event.action.is_command());
            self.record(name, is_command, event.outage_max(takeover), |site| {
                actions::perform(site, &event, server, package)
            })?;
        }
        let resets: usize = self.site.watchdogs.iter().map(|it| it.resets().len()).sum();
        let (events, rows) = (self.records.len(), self.site.database.check_rows()?);
        println!("{events} events, {resets} resets; all {rows} acknowledged rows are there");
        Ok(())
    }

    fn upgrade(&mut self) -> Result<()> {
        let (package, name) = (self.trial.package, || "upgrade".to_owned());
        for server in self.site.servers() {
            self.record(name(), true, Duration::ZERO, |it| upgrade::upgrade(it, server, package))?;
        }
        self.record(name(), true, Duration::ZERO, |site| upgrade::use_new_features(site))?;
        // The administrator stops the service, so cman promises no time.
        self.record(name(), true, WAIT_MAX, |site| upgrade::use_steps(site))
    }

    /// Performs an event, lets the cluster recover, and judges what has happened meanwhile.
    fn record(
        &mut self,
        name: String,
        is_command: bool,
        promised: Duration,
        perform: impl FnOnce(&mut Site) -> Result<()>,
    ) -> Result<()> {
        let start = Instant::now();
        let since_start = start - self.began;
        perform(&mut self.site).with_context(|| name.clone())?;
        let time = since_start..self.began.elapsed();
        let outage = self.outage_since(start).with_context(|| format!("after {name}"))?;
        let outage_max = promised + self.trial.allowance;
        println!("  {name} at {since_start:.0?}: outage {outage:.1?} of at most {outage_max:.1?}");
        self.records.push(Record { name, is_command, time, outage, outage_max });
        self.one_writer()
    }

    fn outage_since(&self, start: Instant) -> Result<Duration> {
        let Site { database, .. } = &self.site;
        self.site.recover()?;
        database.wait_for_row()?;
        database.check_rows()?;
        let has_job = |&server| Reader::new(&database.machines, server).traces().contains(JOB);
        let runs = || Ok(database.servers().iter().any(has_job));
        database.machines.wait("the job runs", WAIT_MAX, runs)?;
        let outages = database.outages_since(start);
        Ok(outages.iter().map(|it| it.end - it.start).max().unwrap_or_default())
    }

    fn one_writer(&self) -> Result<()> {
        for trace in TRACES.into_iter().chain([JOB]) {
            if let Some(time) = self.watch.take_overlap(trace) {
                bail!("two writers: {trace} was on two machines for {time:?}");
            }
        }
        Ok(())
    }

    fn in_time(&self) -> Result<()> {
        let late: Vec<_> = self.records.iter().filter(|it| it.outage > it.outage_max).collect();
        ensure!(late.is_empty(), "the service was back later than promised: {late:#?}");
        Ok(())
    }

    fn plot(&self) -> Result<()> {
        let since_start = |moment: Instant| moment.saturating_duration_since(self.began);
        let outages = self.site.database.outages_since(self.began).into_iter();
        let outages: Vec<_> =
            outages.map(|it| since_start(it.start)..since_start(it.end)).collect();
        let resets = self.site.watchdogs.iter().flat_map(|watchdog| watchdog.resets());
        let resets: Vec<_> = resets.map(since_start).collect();
        let history = plot::History { records: &self.records, outages: &outages, resets: &resets };
        plot::draw(&self.trial.output.join("plot.svg"), &history, self.began.elapsed())
    }
}
