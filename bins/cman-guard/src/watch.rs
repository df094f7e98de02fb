//! Renews the watchdog and stops the protected programs, as [`Guard`] decides.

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

/// What lasts as long as the process.
struct Process<'a> {
    cli: &'a Cli,
    shared: Arc<Lock<Shared>>,
    reporter: Thread,
    /// Whether a signal has arrived.
    end: Arc<AtomicBool>,
}

/// Guards the machine whenever the configuration has a `guard`, until a signal arrives.
pub(crate) fn run(cli: &Cli, wanted: Option<GuardConfig>) -> Result<()> {
    let end = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        while_blocked(|| flag::register(signal, Arc::clone(&end)))?;
    }
    let shared = Arc::<Lock<Shared>>::default();
    shared.lock().wanted = wanted;
    let (its_cli, its_shared) = (cli.clone(), Arc::clone(&shared));
    let reporter = thread::Builder::new().spawn(move || reporter::run(&its_cli, &its_shared))?;
    let (its_shared, its_reporter) = (Arc::clone(&shared), reporter.thread().clone());
    thread::Builder::new().spawn(move || reset_test::follow_result(&its_shared, &its_reporter))?;
    let process = Process { cli, shared, reporter: reporter.thread().clone(), end };
    while !process.end.load(Ordering::Relaxed) {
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
    /// The kernel releases it if this process dies, which tells the keeper of the coming reset.
    armed: LockFile,
    deadline: DeadlineWriter,
    guard: Guard,
    stopper: Stopper,
    /// The last search that ended while this node had quorum.
    with_quorum: Option<Stopper>,
    page: Option<LeaseReader>,
    /// The last notice that this node was counted as fenced. The protected programs are compared
    /// with each one only once.
    notice: Option<FencedNotice>,
    /// Whether the promise is withdrawn, so that the watchdog stops as soon as that is safe.
    is_ending: bool,
    /// The earliest time for the next attempt to change the settings.
    reconfigure_from: Instant,
    /// The last line in the log, which is not repeated.
    said: String,
}

impl<'a> Watch<'a> {
    fn arm(process: &'a Process<'a>, config: GuardConfig) -> Result<Self> {
        // Opening the device would renew it, while the others rely on the reset.
        let path = process.cli.armed();
        if path.exists() {
            let why =
                "a guard runs, or did not end in order, so that its watchdog resets this machine";
            return Err(why.into());
        }
        let marks = process.cli.marks();
        fs::create_dir_all(&marks)
            .map_err(|error| format!("cannot create {}: {error}", marks.display()))?;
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
            with_quorum: None,
            page: None,
            // Nobody has relied on this guard for an earlier fencing.
            notice: replacement::read_notice(&process.cli.run_dir),
            is_ending: false,
            reconfigure_from: Instant::ZERO,
            said: String::new(),
        };
        watch.promise();
        Ok(watch)
    }

    fn say(&mut self, text: impl Into<String>) {
        let text = text.into();
        if text != self.said {
            log(&text);
            self.said = text;
        }
    }

    /// Tells the members what this guard does.
    fn promise(&mut self) {
        let within = Guard::resets_within(self.config.stop_time, self.watchdog.resets_after());
        self.say(format!(
            "{} resets this machine at most {:.2} s after it has lost its quorum",
            self.config.watchdog.display(),
            within.as_secs_f32()
        ));
        let (config, driver) = (self.config.clone(), self.watchdog.driver().to_owned());
        self.process.tell_reporter(|it| it.promise = Some(Promise { config, within, driver }));
    }

    fn run(mut self) -> Result<()> {
        loop {
            let is_calm = self.act()? && self.is_quorate() && !self.is_ending;
            if self.is_quorate() {
                units::start_again(self.stopper.take_stopped_units());
            }
            self.follow();
            // The others rely on this guard until they have received its withdrawal. Quorum after
            // the reply proves that they have.
            if self.is_ending && !self.process.shared.lock().is_announced && self.is_safe() {
                if !self.watchdog.can_be_stopped() {
                    self.watchdog.set_timeout(SHUTDOWN_TIMEOUT)?;
                }
                // A device that is busy gets the next tick.
                if self.watchdog.disarm().is_ok() {
                    log("the watchdog is given up: nothing resets this machine");
                    deadline::remove(&self.process.cli.state_dir)?;
                    let path = self.process.cli.armed();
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
        let search = self.process.shared.lock().search.take();
        let now = clock::now();
        let (quorate_at, marks) = (self.last_quorum(now), self.process.cli.marks());
        if quorate_at == now {
            self.with_quorum = search.or(self.with_quorum.take());
        }
        let remains = || {
            self.stopper.adopt(self.with_quorum.take().unwrap_or_default());
            self.stopper.find(&self.config.programs) || !programs::others(&marks).is_empty()
        };
        let decision = self.guard.decide(now, quorate_at, remains);
        let renewal = decision.renews().then(|| self.watchdog.renew());
        let is_renewed = matches!(renewal, Some(Ok(())));
        if is_renewed {
            self.deadline.publish(clock::now() + self.watchdog.resets_after());
        }
        match decision {
            Decision::Renew => {}
            Decision::RenewAndWarn => {
                let seconds = self.config.stop_time.as_secs();
                self.said.clear();
                self.say(format!("no quorum: programs have {seconds} s to stop"));
            }
            Decision::Terminate => {
                self.say("programs run without quorum: the guard stops them");
                self.stopper.terminate(&self.config.programs);
            }
            Decision::Kill => self.stopper.kill(),
            Decision::RenewAndKill => {
                self.say("the programs have stopped, and may start again with quorum");
                self.stopper.find(&self.config.programs);
                self.stopper.kill();
            }
            Decision::Reset => {
                self.wait_for_reset();
                return Err("the watchdog has not reset this machine".into());
            }
        }
        if let Some(Err(error)) = &renewal {
            self.say(format!("cannot renew the watchdog, trying again: {error}"));
        }
        Ok(is_renewed)
    }

    /// If the other nodes have counted this one as fenced, and work from before that is still
    /// running, this kills the protected programs, and makes the reset certain (FR-22).
    fn kill_replaced_work(&mut self) {
        let run_dir = &self.process.cli.run_dir;
        let Some(notice) = replacement::read_notice(run_dir) else { return };
        let is_new = self.notice.replace(notice) != Some(notice);
        let programs = if is_new {
            programs::running_since(&self.config.programs, notice.last_contact)
        } else {
            Vec::new()
        };
        // The keeper waits for the reset while it has such a service, however old the notice is.
        let has_service =
            replacement::service_runs(run_dir).iter().any(|run| run.is_replaced(notice));
        if programs.is_empty() && !has_service {
            return;
        }

        self.say("protected work is still running, although this node was counted as fenced");
        self.kill_programs();
        self.process.tell_reporter(|shared| shared.replaced.extend(programs));
        self.guard.on_replaced();
    }

    fn kill_programs(&mut self) {
        self.stopper.find(&self.config.programs);
        self.stopper.kill();
    }

    /// Returns only if the watchdog does not work. An earlier end of this process would renew it.
    fn wait_for_reset(&mut self) {
        self.process.tell_reporter(|shared| shared.resets = true);
        let left = programs::running(&self.config.programs, &self.process.cli.marks()).join(", ");
        log(&format!("protected work has not stopped in time: this machine is reset ({left})"));

        // If the clock has jumped after a pause, the notice arrives only after this decision.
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

    /// Follows the configuration and signals, while no other node counts the time of this guard.
    fn follow(&mut self) {
        let is_signalled = self.process.end.load(Ordering::Relaxed);
        let wanted = self.process.wanted().filter(|_| !is_signalled);
        if wanted.as_ref() == Some(&self.config) {
            // The change may have been reverted while this guard was preparing for it.
            self.process.shared.lock().is_suspended = false;
            return;
        }
        if self.is_ending || !self.is_safe() {
            return;
        }
        if let Some(device) = wanted.as_ref().map(|it| &it.watchdog).filter(|it| !it.exists()) {
            return self.say(format!("{} does not exist: the old settings stay", device.display()));
        }
        match wanted.filter(|wanted| wanted.watchdog == self.config.watchdog) {
            Some(config) => self.reconfigure(config),
            None if self.watchdog.can_be_stopped() || units::is_last_moment() => {
                self.is_ending = true;
                self.process.tell_reporter(|shared| shared.promise = None);
            }
            None => {
                self.process.end.store(false, Ordering::Relaxed);
                self.say(
                    "the watchdog cannot be stopped (nowayout): the guard goes on until a reboot",
                );
            }
        }
    }

    /// A node that has missed the new configuration still counts on the old promise. So the old
    /// settings stay until the other nodes have stored its withdrawal (FR-09).
    fn reconfigure(&mut self, config: GuardConfig) {
        if clock::now() < self.reconfigure_from {
            return;
        }
        self.process.tell_reporter(|shared| shared.is_suspended = true);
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
                self.say(format!("cannot follow the new configuration: {error}"));
            }
        }
        self.process.tell_reporter(|shared| shared.is_suspended = false);
    }

    fn is_quorate(&self) -> bool {
        self.page.as_ref().is_some_and(LeaseReader::is_quorate)
    }

    /// Whether nothing runs here that the others wait for.
    fn is_safe(&self) -> bool {
        let running = || programs::running(&self.config.programs, &self.process.cli.marks());
        self.is_quorate() || (self.stopper.is_done() && running().is_empty())
    }

    /// `now` if this node has quorum, otherwise a moment within its last lease.
    fn last_quorum(&mut self, now: Instant) -> Instant {
        if !self.is_quorate() {
            // The run directory may be a new one.
            self.page = LeaseReader::open(&self.process.cli.run_dir).ok().or(self.page.take());
        }
        match &self.page {
            Some(page) if page.is_quorate() => now,
            Some(page) => page.leased_at().min(now),
            None => Instant::ZERO,
        }
    }
}
