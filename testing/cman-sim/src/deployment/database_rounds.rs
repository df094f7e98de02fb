//! The rounds of a deployment with a replicated PostgreSQL, and the faults of its servers.
//!
//! The *keeper* is the program that runs the services of a node. It changes the database by
//! *tasks*, such as a promotion or a rewind. Those are short, so some faults wait for one to begin.
//! After every round, both machines run again, and the standby has to return.

use cman_service::postgresql::Task;
use cman_types::lock::MoveTarget;
use core::time::Duration;

use super::{Deployment, EVENT_GAP_SECONDS_MAX, MAIN_SERVICE, ROUNDS, layout::one_of};
use crate::{
    clock::nanos,
    coverage::CoveragePoint,
    locks::postgresql::DatabaseFault,
    violation::{Check, Violation},
};

/// The largest number of random faults and commands in one round.
const EVENTS_MAX: u64 = 6;
const FAULT_SECONDS_MAX: u64 = 40;
const BULK_BYTES_MAX: u64 = 200 << 20;
/// For how long a fault waits for a task, and how often it looks for one.
const TASK_WAIT: Duration = Duration::from_secs(30);
const TASK_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The tasks that a fault may wait for.
const TASKS: [Task; 7] = [
    Task::GoAlone,
    Task::Promote,
    Task::BeginPairing,
    Task::FinishPairing,
    Task::Stop { is_orderly: true },
    Task::Rewind,
    Task::Copy,
];

impl Deployment<'_> {
    pub(super) fn run_database_rounds(mut self) -> Check {
        for _ in 0..ROUNDS {
            let is_idle = self.once_in(5);
            self.set_client_idle(is_idle);
            self.run_database_round()?;
            self.recover()?;

            // The dead machines return one by one, for the reason that `repair_machines` gives.
            for host in self.keepers.machines.dead.clone() {
                if self.is_configured(host) {
                    self.revive(host);
                    self.recover()?;
                }
            }
            self.check_equal_copies()?;
        }
        self.check_verdict()
    }

    fn run_database_round(&mut self) -> Check {
        let victim = self.draw_copy_host();
        // The width of each range is the weight of that kind of round.
        match self.prng.below(32) {
            0..6 => self.disturb_database(),
            6..11 => self.interrupt_tasks(victim),
            11..19 => self.stop_clocks_among_faults(victim),
            19..21 => self.suffer_some_pause(victim),
            21..23 => self.disturb(victim),
            23..25 => self.cut_off(victim),
            25 | 26 => self.lose_for_good(victim),
            27 => self.survive(victim),
            28 => self.disturb_maintenance(victim),
            29 => self.maintain(victim),
            30 => self.interrupt_repeatedly(victim),
            31.. => self.shut_all_down(),
        }
    }

    pub(super) fn draw_copy_host(&mut self) -> usize {
        let hosts = self.copy_hosts().unwrap_or_default();
        one_of(&mut self.prng, &hosts)
    }

    /// One fault of the replication, or of the server on a host if that has a copy.
    pub(super) fn inject_database_fault(&mut self, host: usize) {
        let span = self.seconds_up_to(FAULT_SECONDS_MAX);
        // A case with several numbers is drawn more often.
        let fault = match self.prng.below(18) {
            0..3 => return self.cut_replication(),
            3 | 4 => DatabaseFault::Crash,
            5 => DatabaseFault::BackendCrash,
            6 => DatabaseFault::Restart,
            7 => DatabaseFault::PausedReplay,
            8 | 9 => DatabaseFault::RecycledWal,
            10 | 11 => DatabaseFault::BulkLoad(self.prng.below(BULK_BYTES_MAX)),
            12 => DatabaseFault::Hang(span),
            13 | 14 => DatabaseFault::StalledCheckpointer(span),
            15 => DatabaseFault::StalledFlush(span),
            16 => DatabaseFault::FailingStarts(span),
            _ => DatabaseFault::FailingStores(span),
        };
        self.afflict_database(host, fault);
    }

    pub(super) fn afflict_database(&mut self, host: usize, fault: DatabaseFault) {
        if let Some(database) = &mut self.keepers.database
            && database.hosts().contains(&host)
            && self.keepers.machines.runs(self.world, host)
        {
            database.inject(fault, host, self.world, &mut self.keepers.chance);
        }
    }

    /// A round that mixes faults of the database with other faults and with commands.
    fn disturb_database(&mut self) -> Check {
        for _ in 0..=self.prng.below(EVENTS_MAX) {
            let host = self.draw_copy_host();
            match self.prng.below(12) {
                0..6 => self.inject_database_fault(host),
                6 | 7 => self.inject_machine_fault(host)?,
                8 => self.inject_network_fault(host),
                9 => self.inject_work_fault(host),
                10 => self.heal(),
                _ => self.operate(host)?,
            }
            let most = one_of(&mut self.prng, &EVENT_GAP_SECONDS_MAX);
            self.run_for_up_to(Duration::from_secs(most))?;
        }

        let victim = self.draw_copy_host();
        if self.once_in(3) { self.lose_for_good(victim) } else { Ok(()) }
    }

    /// A round in which each fault comes in the midst of a task that an earlier one has caused.
    fn interrupt_tasks(&mut self, victim: usize) -> Check {
        self.provoke_tasks(victim);
        for _ in 0..=self.prng.below(EVENTS_MAX / 2) {
            let Some(busy) = self.await_some_task()? else { break };
            let host = if self.once_in(3) { self.draw_copy_host() } else { busy };
            let span = self.seconds_up_to(3);
            match self.prng.below(6) {
                0 | 1 => self.keepers.machines.reboot(self.world, host, span),
                2 => self.keepers.kill(self.world, host, MAIN_SERVICE, span),
                3 => self.inject_machine_fault(host)?,
                4 => self.inject_network_fault(host),
                _ => self.inject_database_fault(host),
            }
            self.run_for_up_to(TASK_WAIT / 3)?;
            self.heal();
        }
        Ok(())
    }

    /// Causes a failover or the loss of the standby, after which the cluster repairs itself.
    pub(super) fn provoke_tasks(&mut self, host: usize) {
        let span = self.seconds_up_to(15);
        match (self.prng.below(4), self.service_with_copies(host)) {
            (0, Some(service)) => self.move_service(host, &service.name, MoveTarget::Elsewhere),
            (1, _) => self.afflict_database(host, DatabaseFault::Crash),
            _ => self.keepers.machines.reboot(self.world, host, span),
        }
    }

    /// Waits until a keeper is carrying out one of a random choice of tasks, and returns its host.
    pub(super) fn await_some_task(&mut self) -> Result<Option<usize>, Violation> {
        let mut tasks = TASKS.to_vec();
        tasks.retain(|task| matches!(task, Task::FinishPairing) || self.once_in(3));
        let Some((host, task)) = self.await_task(&tasks)? else { return Ok(None) };
        self.world.coverage.count_one(CoveragePoint::InterruptedTasks);

        // A task that takes seconds is hit anywhere, and not only at its beginning.
        let is_long = matches!(task, Task::Rewind | Task::Copy);
        self.run_for_up_to(if is_long { TASK_WAIT / 5 } else { TASK_POLL_INTERVAL * 4 })?;
        Ok(Some(host))
    }

    /// Returns the host that has begun one of these tasks, and which. `None` if none does in time.
    pub(super) fn await_task(
        &mut self,
        tasks: &[Task],
    ) -> Result<Option<(usize, Task)>, Violation> {
        let end = self.world.now + nanos(TASK_WAIT);
        while self.world.now < end {
            self.run_for(TASK_POLL_INTERVAL)?;
            for host in self.copy_hosts().unwrap_or_default() {
                if let Some(task) = self.keepers.database_task(host)
                    && tasks.contains(&task)
                    && self.keepers.machines.runs(self.world, host)
                {
                    return Ok(Some((host, task)));
                }
            }
        }
        Ok(None)
    }
}
