//! The guard's connection to the cluster daemon. It has a thread of its own, so that the main
//! thread, which renews the watchdog, never waits for a reply.
//!
//! The guard *promises* the other nodes that its protected programs end within a certain time after
//! the node has lost quorum. They rely on that in order to take over. This thread announces and
//! withdraws the promise, reports which programs are running, and fetches changes of the
//! configuration.

use crate::{
    Cli, log,
    programs::{self, Stopper},
};
use cman_client::{
    Connection, Error, Lease, Socket,
    ipc::{
        fencing::GuardState,
        paths::{GUARDED_SERVICE_PREFIX, REPLACED_PROGRAM_PREFIX},
    },
};
use cman_config::{GuardConfig, WatchdogDoubt, WatchdogFacts};
use cman_io::{clock, lock::Lock};
use std::{path::Path, thread, time::Duration};

/// How often the guard reports what it sees, and looks for a new configuration.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// What the guard guarantees while its watchdog is running.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Promise {
    pub(crate) config: GuardConfig,
    /// The longest time from the loss of quorum to the end of the protected programs.
    pub(crate) within: Duration,
    /// The name of the watchdog's driver.
    pub(crate) driver: String,
}

/// The state that the threads of the guard share.
#[derive(Default, Debug)]
pub(crate) struct Shared {
    /// The settings of the guard in the latest configuration, if it has a guard.
    pub(crate) wanted: Option<GuardConfig>,
    /// Set while the watchdog is running, until the guard prepares to stop it.
    pub(crate) promise: Option<Promise>,
    /// What is known about the watchdog. `None` until that has been looked up, and if the watchdog
    /// has failed its test.
    pub(crate) facts: Option<WatchdogFacts>,
    /// Whether the promise is withdrawn because the guard is about to change its settings.
    pub(crate) is_suspended: bool,
    /// Whether the other nodes may know of a promise. It is set before a promise is sent, and
    /// cleared after the daemon has confirmed the withdrawal.
    pub(crate) is_announced: bool,
    /// Whether the machine is about to be reset.
    pub(crate) resets: bool,
    /// The protected programs that were killed because they still ran after the other nodes had
    /// counted this one as fenced, and had *replaced* it. That can happen to a paused machine.
    pub(crate) replaced: Vec<String>,
    /// The latest search for the protected programs and their child processes. The main thread uses
    /// it to find children whose parent has ended since.
    pub(crate) search: Option<Stopper>,
}

fn connect(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open_within(run_dir, Socket::Admin, "cman-guard", REPLY_TIMEOUT)
}

/// The settings of the guard in the daemon's configuration. Returns `None` if the daemon does not
/// answer, and `Some(None)` if its configuration has no guard.
pub(crate) fn config_of_daemon(run_dir: &Path) -> Option<Option<GuardConfig>> {
    guard_in(&connect(run_dir).ok()?.configuration().ok()?)
}

/// Returns `None` if the configuration cannot be parsed, and `Some(None)` if it has no guard.
fn guard_in(content: &[u8]) -> Option<Option<GuardConfig>> {
    Some(cman_config::parse("cluster.conf", content).ok()?.config.guard)
}

/// Reports to the daemon, and reconnects whenever it restarts. Unparking the thread makes it report
/// at once.
pub(crate) fn run(cli: &Cli, shared: &Lock<Shared>) -> ! {
    let mut is_logged = false;
    loop {
        match connect(&cli.run_dir).and_then(|daemon| report(daemon, cli, shared)) {
            // No daemon is running. A promise holds only for the run of the daemon that announced
            // it.
            Err(Error::NotRunning { .. } | Error::Stale { .. }) => {
                shared.lock().is_announced = false
            }
            Err(error @ Error::Lease { .. }) if !is_logged => {
                is_logged = true;
                log(&format!("{error}; nothing resets this machine"));
            }
            // The daemon has just ended or was too slow, so the next attempt will tell more.
            _ => {}
        }
        thread::park_timeout(CONNECT_PAUSE);
    }
}

/// The reason for a doubt and its remedy, as a clause that follows "because".
const fn explanation(doubt: WatchdogDoubt) -> &'static str {
    match doubt {
        WatchdogDoubt::VirtualMachine => {
            "it is paused together with this virtual machine; fence through the hypervisor \
             instead, as in cman-hypervisor(7)"
        }
        WatchdogDoubt::Software => {
            "softdog hangs together with the kernel; load the driver of a hardware watchdog, or \
             fence by power"
        }
        WatchdogDoubt::Untested => {
            "it has not passed its test; run `cman fence watchdog --test` on that machine, which \
             resets it"
        }
    }
}

/// Reports until a request fails.
fn report(mut daemon: Connection, cli: &Cli, shared: &Lock<Shared>) -> Result<(), Error> {
    // The guard learns of quorum from the daemon's *lease page* in shared memory. If it cannot open
    // that page, it cannot notice a loss of quorum, and so must not promise anything.
    Lease::open(&cli.run_dir)?;
    let node = daemon.status()?.node;

    let mut known_content = Vec::new();
    // The promise that was last sent over this connection.
    let mut announced = None;
    let mut reported_doubt = None;
    loop {
        let content = daemon.configuration()?;
        if content != known_content
            && let Some(wanted) = guard_in(&content)
        {
            shared.lock().wanted = wanted;
            known_content = content;
        }

        // Search for the protected programs on behalf of the main thread, and tell the daemon which
        // of them are running.
        let possible_promise = shared.lock().promise.clone();
        let mut has_other_work = false;
        if let Some(Promise { config, driver, .. }) = possible_promise {
            let mut search = Stopper::new(cli.service);
            search.find(&config.programs);
            shared.lock().search = Some(search);

            let at_ns = clock::now().as_nanos();
            let mut programs = programs::running(&config.programs, &cli.markers_dir());
            has_other_work = programs.iter().any(|name| !name.starts_with(GUARDED_SERVICE_PREFIX));
            let state = shared.lock();
            for name in &state.replaced {
                programs.push(format!("{REPLACED_PROGRAM_PREFIX}{name}"));
            }
            let resets = state.resets;
            drop(state);
            daemon.report_guard_state(GuardState { at_ns, driver, programs, resets })?;
        }

        // A guard whose watchdog does not count still does its work, but promises nothing (FR-21).
        let mut state = shared.lock();
        let armed = state.promise.as_ref().zip(state.facts);
        let doubt = armed.and_then(|(promise, facts)| promise.config.doubt(facts, has_other_work));
        let may_promise = armed.is_some() && doubt.is_none() && !state.is_suspended;
        let promise = if may_promise { state.promise.clone() } else { None };
        // The flag is set before the promise is sent, and under the same lock. Otherwise the main
        // thread could stop the watchdog while the promise is on its way.
        state.is_announced |= promise.is_some();
        let is_announced = state.is_announced;
        drop(state);

        if reported_doubt.replace(doubt) != Some(doubt) {
            daemon.report_guard_doubt(doubt.map(explanation))?;
        }

        if let Some(Promise { config, within, .. }) = &promise {
            if promise != announced {
                daemon.report_guard_with(node, *within, config.digest())?;
            }
        } else if is_announced {
            // A time of zero withdraws the promise.
            daemon.report_guard(node, Duration::ZERO)?;
            shared.lock().is_announced = false;
        }
        announced = promise;
        thread::park_timeout(INTERVAL);
    }
}
