//! `vm`: the kernel's lock manager and GFS2 on cman, in virtual machines.
//!
//! The guests are Debian machines with systemd. They are set up by the commands that the how-to
//! pages print. Only the management controllers, which switch machines off, are replaced.
//!
//! | module | content |
//! |---|---|
//! | [`image`] | the disks from which guests boot |
//! | [`guest`] | one virtual machine |
//! | [`agent`] | commands in it |
//! | [`power`] | its power switch, for fencing |
//! | [`patience`] | time limits on a busy machine |
//! | [`cluster`] | all guests on one network |
//! | [`load`] | programs that write, and the proof that nothing was lost |
//! | [`scenarios`] | what is tested |
//! | [`witness`] | a witness on NFS, in place of those |
//! | [`shared_disk`] | two guests with a witness on their disk, in place of those |
//! | [`drbd`] | two guests that mirror a disk, with scenarios of their own |
//! | [`san`] | two guests with iSCSI, multipath, SCSI reservations and BMCs, likewise |

mod agent;
mod cluster;
mod drbd;
mod guest;
mod image;
mod load;
mod patience;
mod power;
mod san;
mod scenarios;
mod shared_disk;
mod witness;

use crate::{dist, interrupt::Interrupt, machines, packages};
use anyhow::{Context, Result, ensure};
use cluster::{ALL, Cluster, PAIR};
use cman_e2e::{
    lab::Lab,
    machines::debian::Debian,
    page::{self, Section},
};
use image::Storage;
use load::seconds;
use scenarios::{Outcome, SCENARIOS, Scenario};
use std::{
    io, iter, process,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// The page that says how to get from nothing to a mounted file system.
const PAGE: &str = "docs/manual/gfs2.md";

/// The programs that this task needs.
const NEEDS: &[packages::Need] = &[
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mmdebstrap", "mmdebstrap"),
    ("mkfs.ext4", "e2fsprogs"),
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("qemu-img", "qemu-utils"),
    ("unshare", "util-linux"),
];

/// Options of `cargo xtask vm`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Run only this scenario; several run in the order in which they are given
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// List the scenarios
    #[arg(long)]
    list: bool,
    /// Instead, let guests fail at random for this time
    #[arg(long, value_name = "MINUTES", conflicts_with = "only")]
    random: Option<u64>,
    /// Instead, test two guests with a witness on NFS
    #[arg(long, conflicts_with_all = ["only", "random"])]
    witness: bool,
    /// Instead, test GFS2 and PostgreSQL on two guests with a witness on their disk
    #[arg(long, conflicts_with_all = ["only", "random", "witness"])]
    disk: bool,
    /// Instead, test PostgreSQL on two guests with DRBD; `--only` and `--list` then concern that
    #[arg(long, conflicts_with_all = ["random", "witness", "disk"])]
    drbd: bool,
    /// Instead, test two guests with iSCSI, multipath and real fence agents, in the same way
    #[arg(long, conflicts_with_all = ["random", "witness", "disk", "drbd"])]
    san: bool,
    /// With `--drbd`: only boot the guests, so that you can follow the guide by hand
    #[arg(long, requires = "drbd", conflicts_with = "only")]
    bare: bool,
    /// With `--drbd`: keep the default timeouts, for measurements; this needs fast processors
    #[arg(long, requires = "drbd")]
    default_timeouts: bool,
    /// Choose other random failures
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Use the package for users, whose programs are optimized: for measurements
    #[arg(long)]
    release: bool,
    /// Leave the guests running until Ctrl-C
    #[arg(long)]
    keep: bool,
}

/// Runs the scenarios, and prints a line for each.
pub(crate) fn run(options: &Options) -> Result<()> {
    if options.drbd {
        return run_drbd(options);
    }
    if options.san {
        return run_san(options);
    }
    if options.list {
        SCENARIOS.iter().for_each(|scenario| println!("{:14} {}", scenario.name, scenario.about));
        return Ok(());
    }
    let is_special = options.random.is_some() || options.witness || options.disk;
    let chosen = if is_special { Vec::new() } else { chosen(&options.only)? };
    ensure_tools()?;
    let interrupt = Interrupt::catch()?;
    let start = Instant::now();
    let (sections, others) = pages(options)?;
    let mut cluster = boot_guests(options, &sections, &interrupt)?;
    let mut results = Results::default();
    if options.witness {
        results.add("witness", || witness::run(&mut cluster));
    } else if options.disk {
        results.add("disk", || shared_disk::run(&mut cluster, &others));
    } else {
        results.add("mounted", || scenarios::form(&mut cluster, &others));
    }
    if let Some(minutes) = options.random {
        let time = Duration::from_secs(60 * minutes);
        results.add("random", || scenarios::random::run(&mut cluster, time, options.seed));
    }
    for scenario in chosen {
        if results.failed > 0 || interrupt.raised() {
            break;
        }
        results.add(scenario.name, || (scenario.run)(&mut cluster));
    }
    if results.failed > 0 {
        cluster.explain();
    }
    if options.keep {
        for line in typed_lines(&cluster, &interrupt)? {
            match line.as_str() {
                "boot" => cluster.boot_missing()?,
                name => results.add(name, || (find(name)?.run)(&mut cluster)),
            }
        }
    }
    drop(cluster);
    results.conclude(start)
}

fn run_drbd(options: &Options) -> Result<()> {
    if options.list {
        for scenario in drbd::SCENARIOS {
            println!("{:14} {}", scenario.name, scenario.about);
        }
        return Ok(());
    }
    let chosen = drbd::chosen(&options.only)?;
    ensure!(
        packages::installed("minio"),
        "the witness needs the program minio, such as that of minio-server in conda-forge"
    );
    ensure_tools()?;
    let interrupt = Interrupt::catch()?;
    let start = Instant::now();
    let guide = drbd::Guide::read()?;
    let mut cluster = boot_guests(options, &guide.installation, &interrupt)?;
    if options.bare {
        return drbd::offer_bare_guests(&mut cluster, guide, &interrupt);
    }
    let results = drbd::run(&mut cluster, guide, &chosen, options, &interrupt)?;
    drop(cluster);
    results.conclude(start)
}

fn run_san(options: &Options) -> Result<()> {
    if options.list {
        for scenario in san::SCENARIOS {
            println!("{:14} {}", scenario.name, scenario.about);
        }
        return Ok(());
    }
    let chosen = san::chosen(&options.only)?;
    ensure_tools()?;
    packages::ensure(&[("ipmi_sim", "openipmi")])?;
    let interrupt = Interrupt::catch()?;
    let start = Instant::now();
    let (installation, steps) = san::pages()?;
    let mut cluster = boot_guests(options, &installation, &interrupt)?;
    cluster.members = &PAIR;
    let results = san::run(&mut cluster, &steps, &chosen, options, &interrupt)?;
    drop(cluster);
    results.conclude(start)
}

fn ensure_tools() -> Result<()> {
    packages::ensure_root("`cargo xtask vm`", "run it with sudo")?;
    packages::ensure(NEEDS)
}

/// Builds the package and an image with these sections installed, and boots the members.
fn boot_guests<'a>(
    options: &Options,
    installation: &[Section],
    interrupt: &'a Interrupt,
) -> Result<Cluster<'a>> {
    let start = Instant::now();
    let package = machines::package(if options.release { &dist::RELEASE } else { &dist::TESTED })?;
    let nodes = if options.drbd { drbd::OUTSIDE } else { ALL.len() };
    let storage = if options.drbd || options.san { Storage::Local } else { Storage::Shared };
    let prefix = format!("cman-lab-{}-vm", process::id());
    let mut lab = Lab::named(&prefix, nodes, || interrupt.check())?;
    lab.add_networks(guest::NETWORKS)?;
    let image = image::build(lab.directory(), &package, installation, storage)?;
    interrupt.check()?;
    println!("image built: {}", seconds(start.elapsed()));
    let mut cluster = Cluster::new(lab, image, interrupt, options.release)?;
    if options.disk || options.drbd {
        cluster.members = &PAIR;
    }
    cluster.boot(cluster.members)?;
    println!("guests booted: {}", seconds(start.elapsed()));
    Ok(cluster)
}

/// The sections that install packages, and those that form the cluster.
fn pages(options: &Options) -> Result<(Vec<Section>, Vec<Section>)> {
    if options.witness {
        return Ok((vec![witness::installation()], Vec::new()));
    } else if options.disk {
        return shared_disk::pages();
    }
    let mut sections = page::read(PAGE)?;
    for section in &mut sections {
        section.script = Debian::chosen()?.adapt(&section.script);
    }
    // The steps have numbers. What comes after them concerns other situations.
    sections.retain(|section| section.title.starts_with(|first: char| first.is_ascii_digit()));
    let others = sections.split_off(1);
    // The image contains what the first section of each page installs.
    sections.extend(page::read(scenarios::nfs::PAGE)?.into_iter().take(1));
    sections.push(scenarios::pacemaker::installation());
    Ok((sections, others))
}

/// The scenarios with these names in this order, or all.
fn chosen(names: &[String]) -> Result<Vec<&'static Scenario>> {
    if names.is_empty() {
        return Ok(SCENARIOS.iter().collect());
    }
    names.iter().map(|name| find(name)).collect()
}

fn find(name: &str) -> Result<&'static Scenario> {
    let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
    found
        .with_context(|| format!("there is no scenario {name}: `cargo xtask vm --list` shows them"))
}

/// The lines of a person who keeps the guests, because new ones would take minutes. They end with
/// Ctrl-C.
fn typed_lines<'a>(
    cluster: &Cluster<'_>,
    interrupt: &'a Interrupt,
) -> Result<impl Iterator<Item = String> + use<'a>> {
    println!("{}", cluster.advice()?);
    println!("Type the name of a scenario to run it, or `boot` for the guests that are off");
    println!("Ctrl-C ends the guests");
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    Ok(iter::from_fn(move || {
        while !interrupt.raised() {
            match lines.try_recv() {
                Ok(line) => return Some(line),
                Err(_) => interrupt.wait(Duration::from_secs(1)),
            }
        }
        None
    }))
}

#[derive(Debug, Default)]
struct Results {
    passed: usize,
    failed: usize,
}

impl Results {
    /// Prints the sum, and fails if a scenario has.
    fn conclude(&self, start: Instant) -> Result<()> {
        println!("{} passed, {} failed, {}", self.passed, self.failed, seconds(start.elapsed()));
        ensure!(self.failed == 0, "a scenario failed");
        Ok(())
    }

    fn add(&mut self, name: &str, run: impl FnOnce() -> Outcome) {
        let start = Instant::now();
        let outcome = run();
        let time = seconds(start.elapsed());
        match outcome {
            Ok(measured) => {
                self.passed += 1;
                println!("PASS {name:14} {time:>8}  {measured}");
            }
            Err(why) => {
                self.failed += 1;
                println!("FAIL {name:14} {time:>8}  {why:#}");
            }
        }
    }
}
