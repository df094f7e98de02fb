//! Services with steps and readiness: how they are drawn, their faults, and two rounds.

use super::{
    Deployment,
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
use cman_service::{Plan, Work, inquiry, keeper::RECOVERED_AFTER, past_fencing};
use core::time::Duration;

/// Each keeper has noticed a change of the configuration or of its readiness within this time.
const NOTICE_TIME: Duration = Duration::from_secs(3);
/// An address follows readiness within this time, which is shorter than a back-off.
const FOLLOW_TIME: Duration = Duration::from_secs(6);
/// If the readiness check names no cause, the holder waits as it does for a health check. The node
/// that is ready may then be in the pause after its second failure.
const UNEXPLAINED_DELAY: Duration = Duration::from_secs(12 + 20);
/// Longer than the stop and the start of sound steps.
const STEPS_TIME: Duration = Duration::from_secs(50);
/// Longer than each fault of a unit, and the back-off after it.
const SETTLE_MAX: Duration = Duration::from_secs(500);

/// The steps that the work with this index can have.
fn steps(index: usize, has_fencing: bool) -> [Step; STEPS_MAX] {
    let unit = |prefix| Step::Unit(format!("{prefix}{}", UNITS[index]));
    if !has_fencing {
        return ["", "second-", "third-"].map(unit);
    }
    let (device, directory) = (format!("/dev/disk{index}"), format!("/srv/{index}"));
    let parameters = vec![("directory".to_owned(), directory.clone())];
    let agent = Agent { provider: "heartbeat".to_owned(), name: "exportfs".to_owned(), parameters };
    let mount = Mount { device, directory, file_system: None, options: None };
    [unit(""), Step::Mount(mount), Step::Agent(agent)]
}

impl Deployment<'_> {
    /// `fencing` is `None` for a service without steps.
    pub(super) fn add_service(
        &mut self,
        on: usize,
        index: usize,
        fencing: Option<bool>,
    ) -> Result<bool, Violation> {
        if self.layout.has_drbd && index == drbd::WORK {
            return self.add_drbd_service(on);
        }
        self.names += 1;
        let name = format!("s{}", self.names);
        let preferred = [node_name(self.prng.index(self.layout.nodes.min(2))), "*".to_owned()];
        let nodes: &[String] = if self.once_in(3) { &preferred } else { &[] };
        let addresses = [address(index).to_string(), format!("fd00:1::1{index}/64@eth1")];
        let mut addresses = &addresses[..self.prng.index(3).max(usize::from(fencing.is_none()))];
        let steps = steps(index, fencing == Some(true));
        let mut steps = &steps[..fencing.map_or(0, |_| 1 + self.prng.index(STEPS_MAX))];
        let has_ready = self.once_in(3) != steps.is_empty();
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
        if !self.has_level_3(on) {
            // The settings above would raise the level to 3, and so would a second address or step.
            values.clear();
            addresses = addresses.get(..1).unwrap_or_default();
            steps = steps.get(..1).unwrap_or_default();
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
        let services = conf.parsed.config.services.iter().filter(|it| it.enabled && suits(it));
        self.prng.choose(&services.collect::<Vec<_>>()).cloned()
    }

    pub(super) fn set_ready(&mut self, host: usize, is_ready: bool) {
        let since = &mut self.keepers.system(host).unready_since;
        if since.is_none() != is_ready {
            *since = (!is_ready).then_some(self.world.now);
            self.world
                .log(host, || (if is_ready { "is ready" } else { "is not ready" }).to_owned());
        }
    }

    /// Some machines are ready, perhaps none. Returns them.
    pub(super) fn draw_readiness(&mut self) -> Vec<usize> {
        let mut ready = self.hosts();
        ready.retain(|_| self.once_in(3));
        self.hosts().into_iter().for_each(|host| self.set_ready(host, ready.contains(&host)));
        ready
    }

    /// One step fails or hangs, or an administrator stops or starts it.
    pub(super) fn trouble_step(&mut self, host: usize) {
        let Some(service) = self.draw_service(host, |it| !it.steps.is_empty()) else { return };
        let (work, span) = (Work::of(&service), self.seconds_up_to(40));
        let (step, kind) = (self.prng.index(work.steps.len()), self.prng.index(6));
        let until = self.world.hosts[host].clock.local(self.world.now) + span;
        let chain = &mut self.keepers.system(host).units[index_of(&work)];
        match kind {
            0 => chain.steps[step].broken_until = until,
            1 => chain.steps[step].hangs_until = until,
            2 => chain.steps[step].stubborn_until = until,
            3 => chain.steps[step].crash(),
            4 => chain.stop(&work, step),
            _ => chain.start(&work),
        }
        let what = ["cannot start", "hangs", "cannot stop", "crashes", "is stopped", "is started"];
        self.world.log(host, || format!("{} {} ({span:?})", work.steps[step], what[kind]));
    }

    /// The hosts that may run a service.
    fn hosts_for(&self, service: &ServiceConfig) -> Vec<usize> {
        let may_run = |host: &usize| {
            let host = &self.world.hosts[*host];
            let plan = host.in_force().parsed().and_then(|it| Plan::of(service, it, host.node));
            plan.is_some_and(|plan| plan.obstacle.is_none())
        };
        self.hosts().into_iter().filter(may_run).collect()
    }

    /// Waits until earlier faults are over. Returns a service that each of its hosts could run now.
    pub(super) fn calm_service(
        &mut self,
        suits: fn(&ServiceConfig) -> bool,
    ) -> Result<Option<ServiceConfig>, Violation> {
        let on = self.draw_host();
        let Some(service) = self.draw_service(on, suits) else { return Ok(None) };
        self.wait(SETTLE_MAX, |it| !it.keepers.has_stubborn_work(it.world))?;
        self.pass_quiet_period()?;
        self.recover()?;
        self.wait_until_recovered(on)?;
        let hosts = self.hosts_for(&service);
        let requests = self.requests(on, &format!("service/{}", service.name));
        let is_calm = requests.iter().filter(|it| it.terms.is_candidate).count() == hosts.len()
            && !self.has_cost_fencing(on, &service)
            && self.hosts().len() == self.layout.nodes
            && self
                .hosts()
                .iter()
                .all(|it| self.is_wanted(*it) && self.keepers.machines.has_storage(*it));
        Ok((is_calm && self.runs(&service)).then_some(service))
    }

    /// The fencings of earlier rounds are forgotten once the services have been healthy (KP-44).
    fn wait_until_recovered(&mut self, on: usize) -> Check {
        let is_forgotten = |this: &Self| {
            this.services(on).iter().all(|service| !this.has_cost_fencing(on, service))
        };
        if !is_forgotten(self) {
            // A machine that has rebooted meanwhile has seen less of that time.
            self.wait(RECOVERED_AFTER + STEPS_TIME * 2, is_forgotten)?;
        }
        Ok(())
    }

    /// Whether a host sees the notice that a service has cost a fencing.
    pub(super) fn has_cost_fencing(&self, on: usize, service: &ServiceConfig) -> bool {
        let requests = self.requests(on, inquiry::PREFIX);
        requests.iter().filter_map(past_fencing::service_of).any(|name| name == service.name)
    }

    /// KP-21, KP-22, KP-23: readiness changes, and the service follows it.
    pub(super) fn change_readiness(&mut self, victim: usize) -> Check {
        let Some(service) = self.calm_service(|it| it.ready.is_some())? else {
            return self.disturb(victim);
        };
        let index = index_of(&Work::of(&service));
        let is_required = service.ready.as_ref().is_some_and(|it| it.is_required);
        let mut most = if service.steps.is_empty() { FOLLOW_TIME } else { STEPS_TIME * 2 };
        let names_cause = self.once_in(2);
        if !names_cause {
            most += UNEXPLAINED_DELAY;
        }
        for host in self.hosts() {
            self.keepers.system(host).explains_unreadiness = names_cause;
        }

        for _ in 0..3 {
            let (mut expected, ready) = (self.hosts_for(&service), self.draw_readiness());
            if is_required || expected.iter().any(|host| ready.contains(host)) {
                expected.retain(|host| ready.contains(host));
            }
            // Its successor is chosen by results from before the change.
            if let Some(holder) = self.keepers.holder(index)
                && self.once_in(3)
            {
                self.keepers.kill(self.world, holder, index, Duration::ZERO);
            }
            self.pass(NOTICE_TIME)?;
            let has_followed = |it: &Self| match it.keepers.holder(index) {
                Some(holder) => expected.contains(&holder) && it.runs(&service),
                None => expected.is_empty(),
            };
            if !self.wait(most, has_followed)? {
                let what = format!("{} is not on one of the hosts {expected:?}", service.name);
                return self.fail("a service follows readiness", what);
            }
            self.world.coverage.count_one(CoveragePoint::FollowedReadiness);
        }
        Ok(())
    }

    /// KP-24, KP-25: an administrator stops a step in a maintenance, and may forget to start it.
    pub(super) fn upgrade_service(&mut self, victim: usize) -> Check {
        if !self.has_level_3(victim) {
            return self.disturb(victim);
        }
        let Some(service) = self.calm_service(|it| !it.steps.is_empty())? else {
            return self.disturb(victim);
        };
        let (work, on) = (Work::of(&service), self.draw_host());
        let (index, step) = (index_of(&work), self.prng.index(work.steps.len()));
        let maintenance = Maintenance {
            token: None,
            tolerance: None,
            until: self.world.wall_ms(on) / 1000 + 3600,
            services: Covered::Named(vec![work.name.clone()]),
            reason: String::new(),
        };
        self.insist_on_edit(on, "maintenance begin", |it| {
            cman_edit::begin_maintenance(it, &maintenance)
        })?;
        // A failback may have begun just before.
        self.pass(NOTICE_TIME)?;
        self.wait(STEPS_TIME, |it| it.runs(&service))?;
        self.pass(NOTICE_TIME)?;
        let holder = self.keepers.holder(index).unwrap_or(on);
        self.world.log(holder, || format!("stops {} by hand", work.steps[step]));
        self.keepers.system(holder).units[index].stop(&work, step);
        self.draw_readiness();
        self.expect_steps(holder, index, step)?;
        self.pass_up_to(STEPS_TIME)?;
        self.expect_steps(holder, index, step)?;
        self.heal();
        if self.once_in(2) {
            self.keepers.system(holder).units[index].start(&work);
        }
        self.insist_on_edit(on, "maintenance end", cman_edit::end_maintenance)?;
        self.world.coverage.count_one(CoveragePoint::StepsStoppedByHand);
        self.expect_steps(holder, index, work.steps.len())
    }

    /// Waits until this many steps are active. The host must keep the lock meanwhile.
    fn expect_steps(&mut self, host: usize, index: usize, count: usize) -> Check {
        let holds = |it: &Self| it.keepers.holds(it.world, host, index);
        let is_over = |it: &Self| !holds(it) || it.keepers.has_steps(host, index, count);
        if self.wait(STEPS_TIME, is_over)? && holds(self) {
            return Ok(());
        }
        let what = format!("host {host} does not hold work {index} with {count} active steps");
        self.fail("a maintenance leaves a service alone", what)
    }
}
