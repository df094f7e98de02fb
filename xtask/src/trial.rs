//! `cargo xtask trial` runs PostgreSQL and a job under random faults, and judges the result from
//! the outside. The trial itself is [`cman_e2e::trial`]. This module provides its machines: those
//! of a file, virtual machines, or containers.

use crate::{
    dist,
    interrupt::Interrupt,
    machines, packages, releases, repository,
    vm::{self, trial::Equipment},
};
use anyhow::{Result, bail, ensure};
use clap::ValueEnum;
use cman_e2e::trial::{Commits, Containers, Shape, SshMachines, Storage, Trial};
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
    #[arg(conflicts_with_all = ["clusters", "bare", "no_upgrade"])]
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
    /// In containers with a shared disk: do not begin with the upgrade from the last release
    #[arg(long)]
    no_upgrade: bool,
    /// Weaken the cluster, to see that the trial detects the consequences
    #[arg(long, value_name = "WEAKNESS")]
    control: Option<Control>,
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
    /// Two containers with a copy of the data each, no fencing, and a witness in a bucket of MinIO
    Copies,
    /// The same, with a third container that only votes in place of the witness
    CopiesThree,
    /// Two virtual machines with a copy of the data each, no fencing, and a witness in such a
    /// bucket
    CopiesVm,
}

/// What a [`Cluster`] is made of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Platform {
    Containers(Shape, Storage),
    Guests(Equipment),
}

/// A deliberate weakness in the set-up, which shows that the trial detects lost data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Control {
    /// In virtual machines with a shared disk: PostgreSQL has `fsync=off`; a power cut loses rows
    NoFsync,
    /// In `hypervisor`: fencing takes a minute; a package that does not wait for it gives two
    /// writers
    SlowFencing,
    /// With copies: commits do not wait for the standby; a power cut of the primary loses rows
    Asynchronous,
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
    let clusters = || options.clusters.iter().copied();
    for cluster in clusters() {
        options.check_suits(cluster)?;
    }

    // Everything that the clusters share is prepared first.
    let mut base = PathBuf::new();
    if clusters().any(Cluster::has_containers) {
        machines::ensure()?;
        base = machines::base(&[])?;
    }
    if !clusters().all(Cluster::has_containers) {
        vm::trial::prepare()?;
    }
    let mut release = None;
    if clusters().any(|cluster| options.begins_with_upgrade(cluster)) {
        release = Some(releases::last()?.package()?);
    }
    let package = options.package()?;
    let interrupt = Interrupt::catch()?;

    let run_one = |cluster: Cluster| {
        let title = cluster.name();
        let output = options.output(&title);
        let trial = options.trial(&title, &package, &output);
        let outcome = match cluster.platform() {
            Platform::Containers(shape, storage) => {
                let release =
                    if options.begins_with_upgrade(cluster) { release.as_deref() } else { None };
                run_in_containers(Trial { release, ..trial }, shape, storage, &base, &interrupt)
            }
            Platform::Guests(equipment) => {
                vm::trial::run(&trial, equipment, options.control, options.bare, &interrupt)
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
    storage: Storage,
    base: &Path,
    interrupt: &Interrupt,
) -> Result<()> {
    let containers = Containers::boot(shape, storage, base, CONTAINER_ALLOWANCE)?;
    containers.as_client(|| trial.run(&containers, interrupt, |_| Ok(())))
}

fn run_on_own_machines(options: &Options, file: &Path) -> Result<()> {
    ensure!(
        matches!(options.control, None | Some(Control::Asynchronous)),
        "with --machines, the only --control is asynchronous"
    );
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
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    const fn platform(self) -> Platform {
        match self {
            Self::Three => Platform::Containers(Shape::Three, Storage::SharedDisk),
            Self::Bucket => Platform::Containers(Shape::Bucket, Storage::SharedDisk),
            Self::Disk => Platform::Containers(Shape::Disk, Storage::SharedDisk),
            Self::Copies => Platform::Containers(Shape::Bucket, Storage::Copies),
            Self::CopiesThree => Platform::Containers(Shape::Three, Storage::Copies),
            Self::Hypervisor => Platform::Guests(Equipment::SharedDisk),
            Self::San => Platform::Guests(Equipment::San),
            Self::CopiesVm => Platform::Guests(Equipment::OwnDisks),
        }
    }

    const fn has_containers(self) -> bool {
        matches!(self.platform(), Platform::Containers(..))
    }
}

impl Control {
    const fn suits(self, cluster: Cluster) -> bool {
        match self {
            Self::NoFsync => matches!(cluster, Cluster::Hypervisor | Cluster::San),
            Self::SlowFencing => matches!(cluster, Cluster::Hypervisor),
            Self::Asynchronous => {
                matches!(cluster, Cluster::Copies | Cluster::CopiesThree | Cluster::CopiesVm)
            }
        }
    }
}

impl Options {
    /// Fails if a cluster cannot run with these options, or on this machine.
    fn check_suits(&self, cluster: Cluster) -> Result<()> {
        let name = cluster.name();
        ensure!(!(self.bare && cluster.has_containers()), "--bare is for virtual machines");
        ensure!(
            self.control.is_none_or(|control| control.suits(cluster)),
            "this --control does not apply to {name}; --help says to which clusters it does"
        );
        let has_bucket = matches!(cluster, Cluster::Bucket | Cluster::Copies | Cluster::CopiesVm);
        ensure!(
            !has_bucket || packages::installed("minio"),
            "the bucket of {name} needs the program minio, such as that of minio-server in \
             conda-forge"
        );
        Ok(())
    }

    /// The last release cannot replicate PostgreSQL, so no cluster with copies begins with it.
    const fn begins_with_upgrade(&self, cluster: Cluster) -> bool {
        !self.no_upgrade
            && matches!(cluster.platform(), Platform::Containers(_, Storage::SharedDisk))
    }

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
        let commits = match self.control {
            Some(Control::Asynchronous) => Commits::Asynchronous,
            Some(Control::NoFsync | Control::SlowFencing) | None => Commits::Synchronous,
        };
        Trial {
            title,
            seed: self.seed,
            length,
            only: &self.only,
            package,
            release: None,
            commits,
            output,
        }
    }
}
