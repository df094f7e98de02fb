//! The loop of the *units thread*, which does all work with systemd for the *keeper*: the program
//! that runs a service on this node while it holds the service's cluster-wide lock.
//!
//! The main thread sends it *orders*, such as to start or stop a service. In return it *observes*
//! services: it reads the state of their units, and reports it. A service's *composition* is the
//! set of units that belong to it, and an *obstacle* is a reason why it cannot start on this node.
//! The thread also installs the *blocks*: drop-ins that keep units from starting without the
//! service's lock. Some services consist of *steps*, such as mounts and OCF agents. For these the
//! thread generates units, and keeps a directory of files, the service's *store*.
//!
//! The thread follows systemd's D-Bus signals instead of polling, so a service in which nothing
//! changes puts no load on systemd. Each round carries out all orders, and then observes only one
//! service, so that a stop never waits until hundreds of other services have been read.

use super::{
    Command, Order, Subject, Watch,
    backup::Backup,
    blocks::Blocks,
    requirements::dependencies,
    tracked::{self, TrackedService},
};
use crate::{
    inbox::{Message, Outbox},
    log,
    mounts::Mounts,
    steps::{self, Stores, Supervisor},
    systemd::{CachedCatalog, Change, Definitions, Error, Manager},
};
use cman_io::{clock, waker::Waker};
use cman_service::{
    Input,
    inquiry::{self, Line},
    steps::{StepList, Trial},
    units::{Boot, Composition, DAEMON_UNIT, Former, Observation},
};
use cman_types::Instant;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::mpsc::{Receiver, Sender},
    thread,
    time::Duration,
};

/// How often obstacles and generated files are checked. No signal reports, for example, that a
/// device has appeared.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before reconnecting, and between two checks of the jobs while the keeper exits.
const PAUSE: Duration = Duration::from_millis(200);
/// How many connections in a row must fail before that is reported. When systemd only re-executes
/// itself, it is back sooner.
const SILENT_FAILURES_MAX: u32 = 5;

/// The state of the units thread.
#[derive(Debug)]
pub(super) struct Follower {
    commands: Receiver<Command>,
    waker: Waker,
    outbox: Outbox,
    /// In the order of the configuration.
    services: Vec<TrackedService>,
    /// The service of each unit in the configuration, also if it is not meant for this node.
    configured_units: BTreeMap<String, String>,
    /// Whether `services` reflects the configuration. Until then no files are updated, because the
    /// missing services would lose their blocks.
    is_complete: bool,
    /// Each order with its *slot*, the number that identifies its service in the main thread. An
    /// order stays here until systemd has answered, so a new connection repeats it.
    orders: VecDeque<(u64, Order)>,
    /// The services that are waiting to be observed, by their slots.
    due: VecDeque<u64>,
    /// The services whose units a reload of systemd may have changed. Reading hundreds of them
    /// takes seconds, so that is done only while nothing else is due.
    reloaded: Vec<u64>,
    /// The unanswered questions of `cman` commands, each with the channel for its reply.
    questions: Vec<(Subject, Sender<Vec<Line>>)>,
    /// `Some` while the keeper exits. The value says whether the cluster daemon, cmand, is still
    /// connected.
    ending: Option<bool>,
    /// A cache of the units that the machine's boot needs.
    boot: Option<Boot>,
    definitions: Definitions,
    mounts: Mounts,
    stores: Stores,
    blocks: Blocks,
    /// Whether the block list and the generated units may have to be rewritten.
    are_files_due: bool,
    /// Why the blocks are not in effect, if they are not.
    block_problem: Option<String>,
    review_at: Instant,
}

impl Follower {
    pub(super) fn new(
        commands: Receiver<Command>,
        waker: Waker,
        blocks: Blocks,
        stores: Stores,
        outbox: Outbox,
    ) -> io::Result<Self> {
        Ok(Self {
            commands,
            waker,
            outbox,
            services: Vec::new(),
            configured_units: BTreeMap::new(),
            is_complete: false,
            orders: VecDeque::new(),
            due: VecDeque::new(),
            reloaded: Vec::new(),
            questions: Vec::new(),
            ending: None,
            boot: None,
            definitions: Definitions::new(),
            mounts: Mounts::open()?,
            stores,
            blocks,
            are_files_due: false,
            block_problem: None,
            review_at: Instant::ZERO,
        })
    }

    /// Stays connected to systemd while there is work, and reconnects after errors.
    pub(super) fn run(mut self) -> ! {
        let mut failures = 0_u32;
        loop {
            self.receive();
            if !self.has_work() {
                let _interrupted = poll(&mut [PollFd::new(&self.waker, PollFlags::IN)], None);
                continue;
            }

            let began = clock::now();
            let Err(error) = Manager::connect().and_then(|manager| self.follow(manager)) else {
                continue;
            };

            // A connection that has lasted for a while does not count as a failed attempt.
            let has_worked = clock::now() > began + REVIEW_INTERVAL;
            failures = if has_worked { 0 } else { failures.saturating_add(1) };
            if failures == SILENT_FAILURES_MAX {
                log(&error.to_string());
            }
            if failures >= SILENT_FAILURES_MAX {
                self.report_systemd_unreachable(&error.to_string());
            }
            thread::sleep(PAUSE);
        }
    }

    fn has_work(&self) -> bool {
        !(self.services.is_empty() && self.questions.is_empty() && self.blocks.is_empty())
    }

    /// Reports an unreachable systemd as an obstacle, so that no service is moved to this node.
    /// Services whose units may be running keep their last known state.
    fn report_systemd_unreachable(&mut self, problem: &str) {
        for service in &self.services {
            // `is_held` is set from a start under the lock until the units have stopped.
            if service.is_held || service.last.running().is_some() {
                continue;
            }
            let obstacle = Some(problem.into());
            self.report(service, Input::Observed(Observation { obstacle, ..service.last.clone() }));
        }
        for (_, reply) in self.questions.drain(..) {
            let _too_late = reply.send(vec![Line::Obstacle(problem.to_owned())]);
        }
    }

    fn report(&self, service: &TrackedService, input: Input) {
        self.outbox.send(Message::Units {
            slot: service.watch.slot,
            orders: service.orders,
            input,
        });
    }

    /// Works with one connection to systemd, until it fails or no work is left.
    fn follow(&mut self, mut manager: Manager) -> Result<(), Error> {
        // Signals may have been missed while there was no connection.
        self.invalidate_all();
        while self.has_work() {
            self.mounts.refresh()?;
            self.carry_out_orders(&mut manager)?;
            if let Some(slot) = self.due.pop_front() {
                self.observe(slot, &mut manager)?;
            } else if let Some(slot) = self.reloaded.pop() {
                self.mark_outdated(slot);
                self.observe(slot, &mut manager)?;
            }

            // The files and the answers are derived from the compositions, so they wait until all
            // of those are up to date.
            if self.is_composed() {
                self.update_files(&mut manager)?;
            }
            // Check again, because updating the files may have reloaded systemd, which makes
            // compositions out of date.
            if self.is_composed() {
                self.answer(&mut manager)?;
                // The cache is needed only while compositions are being read.
                if self.reloaded.is_empty() {
                    self.definitions.clear();
                }
            }

            self.review(&mut manager)?;
            self.handle_signals(&mut manager)?;
            self.advance_steps();

            if self.due.is_empty() && self.reloaded.is_empty() {
                let timeout = Timespec::try_from(self.review_at.since(clock::now())).ok();
                let waker = PollFd::new(&self.waker, PollFlags::IN);
                let mut fds = [waker, manager.poll_fd(), self.mounts.poll_fd()];
                let _interrupted = poll(&mut fds, timeout.as_ref());
            }
            self.receive();
        }
        Ok(())
    }

    /// Whether the composition of every service is up to date.
    fn is_composed(&self) -> bool {
        !self.services.iter().any(|service| service.is_outdated)
    }

    fn advance_steps(&mut self) {
        for service in &mut self.services {
            if service.steps.as_mut().is_some_and(|steps| steps.advance(&self.mounts)) {
                enqueue(&mut self.due, service);
            }
        }
    }

    /// Takes all pending commands from the channel.
    fn receive(&mut self) {
        self.waker.clear();
        while let Ok(command) = self.commands.try_recv() {
            match command {
                Command::Watch { services, configured_units, is_complete } => {
                    self.configured_units = configured_units;
                    self.is_complete = is_complete;
                    self.are_files_due = true;
                    self.watch(services);
                }
                Command::Order { slot, order } => self.orders.push_back((slot, order)),
                Command::Describe { subject, reply } => {
                    if let Subject::Unit(unit) = &subject {
                        self.invalidate(|service| service.watch.unit == *unit);
                    }
                    self.questions.push((subject, reply));
                }
                Command::ProbeAgain { service: name, reply } => {
                    let is_meant = |service: &&mut TrackedService| service.watch.service == name;
                    for service in self.services.iter_mut().filter(is_meant) {
                        if let Some(steps) = &mut service.steps {
                            steps.examine_mounts_soon();
                        }
                    }
                    let _too_late = reply.send(Vec::new());
                }
                Command::End { has_daemon } => {
                    self.ending = Some(has_daemon);
                    self.review_at = Instant::ZERO;
                }
            }
        }
    }

    /// Replaces the list of services, and keeps the state of those that were in it before.
    fn watch(&mut self, services: Vec<Watch>) {
        let mut old = std::mem::take(&mut self.services);
        for watch in services {
            let known = old.iter().position(|service| service.watch.slot == watch.slot);
            let service = known.map_or_else(|| self.track(watch), |index| old.swap_remove(index));
            self.services.push(service);
        }
        // New services begin as out of date, so this queues their first observation.
        self.invalidate(|service| service.is_outdated);
        self.check_requirements();
    }

    /// Begins to track a service. If a former keeper has left it running, its steps are read from
    /// that keeper's files instead of the configuration.
    fn track(&self, watch: Watch) -> TrackedService {
        let Self { stores, waker, .. } = self;
        let steps = if watch.left_over.is_some() {
            Supervisor::left_over(&watch.service, stores, waker)
                .filter(|steps| steps.list.target() == watch.unit)
        } else {
            StepList::new(&watch.service, &watch.steps)
                .map(|list| Supervisor::new(list, stores, waker))
        };

        let former = self.blocks.former(&watch.unit);
        let mut service = TrackedService::new(watch, former, steps);
        if service.is_held {
            service.save_files(stores);
        }
        service
    }

    fn invalidate_all(&mut self) {
        self.boot = None;
        self.invalidate(|_| true);
    }

    /// After a reload, the services that have no complete answer yet are read again at once, and
    /// the others in the background.
    fn on_reloaded(&mut self) {
        self.boot = None;
        self.definitions.clear();
        self.are_files_due = true;
        self.reloaded = self.services.iter().map(|service| service.watch.slot).collect();

        let mut asked_units = BTreeSet::new();
        for (subject, _) in &self.questions {
            if let Subject::Unit(unit) = subject {
                asked_units.insert(unit.clone());
            }
        }
        self.invalidate(|service| {
            service.last.obstacle.is_some() || asked_units.contains(&service.watch.unit)
        });
    }

    fn mark_outdated(&mut self, slot: u64) {
        for service in self.services.iter_mut().filter(|service| service.watch.slot == slot) {
            service.is_outdated = true;
        }
    }

    /// Marks the compositions of these services as out of date, and queues their observation.
    fn invalidate(&mut self, is_affected: impl Fn(&TrackedService) -> bool) {
        for service in self.services.iter_mut().filter(|service| is_affected(service)) {
            self.definitions.clear();
            service.is_outdated = true;
            enqueue(&mut self.due, service);
        }
    }

    fn carry_out_orders(&mut self, manager: &mut Manager) -> Result<(), Error> {
        while let Some((slot, order)) = self.orders.front().cloned() {
            if let Some(index) = self.services.iter().position(|service| service.watch.slot == slot)
            {
                // Files may have vanished since the last review, and a start or a stop needs them.
                self.repair_service(index, manager)?;
                let refusal = match self.services[index].carry_out(&order, manager, &self.mounts) {
                    Err(Error::Refused(why)) => Some(why),
                    other => other.map(|()| None)?,
                };
                self.services[index].orders += 1;
                self.are_files_due |= matches!(order, Order::Forget);

                if let Some(why) = refusal {
                    self.report(&self.services[index], Input::Failed(why));
                }
                self.definitions.clear();
                self.check_requirements();
                // The main thread is waiting for the effect, so observe this service next.
                if self.reloaded.contains(&slot) {
                    self.mark_outdated(slot);
                }
                self.due.retain(|other| *other != slot);
                self.due.push_front(slot);
            }
            self.orders.pop_front();
        }
        Ok(())
    }

    /// The units that the machine's boot needs, from the cache if possible.
    fn boot(&mut self, manager: &mut Manager) -> Result<Boot, Error> {
        let read = || Boot::read(&mut CachedCatalog(manager, &mut self.definitions));
        let boot = self.boot.take().map_or_else(read, Ok)?;
        Ok(self.boot.insert(boot).clone())
    }

    /// Asks systemd which units make up a service.
    fn compose(
        &mut self,
        unit: &str,
        steps: Option<&StepList>,
        former: &Former,
        manager: &mut Manager,
    ) -> Result<Composition, Error> {
        let boot = self.boot(manager)?;
        let catalog = &mut CachedCatalog(manager, &mut self.definitions);
        match steps {
            Some(list) => Composition::of_steps(catalog, &boot, list, former),
            None => Composition::read(catalog, &boot, unit, former),
        }
    }

    /// Reads the state of a service's units, and reports it to the main thread.
    fn observe(&mut self, slot: u64, manager: &mut Manager) -> Result<(), Error> {
        let Some(index) = self.services.iter().position(|service| service.watch.slot == slot)
        else {
            return Ok(());
        };
        if self.services[index].is_outdated {
            let TrackedService { watch, former, steps, .. } = &self.services[index];
            let list = steps.as_ref().map(|steps| steps.list.clone());
            let composition =
                self.compose(&watch.unit.clone(), list.as_ref(), &former.clone(), manager)?;
            let has_changed = composition != self.services[index].composition;
            self.are_files_due |= has_changed;
            self.services[index].set_composition(composition);
            self.reloaded.retain(|other| *other != slot);
            self.resolve_conflicts(index);
            if has_changed {
                self.check_requirements();
            }
        }

        self.services[index].observe(manager, &mut self.mounts)?;
        self.services[index].save_step_files(&self.stores);
        if self.services[index].is_outdated {
            // The service has gained a unit. A report without that unit could make it look stopped,
            // so observe it again first.
            self.invalidate(|service| service.is_outdated);
            return Ok(());
        }

        if self.services[index].is_reportable() {
            let mut observation = self.services[index].last.clone();
            // A mount that appeared during the start is normally attributed to this service. But
            // two services may start at the same time, so leave out the mounts that any service is
            // known to own (KP-06).
            observation
                .further_mounts
                .retain(|found| !self.services.iter().any(|service| service.has_directory(found)));
            self.report(&self.services[index], Input::Observed(observation));
        }
        Ok(())
    }

    /// Gives each unit that this service shares with another one a single owner, so that stopping
    /// one service cannot break the other. The owner is the service that is running here, or else
    /// the first one in the configuration (KP-14).
    fn resolve_conflicts(&mut self, index: usize) {
        for other in (0..self.services.len()).filter(|other| *other != index) {
            let mut pair = [index, other];
            pair.sort_by_key(|&position| (!self.services[position].is_held, position));
            if let Ok([owner, loser]) = self.services.get_disjoint_mut(pair)
                && !loser.is_held
                && loser.composition.cede_to(&owner.composition, &owner.watch.service)
            {
                enqueue(&mut self.due, loser);
            }
        }
    }

    /// Keeps each service from starting without the services whose units it requires (KP-14).
    fn check_requirements(&mut self) {
        let mut unmet = vec![None; self.services.len()];
        for dependency in dependencies(&self.services, &self.configured_units) {
            if unmet[dependency.index].is_none() {
                unmet[dependency.index] = dependency.obstacle();
            }
        }
        for (service, unmet) in self.services.iter_mut().zip(unmet) {
            if service.unmet_requirement != unmet {
                service.unmet_requirement = unmet;
                enqueue(&mut self.due, service);
            }
        }
    }

    /// Restores the generated files and the blocks that something has removed (KP-41).
    fn repair(&mut self, manager: &mut Manager) -> Result<(), Error> {
        for index in 0..self.services.len() {
            self.repair_service(index, manager)?;
        }
        // Only blocks that have worked are restored. If a reload has already failed to install
        // them, further reloads would not help.
        let were_in_effect =
            self.is_complete && self.blocks.is_loaded && self.block_problem.is_none();
        if were_in_effect && !self.blocks.is_intact() {
            // The drop-ins are also missing during any reload. systemd answers no call until the
            // reload is over, so make one and check again.
            manager.jobs()?;
            if !self.blocks.is_intact() {
                log("restoring the blocks of the units, which were deleted");
                self.request_reload();
            }
        }
        Ok(())
    }

    fn repair_service(&mut self, index: usize, manager: &mut Manager) -> Result<(), Error> {
        if self.services[index].repair(&self.stores, manager)? {
            self.request_reload();
        }
        Ok(())
    }

    fn request_reload(&mut self) {
        self.blocks.is_loaded = false;
        self.are_files_due = true;
        self.waker.wake();
    }

    /// Writes the blocks and the generated units, and lets systemd read all of them at once.
    fn update_files(&mut self, manager: &mut Manager) -> Result<(), Error> {
        if !self.are_files_due || !self.is_complete || self.ending.is_some() {
            return Ok(());
        }
        let services =
            self.services.iter().map(|service| (service.watch.unit.as_str(), &service.composition));
        let listed = self.blocks.update(services);
        self.remove_unused_stores();
        let loaded = self.install_steps(manager)?;

        let problem = listed.and(loaded).and_then(|()| self.blocks.verify()).err();
        let problem = problem.map(|why| format!("units can start here without their lock: {why}"));
        if problem != self.block_problem
            && let Some(problem) = &problem
        {
            log(problem);
        }
        self.block_problem = problem;
        self.are_files_due = false;
        Ok(())
    }

    /// Removes the generated files of each service that is not running, and either has been removed
    /// or no longer has steps.
    fn remove_unused_stores(&mut self) {
        let in_use =
            self.services.iter().filter(|service| service.steps.is_some() || service.is_held);
        let names: Vec<_> = in_use.map(|service| service.watch.service.as_str()).collect();
        match self.stores.retain(&names) {
            Ok(has_removed) => self.blocks.is_loaded &= !has_removed,
            Err(error) => log(&format!("cannot remove generated units: {error}")),
        }
    }

    /// Writes the generated units of all services, and reloads systemd if they or the blocks have
    /// changed. The result is that of [`Self::reload`].
    fn install_steps(&mut self, manager: &mut Manager) -> Result<Result<(), String>, Error> {
        // Steps must be stopped by the files that started them, so the files of a service that may
        // be running stay unchanged (KP-31).
        // For each service, the result is `None` if nothing was written, and otherwise an error or
        // whether systemd has to read the files.
        let write = |service: &TrackedService| match &service.steps {
            Some(steps) if !service.is_held => Some(steps.write_files(&service.composition)),
            _ => None,
        };
        let written: Vec<_> = self.services.iter().map(write).collect();
        for (service, written) in self.services.iter_mut().zip(&written) {
            match written {
                Some(Ok(_)) => service.save_files(&self.stores),
                Some(Err(_)) => service.backup = Backup::default(),
                None => {}
            }
        }

        // A reload is slow, so it happens only if systemd has not read some file yet.
        let has_unread_files = written.iter().flatten().flatten().any(|&needs_reload| needs_reload);
        let is_loaded = self.blocks.is_loaded && !has_unread_files;
        let loaded = if is_loaded { Ok(()) } else { self.reload(manager)? };

        for (service, written) in self.services.iter_mut().zip(written) {
            let (Some(steps), Some(written)) = (&mut service.steps, written) else { continue };
            // systemd has only now read the generated units of this service.
            if written == Ok(true) && loaded.is_ok() {
                service.is_outdated = true;
            }
            let result =
                written.and_then(|needs_reload| if needs_reload { loaded.clone() } else { Ok(()) });
            if steps.set_installation(result) || service.is_outdated {
                enqueue(&mut self.due, service);
            }
        }
        Ok(loaded)
    }

    /// Reloads systemd. The inner error is its refusal, and the outer one a broken connection.
    fn reload(&mut self, manager: &mut Manager) -> Result<Result<(), String>, Error> {
        match manager.reload() {
            Err(Error::Refused(why)) => return Ok(Err(why)),
            other => other?,
        }
        self.blocks.is_loaded = true;
        self.on_reloaded();
        Ok(Ok(()))
    }

    fn answer(&mut self, manager: &mut Manager) -> Result<(), Error> {
        while let Some((subject, reply)) = self.questions.last().cloned() {
            match subject {
                Subject::Unit(unit) => drop(reply.send(self.describe(&unit, manager)?)),
                Subject::Steps(trial) => self.try_out(trial, reply, manager)?,
            }
            self.questions.pop();
        }
        Ok(())
    }

    /// Tells a command which units would belong to a service with this unit, and whether this node
    /// could start it.
    fn describe(&mut self, unit: &str, manager: &mut Manager) -> Result<Vec<Line>, Error> {
        let (mut lines, obstacle) =
            match self.services.iter().find(|service| service.watch.unit == unit) {
                Some(service) => {
                    let mut lines = inquiry::describe(&service.composition);
                    let all = dependencies(&self.services, &self.configured_units);
                    let related = all.iter().filter(|dependency| {
                        self.services[dependency.index].watch.slot == service.watch.slot
                            || dependency.owner == service.watch.service
                    });
                    lines.extend(related.map(|dependency| Line::Remark(dependency.remark())));
                    (lines, service.own_obstacle())
                }
                None => {
                    let composition = self.compose(unit, None, &Former::default(), manager)?;
                    (inquiry::describe(&composition), tracked::obstacle(&composition))
                }
            };
        lines.extend(self.block_problem.clone().map(Line::Remark));
        lines.extend(obstacle.map(Line::Obstacle));
        Ok(lines)
    }

    /// Answers whether this node could run the proposed steps, so that a command can refuse a bad
    /// change before making it (KP-36).
    fn try_out(
        &mut self,
        trial: Trial,
        reply: Sender<Vec<Line>>,
        manager: &mut Manager,
    ) -> Result<(), Error> {
        let list = &trial.list;
        let mut composition =
            self.compose(&list.target(), Some(list), &Former::default(), manager)?;
        let mut running = None;
        for other in &self.services {
            if other.watch.service != list.service {
                composition.cede_to(&other.composition, &other.watch.service);
            } else if other.is_held {
                running = other.steps.as_ref().map(|steps| steps.list.clone());
            }
        }

        // Probing an agent or a disk can be slow, and must not hold up the orders of other
        // services.
        thread::Builder::new().spawn(move || {
            let obstacles = match tracked::obstacle(&composition) {
                Some(obstacle) => vec![obstacle],
                None => steps::try_out(&trial, running.as_ref()),
            };
            let lines = obstacles.into_iter().map(Line::Obstacle);
            let _too_late = reply.send(lines.chain(steps::file_systems(&trial)).collect());
        })?;
        Ok(())
    }

    /// Does the periodic work: checks the obstacles or, while the keeper exits, systemd's jobs.
    fn review(&mut self, manager: &mut Manager) -> Result<(), Error> {
        let now = clock::now();
        if now < self.review_at {
            return Ok(());
        }
        if let Some(has_daemon) = self.ending {
            self.review_at = now + PAUSE;
            self.expedite_jobs(has_daemon, manager)
        } else {
            self.review_at = now + REVIEW_INTERVAL;
            self.review_services(manager)
        }
    }

    /// Looks for the changes that no signal reports: deleted files, warnings and obstacles.
    fn review_services(&mut self, manager: &mut Manager) -> Result<(), Error> {
        self.repair(manager)?;
        self.enqueue_if(|service, mounts| service.warnings(mounts) != service.last.warnings);

        // An installation of files that has failed is tried again. For steps, such a failure shows
        // as an obstacle.
        let has_problem =
            |service: &TrackedService| service.steps.is_some() && service.last.obstacle.is_some();
        self.are_files_due |= self.block_problem.is_some() || self.services.iter().any(has_problem);

        // Read the services that had or have an obstacle again, because it may have gone or
        // appeared. This can wait while other observations are pending.
        if self.due.is_empty() {
            self.invalidate(|service| {
                service.last.obstacle.is_some() || service.obstacle().is_some()
            });
        }
        Ok(())
    }

    /// systemd holds some jobs back until the keeper has exited, but two kinds cannot wait, and are
    /// made to ignore their ordering here. At a shutdown, the keeper is itself waiting for its
    /// units to stop. And if cmand is being restarted, its start must go ahead, or the other nodes
    /// would fence this one for staying away (KP-12).
    fn expedite_jobs(&mut self, has_daemon: bool, manager: &mut Manager) -> Result<(), Error> {
        let boot = self.boot(manager)?;
        let jobs = manager.jobs()?;
        if jobs.is_shutdown() {
            for unit in self.services.iter().flat_map(TrackedService::names) {
                manager.expedite(unit, &jobs, &boot)?;
            }
        } else if !has_daemon {
            manager.expedite(DAEMON_UNIT, &jobs, &boot)?;
        }
        Ok(())
    }

    /// Handles all of systemd's signals. None may stay buffered, because `poll` would not see it.
    fn handle_signals(&mut self, manager: &mut Manager) -> Result<(), Error> {
        let mut unknown_units = BTreeSet::new();
        loop {
            match manager.next_change()? {
                Some(Change::Reloaded) => {
                    self.on_reloaded();
                    // systemd forgets how to stop a unit whose file was missing at the reload, so
                    // restore such files at once.
                    for index in 0..self.services.len() {
                        self.repair_service(index, manager)?;
                    }
                }
                Some(Change::Job(unit))
                    if !self.services.iter().any(|service| service.has(&unit)) =>
                {
                    unknown_units.insert(unit);
                }
                Some(Change::Job(unit)) => self.observe_next(|service| service.has(&unit)),
                // Inactive units are ignored to avoid an endless loop: asking about one loads it,
                // which causes this signal again.
                Some(Change::State(unit)) => self.observe_next(|service| service.is_live(&unit)),
                // Examining a unit calls systemd, which may buffer further signals. So that happens
                // within this loop.
                None => match unknown_units.pop_first() {
                    Some(unit) => self.examine_unknown_unit(unit, manager)?,
                    None => break,
                },
            }
        }
        self.enqueue_if(TrackedService::have_mounts_changed);
        Ok(())
    }

    /// Puts these services at the front of the queue. A reload causes a signal for every unit, and
    /// a crash right after it must not wait for all of those.
    fn observe_next(&mut self, is_affected: impl Fn(&TrackedService) -> bool) {
        for service in self.services.iter().filter(|service| is_affected(service)) {
            self.due.retain(|other| *other != service.watch.slot);
            self.due.push_front(service.watch.slot);
        }
    }

    fn enqueue_if(&mut self, has_changed: impl Fn(&TrackedService, &Mounts) -> bool) {
        for service in self.services.iter().filter(|service| has_changed(service, &self.mounts)) {
            enqueue(&mut self.due, service);
        }
    }

    /// Checks whether an unknown unit that has got a job belongs to a service. It can be missing
    /// from the composition because systemd had not loaded it at the time.
    fn examine_unknown_unit(&mut self, unit: String, manager: &mut Manager) -> Result<(), Error> {
        let relatives = manager.relatives(&unit)?;
        let is_related = |service: &TrackedService| relatives.iter().any(|name| service.has(name));
        for service in self.services.iter_mut().filter(|service| is_related(service)) {
            service.former.units.insert(unit.clone());
        }
        self.invalidate(is_related);
        Ok(())
    }
}

fn enqueue(due: &mut VecDeque<u64>, service: &TrackedService) {
    if !due.contains(&service.watch.slot) {
        due.push_back(service.watch.slot);
    }
}
