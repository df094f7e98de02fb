//! Talks to the daemon in a thread of its own, so that the watchdog never waits for a reply.

use crate::{
    Cli, log,
    programs::{self, Stopper},
};
use cman_client::{
    Connection, Error, Lease, Socket,
    ipc::{fencing::GuardState, paths::REPLACED_PROGRAM_PREFIX},
};
use cman_config::GuardConfig;
use cman_io::{clock, lock::Lock};
use std::{path::Path, thread, time::Duration};

/// How often the guard reports what it sees, and looks for a new configuration.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// What the guard does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Promise {
    pub(crate) config: GuardConfig,
    /// The longest time from the end of the lease to the end of the protected programs.
    pub(crate) within: Duration,
    pub(crate) driver: String,
}

/// What the two threads tell each other.
#[derive(Default, Debug)]
pub(crate) struct Shared {
    /// The guard in the configuration in force.
    pub(crate) wanted: Option<GuardConfig>,
    /// What the members are to rely on.
    pub(crate) promise: Option<Promise>,
    /// Whether the result of the last test permits a promise. It is false until that was read.
    pub(crate) is_trusted: bool,
    /// Whether the promise is withdrawn because the guard is about to change its settings.
    pub(crate) is_suspended: bool,
    /// Whether they may know of a promise.
    pub(crate) is_announced: bool,
    /// Whether the machine is about to be reset.
    pub(crate) resets: bool,
    /// The protected programs that have outlived a fencing of this node, and have been killed.
    pub(crate) replaced: Vec<String>,
    /// The latest search for the protected programs and their workers.
    pub(crate) search: Option<Stopper>,
}

fn connect(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open_within(run_dir, Socket::Admin, "cman-guard", REPLY_TIMEOUT)
}

/// The guard in the configuration of the daemon; `None` if that does not answer.
pub(crate) fn in_force(run_dir: &Path) -> Option<Option<GuardConfig>> {
    guard_in(&connect(run_dir).ok()?.configuration().ok()?)
}

fn guard_in(content: &[u8]) -> Option<Option<GuardConfig>> {
    Some(cman_config::parse("cluster.conf", content).ok()?.config.guard)
}

/// Reports to each daemon that runs. Unparking the thread makes it report at once.
pub(crate) fn run(cli: &Cli, shared: &Lock<Shared>) -> ! {
    let mut is_logged = false;
    loop {
        match connect(&cli.run_dir).and_then(|daemon| report(daemon, cli, shared)) {
            // The next daemon is another incarnation, for which no promise holds.
            Err(Error::NotRunning { .. } | Error::Stale { .. }) => {
                shared.lock().is_announced = false
            }
            Err(error @ Error::Lease { .. }) if !std::mem::replace(&mut is_logged, true) => {
                log(&format!("{error}; nothing resets this machine"));
            }
            // The daemon has ended, or will answer the next question.
            _ => {}
        }
        thread::park_timeout(CONNECT_PAUSE);
    }
}

/// Reports until a request fails.
fn report(mut daemon: Connection, cli: &Cli, shared: &Lock<Shared>) -> Result<(), Error> {
    // A guard that cannot see the lease would renew the watchdog for ever.
    Lease::open(&cli.run_dir)?;
    let node = daemon.status()?.node;
    let (mut content, mut announced) = (Vec::new(), None);
    loop {
        let new = daemon.configuration()?;
        if let Some(wanted) = (new != content).then(|| guard_in(&new)).flatten() {
            (shared.lock().wanted, content) = (wanted, new);
        }
        // A guard whose watchdog has failed its test still does its work, but promises nothing.
        let (armed, promise, resets, is_announced) = {
            let mut shared = shared.lock();
            let promise =
                shared.promise.clone().filter(|_| shared.is_trusted && !shared.is_suspended);
            shared.is_announced |= promise.is_some();
            (shared.promise.clone(), promise, shared.resets, shared.is_announced)
        };
        if let Some(Promise { config, driver, .. }) = &armed {
            let mut search = Stopper::new(cli.service);
            search.find(&config.programs);
            shared.lock().search = Some(search);
            let (at_ns, driver) = (clock::now().as_nanos(), driver.clone());
            let mut programs = programs::running(&config.programs, &cli.marks());
            for name in &shared.lock().replaced {
                programs.push(format!("{REPLACED_PROGRAM_PREFIX}{name}"));
            }
            daemon.report_guard_state(GuardState { at_ns, driver, programs, resets })?;
        }
        if let Some(Promise { config, within, .. }) = &promise {
            if promise != announced {
                daemon.report_guard_with(node, *within, config.digest())?;
            }
        } else if is_announced {
            daemon.report_guard(node, Duration::ZERO)?;
            shared.lock().is_announced = false;
        }
        announced = promise;
        thread::park_timeout(INTERVAL);
    }
}
