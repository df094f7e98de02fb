//! The I/O that `cman-services`, the *keeper*, does for a replicated PostgreSQL. The real
//! [`Service`] makes all decisions.
//!
//! The keeper carries out one *task* at a time, and then reads the state of the server. A task
//! consists of several [`Operation`]s with pauses between them. So a crash can cut it anywhere, and
//! a reading can be out of date when it arrives.

use cman_service::{
    Input, Service,
    copies::CopyInput,
    postgresql::{PostgresqlInput, Reading, RecordState, Role, Task},
};
use cman_types::Instant;
use core::time::Duration;

use super::{
    Database, Order,
    instance::{Instance, Phase, Server},
    operations::{Context, Operation, Progress, Transfer},
    wal::SEGMENT_BYTES,
};
use crate::{
    coverage::CoveragePoint,
    locks::{Chance, Surroundings},
};

/// The usual limit of the pause between two operations, and the rare one of a busy machine.
const PAUSE_MAX: Duration = Duration::from_millis(40);
const LONG_PAUSE_MAX: Duration = Duration::from_millis(800);
const LONG_PAUSE_ONCE_IN: u64 = 40;
const CHECKPOINT_TIME_MAX: Duration = Duration::from_secs(2);

/// The checkpoints that run in the background after a promotion, and when a pairing begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Checkpoints {
    #[default]
    NotNeeded,
    Due,
    /// They run on the server that was launched at `server`, and end at `end` at the earliest.
    Running {
        server: Instant,
        end: Instant,
    },
    Done,
}

/// A task that is being carried out.
#[derive(Debug)]
struct Running {
    task: Task,
    /// The generation of the service when the task began.
    generation: u64,
    /// The operations that are left.
    operations: &'static [Operation],
    /// When the first of them begins, or else when the result arrives.
    next_at: Instant,
    transfer: Option<Transfer>,
    outcome: Result<(), String>,
    reading: Option<Reading>,
}

/// The state of that I/O for one service.
#[derive(Debug, Default)]
pub(in crate::locks) struct Driver {
    running: Option<Running>,
    checkpoints: Checkpoints,
}

impl Driver {
    pub(in crate::locks) fn task(&self) -> Option<Task> {
        self.running.as_ref().map(|running| running.task)
    }

    /// Whether [`Self::poll`] has something to do.
    pub(in crate::locks) fn is_due(&self, now: Instant) -> bool {
        self.running.as_ref().is_some_and(|running| now >= running.next_at)
    }

    pub(in crate::locks) fn begin(
        &mut self,
        task: Task,
        generation: u64,
        host: usize,
        around: &mut Surroundings<'_>,
    ) {
        let Some(database) = &mut around.database else { return };
        debug_assert!(self.running.is_none(), "{task:?} begins during {:?}", self.running);
        if task != Task::Read {
            around.world.log(host, || format!("begins {task:?} for PostgreSQL"));
        }

        // Like the real keeper, this installs the settings if an earlier keeper has ended just
        // after storing the record.
        let instance = &mut database.instances[host];
        if instance.state_in(generation).is_some_and(|state| state != RecordState::Copying) {
            instance.installed = Some(generation);
        }
        match task {
            Task::Stop { .. } => self.checkpoints = Checkpoints::NotNeeded,
            Task::Promote | Task::BeginPairing => self.checkpoints = Checkpoints::Due,
            Task::FinishPairing => around.world.coverage.count_one(CoveragePoint::Pairings),
            Task::Rewind | Task::Copy => database.renewals += 1,
            _ => {}
        }

        self.running = Some(Running {
            task,
            generation,
            operations: Operation::all_of(task),
            next_at: around.now + draw_pause(around.chance),
            transfer: None,
            outcome: Ok(()),
            reading: None,
        });
    }

    /// Continues the task, and passes on its result and the commands of the operator.
    pub(in crate::locks) fn poll(
        &mut self,
        service: &mut Service,
        host: usize,
        around: &mut Surroundings<'_>,
    ) {
        let Surroundings { world, machines, database: Some(database), now, chance, .. } = around
        else {
            return;
        };
        let now = *now;
        pass_on_order(database, host, service, now);

        while let Some(running) = self.running.as_mut().filter(|running| now >= running.next_at) {
            if let Some(reading) = running.reading.take() {
                let outcome = running.outcome.clone();
                self.running = None;
                let done = PostgresqlInput::Done { outcome, reading: Ok(reading) };
                return service.handle(now, Input::Postgresql(done));
            }

            let Some((&operation, rest)) = running.operations.split_first() else {
                let instance = &mut database.instances[host];
                self.checkpoints.advance(instance, now, chance);
                let has_checkpointed = self.checkpoints == Checkpoints::Done;
                running.reading = Some(read(instance, running.generation, has_checkpointed, now));
                // Like the real keeper, this makes up for a reload that an earlier one has missed.
                if instance.answering_server(now).is_some() && !has_present_settings(instance) {
                    instance.reload(now, chance);
                }
                running.next_at = now + draw_pause(chance);
                continue;
            };

            let mut context = Context {
                has_path: database.has_path(world, machines),
                database,
                world,
                chance,
                host,
                now,
                waited: now.since(running.next_at),
                generation: running.generation,
                transfer: &mut running.transfer,
            };
            running.operations = match context.attempt(operation) {
                Progress::Waits => return,
                Progress::HasCopied(percent) => {
                    let progress = PostgresqlInput::Progress(percent);
                    return service.handle(now, Input::Postgresql(progress));
                }
                Progress::Done => rest,
                Progress::EndsTask(outcome) => {
                    running.outcome = outcome;
                    &[Operation::AwaitAnswer]
                }
            };
            running.next_at = now + draw_pause(chance);
        }
    }
}

fn draw_pause(chance: &mut Chance) -> Duration {
    let most = if chance.once_in(LONG_PAUSE_ONCE_IN) { LONG_PAUSE_MAX } else { PAUSE_MAX };
    chance.at_most(most)
}

fn pass_on_order(database: &mut Database, host: usize, service: &mut Service, now: Instant) {
    let generation = service.pair().map(|pair| pair.replication.generation);
    let input = match database.order {
        Some((to, Order::Retry)) if to == host => Input::Retry,
        Some((to, Order::Choose(chosen_for))) if to == host && generation == Some(chosen_for) => {
            Input::Copy(CopyInput::AcceptLoss)
        }
        _ => return,
    };
    database.order = None;
    service.handle(now, input);
}

fn has_present_settings(instance: &Instance) -> bool {
    let in_files = instance.replication_in_files();
    instance.server.as_ref().is_some_and(|server| server.replicates_in == in_files)
}

impl Checkpoints {
    /// The checkpoints begin when a primary has read its present settings. They end only when the
    /// checkpointer has seen those settings too, and makes commits wait accordingly.
    fn advance(&mut self, instance: &mut Instance, now: Instant, chance: &mut Chance) {
        let Some(server) = instance.answering_server(now) else { return };
        let has_checkpointer_run = now >= instance.troubles.stalls_checkpointer_until
            && server.makes_commits_wait == server.replicates_in.is_some();
        match *self {
            Self::Due if !server.is_standby && has_present_settings(instance) => {
                let end = now + chance.at_most(CHECKPOINT_TIME_MAX);
                *self = Self::Running { server: server.launches_at, end };
            }
            Self::Running { server: launched_at, .. } if launched_at != server.launches_at => {
                *self = Self::Due;
            }
            Self::Running { end, .. } if now >= end && has_checkpointer_run => {
                instance.checkpoint();
                *self = Self::Done;
            }
            _ => {}
        }
    }
}

/// What the keeper finds out about an instance.
fn read(instance: &Instance, generation: u64, has_checkpointed: bool, now: Instant) -> Reading {
    let reading = match &instance.server {
        None => Reading::default(),
        // Until a server accepts connections, only the number of its present segment can be seen.
        Some(server) if server.phase != Phase::Ready => {
            let is_replaying = server.phase == Phase::Starting && now >= server.launches_at;
            let replayed = is_replaying.then_some(server.replayed / SEGMENT_BYTES);
            Reading { role: Role::Starting, replayed, ..Reading::default() }
        }
        Some(_) if instance.is_hanging(now) => {
            let problem = Some("PostgreSQL does not answer".to_owned());
            Reading { role: Role::Silent, problem, ..Reading::default() }
        }
        Some(server) => Reading { has_checkpointed, ..query(instance, server, generation) },
    };

    // Without a data directory, only a record of an unfinished copy counts.
    let record = instance
        .record
        .filter(|record| instance.data.is_some() || record.state == RecordState::Copying);
    Reading { record, ..reading }
}

fn query(instance: &Instance, server: &Server, generation: u64) -> Reading {
    let problem = match instance.state_in(generation) {
        Some(_) if server.is_replay_paused => Some("its replay is paused"),
        Some(RecordState::Paired) if server.replicates_in != Some(generation) => {
            Some("a setting of cman is not in force")
        }
        _ => None,
    };
    let knows_position = !server.is_standby || server.has_asked_for_wal;
    let follower = server.downstream.filter(|standby| standby.generation == generation);
    Reading {
        role: if server.is_standby { Role::Standby } else { Role::Primary },
        position: if knows_position { instance.data.map(|data| data.end.offset) } else { None },
        replayed: server.is_standby.then_some(server.replayed),
        awaits_wal: server.is_standby
            && instance.data.is_some_and(|data| server.replayed == data.end.offset),
        is_streaming: server.upstream.is_some(),
        follower: follower.map(|standby| standby.progress),
        problem: problem.map(str::to_owned),
        ..Reading::default()
    }
}
