//! Follows systemd by its signals, so an idle service costs systemd nothing.
//!
//! Each round carries out all commands, and then observes one service. So a stop never waits until
//! hundreds of other services have been read.

use super::{
    Command, Order, Subject, Watch,
    blocks::Blocks,
    tracked::{self, Tracked},
};
use crate::{
    inbox::{Message, Outbox},
    log,
    mounts::Mounts,
    steps::{self, Stores, Supervisor},
    systemd::{Change, Definitions, Error, Manager, Reading},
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
    collections::{BTreeSet, VecDeque},
    io,
    sync::mpsc::{Receiver, Sender},
    thread,
    time::Duration,
};

/// How often the obstacles are checked, of which no signal tells.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before the next connection, and between two looks at the jobs while the keeper ends.
const PAUSE: Duration = Duration::from_millis(200);
/// systemd is away for fewer attempts when it executes itself again.
const SILENT_FAILURES_MAX: u32 = 5;

#[derive(Debug)]
pub(super) struct Follower {
    received: Receiver<Command>,
    waker: Waker,
    outbox: Outbox,
    /// In the order of the configuration.
    services: Vec<Tracked>,
    is_complete: bool,
    /// An order stays here until systemd has answered, so a new connection repeats it.
    orders: VecDeque<(u64, Order)>,
    /// The slots that are to be observed.
    due: VecDeque<u64>,
    questions: Vec<(Subject, Sender<Vec<Line>>)>,
    /// Set while the keeper ends: whether it has a daemon.
    ending: Option<bool>,
    boot: Option<Boot>,
    definitions: Definitions,
    mounts: Mounts,
    stores: Stores,
    blocks: Blocks,
    are_files_due: bool,
    block_problem: Option<String>,
    review_at: Instant,
}

impl Follower {
    pub(super) fn new(
        received: Receiver<Command>,
        waker: Waker,
        blocks: Blocks,
        stores: Stores,
        outbox: Outbox,
    ) -> io::Result<Self> {
        Ok(Self {
            received,
            waker,
            outbox,
            services: Vec::new(),
            is_complete: false,
            orders: VecDeque::new(),
            due: VecDeque::new(),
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

    pub(super) fn run(mut self) -> ! {
        let mut failures = 0_u32;
        loop {
            self.receive();
            if !self.has_work() {
                let _interrupted = poll(&mut [PollFd::new(&self.waker, PollFlags::IN)], None);
                continue;
            }
            let began = clock::now();
            let Err(error) = Manager::connect().and_then(|it| self.follow(it)) else { continue };
            let has_worked = clock::now() > began + REVIEW_INTERVAL;
            failures = if has_worked { 0 } else { failures.saturating_add(1) };
            if failures == SILENT_FAILURES_MAX {
                log(&error.to_string());
            }
            if failures >= SILENT_FAILURES_MAX {
                self.report_absence(&error.to_string());
            }
            thread::sleep(PAUSE);
        }
    }

    fn has_work(&self) -> bool {
        !(self.services.is_empty() && self.questions.is_empty() && self.blocks.is_empty())
    }

    /// Without systemd the node is no candidate. Units that may run keep their last state.
    fn report_absence(&mut self, problem: &str) {
        for service in self.services.iter().filter(|it| !it.is_held && it.last.running().is_none())
        {
            let obstacle = Some(problem.to_owned());
            self.report(service, Input::Observed(Observation { obstacle, ..service.last.clone() }));
        }
        for (_, reply) in self.questions.drain(..) {
            let _too_late = reply.send(vec![Line::Obstacle(problem.to_owned())]);
        }
    }

    fn report(&self, service: &Tracked, input: Input) {
        self.outbox.send(Message::Units {
            slot: service.watch.slot,
            orders: service.orders,
            input,
        });
    }

    fn follow(&mut self, mut manager: Manager) -> Result<(), Error> {
        self.outdate_all();
        while self.has_work() {
            self.mounts.refresh()?;
            self.carry_out_orders(&mut manager)?;
            if let Some(slot) = self.due.pop_front() {
                self.observe(slot, &mut manager)?;
            }
            if self.is_composed() {
                self.update_files(&mut manager)?;
            }
            if self.is_composed() {
                self.answer(&mut manager)?;
                self.definitions.clear();
            }
            self.review(&mut manager)?;
            self.take_changes(&mut manager)?;
            self.advance_steps();
            if self.due.is_empty() {
                let timeout = Timespec::try_from(self.review_at.since(clock::now())).ok();
                let waker = PollFd::new(&self.waker, PollFlags::IN);
                let mut fds = [waker, manager.poll_fd(), self.mounts.poll_fd()];
                let _interrupted = poll(&mut fds, timeout.as_ref());
            }
            self.receive();
        }
        Ok(())
    }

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

    fn receive(&mut self) {
        self.waker.clear();
        while let Ok(command) = self.received.try_recv() {
            match command {
                Command::Watch { services, is_complete } => {
                    (self.is_complete, self.are_files_due) = (is_complete, true);
                    self.watch(services);
                }
                Command::Order { slot, order } => self.orders.push_back((slot, order)),
                Command::Describe { subject, reply } => {
                    if let Subject::Unit(unit) = &subject {
                        self.outdate(|service| service.watch.unit == *unit);
                    }
                    self.questions.push((subject, reply));
                }
                Command::End { has_daemon } => {
                    (self.ending, self.review_at) = (Some(has_daemon), Instant::ZERO);
                }
            }
        }
    }

    fn watch(&mut self, services: Vec<Watch>) {
        let mut old = std::mem::take(&mut self.services);
        for watch in services {
            let known = old.iter().position(|it| it.watch.slot == watch.slot);
            let service = known.map_or_else(|| self.track(watch), |index| old.swap_remove(index));
            self.services.push(service);
        }
        self.outdate(|service| service.is_outdated);
    }

    fn track(&self, watch: Watch) -> Tracked {
        let Self { stores, waker, .. } = self;
        let steps = if watch.left_over.is_some() {
            Supervisor::left_over(&watch.service, stores, waker)
                .filter(|steps| steps.list.target() == watch.unit)
        } else {
            StepList::new(&watch.service, &watch.steps).map(|it| Supervisor::new(it, stores, waker))
        };
        let former = self.blocks.former(&watch.unit);
        Tracked::new(watch, former, steps)
    }

    fn outdate_all(&mut self) {
        self.boot = None;
        self.outdate(|_| true);
    }

    fn outdate(&mut self, is_affected: impl Fn(&Tracked) -> bool) {
        for service in self.services.iter_mut().filter(|it| is_affected(it)) {
            self.definitions.clear();
            service.is_outdated = true;
            enqueue(&mut self.due, service);
        }
    }

    fn carry_out_orders(&mut self, manager: &mut Manager) -> Result<(), Error> {
        while let Some((slot, order)) = self.orders.front().cloned() {
            if let Some(index) = self.services.iter().position(|it| it.watch.slot == slot) {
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
                self.due.retain(|other| *other != slot);
                self.due.push_front(slot);
            }
            self.orders.pop_front();
        }
        Ok(())
    }

    fn boot(&mut self, manager: &mut Manager) -> Result<Boot, Error> {
        let read = || Boot::read(&mut Reading(manager, &mut self.definitions));
        let boot = self.boot.take().map_or_else(read, Ok)?;
        Ok(self.boot.insert(boot).clone())
    }

    fn compose(
        &mut self,
        unit: &str,
        steps: Option<&StepList>,
        former: &Former,
        manager: &mut Manager,
    ) -> Result<Composition, Error> {
        let boot = self.boot(manager)?;
        let catalog = &mut Reading(manager, &mut self.definitions);
        match steps {
            Some(list) => Composition::of_steps(catalog, &boot, list, former),
            None => Composition::read(catalog, &boot, unit, former),
        }
    }

    fn observe(&mut self, slot: u64, manager: &mut Manager) -> Result<(), Error> {
        let Some(index) = self.services.iter().position(|it| it.watch.slot == slot) else {
            return Ok(());
        };
        if self.services[index].is_outdated {
            let Tracked { watch, former, steps, .. } = &self.services[index];
            let list = steps.as_ref().map(|steps| steps.list.clone());
            let composition =
                self.compose(&watch.unit.clone(), list.as_ref(), &former.clone(), manager)?;
            self.are_files_due |= composition != self.services[index].composition;
            self.services[index].set_composition(composition);
            self.resolve_conflicts(index);
        }
        self.services[index].observe(manager, &mut self.mounts)?;
        if self.services[index].is_outdated {
            // It has a new unit, without which it could seem to have stopped.
            self.outdate(|service| service.is_outdated);
            return Ok(());
        }
        if self.services[index].is_reportable() {
            let mut observation = self.services[index].last.clone();
            observation
                .further_mounts
                .retain(|found| !self.services.iter().any(|it| it.has_directory(found)));
            self.report(&self.services[index], Input::Observed(observation));
        }
        Ok(())
    }

    /// KP-14: a unit belongs to the service that runs it, or else to the first one.
    fn resolve_conflicts(&mut self, index: usize) {
        for other in (0..self.services.len()).filter(|other| *other != index) {
            let mut pair = [index, other];
            pair.sort_by_key(|&it| (!self.services[it].is_held, it));
            if let Ok([owner, loser]) = self.services.get_disjoint_mut(pair)
                && !loser.is_held
                && loser.composition.cede_to(&owner.composition, &owner.watch.service)
            {
                enqueue(&mut self.due, loser);
            }
        }
    }

    /// Writes the blocks and the generated units, and lets systemd read all of them at once.
    fn update_files(&mut self, manager: &mut Manager) -> Result<(), Error> {
        if !self.are_files_due || !self.is_complete || self.ending.is_some() {
            return Ok(());
        }
        let services = self.services.iter().map(|it| (it.watch.unit.as_str(), &it.composition));
        let listed = self.blocks.update(services);
        let with_steps = self.services.iter().filter(|it| it.steps.is_some() || it.is_held);
        match self.stores.retain(&Vec::from_iter(with_steps.map(|it| it.watch.service.as_str()))) {
            Ok(has_removed) => self.blocks.is_loaded &= !has_removed,
            Err(error) => log(&format!("cannot remove generated units: {error}")),
        }
        // KP-31: the files of steps that may run stay as they are.
        let write = |it: &Tracked| {
            Some(it.steps.as_ref().filter(|_| !it.is_held)?.write_files(&it.composition))
        };
        let written: Vec<_> = self.services.iter().map(write).collect();
        let is_loaded = self.blocks.is_loaded && !written.contains(&Some(Ok(true)));
        let loaded = if is_loaded { Ok(()) } else { self.reload(manager)? };
        for (service, written) in self.services.iter_mut().zip(written) {
            let result = written.map(|it| if it? { loaded.clone() } else { Ok(()) });
            if service
                .steps
                .as_mut()
                .zip(result)
                .is_some_and(|(it, result)| it.set_installation(result))
            {
                enqueue(&mut self.due, service);
            }
        }
        let problem = listed.and(loaded).and_then(|()| self.blocks.verify()).err();
        let problem = problem.map(|why| format!("units can start here without their lock: {why}"));
        if problem != self.block_problem {
            problem.iter().for_each(|problem| log(problem));
        }
        (self.block_problem, self.are_files_due) = (problem, false);
        Ok(())
    }

    /// The inner error is the refusal of systemd.
    fn reload(&mut self, manager: &mut Manager) -> Result<Result<(), String>, Error> {
        match manager.reload() {
            Err(Error::Refused(why)) => return Ok(Err(why)),
            other => other?,
        }
        self.blocks.is_loaded = true;
        self.outdate(|service| service.steps.is_some());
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

    fn describe(&mut self, unit: &str, manager: &mut Manager) -> Result<Vec<Line>, Error> {
        let (mut lines, obstacle) = match self.services.iter().find(|it| it.watch.unit == unit) {
            Some(service) => (inquiry::describe(&service.composition), service.obstacle()),
            None => {
                let composition = self.compose(unit, None, &Former::default(), manager)?;
                (inquiry::describe(&composition), tracked::obstacle(&composition))
            }
        };
        lines.extend(self.block_problem.clone().map(Line::Remark));
        lines.extend(obstacle.map(Line::Obstacle));
        Ok(lines)
    }

    /// KP-36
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
        thread::Builder::new().spawn(move || {
            let obstacle = tracked::obstacle(&composition)
                .or_else(|| steps::try_out(&trial, running.as_ref()).err());
            let _too_late = reply.send(Vec::from_iter(obstacle.map(Line::Obstacle)));
        })?;
        Ok(())
    }

    fn review(&mut self, manager: &mut Manager) -> Result<(), Error> {
        let now = clock::now();
        if now < self.review_at {
            return Ok(());
        }
        let Some(has_daemon) = self.ending else {
            self.review_at = now + REVIEW_INTERVAL;
            let has_problem = |it: &Tracked| it.steps.is_some() && it.last.obstacle.is_some();
            self.are_files_due |=
                self.block_problem.is_some() || self.services.iter().any(has_problem);
            if self.due.is_empty() {
                self.outdate(|it| it.last.obstacle.is_some() || it.obstacle().is_some());
            }
            return Ok(());
        };
        self.review_at = now + PAUSE;
        let (boot, jobs) = (self.boot(manager)?, manager.jobs()?);
        // KP-12
        if jobs.is_shutdown() {
            let mut units = self.services.iter().flat_map(Tracked::names);
            units.try_for_each(|unit| manager.expedite(unit, &jobs, &boot))
        } else if has_daemon {
            Ok(())
        } else {
            manager.expedite(DAEMON_UNIT, &jobs, &boot)
        }
    }

    /// Returns when no signal is left, so that the socket shows the next one.
    fn take_changes(&mut self, manager: &mut Manager) -> Result<(), Error> {
        let mut strangers = BTreeSet::new();
        loop {
            match manager.next_change()? {
                Some(Change::Reloaded) => {
                    self.are_files_due = true;
                    self.outdate_all();
                }
                Some(Change::Job(unit)) if !self.services.iter().any(|it| it.has(&unit)) => {
                    strangers.insert(unit);
                }
                Some(Change::Job(unit)) => self.mark(|it, _| it.has(&unit)),
                // A question about an inactive unit loads it, which causes such a signal again.
                Some(Change::State(unit)) => self.mark(|it, _| it.is_live(&unit)),
                None => match strangers.pop_first() {
                    Some(unit) => self.examine_stranger(unit, manager)?,
                    None => break,
                },
            }
        }
        self.mark(Tracked::has_other_mounts);
        Ok(())
    }

    fn mark(&mut self, has_changed: impl Fn(&Tracked, &Mounts) -> bool) {
        for service in self.services.iter().filter(|it| has_changed(it, &self.mounts)) {
            enqueue(&mut self.due, service);
        }
    }

    /// A unit with a job may belong to a service, although systemd had not loaded it before.
    fn examine_stranger(&mut self, unit: String, manager: &mut Manager) -> Result<(), Error> {
        let relatives = manager.relatives(&unit)?;
        let is_related = |service: &Tracked| relatives.iter().any(|name| service.has(name));
        for service in self.services.iter_mut().filter(|it| is_related(it)) {
            service.former.units.insert(unit.clone());
        }
        self.outdate(is_related);
        Ok(())
    }
}

fn enqueue(due: &mut VecDeque<u64>, service: &Tracked) {
    if !due.contains(&service.watch.slot) {
        due.push_back(service.watch.slot);
    }
}
