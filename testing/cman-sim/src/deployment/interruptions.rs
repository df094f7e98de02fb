//! Checks that an interruption within the *tolerance* delays messages, and has no other effect
//! (INV-TOLERANCE).
//!
//! The tolerance is a setting: the longest outage of the network, or pause of a machine, that the
//! cluster must ride out. It applies to a *calm* cluster, in which all living hosts are members
//! with a full *lease*, which is a node's renewable permission to act. The *witness* is a
//! tie-breaker with a log on shared storage, its *store*. The cases that are exempt from the check
//! are listed in `docs/manual/failover-times.md`, "Limits of the tolerance".

use cman_config::combinations::Arbiter;
use cman_node::Status;
use cman_service::{Work, reports::Reports};
use cman_types::{NodeId, witness::ViewName};
use core::time::Duration;

use super::{Deployment, MAIN_SERVICE, layout::one_of};
use crate::{
    clock::up_to,
    coverage::CoveragePoint,
    fencing::Timers,
    locks::system::index_of,
    scenarios::helpers::{coordinator, expect, leave, split, status},
    violation::Check,
    witness::{StoreAccess, set_store_access},
};

/// After an interruption, the delayed messages must be delivered within this time.
pub(super) const REPAIR_TIME: Duration = Duration::from_secs(1);
/// After this many heartbeats, the leases have their full length again.
const RENEWAL_HEARTBEATS: u32 = 4;
/// With the default token timeout, a death must be detected within the tolerance plus this margin.
const DETECTION_MARGIN: Duration = Duration::from_millis(1300);
/// If an interruption has an effect on a service, that shows within this time after its end.
const AFTERMATH: Duration = Duration::from_secs(10);
/// A cluster has become calm within this time after its last change.
const SETTLING_TIME: Duration = Duration::from_secs(20);
/// For how long a round waits for the faults of units from earlier rounds to end.
const UNIT_FAULTS_END: Duration = Duration::from_secs(150);
/// The largest number of interruptions in a random series.
const SERIES_MAX: u64 = 4;

/// What is interrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// No host reaches another one, or the store of the witness.
    Network,
    /// One host reaches neither the others nor the store of the witness.
    Port(usize),
    /// No program of one host runs, but its clock and its watchdog do.
    Pause(usize),
}

/// The facts about membership that an interruption must not change.
#[derive(PartialEq, Eq, Debug)]
struct Membership {
    /// The *ring* of each living host, which identifies a series of views with the same members.
    rings: Vec<Option<ViewName>>,
    quorum_losses: usize,
}

/// The facts about a service that an interruption must not change.
#[derive(PartialEq, Eq, Debug)]
struct Holding {
    /// The node that holds its lock, and the fencing token, a number that grows with each new
    /// holder.
    holder: Option<(NodeId, u64)>,
    /// How often it has been started. `None` if it has an address, for which the count is not
    /// reliable.
    unit_starts: Option<u64>,
}

impl Deployment<'_> {
    /// A round with a random series of interruptions.
    pub(super) fn interrupt_repeatedly(&mut self, victim: usize) -> Check {
        self.wait_until(UNIT_FAULTS_END, |this| !this.keepers.has_faulty_units(this.world))?;
        self.pass_quiet_period()?;
        self.recover()?;

        // The tolerance does not cover nodes that need the vote of a quorum device.
        let needs_device =
            self.layout.arbiter == Arbiter::Device && !self.keepers.machines.dead.is_empty();
        if needs_device || !self.is_calm() {
            return self.disturb(victim);
        }

        let timing = self.world.hosts[self.living_hosts()[0]].in_force().timing();
        let mut series = Vec::new();
        for _ in 0..=self.prng.below(SERIES_MAX) {
            let host = self.draw_victim();
            let kind =
                one_of(&mut self.prng, &[Kind::Network, Kind::Port(host), Kind::Pause(host)]);
            let longest = timing.tolerance;
            let length = if self.once_in(2) { longest } else { up_to(&mut self.prng, longest) };
            series.push((kind, length));
        }
        self.suffer_series(&series)
    }

    /// Each kind of interruption hits each host for the whole tolerance.
    pub(crate) fn interrupt_everything(&mut self) -> Check {
        self.run_for(SETTLING_TIME)?;
        expect(self.world, self.is_calm(), "the cluster is calm")?;

        let hosts = self.living_hosts();
        let tolerance = self.world.hosts[hosts[0]].in_force().timing().tolerance;
        let of_hosts = hosts.iter().flat_map(|&host| [Kind::Port(host), Kind::Pause(host)]);
        let series: Vec<_> =
            of_hosts.chain([Kind::Network]).map(|kind| (kind, tolerance)).collect();

        // The repetitions let the interruptions begin at different ages of the lease.
        for _ in 0..5 {
            self.suffer_series(&series)?;
        }
        Ok(())
    }

    /// The holder of a service dies. The others must have a view without it after the tolerance,
    /// [`DETECTION_MARGIN`] and `further_wait`. They must then still tolerate all interruptions.
    pub(crate) fn time_detection(&mut self, further_wait: Duration) -> Check {
        self.run_for(SETTLING_TIME)?;
        let victim = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        let tolerance = self.world.hosts[victim].in_force().timing().tolerance;
        self.kill_machine(victim);

        self.run_for(tolerance + DETECTION_MARGIN + further_wait)?;
        // `common_member` returns a host only if all living hosts share a view without the dead
        // one.
        expect(self.world, self.common_member().is_some(), "the tolerance is paid for only once")?;
        self.recover()?;
        self.interrupt_everything()
    }

    /// Two machines die a few seconds apart. Both must be out of the view soon after the tolerance
    /// has passed for the second one.
    pub(crate) fn time_two_detections(&mut self) -> Check {
        self.run_for(SETTLING_TIME)?;
        let tolerance = self.world.hosts[0].in_force().timing().tolerance;
        let between_deaths = tolerance / 4;
        let slack = REPAIR_TIME / 5;
        let after_second_death = tolerance + DETECTION_MARGIN + slack;
        // Each pass kills a member other than the coordinator, and then waits.
        for delay in [between_deaths, after_second_death] {
            let coordinating_host = coordinator(self.world);
            let victim = self
                .living_hosts()
                .into_iter()
                .find(|&host| host != coordinating_host)
                .unwrap_or_default();
            self.kill_machine(victim);
            self.run_for(delay)?;
        }
        expect(self.world, self.common_member().is_some(), "both are removed in time")
    }

    /// A member leaves while its coordinator is cut off. The coordinator must learn of the
    /// departure as soon as it is back.
    pub(crate) fn leave_during_interruption(&mut self) -> Check {
        self.run_for(SETTLING_TIME)?;
        let coordinating_host = coordinator(self.world);
        let holders: Vec<_> = self
            .holdings(coordinating_host)
            .into_iter()
            .filter_map(|holding| holding.holder)
            .collect();
        let is_standby = |&host: &usize| {
            host != coordinating_host
                && holders.iter().all(|(node, _)| *node != self.world.hosts[host].node)
        };
        let leaver = self.living_hosts().into_iter().find(is_standby).unwrap_or_default();
        let tolerance = self.world.hosts[coordinating_host].in_force().timing().tolerance;

        split(self.world, &[coordinating_host]);
        leave(self.world, leaver)?;
        self.run_for(tolerance)?;
        self.heal();
        self.run_for(REPAIR_TIME)?;

        let members = self.world.hosts[coordinating_host].view().map(|view| view.members.len());
        expect(self.world, members == Some(self.layout.nodes - 1), "its departure is known")
    }

    /// A pair splits. One node renews its lease through the witness for as long as it can, and is
    /// paused just before it would notice the split. The other node must continue. The checkers of
    /// the world make sure that the two never have a lease at once.
    pub(crate) fn pause_at_end_of_split(&mut self) -> Check {
        for paused in [0, 1] {
            self.run_for(SETTLING_TIME)?;
            let timing = self.world.hosts[paused].in_force().timing();
            split(self.world, &[paused]);
            let just_before_timeout = timing.token - timing.heartbeat_interval * 3;
            self.run_for(just_before_timeout)?;
            self.world.stall(paused, AFTERMATH);
            self.run_for(AFTERMATH)?;

            let other = status(self.world, 1 - paused);
            expect(self.world, other.is_some_and(|other| other.working), "the other side goes on")?;
            self.recover()?;
        }
        Ok(())
    }

    /// Causes the interruptions one after the other. Fails if a service has moved or restarted.
    fn suffer_series(&mut self, series: &[(Kind, Duration)]) -> Check {
        let on = self.draw_host();
        let timing = self.world.hosts[on].in_force().timing();
        let before = self.holdings(on);

        for &(kind, length) in series {
            let renewal_time = timing.heartbeat_interval * RENEWAL_HEARTBEATS;
            let gap = renewal_time + up_to(&mut self.prng, renewal_time);
            self.interrupt(kind, length, gap)?;
        }

        self.run_for(AFTERMATH)?;
        let after = self.holdings(on);
        if after != before {
            let what = format!("{series:?} turned {before:?} into {after:?}");
            return self.fail("a tolerated interruption stops no service", what);
        }
        Ok(())
    }

    /// Causes one interruption if the cluster is calm, and lets `gap` pass after it. Fails if a
    /// watchdog has fired, the membership has changed, or a message has not been delivered.
    pub(super) fn interrupt(&mut self, kind: Kind, length: Duration, gap: Duration) -> Check {
        let needs_witness = self.statuses().flatten().any(|own| own.patience.needs_witness);
        // Nodes that need the vote of the witness keep their quorum only while they can ask for it.
        // A paused machine cannot, so the tolerance does not cover that pause.
        if !self.is_calm() || (needs_witness && matches!(kind, Kind::Pause(_))) {
            return Ok(());
        }

        let hosts = self.living_hosts();
        let sender = self.draw_host();
        let before = self.membership();
        let resets_before = self.keepers.machines.watchdog_resets;

        // A message is in flight when the interruption begins. It must arrive on every host.
        self.world.start_delivery_log();
        let payload_len = 100;
        let is_safe = true;
        let key = self.world.send_message(sender, payload_len, is_safe);
        self.world.log_world(&format!("{kind:?} is interrupted for {length:?}"));

        let cut_off = match kind {
            Kind::Network => hosts.clone(),
            Kind::Port(host) => vec![host],
            Kind::Pause(host) => {
                self.keepers.machines.pause(self.world, host, length, Timers::AllRun);
                // The program that runs the services is paused too. A timer in the kernel kills it
                // if it has not run for too long (KP-13).
                self.keepers.freeze(self.world, host, MAIN_SERVICE, length);
                Vec::new()
            }
        };
        // For the same reason as above, nodes that need the witness keep their access to its store.
        for host in cut_off {
            split(self.world, &[host]);
            set_store_access(
                self.world,
                host,
                StoreAccess { is_unreachable: !needs_witness, ..StoreAccess::default() },
            );
        }
        self.run_for(length)?;
        self.heal();
        self.run_for(gap)?;

        if self.keepers.machines.watchdog_resets != resets_before {
            let what = format!("{kind:?} for {length:?} has let a watchdog fire");
            return self.fail("a tolerated interruption resets no machine", what);
        }

        self.world.coverage.count_one(CoveragePoint::ToleratedOutages);
        let deliveries =
            self.world.logged_deliveries().iter().filter(|delivery| Some(delivery.key) == key);
        // A missing delivery is a violation only if the cluster has had time to catch up.
        let is_held_back = deliveries.count() < hosts.len() && gap >= REPAIR_TIME;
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
        self.living_hosts().into_iter().map(|host| status(self.world, host))
    }

    /// Whether all living hosts are members with a full lease, none is late with its heartbeats,
    /// and no fencing from an earlier round is still under way.
    pub(super) fn is_calm(&self) -> bool {
        let is_calm = |status: Status| {
            status.working && status.patience.has_long_lease && status.patience.late.is_empty()
        };
        self.living_hosts()
            .into_iter()
            .all(|host| self.is_configured(host) && !self.world.is_stalled(host))
            && self.common_member().is_some()
            && !self.keepers.machines.is_fencing_under_way(self.world)
            && self.statuses().all(|status| status.is_some_and(is_calm))
    }

    fn membership(&self) -> Membership {
        let rings = self.statuses().map(|own| Some(own?.witness_question?.ring)).collect();
        Membership { rings, quorum_losses: self.world.lost_quorum.len() }
    }

    fn holdings(&self, on: usize) -> Vec<Holding> {
        let requests = self.requests(on, "");
        // A service with failback may move to its preferred node at any time, so it is left out.
        let services = self.services(on).into_iter().filter(|service| !service.failback);
        let holding = |service: cman_config::ServiceConfig| {
            let holder = Reports::of(&service.name, &requests).holder();
            // An address expires during a pause and is added again, which may count as a start. So
            // starts are compared only for services without an address.
            let starts = self.keepers.starts[index_of(&Work::of(&service))];
            Holding {
                holder: holder.map(|holder| (holder.node, holder.token)),
                unit_starts: if service.addresses.is_empty() { Some(starts) } else { None },
            }
        };
        services.map(holding).collect()
    }
}
