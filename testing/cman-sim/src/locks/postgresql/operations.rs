//! The steps of the tasks that `cman-services` carries out on a simulated PostgreSQL. They have the
//! order and the time limits of those in `bins/cman-keeper/src/postgresql`.
//!
//! The *record* is what cman has stored about a copy. A *renewal* is a rewind or a new copy, for
//! which the data is *transferred* from the partner.

use cman_service::postgresql::{Record, RecordState, Task};
use cman_types::Instant;
use core::time::Duration;

use super::{
    Database,
    instance::{Data, Instance, Phase},
    streaming::RECEIVER_TIMEOUT,
};
use crate::{coverage::CoveragePoint, locks::Chance, world::World};

/// The limit for a query, for a connection to the partner, and for the checkpoint before a stop.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long each way of stopping gets before the next one is used.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);
const PROMOTION_WAIT: Duration = Duration::from_secs(1);
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(12);
/// One in this many transfers fails for no reason that the simulation knows.
const TRANSFER_FAILS_ONCE_IN: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    /// Waits for a server that hangs, as each query does.
    AwaitAnswer,
    /// Changes the state of the record.
    SetState(RecordState),
    /// Replaces the record by one of the present generation.
    Store(RecordState),
    RequireCompleteCopy,
    InstallSettings,
    Reload,
    Start,
    BeginFastStop,
    AwaitFastStop,
    StopImmediately,
    Promote,
    AwaitPromotion,
    /// Fails unless the partner is a primary that accepts this node's connections.
    ReachPartner,
    BeginRewind,
    Rewind,
    /// `pg_basebackup` into a new directory.
    Fetch,
    RemoveOldData,
    MoveNewData,
}

impl Operation {
    pub(super) const fn all_of(task: Task) -> &'static [Self] {
        use Operation::*;
        use RecordState::{Alone, Copying, Paired, Pairing};
        match task {
            Task::Read | Task::EndQueries | Task::DeleteReplaced => &[AwaitAnswer],
            Task::Adopt => {
                &[RequireCompleteCopy, Store(Alone), InstallSettings, Reload, AwaitAnswer]
            }
            Task::Start => &[Start, AwaitAnswer],
            Task::Stop { is_orderly: true } => {
                &[AwaitAnswer, BeginFastStop, AwaitFastStop, StopImmediately]
            }
            Task::Stop { is_orderly: false } => &[StopImmediately],
            Task::GoAlone => &[SetState(Alone), Reload, AwaitAnswer],
            Task::Promote => &[AwaitAnswer, Promote, AwaitPromotion],
            Task::BeginPairing => &[SetState(Pairing), Reload, AwaitAnswer],
            Task::FinishPairing => &[SetState(Paired), AwaitAnswer],
            Task::Rewind => &[
                ReachPartner,
                SetState(Copying),
                BeginFastStop,
                AwaitFastStop,
                StopImmediately,
                BeginRewind,
                Rewind,
                SetState(Paired),
            ],
            Task::Copy => &[
                ReachPartner,
                Fetch,
                BeginFastStop,
                AwaitFastStop,
                StopImmediately,
                RemoveOldData,
                Store(Copying),
                InstallSettings,
                MoveNewData,
                SetState(Paired),
            ],
        }
    }
}

/// The result of an attempt at an operation.
#[derive(Debug)]
pub(super) enum Progress {
    Waits,
    /// A new copy has reached this percentage, and goes on.
    HasCopied(u8),
    Done,
    /// The remaining operations are skipped, and the task has this outcome.
    EndsTask(Result<(), String>),
}

impl Progress {
    fn failed(problem: &str) -> Self {
        Self::EndsTask(Err(problem.to_owned()))
    }
}

/// The transfer of a renewal.
#[derive(Debug)]
pub(super) struct Transfer {
    /// When the partner's server was launched. A later one knows nothing of the connection.
    server: Instant,
    time: Duration,
    is_doomed: bool,
    /// The new data directory, as far as it is known yet.
    data: Data,
}

/// What an operation works on.
pub(super) struct Context<'a> {
    pub(super) database: &'a mut Database,
    pub(super) world: &'a mut World,
    pub(super) chance: &'a mut Chance,
    pub(super) host: usize,
    pub(super) has_path: bool,
    /// The time on the host, and how long ago the operation has begun.
    pub(super) now: Instant,
    pub(super) waited: Duration,
    pub(super) generation: u64,
    pub(super) transfer: &'a mut Option<Transfer>,
}

impl Context<'_> {
    pub(super) fn attempt(&mut self, operation: Operation) -> Progress {
        let Self { now, waited, generation, .. } = *self;
        let instance = &mut self.database.instances[self.host];
        let is_hanging = instance.is_hanging(now);
        let is_running = instance.server.is_some();
        let is_standby = instance.server.as_ref().is_some_and(|server| server.is_standby);

        match operation {
            Operation::AwaitAnswer if is_hanging && waited < ANSWER_TIMEOUT => {
                return Progress::Waits;
            }
            Operation::AwaitFastStop if is_running && waited < STOP_TIME_MAX => {
                return Progress::Waits;
            }
            Operation::AwaitPromotion if is_standby && waited < PROMOTION_WAIT => {
                return Progress::Waits;
            }
            Operation::AwaitAnswer | Operation::AwaitFastStop | Operation::AwaitPromotion => {}

            Operation::SetState(_) | Operation::Store(_) | Operation::Fetch
                if now < instance.troubles.cannot_store_until =>
            {
                return Progress::failed("its disk has an error");
            }
            Operation::SetState(state) => match &mut instance.record {
                Some(record) => record.state = state,
                None => return Progress::failed("its record has disappeared"),
            },
            Operation::Store(state) => instance.record = Some(Record { generation, state }),
            Operation::RequireCompleteCopy => {
                let is_copying =
                    instance.record.is_some_and(|old| old.state == RecordState::Copying);
                if is_copying || instance.data.is_none() {
                    return Progress::failed("its copy is incomplete");
                }
            }
            Operation::InstallSettings => instance.installed = Some(generation),
            Operation::Reload => instance.reload(now, self.chance),

            Operation::Start => instance.start(now, self.chance),
            Operation::BeginFastStop => instance.shut_down(),
            // A server that hangs ignores all signals but the last.
            Operation::StopImmediately if is_hanging && waited < STOP_TIME_MAX => {
                return Progress::Waits;
            }
            Operation::StopImmediately => instance.server = None,
            Operation::Promote if instance.answering_server(now).is_none() => {
                return Progress::failed("PostgreSQL does not answer");
            }
            Operation::Promote => instance.promote(now, self.chance),

            Operation::ReachPartner => return self.reach_partner(),
            Operation::BeginRewind => return self.begin_rewind(),
            Operation::Rewind => return self.rewind(),
            Operation::Fetch => return self.fetch(),
            Operation::RemoveOldData => {
                if let Some(record) = &mut instance.record
                    && record.generation == generation
                {
                    record.state = RecordState::Copying;
                }
                instance.data = None;
            }
            Operation::MoveNewData => {
                instance.data = self.transfer.as_ref().map(|transfer| transfer.data);
                self.world.coverage.count_one(CoveragePoint::NewCopies);
            }
        }
        Progress::Done
    }

    /// The partner's instance, unless this host gets no answer from there, not even a refusal.
    fn partner(&self) -> Option<&Instance> {
        let host = self.database.partner(self.host);
        let instance = &self.database.instances[host];
        let is_hanging = instance.is_hanging(self.world.hosts[host].clock.local(self.world.now));
        (self.has_path && !is_hanging).then_some(instance)
    }

    fn reach_partner(&mut self) -> Progress {
        let Some(partner) = self.partner() else {
            let is_in_time = self.waited < ANSWER_TIMEOUT;
            return if is_in_time { Progress::Waits } else { Progress::failed("no answer") };
        };
        // An ordinary database does not have cman's role.
        let primary = partner.server.as_ref().filter(|server| {
            partner.installed.is_some() && server.phase == Phase::Ready && !server.is_standby
        });
        let Some((server, data)) = primary.map(|server| server.launches_at).zip(partner.data)
        else {
            return Progress::failed("the partner refuses the connection");
        };

        let time = self.chance.at_most(TRANSFER_TIME_MAX);
        let is_doomed = self.chance.once_in(TRANSFER_FAILS_ONCE_IN);
        *self.transfer = Some(Transfer { server, time, is_doomed, data: Data::at(data.end) });
        Progress::Done
    }

    /// Returns the partner's data directory once the transfer is complete, and an error if it has
    /// broken off.
    fn await_transfer(&self) -> Result<Option<Data>, ()> {
        let transfer = self.transfer.as_ref().ok_or(())?;
        let Some(partner) = self.partner() else {
            return if self.waited < transfer.time + RECEIVER_TIMEOUT { Ok(None) } else { Err(()) };
        };

        let server = partner.server.as_ref().ok_or(())?;
        let is_over = self.waited >= transfer.time;
        let is_connected = server.launches_at == transfer.server && server.phase == Phase::Ready;
        if !is_connected || (is_over && transfer.is_doomed) {
            return Err(());
        }
        Ok(if is_over { partner.data } else { None })
    }

    fn fetch(&mut self) -> Progress {
        match (self.await_transfer(), &mut self.transfer) {
            // The copy brings all WAL that was written while it was made.
            (Ok(Some(source)), Some(transfer)) => {
                transfer.data =
                    Data { end: source.end, consistent_at: source.end.offset, ..transfer.data };
                Progress::Done
            }
            (Ok(None), Some(transfer)) => {
                let percent = self.waited.as_millis() * 100 / transfer.time.as_millis().max(1);
                // Each new percentage becomes a report to the cluster, so there are only a few.
                Progress::HasCopied(u8::try_from(percent.min(99) / 25 * 25).unwrap_or(0))
            }
            _ => Progress::failed("pg_basebackup has failed"),
        }
    }

    /// `pg_rewind` looks for the point at which the copies have diverged. Each `EndsTask` here is a
    /// failure of that program. The task still succeeds, because the record then calls for a new
    /// copy.
    fn begin_rewind(&mut self) -> Progress {
        let partner = self.database.partner(self.host);
        let Database { instances, timelines, .. } = &mut *self.database;
        let source_oldest = instances[partner].data.map_or(u64::MAX, |data| data.oldest);
        let (Some(own), Some(transfer)) = (&mut instances[self.host].data, &mut self.transfer)
        else {
            return Progress::EndsTask(Ok(()));
        };
        let Some(fork) = timelines.common_part(own.end, transfer.data.end) else {
            return Progress::EndsTask(Ok(()));
        };

        // It finds no rewind necessary. It also does so, wrongly, if two different timelines have
        // the same number.
        if fork == own.end || timelines.have_same_number(own.end, transfer.data.end) {
            *self.transfer = None;
            return Progress::Done;
        }
        // It has to read its own WAL from that point on.
        if fork.offset < own.oldest {
            return Progress::EndsTask(Ok(()));
        }

        // The copy gets the partner's WAL. If that no longer begins before the fork, the program
        // still reports success, and the copy cannot get beyond the fork.
        let end = if source_oldest <= fork.offset { transfer.data.end } else { fork };
        transfer.data = Data { end, ..Data::at(fork) };
        own.is_damaged = true;
        Progress::Done
    }

    fn rewind(&mut self) -> Progress {
        let Some(transfer) = &self.transfer else { return Progress::Done };
        match self.await_transfer() {
            Ok(None) => Progress::Waits,
            // The server has to stream the rest before it accepts connections.
            Ok(Some(source)) => {
                let rewound = Data { consistent_at: source.end.offset, ..transfer.data };
                self.database.instances[self.host].data = Some(rewound);
                self.world.coverage.count_one(CoveragePoint::Rewinds);
                Progress::Done
            }
            Err(()) => Progress::EndsTask(Ok(())),
        }
    }
}
