//! Decides whether an outage after two simultaneous faults is needless (INV-SERVED).
//!
//! A service must come back without an operator if the healthy nodes could have quorum, could fence
//! the others, and could run it. This module decides that from the injected faults and the
//! configuration, not from what the nodes claim. The *holder* is the host on which a service runs
//! or is stuck. A [`Mishap`] is one injected fault, and the *witness* is a tie-breaker with a log
//! on shared storage, its *store*.
//!
//! The outages that are accepted nevertheless are in `docs/manual/partial-failures.md`, in the
//! table "Two things at once", unless a comment names another place.

use cman_config::{
    ServiceConfig,
    combinations::{Arbiter, FenceKind},
};
use cman_ipc::copies::CopyState;
use cman_node::Session;
use cman_service::{Plan, Work};
use cman_witness_log::Standing;
use core::time::Duration;

use super::{
    Deployment,
    two_faults::{Mishap, NOTICE_TIME},
};
use crate::{
    fencing::departure,
    locks::{defects::DiskPath, system::index_of},
    witness,
    world::Cable,
};

const CABLES: &[Mishap] = &[Mishap::Network(Cable::Pulled), Mishap::Network(Cable::DeadPort)];
const DISKS: &[Mishap] = &[Mishap::Disk(DiskPath::Fails), Mishap::Disk(DiskPath::Hangs)];

/// The two faults of a round, and the state of the cluster before them.
#[derive(Debug)]
pub(super) struct Situation {
    /// Each fault with its host, in the order in which they began.
    pub(super) mishaps: [(Mishap, usize); 2],
    /// The time between the two faults.
    pub(super) gap: Duration,
    /// The *tenure* of each host before the faults, which identifies one uninterrupted stretch of
    /// quorum.
    pub(super) tenures: Vec<Option<(Session, u64)>>,
    /// How often the daemon of each host had started before the faults.
    pub(super) starts: Vec<u32>,
}

impl Situation {
    /// Whether a host has a fault of one of these kinds.
    fn hits(&self, host: usize, kinds: &[Mishap]) -> bool {
        self.mishaps.iter().any(|(mishap, victim)| *victim == host && kinds.contains(mishap))
    }

    /// Whether any host has a fault of one of these kinds.
    fn includes(&self, kinds: &[Mishap]) -> bool {
        self.mishaps.iter().any(|(mishap, _)| kinds.contains(mishap))
    }
}

impl Deployment<'_> {
    /// The names of the services that are down, although healthy nodes could run them. If no node
    /// has quorum although the healthy ones could have it, the only entry is "quorum".
    pub(super) fn needless_outages(&self, situation: &Situation, on: usize) -> Vec<String> {
        let mut quorate = self.living_hosts();
        quorate.retain(|host| self.world.hosts[*host].claims_quorum(self.world.now));
        if quorate.is_empty() {
            let mut connected = self.living_hosts();
            connected.retain(|host| {
                !situation.hits(*host, CABLES)
                    && !situation.hits(*host, Mishap::FIREWALLS)
                    && !self.has_reason_to_be_absent(situation, *host)
            });
            let is_needless = self.could_have_quorum(situation, &connected);
            return if is_needless { vec!["quorum".to_owned()] } else { Vec::new() };
        }

        let unserved = self.unserved(on);
        let mut services = self.services(on);
        services.retain(|service| {
            unserved.contains(&service.name) && self.could_serve(situation, &quorate, service)
        });
        services.into_iter().map(|service| service.name).collect()
    }

    /// Whether the vote of a connected host cannot be expected.
    ///
    /// A node whose service cannot be stopped leaves the cluster in order to be fenced. It cannot
    /// foresee that a second fault will take away another vote. So its absence is excused, unless
    /// the second fault also keeps a service from stopping: two such nodes must leave one at a
    /// time. A node that cannot write its state is never counted on.
    fn has_reason_to_be_absent(&self, situation: &Situation, host: usize) -> bool {
        let [(_, first_victim), (second, _)] = situation.mishaps;
        let has_left = self.keepers.machines.has_dropped_out(host) && host == first_victim;
        (has_left && !Mishap::HANGS.contains(&second))
            || situation.hits(host, &[Mishap::StateDirectory])
    }

    /// Whether these hosts could have quorum without the others.
    fn could_have_quorum(&self, situation: &Situation, side: &[usize]) -> bool {
        let Some(first) = side.first() else { return false };
        let cluster = self.world.hosts[*first].in_force();
        let votes: u32 =
            side.iter().map(|host| cluster.votes_of(self.world.hosts[*host].node)).sum();
        let all_votes: u32 = cluster.votes.iter().map(|(_, votes)| votes).sum();

        if self.layout.arbiter == Arbiter::Device {
            // The simulated server of the quorum device gives its one vote only while it reaches a
            // single side. A firewall between the nodes leaves it connected to both.
            let device_votes = u32::from(!situation.includes(Mishap::FIREWALLS));
            let all_votes_with_device = all_votes + 1;
            return (votes + device_votes) * 2 > all_votes_with_device;
        }
        if votes * 2 != all_votes {
            return votes * 2 > all_votes;
        }

        // The hosts have exactly half of the votes, so the tie-breaker decides.
        match self.layout.arbiter {
            Arbiter::Majority | Arbiter::LastManStanding | Arbiter::Device => false,
            // The preferred node is the first one.
            Arbiter::PreferredNode => side.contains(&0),
            // A node that has restarted waits for its partner, which may be running alone. A node
            // that has lost its access to the array cannot fence its partner there.
            Arbiter::TwoNode => {
                self.keepers.machines.has_storage(*first) && !self.has_restarted(situation, *first)
            }
            // The witness must be reachable. And it does not vote for a node that has lost an
            // earlier tie, because that node has missed what the winner did (W-05).
            Arbiter::Witness => side.iter().all(|host| {
                !situation.hits(*host, &[Mishap::Store])
                    && !matches!(witness::standing(self.world, *host), Some(Standing::Behind(_)))
            }),
        }
    }

    /// Whether cman is expected to get a service running, when the hosts `quorate` have quorum.
    fn could_serve(
        &self,
        situation: &Situation,
        quorate: &[usize],
        service: &ServiceConfig,
    ) -> bool {
        if !quorate.iter().any(|host| self.could_run(situation, *host, service)) {
            return self.has_wrong_side_won(situation, quorate, service);
        }

        let index = index_of(&Work::of(service));
        let holder = self.keepers.holder(index);

        // A maintenance tells cman to leave a failed service where it is. After a crash, only the
        // lock may show where that is.
        let is_holder =
            |host: &usize| holder == Some(*host) || self.keepers.holds(self.world, *host, index);
        if situation.includes(&[Mishap::Maintenance]) && quorate.iter().any(is_holder) {
            return false;
        }

        if holder.is_some_and(|holder| self.has_used_up_fencing(situation, holder, service)) {
            return false;
        }

        // Suppose that the service would hang in its stop. A drain stops it, and without a health
        // check so does a failback (its return to the preferred node). These are planned stops,
        // which have no time limit, because a kill could lose what a program is still saving
        // (KP-28; section "Stops" of the manual page).
        let never_stops = holder.is_some_and(|host| situation.hits(host, &[Mishap::EndlessStop]));
        let is_drained = holder.is_some_and(|host| situation.hits(host, &[Mishap::Drain]));
        if never_stops && (is_drained || (service.failback && service.check.is_none())) {
            return false;
        }

        // A service with fencing starts only if no host stands in its way.
        !service.fencing
            || (0..self.layout.nodes)
                .all(|host| self.could_stop_blocking(situation, quorate, holder, host))
    }

    /// Whether a host does not block the start of a service with fencing, or could be fenced or
    /// leave so that it no longer does.
    fn could_stop_blocking(
        &self,
        situation: &Situation,
        quorate: &[usize],
        holder: Option<usize>,
        host: usize,
    ) -> bool {
        if !quorate.contains(&host) {
            return self.could_be_fenced(situation, quorate, host);
        }

        // A holder whose service cannot be stopped has to leave and be fenced. It may stay if that
        // is impossible or would do more harm, but only with an alarm that tells the operator. So
        // without an alarm, the outage counts as needless in any case.
        if holder == Some(host) && situation.hits(host, Mishap::HANGS) {
            let has_alarm =
                departure::with_facts(self.world, host, |facts| facts.alarm()).is_some();
            return !has_alarm
                || (self.could_be_fenced(situation, quorate, host)
                    && self.is_dispensable(situation, quorate, host));
        }

        // A service with fencing starts only when a majority has stored where it runs. So a member
        // that cannot write its state has to leave, unless the others need it.
        !situation.hits(host, &[Mishap::StateDirectory])
            || self.is_dispensable(situation, quorate, host)
    }

    /// Whether a service hangs on its holder, and has already got another node fenced. cman does
    /// not fence a second node, because the stop would probably hang on all of them (KP-44).
    fn has_used_up_fencing(
        &self,
        situation: &Situation,
        holder: usize,
        service: &ServiceConfig,
    ) -> bool {
        let hangs_elsewhere =
            |(mishap, host): &(Mishap, usize)| *host != holder && Mishap::HANGS.contains(mishap);
        self.has_cost_fencing(holder, service)
            && situation.hits(holder, &[Mishap::HungBackend])
            && situation.mishaps.iter().any(hangs_elsewhere)
    }

    /// Whether a pair was split, and the node that could run a service has lost to one that cannot.
    ///
    /// That counts only where the tie-breaker considers the services. A witness considers every
    /// *obstacle*, which is a reason why a node would not take a service. `two_node` considers only
    /// whether the operator has drained the node. Both nodes must also have had time to learn of
    /// the obstacle before the split.
    fn has_wrong_side_won(
        &self,
        situation: &Situation,
        quorate: &[usize],
        service: &ServiceConfig,
    ) -> bool {
        let [(first, _), (second, _)] = situation.mishaps;
        let is_obstacle_considered = match self.layout.arbiter {
            Arbiter::Witness => Mishap::OBSTACLES.contains(&first),
            Arbiter::TwoNode => first == Mishap::Drain,
            _ => false,
        };

        let has_lost =
            |host: usize| !quorate.contains(&host) && self.is_intact_for(situation, host, service);
        is_obstacle_considered
            && self.layout.nodes == 2
            && Mishap::FIREWALLS.contains(&second)
            && situation.gap >= NOTICE_TIME
            && self.living_hosts().into_iter().any(has_lost)
    }

    /// Whether the others could have quorum without a host, and run the services that work now.
    fn is_dispensable(&self, situation: &Situation, quorate: &[usize], host: usize) -> bool {
        let mut others = quorate.to_vec();
        others.retain(|other| *other != host && !situation.hits(*other, &[Mishap::StateDirectory]));
        let stays_served = |service: &ServiceConfig| {
            self.running_host(service) != Some(host)
                || others.iter().any(|other| self.could_run(situation, *other, service))
        };
        self.could_have_quorum(situation, &others) && self.services(host).iter().all(stays_served)
    }

    /// Whether the hosts with quorum could fence a host.
    fn could_be_fenced(&self, situation: &Situation, quorate: &[usize], host: usize) -> bool {
        // The fence device of a dead machine has no power either, so only its watchdog remains.
        let has_power = !self.keepers.machines.dead.contains(&host);
        let needs_guard = match self.layout.fencing {
            FenceKind::Guard => true,
            FenceKind::PowerThenGuard => !has_power,
            _ => false,
        };

        // The guard is the program that promises a reset by the watchdog. Nodes that have all
        // restarted may be unable to trust their stored copy of that promise (FR-19;
        // `docs/manual/failover-times.md`, "When the cluster starts without a node").
        let is_promise_known = quorate
            .iter()
            .any(|other| !self.has_restarted(situation, *other) || self.remembers_absent_nodes());
        !needs_guard || (is_promise_known && !situation.hits(host, &[Mishap::DeadWatchdog]))
    }

    fn has_restarted(&self, situation: &Situation, host: usize) -> bool {
        self.world.hosts[host].starts != situation.starts[host]
    }

    /// Whether neither the configuration nor a broken part keeps a service from a host.
    fn is_intact_for(&self, situation: &Situation, index: usize, service: &ServiceConfig) -> bool {
        let host = &self.world.hosts[index];
        let plan = host.in_force().parsed().and_then(|parsed| Plan::of(service, parsed, host.node));
        let program_faults =
            [Mishap::FailingCheck, Mishap::EndlessStart, Mishap::EndlessStop, Mishap::HungBackend];
        let lacks_write =
            || self.keepers.mirror.as_ref().is_some_and(|mirror| mirror.lacks_write(index));

        plan.is_some_and(|plan| plan.obstacle.is_none())
            && !situation.hits(index, CABLES)
            && (service.steps.is_empty() || !situation.hits(index, &program_faults))
            && (!service.fencing || !situation.hits(index, DISKS))
            && (service.drbd().is_none() || !lacks_write())
    }

    /// Whether a host is intact for a service, and may also use the storage of that service.
    fn could_run(&self, situation: &Situation, host: usize, service: &ServiceConfig) -> bool {
        // Access to the storage array needs a registered SCSI key, and fencing removes that key. A
        // node restores a key that the array has merely forgotten. But after a break in its quorum
        // it must not, because it cannot tell the loss of the key from a fencing (FR-15).
        let may_restore_key =
            self.keepers.keeper_tenure(self.world, host) == situation.tenures[host];
        let has_storage = self.keepers.machines.has_storage(host) || may_restore_key;

        // A node that regards its DRBD copy as out of date is believed here. The module
        // `replication` checks whether it is right.
        let has_copy = || self.shown_copy(host, host).state != CopyState::OutOfDate;
        self.is_intact_for(situation, host, service)
            && (!service.fencing || has_storage)
            && (service.drbd().is_none() || has_copy())
    }
}
