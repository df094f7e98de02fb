//! The main loop of the guard: renews the watchdog, and stops the protected programs if this node
//! loses quorum. If they do not stop in time, it lets the watchdog reset the machine. [`Guard`]
//! makes these decisions, and this file carries them out.
//!
//! The guard *promises* the other nodes a time within which all this happens, and they take over
//! after that time. So before it stops the watchdog or changes its timeout, it must withdraw the
//! promise. A second thread, the *reporter*, passes the promise and its withdrawal to the cluster
//! daemon.

use crate::{
    Cli, Result, log,
    programs::{self, Stopper},
    reporter::{self, Promise, Shared},
    reset_test, units,
};
use cman_config::GuardConfig;
use cman_io::{
    clock,
    lease_page::LeaseReader,
    lock::Lock,
    lock_file::LockFile,
    replacement, sched,
    signals::while_blocked,
    watchdog::{
        Watchdog,
        deadline::{self, DeadlineWriter},
    },
};
use cman_quorum::guard::{Decision, Guard, INTERVAL, SHORT_INTERVAL};
use cman_types::{Instant, replacement::FencedNotice};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGTERM},
    flag,
};
use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, Thread},
    time::Duration,
};

/// A watchdog that cannot be stopped gets this time for the rest of a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after the watchdog has refused new settings.
const RECONFIGURE_PAUSE: Duration = Duration::from_secs(10);
/// A reset that is this late will not come.
const RESET_DELAY_MAX: Duration = Duration::from_secs(30);

/// The state that lasts as long as the process, while watchdogs may come and go.
struct Process<'a> {
    cli: &'a Cli,
    shared: Arc<Lock<Shared>>,
    reporter: Thread,
    /// The thread that finds out whether the watchdog can be relied on.
    examiner: Thread,
    /// Whether a signal has asked the guard to end.
    is_signalled: Arc<AtomicBool>,
}

/// Guards the machine whenever the configuration has a `guard`, until a signal arrives.
pub(crate) fn run(cli: &Cli, wanted: Option<GuardConfig>) -> Result<()> {
    let is_signalled = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        while_blocked(|| flag::register(signal, Arc::clone(&is_signalled)))?;
    }

    let shared = Arc::<Lock<Shared>>::default();
    shared.lock().wanted = wanted;
    let reporter = thread::Builder::new().spawn({
        let cli = cli.clone();
        let shared = Arc::clone(&shared);
        move || reporter::run(&cli, &shared)
    })?;
    let examiner = thread::Builder::new().spawn({
        let shared = Arc::clone(&shared);
        let reporter = reporter.thread().clone();
        move || reset_test::follow_result(&shared, &reporter)
    })?;

    let reporter = reporter.thread().clone();
    let examiner = examiner.thread().clone();
    let process = Process { cli, shared, reporter, examiner, is_signalled };
    while !process.is_signalled.load(Ordering::Relaxed) {
        match process.wanted() {
            Some(config) => Watch::arm(&process, config)?.run()?,
            None if cli.service => thread::sleep(INTERVAL),
            None => {
                log(&format!("{} has no `guard`: nothing to do", cli.config.display()));
                break;
            }
        }
    }
    Ok(())
}

impl Process<'_> {
    fn wanted(&self) -> Option<GuardConfig> {
        self.shared.lock().wanted.clone()
    }

    fn tell_reporter(&self, change: impl FnOnce(&mut Shared)) {
        change(&mut self.shared.lock());
        self.reporter.unpark();
    }
}

/// One watchdog, from its start to its orderly end.
struct Watch<'a> {
    process: &'a Process<'a>,
    config: GuardConfig,
    watchdog: Watchdog,
    /// The kernel releases this lock if the guard dies. That tells the *keeper*, the program that
    /// runs the cluster's services, that a reset is coming.
    armed: LockFile,
    /// Publishes when the watchdog will fire unless it is renewed again.
    deadline: DeadlineWriter,
    guard: Guard,
    stopper: Stopper,
    /// The reporter's last search for protected processes while this node had quorum. It knows the
    /// workers of programs that have ended since.
    search_with_quorum: Option<Stopper>,
    /// The shared memory in which the daemon shows until when this node has quorum (its *lease*).
    page: Option<LeaseReader>,
    /// The last notice that this node was counted as fenced. The protected programs are checked
    /// only once for each notice.
    notice: Option<FencedNotice>,
    /// Whether the promise is withdrawn, so that the watchdog stops as soon as that is safe.
    is_ending: bool,
    /// The earliest time for the next attempt to change the settings.
    reconfigure_from: Instant,
    /// The last line in the log, which is not repeated.
    last_logged: String,
}

impl<'a> Watch<'a> {
    fn arm(process: &'a Process<'a>, config: GuardConfig) -> Result<Self> {
        // If an earlier guard has died, the other nodes rely on the reset that follows. Opening the
        // device again would renew the watchdog, and so prevent that reset.
        let path = process.cli.armed_file();
        if path.exists() {
            let why =
                "a guard runs, or did not end in order, so that its watchdog resets this machine";
            return Err(why.into());
        }

        let markers_dir = process.cli.markers_dir();
        fs::create_dir_all(&markers_dir)
            .map_err(|error| format!("cannot create {}: {error}", markers_dir.display()))?;
        let directory = &process.cli.state_dir;
        let deadline = DeadlineWriter::create(directory)
            .map_err(|error| format!("cannot write to {}: {error}", directory.display()))?;

        let armed = LockFile::acquire(&path)?;
        let watchdog = match Watchdog::open(&config.watchdog, config.timeout) {
            Ok(watchdog) => watchdog,
            Err(error) => {
                let _already_failing = armed.discard();
                let device = config.watchdog.display();
                let why = format!("cannot use {device}: {error}; nothing resets this machine");
                return Err(why.into());
            }
        };

        // Neither swapping nor a busy processor may delay a renewal.
        for result in [sched::lock_memory(), sched::make_thread_realtime()] {
            if let Err(error) = result {
                log(&format!("warning: {error}"));
            }
        }

        let mut watch = Self {
            process,
            guard: Guard::new(clock::now(), config.stop_time, watchdog.timeout()),
            stopper: Stopper::new(process.cli.service),
            config,
            watchdog,
            armed,
            deadline,
            search_with_quorum: None,
            page: None,
            // A notice that exists already counts as handled: that fencing did not rely on this
            // guard.
            notice: replacement::read_notice(&process.cli.run_dir),
            is_ending: false,
            reconfigure_from: Instant::ZERO,
            last_logged: String::new(),
        };
        // What is known about an earlier watchdog says nothing about this one.
        process.shared.lock().facts = None;
        watch.promise();
        process.examiner.unpark();
        Ok(watch)
    }

    fn log_once(&mut self, text: impl Into<String>) {
        let text = text.into();
        if text != self.last_logged {
            log(&text);
            self.last_logged = text;
        }
    }

    /// Logs the promise that follows from the current settings, and has the reporter announce it.
    fn promise(&mut self) {
        let within = Guard::resets_within(self.config.stop_time, self.watchdog.resets_after());
        self.log_once(format!(
            "{} resets this machine at most {:.2} s after it has lost its quorum",
            self.config.watchdog.display(),
            within.as_secs_f32()
        ));
        let config = self.config.clone();
        let driver = self.watchdog.driver().to_owned();
        self.process
            .tell_reporter(|shared| shared.promise = Some(Promise { config, within, driver }));
    }

    fn run(mut self) -> Result<()> {
        loop {
            let is_renewed = self.act()?;
            // Unless all is well, the loop runs at a shorter interval.
            let is_calm = is_renewed && self.is_quorate() && !self.is_ending;
            if self.is_quorate() {
                units::start_again(self.stopper.take_stopped_units());
            }
            self.follow_configuration();

            // The other nodes rely on this guard until they have received its withdrawal. The
            // reporter clears `is_announced` when the daemon has confirmed the withdrawal. If this
            // node still has quorum after that, the others have received it. And if no protected
            // work is running, there is nothing to guard.
            if self.is_ending && !self.process.shared.lock().is_announced && self.is_safe() {
                // With such a watchdog, the guard ends only in the last phase of a shutdown.
                if !self.watchdog.can_be_stopped() {
                    self.watchdog.set_timeout(SHUTDOWN_TIMEOUT)?;
                }
                // If the device is busy, the next iteration tries again.
                if self.watchdog.disarm().is_ok() {
                    log("the watchdog is given up: nothing resets this machine");
                    deadline::remove(&self.process.cli.state_dir)?;
                    let path = self.process.cli.armed_file();
                    let failed = |error| format!("cannot remove {}: {error}", path.display());
                    return Ok(self.armed.discard().map_err(failed)?);
                }
            }
            thread::sleep(if is_calm { INTERVAL } else { SHORT_INTERVAL });
        }
    }

    /// Carries out one decision. Returns whether the watchdog was renewed.
    fn act(&mut self) -> Result<bool> {
        self.kill_replaced_work();

        // While the node has quorum, keep the reporter's latest search for protected processes.
        // After a loss of quorum, the stopper continues from it, and so also finds orphaned
        // workers.
        let search = self.process.shared.lock().search.take();
        let now = clock::now();
        let quorate_at = self.last_quorum(now);
        let markers_dir = self.process.cli.markers_dir();
        if quorate_at == now {
            self.search_with_quorum = search.or(self.search_with_quorum.take());
        }
        let work_remains = || {
            self.stopper.adopt(self.search_with_quorum.take().unwrap_or_default());
            self.stopper.find(&self.config.programs)
                || !programs::other_work(&markers_dir).is_empty()
        };
        let decision = self.guard.decide(now, quorate_at, work_remains);

        let renewal = decision.renews().then(|| self.watchdog.renew());
        let is_renewed = matches!(renewal, Some(Ok(())));
        if is_renewed {
            self.deadline.publish(clock::now() + self.watchdog.resets_after());
        }

        match decision {
            Decision::Renew => {}
            Decision::RenewAndWarn => {
                let seconds = self.config.stop_time.as_secs();
                // Each loss of quorum is logged, even if the previous line was the same.
                self.last_logged.clear();
                self.log_once(format!("no quorum: programs have {seconds} s to stop"));
            }
            Decision::Terminate => {
                self.log_once("programs run without quorum: the guard stops them");
                self.stopper.terminate(&self.config.programs);
            }
            Decision::Kill => self.stopper.kill(),
            Decision::RenewAndKill => {
                self.log_once("the programs have stopped, and may start again with quorum");
                self.kill_programs();
            }
            Decision::Reset => {
                self.wait_for_reset();
                return Err("the watchdog has not reset this machine".into());
            }
        }
        if let Some(Err(error)) = &renewal {
            self.log_once(format!("cannot renew the watchdog, trying again: {error}"));
        }
        Ok(is_renewed)
    }

    /// A virtual machine that was paused may wake up after the other nodes have counted it as
    /// fenced, and have *replaced* its work. The daemon then leaves a notice. If work from before
    /// that fencing is still running, this kills the protected programs, and makes the reset
    /// certain (FR-22).
    fn kill_replaced_work(&mut self) {
        let run_dir = &self.process.cli.run_dir;
        let Some(notice) = replacement::read_notice(run_dir) else { return };
        let is_new = self.notice.replace(notice) != Some(notice);
        let programs = if is_new {
            programs::running_since(&self.config.programs, notice.last_contact)
        } else {
            Vec::new()
        };
        // The keeper, which runs the cluster's services, waits for the reset while one of them is
        // from before the fencing. So services are checked even if the notice is not new.
        let has_service =
            replacement::service_runs(run_dir).iter().any(|run| run.is_replaced(notice));
        if programs.is_empty() && !has_service {
            return;
        }

        self.log_once("protected work is still running, although this node was counted as fenced");
        self.kill_programs();
        self.process.tell_reporter(|shared| shared.replaced.extend(programs));
        self.guard.on_replaced();
    }

    fn kill_programs(&mut self) {
        self.stopper.find(&self.config.programs);
        self.stopper.kill();
    }

    /// Returns only if the watchdog does not work.
    fn wait_for_reset(&mut self) {
        self.process.tell_reporter(|shared| shared.resets = true);
        let left =
            programs::running(&self.config.programs, &self.process.cli.markers_dir()).join(", ");
        log(&format!("protected work has not stopped in time: this machine is reset ({left})"));

        // A paused machine may wake up with its clock far ahead, and decide on the reset before the
        // notice of its fencing arrives. So keep looking for that notice while waiting.
        let end = clock::now() + self.watchdog.resets_after() + RESET_DELAY_MAX;
        while clock::now() < end {
            self.kill_replaced_work();
            // systemd restarts a program that has `Restart=`.
            if !self.process.shared.lock().replaced.is_empty() {
                self.kill_programs();
            }
            thread::sleep(SHORT_INTERVAL);
        }
    }

    /// Begins to change the settings or to stop the watchdog, if the configuration or a signal asks
    /// for that. This waits for a time at which no other node depends on the guard.
    fn follow_configuration(&mut self) {
        let is_signalled = self.process.is_signalled.load(Ordering::Relaxed);
        let wanted = if is_signalled { None } else { self.process.wanted() };
        if wanted.as_ref() == Some(&self.config) {
            // The change may have been reverted while this guard was preparing for it.
            self.process.shared.lock().is_suspended = false;
            return;
        }
        if self.is_ending || !self.is_safe() {
            return;
        }
        if let Some(GuardConfig { watchdog: device, .. }) = &wanted
            && !device.exists()
        {
            self.log_once(format!("{} does not exist: the old settings stay", device.display()));
            return;
        }

        // To switch to another device, this watch ends, and a new one is armed.
        // So `None` means that there is to be no guard, or one with another device.
        match wanted.filter(|wanted| wanted.watchdog == self.config.watchdog) {
            Some(config) => self.reconfigure(config),
            None if self.watchdog.can_be_stopped() || units::is_final_shutdown() => {
                self.is_ending = true;
                self.process.tell_reporter(|shared| shared.promise = None);
            }
            None => {
                // Ending would reset the machine, so a signal to end is ignored.
                self.process.is_signalled.store(false, Ordering::Relaxed);
                self.log_once(
                    "the watchdog cannot be stopped (nowayout): the guard goes on until a reboot",
                );
            }
        }
    }

    /// Applies new settings to the same device.
    ///
    /// A node that has missed the new configuration still counts on the old promise. So the old
    /// settings stay until the other nodes have stored its withdrawal (FR-09).
    fn reconfigure(&mut self, config: GuardConfig) {
        if clock::now() < self.reconfigure_from {
            return;
        }
        self.process.tell_reporter(|shared| shared.is_suspended = true);
        // If the withdrawal is not confirmed yet, a later iteration of the main loop continues.
        if self.process.shared.lock().is_announced || !self.is_safe() {
            return;
        }

        match self.watchdog.set_timeout(config.timeout) {
            Ok(()) => {
                self.guard.set_times(config.stop_time, self.watchdog.timeout());
                self.config = config;
                self.promise();
            }
            Err(error) => {
                self.reconfigure_from = clock::now() + RECONFIGURE_PAUSE;
                self.log_once(format!("cannot follow the new configuration: {error}"));
            }
        }
        self.process.tell_reporter(|shared| shared.is_suspended = false);
    }

    fn is_quorate(&self) -> bool {
        self.page.as_ref().is_some_and(LeaseReader::is_quorate)
    }

    /// Whether no other node can be waiting for this guard to stop something: either this node has
    /// quorum, or no protected work is running.
    fn is_safe(&self) -> bool {
        let running = || programs::running(&self.config.programs, &self.process.cli.markers_dir());
        self.is_quorate() || (self.stopper.is_done() && running().is_empty())
    }

    /// When this node last had quorum: `now` if it has it, and otherwise a moment within its last
    /// lease.
    fn last_quorum(&mut self, now: Instant) -> Instant {
        if !self.is_quorate() {
            // The run directory may have been created anew, with another page.
            self.page = LeaseReader::open(&self.process.cli.run_dir).ok().or(self.page.take());
        }
        match &self.page {
            Some(page) if page.is_quorate() => now,
            Some(page) => page.leased_at().min(now),
            None => Instant::ZERO,
        }
    }
}
