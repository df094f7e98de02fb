//! `cargo xtask trial` runs PostgreSQL and a job under random faults, and judges the result from
//! the outside. The trial itself is [`cman_e2e::trial`]. This module provides its machines: those
//! of a file, virtual machines, or containers.

use crate::{dist, interrupt::Interrupt, machines, packages, releases, repository, vm};
use anyhow::{Result, bail, ensure};
use clap::ValueEnum;
use cman_e2e::trial::{Containers, Shape, SshMachines, Trial};
use std::{
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
    time::Duration,
};

/// The time for the stop and the start of PostgreSQL in a container, on a quiet machine.
const CONTAINER_ALLOWANCE: Duration = Duration::from_secs(3);

/// Options of `cargo xtask trial`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Create these clusters on this machine, and run them side by side
    #[arg(required_unless_present = "machines")]
    clusters: Vec<Cluster>,
    /// Instead, use the machines that this file names. THIS DESTROYS DATA THERE
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["clusters", "control", "bare", "no_upgrade"])]
    machines: Option<PathBuf>,
    /// With --machines: do not ask before destroying data
    #[arg(long, requires = "machines")]
    yes: bool,
    /// For how long faults are caused
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: u64,
    /// Choose other faults
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Use only this fault or command, such as "power cut"; may be repeated
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Test this Debian package, instead of building one from the sources
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
    /// Write the report to this directory [default: target/trial/NAME-SEED]
    #[arg(long, value_name = "DIRECTORY")]
    output: Option<PathBuf>,
    /// In containers: do not begin with the upgrade from the last release
    #[arg(long)]
    no_upgrade: bool,
    /// In virtual machines: weaken the cluster, to see that the trial detects the consequences
    #[arg(long, value_name = "WEAKNESS")]
    control: Option<vm::trial::Control>,
    /// In virtual machines: only boot them, so that you can run the trial by hand
    #[arg(long)]
    bare: bool,
}

/// A cluster that this task can create.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Cluster {
    /// Three containers
    Three,
    /// Two containers, and a witness in a bucket of MinIO
    Bucket,
    /// Two containers, and a witness on a disk
    Disk,
    /// Two virtual machines that are fenced through their hypervisor, or else by their watchdogs
    Hypervisor,
    /// Two virtual machines with iSCSI and multipath, which are fenced by SCSI reservations
    San,
}

/// Runs the trials, and prints where their reports are.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(file) = &options.machines {
        return run_on_own_machines(options, file);
    }
    ensure!(
        options.output.is_none() || options.clusters.len() == 1,
        "--output needs a single cluster"
    );
    let has_containers = options.clusters.iter().any(|cluster| cluster.shape().is_some());
    ensure!(
        !has_containers || options.control.is_none() && !options.bare,
        "--control and --bare are for virtual machines"
    );

    ensure!(
        !options.clusters.contains(&Cluster::Bucket) || packages::installed("minio"),
        "the bucket needs the program minio, such as that of minio-server in conda-forge"
    );

    // Everything that the clusters share is prepared first.
    let mut base = PathBuf::new();
    let mut release = None;
    if has_containers {
        machines::ensure()?;
        base = machines::base(&[])?;
        release = (!options.no_upgrade).then(|| releases::last()?.package()).transpose()?;
    }
    if options.clusters.iter().any(|cluster| cluster.shape().is_none()) {
        vm::trial::prepare()?;
    }
    let package = options.package()?;
    let interrupt = Interrupt::catch()?;

    let run_one = |cluster: Cluster| {
        let title = format!("{cluster:?}").to_lowercase();
        let output = options.output(&title);
        let trial = options.trial(&title, &package, &output);
        let outcome = match cluster.shape() {
            Some(shape) => run_in_containers(
                Trial { release: release.as_deref(), ..trial },
                shape,
                &base,
                &interrupt,
            ),
            None => {
                let fencing = if cluster == Cluster::San {
                    vm::trial::Fencing::San
                } else {
                    vm::trial::Fencing::Hypervisor
                };
                vm::trial::run(&trial, fencing, options.control, options.bare, &interrupt)
            }
        };
        // The result is printed at once, because the other trials go on.
        match &outcome {
            Ok(()) => println!("{title}: passed; see {}", output.display()),
            Err(why) => eprintln!("{title}: FAILED: {why:#}"),
        }
        outcome.is_ok()
    };
    let passed = thread::scope(|scope| {
        let trials: Vec<_> =
            options.clusters.iter().map(|cluster| scope.spawn(|| run_one(*cluster))).collect();
        trials.into_iter().filter_map(|trial| trial.join().ok()).filter(|passed| *passed).count()
    });
    ensure!(
        passed == options.clusters.len(),
        "{passed} of {} trials passed",
        options.clusters.len()
    );
    Ok(())
}

fn run_in_containers(
    trial: Trial<'_>,
    shape: Shape,
    base: &Path,
    interrupt: &Interrupt,
) -> Result<()> {
    let containers = Containers::boot(shape, base, CONTAINER_ALLOWANCE)?;
    containers.as_client(|| trial.run(&containers, interrupt, |_| Ok(())))
}

fn run_on_own_machines(options: &Options, file: &Path) -> Result<()> {
    let machines = SshMachines::read(file)?;
    let package = options.package()?;
    let title = file.file_stem().unwrap_or_default().to_string_lossy();
    let output = options.output(&title);
    let interrupt = Interrupt::catch()?;

    let confirm = |warning: &str| if options.yes { Ok(()) } else { ask(warning, &interrupt) };
    options.trial(&title, &package, &output).run(&machines, &interrupt, confirm)?;
    println!("{title}: passed; see {}", output.join("report.md").display());
    Ok(())
}

/// Fails unless the user types "yes".
fn ask(warning: &str, interrupt: &Interrupt) -> Result<()> {
    println!("{warning}");
    ensure!(
        io::stdin().is_terminal(),
        "nothing was changed, because nobody can confirm this; add --yes"
    );
    print!("Type yes to continue: ");
    io::stdout().flush()?;

    // Ctrl-C only sets a flag, and would not end a read in this thread.
    let (sender, answer) = mpsc::channel();
    thread::spawn(move || sender.send(io::stdin().lines().next()));
    loop {
        match answer.recv_timeout(Duration::from_millis(100)) {
            Ok(Some(Ok(line))) if line.trim() == "yes" => return Ok(()),
            Err(mpsc::RecvTimeoutError::Timeout) if !interrupt.raised() => {}
            _ => bail!("nothing was changed"),
        }
    }
}

impl Cluster {
    /// `None` for virtual machines.
    const fn shape(self) -> Option<Shape> {
        match self {
            Self::Three => Some(Shape::Three),
            Self::Bucket => Some(Shape::Bucket),
            Self::Disk => Some(Shape::Disk),
            Self::Hypervisor | Self::San => None,
        }
    }
}

impl Options {
    fn package(&self) -> Result<PathBuf> {
        self.package.clone().map_or_else(|| machines::package(&dist::RELEASE), Ok)
    }

    fn output(&self, title: &str) -> PathBuf {
        self.output
            .clone()
            .unwrap_or_else(|| repository::target().join(format!("trial/{title}-{}", self.seed)))
    }

    fn trial<'a>(&'a self, title: &'a str, package: &'a Path, output: &'a Path) -> Trial<'a> {
        let length = Duration::from_secs(60 * self.minutes);
        Trial { title, seed: self.seed, length, only: &self.only, package, release: None, output }
    }
}
