//! Simulates the fence service, which runs beside each daemon, and the fence agents that it starts.
//! The real counterpart is `fence_node`.
//!
//! The product's [`Automatic`] decides when to fence whom. Each decision becomes an [`Attempt`]
//! here. The attempt first asks the daemon for the *claim*, which is the exclusive right to fence
//! the victim. Its agent then connects to the fence device, and sends the command. If no device
//! succeeds, the attempt can still wait until the victim's *guard* has stopped that machine, as it
//! has promised to. The agents are slow and unreliable on purpose.
//!
//! A node that is fenced at the storage must get its access back when it rejoins. That is called
//! *unfencing*, and is also the job of this service.
//!
//! `host` is always the index of the host on which the service runs.

use cman_config::GUARD_AGENT;
use cman_ipc::fencing::{CheckResult, FenceForecast};
use cman_node::{ClientRequest, Command, FenceRequest, FenceStep, Session};
use cman_replicated::fencing::{
    Decision, FencingStatus, GuardWait, Standing,
    automatic::{Action, Automatic, JobOutcome, Settings, Turn},
    storage_checks::{StorageChecks, StorageJob},
};
use cman_types::{ConfigId, Instant, MemberId, NodeId, VoteChange};
use core::time::Duration;

use super::{DeviceCommand, Machines, Method, observe};
use crate::{
    clock::{Real, nanos},
    world::World,
};

/// An agent needs at most this long to reach its device, and the device as long again to act.
const DEVICE_MAX: Duration = Duration::from_millis(1500);
/// An agent tries for at most this time to reach its device.
const RETRIES_MAX: Duration = Duration::from_secs(30);
/// A slow agent ends at most this time after its success, as a real one does with the option
/// `power_wait`.
const LINGER_MAX: Duration = Duration::from_secs(25);
/// In a pair, the second node waits this long before it fences, so that the two do not switch each
/// other off.
pub(super) const PAIR_WAIT: Duration = Duration::from_secs(10);
/// How often the service tells the members whether it is ready (FR-12).
const REPORT_INTERVAL: Duration = Duration::from_secs(4);
/// The client session of the service itself. The sessions of the attempts have the next numbers.
const SESSION: Session = Session(1_000_000);

/// The values of `is_probe`: an agent either only asks its device for the status, or fences.
const PROBE: bool = true;
const FENCE: bool = false;

/// The service beside one daemon.
pub(super) struct Service {
    daemon: MemberId,
    automatic: Automatic,
    attempts: Vec<Attempt>,
    /// What the service has last told its daemon about the fencings that it plans.
    forecasts: Vec<FenceForecast>,
    /// The configuration that it follows.
    config: Option<ConfigId>,
    needs_unfencing: bool,
    /// Decides when to check that the node still has access to the storage.
    storage: StorageChecks,
    next_report_at: Real,
}

/// An attempt to fence a node, or to probe whether its device can be reached. An automatic attempt
/// is cancelled when its reason no longer holds. An attempt that a program has requested is not.
#[derive(Clone)]
struct Attempt {
    decision: Decision,
    victim: usize,
    session: Session,
    stage: Stage,
}

impl Attempt {
    const fn has_claim(&self) -> bool {
        !matches!(self.stage, Stage::Claiming | Stage::Connecting { is_probe: true, .. })
    }
}

#[derive(Clone)]
enum Stage {
    /// The attempt has asked for the claim, and waits for the reply.
    Claiming,
    /// The agent tries to reach the device.
    Connecting { is_probe: bool, ready_at: Real, gives_up_at: Real },
    /// The device has the command.
    Sent { ends_at: Real },
    /// The attempt waits for the time within which the victim's guard has promised to stop it.
    WaitingForGuard,
}

enum End {
    Fenced,
    Failed,
    /// The claim was refused, the fencing is no longer needed, or a probe got its answer.
    WithoutReport,
}

impl Machines {
    /// The attempts that have been granted a claim, each as its host and its decision.
    pub(super) fn claims(&self) -> impl Iterator<Item = (usize, &Decision)> {
        self.machines.iter().enumerate().flat_map(|(host, machine)| {
            let attempts = machine.service.iter().flat_map(|service| &service.attempts);
            attempts
                .filter(|attempt| attempt.has_claim())
                .map(move |attempt| (host, &attempt.decision))
        })
    }

    /// What the fence service of a host has last told its daemon.
    pub(crate) fn forecasts(&self, host: usize) -> &[FenceForecast] {
        self.machines[host].service.as_ref().map_or(&[], |service| &service.forecasts)
    }

    /// Any host that is fencing a node at the moment.
    pub(crate) fn fencer(&self) -> Option<usize> {
        self.claims().next().map(|(host, _)| host)
    }

    /// A program on `host` asks for `victim` to be fenced. A device fences even a node that is
    /// still a member, but waiting for its guard then fails.
    pub(crate) fn request(&mut self, world: &mut World, host: usize, victim: usize) {
        let Some(status) = observe(world, host) else { return };
        if status.is_synced
            && host != victim
            && let Some(decision) = Decision::requested(world.hosts[victim].node, &status)
        {
            self.execute(world, host, Action::Fence(decision));
        }
    }

    /// Runs the service of a host for one step. `status` is `None` if its daemon does not answer.
    pub(super) fn run_service(
        &mut self,
        world: &mut World,
        host: usize,
        status: Option<&FencingStatus>,
    ) {
        self.follow_daemon(world, host);
        let Some(mut service) = self.machines[host].service.take() else { return };
        let now = world.hosts[host].clock.local(world.now);

        if let Some(status) = status
            && status.is_synced
            && self.has_unfencing(world, host)
        {
            self.unfence(world, host, &mut service, status);
        }

        service.attempts.retain_mut(|attempt| {
            let Some(end) = self.advance(world, host, attempt, status) else { return true };
            report(world, host, attempt, &end);
            if attempt.decision.is_automatic() {
                let outcome = match end {
                    End::Failed => JobOutcome::Failed,
                    _ => JobOutcome::Finished,
                };
                service.automatic.ended(now, &attempt.decision, outcome);
            }
            false
        });

        let mut actions = Vec::new();
        if let Some(status) = status {
            actions.extend(service.automatic.decide(now, status));
            service.forecasts =
                service.automatic.forecasts(now, status, &guard_waits(world, host, status));
        }
        self.machines[host].service = Some(service);
        for action in actions {
            self.execute(world, host, action);
        }
    }

    /// Starts and stops the service together with its daemon, and gives it the daemon's current
    /// configuration.
    fn follow_daemon(&mut self, world: &World, host: usize) {
        let daemon = world.hosts[host].me();
        let config = world.hosts[host].running.as_ref().map(|running| running.node.config_id());

        if self.machines[host].service.as_ref().map(|service| service.daemon) != daemon {
            let cluster_may_be_starting = true;
            self.machines[host].service = daemon.map(|daemon| Service {
                daemon,
                automatic: Automatic::new(self.settings_of(world, host), cluster_may_be_starting),
                attempts: Vec::new(),
                forecasts: Vec::new(),
                config,
                needs_unfencing: self.has_unfencing(world, host),
                storage: StorageChecks::default(),
                next_report_at: 0,
            });
        }

        let Some(mut service) = self.machines[host].service.take() else { return };
        if service.config != config {
            service.config = config;
            service.automatic.settings = self.settings_of(world, host);
        }
        self.machines[host].service = Some(service);
    }

    pub(super) fn settings_of(&self, world: &World, host: usize) -> Settings {
        let node = world.hosts[host].node;
        let parsed = world.hosts[host].in_force().parsed();
        let configured =
            parsed.and_then(|parsed| cman_verdict::failover::fence_settings(parsed, node));
        configured.unwrap_or_else(|| {
            // Without a `cluster.conf`, the first node of a pair fences at once, and the second
            // waits.
            let wait = if host == 0 { Duration::ZERO } else { PAIR_WAIT };
            let turn = Turn { wait, delay: Duration::ZERO, round: PAIR_WAIT * 2 };
            Settings { pair: self.is_pair().then_some(turn), ..self.settings.clone() }
        })
    }

    /// Whether the node of a host is configured to unfence itself.
    fn has_unfencing(&self, world: &World, host: usize) -> bool {
        match world.hosts[host].in_force().parsed() {
            Some(parsed) => parsed.fencing.is_unfenced_at_start(world.hosts[host].node),
            None => self.method == Method::Storage,
        }
    }

    /// Unfences the node once after each start of its daemon. After that, checks regularly that the
    /// storage still has the node's *key*, the registration that gives it access, and tells the
    /// members the result.
    fn unfence(
        &mut self,
        world: &mut World,
        host: usize,
        service: &mut Service,
        status: &FencingStatus,
    ) {
        if service.needs_unfencing && status.may_unfence() {
            world.log(host, || "unfences itself".to_owned());
            self.machines[host].is_cut_from_storage = false;
            service.needs_unfencing = false;
            // Report the change at once.
            service.next_report_at = 0;
        }
        let now = world.hosts[host].clock.local(world.now);
        // The tenure identifies the node's present uninterrupted stretch of quorum.
        let tenure = world.hosts[host].running.as_ref().and_then(|running| running.node.tenure());
        let parsed = world.hosts[host].in_force().parsed();
        let is_two_node = parsed.map_or(self.is_pair(), |parsed| parsed.config.two_node);
        service.storage.observe(status, tenure.map(Instant::from_nanos), is_two_node);

        if !service.needs_unfencing
            && let Some(job) = service.storage.begin_if_due(now, status)
        {
            if job == StorageJob::UnfenceAndAsk && !is_left_behind(world, host) {
                world.log(host, || "restores its key".to_owned());
                self.machines[host].is_cut_from_storage = false;
            }
            service.storage.finish(now, Some(self.has_storage(host)));
            service.next_report_at = 0;
        }

        if world.now >= service.next_report_at {
            service.next_report_at = world.now + nanos(REPORT_INTERVAL);
            let result = if service.needs_unfencing {
                CheckResult::NotUnfenced(None)
            } else {
                service.storage.report(now, &CheckResult::Ready)
            };
            send(
                world,
                host,
                SESSION,
                status.node,
                FenceStep::Checked { service: Some(result.to_string().into()) },
            );
        }
    }

    fn execute(&mut self, world: &mut World, host: usize, action: Action) {
        self.sessions += 1;
        let session = Session(SESSION.0 + self.sessions);
        let (decision, stage) = match action {
            Action::Fence(decision) => (decision, Stage::Claiming),
            Action::Probe(decision) => (decision, self.connecting(world, PROBE)),
            Action::Settle(nodes) => {
                let step = FenceStep::Settle { unknown: nodes.into_iter().collect() };
                return send(world, host, SESSION, world.hosts[host].node, step);
            }
            // In a pair, one expected vote gives the survivor quorum alone, and two end that.
            Action::ActAlone => return expect_votes(world, host, 1),
            Action::ActTogether => return expect_votes(world, host, 2),
        };

        let victim = world.host_of(decision.victim().node);
        let Some((victim, service)) = victim.zip(self.machines[host].service.as_mut()) else {
            return;
        };
        let attempt = Attempt { decision, victim, session, stage };
        if matches!(attempt.stage, Stage::Claiming) {
            request_claim(world, host, &attempt);
        }
        service.attempts.push(attempt);
    }

    /// Starts an agent, and draws the times at which it reaches its device or gives up.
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

    /// Advances an attempt by one step. Returns how it has ended, or `None` if it continues.
    fn advance(
        &mut self,
        world: &mut World,
        host: usize,
        attempt: &mut Attempt,
        status: Option<&FencingStatus>,
    ) -> Option<End> {
        let status = status?;
        let Attempt { decision, victim, session, .. } = attempt.clone();
        let replies = world
            .fence_replies
            .extract_if(.., |(to_host, to_session, _)| *to_host == host && *to_session == session);
        let claim_reply = replies.last().map(|(_, _, event)| event.result.is_ok());

        // An agent that loses its claim later is not stopped for that reason. This tests that
        // `may_continue` alone stops it in time.
        let is_refused = claim_reply == Some(false) && matches!(attempt.stage, Stage::Claiming);
        if decision.is_automatic() && (is_refused || decision.may_continue(status).is_err()) {
            return Some(End::WithoutReport);
        }
        let method = self.method_for(world, host, victim);
        // The fencing is out of date if the victim has rejoined, even if it was lost again since.
        let is_out_of_date = status.of(decision.victim().node).is_none_or(|current| {
            current.standing == Standing::Member || current.period != decision.victim().period
        });

        match &mut attempt.stage {
            Stage::Claiming => {
                // Wait for the daemon's reply. A requested fencing goes on even if the claim is
                // refused.
                claim_reply?;
                self.check_begin(world, host, victim, &decision);
                if matches!(method, Method::Guard | Method::Unfenced)
                    || self.lies.is_doubted(host, victim)
                {
                    return self.fall_back_to_guard(world, host, attempt, status);
                }
                attempt.stage = self.connecting(world, FENCE);
            }
            Stage::Connecting { gives_up_at, .. } if self.machines[host].is_unplugged => {
                if world.now >= *gives_up_at {
                    return self.fall_back_to_guard(world, host, attempt, status);
                }
            }
            Stage::Connecting { ready_at, .. } if world.now < *ready_at => {}
            Stage::Connecting { is_probe: true, .. } => return Some(End::WithoutReport),
            Stage::Connecting { .. } => {
                self.check_command(world, host, victim, &decision);
                let Some(ends_at) = self.send_to_device(world, victim, method) else {
                    return self.fall_back_to_guard(world, host, attempt, status);
                };
                attempt.stage = Stage::Sent { ends_at };
            }
            Stage::Sent { ends_at } if world.now >= *ends_at => return Some(End::Fenced),
            Stage::Sent { .. } => {}
            Stage::WaitingForGuard if is_out_of_date => return Some(End::Failed),
            Stage::WaitingForGuard => {
                let waits = guard_waits(world, host, status);
                match GuardWait::left(&waits, status.of(decision.victim().node)?) {
                    None => return Some(End::Failed),
                    Some(Duration::ZERO) => {
                        self.check_reset(world, host, victim);
                        return Some(End::Fenced);
                    }
                    Some(_) => {}
                }
            }
        }

        // An automatic attempt renews its claim whenever the last request has been answered.
        if decision.is_automatic() && claim_reply.is_some() {
            request_claim(world, host, attempt);
        }
        None
    }

    /// No device has fenced the victim, so the attempt waits for the victim's guard. It fails if
    /// the guard is not one of the victim's methods, or has promised nothing.
    fn fall_back_to_guard(
        &self,
        world: &mut World,
        host: usize,
        attempt: &mut Attempt,
        status: &FencingStatus,
    ) -> Option<End> {
        let method = self.method_for(world, host, attempt.victim);
        if !matches!(method, Method::Guard | Method::PowerThenGuard) {
            return Some(End::Failed);
        }
        let promised_ms =
            status.of(attempt.decision.victim().node).and_then(|victim| victim.guard_ms);
        if promised_ms.is_none() {
            return Some(End::Failed);
        }

        attempt.stage = Stage::WaitingForGuard;
        if attempt.decision.is_automatic() {
            request_claim(world, host, attempt);
        }
        None
    }

    /// An agent sends its command to the device. Returns the time at which the agent ends, or
    /// `None` if the device fails.
    fn send_to_device(&mut self, world: &World, victim: usize, method: Method) -> Option<Real> {
        // With `PowerThenGuard`, the device is a management board that loses power with its
        // machine.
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
            self.commands.push(DeviceCommand { effect_at: world.now, victim, method });
            return Some(world.now);
        }
        let effect_at = world.now + self.prng.below(nanos(DEVICE_MAX));
        self.commands.push(DeviceCommand { effect_at, victim, method });
        let linger = if self.prng.below(3) == 0 { LINGER_MAX } else { DEVICE_MAX };
        Some(effect_at + self.prng.below(nanos(linger)))
    }
}

/// Asks the daemon of a host how long it still has to wait for the guards of absent nodes.
fn guard_waits(world: &World, host: usize, status: &FencingStatus) -> Vec<GuardWait> {
    let host = &world.hosts[host];
    match &host.running {
        Some(running) if status.nodes.iter().any(|node| node.standing != Standing::Member) => {
            running.node.guard_waits(host.clock.local(world.now))
        }
        _ => Vec::new(),
    }
}

/// Whether a member of this host's view has installed a later one. The node may then have been
/// fenced, so it must not restore its key (FR-15). The real fence service finds that out with a
/// message that all members must receive.
fn is_left_behind(world: &World, host: usize) -> bool {
    let Some(own_view) = world.hosts[host].view() else { return true };
    let members =
        world.hosts.iter().filter(|other| own_view.nodes().any(|node| node == other.node));
    members.filter_map(|other| other.view()).any(|view| view.id.epoch > own_view.id.epoch)
}

fn send(world: &mut World, host: usize, session: Session, node: NodeId, step: FenceStep) {
    world.client_request(host, session, ClientRequest::Fence(FenceRequest { node, step }));
}

/// Asks the daemon for the claim, or renews it.
fn request_claim(world: &mut World, host: usize, Attempt { decision, session, .. }: &Attempt) {
    let step = FenceStep::Start { if_lost: decision.is_automatic() };
    send(world, host, *session, decision.victim().node, step);
}

/// Tells the daemon how an attempt has ended, and closes the attempt's session.
fn report(
    world: &mut World,
    host: usize,
    Attempt { decision, session, stage, .. }: &Attempt,
    end: &End,
) {
    let victim = decision.victim();
    let at = Duration::from_nanos(world.now).as_secs();
    let step = match end {
        End::Fenced => {
            let parsed = world.hosts[host].in_force().parsed();
            let agent = match stage {
                Stage::WaitingForGuard => GUARD_AGENT,
                _ if parsed.is_some_and(|conf| conf.fencing.is_unfenced_at_start(victim.node)) => {
                    "fence_scsi"
                }
                _ => "device",
            };
            Some(FenceStep::Done { at, agent: agent.into(), period: Some(victim.period) })
        }
        End::Failed => Some(FenceStep::Failed { problem: "no answer".into() }),
        End::WithoutReport => None,
    };

    if let Some(step) = step {
        world.log_world(&format!("host {host} reports about {:?}: {step:?}", victim.node));
        send(world, host, *session, victim.node, step);
    }
    world.close_client(host, *session);
}

/// Sets the expected votes, with which the survivor of a pair gets quorum alone or gives that up.
fn expect_votes(world: &mut World, host: usize, votes: u32) {
    if !world.changing_votes.contains(&host) {
        let change = VoteChange::Expected { votes };
        // The service asks again if that fails.
        _ = world.command(host, Command::ChangeVotes { ticket: 1, change });
    }
}
