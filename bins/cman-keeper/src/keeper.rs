//! The main thread: passes events to the services, and carries out their actions.

use crate::{
    Cli, Result, daemon,
    inbox::{Message, Outbox},
    log,
    network::Network,
    records::{Extent, Records},
    slot::{Slot, Tools},
    steps::Stores,
    table::{Interest, Table},
    units::{Command, Units},
};
use cman_client::locks::{LockChange, LockEvent};
use cman_io::{
    clock, control_group::ControlGroup, kill_timer::KillTimer, lock_file::LockFile, sched,
};
use cman_service::{Action, Input, Reconciler, Service, Work};
use cman_types::Instant;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGTERM},
    iterator::Signals,
};
use std::{fs, thread, time::Duration};

/// How often the lease is read, and the times of the services are checked.
const TICK: Duration = Duration::from_millis(100);
/// KP-07: how often the interfaces are read.
const SURVEY_INTERVAL: Duration = Duration::from_millis(500);

struct Keeper {
    tools: Tools,
    table: Table,
    timer: KillTimer,
    reconciler: Reconciler,
    slots: Vec<Slot>,
    /// Events that no service has got yet.
    lock_events: Vec<LockEvent>,
    has_had_service: bool,
    survey_at: Instant,
}

/// Keeps the services until a signal arrives, and then hands them over.
pub(crate) fn run(cli: &Cli) -> Result<()> {
    let failed = |error| format!("cannot use {}: {error}", cli.run_dir.display());
    fs::create_dir_all(&cli.run_dir).map_err(failed)?;
    // A second keeper would take the services of the first one for leftovers.
    let _alone = LockFile::acquire(&cli.run_dir.join("services.lock"))?;
    let mut keeper = Keeper::start(cli)?;
    for (work, extent) in keeper.tools.records.left_over().map_err(failed)? {
        let service = Service::left_over(work, extent.control_groups.clone(), clock::now());
        keeper.add(service, Some(extent))?;
    }
    keeper.watch(false);
    while !keeper.reconciler.is_ending() || !keeper.slots.iter().all(|slot| slot.service.is_stuck())
    {
        keeper.step()?;
    }
    match keeper.slots.first() {
        Some(slot) => Err(format!("{} has not stopped", slot.service.work().name).into()),
        None => Ok(()),
    }
}

impl Keeper {
    fn start(cli: &Cli) -> Result<Self> {
        let outbox = Outbox::new()?;
        let (mut signals, its_outbox) = (Signals::new([SIGHUP, SIGINT, SIGTERM])?, outbox.clone());
        let report = move || signals.forever().for_each(|_| its_outbox.send(Message::Signalled));
        thread::Builder::new().spawn(report)?;
        let (run_dir, its_outbox) = (cli.run_dir.clone(), outbox.clone());
        thread::Builder::new().spawn(move || daemon::follow(&run_dir, &its_outbox))?;
        let units =
            Units::start(cli.block_list.clone(), Stores::new(&cli.run_dir)?, outbox.clone())?;
        let keeper = Self {
            table: Table::start(cli.run_dir.clone(), units.clone(), outbox.clone())?,
            tools: Tools {
                run_dir: cli.run_dir.clone(),
                session: None,
                network: Network::open()?,
                records: Records::new(&cli.run_dir, &cli.guard_dir),
                outbox,
                units,
                control_groups: ControlGroup::root(),
                last_number: 0,
            },
            timer: KillTimer::new()?,
            reconciler: Reconciler::default(),
            slots: Vec::new(),
            lock_events: Vec::new(),
            has_had_service: false,
            survey_at: Instant::ZERO,
        };
        keeper.open_session()?;
        Ok(keeper)
    }

    fn open_session(&self) -> Result<()> {
        let (run_dir, outbox) = (self.tools.run_dir.clone(), self.tools.outbox.clone());
        thread::Builder::new().spawn(move || daemon::open_session(&run_dir, &outbox))?;
        Ok(())
    }

    fn step(&mut self) -> Result<()> {
        self.wait();
        self.tools.outbox.waker.clear();
        self.receive_lock_events()?;
        while let Some(message) = self.tools.outbox.take() {
            self.receive(message)?;
        }
        self.pass_on_lock_events();
        self.act()?;
        if self.slots.iter().any(|slot| slot.service.has_ended()) {
            self.slots.retain(|slot| !slot.service.has_ended());
            self.follow_configuration()?;
        }
        self.survey()?;
        self.sweep();
        self.table.set_version(self.reconciler.version());
        if self.slots.iter().any(|slot| slot.service.needs_peers()) {
            self.table.set_interest(Interest::QuestionsAndPeers);
        } else if self.has_had_service {
            self.table.set_interest(Interest::Questions);
        } else if self.reconciler.next_sweep().is_some() {
            self.table.set_interest(Interest::RareQuestions);
        }
        Ok(())
    }

    fn wait(&mut self) {
        let now = clock::now();
        let session = self.tools.session.as_ref();
        let end = if self.slots.is_empty() {
            self.timer.clear();
            self.reconciler.next_sweep()
        } else {
            self.timer.set(
                now + self.reconciler.longest_pause(self.slots.iter().map(|slot| &slot.service)),
            );
            let lease_end =
                session.and_then(|session| session.lease_end()).filter(|end| *end > now);
            let times = self.slots.iter().filter_map(|slot| slot.service.wake_at());
            times.chain(lease_end).chain([now + TICK]).min()
        };
        let timeout = end.and_then(|end| Timespec::try_from(end.since(now)).ok());
        let mut fds = vec![PollFd::new(&self.tools.outbox.waker, PollFlags::IN)];
        fds.extend(session.map(|session| PollFd::new(session, PollFlags::IN)));
        let _interrupted = poll(&mut fds, timeout.as_ref());
    }

    fn receive_lock_events(&mut self) -> Result<()> {
        while let Some(session) = &mut self.tools.session {
            match session.next_event(Some(Duration::ZERO)) {
                Ok(None) => break,
                Ok(Some(event)) => self.lock_events.push(event),
                Err(_) => {
                    self.tools.session = None;
                    self.lock_events.clear();
                    self.slots.iter_mut().for_each(|slot| slot.disconnect(clock::now()));
                    self.act()?;
                    self.reconciler.disconnect();
                    self.report_end();
                    self.open_session()?;
                }
            }
        }
        Ok(())
    }

    fn pass_on_lock_events(&mut self) {
        let describe = |event: &LockEvent| match event.change {
            LockChange::Granted(grant) => (event.id.0, Some(grant.config_version)),
            _ => (event.id.0, None),
        };
        for event in self.reconciler.due_events(&mut self.lock_events, describe) {
            if let Some(slot) = self.slots.iter_mut().find(|slot| slot.request == Some(event.id)) {
                slot.on_lock_change(clock::now(), event.change);
            }
        }
    }

    fn tell_all(&mut self, input: impl Fn(&Work) -> Option<Input>) {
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
                self.tools.session = Some(*session);
                self.reconciler.connect();
                self.tell_all(|_| Some(Input::Connected));
                self.report_end();
            }
            Message::Configured(config) => {
                self.reconciler.configure(config);
                self.follow_configuration()?;
            }
            Message::Merged => self.tell_all(|_| Some(Input::Merged)),
            Message::Removed => {
                self.reconciler.remove_node();
                self.follow_configuration()?;
            }
            Message::Units { slot, orders, input } => {
                if let Some(slot) = self.slots.iter_mut().find(|it| it.number == slot) {
                    slot.on_units(orders, input, &self.tools);
                }
            }
            Message::Peers(mut peers) => {
                for Slot { service, lock, .. } in &mut self.slots {
                    service
                        .handle(clock::now(), Input::Peers(peers.remove(lock).unwrap_or_default()));
                }
            }
            Message::Requested { service, input, reply } => {
                self.tell_all(|work| (work.name == service).then(|| input.clone()));
                // The command reads the new request after the answer.
                self.act()?;
                let _too_late = reply.send(Vec::new());
            }
            Message::Checked { number, outcome } => {
                self.slots.iter_mut().for_each(|slot| slot.on_checked(number, &outcome));
            }
            Message::Signalled => {
                self.reconciler.end();
                self.tell_all(|_| Some(Input::KeeperEnds));
                self.report_end();
            }
        }
        Ok(())
    }

    fn follow_configuration(&mut self) -> Result<()> {
        let present = self.slots.iter_mut().map(|slot| &mut slot.service);
        let Some(new) = self.reconciler.follow(clock::now(), present) else { return Ok(()) };
        new.into_iter().try_for_each(|service| self.add(service, None))?;
        self.slots.sort_by_cached_key(|slot| self.reconciler.position(slot.service.work()));
        self.watch(true);
        Ok(())
    }

    fn watch(&self, is_complete: bool) {
        let services = self.slots.iter().filter_map(Slot::watch).collect();
        self.tools.units.send(Command::Watch { services, is_complete });
    }

    fn report_end(&self) {
        if self.reconciler.is_ending() {
            self.tools.units.send(Command::End { has_daemon: self.tools.session.is_some() });
        }
    }

    fn add(&mut self, mut service: Service, left_over: Option<Extent>) -> Result<()> {
        if !std::mem::replace(&mut self.has_had_service, true) {
            let refusals = [sched::lock_memory(), sched::make_thread_realtime()];
            refusals.iter().filter_map(|it| it.as_ref().err()).for_each(|it| log(&it.to_string()));
        }
        let (addresses, network) = (&service.work().addresses, &mut self.tools.network);
        for address in addresses {
            let failed = |error| format!("cannot remove {}: {error}", address.ip);
            network.remove_left_over(address.ip).map_err(failed)?;
        }
        service.handle(clock::now(), Input::Network(network.problem(addresses)));
        self.slots.push(Slot::new(self.tools.next_number(), service, left_over)?);
        self.tools.outbox.waker.wake();
        Ok(())
    }

    fn survey(&mut self) -> Result<()> {
        let now = clock::now();
        let has_address = |slot: &Slot| !slot.service.work().addresses.is_empty();
        if now < self.survey_at || !self.slots.iter().any(has_address) {
            return Ok(());
        }
        self.survey_at = now + SURVEY_INTERVAL;
        let network = &mut self.tools.network;
        network.survey().map_err(|error| format!("cannot list the addresses: {error}"))?;
        for Slot { service, .. } in &mut self.slots {
            if network.take_change(&service.work().addresses) {
                service.handle(now, Input::InterfaceChanged);
            }
            service.handle(now, Input::Network(network.problem(&service.work().addresses)));
        }
        Ok(())
    }

    fn act(&mut self) -> Result<()> {
        let wall_seconds = clock::wall().as_secs();
        self.tell_all(|_| Some(Input::WallClock(wall_seconds)));
        let (mut actions, mut lease) = (Vec::new(), None);
        for (index, slot) in self.slots.iter_mut().enumerate() {
            slot.read_lease(&self.tools, &mut lease);
            actions.extend(
                slot.service.advance(clock::now()).into_iter().map(|action| (index, action)),
            );
        }
        // The next holder of an address waits for only 0.1 s, so its removal must not queue behind
        // the actions of other services (KP-04).
        actions.sort_by_key(|(_, action)| *action != Action::RemoveAddress);
        for (index, action) in actions {
            self.slots[index].perform(action, &mut self.tools)?;
        }
        Ok(())
    }

    fn sweep(&mut self) {
        let remaining =
            self.reconciler.sweep(clock::now(), self.slots.iter().map(|slot| &slot.service));
        if let Some((session, remaining)) = self.tools.session.as_mut().zip(remaining) {
            // A session that fails here shows that again with its next event.
            drop(session.sweep(remaining));
        }
    }
}
