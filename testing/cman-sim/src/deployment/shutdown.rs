//! Orderly shutdowns of machines, at once or one after the other.
//!
//! On each machine, systemd first stops the *keeper*, which runs the services, and then the daemon.
//! If the daemon's departure would end the quorum, the other nodes would have only seconds to stop
//! their services before their watchdogs fire. So the daemon first asks them to stop, and waits for
//! that (LK-17).

use cman_diagnosis::last_departure::{LastStep, next_step};
use cman_ipc::problems::ProblemCode;
use cman_node::{Command, DepartureNotice};
use cman_types::lock::MoveTarget;
use core::time::Duration;

use super::{Deployment, POLL_INTERVAL, half_broken::seconds, layout::one_of};
use crate::{
    clock::{Real, nanos},
    fencing::departure::with_facts,
    locks::leave,
    scenarios::helpers::{expect, kept_quorum, status},
    violation::Check,
};

/// Longer than the pauses between five machines, and a slow stop on each of them.
const SHUTDOWN_MAX: Duration = seconds(500);
/// A new cluster, or one in which a service has moved, is stable after this time.
const SETTLING_TIME: Duration = seconds(30);
/// The limits for the time between the shutdowns: they begin together, almost together, or far
/// apart.
const SPREAD_SECONDS: [u64; 3] = [0, 3, 200];

/// How far the shutdown of one machine has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    BeginsAt(Real),
    /// The keeper is stopping its services.
    KeeperEnds,
    /// The daemon is waiting until it can leave without harm to the others.
    DaemonWaits {
        since: Real,
    },
    DaemonLeaves,
    Off,
}

impl Deployment<'_> {
    /// Shuts all machines down, and then boots them again.
    pub(super) fn shut_all_down(&mut self) -> Check {
        let began = self.world.now;
        let spread_seconds = one_of(&mut self.prng, &SPREAD_SECONDS);
        let mut stages = Vec::new();
        for host in self.living_hosts() {
            stages.push((host, Stage::BeginsAt(began + nanos(self.seconds_up_to(spread_seconds)))));
        }

        self.run_shutdown(stages)?;
        for host in self.living_hosts() {
            self.keepers.machines.reboot(self.world, host, seconds(1));
        }
        Ok(())
    }

    /// One of three machines dies during a maintenance that has lengthened the timeouts, and so
    /// stays a member. When a second one is shut down, the third is about to lose quorum, and must
    /// stop its services first.
    pub(crate) fn shut_down_beside_dead_member(&mut self, dead: usize) -> Check {
        const OUTAGE: Duration = seconds(120);
        const DAY: Duration = seconds(86_400);
        let leaving = (dead + 1) % 3;
        let survivor = (dead + 2) % 3;

        // Move all services to the survivor, and announce an outage.
        self.run_for(SETTLING_TIME)?;
        let names: Vec<_> =
            self.services(survivor).into_iter().map(|service| service.name).collect();
        for name in &names {
            self.move_service(survivor, name, MoveTarget::Node(self.world.hosts[survivor].node));
            self.run_for(SETTLING_TIME)?;
        }
        self.begin_maintenance(survivor, OUTAGE, DAY)?;
        let has_work = |this: &Self| {
            let daemon = this.world.hosts[survivor].running.as_ref();
            daemon.is_some_and(|daemon| daemon.node.held_locks().any(|held| held.kind.is_unit()))
        };
        let was_working = has_work(self);
        expect(self.world, was_working, "the survivor runs a unit")?;

        // The shutdown begins long before the dead machine is evicted. Follow it until the daemon
        // leaves.
        self.kill_machine(dead);
        self.run_for(seconds(3))?;
        let mut stage = Stage::BeginsAt(self.world.now);
        let end = self.world.now + nanos(SHUTDOWN_MAX);
        while stage != Stage::DaemonLeaves && self.world.now < end {
            self.run_for(POLL_INTERVAL)?;
            stage = self.advance_shutdown(leaving, stage);
        }
        let has_stopped = stage == Stage::DaemonLeaves && !has_work(self);
        expect(self.world, has_stopped, "the units stop before the quorum ends")
    }

    /// One node of a pair has just rebooted, so the vote that it gets from the *witness*, the
    /// tie-breaker on shared storage, does not count yet. If its partner is shut down now, the
    /// partner must wait long enough for the first node to keep its quorum.
    pub(crate) fn shut_down_after_reboot_of_partner(&mut self) -> Check {
        const FIRST: usize = 0;
        const SECOND: usize = 1;
        const REBOOT_TIME: Duration = seconds(20);
        let has_new_vote = |this: &Self| {
            status(this.world, FIRST).is_some_and(|own| {
                own.quorate && own.device.is_some_and(|device| device.alive && device.waiting)
            })
        };

        self.run_for(SETTLING_TIME)?;
        self.run_shutdown(vec![(FIRST, Stage::BeginsAt(self.world.now))])?;
        self.keepers.machines.reboot(self.world, FIRST, REBOOT_TIME);
        let is_back = self.wait_until(SHUTDOWN_MAX, has_new_vote)?;
        expect(self.world, is_back, "the node returns with a new vote of the witness")?;

        // The partner has to know this too, because a script may ask on either node.
        let is_warned = self.observe(SECOND, |seen| {
            let problems = cman_diagnosis::diagnosis(&seen).problems;
            let first = Some(self.world.hosts[FIRST].node);
            problems
                .iter()
                .any(|problem| problem.code == ProblemCode::WitnessVoteNew && problem.node == first)
        });
        expect(self.world, is_warned == Some(true), "the partner knows that the vote is new")?;

        // From here on, the first node must not lose quorum.
        self.world.lost_quorum.clear();
        self.run_shutdown(vec![(SECOND, Stage::BeginsAt(self.world.now))])?;
        self.run_for(seconds(10))?;
        kept_quorum(self.world, &[FIRST])
    }

    /// Shuts hosts down from the given stages. Returns when all of them are off.
    fn run_shutdown(&mut self, mut stages: Vec<(usize, Stage)>) -> Check {
        let end = self.world.now + nanos(SHUTDOWN_MAX);
        while stages.iter().any(|(_, stage)| *stage != Stage::Off) {
            if self.world.now >= end {
                return self.fail("a shutdown ends", format!("{stages:?}"));
            }
            for (host, stage) in &mut stages {
                *stage = self.advance_shutdown(*host, *stage);
            }
            self.run_for(POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn advance_shutdown(&mut self, host: usize, stage: Stage) -> Stage {
        let has_daemon = self.world.hosts[host].running.is_some();
        match stage {
            Stage::BeginsAt(time) if self.world.now >= time => {
                self.keepers.end_keeper(host);
                Stage::KeeperEnds
            }
            Stage::KeeperEnds if self.keepers.has_keeper_ended(host) => {
                _ = self.world.command(host, Command::HandOverLocks);
                Stage::DaemonWaits { since: self.world.now }
            }
            Stage::DaemonWaits { since } if self.may_leave(host, since) => {
                leave(self.world, host);
                Stage::DaemonLeaves
            }
            Stage::DaemonLeaves if !has_daemon => {
                self.keepers.machines.power_off(self.world, host);
                Stage::Off
            }
            unchanged => unchanged,
        }
    }

    /// Whether a daemon that is being stopped may leave now. If the others have to stop their
    /// services first, this tells them so. It mirrors `handlers/last_departure.rs` of the daemon.
    fn may_leave(&mut self, host: usize, waiting_since: Real) -> bool {
        let parsed = self.world.hosts[host].in_force().parsed();
        // In a pair that decides by fencing, the remaining node keeps its quorum.
        if parsed.is_some_and(|parsed| parsed.config.survivor_acts) {
            return true;
        }

        let waited = Duration::from_nanos(self.world.now - waiting_since);
        match with_facts(self.world, host, |facts| Some(next_step(facts, waited))) {
            None | Some(LastStep::Leave) => true,
            Some(LastStep::AwaitOwnNotice | LastStep::AwaitVotes) => false,
            // Other nodes still run services.
            Some(LastStep::AwaitWorkOf(_)) => {
                let notice = DepartureNotice::EndsQuorum;
                _ = self
                    .world
                    .command(host, Command::SetDepartureNotice { notice, is_given: true });
                false
            }
        }
    }
}
