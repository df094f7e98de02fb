//! The fence service of a machine and its agents, as in `fence_node`.

use cman_config::GUARD_AGENT;
use cman_ipc::fencing::{CheckResult, FenceForecast};
use cman_node::{ClientRequest, Command, FenceRequest, FenceStep, Session};
use cman_quorum::guard::{Guard, ResetWait};
use cman_replicated::fencing::{
    Decision, FencingStatus, Standing,
    automatic::{Action, Automatic, JobOutcome, Settings, Turn},
    storage_checks::{StorageChecks, StorageJob},
};
use cman_types::{ConfigId, Epoch, Instant, MemberId, NodeId, VoteChange};
use core::time::Duration;

use super::{Machines, Method, WATCHDOG, observe};
use crate::{
    clock::{Real, nanos},
    world::World,
};

/// An agent needs at most this time to reach its device, and the device as much for its effect.
const DEVICE_MAX: Duration = Duration::from_millis(1500);
/// An agent tries for at most this time to reach its device.
const RETRIES_MAX: Duration = Duration::from_secs(30);
/// A slow agent ends at most this time after its success, as with `power_wait`.
const LINGER_MAX: Duration = Duration::from_secs(25);
/// How much later the second one of two nodes begins.
pub(super) const PAIR_WAIT: Duration = Duration::from_secs(10);
/// How often the service repeats the result of its check (FR-12).
const REPORT_INTERVAL: Duration = Duration::from_secs(4);
/// The connection of the service itself. Those of attempts follow.
const SESSION: Session = Session(1_000_000);

/// The service beside one daemon.
pub(super) struct Service {
    daemon: MemberId,
    automatic: Automatic,
    attempts: Vec<Attempt>,
    /// What it has last told its daemon.
    forecasts: Vec<FenceForecast>,
    /// The configuration that it follows.
    config: Option<ConfigId>,
    needs_unfencing: bool,
    storage: StorageChecks,
    reports_at: Real,
}

/// An attempt to fence a node, or to reach its device. A requested one stands for a program that
/// does not look at the cluster again until it reports.
#[derive(Clone)]
struct Attempt {
    decision: Decision,
    victim: usize,
    session: Session,
    stage: Stage,
    reset_wait: ResetWait,
}

#[derive(Clone)]
enum Stage {
    Claiming,
    /// The agent tries to reach the device.
    Connecting {
        is_probe: bool,
        ready_at: Real,
        gives_up_at: Real,
    },
    /// The device has the command.
    Sent {
        ends_at: Real,
    },
    /// The guard has promised this time.
    Waiting(Duration),
}

enum End {
    Fenced,
    Failed,
    /// Refused, revoked, or a probe with an answer.
    Otherwise,
}

impl Machines {
    /// The hosts whose services run an agent, with their decisions.
    pub(super) fn claims(&self) -> impl Iterator<Item = (usize, &Decision)> {
        let services = self
            .machines
            .iter()
            .enumerate()
            .filter_map(|(on, it)| Some((on, it.service.as_ref()?)));
        let has_claim = |it: &&Attempt| {
            !matches!(it.stage, Stage::Claiming | Stage::Connecting { is_probe: true, .. })
        };
        services.flat_map(move |(on, it)| {
            it.attempts.iter().filter(has_claim).map(move |it| (on, &it.decision))
        })
    }

    /// What the fence service of a host has last told its daemon.
    pub(crate) fn forecasts(&self, on: usize) -> &[FenceForecast] {
        self.machines[on].service.as_ref().map_or(&[], |service| &service.forecasts)
    }

    /// A host on which an agent runs.
    pub(crate) fn fencer(&self) -> Option<usize> {
        self.claims().next().map(|(on, _)| on)
    }

    /// A program on a host fences a node. Only a guard needs that node to be absent.
    pub(crate) fn request(&mut self, world: &mut World, on: usize, victim: usize) {
        let status = observe(world, on).filter(|status| status.is_synced && on != victim);
        if let Some(decision) =
            status.and_then(|it| Decision::requested(world.hosts[victim].node, &it))
        {
            self.execute(world, on, Action::Fence(decision));
        }
    }

    pub(super) fn run_service(
        &mut self,
        world: &mut World,
        on: usize,
        status: Option<&FencingStatus>,
    ) {
        let (daemon, now) = (world.hosts[on].me(), world.hosts[on].clock.local(world.now));
        let config = world.hosts[on].running.as_ref().map(|it| it.node.config_id());
        if self.machines[on].service.as_ref().map(|service| service.daemon) != daemon {
            self.machines[on].service = daemon.map(|daemon| Service {
                daemon,
                automatic: Automatic::new(self.settings_of(world, on), true),
                attempts: Vec::new(),
                forecasts: Vec::new(),
                config,
                needs_unfencing: self.unfences(world, on),
                storage: StorageChecks::default(),
                reports_at: 0,
            });
        }
        let Some(mut service) = self.machines[on].service.take() else { return };
        if core::mem::replace(&mut service.config, config) != config {
            service.automatic.settings = self.settings_of(world, on);
        }
        if let Some(status) = status.filter(|it| it.is_synced && self.unfences(world, on)) {
            self.unfence(world, on, &mut service, status);
        }
        service.attempts.retain_mut(|attempt| {
            let Some(end) = self.advance(world, on, attempt, status) else { return true };
            report(world, on, attempt, &end);
            if attempt.decision.is_automatic() {
                let outcome = match end {
                    End::Failed => JobOutcome::Failed,
                    _ => JobOutcome::Finished,
                };
                service.automatic.ended(now, &attempt.decision, outcome);
            }
            false
        });
        let actions = status.map(|status| service.automatic.decide(now, status));
        if let Some(status) = status {
            service.forecasts = service.automatic.forecasts(now, status);
        }
        self.machines[on].service = Some(service);
        actions.into_iter().flatten().for_each(|action| self.execute(world, on, action));
    }

    pub(super) fn settings_of(&self, world: &World, on: usize) -> Settings {
        let host = &world.hosts[on];
        let of_file = host
            .in_force()
            .parsed()
            .and_then(|it| cman_failover_plan::fence_settings(it, host.node));
        of_file.unwrap_or_else(|| {
            let wait = if on == 0 { Duration::ZERO } else { PAIR_WAIT };
            let turn = Turn { wait, delay: Duration::ZERO, round: PAIR_WAIT * 2 };
            Settings { pair: self.is_pair().then_some(turn), ..self.settings.clone() }
        })
    }

    fn unfences(&self, world: &World, on: usize) -> bool {
        let host = &world.hosts[on];
        host.in_force()
            .parsed()
            .map_or(self.method == Method::Storage, |it| it.fencing.is_unfenced_at_start(host.node))
    }

    /// The service unfences its node once for each daemon, and tells the members.
    fn unfence(
        &mut self,
        world: &mut World,
        on: usize,
        service: &mut Service,
        status: &FencingStatus,
    ) {
        if service.needs_unfencing && status.may_unfence() {
            world.log(on, || "unfences itself".to_owned());
            self.machines[on].is_cut_from_storage = false;
            (service.needs_unfencing, service.reports_at) = (false, 0);
        }
        let host = &world.hosts[on];
        let now = host.clock.local(world.now);
        let tenure = host.running.as_ref().and_then(|running| running.node.tenure());
        let is_two_node =
            host.in_force().parsed().map_or(self.is_pair(), |parsed| parsed.config.two_node);
        service.storage.observe(status, tenure.map(Instant::from_nanos), is_two_node);
        if !service.needs_unfencing
            && let Some(job) = service.storage.begin_if_due(now, status)
        {
            if job == StorageJob::UnfenceAndAsk && !is_left_behind(world, on) {
                world.log(on, || "restores its key".to_owned());
                self.machines[on].is_cut_from_storage = false;
            }
            service.storage.finish(now, Some(self.has_storage(on)));
            service.reports_at = 0;
        }
        if world.now >= service.reports_at {
            service.reports_at = world.now + nanos(REPORT_INTERVAL);
            let result = if service.needs_unfencing {
                CheckResult::NotUnfenced(None)
            } else {
                service.storage.report(now, &CheckResult::Ready)
            };
            send(
                world,
                on,
                SESSION,
                status.node,
                FenceStep::Checked { service: Some(result.to_string().into()) },
            );
        }
    }

    fn execute(&mut self, world: &mut World, on: usize, action: Action) {
        self.sessions += 1;
        let session = Session(SESSION.0 + self.sessions);
        let (decision, stage) = match action {
            Action::Fence(decision) => (decision, Stage::Claiming),
            Action::Probe(decision) => (decision, self.connecting(world, true)),
            Action::Settle(nodes) => {
                let step = FenceStep::Settle { unknown: nodes.into_iter().collect() };
                return send(world, on, SESSION, world.hosts[on].node, step);
            }
            Action::ActAlone => return expect_votes(world, on, 1),
            Action::ActTogether => return expect_votes(world, on, 2),
        };
        let victim = world.hosts.iter().position(|host| host.node == decision.victim().node);
        let Some((victim, service)) = victim.zip(self.machines[on].service.as_mut()) else {
            return;
        };
        let reset_wait = service.automatic.reset_wait();
        let attempt = Attempt { decision, victim, session, stage, reset_wait };
        if matches!(attempt.stage, Stage::Claiming) {
            claim(world, on, &attempt);
        }
        service.attempts.push(attempt);
    }

    fn connecting(&mut self, world: &World, is_probe: bool) -> Stage {
        let ready_at = match self.agent_time {
            Some(_) if is_probe => world.now,
            Some(time) => world.now + nanos(time),
            None => world.now + self.prng.below(nanos(DEVICE_MAX)),
        };
        Stage::Connecting {
            is_probe,
            ready_at,
            gives_up_at: ready_at + self.prng.below(nanos(RETRIES_MAX)),
        }
    }

    /// One step of an attempt. Returns how it has ended.
    fn advance(
        &mut self,
        world: &mut World,
        on: usize,
        attempt: &mut Attempt,
        status: Option<&FencingStatus>,
    ) -> Option<End> {
        let (status, Attempt { decision, victim, session, .. }) = (status?, attempt.clone());
        let replies = world.fence_replies.extract_if(.., |it| (it.0, it.1) == (on, session));
        let has_claim = replies.last().map(|(_, _, event)| event.result.is_ok());
        // The loss of a claim ends no agent here, so that the decision alone has to do that.
        let is_refused = has_claim == Some(false) && matches!(attempt.stage, Stage::Claiming);
        if decision.is_automatic() && (is_refused || decision.may_continue(status).is_err()) {
            return Some(End::Otherwise);
        }
        let now = world.hosts[on].clock.local(world.now);
        attempt.reset_wait.observe(now, Epoch(status.epoch), status.quorate);
        let (method, state) =
            (self.method_for(world, on, victim), status.of(decision.victim().node));
        match &mut attempt.stage {
            Stage::Claiming => {
                has_claim?;
                self.check_begin(world, on, victim, &decision);
                if matches!(method, Method::Guard | Method::Unfenced) {
                    return self.turn_to_guard(world, on, attempt, status);
                }
                attempt.stage = self.connecting(world, false);
            }
            Stage::Connecting { gives_up_at, .. } if self.machines[on].is_unplugged => {
                if world.now >= *gives_up_at {
                    return self.turn_to_guard(world, on, attempt, status);
                }
            }
            Stage::Connecting { ready_at, .. } if world.now < *ready_at => {}
            Stage::Connecting { is_probe: true, .. } => return Some(End::Otherwise),
            Stage::Connecting { .. } => {
                self.check_command(world, on, victim, &decision);
                let Some(ends_at) = self.command(world, victim, method) else {
                    return self.turn_to_guard(world, on, attempt, status);
                };
                attempt.stage = Stage::Sent { ends_at };
            }
            Stage::Sent { ends_at } if world.now >= *ends_at => return Some(End::Fenced),
            Stage::Sent { .. } => {}
            Stage::Waiting(_)
                if state.is_none_or(|it| {
                    it.standing == Standing::Member || it.period != decision.victim().period
                }) =>
            {
                return Some(End::Failed);
            }
            Stage::Waiting(promised) => {
                if attempt.reset_wait.remaining(*promised).is_zero() {
                    self.check_reset(world, on, victim);
                    return Some(End::Fenced);
                }
            }
        }
        if decision.is_automatic() && has_claim.is_some() {
            claim(world, on, attempt);
        }
        None
    }

    /// No device has fenced the victim. Its guard is the last method, if it has given a promise.
    fn turn_to_guard(
        &self,
        world: &mut World,
        on: usize,
        attempt: &mut Attempt,
        status: &FencingStatus,
    ) -> Option<End> {
        let is_method = matches!(
            self.method_for(world, on, attempt.victim),
            Method::Guard | Method::PowerThenGuard
        );
        let promise = status.of(attempt.decision.victim().node).and_then(|it| it.guard_ms);
        let known =
            (!self.reports_promises).then(|| Guard::resets_within(self.stop_time, WATCHDOG));
        let promise = promise.map(|ms| Duration::from_millis(ms.into())).or(known);
        let Some(within) = promise.filter(|_| is_method) else { return Some(End::Failed) };
        attempt.stage = Stage::Waiting(within);
        if attempt.decision.is_automatic() {
            claim(world, on, attempt);
        } else {
            // Other callers run `fence_cman`, which counts from its own start.
            attempt.reset_wait = ResetWait::default();
        }
        None
    }

    /// An agent sends its command. Returns when the agent ends, unless the device refuses.
    fn command(&mut self, world: &World, victim: usize, method: Method) -> Option<Real> {
        // The guard is there for a board that dies with its machine.
        let has_power = !self.dead.contains(&victim) || self.idle.contains(&victim);
        let has_device = matches!(method, Method::Power | Method::Storage)
            || method == Method::PowerThenGuard && has_power;
        if !has_device
            || self.failures_left > 0
            || (self.fails_once_in > 0 && self.prng.below(self.fails_once_in) == 0)
        {
            self.failures_left = self.failures_left.saturating_sub(1);
            return None;
        }
        if self.agent_time.is_some() {
            self.commands.push((world.now, victim, method));
            return Some(world.now);
        }
        let effect_at = world.now + self.prng.below(nanos(DEVICE_MAX));
        self.commands.push((effect_at, victim, method));
        let linger = if self.prng.below(3) == 0 { LINGER_MAX } else { DEVICE_MAX };
        Some(effect_at + self.prng.below(nanos(linger)))
    }
}

/// Whether a member of this host's view has installed a later one. The real fence service finds
/// that out with a safe message, and then does not restore its key (FR-15).
fn is_left_behind(world: &World, on: usize) -> bool {
    let Some(own_view) = world.hosts[on].view() else { return true };
    let members = world.hosts.iter().filter(|host| own_view.nodes().any(|node| node == host.node));
    members.filter_map(|host| host.view()).any(|view| view.id.epoch > own_view.id.epoch)
}

fn send(world: &mut World, on: usize, session: Session, node: NodeId, step: FenceStep) {
    world.client_request(on, session, ClientRequest::Fence(FenceRequest { node, step }));
}

/// Takes the claim, or renews it.
fn claim(world: &mut World, on: usize, Attempt { decision, session, .. }: &Attempt) {
    let step = FenceStep::Start { if_lost: decision.is_automatic() };
    send(world, on, *session, decision.victim().node, step);
}

fn report(
    world: &mut World,
    on: usize,
    Attempt { decision, session, stage, .. }: &Attempt,
    end: &End,
) {
    let (victim, at) = (decision.victim(), world.now / 1_000_000_000);
    let step = match end {
        End::Fenced => {
            let parsed = world.hosts[on].in_force().parsed();
            let agent = match stage {
                Stage::Waiting(_) => GUARD_AGENT,
                _ if parsed.is_some_and(|conf| conf.fencing.is_unfenced_at_start(victim.node)) => {
                    "fence_scsi"
                }
                _ => "device",
            };
            Some(FenceStep::Done { at, agent: agent.into(), period: Some(victim.period) })
        }
        End::Failed => Some(FenceStep::Failed { problem: "no answer".into() }),
        End::Otherwise => None,
    };
    if let Some(step) = step {
        world.log_world(&format!("host {on} reports about {:?}: {step:?}", victim.node));
        send(world, on, *session, victim.node, step);
    }
    world.close_client(on, *session);
}

fn expect_votes(world: &mut World, index: usize, votes: u32) {
    if !world.changing_votes.contains(&index) {
        let change = VoteChange::Expected { votes };
        // The service asks again if that fails.
        _ = world.command(index, Command::ChangeVotes { ticket: 1, change });
    }
}
