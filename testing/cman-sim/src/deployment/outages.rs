//! Judges whether the nodes that are left after two troubles could run a service (INV-SERVED).
//!
//! It goes by the troubles and the configuration, not by what the nodes claim. Each outage that it
//! accepts is in the table "Two things at once" of `docs/manual/partial-failures.md`.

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
    two_faults::{NOTICE_TIME, Trouble},
};
use crate::{
    fencing::departure,
    locks::{defects::DiskPath, system::index_of},
    witness,
    world::Cable,
};

const CABLES: &[Trouble] = &[Trouble::Network(Cable::Pulled), Trouble::Network(Cable::DeadPort)];
const DISKS: &[Trouble] = &[Trouble::Disk(DiskPath::Fails), Trouble::Disk(DiskPath::Hangs)];

/// The troubles of a round.
#[derive(Debug)]
pub(super) struct Situation {
    /// Each with its host, in the order in which they began.
    pub(super) troubles: [(Trouble, usize); 2],
    pub(super) gap: Duration,
    /// The stretch of quorum that each host had before them.
    pub(super) tenures: Vec<Option<(Session, u64)>>,
    /// How often the daemon of each host had started before them.
    pub(super) starts: Vec<u32>,
}

impl Situation {
    fn has(&self, host: usize, kinds: &[Trouble]) -> bool {
        self.troubles.iter().any(|(trouble, victim)| *victim == host && kinds.contains(trouble))
    }

    fn includes(&self, kinds: &[Trouble]) -> bool {
        self.troubles.iter().any(|(trouble, _)| kinds.contains(trouble))
    }
}

impl Deployment<'_> {
    /// The services that are out, although healthy nodes could run them. The list has "quorum" in
    /// their place if those nodes could have it, and do not.
    pub(super) fn needless_outages(&self, situation: &Situation, on: usize) -> Vec<String> {
        let mut acting = self.hosts();
        acting.retain(|host| self.world.hosts[*host].claims_quorum(self.world.now));
        if acting.is_empty() {
            let mut connected = self.hosts();
            connected.retain(|host| {
                !situation.has(*host, CABLES)
                    && !situation.has(*host, Trouble::FIREWALLS)
                    && !self.has_left_before_loss(situation, *host)
            });
            let is_needless = self.could_have_quorum(situation, &connected);
            return if is_needless { vec!["quorum".to_owned()] } else { Vec::new() };
        }
        let unserved = self.unserved(on);
        let mut services = self.services(on);
        services.retain(|service| {
            unserved.contains(&service.name) && self.could_serve(situation, &acting, service)
        });
        services.into_iter().map(|service| service.name).collect()
    }

    /// Whether a host has rightly left because of the first trouble, before the second one took a
    /// vote away. A daemon that cannot write its state does not count as healthy either way.
    fn has_left_before_loss(&self, situation: &Situation, host: usize) -> bool {
        let [(_, first_victim), (second, _)] = situation.troubles;
        let has_left = self.keepers.machines.has_dropped_out(host) && host == first_victim;
        has_left && !Trouble::HANGS.contains(&second)
            || situation.has(host, &[Trouble::StateDirectory])
    }

    fn could_have_quorum(&self, situation: &Situation, side: &[usize]) -> bool {
        let Some(first) = side.first() else { return false };
        let cluster = self.world.hosts[*first].in_force();
        let votes: u32 =
            side.iter().map(|host| cluster.votes_of(self.world.hosts[*host].node)).sum();
        let all_votes: u32 = cluster.votes.iter().map(|(_, votes)| votes).sum();
        if self.layout.arbiter == Arbiter::Device {
            // The simulated server gives its vote only while it reaches a single side.
            let device_votes = u32::from(!situation.includes(Trouble::FIREWALLS));
            return (votes + device_votes) * 2 > all_votes + 1;
        }
        if votes * 2 != all_votes {
            return votes * 2 > all_votes;
        }
        match self.layout.arbiter {
            Arbiter::Majority | Arbiter::LastManStanding | Arbiter::Device => false,
            Arbiter::PreferredNode => side.contains(&0),
            // A node that has started again waits for its partner, which may be running alone.
            Arbiter::TwoNode => {
                self.keepers.machines.has_storage(*first) && !self.has_restarted(situation, *first)
            }
            // A node that has lost a tie has missed what the winner did (W-05).
            Arbiter::Witness => side.iter().all(|host| {
                !situation.has(*host, &[Trouble::Store])
                    && !matches!(witness::standing(self.world, *host), Some(Standing::Behind(_)))
            }),
        }
    }

    fn could_serve(
        &self,
        situation: &Situation,
        acting: &[usize],
        service: &ServiceConfig,
    ) -> bool {
        if !acting.iter().any(|host| self.could_run(situation, *host, service)) {
            return self.has_wrong_side_won(situation, acting, service);
        }
        let index = index_of(&Work::of(service));
        let holder = self.keepers.holder(index);
        // A service without an address leaves nothing but its lock behind when it has crashed.
        let has_it =
            |host: &usize| holder == Some(*host) || self.keepers.holds(self.world, *host, index);
        if situation.includes(&[Trouble::Maintenance]) && acting.iter().any(has_it) {
            return false;
        }
        if holder.is_some_and(|holder| self.has_used_up_fencing(situation, holder, service)) {
            return false;
        }
        // Only a failback stops such a service. That is a planned stop, which has no time limit,
        // because it cannot be told from the slow stop of a large database (KP-28).
        let never_stops = holder.is_some_and(|host| situation.has(host, &[Trouble::EndlessStop]));
        if never_stops && service.failback && service.check.is_none() {
            return false;
        }
        if !service.fencing {
            return true;
        }
        (0..self.layout.nodes).all(|host| {
            if !acting.contains(&host) {
                self.could_be_fenced(situation, acting, host)
            } else if holder == Some(host) && situation.has(host, Trouble::HANGS) {
                // A node that stays has to say what the operator can do.
                let has_alarm =
                    departure::with_facts(self.world, host, |facts| facts.alarm()).is_some();
                !has_alarm
                    || self.could_be_fenced(situation, acting, host)
                        && self.is_dispensable(situation, acting, host)
            } else {
                !situation.has(host, &[Trouble::StateDirectory])
                    || self.is_dispensable(situation, acting, host)
            }
        })
    }

    /// A service costs only one fencing, because a stop that hangs on a second node would probably
    /// hang on all of them (KP-44).
    fn has_used_up_fencing(
        &self,
        situation: &Situation,
        holder: usize,
        service: &ServiceConfig,
    ) -> bool {
        let hangs_elsewhere = |(trouble, host): &(Trouble, usize)| {
            *host != holder && Trouble::HANGS.contains(trouble)
        };
        self.has_cost_fencing(holder, service)
            && situation.has(holder, &[Trouble::HungBackend])
            && situation.troubles.iter().any(hangs_elsewhere)
    }

    /// Whether the losers of a tie could run a service, and both sides could know that in time.
    fn has_wrong_side_won(
        &self,
        situation: &Situation,
        acting: &[usize],
        service: &ServiceConfig,
    ) -> bool {
        let [(first, _), (second, _)] = situation.troubles;
        let is_ranked = match self.layout.arbiter {
            Arbiter::Witness => Trouble::OBSTACLES.contains(&first),
            Arbiter::TwoNode => first == Trouble::Drain,
            _ => false,
        };
        let has_lost =
            |host: usize| !acting.contains(&host) && self.is_intact_for(situation, host, service);
        is_ranked
            && self.layout.nodes == 2
            && Trouble::FIREWALLS.contains(&second)
            && situation.gap >= NOTICE_TIME
            && self.hosts().into_iter().any(has_lost)
    }

    /// Whether the others could have quorum without a host, and run the services that work now.
    fn is_dispensable(&self, situation: &Situation, acting: &[usize], host: usize) -> bool {
        let mut others = acting.to_vec();
        others.retain(|other| *other != host && !situation.has(*other, &[Trouble::StateDirectory]));
        let stays_served = |service: &ServiceConfig| {
            self.running_host(service) != Some(host)
                || others.iter().any(|other| self.could_run(situation, *other, service))
        };
        self.could_have_quorum(situation, &others) && self.services(host).iter().all(stays_served)
    }

    fn could_be_fenced(&self, situation: &Situation, acting: &[usize], host: usize) -> bool {
        let has_power = !self.keepers.machines.dead.contains(&host);
        let needs_guard = match self.layout.fencing {
            FenceKind::Guard => true,
            FenceKind::PowerThenGuard => !has_power,
            _ => false,
        };
        // Nodes that have all started again may be unable to trust a stored promise (FR-19).
        let is_promise_known = acting.iter().any(|other| {
            !self.has_restarted(situation, *other) || self.remembers_absent_nodes(*other)
        });
        !needs_guard || is_promise_known && !situation.has(host, &[Trouble::DeadWatchdog])
    }

    fn has_restarted(&self, situation: &Situation, host: usize) -> bool {
        self.world.hosts[host].starts != situation.starts[host]
    }

    /// Whether neither the configuration nor a broken part keeps a service from a host.
    fn is_intact_for(&self, situation: &Situation, index: usize, service: &ServiceConfig) -> bool {
        let host = &self.world.hosts[index];
        let plan = host.in_force().parsed().and_then(|parsed| Plan::of(service, parsed, host.node));
        let of_programs = [
            Trouble::FailingCheck,
            Trouble::EndlessStart,
            Trouble::EndlessStop,
            Trouble::HungBackend,
        ];
        let lacks_write =
            || self.keepers.mirror.as_ref().is_some_and(|mirror| mirror.lacks_write(index));
        plan.is_some_and(|plan| plan.obstacle.is_none())
            && !situation.has(index, CABLES)
            && (service.steps.is_empty() || !situation.has(index, &of_programs))
            && (!service.fencing || !situation.has(index, DISKS))
            && (service.drbd().is_none() || !lacks_write())
    }

    /// Whether, in addition, the host may use its storage.
    fn could_run(&self, situation: &Situation, host: usize, service: &ServiceConfig) -> bool {
        // After a break in its quorum, a node cannot tell a lost key from a fencing (FR-15).
        let may_restore_key =
            self.keepers.keeper_tenure(self.world, host) == situation.tenures[host];
        let has_storage = self.keepers.machines.has_storage(host) || may_restore_key;
        // Whether a node refuses its copy needlessly is checked when the operator overrules that.
        let has_copy = || self.shown_copy(host, host).state != CopyState::OutOfDate;
        self.is_intact_for(situation, host, service)
            && (!service.fencing || has_storage)
            && (service.drbd().is_none() || has_copy())
    }
}
