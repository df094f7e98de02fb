//! PostgreSQL on one machine: its data directory, the files that cman keeps for it, and its server.
//!
//! The *record* says what cman knows about the copy. It also decides whether the server replicates,
//! but a running server follows it only after a reload, and its commits only once the checkpointer
//! has noticed that too. All times here are on the machine's own clock.

use cman_service::postgresql::{Follower, Record, RecordState};
use cman_types::Instant;
use core::time::Duration;

use super::wal::{Position, RECORD_BYTES, Timelines};
use crate::locks::Chance;

/// The longest time from the start of a server until it begins to replay its WAL.
const LAUNCH_TIME_MAX: Duration = Duration::from_millis(1500);
const RELOAD_TIME_MAX: Duration = Duration::from_millis(200);
const PROMOTION_TIME_MAX: Duration = Duration::from_millis(1500);
const REPLAY_BYTES_PER_SECOND: u64 = 16 << 20;
/// A checkpoint, from which the next start replays, is due after this much WAL (`max_wal_size`).
const CHECKPOINT_BYTES: u64 = 1 << 30;

/// A data directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Data {
    /// The end of the WAL that is on the disk.
    pub(super) end: Position,
    /// The WAL before this offset has been recycled.
    pub(super) oldest: u64,
    pub(super) checkpoint: u64,
    /// A server accepts connections only after it has replayed up to this offset.
    pub(super) consistent_at: u64,
    /// Whether a rewind has begun to change it, and has not finished.
    pub(super) is_damaged: bool,
}

impl Data {
    /// A directory that needs no WAL from before `end`.
    pub(super) const fn at(end: Position) -> Self {
        let offset = end.offset;
        Self { end, oldest: offset, checkpoint: offset, consistent_at: offset, is_damaged: false }
    }

    /// The primary appends to its WAL.
    pub(super) const fn write(&mut self, bytes: u64) {
        self.end.offset += bytes;
        self.consistent_at = self.end.offset;
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Phase {
    #[default]
    Starting,
    Ready,
    /// The clients are cut off, and the server exits once its standby has all WAL.
    Stopping,
}

/// The connection over which the partner streams from a server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Downstream {
    /// The generation in the name under which the partner has connected.
    pub(super) generation: u64,
    /// What the partner has last reported.
    pub(super) progress: Follower,
    pub(super) heard_at: Instant,
}

/// A running server.
#[derive(Debug, Default)]
pub(super) struct Server {
    /// All its connections end when this changes.
    pub(super) launches_at: Instant,
    pub(super) phase: Phase,
    pub(super) is_standby: bool,
    pub(super) replayed: u64,
    pub(super) is_replay_paused: bool,
    promotes_at: Option<Instant>,
    /// The generation in the standby's name, according to the settings in force. With `None`, the
    /// server has no synchronous standby, and does not stream.
    pub(super) replicates_in: Option<u64>,
    reloads_at: Option<Instant>,
    /// Whether the checkpointer has told the other processes that commits have to wait.
    pub(super) makes_commits_wait: bool,
    /// The commits before this offset have been acknowledged, or their clients are gone.
    pub(super) answered: u64,
    /// Whether it has replayed all its own WAL, and has turned to the partner for more.
    pub(super) has_asked_for_wal: bool,
    /// While it streams from the partner, when it last heard from there.
    pub(super) upstream: Option<Instant>,
    pub(super) connects_at: Instant,
    pub(super) downstream: Option<Downstream>,
}

/// Until when each fault lasts. They all outlast a boot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Troubles {
    /// No process of the server runs.
    pub(super) hangs_until: Instant,
    pub(super) stalls_checkpointer_until: Instant,
    /// A standby cannot flush what it receives.
    pub(super) stalls_flush_until: Instant,
    pub(super) cannot_start_until: Instant,
    /// The record cannot be changed, and no copy can be made.
    pub(super) cannot_store_until: Instant,
}

#[derive(Debug)]
pub(super) struct Instance {
    /// `None` between the two renames of a swap.
    pub(super) data: Option<Data>,
    pub(super) record: Option<Record>,
    /// The generation in cman's settings. Without them, this is an ordinary database.
    pub(super) installed: Option<u64>,
    pub(super) server: Option<Server>,
    pub(super) troubles: Troubles,
    /// Whether systemd is about to start the server, because the machine boots.
    is_booting: bool,
}

impl Instance {
    /// An ordinary database, as the package creates it.
    pub(super) fn new(timelines: &mut Timelines) -> Self {
        Self {
            data: Some(Data::at(timelines.create_database())),
            record: None,
            installed: None,
            server: None,
            troubles: Troubles::default(),
            is_booting: true,
        }
    }

    pub(super) fn cut_power(&mut self) {
        self.server = None;
        self.is_booting = true;
    }

    pub(super) fn is_hanging(&self, now: Instant) -> bool {
        self.server.is_some() && now < self.troubles.hangs_until
    }

    /// The server, if it accepts connections.
    pub(super) fn answering_server(&self, now: Instant) -> Option<&Server> {
        self.server.as_ref().filter(|server| server.phase == Phase::Ready && !self.is_hanging(now))
    }

    /// The state of the record, unless that is of another generation.
    pub(super) fn state_in(&self, generation: u64) -> Option<RecordState> {
        self.record.filter(|record| record.generation == generation).map(|record| record.state)
    }

    /// What a reload would make of [`Server::replicates_in`].
    pub(super) fn replication_in_files(&self) -> Option<u64> {
        let is_alone = self.record.is_some_and(|record| record.state == RecordState::Alone);
        if is_alone { None } else { self.installed }
    }

    /// `systemctl start`. With cman's settings, the unit needs a usable record, and every start is
    /// one as a standby.
    pub(super) fn start(&mut self, now: Instant, chance: &mut Chance) {
        let Some(data) = self.data.filter(|data| !data.is_damaged) else { return };
        let has_usable_record =
            self.record.is_some_and(|record| record.state != RecordState::Copying);
        let is_blocked = self.installed.is_some() && !has_usable_record;
        if self.server.is_some() || is_blocked || now < self.troubles.cannot_start_until {
            return;
        }
        self.launch(data, self.installed.is_some(), now + chance.at_most(LAUNCH_TIME_MAX));
    }

    /// One process of the server is killed. The main process then ends all others, and recovers in
    /// the role that it had.
    pub(super) fn lose_backend(&mut self, now: Instant, chance: &mut Chance) {
        if let Some((server, data)) = self.server.take().zip(self.data)
            && server.phase == Phase::Ready
        {
            self.launch(data, server.is_standby, now + chance.at_most(LAUNCH_TIME_MAX));
        }
    }

    fn launch(&mut self, data: Data, is_standby: bool, launches_at: Instant) {
        let replicates_in = self.replication_in_files();
        self.server = Some(Server {
            launches_at,
            is_standby,
            replayed: data.checkpoint,
            replicates_in,
            makes_commits_wait: replicates_in.is_some(),
            answered: data.end.offset,
            ..Server::default()
        });
    }

    pub(super) fn reload(&mut self, now: Instant, chance: &mut Chance) {
        if let Some(server) = &mut self.server {
            server.reloads_at.get_or_insert(now + chance.at_most(RELOAD_TIME_MAX));
        }
    }

    /// `pg_promote()`
    pub(super) fn promote(&mut self, now: Instant, chance: &mut Chance) {
        if let Some(server) = self.server.as_mut().filter(|server| server.is_standby) {
            server.promotes_at.get_or_insert(now + chance.at_most(PROMOTION_TIME_MAX));
            server.is_replay_paused = false;
        }
    }

    /// `CHECKPOINT`
    pub(super) const fn checkpoint(&mut self) {
        let (Some(server), Some(data)) = (&self.server, &mut self.data) else { return };
        if server.is_standby {
            data.checkpoint = server.replayed;
        } else {
            data.write(RECORD_BYTES);
            data.checkpoint = data.end.offset;
        }
    }

    /// Begins a fast shutdown.
    pub(super) fn shut_down(&mut self) {
        if self.server.as_ref().is_some_and(|server| server.phase == Phase::Ready) {
            self.checkpoint();
        }
        if let Some(server) = &mut self.server {
            server.phase = Phase::Stopping;
        }
    }

    /// Runs the server for the time `elapsed`. Returns whether it has just been promoted.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        elapsed: Duration,
        timelines: &mut Timelines,
        chance: &mut Chance,
    ) -> bool {
        if core::mem::take(&mut self.is_booting) {
            self.start(now, chance);
        }
        let in_files = self.replication_in_files();
        let (Some(server), Some(data)) = (&mut self.server, &mut self.data) else { return false };
        if now < server.launches_at || now < self.troubles.hangs_until {
            return false;
        }

        if server.reloads_at.take_if(|at| now >= *at).is_some() && server.replicates_in != in_files
        {
            server.replicates_in = in_files;
            server.upstream = None;
        }
        if now >= self.troubles.stalls_checkpointer_until {
            server.makes_commits_wait = server.replicates_in.is_some();
        }

        if server.phase == Phase::Stopping {
            let is_sent = |partner: Downstream| partner.progress.flushed >= data.end.offset;
            if server.is_standby || server.downstream.is_none_or(is_sent) {
                self.server = None;
            }
            return false;
        }

        server.replay(data, elapsed);
        let has_replayed_all = server.replayed == data.end.offset;
        let is_promoted = server.promotes_at.take_if(|at| now >= *at && has_replayed_all).is_some();
        if is_promoted {
            data.end = timelines.fork(data.end);
            data.consistent_at = data.end.offset;
            server.is_standby = false;
            server.upstream = None;
            server.answered = data.end.offset;
        }
        is_promoted
    }
}

impl Server {
    fn replay(&mut self, data: &mut Data, elapsed: Duration) {
        if self.phase == Phase::Ready && !self.is_standby {
            self.replayed = data.end.offset;
        } else if !self.is_replay_paused {
            let reach = self.replayed + bytes_in(elapsed, REPLAY_BYTES_PER_SECOND);
            self.replayed = reach.min(data.end.offset);
        }

        if self.replayed >= data.consistent_at {
            self.phase = Phase::Ready;
            data.consistent_at = self.replayed;
        }
        if self.replayed >= data.checkpoint + CHECKPOINT_BYTES {
            data.checkpoint = self.replayed;
        }
    }
}

/// How many bytes are processed in a time at this rate.
pub(super) fn bytes_in(time: Duration, bytes_per_second: u64) -> u64 {
    u64::try_from(time.as_micros() * u128::from(bytes_per_second) / 1_000_000).unwrap_or(u64::MAX)
}
