//! A replicated PostgreSQL in a deployment: how the operator adds it and answers its alarms, and
//! what has to be true of its two *copies*.
//!
//! The simulated PostgreSQL checks that no acknowledged commit is lost. This module checks the
//! rest: the standby returns after every fault, and the status does not vouch for a stale copy. A
//! copy is *current* if it provably has every commit. A parameter `on` is the host on which the
//! operator gives commands and reads the status.

use cman_config::{
    Step,
    service_settings::{FAILBACK, GENERATION, REPLICATION_PASSWORD, Value},
};
use cman_edit::NewService;
use cman_ipc::copies::CopyState;
use cman_service::postgresql::RecordState;
use core::time::Duration;

use super::{
    Deployment, MAIN_SERVICE, POLL_INTERVAL,
    layout::{node_name, one_of},
};
use crate::{
    clock::nanos,
    coverage::CoveragePoint,
    locks::{Keepers, postgresql::Database, system::address},
    scenarios::helpers::expect,
    violation::{Check, Violation},
};

/// For how long a status may call a stale copy current, beyond the time for which a node keeps its
/// quorum without contact. This covers a keeper that is frozen, and so cannot correct its report.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(6);
/// In a healthy cluster, a commit is acknowledged and has reached the standby within this time.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(15);

impl Deployment<'_> {
    /// `cman service add --postgresql`, from the database of either host.
    pub(super) fn add_database(&mut self, on: usize) -> Result<bool, Violation> {
        let Some(hosts) = self.copy_hosts() else { return Ok(false) };
        let source = one_of(&mut self.prng, &hosts);
        let generation = self.world.wall_ms(on) / 1000;
        let generation_text = generation.to_string();
        let values = [
            (&GENERATION, Value::Text(&generation_text)),
            (&REPLICATION_PASSWORD, Value::Text("secret")),
            (&FAILBACK, Value::Switch(self.once_in(6))),
        ];
        let service = NewService {
            name: "db",
            addresses: &[address(MAIN_SERVICE).to_string()],
            steps: &[Step::Postgresql("17/main".to_owned())],
            nodes: &hosts.map(node_name),
            values: &values,
        };

        if let Some(database) = &mut self.keepers.database {
            database.choose_copy(source, generation);
        }
        let command = format!("service add db --postgresql 17/main --from {}", node_name(source));
        self.edit(on, &command, |file| cman_edit::add_service(file, &service))
    }

    /// `cman service start --accept-data-loss`, which chooses the copy of `host`.
    pub(super) fn accept_loss_of_commits(
        &mut self,
        on: usize,
        host: usize,
        partner: usize,
    ) -> Check {
        let Some(old) = self.service_with_copies(on) else { return Ok(()) };
        let command = format!("service start {} --accept-data-loss {}", old.name, node_name(host));
        let now = self.world.wall_ms(on) / 1000;
        self.edit(on, &command, |file| {
            cman_edit::discard_copy(file, &old.name, &node_name(partner), now)
        })?;

        let generation = self.service_with_copies(on).map_or(0, |service| service.generation);
        if let Some(database) = &mut self.keepers.database
            && generation > old.generation
        {
            if database.lacks_commit(host) {
                self.world.coverage.count_one(CoveragePoint::ChosenCopies);
            }
            database.choose_copy(host, generation);
        }
        Ok(())
    }

    /// Does what the alarms about the copies ask for. If only a stale copy is left, the operator
    /// either repairs the other machine, or accepts the loss.
    pub(super) fn follow_database_alarms(&mut self, on: usize, is_overdue: bool) -> Check {
        let Some(service) = self.service_with_copies(on) else { return Ok(()) };
        let Some([first, second]) = self.keepers.database.as_ref().map(Database::hosts) else {
            return Ok(());
        };

        // A copy is repaired only from a running primary (PG-07), so the service has to be started.
        if !service.enabled && self.missing_standby(on).is_some() {
            let is_enabled = true;
            self.edit(on, &format!("service start {}", service.name), |file| {
                cman_edit::enable_service(file, &service.name, is_enabled)
            })?;
        }

        for (host, partner) in [(first, second), (second, first)] {
            let is_out_of_date = self.shown_copy(on, host).state == CopyState::OutOfDate;
            let Keepers { database: Some(database), machines, .. } = &mut self.keepers else {
                break;
            };
            if machines.dead.contains(&host) {
                continue;
            }
            if !machines.dead.contains(&partner) {
                // A new copy that cannot follow either is not made again for half an hour, unless
                // the operator asks for it (PG-07).
                if is_overdue && database.has_fallen_behind(host) {
                    database.ask_for_retry(host);
                }
                continue;
            }

            let state = database.record_state(host, service.generation);
            if is_out_of_date && state.is_some_and(RecordState::is_mark) {
                let what = format!("host {host} refuses a copy with the mark");
                return self.fail("no needless loss of data", what);
            }
            if !database.has_intact_copy(host) || (is_out_of_date && self.once_in(2)) {
                self.revive(partner);
            } else if is_out_of_date {
                self.accept_loss_of_commits(on, host, partner)?;
            }
        }
        Ok(())
    }

    fn are_both_copies_alive(&self) -> bool {
        let living = self.living_hosts();
        self.copy_hosts().is_some_and(|hosts| hosts.iter().all(|host| living.contains(host)))
    }

    /// Describes what is wrong if both machines of the database are alive, but the service is not
    /// protected by two current copies.
    pub(super) fn missing_standby(&self, on: usize) -> Option<String> {
        let database = self.keepers.database.as_ref()?;
        let service = self.service_with_copies(on)?;
        if !self.are_both_copies_alive() {
            return None;
        }

        let shown = database.hosts().map(|host| self.shown_copy(on, host).state);
        let is_paired =
            |host| database.record_state(host, service.generation) == Some(RecordState::Paired);
        let is_protected = shown == [CopyState::Current; 2]
            && database.hosts().into_iter().all(is_paired)
            && (database.is_synchronous() || !service.enabled);
        (!is_protected).then(|| format!("its standby: {shown:?} for {}", database.describe()))
    }

    /// After a recovery, the database has to take commits, and both copies have to be equal as soon
    /// as the client rests.
    pub(super) fn check_equal_copies(&mut self) -> Check {
        let service = self.common_member().and_then(|on| self.service_with_copies(on));
        if !service.is_some_and(|service| service.enabled) || !self.are_both_copies_alive() {
            return Ok(());
        }

        self.set_client_idle(false);
        self.take_last_writer();
        let end = self.world.now + nanos(COMMIT_TIME_MAX);
        while self.take_last_writer().is_none() {
            expect(self.world, self.world.now < end, "the database takes commits again")?;
            self.run_for(POLL_INTERVAL)?;
        }

        self.set_client_idle(true);
        let are_equal = self.wait_until(COMMIT_TIME_MAX, |this| {
            this.keepers.database.as_ref().is_some_and(Database::are_copies_equal)
        })?;
        self.set_client_idle(false);
        if are_equal {
            Ok(())
        } else {
            self.fail("no dead end", "the two copies still differ".to_owned())
        }
    }

    pub(super) const fn set_client_idle(&mut self, is_idle: bool) {
        if let Some(database) = &mut self.keepers.database {
            database.is_client_idle = is_idle;
        }
    }

    /// Fails if a node with quorum keeps calling a copy current that lacks an acknowledged commit.
    /// A machine that was paused with its clock shows its old status until its lease ends.
    pub(super) fn check_shown_copies(&mut self) -> Check {
        let Some(database) = &self.keepers.database else { return Ok(()) };
        let stale = database.hosts().into_iter().find(|host| database.lacks_commit(*host));
        let now = self.world.now;

        for on in 0..self.world.hosts.len() {
            let host = &self.world.hosts[on];
            let is_misled = host.claims_quorum(now)
                && !self.world.is_stalled(on)
                && stale
                    .is_some_and(|stale| self.shown_copy(on, stale).state == CopyState::Current);
            if !is_misled {
                self.misled_since.remove(&on);
                continue;
            }

            let limit = host.in_force().timing().token + STATUS_DELAY_MAX;
            if now > *self.misled_since.entry(on).or_insert(now) + nanos(limit) {
                let what = format!("host {on} has shown {stale:?} as current for {limit:?}");
                return self.fail("a stale copy is not called current", what);
            }
        }
        Ok(())
    }
}
