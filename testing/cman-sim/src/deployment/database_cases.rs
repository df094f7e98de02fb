//! The steps of the scenarios that only a replicated PostgreSQL has. Those that it shares with DRBD
//! are in [`super::copies`].
//!
//! The two copies are on the hosts 0 and 1. A *renewal* is a rewind or a new copy, which the
//! *keeper*, the program that runs the services of a node, makes of a standby that cannot follow.

use cman_service::postgresql::Task;
use cman_types::lock::MoveTarget;
use core::time::Duration;

use super::{Deployment, MAIN_SERVICE, copies::TAKEOVER_TIME};
use crate::{locks::postgresql::DatabaseFault, scenarios::helpers::expect, violation::Check};

impl Deployment<'_> {
    /// The server of the standby crashes, and stays down. Its keeper sees that at once, so commits
    /// must not have to wait for the tolerance.
    pub(crate) fn crash_standby(&mut self) -> Check {
        let primary = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        self.afflict_database(1 - primary, DatabaseFault::FailingStarts(TAKEOVER_TIME));
        self.afflict_database(1 - primary, DatabaseFault::Crash);
        self.expect_write(primary, Duration::from_secs(4))?;
        self.recover()
    }

    /// The primary gets its standby back while its checkpointer is stalled, so that its commits do
    /// not wait yet. It then dies. The standby lacks the last commits, and must not take over.
    pub(crate) fn pair_with_stalled_checkpointer(&mut self) -> Check {
        let primary = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        self.afflict_database(1 - primary, DatabaseFault::FailingStarts(Duration::from_secs(5)));
        self.afflict_database(1 - primary, DatabaseFault::Crash);
        let is_pairing = self.await_task(&[Task::BeginPairing])?.is_some();
        expect(self.world, is_pairing, "the standby returns")?;

        self.afflict_database(primary, DatabaseFault::StalledCheckpointer(TAKEOVER_TIME));
        self.run_for(Duration::from_secs(8))?;
        self.cut_replication();
        self.run_for(Duration::from_secs(1))?;
        self.kill_machine(primary);
        self.expect_holder(None)?;

        self.revive(primary);
        self.recover()
    }

    /// Both machines lose their power, and cannot replicate after the boot. Neither may start the
    /// service or touch its copy. Once they can, they must agree without an operator.
    pub(crate) fn reboot_both_copies(&mut self) -> Check {
        let renewals_before = self.renewals();
        for host in self.copy_hosts().unwrap_or_default() {
            self.keepers.machines.reboot(self.world, host, Duration::from_secs(1));
        }
        self.cut_replication();
        self.expect_holder(None)?;

        let is_untouched = self.renewals() == renewals_before;
        expect(self.world, is_untouched, "no copy is renewed from one that may lack commits")?;
        self.recover()?;
        self.check_equal_copies()
    }

    /// The service is moved to the standby and back. Neither copy may need a renewal.
    pub(crate) fn move_database(&mut self) -> Check {
        let renewals_before = self.renewals();
        for _ in 0..2 {
            let primary = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
            self.move_service(primary, "db", MoveTarget::Elsewhere);
            self.expect_write(1 - primary, Duration::from_secs(6))?;
            self.recover()?;
        }

        let is_untouched = self.renewals() == renewals_before;
        expect(self.world, is_untouched, "a former primary follows without a rewind")
    }

    /// The standby crashes after much has been written, and needs long to replay that again. It
    /// must be left alone meanwhile.
    pub(crate) fn recover_standby_slowly(&mut self) -> Check {
        const BULK_BYTES: u64 = 800 << 20;
        let primary = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        self.afflict_database(primary, DatabaseFault::BulkLoad(BULK_BYTES));
        self.run_for(TAKEOVER_TIME)?;
        let renewals_before = self.renewals();

        self.afflict_database(1 - primary, DatabaseFault::Crash);
        self.run_for(TAKEOVER_TIME)?;

        let is_untouched = self.renewals() == renewals_before;
        expect(self.world, is_untouched, "a standby that makes progress is not renewed")?;
        self.recover()
    }

    fn renewals(&self) -> u32 {
        self.keepers.database.as_ref().map_or(0, |database| database.renewals)
    }
}
