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
//! | [`suite`] | how scenarios are chosen and run |
//! | [`scenarios`] | what is tested |
//! | [`witness`] | a witness on NFS, in place of those |
//! | [`shared_disk`] | two guests with a witness on their disk, in place of those |
//! | [`drbd`] | two guests that mirror a disk, with scenarios of their own |
//! | [`san`] | two guests with iSCSI, multipath, SCSI reservations and BMCs, likewise |
//! | [`pause`] | two guests with PostgreSQL, of which the active one is paused, likewise |

mod agent;
mod cluster;
mod drbd;
mod guest;
mod image;
mod load;
mod patience;
mod pause;
mod power;
mod san;
mod scenarios;
mod shared_disk;
mod suite;
mod witness;

use crate::{dist, interrupt::Interrupt, machines, packages};
use anyhow::{Result, ensure};
use cluster::{ALL, Cluster, PAIR};
use cman_e2e::{
    lab::Lab,
    machines::debian::Debian,
    page::{self, Section},
};
use image::{IpmiAgent, Storage};
use load::seconds;
use std::{
    process,
    time::{Duration, Instant},
};
use suite::Results;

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
    /// Instead, pause a guest that runs PostgreSQL on a shared disk, in the same way
    #[arg(long, conflicts_with_all = ["random", "witness", "disk", "drbd", "san"])]
    pause: bool,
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
    if options.list {
        list_scenarios(options);
        return Ok(());
    }
    if options.drbd {
        return run_drbd(options);
    }
    if options.san {
        return run_san(options);
    }
    if options.pause {
        return run_pause(options);
    }
    let is_special = options.random.is_some() || options.witness || options.disk;
    let chosen =
        if is_special { Vec::new() } else { suite::chosen(scenarios::SCENARIOS, &options.only)? };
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
    results.add_all(&mut cluster, &chosen, options.keep, &interrupt)?;
    drop(cluster);
    results.conclude(start)
}

fn list_scenarios(options: &Options) {
    if options.drbd {
        suite::list(drbd::SCENARIOS);
    } else if options.san {
        suite::list(san::SCENARIOS);
    } else if options.pause {
        suite::list(pause::SCENARIOS);
    } else {
        suite::list(scenarios::SCENARIOS);
    }
}

fn run_drbd(options: &Options) -> Result<()> {
    let chosen = suite::chosen(drbd::SCENARIOS, &options.only)?;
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
    let chosen = suite::chosen(san::SCENARIOS, &options.only)?;
    ensure_tools()?;
    packages::ensure(&[("ipmi_sim", "openipmi")])?;
    let interrupt = Interrupt::catch()?;
    let start = Instant::now();
    let (installation, steps) = san::pages()?;
    let mut cluster = boot_guests(options, &installation, &interrupt)?;
    cluster.members = &PAIR;
    let results = san::run(&mut cluster, &steps, &chosen, options.keep, &interrupt)?;
    drop(cluster);
    results.conclude(start)
}

fn run_pause(options: &Options) -> Result<()> {
    let chosen = suite::chosen(pause::SCENARIOS, &options.only)?;
    ensure_tools()?;
    let interrupt = Interrupt::catch()?;
    let start = Instant::now();

    let (installation, steps) = pause::pages()?;
    let mut cluster = boot_guests(options, &installation, &interrupt)?;
    cluster.members = &PAIR;
    let results = pause::run(&mut cluster, steps, &chosen, options.keep, &interrupt)?;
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
    // Scenarios with GFS2 have to see and delay each request to fence.
    let ipmi_agent = if options.drbd || options.san { IpmiAgent::Real } else { IpmiAgent::Mock };
    let image = image::build(lab.directory(), &package, installation, storage, ipmi_agent)?;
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
