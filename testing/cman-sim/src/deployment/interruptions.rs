//! Checks INV-TOLERANCE: an interruption within the tolerance may delay messages, and nothing else.

use cman_config::combinations::Arbiter;
use cman_node::Status;
use cman_service::{Work, reports::Reports};
use cman_types::{MemberId, NodeId, witness::ViewName};
use core::time::Duration;

use super::{Deployment, layout::one_of};
use crate::{
    clock::up_to,
    coverage::CoveragePoint,
    fencing::Timers,
    locks::system::index_of,
    scenarios::helpers::{coordinator, expect, leave, split, status},
    violation::Check,
    witness::{Way, set_way},
};

/// From the end of an interruption to the delivery of all messages.
pub(super) const REPAIR_TIME: Duration = Duration::from_secs(1);
/// The leases are as long as before after this many heartbeats.
const RENEWAL_HEARTBEATS: u32 = 4;
/// What a death may take to detect beyond the tolerance, with the default token timeout.
const DETECTION_MARGIN: Duration = Duration::from_millis(1300);
/// A keeper reacts to an interruption within this time after its end, if it does at all.
const AFTERMATH: Duration = Duration::from_secs(10);

/// What is interrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// No host reaches another one, or the store of the witness.
    Network,
    /// The same for one host.
    Port(usize),
    /// No program of one host runs, but its clock and its watchdog do.
    Pause(usize),
}

/// What must be the same after an interruption.
#[derive(PartialEq, Eq, Debug)]
struct Membership {
    rings: Vec<Option<ViewName>>,
    quorum_losses: usize,
}

/// The same for services: who holds each one and by which grant, and how often its units started.
#[derive(PartialEq, Eq, Debug)]
struct Holding {
    holder: Option<(NodeId, u64)>,
    unit_starts: Option<u64>,
}

impl Deployment<'_> {
    /// A calm cluster suffers a series of interruptions within its tolerance.
    pub(super) fn interrupt_repeatedly(&mut self, victim: usize) -> Check {
        self.wait(AFTERMATH * 15, |this| !this.keepers.has_stubborn_work(this.world))?;
        self.pass_quiet_period()?;
        self.recover()?;
        // A member that depends on a quorum device needs that to be reachable too.
        let needs_device =
            self.layout.arbiter == Arbiter::Device && !self.keepers.machines.dead.is_empty();
        if needs_device || !self.is_calm() {
            return self.disturb(victim);
        }
        let timing = self.world.hosts[self.hosts()[0]].in_force().timing();
        let mut series = Vec::new();
        for _ in 0..=self.prng.below(4) {
            let host = self.draw_victim();
            let kind =
                one_of(&mut self.prng, &[Kind::Network, Kind::Port(host), Kind::Pause(host)]);
            let longest = timing.tolerance;
            series.push((
                kind,
                if self.once_in(2) { longest } else { up_to(&mut self.prng, longest) },
            ));
        }
        self.suffer_series(&series)
    }

    /// Each kind of interruption hits each host for the whole tolerance.
    pub(crate) fn interrupt_everything(&mut self) -> Check {
        self.pass(AFTERMATH * 2)?;
        expect(self.world, self.is_calm(), "the cluster is calm")?;
        let hosts = self.hosts();
        let tolerance = self.world.hosts[hosts[0]].in_force().timing().tolerance;
        let of_hosts = hosts.iter().flat_map(|&host| [Kind::Port(host), Kind::Pause(host)]);
        let series: Vec<_> =
            of_hosts.chain([Kind::Network]).map(|kind| (kind, tolerance)).collect();
        // The lease has a different age at the beginning of each.
        (0..5).try_for_each(|_| self.suffer_series(&series))
    }

    /// The holder of a service dies. The others go on without it in the tolerance, a fixed margin
    /// and `further_wait`, and are as tolerant afterwards.
    pub(crate) fn time_detection(&mut self, further_wait: Duration) -> Check {
        self.pass(AFTERMATH * 2)?;
        let victim = self.keepers.holder(1).unwrap_or_default();
        let tolerance = self.world.hosts[victim].in_force().timing().tolerance;
        self.bury(victim);
        self.pass(tolerance + DETECTION_MARGIN + further_wait)?;
        expect(self.world, self.common_member().is_some(), "the tolerance is paid for only once")?;
        self.recover()?;
        self.interrupt_everything()
    }

    /// Two machines die a few seconds apart. The second one is not given the tolerance twice.
    pub(crate) fn time_two_detections(&mut self) -> Check {
        self.pass(AFTERMATH * 2)?;
        let tolerance = self.world.hosts[0].in_force().timing().tolerance;
        for delay in [tolerance / 4, tolerance + DETECTION_MARGIN + REPAIR_TIME / 5] {
            let hub = coordinator(self.world);
            let victim = self.hosts().into_iter().find(|&host| host != hub).unwrap_or_default();
            self.bury(victim);
            self.pass(delay)?;
        }
        expect(self.world, self.common_member().is_some(), "both are removed in time")
    }

    /// A member leaves while its coordinator is cut off. The others learn of it, and fence nobody.
    pub(crate) fn leave_during_interruption(&mut self) -> Check {
        self.pass(AFTERMATH * 2)?;
        let hub = coordinator(self.world);
        let holders: Vec<_> = self.holdings(hub).into_iter().filter_map(|it| it.holder).collect();
        let is_standby = |&host: &usize| {
            host != hub && holders.iter().all(|(node, _)| *node != self.world.hosts[host].node)
        };
        let leaver = self.hosts().into_iter().find(is_standby).unwrap_or_default();
        let tolerance = self.world.hosts[hub].in_force().timing().tolerance;
        split(self.world, &[hub]);
        leave(self.world, leaver)?;
        self.pass(tolerance)?;
        self.heal();
        self.pass(REPAIR_TIME)?;
        let members = self.world.hosts[hub].view().map(|view| view.members.len());
        expect(self.world, members == Some(self.layout.nodes - 1), "its departure is known")
    }

    /// A pair splits. One side renews its lease through the witness for as long as it can, and is
    /// paused just before it would notice the split. The checkers watch for two leases at once.
    pub(crate) fn pause_at_end_of_split(&mut self) -> Check {
        for paused in [0, 1] {
            self.pass(AFTERMATH * 2)?;
            let timing = self.world.hosts[paused].in_force().timing();
            split(self.world, &[paused]);
            self.pass(timing.token - timing.heartbeat_interval * 3)?;
            self.world.stall(paused, AFTERMATH);
            self.pass(AFTERMATH)?;
            let other = status(self.world, 1 - paused);
            expect(self.world, other.is_some_and(|it| it.working), "the other side goes on")?;
            self.recover()?;
        }
        Ok(())
    }

    fn suffer_series(&mut self, series: &[(Kind, Duration)]) -> Check {
        let on = self.draw_host();
        let timing = self.world.hosts[on].in_force().timing();
        let (daemons, before) = (self.daemons(), self.holdings(on));
        for &(kind, length) in series {
            let pause = timing.heartbeat_interval * RENEWAL_HEARTBEATS;
            let pause = pause + up_to(&mut self.prng, pause);
            self.interrupt(kind, length, pause)?;
        }
        self.pass(AFTERMATH)?;
        let after = self.holdings(on);
        if self.daemons() == daemons && after != before {
            let what = format!("{series:?} turned {before:?} into {after:?}");
            return self.fail("a tolerated interruption stops no service", what);
        }
        Ok(())
    }

    /// Fails if an interruption of a calm cluster has had any effect on its membership by the end
    /// of `pause`, which follows it.
    pub(super) fn interrupt(&mut self, kind: Kind, length: Duration, pause: Duration) -> Check {
        let needs_witness = self.statuses().flatten().any(|own| own.patience.needs_witness);
        // Nobody renews the vote of the witness on a paused machine.
        if !self.is_calm() || (needs_witness && matches!(kind, Kind::Pause(_))) {
            return Ok(());
        }
        let (hosts, sender) = (self.hosts(), self.draw_host());
        let (daemons, before) = (self.daemons(), self.membership());
        let resets_before = self.keepers.machines.watchdog_resets;
        self.world.start_delivery_log();
        let key = self.world.send_message(sender, 100, true);
        self.world.log_world(&format!("{kind:?} is interrupted for {length:?}"));
        let cut_off = match kind {
            Kind::Network => hosts.clone(),
            Kind::Port(host) => vec![host],
            Kind::Pause(host) => {
                self.keepers.machines.pause(self.world, host, length, Timers::AllRun);
                // The kernel's timer ends a keeper that has not run for too long (KP-13).
                self.keepers.freeze(self.world, host, 1, length);
                Vec::new()
            }
        };
        for host in cut_off {
            split(self.world, &[host]);
            set_way(self.world, host, Way { is_away: !needs_witness, ..Way::default() });
        }
        self.pass(length)?;
        self.heal();
        self.pass(pause)?;

        if self.keepers.machines.watchdog_resets != resets_before {
            let what = format!("{kind:?} for {length:?} has let a watchdog fire");
            return self.fail("a tolerated interruption resets no machine", what);
        }
        // A pending fencing may restart a machine.
        if self.daemons() != daemons {
            return Ok(());
        }
        self.world.coverage.count_one(CoveragePoint::BorneOutages);
        let deliveries = self.world.logged_deliveries().iter().filter(|it| Some(it.key) == key);
        let is_held_back = deliveries.count() < hosts.len() && pause >= REPAIR_TIME;
        let after = self.membership();
        if after != before || is_held_back {
            let what = format!(
                "{kind:?} for {length:?} turned {before:?} into {after:?}; a message is still held \
                 back: {is_held_back}"
            );
            return self.fail("no view from an outage within the promise", what);
        }
        Ok(())
    }

    fn statuses(&self) -> impl Iterator<Item = Option<Status>> {
        self.hosts().into_iter().map(|host| status(self.world, host))
    }

    /// Whether all living hosts are members with a full lease, and none is late.
    pub(super) fn is_calm(&self) -> bool {
        let is_calm =
            |it: Status| it.working && it.patience.has_long_lease && it.patience.late.is_empty();
        self.hosts().into_iter().all(|it| self.is_wanted(it) && !self.world.is_stalled(it))
            && self.common_member().is_some()
            && self.statuses().all(|status| status.is_some_and(is_calm))
    }

    fn daemons(&self) -> Vec<Option<MemberId>> {
        self.world.hosts.iter().map(|host| host.me()).collect()
    }

    fn membership(&self) -> Membership {
        let rings = self.statuses().map(|own| Some(own?.witness_question?.ring)).collect();
        Membership { rings, quorum_losses: self.world.lost_quorum.len() }
    }

    fn holdings(&self, on: usize) -> Vec<Holding> {
        let requests = self.requests(on, "");
        // A failback may become due at any time.
        let services = self.services(on).into_iter().filter(|service| !service.failback);
        let holding = |service: cman_config::ServiceConfig| {
            let holder = Reports::of(&service.name, &requests).holder();
            // The kernel removes an address during a pause, and the keeper adds it again.
            let starts = self.keepers.starts[index_of(&Work::of(&service))];
            Holding {
                holder: holder.map(|holder| (holder.node, holder.token)),
                unit_starts: service.addresses.is_empty().then_some(starts),
            }
        };
        services.map(holding).collect()
    }
}
