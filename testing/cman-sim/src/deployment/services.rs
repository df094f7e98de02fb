//! Draws random services, injects faults into them, and has two rounds: one in which readiness
//! changes, and one in which an administrator upgrades a service by hand.
//!
//! A service consists of addresses and of *steps*, such as units and mounts, which start in order.
//! It may have a *readiness check*, a command that tells whether a node is fit to run it. The
//! *keeper* is the program that runs the services of a node, and the *holder* is the node that has
//! a service.

use super::{
    Deployment, MAIN_SERVICE,
    layout::{node_name, one_of},
};
use crate::{
    coverage::CoveragePoint,
    locks::{
        drbd,
        steps::STEPS_MAX,
        system::{UNITS, address, index_of},
    },
    violation::{Check, Violation},
};
use cman_config::{
    Agent, Covered, Maintenance, Mount, ServiceConfig, Step,
    service_settings::{ADDRESS_LAST, FAILBACK, FENCING, IF_NONE_READY, READY, STOP_TIME, Value},
};
use cman_edit::NewService;
use cman_service::{Plan, Work, details, keeper::RECOVERED_AFTER};
use core::time::Duration;

/// Each keeper has noticed a change of the configuration or of its readiness within this time.
const NOTICE_TIME: Duration = Duration::from_secs(3);
/// A service without steps moves to a ready node within this time. It is shorter than the
/// *back-off*, for which a node waits after a failure before it takes the service again, so that a
/// needless back-off is noticed.
const FOLLOW_TIME: Duration = Duration::from_secs(6);
/// The further delay if the readiness check names no cause. The holder then waits for 12 s, as it
/// does for a health check, and the ready node may be in its second back-off of 20 s.
const UNEXPLAINED_DELAY: Duration = Duration::from_secs(12 + 20);
/// Longer than the stop and the start of steps that have no fault.
const STEPS_TIME: Duration = Duration::from_secs(50);
/// Longer than each fault of a unit, and the back-off after it.
const SETTLE_MAX: Duration = Duration::from_secs(500);
/// The longest that a step stays unable to start or to stop.
const STEP_FAULT_SECONDS_MAX: u64 = 40;
/// How often readiness changes in one round.
const READINESS_CHANGES: u32 = 3;
/// The length of the maintenance for an upgrade. The administrator ends it long before that.
const UPGRADE_SECONDS: u64 = 3600;

/// The steps that the service with this index can have. It uses the first few of them.
fn steps(index: usize, has_fencing: bool) -> [Step; STEPS_MAX] {
    let unit = |prefix| Step::Unit(format!("{prefix}{}", UNITS[index]));
    if !has_fencing {
        return ["", "second-", "third-"].map(unit);
    }

    let device = format!("/dev/disk{index}");
    let directory = format!("/srv/{index}");
    let parameters = vec![("directory".to_owned(), directory.clone())];
    let agent = Agent { provider: "heartbeat".to_owned(), name: "exportfs".to_owned(), parameters };
    let mount = Mount { device, directory, file_system: None, options: None };
    [unit(""), Step::Mount(mount), Step::Agent(agent)]
}

impl Deployment<'_> {
    /// Adds a service with random settings, which uses the addresses and units with this index.
    /// `fencing` is `None` for a service without steps. Returns whether the cluster has accepted
    /// it.
    pub(super) fn add_service(
        &mut self,
        on: usize,
        index: usize,
        fencing: Option<bool>,
    ) -> Result<bool, Violation> {
        if self.layout.has_drbd && index == drbd::WORK {
            return self.add_drbd_service(on);
        }
        if self.layout.has_postgresql && index == MAIN_SERVICE {
            return self.add_database(on);
        }

        self.names += 1;
        let name = format!("s{}", self.names);
        // Some services prefer one of the first two hosts. `*` stands for all other nodes.
        let preferred = [node_name(self.prng.index(self.layout.nodes.min(2))), "*".to_owned()];
        let nodes: &[String] = if self.once_in(3) { &preferred } else { &[] };

        // A service needs at least one address or step.
        let all_addresses = [address(index).to_string(), format!("fd00:1::1{index}/64@eth1")];
        let has_steps = fencing.is_some();
        let address_count = self.prng.index(all_addresses.len() + 1).max(usize::from(!has_steps));
        let addresses = &all_addresses[..address_count];
        let all_steps = steps(index, fencing == Some(true));
        let step_count = if has_steps { 1 + self.prng.index(STEPS_MAX) } else { 0 };
        let steps = &all_steps[..step_count];

        // A readiness check is more common for a service that consists only of addresses.
        let has_ready = if has_steps { self.once_in(3) } else { !self.once_in(3) };
        let mut values = Vec::new();
        if !addresses.is_empty() && !steps.is_empty() && self.once_in(3) {
            values.push((&ADDRESS_LAST, Value::Switch(true)));
        }
        if has_ready {
            values.push((&READY, Value::Text("is-primary")));
            values.push((&IF_NONE_READY, Value::Text(one_of(&mut self.prng, &["stay", "stop"]))));
        }
        if fencing == Some(false) && self.once_in(3) {
            values.push((&STOP_TIME, Value::seconds(8)));
        }
        if !nodes.is_empty() && self.once_in(2) {
            values.push((&FAILBACK, Value::Switch(true)));
        }
        if let Some(is_on) = fencing {
            values.push((&FENCING, Value::Switch(is_on)));
        }

        let service = NewService { name: &name, addresses, steps, nodes, values: &values };
        let command = format!("service add {name}: work {index}, fencing {fencing:?}");
        self.edit(on, &command, |file| cman_edit::add_service(file, &service))
    }

    fn draw_service(
        &mut self,
        on: usize,
        suits: fn(&ServiceConfig) -> bool,
    ) -> Option<ServiceConfig> {
        let conf = self.conf(on)?;
        let services =
            conf.parsed.config.services.iter().filter(|service| service.enabled && suits(service));
        self.prng.choose(&services.collect::<Vec<_>>()).cloned()
    }

    pub(super) fn set_ready(&mut self, host: usize, is_ready: bool) {
        let since = &mut self.keepers.system(host).unready_since;
        if since.is_none() != is_ready {
            *since = if is_ready { None } else { Some(self.world.now) };
            self.world
                .log(host, || (if is_ready { "is ready" } else { "is not ready" }).to_owned());
        }
    }

    /// Makes a random set of hosts ready, and all others unready. Returns the ready ones, if any.
    pub(super) fn draw_readiness(&mut self) -> Vec<usize> {
        let mut ready = self.living_hosts();
        ready.retain(|_| self.once_in(3));
        for host in self.living_hosts() {
            self.set_ready(host, ready.contains(&host));
        }
        ready
    }

    /// One step fails or hangs, or an administrator stops or starts it.
    pub(super) fn inject_step_fault(&mut self, host: usize) {
        let Some(service) = self.draw_service(host, |service| !service.steps.is_empty()) else {
            return;
        };
        if service.postgresql().is_some() {
            return self.inject_database_fault(host);
        }
        let work = Work::of(&service);
        let span = self.seconds_up_to(STEP_FAULT_SECONDS_MAX);
        let step = self.prng.index(work.steps.len());
        let until = self.world.hosts[host].clock.local(self.world.now) + span;

        let chain = &mut self.keepers.system(host).units[index_of(&work)];
        let what = match self.prng.index(6) {
            0 => {
                chain.steps[step].broken_until = until;
                "cannot start"
            }
            1 => {
                chain.steps[step].hangs_until = until;
                "hangs"
            }
            2 => {
                chain.steps[step].stubborn_until = until;
                "cannot stop"
            }
            3 => {
                chain.steps[step].crash();
                "crashes"
            }
            4 => {
                chain.stop(&work, step);
                "is stopped"
            }
            _ => {
                chain.start(&work);
                "is started"
            }
        };
        self.world.log(host, || format!("{} {what} ({span:?})", work.steps[step]));
    }

    /// The hosts that may run a service.
    fn hosts_for(&self, service: &ServiceConfig) -> Vec<usize> {
        let may_run = |host: &usize| {
            let host = &self.world.hosts[*host];
            let plan =
                host.in_force().parsed().and_then(|parsed| Plan::of(service, parsed, host.node));
            plan.is_some_and(|plan| plan.obstacle.is_none())
        };
        self.living_hosts().into_iter().filter(may_run).collect()
    }

    /// Draws a service that `suits`, and waits until earlier faults are over. Returns the service
    /// if it is running, no machine is dead, and each node that may run it would take it over.
    pub(super) fn settled_service(
        &mut self,
        suits: fn(&ServiceConfig) -> bool,
    ) -> Result<Option<ServiceConfig>, Violation> {
        let on = self.draw_host();
        let Some(service) = self.draw_service(on, suits) else { return Ok(None) };
        self.wait_until(SETTLE_MAX, |this| !this.keepers.has_faulty_units(this.world))?;
        self.pass_quiet_period()?;
        self.recover()?;
        self.wait_until_recovered(on)?;

        let hosts = self.hosts_for(&service);
        let requests = self.requests(on, &format!("service/{}", service.name));
        let is_calm =
            requests.iter().filter(|request| request.terms.is_candidate).count() == hosts.len()
                && !self.has_cost_fencing(on, &service)
                && self.living_hosts().len() == self.layout.nodes
                && self.living_hosts().iter().all(|host| {
                    self.is_configured(*host) && self.keepers.machines.has_storage(*host)
                });
        Ok(if is_calm && self.runs(&service) { Some(service) } else { None })
    }

    /// A service that has got a node fenced may not do so again until it has been healthy for a
    /// while (KP-44). Waits until no earlier round has left a service in that state.
    fn wait_until_recovered(&mut self, on: usize) -> Check {
        let is_forgotten = |this: &Self| {
            this.services(on).iter().all(|service| !this.has_cost_fencing(on, service))
        };
        if !is_forgotten(self) {
            // The margin is for a machine that has rebooted, and so has begun to count later.
            self.wait_until(RECOVERED_AFTER + STEPS_TIME * 2, is_forgotten)?;
        }
        Ok(())
    }

    /// Whether a host knows that a service has recently got a node fenced.
    pub(super) fn has_cost_fencing(&self, on: usize, service: &ServiceConfig) -> bool {
        let requests = self.requests(on, cman_types::lock::INTERNAL_PREFIX);
        details::past_fencings(&requests).any(|(name, _)| name == service.name)
    }

    /// A round in which the set of ready nodes changes several times. The service must move to a
    /// ready node. If none is ready, it must stop or keep running, as it is configured (KP-21,
    /// KP-22, KP-23).
    pub(super) fn change_readiness(&mut self, victim: usize) -> Check {
        let Some(service) = self.settled_service(|service| service.ready.is_some())? else {
            return self.disturb(victim);
        };
        let index = index_of(&Work::of(&service));
        // If readiness is required, the service stops when no node is ready.
        let is_required = service.ready.as_ref().is_some_and(|check| check.is_required);

        let mut time_limit = if service.steps.is_empty() { FOLLOW_TIME } else { STEPS_TIME * 2 };
        let names_cause = self.once_in(2);
        if !names_cause {
            time_limit += UNEXPLAINED_DELAY;
        }
        for host in self.living_hosts() {
            self.keepers.system(host).explains_unreadiness = names_cause;
        }

        for _ in 0..READINESS_CHANGES {
            // The service must end up on a ready host. If there is none and readiness is not
            // required, any permitted host will do.
            let mut expected = self.hosts_for(&service);
            let ready = self.draw_readiness();
            if is_required || expected.iter().any(|host| ready.contains(host)) {
                expected.retain(|host| ready.contains(host));
            }

            // Sometimes the holder's keeper dies at this moment. The successor is then chosen by
            // outdated results of the check, and the service must still reach a ready node.
            if let Some(holder) = self.keepers.holder(index)
                && self.once_in(3)
            {
                self.keepers.kill(self.world, holder, index, Duration::ZERO);
            }

            self.run_for(NOTICE_TIME)?;
            let has_followed = |this: &Self| match this.keepers.holder(index) {
                Some(holder) => expected.contains(&holder) && this.runs(&service),
                None => expected.is_empty(),
            };
            if !self.wait_until(time_limit, has_followed)? {
                let what = format!("{} is not on one of the hosts {expected:?}", service.name);
                return self.fail("a service follows readiness", what);
            }
            self.world.coverage.count_one(CoveragePoint::FollowedReadiness);
        }
        Ok(())
    }

    /// A round in which an administrator stops a step by hand during a maintenance. cman must
    /// neither restart nor move the service (KP-24). When the maintenance ends, it must start the
    /// step if the administrator has forgotten to (KP-25).
    pub(super) fn upgrade_service(&mut self, victim: usize) -> Check {
        let Some(service) = self.settled_service(|service| !service.steps.is_empty())? else {
            return self.disturb(victim);
        };
        let work = Work::of(&service);
        let on = self.draw_host();
        let index = index_of(&work);
        let step = self.prng.index(work.steps.len());

        let maintenance = Maintenance {
            token: None,
            tolerance: None,
            until: self.world.wall_ms(on) / 1000 + UPGRADE_SECONDS,
            services: Covered::Named(vec![work.name.clone()]),
            reason: String::new(),
        };
        self.retry_edit(on, "maintenance begin", |file| {
            cman_edit::begin_maintenance(file, &maintenance)
        })?;
        // A failback, the return of the service to its preferred node, may have begun just before
        // the maintenance, and has to finish first.
        self.run_for(NOTICE_TIME)?;
        self.wait_until(STEPS_TIME, |this| this.runs(&service))?;
        self.run_for(NOTICE_TIME)?;

        let holder = self.keepers.holder(index).unwrap_or(on);
        self.world.log(holder, || format!("stops {} by hand", work.steps[step]));
        self.keepers.system(holder).units[index].stop(&work, step);
        // Not even a change of readiness may move the service. Only the steps before the stopped
        // one stay active, so their number is its index.
        self.draw_readiness();
        self.expect_steps(holder, index, step)?;
        self.run_for_up_to(STEPS_TIME)?;
        self.expect_steps(holder, index, step)?;

        self.heal();
        if self.once_in(2) {
            self.keepers.system(holder).units[index].start(&work);
        }
        self.retry_edit(on, "maintenance end", cman_edit::end_maintenance)?;
        self.world.coverage.count_one(CoveragePoint::StepsStoppedByHand);
        self.expect_steps(holder, index, work.steps.len())
    }

    /// Waits until this many steps are active. The host must keep the lock meanwhile.
    fn expect_steps(&mut self, host: usize, index: usize, count: usize) -> Check {
        let holds = |this: &Self| this.keepers.holds(this.world, host, index);
        let is_over = |this: &Self| !holds(this) || this.keepers.has_steps(host, index, count);
        if self.wait_until(STEPS_TIME, is_over)? && holds(self) {
            return Ok(());
        }
        let what = format!("host {host} does not hold work {index} with {count} active steps");
        self.fail("a maintenance leaves a service alone", what)
    }
}
