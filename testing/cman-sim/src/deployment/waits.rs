//! Checks how long a service with fencing waits when its *holder*, the node that ran it, is absent.
//!
//! `cman config explain` promises times for such cases, and the service must start within them
//! (INV-PROMPT). But the cluster must also be patient, and must not fence a machine that is absent
//! for a known reason or may still be booting (INV-PATIENCE). Such machines have power here, so
//! that a needless fencing is noticed.
//!
//! A node is fenced by a *fence agent*, which talks to a device, or by its *guard*, a program that
//! lets the watchdog reset the machine. No operator helps while a service waits, and each fence
//! agent takes a known time. The cases are described in `docs/manual/failover-times.md`.

use cman_config::{
    ServiceConfig,
    combinations::{Arbiter, FenceKind},
};
use cman_reports::{Content, ServiceReport};
use cman_service::Work;
use cman_verdict::failover::{TakeoverTimes, recovery::Purpose};
use cman_verdict::losses::Loss;
use core::time::Duration;

use super::{Deployment, layout::one_of};
use crate::{
    locks::system::index_of,
    scenarios::helpers::all_have_quorum,
    violation::{Check, Violation},
};

/// What the promised times leave out: messages, disk writes, and the polling intervals of programs.
const OVERHEAD: Duration = Duration::from_millis(1500);
/// Machines that have booted get their quorum within this time.
const BOOT_MAX: Duration = Duration::from_secs(120);
/// Longer than the configured delays before a fencing (`post_join_delay` and `post_fail_delay`) and
/// the start of an agent together.
const ALL_DELAYS: Duration = Duration::from_secs(200);
/// The times that a fence agent may take.
const AGENT_SECONDS: [u64; 4] = [0, 3, 6, 20];
const REBOOT_TIME: Duration = Duration::from_secs(5);

/// Why a node is absent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Case {
    /// The holder loses its power, and so does its management board. Then the others reboot.
    PowerCut { agent_seconds: u64 },
    /// The holder crashes, and its fence device works, but is slow.
    SlowDevice { agent_seconds: u64 },
    /// All machines lose their power, and the holder does not boot again.
    ColdStart,
    /// cman is stopped on the holder. Then the others reboot.
    CleanStop,
    /// The holder is replaced, and the others reboot while the new machine is being installed.
    Replacement,
    /// All machines are lost. One is restored from a backup, and the others are invited in turn.
    Restore,
}

impl Deployment<'_> {
    /// A round with a random case.
    pub(super) fn time_some_wait(&mut self, victim: usize) -> Check {
        let agent_seconds = one_of(&mut self.prng, &AGENT_SECONDS);
        let cases = [
            Case::PowerCut { agent_seconds },
            Case::SlowDevice { agent_seconds },
            Case::ColdStart,
            Case::CleanStop,
            Case::Replacement,
            Case::Restore,
        ];
        let case = one_of(&mut self.prng, &cases);
        if self.time_wait(case)? { Ok(()) } else { self.disturb(victim) }
    }

    /// Runs a case in a healthy cluster. Returns false if the cluster promises nothing for it.
    pub(crate) fn time_wait(&mut self, case: Case) -> Result<bool, Violation> {
        let Some(service) = self.settled_service(|service| service.fencing)? else {
            return Ok(false);
        };
        let Some(holder) = self.running_host(&service) else { return Ok(false) };
        let (Some(conf), Some(facts)) = (self.conf(holder), self.redundancy(holder)) else {
            return Ok(false);
        };
        let config = &conf.parsed.config;
        let remembers_absent = self.remembers_absent_nodes();
        let is_failover = matches!(case, Case::PowerCut { .. } | Case::SlowDevice { .. });

        // The cases with a reboot have a promised time only if the nodes can trust what they have
        // stored. A quorum device is another program, whose timing cman does not know.
        let has_promise =
            remembers_absent || (is_failover && self.layout.arbiter != Arbiter::Device);
        // A reserve of 0 means that the cluster does not claim to survive the loss of a node.
        if !has_promise || Loss::smallest(&facts).reserve() == 0 {
            return Ok(false);
        }

        // If the holder has half of the votes, the others have to wait for the vote of the witness,
        // the tie-breaker on shared storage.
        let all_votes: u32 = config.nodes.iter().map(|node| node.votes).sum();
        let host = &self.world.hosts[holder];
        let has_half_of_votes = host.in_force().votes_of(host.node) * 2 >= all_votes;
        let needs_witness = has_half_of_votes && config.witness.is_some();
        let times = TakeoverTimes::of(&conf.parsed.config, &conf.parsed.fencing, needs_witness);

        self.world.log(holder, || format!("holds {} at {case:?}: {times:?}", service.name));
        self.keepers.machines.agent_time = Some(Duration::ZERO);
        self.run_case(case, &service, holder, &times)?;
        if remembers_absent && case != Case::Restore {
            self.reboot_survivors(&service, &times)?;
        }
        self.keepers.machines.agent_time = None;
        Ok(true)
    }

    fn run_case(
        &mut self,
        case: Case,
        service: &ServiceConfig,
        holder: usize,
        times: &TakeoverTimes,
    ) -> Check {
        match case {
            Case::PowerCut { agent_seconds } | Case::SlowDevice { agent_seconds } => {
                // The guard fences by the watchdog alone, without an agent that has to reach a
                // device.
                let has_agent = self.layout.fencing != FenceKind::Guard;
                let agent = Duration::from_secs(if has_agent { agent_seconds } else { 0 });
                self.keepers.machines.agent_time = Some(agent);
                // The promised times leave out the agent. With `two_node`, its time adds to the
                // whole wait. Otherwise it only delays the end of the fencing.
                let mut promised = match self.layout.arbiter {
                    Arbiter::TwoNode => times.services + agent,
                    _ => times.services.max(times.fencing.unwrap_or_default() + agent),
                };
                if matches!(case, Case::SlowDevice { .. }) {
                    self.leave_idle(holder);
                } else {
                    self.kill_machine(holder);
                    // The device has no power either, so the fencing may have to fall back on the
                    // guard.
                    promised = promised.max(times.guard_fallback.unwrap_or_default());
                }

                // The service must not start before the agent has finished, even if the watchdog
                // would have been quicker.
                if self.expect_start(service, promised)? < agent {
                    return self
                        .fail("methods keep their order", format!("{case:?} was overtaken"));
                }
            }
            Case::ColdStart => {
                self.leave_idle(holder);
                self.reboot_all()?;
                let waited =
                    self.expect_start(service, times.after_cold_start.unwrap_or_default())?;

                // The missing machine may be slow to boot, so it must not be switched off before
                // `post_join_delay` is over. Waiting for its watchdog does it no harm.
                let automatic = self.conf(holder).and_then(|conf| conf.parsed.fencing.automatic);
                let patience = automatic.map(|delays| delays.after_join).unwrap_or_default();
                if self.layout.fencing != FenceKind::Guard && with_overhead(waited) < patience {
                    return self.fail("a machine has time to boot", format!("it had {waited:?}"));
                }
            }
            // In this case and the next, the wait is measured after the survivors have rebooted.
            Case::CleanStop => {
                self.shut_down(holder)?;
                self.leave_idle(holder);
            }
            Case::Replacement => {
                self.kill_machine(holder);
                self.recover()?;
                let survivor = self.draw_host();
                let new = self.replace_node(survivor, holder)?;
                self.leave_idle(new);
                // The run fails if a machine in `known_off` is fenced.
                self.keepers.machines.known_off.insert(new);
            }
            Case::Restore => self.restore_from_backup(holder)?,
        }
        self.recover()
    }

    /// The machine has power, but runs no daemon.
    fn leave_idle(&mut self, host: usize) {
        self.kill_machine(host);
        self.keepers.machines.idle.insert(host);
    }

    /// Reboots the survivors twice, with a change of the configuration in between. They must still
    /// know why the others are absent, and start the service without a further fencing.
    fn reboot_survivors(&mut self, service: &ServiceConfig, times: &TakeoverTimes) -> Check {
        for _ in 0..2 {
            self.reboot_all()?;
            self.expect_start(service, times.after_restart)?;
            let on = self.draw_host();
            self.rotate_key(on)?;
            self.recover()?;
        }
        Ok(())
    }

    /// Reboots all living machines, and returns when they have quorum again.
    fn reboot_all(&mut self) -> Check {
        let hosts = self.living_hosts();
        for &host in &hosts {
            self.keepers.machines.reboot(self.world, host, REBOOT_TIME);
        }
        if self.wait_until(BOOT_MAX, |this| all_have_quorum(this.world, &hosts))? {
            return Ok(());
        }
        self.fail("no dead end", "the survivors get no quorum after their reboot".to_owned())
    }

    /// Restores the cluster on the host `first`, as `docs/manual/backup.md` describes.
    fn restore_from_backup(&mut self, first: usize) -> Check {
        let mut others = self.living_hosts();
        for &host in &others {
            self.leave_idle(host);
        }
        others.retain(|&host| host != first);
        self.run_for(BOOT_MAX)?;

        // The host is installed anew, with the configuration and the key that it had before.
        self.invite(first, first);
        self.wait_until(BOOT_MAX, |this| this.common_member().is_some())?;
        self.confirm_absent_off(first, Purpose::Continue)?;
        self.keepers.machines.known_off.extend(&others);

        for (index, &host) in others.iter().enumerate() {
            // Before the third node is invited, the first two run alone for long enough to show
            // that they fence none of the rest.
            if index == 1 {
                self.run_for(ALL_DELAYS)?;
            }
            self.invite(first, host);
            self.recover()?;
        }
        Ok(())
    }

    /// Fails unless a node gets the lock of the service in the promised time. Returns the wait.
    fn expect_start(
        &mut self,
        service: &ServiceConfig,
        promised: Duration,
    ) -> Result<Duration, Violation> {
        let index = index_of(&Work::of(service));
        let began = self.world.now;
        let is_held = |this: &Self| {
            this.living_hosts().into_iter().any(|host| this.keepers.holds(this.world, host, index))
        };
        if !self.watch_failover(with_overhead(promised), is_held)? {
            let on = self.draw_host();
            let requests = self.requests(on, &format!("service/{}", service.name)).into_iter();
            let waits: Vec<_> =
                requests.map(|lock| (ServiceReport::of(&lock.terms), lock.hindrance)).collect();
            let what = format!("{} waits for more than {promised:?}: {waits:?}", service.name);
            self.fail("no wait beyond the promise", what)?;
        }
        Ok(Duration::from_nanos(self.world.now - began))
    }
}

/// Adds the overhead to a time, and 1 % for the error of a machine's clock.
fn with_overhead(time: Duration) -> Duration {
    time + time / 100 + OVERHEAD
}
