//! The main thread of the *keeper*, the program that runs this node's services. It passes events to
//! the services, and carries out their actions.
//!
//! A service runs on the node that holds its cluster-wide lock, and a lock is valid only until the
//! node's *lease* expires. Each service has a state machine, [`Service`], which lives in a [`Slot`]
//! together with its I/O state. The [`Reconciler`] decides which services exist, according to the
//! configuration.
//!
//! This thread has to stop a service in time when its lock is lost, so it never waits for another
//! process. Background threads do that, and report with a [`Message`]. The *units thread* talks to
//! systemd, and the *table thread* follows the daemon's table of all lock requests.

use crate::{
    Cli, Result, daemon, drbd,
    guard::LocalGuard,
    inbox::{Message, Outbox},
    log,
    network::Network,
    records::{Records, UnitSet},
    shortage::{self, Shortage},
    slot::{Resources, Slot},
    steps::Stores,
    stored_marks::{FAILED_STARTS, FAILED_STOPS, StoredMarks},
    table::{self, TableView},
    units::{Command, Units},
};
use cman_client::locks::{LockChange, LockEvent};
use cman_io::{
    clock, control_group::ControlGroup, kill_timer::KillTimer, lock_file::LockFile, replacement,
    sched, signals::while_blocked,
};
use cman_service::{
    Action, Input, Reconciler, Service, Work,
    copies::CopyInput,
    inquiry::Line,
    keeper::{Notices, ProbeKind},
};
use cman_types::{Instant, text::one_line};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGTERM},
    iterator::Signals,
};
use std::{collections::BTreeSet, fs, sync::mpsc::Sender, thread, time::Duration};

/// How often the lease is read, and the timers of the services are checked.
const TICK: Duration = Duration::from_millis(100);
/// The same while this node is only a standby. The grant of a lock wakes the keeper at once.
const STANDBY_TICK: Duration = Duration::from_millis(500);
/// How often a keeper without services checks the guard, which feeds the watchdog. Other programs
/// may rely on the guard too.
const IDLE_TICK: Duration = Duration::from_secs(2);
/// How often the network interfaces are read, to notice problems such as a lost carrier (KP-07).
const NETWORK_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often the files of running services are checked, in case something has removed them (KP-41).
const REPAIR_INTERVAL: Duration = Duration::from_secs(2);

/// Which services a list for the units thread contains.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ServiceList {
    /// The configuration has not been read yet, so only what a former keeper has left is known.
    OnlyLeftovers,
    Complete,
}

/// The state of the main thread.
struct Keeper {
    resources: Resources,
    /// What the daemon's table of locks shows, unless it cannot be read.
    table: Option<TableView>,
    /// The commands that wait until the keeper acts on some version of the configuration.
    awaited_versions: Vec<(u64, Sender<Vec<Line>>)>,
    /// Kills this process if the main thread freezes, since it would keep its locks for ever
    /// (KP-13).
    timer: KillTimer,
    reconciler: Reconciler,
    guard: LocalGuard,
    slots: Vec<Slot>,
    /// The latest notices from the table of locks, kept for services that are added later.
    notices: Notices,
    /// Lock events that have not been passed to their service yet.
    lock_events: Vec<LockEvent>,
    has_had_service: bool,
    is_listening_to_drbd: bool,
    /// The DRBD resources of the services that this keeper had when it was asked to exit.
    last_drbd_resources: BTreeSet<String>,
    poll_network_at: Instant,
    repair_at: Instant,
}

/// Runs the services until a signal arrives, and then stops them so that other nodes can take over.
pub(crate) fn run(cli: &Cli) -> Result<()> {
    let failed = |error| format!("cannot use {}: {error}", cli.run_dir.display());
    fs::create_dir_all(&cli.run_dir).map_err(failed)?;
    // Only one keeper may run: a second one would stop the services of the first as leftovers.
    let _instance_lock = LockFile::acquire(&cli.run_dir.join("services.lock"))?;

    let stores = Stores::new(&cli.run_dir)?;
    let mut keeper = Keeper::start(cli, stores.clone())?;

    // Units outlive a keeper that crashes, but its locks do not, so they must be stopped. The
    // *records* on disk say which services a former keeper has left running (KP-09).
    for (mut work, unit_set) in keeper.resources.records.left_over().map_err(failed)? {
        // A record does not list the service's *steps*, such as its mounts. They are in `stores`,
        // where the units thread reads them by itself. The main thread needs only the DRBD step,
        // because it answers DRBD's requests for permission to write, and the stop may depend on
        // that.
        work.steps.extend(stores.drbd_step(&work.name));
        let service = Service::left_over(work, unit_set.control_groups.clone(), clock::now());
        keeper.add(service, Some(unit_set))?;
    }
    keeper.send_service_list(ServiceList::OnlyLeftovers);

    // After a signal, each slot is dropped once its service has stopped. The loop ends when no slot
    // is left, apart from those whose stop has failed.
    while !keeper.reconciler.is_ending() || !keeper.slots.iter().all(|slot| slot.service.is_stuck())
    {
        keeper.step()?;
    }

    keeper.timer.clear();
    drbd::take_down(&keeper.last_drbd_resources);
    match keeper.slots.first() {
        Some(slot) => Err(format!("{} has not stopped", slot.service.work().name).into()),
        None => Ok(()),
    }
}

impl Keeper {
    /// Starts the other threads.
    fn start(cli: &Cli, stores: Stores) -> Result<Self> {
        let outbox = Outbox::new()?;

        let mut signals = while_blocked(|| Signals::new([SIGHUP, SIGINT, SIGTERM]))?;
        let signal_outbox = outbox.clone();
        thread::Builder::new().spawn(move || {
            for _ in signals.forever() {
                signal_outbox.send(Message::Signalled);
            }
        })?;

        let run_dir = cli.run_dir.clone();
        let daemon_outbox = outbox.clone();
        thread::Builder::new().spawn(move || daemon::follow(&run_dir, &daemon_outbox))?;

        let units = Units::start(cli.block_list.clone(), stores.clone(), outbox.clone())?;
        table::start(cli.run_dir.clone(), units.clone(), outbox.clone())?;
        let keeper = Self {
            table: None,
            awaited_versions: Vec::new(),
            resources: Resources {
                run_dir: cli.run_dir.clone(),
                session: None,
                network: Network::open()?,
                records: Records::new(&cli.run_dir, &cli.guard_dir),
                stored_fencings: StoredMarks::read(FAILED_STOPS),
                failed_starts: StoredMarks::read(FAILED_STARTS),
                outbox,
                units,
                stores,
                control_groups: ControlGroup::root(),
                last_number: 0,
            },
            timer: KillTimer::new()?,
            reconciler: Reconciler::default(),
            guard: LocalGuard::new(cli),
            slots: Vec::new(),
            notices: Notices::default(),
            lock_events: Vec::new(),
            has_had_service: false,
            is_listening_to_drbd: false,
            last_drbd_resources: BTreeSet::new(),
            poll_network_at: Instant::ZERO,
            repair_at: Instant::ZERO,
        };
        keeper.open_session()?;
        Ok(keeper)
    }

    /// Connects to the daemon in the background. The session arrives as [`Message::Connected`].
    fn open_session(&self) -> Result<()> {
        let run_dir = self.resources.run_dir.clone();
        let outbox = self.resources.outbox.clone();
        thread::Builder::new().spawn(move || daemon::open_session(&run_dir, &outbox))?;
        Ok(())
    }

    /// One round of the main loop: waits, passes all events to the services, and acts.
    fn step(&mut self) -> Result<()> {
        self.wait();
        // Clear the waker before reading the queue, so that a later message wakes the next round.
        self.resources.outbox.waker.clear();
        self.check_guard()?;
        self.receive_lock_events()?;
        while let Some(message) = self.resources.outbox.take() {
            self.receive(message)?;
        }
        self.pass_on_lock_events();
        self.report_replacement();

        self.act()?;
        self.drop_ended_services()?;

        self.poll_network()?;
        self.repair_files();
        self.sweep();
        self.confirm_versions();
        Ok(())
    }

    /// Tells the services and the reconciler whether the watchdog is about to reset this machine.
    /// Such a machine takes no further services, so their plans may change.
    fn check_guard(&mut self) -> Result<()> {
        self.guard.check(&self.resources.outbox);
        let is_reset_impending = self.guard.watch.is_reset_impending(clock::now());
        self.broadcast(|_| Some(Input::ResetImpending(is_reset_impending)));

        let services = self.slots.iter().map(|slot| &slot.service);
        if self.reconciler.note_coming_reset(&self.guard.watch, services) {
            self.follow_configuration()?;
        }
        Ok(())
    }

    fn drop_ended_services(&mut self) -> Result<()> {
        if !self.slots.iter().any(|slot| slot.service.has_ended()) {
            return Ok(());
        }
        for ended in self.slots.extract_if(.., |slot| slot.service.has_ended()) {
            // Unless the keeper is exiting, the service was removed or redefined. Its failed start
            // must not count against a later service with the same name.
            if !self.reconciler.is_ending() {
                self.resources.failed_starts.set(&ended.service.work().name, false);
            }
        }
        // The new definition of a service can begin only now that the old one has ended (KP-11).
        self.follow_configuration()
    }

    /// Answers the commands that have been waiting for the configuration on which this round has
    /// acted.
    fn confirm_versions(&mut self) {
        let Some(current) = self.reconciler.version() else { return };
        for (_, reply) in self.awaited_versions.extract_if(.., |(version, _)| *version <= current) {
            let _too_late = reply.send(Vec::new());
        }
    }

    /// Sleeps until a message or a lock event arrives, a timer is due, or the lease ends. Also
    /// rearms the kill timer, which is needed only while there are services.
    fn wait(&mut self) {
        let now = clock::now();
        let session = self.resources.session.as_ref();
        let end = if self.slots.is_empty() {
            self.timer.clear();
            self.reconciler.next_sweep().unwrap_or(now + IDLE_TICK)
        } else {
            // The kill timer allows the longest pause after which the services could still be
            // stopped in time, which may depend on the rest of the lease.
            let lease_end =
                session.and_then(|session| session.lease_end()).filter(|end| *end > now);
            let lease_left = lease_end.unwrap_or(now).since(now);
            let services = self.slots.iter().map(|slot| &slot.service);
            self.timer.set(now + self.reconciler.longest_pause(services, lease_left));
            let times = self.slots.iter().filter_map(|slot| slot.service.wake_at());
            let is_standby = self.slots.iter().all(|slot| slot.service.is_at_rest());
            let tick = if is_standby { STANDBY_TICK } else { TICK };
            times.chain(lease_end).fold(now + tick, Instant::min)
        };

        let timeout = Timespec::try_from(end.since(now)).ok();
        let mut fds = vec![PollFd::new(&self.resources.outbox.waker, PollFlags::IN)];
        if let Some(session) = session {
            fds.push(PollFd::new(session, PollFlags::IN));
        }
        let _interrupted = poll(&mut fds, timeout.as_ref());
    }

    fn receive_lock_events(&mut self) -> Result<()> {
        while let Some(session) = &mut self.resources.session {
            match session.next_event(Some(Duration::ZERO)) {
                Ok(None) => break,
                Ok(Some(event)) => self.lock_events.push(event),
                Err(_) => {
                    // The locks are gone with the connection, so act on that before reconnecting.
                    self.resources.session = None;
                    self.lock_events.clear();
                    for slot in &mut self.slots {
                        slot.disconnect(clock::now());
                    }
                    self.act()?;
                    self.reconciler.disconnect();
                    self.report_exit();
                    self.open_session()?;
                }
            }
        }
        Ok(())
    }

    /// Delivers the lock events that are due. The grant of a lock names a version of the
    /// configuration, and is held back until the keeper has that version, so that no service starts
    /// with an old definition (KP-11).
    fn pass_on_lock_events(&mut self) {
        let describe = |event: &LockEvent| match event.change {
            LockChange::Granted(grant) => (event.id.0, Some(grant.config_version)),
            _ => (event.id.0, None),
        };
        for event in self.reconciler.due_events(&mut self.lock_events, describe) {
            for slot in &mut self.slots {
                slot.on_lock_event(clock::now(), &event);
            }
        }
    }

    /// A paused virtual machine can resume after the cluster has counted it as fenced, and has
    /// started its services elsewhere. The daemon then writes a notice. This tells each affected
    /// service that it has been replaced (KP-47).
    fn report_replacement(&mut self) {
        let Some(notice) = replacement::read_notice(&self.resources.run_dir) else { return };
        // The notice stays until the next boot, so this runs in every round. It covers certain
        // fencing tokens, the numbers that come with the grants of locks. The tokens in the slots
        // serve as a cheap first test. The records on disk decide, because only they have the
        // tokens of services that a former keeper has left.
        let is_suspect = |slot: &Slot| slot.service.is_responsible() && notice.covers(slot.token);
        if !self.slots.iter().any(is_suspect) {
            return;
        }
        let mut replaced = replacement::service_runs(&self.resources.run_dir);
        replaced.retain(|run| run.is_replaced(notice));

        let is_reset_expected = self.guard.watch.has_working_watchdog(clock::now());
        self.broadcast(|work| {
            let is_replaced = replaced.iter().any(|run| run.service == work.name);
            if is_replaced { Some(Input::Replaced { is_reset_expected }) } else { None }
        });
    }

    /// Gives each service the input that the function returns for its work, if any.
    fn broadcast(&mut self, input: impl Fn(&Work) -> Option<Input>) {
        let now = clock::now();
        for Slot { service, .. } in &mut self.slots {
            if let Some(input) = input(service.work()) {
                service.handle(now, input);
            }
        }
    }

    fn receive(&mut self, message: Message) -> Result<()> {
        match message {
            Message::Connected(session) => {
                self.resources.session = Some(*session);
                self.reconciler.connect();
                self.broadcast(|_| Some(Input::Connected));
                self.report_exit();
            }
            Message::Configured(config) => {
                self.reconciler.configure(config);
                self.follow_configuration()?;
            }
            Message::Merged => self.broadcast(|_| Some(Input::Merged)),
            Message::PromiseWithdrawn => self.guard.watch.on_withdrawn(),
            Message::Removed => {
                self.reconciler.remove_node();
                self.follow_configuration()?;
            }
            Message::Units { slot: number, orders, input } => {
                if let Some(slot) = self.slots.iter_mut().find(|slot| slot.number == number) {
                    slot.on_units(orders, input, &self.resources);
                }
            }
            Message::Table(table) => {
                if let Some(table) = &table {
                    self.follow_notices(&table.notices)?;
                }
                self.table = table;
            }
            Message::VersionAwaited { version, reply } => {
                self.awaited_versions.push((version, reply));
            }
            Message::Copy { slot: number, input } => {
                if let Some(slot) = self.slots.iter_mut().find(|slot| slot.number == number) {
                    slot.service.handle(clock::now(), input);
                }
            }
            Message::DrbdCall { call, caller } => {
                let has_resource =
                    |slot: &&mut Slot| slot.service.work().drbd() == Some(call.resource());
                match self.slots.iter_mut().find(has_resource) {
                    Some(slot) => slot.on_drbd_call(&call, caller, self.resources.next_number()),
                    None => {
                        let resource = one_line(call.resource());
                        log(&format!(
                            "DRBD asks about {resource}, which no service of this node uses"
                        ));
                        caller.answer(false);
                    }
                }
            }
            Message::Requested { service, input, reply } => {
                self.broadcast(|work| (work.name == service).then(|| input.clone()));
                // Act before replying, because the `cman` command expects to find the updated lock
                // request as soon as it has the answer.
                self.act()?;
                let _too_late = reply.send(Vec::new());
            }
            Message::Checked { number, outcome } => {
                for slot in &mut self.slots {
                    slot.on_checked(number, &outcome);
                }
            }
            Message::LogRead { number, log } => {
                for slot in &mut self.slots {
                    slot.on_log(number, &log, &mut self.resources);
                }
            }
            Message::DiskProbed { slot: number, directory, result } => {
                if let Some(slot) = self.slots.iter_mut().find(|slot| slot.number == number) {
                    let input = match result {
                        Ok(result) => Input::DiskProbed { directory, result },
                        Err(Shortage) => Input::NoResult(ProbeKind::Disk { directory }),
                    };
                    slot.service.handle(clock::now(), input);
                }
            }
            Message::Signalled => {
                self.reconciler.end();
                let resources = self.slots.iter().filter_map(|slot| slot.service.work().drbd());
                self.last_drbd_resources.extend(resources.map(str::to_owned));
                self.broadcast(|_| Some(Input::KeeperEnds));
                self.report_exit();
            }
        }
        Ok(())
    }

    fn follow_notices(&mut self, notices: &Notices) -> Result<()> {
        if *notices == self.notices {
            return Ok(());
        }
        self.notices.clone_from(notices);
        self.broadcast(|work| Some(notices.input_for(&work.name)));
        if self.reconciler.set_quorum_ending(notices.is_quorum_ending) {
            self.follow_configuration()?;
        }
        Ok(())
    }

    /// Gives the existing services their current plans, and creates slots for the new ones.
    fn follow_configuration(&mut self) -> Result<()> {
        let present = self.slots.iter_mut().map(|slot| &mut slot.service);
        let Some(new) = self.reconciler.follow(clock::now(), present) else { return Ok(()) };
        for service in new {
            self.add(service, None)?;
        }
        self.slots.sort_by_cached_key(|slot| self.reconciler.position(slot.service.work()));
        self.send_service_list(ServiceList::Complete);
        Ok(())
    }

    /// Tells the units thread which services exist.
    fn send_service_list(&self, list: ServiceList) {
        let is_complete = list == ServiceList::Complete;
        let services = self.slots.iter().filter_map(Slot::watch).collect();
        let configured_units = self.reconciler.configured_units();
        self.resources.units.send(Command::Watch { services, configured_units, is_complete });
    }

    /// If the keeper is exiting, tells the units thread so, and whether the daemon is still there.
    fn report_exit(&self) {
        if self.reconciler.is_ending() {
            self.resources
                .units
                .send(Command::End { has_daemon: self.resources.session.is_some() });
        }
    }

    /// Creates the slot of a service. `left_over` has its units if a former keeper has left it
    /// running.
    fn add(&mut self, mut service: Service, left_over: Option<UnitSet>) -> Result<()> {
        if !self.has_had_service {
            self.has_had_service = true;
            // From now on this thread has deadlines, which swapping or load must not make it miss.
            let results = [sched::lock_memory(), sched::make_thread_realtime()];
            for error in results.iter().filter_map(|result| result.as_ref().err()) {
                log(&error.to_string());
            }
        }

        if service.work().drbd().is_some() && !self.is_listening_to_drbd {
            drbd::listen(&self.resources.run_dir, self.resources.outbox.clone())
                .map_err(|error| format!("cannot open the socket for DRBD's handler: {error}"))?;
            self.is_listening_to_drbd = true;
        }

        let addresses = &service.work().addresses;
        let network = &mut self.resources.network;
        for address in addresses {
            let failed = |error| format!("cannot remove {}: {error}", address.ip);
            network.remove_left_over(address.ip).map_err(failed)?;
        }

        service.handle(clock::now(), Input::Network(network.problem_of(service.work())));
        service.handle(clock::now(), self.notices.input_for(&service.work().name));
        // Before it was last reset, this machine may have stored that the service failed to stop,
        // and got the machine fenced, or that it failed to start.
        if self.resources.stored_fencings.contains(&service.work().name) {
            service.handle(clock::now(), Input::FencingWasStored);
        }
        if self.resources.failed_starts.contains(&service.work().name) {
            service.handle(clock::now(), Input::FailedStartWasStored);
        }

        let number = self.resources.next_number();
        self.slots.push(Slot::new(number, service, left_over, &self.resources.outbox)?);
        // Let the new service act without waiting for the next tick.
        self.resources.outbox.waker.wake();
        Ok(())
    }

    /// Reads the network interfaces if that is due, and reports their state to the services.
    fn poll_network(&mut self) -> Result<()> {
        let now = clock::now();
        let has_address = |slot: &Slot| !slot.service.work().addresses.is_empty();
        if now < self.poll_network_at || !self.slots.iter().any(has_address) {
            return Ok(());
        }
        self.poll_network_at = now + NETWORK_POLL_INTERVAL;

        let network = &mut self.resources.network;
        match network.refresh() {
            Ok(()) => {}
            // The node is short of resources, so keep the last reading (KP-46).
            Err(_) if shortage::rule_out().is_err() => return Ok(()),
            Err(error) => return Err(format!("cannot list the addresses: {error}").into()),
        }

        for Slot { service, .. } in &mut self.slots {
            if network.take_change(&service.work().addresses) {
                service.handle(now, Input::InterfaceChanged);
            }
            service.handle(now, Input::Network(network.problem_of(service.work())));
        }
        Ok(())
    }

    fn repair_files(&mut self) {
        let now = clock::now();
        if now >= self.repair_at {
            self.repair_at = now + REPAIR_INTERVAL;
            for slot in &self.slots {
                slot.repair_files(&self.resources);
            }
        }
    }

    /// Advances all services, and carries out their actions.
    fn act(&mut self) -> Result<()> {
        let wall_seconds = clock::wall().as_secs();
        self.broadcast(|_| Some(Input::WallClock(wall_seconds)));

        self.pass_on_table();

        let mut actions = Vec::new();
        // The lease is read once, and this caches the result for the other services.
        let mut lease = None;
        for (index, slot) in self.slots.iter_mut().enumerate() {
            slot.read_lease(&self.resources, &mut lease);
            for action in slot.service.advance(clock::now()) {
                actions.push((index, action));
            }
        }

        // The next holder of an address waits for only 0.1 s, so the removal of addresses comes
        // before all other actions (KP-04). `false` sorts first.
        actions.sort_by_key(|(_, action)| *action != Action::RemoveAddress);
        for (index, action) in actions {
            self.slots[index].perform(action, &mut self.resources)?;
        }
        self.repeat_announcement();
        Ok(())
    }

    /// Tells the services whose decisions depend on the other nodes what those nodes report.
    fn pass_on_table(&mut self) {
        let Some(table) = &self.table else { return };
        let now = clock::now();
        for Slot { service, lock, .. } in &mut self.slots {
            if service.needs_peers() {
                let peers = table.peers.get(lock).cloned().unwrap_or_default();
                service.handle(now, Input::Peers(peers));
            }
            if service.pair().is_some() {
                let partner = table.partners.get(&service.work().name).copied().unwrap_or_default();
                service.handle(now, Input::Copy(CopyInput::Table(partner)));
            }
        }
    }

    /// Sends the next queued repetition of an address announcement, such as a gratuitous ARP.
    fn repeat_announcement(&mut self) {
        let Some(address) = self.resources.network.repetitions.take_due(clock::now()) else {
            return;
        };
        for slot in &self.slots {
            if slot.service.work().addresses.contains(&address) {
                slot.announce_now(&address, &mut self.resources);
            }
        }
    }

    /// The daemon keeps the locks of a keeper that has died, because its units may still be
    /// running. A *sweep* tells the daemon which services may still have such units, so that the
    /// daemon can release the other locks (KP-09).
    fn sweep(&mut self) {
        let remaining =
            self.reconciler.sweep(clock::now(), self.slots.iter().map(|slot| &slot.service));
        if let Some((session, remaining)) = self.resources.session.as_mut().zip(remaining) {
            // An error can be ignored here: reading the next event from the session reports it
            // again.
            drop(session.sweep(remaining));
        }
    }
}
