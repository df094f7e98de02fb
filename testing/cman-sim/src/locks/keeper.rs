//! One keeper and its work. The work lasts as long as the rules for keepers permit (LK-03).

use cman_node::Session;
use cman_services::{LockOutcome, LockRequest, locks::Grant};
use cman_types::{
    Instant, MemberId, Prng,
    lock::{LockKind, LockName, LockTerms, STOP_TIME},
};
use core::time::Duration;
use std::collections::VecDeque;

use crate::{
    clock::{Real, nanos},
    host::Host,
    world::World,
};

/// A keeper removes an address within this time after it has noticed the loss.
const ADDRESS_REMOVAL: Duration = Duration::from_millis(70);
/// The kernel removes it within this time after its last renewal.
const ADDRESS_LIFETIME: Duration = Duration::from_secs(3);
/// A fenced unit may take this long to stop.
const SLOW_STOP: Duration = Duration::from_secs(30);
/// A holder finishes within this time, and a keeper requests again within it.
const TURN_MAX: Duration = Duration::from_secs(8);
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// The sessions of keepers begin here.
const FIRST_SESSION: u64 = 1 << 32;

/// What runs under a lock.
#[derive(Clone, Debug)]
pub(super) struct Work {
    pub(super) token: u64,
    pub(super) began: Real,
    daemon: MemberId,
    tenure: u64,
    /// When it ends without a further action of its keeper, on the clock of its host.
    ends_at: Instant,
    /// Its keeper and its lease have failed together, and no kernel ends it in time.
    is_excused: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// No process runs before this time.
    Dead(Real),
    /// It stops what a former keeper has left.
    Cleaning,
    Idle(Real),
    Waiting,
    /// It holds the lock until this time, or until it is revoked.
    Holding(Real),
    /// It ends its work, in order or after a loss.
    Stopping,
    Releasing,
}

#[derive(Debug)]
pub(super) struct Keeper {
    pub(super) host: usize,
    pub(super) lock: usize,
    pub(super) name: LockName,
    pub(super) kind: LockKind,
    pub(super) work: Option<Work>,
    phase: Phase,
    connection: Option<(Session, MemberId)>,
    /// A connection whose end the daemon has not read yet.
    closed: Option<(Session, MemberId)>,
    sessions: u64,
    inbox: VecDeque<LockOutcome>,
    outbox: VecDeque<LockRequest>,
    frozen_until: Real,
    /// When it last ran, and when it last saw that it holds, on the clock of its host.
    ran_at: Instant,
    held_at: Instant,
    sweep_at: Real,
}

impl Keeper {
    pub(super) fn new(host: usize, lock: usize, name: LockName, kind: LockKind) -> Self {
        Self {
            host,
            lock,
            name,
            kind,
            work: None,
            phase: Phase::Dead(0),
            connection: None,
            closed: None,
            sessions: FIRST_SESSION * (lock as u64 + 1),
            inbox: VecDeque::new(),
            outbox: VecDeque::new(),
            frozen_until: 0,
            ran_at: Instant::ZERO,
            held_at: Instant::ZERO,
            sweep_at: 0,
        }
    }

    pub(super) fn has(&self, session: Session) -> bool {
        self.connection.is_some_and(|(own, _)| own == session)
    }

    pub(super) fn receive(&mut self, outcome: LockOutcome) {
        self.inbox.push_back(outcome);
    }

    pub(super) fn freeze(&mut self, until: Real) {
        self.frozen_until = self.frozen_until.max(until);
    }

    pub(super) fn kill(&mut self, until: Real) {
        self.closed = self.connection.take().or(self.closed);
        (self.phase, self.frozen_until) = (Phase::Dead(until), 0);
    }

    pub(super) fn lose_power(&mut self) {
        self.kill(0);
        self.work = None;
    }

    /// Whether work of this keeper runs that must have ended before other work begins.
    pub(super) fn is_working(&self) -> bool {
        self.work.as_ref().is_some_and(|work| !work.is_excused)
    }

    /// What happens to the work also while the keeper does not run.
    pub(super) fn follow_work(&mut self, world: &mut World) {
        let host = &world.hosts[self.host];
        let now = host.clock.local(world.now);
        if world.now < self.frozen_until && now.since(self.ran_at) >= STOP_TIME {
            // Its own timer.
            self.kill(world.now);
        }
        self.work.take_if(|work| work.ends_at <= now);
        let is_attended = world.now >= self.frozen_until
            && matches!(self.phase, Phase::Holding(_) | Phase::Stopping);
        if let Some(work) = &mut self.work {
            let needs_keeper = matches!(self.kind, LockKind::Address | LockKind::Unit);
            work.is_excused |= needs_keeper && !is_attended && !is_leased(host, world.now, work);
        } else {
            world.hosts[self.host].unit_files.remove(&self.name);
        }
        let host = &world.hosts[self.host];
        if world.now >= host.stalled_until
            && let Some((session, daemon)) = self.closed.take()
            && host.me() == Some(daemon)
        {
            world.close_client(self.host, session);
        }
    }

    /// One run of the keeper. Returns the work that it begins.
    pub(super) fn act(
        &mut self,
        world: &mut World,
        prng: &mut Prng,
        is_worst_case: bool,
    ) -> Option<Work> {
        if world.now < self.frozen_until || matches!(self.phase, Phase::Dead(at) if world.now < at)
        {
            return None;
        }
        let mut draw = |most: Duration| match prng.below(3) {
            _ if is_worst_case => most,
            0 => most,
            1 => Duration::ZERO,
            _ => Duration::from_nanos(prng.below(nanos(most) + 1)),
        };
        self.ran_at = world.hosts[self.host].clock.local(world.now);
        self.connect(world);
        self.watch(world, &mut draw);
        let mut began = None;
        while let Some(outcome) = self.inbox.pop_front().filter(|_| self.connection.is_some()) {
            match (outcome, self.phase) {
                (LockOutcome::Granted(grant), Phase::Waiting) => {
                    let turn = if is_worst_case { Real::MAX } else { nanos(draw(TURN_MAX)) };
                    self.phase = Phase::Holding(world.now.saturating_add(turn));
                    began = self.on_grant(world, grant);
                    break;
                }
                (LockOutcome::Revoked, Phase::Holding(_)) => self.phase = Phase::Holding(0),
                (LockOutcome::Released | LockOutcome::Busy(_), _) => {
                    let rest = if is_worst_case { 0 } else { nanos(draw(TURN_MAX)) };
                    self.phase = Phase::Idle(world.now + rest + 1);
                }
                _ => {}
            }
        }
        if began.is_none() {
            self.go_on(world, prng, is_worst_case);
        }
        self.send(world);
        began
    }

    /// Follows the daemon of the host. Requests end with their connection.
    fn connect(&mut self, world: &World) {
        let daemon = world.hosts[self.host].me();
        if self.connection.map(|(_, daemon)| daemon) != daemon && self.closed.is_none() {
            if matches!(self.phase, Phase::Waiting | Phase::Releasing) {
                self.phase = Phase::Idle(0);
            }
            // It connects again only when its work has ended.
            let may_connect = !matches!(self.phase, Phase::Holding(_) | Phase::Stopping);
            self.sessions += 1;
            self.connection = daemon.filter(|_| may_connect).map(|it| (Session(self.sessions), it));
            self.inbox.clear();
            self.outbox.clear();
        }
    }

    /// Reads the lease, and decides when the work ends.
    fn watch(&mut self, world: &World, draw: &mut impl FnMut(Duration) -> Duration) {
        let (now, kind) = (self.ran_at, self.kind);
        let configured = world.hosts[self.host].cluster.stop_times.get(&self.name);
        let stop_time = match kind {
            LockKind::Address => ADDRESS_REMOVAL,
            LockKind::Process => STOP_TIME,
            LockKind::Unit => configured.map_or(STOP_TIME, |it| it.0),
            LockKind::FencedUnit => SLOW_STOP,
        };
        if matches!(self.phase, Phase::Dead(_)) {
            self.phase = Phase::Cleaning;
            // Nothing knows the processes of a former keeper.
            let left = self.work.iter_mut().filter(|_| kind != LockKind::Process);
            left.for_each(|work| work.ends_at = work.ends_at.min(now + draw(stop_time)));
        }
        let (Phase::Holding(until), Some(work)) = (self.phase, &mut self.work) else { return };
        let is_held = is_leased(&world.hosts[self.host], world.now, work);
        if is_held {
            self.held_at = now;
            work.ends_at = backstop(kind, now);
        }
        if !is_held || until <= world.now {
            let since = if kind == LockKind::Address { now } else { self.held_at };
            work.ends_at = work.ends_at.min(since + draw(stop_time));
            self.phase = Phase::Stopping;
        }
    }

    /// The file of a unit comes before the last look at the lease (LK-07).
    fn on_grant(&mut self, world: &mut World, Grant { token, tenure, .. }: Grant) -> Option<Work> {
        let host = &world.hosts[self.host];
        let work = Work {
            token,
            began: world.now,
            daemon: self.connection?.1,
            tenure,
            ends_at: backstop(self.kind, self.ran_at),
            is_excused: false,
        };
        self.held_at = self.ran_at;
        is_leased(host, world.now, &work).then_some(work)
    }

    pub(super) fn begin(&mut self, world: &mut World, work: Work) {
        if self.kind.is_unit() {
            world.hosts[self.host].unit_files.insert(self.name.clone());
        }
        self.work = Some(work);
    }

    /// Releases when the work has ended, and requests again.
    fn go_on(&mut self, world: &World, prng: &mut Prng, is_worst_case: bool) {
        let is_clean = self.work.is_none() || self.kind == LockKind::Process;
        match self.phase {
            Phase::Cleaning if is_clean => self.phase = Phase::Idle(0),
            Phase::Holding(_) | Phase::Stopping if self.work.is_none() => {
                self.outbox.push_back(LockRequest::Release { id: 1 });
                self.phase = self.connection.map_or(Phase::Idle(0), |_| Phase::Releasing);
            }
            Phase::Idle(until) if until <= world.now && self.connection.is_some() => {
                let rank = u32::try_from(prng.below(3)).unwrap_or(0);
                let is_try = !is_worst_case && prng.below(8) == 0;
                let terms = LockTerms::new(self.name.clone());
                let terms = LockTerms { kind: self.kind, rank, is_try, ..terms };
                self.outbox.push_back(LockRequest::Acquire { id: 1, terms });
                self.phase = Phase::Waiting;
            }
            Phase::Waiting if !is_worst_case && prng.below(2000) == 0 => {
                self.outbox.push_back(LockRequest::Release { id: 1 });
                self.phase = Phase::Releasing;
            }
            _ => {}
        }
    }

    fn send(&mut self, world: &mut World) {
        let Some((session, _)) = self.connection else { return };
        while world.now >= world.hosts[self.host].stalled_until
            && let Some(request) = self.outbox.front()
            && world.client_request(self.host, session, request.clone())
        {
            self.outbox.pop_front();
        }
    }

    pub(super) fn wants_to_sweep(&self, world: &World) -> bool {
        let is_running = world.now >= self.frozen_until.max(world.hosts[self.host].stalled_until);
        let is_service = self.kind != LockKind::Process && self.connection.is_some();
        is_running && is_service && self.sweep_at <= world.now
    }

    pub(super) fn sweep(&mut self, world: &mut World, remaining: Vec<LockName>) {
        self.sweep_at = world.now + nanos(SWEEP_INTERVAL);
        if let Some((session, _)) = self.connection {
            world.client_request(self.host, session, LockRequest::Sweep { remaining });
        }
    }
}

/// When the kernel ends the work of a keeper that last held the lock at this time.
fn backstop(kind: LockKind, held_at: Instant) -> Instant {
    match kind {
        LockKind::Address => held_at + ADDRESS_LIFETIME,
        LockKind::Process => held_at + STOP_TIME,
        LockKind::Unit | LockKind::FencedUnit => Instant::FAR,
    }
}

/// What the lease page and the connection show.
fn is_leased(host: &Host, now: Real, work: &Work) -> bool {
    let running = host.running.as_ref().filter(|running| running.me == work.daemon);
    host.claims_quorum(now) && running.is_some_and(|it| it.node.tenure() == Some(work.tenure))
}
