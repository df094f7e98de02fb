//! `cargo xtask vm` tests cman in virtual machines, for everything that needs a kernel of its own:
//! the kernel's lock manager, GFS2, DRBD, iSCSI and watchdogs.
//!
//! The *guests* are Debian machines that QEMU emulates on this machine, the *host*. They are set up
//! by the commands that the guides of the manual print. One run boots the guests for one suite, and
//! then runs the scenarios of that suite, each of which causes a failure and checks the recovery.
//!
//! | suite | option | guests |
//! |---|---|---|
//! | [`scenarios`] | none | three that share a GFS2 file system |
//! | [`witness`] | `--witness` | two with a witness, which is a tie-breaker on storage, on NFS |
//! | [`shared_disk`] | `--disk` | two with GFS2, PostgreSQL and a witness on one disk |
//! | [`drbd`] | `--drbd` | two that mirror the disk of PostgreSQL |
//! | [`san`] | `--san` | two with iSCSI, multipath, SCSI reservations and BMCs |
//! | [`pause`] | `--pause` | two with PostgreSQL, of which the active one is paused |
//!
//! [`trial`] is not a suite. It provides the guests for `cargo xtask trial`.
//!
//! The suites share these modules:
//!
//! | module | content |
//! |---|---|
//! | [`image`] | the disks from which guests boot |
//! | [`guest`] | one virtual machine |
//! | [`agent`] | running commands in a guest |
//! | [`power`] | the power switches, for fencing |
//! | [`patience`] | timeouts that allow for a busy host |
//! | [`cluster`] | all guests with their networks |
//! | [`guides`] | preparing the commands of the guides |
//! | [`load`] | programs that write to a file system, and the check that nothing was lost |
//! | [`database`] | the same for PostgreSQL as a service |
//! | [`suite`] | choosing and running scenarios |

mod agent;
mod cluster;
mod database;
mod drbd;
mod guest;
mod guides;
mod image;
mod load;
mod patience;
mod pause;
mod power;
mod san;
mod scenarios;
mod shared_disk;
mod suite;
pub(crate) mod trial;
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

/// The programs that the host needs, each with the Debian package that provides it.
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

    let skips_scenarios = options.random.is_some() || options.witness || options.disk;
    let chosen = if skips_scenarios {
        Vec::new()
    } else {
        suite::chosen(scenarios::SCENARIOS, &options.only)?
    };
    ensure_tools()?;
    let interrupt = Interrupt::catch()?;
    let start = Instant::now();

    let (installation, steps) = pages(options)?;
    let mut cluster = boot_guests(options, &installation, &interrupt)?;

    let mut results = Results::default();
    if options.witness {
        results.run_one("witness", || witness::run(&mut cluster));
    } else if options.disk {
        results.run_one("disk", || shared_disk::run(&mut cluster, &steps));
    } else {
        results.run_one("mounted", || scenarios::formation::run(&mut cluster, &steps));
    }
    if let Some(minutes) = options.random {
        let time = Duration::from_secs(60 * minutes);
        results.run_one("random", || scenarios::random::run(&mut cluster, time, options.seed));
    }
    results.run_all(&mut cluster, &chosen, options.keep, &interrupt)?;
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

/// Builds cman's package and an image in which the commands of `installation` have run, and boots
/// the guests that will be members of the cluster.
fn boot_guests<'a>(
    options: &Options,
    installation: &[Section],
    interrupt: &'a Interrupt,
) -> Result<Cluster<'a>> {
    let start = Instant::now();
    let package = machines::package(if options.release { &dist::RELEASE } else { &dist::TESTED })?;

    // The lab provides a network namespace for each guest. DRBD needs one more, for its client.
    let nodes = if options.drbd { drbd::OUTSIDE } else { ALL.len() };
    let prefix = format!("cman-lab-{}-vm", process::id());
    let mut lab = Lab::named(&prefix, nodes, || interrupt.check())?;
    lab.add_networks(guest::NETWORKS)?;

    // The scenarios with GFS2 have to see and delay each request to fence, so they use a mock.
    let ipmi_agent = if options.drbd || options.san { IpmiAgent::Real } else { IpmiAgent::Mock };
    let storage = if options.drbd || options.san { Storage::Local } else { Storage::Shared };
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

/// Returns the blocks of commands that install packages, and those that then form the cluster. The
/// suites for DRBD, the SAN and pauses have their own functions for this.
fn pages(options: &Options) -> Result<(Vec<Section>, Vec<Section>)> {
    if options.witness {
        return Ok((vec![witness::installation()], Vec::new()));
    } else if options.disk {
        return shared_disk::pages();
    }

    let mut sections = page::read(scenarios::formation::PAGE)?;
    for section in &mut sections {
        section.script = Debian::chosen()?.adapt(&section.script);
    }

    // The steps of the set-up have numbered headings. The rest of the guide is about other tasks.
    sections.retain(|section| section.title.starts_with(|first: char| first.is_ascii_digit()));
    let steps = sections.split_off(1);

    // Only the first block of a guide installs packages. Some scenarios need further packages.
    sections.extend(page::read(scenarios::nfs::PAGE)?.into_iter().take(1));
    sections.push(scenarios::pacemaker::installation());
    Ok((sections, steps))
}
