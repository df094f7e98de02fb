//! The *trial*: PostgreSQL and a job run under cman, while a seed chooses faults and commands that
//! overlap. It is judged from the outside, in the manner of Jepsen.
//!
//! The trial runs in the same way on any [`Testbed`]: on servers or virtual machines that it
//! reaches by SSH, and on containers. It destroys data there.
//!
//! | module | content |
//! |---|---|
//! | `testbed`, `ssh`, `containers` | the machines, and what can be done to them |
//! | `storage` | whether they share a disk, or have copies of the data |
//! | `servers`, `process` | running scripts on them |
//! | `inspection`, `setup` | refusing machines that are in use; following the guide |
//! | `action`, `limits`, `plan` | the faults, their limits, and the episodes of a seed |
//! | `faults`, `repairs`, `recovery` | causing the faults, ending them, and waiting for the cluster |
//! | `client`, `observer` | the evidence: acknowledged rows, and what runs where |
//! | `judge` | whether the data was safe |
//! | `self_reports` | whether cman's history and alerts agree with the client |
//! | `run` | the course of the episodes |
//! | `report`, `plot` | the files that a trial writes |

mod action;
mod client;
mod containers;
mod faults;
mod inspection;
mod judge;
mod limits;
mod observer;
mod plan;
mod plot;
mod process;
mod recovery;
mod repairs;
mod report;
mod run;
mod self_reports;
mod servers;
mod setup;
mod ssh;
mod storage;
mod testbed;

pub use client::Commits;
pub use containers::{COPY_DISK_BYTES, Containers, Shape};
pub use ssh::SshMachines;
pub use storage::Storage;
pub use testbed::{Operation, Settings, Testbed};

use crate::machines::sql_client::CREATE_TABLE;
use action::Action;
use anyhow::{Context, Result, ensure};
use client::Client;
use cman_lab::interrupt::Interrupt;
use observer::Observer;
use plan::Plan;
use repairs::Repairs;
use report::Report;
use run::Run;
use self_reports::SelfReports;
use servers::{Servers, WAIT_MAX};
use setup::Setup;
use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// What a trial runs.
#[derive(Clone, Copy, Debug)]
pub struct Trial<'a> {
    /// Goes before each line that the trial prints.
    pub title: &'a str,
    /// Chooses the episodes.
    pub seed: u64,
    /// No episode begins after this time.
    pub length: Duration,
    /// The names of the only faults and commands to use. If it is empty, all are used.
    pub only: &'a [String],
    /// The Debian package under test.
    pub package: &'a Path,
    /// The package of an earlier release, if the trial begins with the upgrade from it.
    pub release: Option<&'a Path>,
    /// What the commits of the clients wait for.
    pub commits: Commits,
    /// The directory for the report.
    pub output: &'a Path,
}

impl Trial<'_> {
    /// Runs the trial, and writes its report. Before it changes anything, it calls `confirm` with a
    /// text that says what it will destroy. An error of that function ends it.
    pub fn run(
        &self,
        testbed: &dyn Testbed,
        interrupt: &Interrupt,
        confirm: impl FnOnce(&str) -> Result<()>,
    ) -> Result<()> {
        let servers = Servers { testbed, interrupt };
        ensure!(self.package.is_file(), "the package {} does not exist", self.package.display());
        ensure!(
            self.commits == Commits::Synchronous || servers.settings().storage == Storage::Copies,
            "asynchronous commits weaken only a cluster with copies"
        );
        let debian = inspection::inspect(servers)?;
        let (actions, skipped) = self.choose_actions(servers)?;
        interrupt.check()?;
        confirm(&inspection::warning(servers))?;

        fs::create_dir_all(self.output)
            .with_context(|| format!("cannot create {}", self.output.display()))?;
        println!("{}: following the guide for PostgreSQL", self.title);
        servers.on_all(|machine| repairs::run_leftovers(servers, machine))?;
        let setup = Setup::new(servers, debian)?;
        let takeover = setup.run(self.release.unwrap_or(self.package))?;
        let client = Client::new(servers.settings(), self.commits);
        let direct_clients = self.direct_clients(servers)?;
        servers.retry(WAIT_MAX, || client.open_session())?.query(CREATE_TABLE)?;

        let observer = Observer::default();
        let repairs = Repairs::new(servers);
        let began = Instant::now();
        let mut run = Run {
            title: self.title,
            servers,
            repairs: &repairs,
            setup: &setup,
            client: &client,
            direct_clients: &direct_clients,
            observer: &observer,
            takeover,
            self_reports: SelfReports::begin(servers)?,
            records: Vec::new(),
            judged_until: began,
        };
        let outcome = thread::scope(|scope| {
            for client in run.clients() {
                scope.spawn(|| client.write());
            }
            for machine in servers.all() {
                let observer = &observer;
                scope.spawn(move || observer.watch(servers, machine));
            }
            let outcome = self.play(&mut run, actions);
            run.stop_clients();
            observer.stop();
            outcome
        });

        // After a failure or an interruption, faults may still be in effect.
        if let Err(error) = repairs.finish() {
            eprintln!("{}: {error:#}", self.title);
        }
        let report = Report { trial: self, run: &run, began, skipped: &skipped, outcome: &outcome };
        report.write()?;
        let verdict = report.verdict();
        verdict.with_context(|| format!("see {}", self.output.join(report::FILE).display()))
    }

    /// With copies, there is a client for each machine that has one.
    fn direct_clients(&self, servers: Servers<'_>) -> Result<Vec<Client>> {
        let settings = servers.settings();
        if settings.storage == Storage::SharedDisk {
            return Ok(Vec::new());
        }
        let client_for = |machine| {
            let name = servers.name(machine);
            let look_up = format!("getent ahostsv4 {name} | awk '{{ print $1; exit }}'");
            let address = servers.run(machine, &look_up)?.trim().parse()?;
            Ok(Client::direct(settings, self.commits, machine, address))
        };
        servers.all().filter(|machine| settings.has_database(*machine)).map(client_for).collect()
    }

    fn play(&self, run: &mut Run<'_>, actions: Vec<Action>) -> Result<()> {
        let settings = run.servers.settings();
        run.await_readiness()?;
        if self.release.is_some() {
            run.upgrade(self.package)?;
        }

        let mut plan =
            Plan::new(self.seed, actions, settings.names.len(), settings.storage, run.takeover);
        let end = Instant::now() + self.length;
        while Instant::now() < end {
            run.play(&plan.next_episode())?;
        }
        run.check_disk()
    }

    fn is_chosen(&self, action: Action) -> bool {
        match (self.only, self.commits) {
            ([], Commits::Synchronous) => true,
            // After other faults, the standby usually has every row even if no commit waited for
            // it.
            ([], Commits::Asynchronous) => action == Action::PowerCutWithLag,
            (names, _) => names.contains(&action.to_string()),
        }
    }

    /// Returns the actions that are possible on these machines, and the others, each with the
    /// reason.
    fn choose_actions(&self, servers: Servers<'_>) -> Result<(Vec<Action>, Vec<String>)> {
        let all = Action::all(servers.settings());
        let names: Vec<_> = all.iter().map(Action::to_string).collect();
        for name in self.only {
            ensure!(
                names.contains(name),
                "there is no fault {name:?}; expected one of: {}",
                names.join(", ")
            );
        }

        // Filling the root file system would harm more than cman.
        let has_state_disk = servers
            .on_all(|machine| servers.run(machine, "mountpoint --quiet /var/lib/cman"))
            .is_ok();
        let mut possible = Vec::new();
        let mut skipped = Vec::new();
        for action in all {
            if let Some(operation) = action.operation()
                && !servers.testbed.offers(operation)
            {
                skipped.push(format!("{action}: there is no command `{operation}`"));
            } else if action == Action::StateFull && !has_state_disk {
                skipped.push(format!("{action}: /var/lib/cman is not a file system of its own"));
            } else if self.is_chosen(action) {
                possible.push(action);
            } else {
                skipped.push(format!("{action}: it was not chosen"));
            }
        }
        ensure!(
            !possible.is_empty(),
            "none of the chosen faults is possible:\n{}",
            skipped.join("\n")
        );
        Ok((possible, skipped))
    }
}
