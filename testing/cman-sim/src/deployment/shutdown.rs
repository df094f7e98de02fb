//! All machines shut down in an orderly way, at once or one after the other (LK-17).

use cman_diagnosis::last_departure::{LastStep, next_step};
use cman_node::{Command, DepartureNotice};
use cman_types::lock::SERVICE_PREFIX;
use core::time::Duration;

use super::{Deployment, GLANCE, half_broken::seconds, layout::one_of};
use crate::{
    clock::{Real, nanos},
    locks::leave,
    scenarios::helpers::status,
    violation::Check,
};

/// Longer than the pauses between five machines, and a slow stop on each of them.
const SHUTDOWN_MAX: Duration = seconds(500);

/// How far the shutdown of one machine has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    BeginsAt(Real),
    /// systemd stops the keeper before the daemon.
    KeeperEnds,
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
        let spread = one_of(&mut self.prng, &[0, 3, 200]);
        let mut stages = Vec::new();
        for host in self.hosts() {
            stages.push((host, Stage::BeginsAt(began + nanos(self.seconds_up_to(spread)))));
        }
        while stages.iter().any(|(_, stage)| *stage != Stage::Off) {
            if self.world.now >= began + nanos(SHUTDOWN_MAX) {
                return self.fail("a shutdown ends", format!("{stages:?}"));
            }
            for (host, stage) in &mut stages {
                *stage = self.advance_shutdown(*host, *stage);
            }
            self.pass(GLANCE)?;
        }
        for (host, _) in stages {
            self.keepers.machines.reboot(self.world, host, seconds(1));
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

    /// What `handlers/last_departure.rs` of the daemon does.
    fn may_leave(&mut self, host: usize, waiting_since: Real) -> bool {
        let Some(own) = status(self.world, host) else { return true };
        let parsed = self.world.hosts[host].in_force().parsed();
        if parsed.is_some_and(|parsed| parsed.config.survivor_acts) {
            return true;
        }
        let mut statuses = self.hosts().into_iter().filter_map(|other| status(self.world, other));
        let has_device_vote = statuses.any(|other| other.device.is_some_and(|device| device.alive));
        let waited = Duration::from_nanos(self.world.now - waiting_since);
        match next_step(&own, &self.requests(host, SERVICE_PREFIX), has_device_vote, waited) {
            LastStep::Leave => true,
            LastStep::AwaitOwnNotice => false,
            LastStep::AwaitWorkOf(_) => {
                let notice = DepartureNotice::EndsQuorum;
                _ = self
                    .world
                    .command(host, Command::SetDepartureNotice { notice, is_given: true });
                false
            }
        }
    }
}
