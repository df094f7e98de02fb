//! `cman-guard`, which resets a machine that has lost its quorum while programs use shared things.
//! So the others know when it is certainly off. [`Guard`] decides whether the watchdog is renewed.
//!
//! | module | content |
//! |---|---|
//! | [`programs`] | whether programs run that must not run without quorum |
//! | [`agent`] | `fence_cman`: waits until the guard of another node has reset it |
//! | [`announce`] | makes the guard known to the other members |
#![forbid(unsafe_code)]

mod agent;
mod announce;
mod programs;

use clap::Parser;
use cman_client::{environment, ipc::paths};
use cman_config::{CONFIG_ENV, CONFIG_FILE, FILE_SIZE_MAX, GuardConfig};
use cman_io::{clock, lease_page::LeaseReader, regular_file, sched, watchdog::Watchdog};
use cman_quorum::guard::{Decision, Guard, INTERVAL};
use cman_types::Instant;
use signal_hook::{
    consts::{SIGINT, SIGTERM},
    flag,
};
use std::{
    error::Error,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

/// Resets this machine if it loses its quorum while programs use shared things.
#[derive(Parser, Debug)]
#[command(name = "cman-guard", version)]
#[command(
    after_help = "Exit: 0 ended, or cluster.conf has no `guard`; 1 error. See cman-guard(8)."
)]
struct Cli {
    /// The configuration
    #[arg(long, value_name = "FILE", default_value = CONFIG_FILE)]
    #[arg(env = CONFIG_ENV, hide_env_values = true)]
    config: PathBuf,
    /// The directory with the daemon's sockets and lease page
    #[arg(long, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    run_dir: PathBuf,
    /// The directory for what holds until the machine starts again
    #[arg(long, value_name = "DIR", default_value = "/run/cman-guard")]
    state_dir: PathBuf,
}

/// This file exists from the start of the watchdog until its orderly end.
const ARMED: &str = "armed";
/// Each file in this directory stands for a program that must not run without quorum.
const PROGRAMS: &str = "programs";

fn main() -> ExitCode {
    let mut arguments = std::env::args();
    let program = arguments.next().unwrap_or_default();
    if Path::new(&program).file_name() == Some(agent::NAME.as_ref()) {
        return agent::main(&arguments.collect::<Vec<_>>(), environment::run_dir());
    }
    let cli = Cli::parse();
    match run(&cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cman-guard: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &Cli) -> Result<(), Box<dyn Error>> {
    let Some(config) = configuration(&cli.config)? else {
        eprintln!("cman-guard: {} has no `guard`: nothing to do", cli.config.display());
        return Ok(());
    };
    let end = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        flag::register(signal, Arc::clone(&end))?;
    }
    // Opening the device would renew it, while the others rely on the reset.
    let armed = cli.state_dir.join(ARMED);
    if armed.exists() {
        return Err(
            "the last guard did not end in order, so its watchdog resets this machine".into()
        );
    }
    let unusable = |error| format!("cannot write {}: {error}", armed.display());
    fs::create_dir_all(cli.state_dir.join(PROGRAMS))
        .and_then(|()| fs::write(&armed, ""))
        .map_err(unusable)?;
    let device = config.watchdog.display();
    let watchdog = Watchdog::open(&config.watchdog, config.timeout)
        .inspect_err(|_| drop(fs::remove_file(&armed)))
        .map_err(|error| format!("cannot use {device}: {error}; nothing resets this machine"))?;
    for result in [sched::lock_memory(), sched::make_thread_realtime()] {
        if let Err(error) = result {
            eprintln!("cman-guard: warning: {error}");
        }
    }
    let within = Guard::resets_within(config.stop_time, watchdog.timeout());
    eprintln!(
        "cman-guard: {device} resets this machine at most {:.2} s after it has lost its quorum",
        within.as_secs_f32()
    );
    let run_dir = cli.run_dir.clone();
    thread::Builder::new().spawn(move || announce::run(&run_dir, within))?;
    watch(cli, &config, watchdog, &end)?;
    Ok(fs::remove_file(&armed).map_err(unusable)?)
}

/// The guard in the file, which is there without a daemon, too.
fn configuration(path: &Path) -> Result<Option<GuardConfig>, String> {
    let name = path.display().to_string();
    let limit = u64::try_from(FILE_SIZE_MAX).unwrap_or(u64::MAX);
    let bytes =
        regular_file::read(path, limit).map_err(|error| format!("cannot read {name}: {error}"))?;
    let parsed = cman_config::parse(&name, &bytes).map_err(|problems| problems.to_string())?;
    Ok(parsed.config.guard)
}

/// Renews the watchdog until a signal arrives or the machine is to be reset.
fn watch(
    cli: &Cli,
    config: &GuardConfig,
    mut watchdog: Watchdog,
    end: &AtomicBool,
) -> Result<(), Box<dyn Error>> {
    let programs_run = || programs::run(&config.programs, &cli.state_dir.join(PROGRAMS));
    let mut guard = Guard::new(clock::now(), config.stop_time);
    let mut page = None;
    loop {
        let now = clock::now();
        let quorate_at = last_quorum(&cli.run_dir, &mut page, now);
        let decision = guard.decide(now, quorate_at, programs_run);
        if decision == Decision::Reset {
            eprintln!("cman-guard: programs run without quorum: this machine is reset");
            wait_for_reset();
        }
        if let Err(error) = watchdog.renew() {
            eprintln!("cman-guard: cannot renew the watchdog, which resets this machine: {error}");
            wait_for_reset();
        }
        if decision == Decision::RenewAndWarn {
            eprintln!(
                "cman-guard: no quorum: programs have {} s to stop, or this machine is reset",
                config.stop_time.as_secs()
            );
        }
        // The others rely on this guard until they have received its withdrawal. Quorum after the
        // reply proves that they have.
        let is_safe = || page.as_ref().is_some_and(LeaseReader::is_quorate) || !programs_run();
        if end.load(Ordering::Relaxed) && is_safe() && announce::withdraw(&cli.run_dir) && is_safe()
        {
            watchdog.disarm()?;
            return Ok(());
        }
        thread::sleep(INTERVAL);
    }
}

/// `now` if this node has quorum, otherwise a moment within its last lease.
fn last_quorum(run_dir: &Path, page: &mut Option<LeaseReader>, now: Instant) -> Instant {
    if !page.as_ref().is_some_and(LeaseReader::is_quorate) {
        // The run directory may be a new one.
        *page = LeaseReader::open(run_dir).ok().or(page.take());
    }
    match page {
        Some(page) if page.is_quorate() => now,
        Some(page) => page.leased_at().min(now),
        None => Instant::ZERO,
    }
}

/// The watchdog counts on, whatever this process does. If it ended, a new one would renew it.
fn wait_for_reset() -> ! {
    loop {
        thread::park();
    }
}
