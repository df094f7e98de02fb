//! What is the same for the two kinds of services with a *copy* of their data on each of two hosts:
//! those on DRBD, and a replicated PostgreSQL.
//!
//! The *primary* runs the service and writes. If replication is interrupted, the copy of the
//! standby misses writes, and the service must not start on it unless the operator accepts the loss
//! (INV-COPY). The scenarios here take both kinds through the same steps.

use cman_config::ServiceConfig;
use cman_ipc::copies::DataCopy;
use cman_service::copies;
use cman_types::lock::SERVICE_PREFIX;
use core::time::Duration;

use super::{Deployment, MAIN_SERVICE};
use crate::{
    clock::nanos,
    locks::{Keepers, drbd::Mirror, postgresql::Database},
    scenarios::helpers::expect,
    violation::Check,
};

/// A host without a copy. In the fixed scenarios, the first two hosts have the copies.
const THIRD_HOST: usize = 2;
/// Longer than a failover with the slowest fencing.
pub(super) const TAKEOVER_TIME: Duration = Duration::from_secs(90);
/// Within this time, a DRBD primary has noticed the loss of its peer and has written without it.
pub(super) const DIVERGENCE_TIME: Duration = Duration::from_secs(6);
/// The same for PostgreSQL, whose keeper first waits for the tolerance.
const DATABASE_DIVERGENCE_TIME: Duration = Duration::from_secs(15);

/// What happens after the standby has missed a write, and the primary has died.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sequel {
    PrimaryReturns,
    /// The standby reboots too, and so forgets all that it knew. Then the primary returns.
    BothReboot,
    /// The primary returns while the standby is off.
    PrimaryReturnsAlone,
    /// The operator accepts the loss. Then the former primary returns while the other one is off.
    Override,
}

impl Deployment<'_> {
    /// The hosts with the copies, if the deployment has such a service.
    pub(super) fn copy_hosts(&self) -> Option<[usize; 2]> {
        let Keepers { mirror, database, .. } = &self.keepers;
        mirror.as_ref().map(Mirror::hosts).or(database.as_ref().map(Database::hosts))
    }

    /// That service in the configuration of a host.
    pub(super) fn service_with_copies(&self, on: usize) -> Option<ServiceConfig> {
        let services = &self.world.hosts[on].in_force().parsed()?.config.services;
        services.iter().find(|service| service.has_copies()).cloned()
    }

    /// The state of the copy of `host`, as the status on the host `on` shows it.
    pub(super) fn shown_copy(&self, on: usize, host: usize) -> DataCopy {
        let node = self.world.hosts[host].node;
        let requests = self.requests(on, SERVICE_PREFIX);
        let all = self.service_with_copies(on).map(|service| copies::of(&service, &requests));
        all.into_iter().flatten().find(|copy| copy.node == node).unwrap_or(DataCopy::unknown(node))
    }

    /// Whether the copy of a host really lacks a write that has been acknowledged.
    pub(super) fn lacks_write(&self, host: usize) -> bool {
        self.keepers.mirror.as_ref().is_some_and(|mirror| mirror.lacks_write(host))
            || self.keepers.database.as_ref().is_some_and(|database| database.lacks_commit(host))
    }

    /// The host that has acknowledged the latest write, if there was one since the last call.
    pub(super) fn take_last_writer(&mut self) -> Option<usize> {
        let Keepers { mirror, database, .. } = &mut self.keepers;
        let on_drbd = mirror.as_mut().and_then(Mirror::take_last_writer);
        on_drbd.or(database.as_mut().and_then(Database::take_last_writer))
    }

    /// Interrupts the replication, but not the network of the cluster.
    pub(super) fn cut_replication(&mut self) {
        self.world.log_world("replication is cut");
        if let Some(mirror) = &mut self.keepers.mirror {
            mirror.is_cut = true;
        }
        if let Some(database) = &mut self.keepers.database {
            database.is_cut = true;
        }
    }

    /// Replication is cut, the primary acknowledges further writes, and then it dies. The service
    /// must stay down until the `sequel` allows a start. The cluster needs a third node, which
    /// keeps the quorum throughout.
    pub(crate) fn lose_newer_copy(&mut self, sequel: Sequel) -> Check {
        let primary = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        // The copies are on the hosts 0 and 1.
        let standby = 1 - primary;
        self.cut_replication();
        self.run_for(if self.layout.has_drbd {
            DIVERGENCE_TIME
        } else {
            DATABASE_DIVERGENCE_TIME
        })?;
        let has_missed_write = self.lacks_write(standby);
        expect(self.world, has_missed_write, "the primary goes on without the standby")?;

        self.kill_machine(primary);
        if matches!(sequel, Sequel::BothReboot) {
            self.keepers.machines.reboot(self.world, standby, Duration::ZERO);
        }
        self.expect_holder(None)?;

        match sequel {
            Sequel::PrimaryReturns | Sequel::BothReboot => {
                self.revive(primary);
                self.expect_holder(Some(primary))?;
            }
            Sequel::PrimaryReturnsAlone => {
                self.kill_machine(standby);
                self.revive(primary);
                self.expect_holder(Some(primary))?;
            }
            Sequel::Override => {
                // The operator accepts the loss, so the service starts on the old copy.
                if self.layout.has_drbd {
                    self.follow_copy_alarms(THIRD_HOST)?;
                } else {
                    self.accept_loss_of_commits(THIRD_HOST, standby, primary)?;
                }
                self.expect_holder(Some(standby))?;
                self.kill_machine(standby);
                self.revive(primary);
                // The copy of the former primary has been discarded, and must not be used.
                self.expect_holder(None)?;
                self.revive(standby);
            }
        }
        self.recover()
    }

    /// One of the two machines loses its power. The other one must write within the limit.
    pub(crate) fn time_power_cut(&mut self, hits_primary: bool, limit: Duration) -> Check {
        let primary = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        let victim = if hits_primary { primary } else { 1 - primary };
        self.kill_machine(victim);
        self.expect_write(1 - victim, limit)
    }

    /// Waits until a host acknowledges a new write.
    pub(super) fn expect_write(&mut self, host: usize, limit: Duration) -> Check {
        let began = self.world.now;
        // Forget the earlier writes.
        self.take_last_writer();
        while self.take_last_writer() != Some(host) {
            let is_in_time = self.world.now < began + nanos(limit);
            expect(self.world, is_in_time, format!("host {host} writes within {limit:?}"))?;
            self.run_for(Duration::from_millis(100))?;
        }

        let pause = Duration::from_nanos(self.world.now - began);
        self.world.log_world(&format!("writes have paused for {pause:?}"));
        Ok(())
    }

    /// Waits for longer than a failover takes, and then expects the service on this host, or
    /// nowhere.
    pub(super) fn expect_holder(&mut self, expected: Option<usize>) -> Check {
        self.run_for(TAKEOVER_TIME)?;
        let service = self.living_hosts().into_iter().find_map(|on| self.service_with_copies(on));
        let holder = service.and_then(|service| self.running_host(&service));
        expect(
            self.world,
            holder == expected,
            format!("the service runs on {expected:?}, not on {holder:?}"),
        )
    }
}
