//! The part of the PostgreSQL model that describes the servers, with their data and with the
//! *record* that cman stores about each copy (PG-02).
//!
//! A server sends its write-ahead log (WAL) to a standby, which is called *streaming*. Each
//! promotion begins a new *timeline* of that log.

use super::{Mutant, Node, Transition, require};

/// What a server does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerStep {
    /// It acknowledges a commit.
    Commit,
    /// Its partner flushes all its WAL.
    Stream,
    /// Its checkpointer reads the settings, which makes commits wait unless the record is *alone*.
    ReadSettings,
    /// It is stopped, by its keeper or by anybody else, and comes back as a standby (PG-06).
    Restart,
}

impl ServerStep {
    pub(super) const ALL: [Self; 4] =
        [Self::Commit, Self::Stream, Self::ReadSettings, Self::Restart];
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Record {
    Alone,
    Pairing,
    Paired,
    Copying,
}

impl Record {
    /// Whether the record says that this copy has every commit.
    pub(super) const fn is_mark(self) -> bool {
        matches!(self, Self::Alone | Self::Pairing)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Role {
    /// The record is *copying*. A server that is down for another reason just takes no steps.
    Down,
    Standby,
    Primary,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Server {
    pub(super) record: Record,
    pub(super) role: Role,
    /// Whether this is a primary whose commits wait for the partner.
    pub(super) commits_wait: bool,
    /// Whether the data lacks a commit that either server has acknowledged.
    pub(super) lacks_commit: bool,
    /// Whether the partner has been promoted, and this server has not followed it since.
    pub(super) is_on_old_timeline: bool,
}

impl Server {
    pub(super) const PAIRED: Self = Self {
        record: Record::Paired,
        role: Role::Standby,
        commits_wait: false,
        lacks_commit: false,
        is_on_old_timeline: false,
    };

    /// A standby that has just stored *alone* streams until it has read its settings, so the record
    /// does not matter here.
    fn can_stream_to(&self, follower: &Self) -> bool {
        self.role != Role::Down && !self.is_on_old_timeline && follower.role == Role::Standby
    }
}

impl Node {
    pub(super) fn can_acknowledge(&self, partner: &Self) -> bool {
        let server = &self.server;
        server.role == Role::Primary
            && (!server.commits_wait || server.can_stream_to(&partner.server))
    }
}

impl Transition<'_> {
    pub(super) fn run_server(&mut self, step: ServerStep) -> Option<()> {
        let server = self.own.server;
        match step {
            ServerStep::Commit => self.commit()?,
            ServerStep::Stream => self.stream_to_partner()?,
            ServerStep::ReadSettings => {
                require(server.role == Role::Primary && server.record != Record::Alone)?;
                self.own.server.commits_wait = true;
            }
            ServerStep::Restart => self.restart_server(),
        }
        Some(())
    }

    fn commit(&mut self) -> Option<()> {
        require(self.own.can_acknowledge(self.partner))?;
        if self.own.server.commits_wait {
            self.stream_to_partner()?;
        } else {
            self.partner.server.lacks_commit = true;
        }
        self.partner.keeper.repair.miss_commit();
        Some(())
    }

    pub(super) fn stream_to_partner(&mut self) -> Option<()> {
        let follower = &mut self.partner.server;
        require(self.own.server.can_stream_to(follower))?;
        follower.lacks_commit &= self.own.server.lacks_commit;
        follower.is_on_old_timeline = false;
        Some(())
    }

    pub(super) const fn promote_server(&mut self) {
        self.own.server.role = Role::Primary;
        self.partner.server.is_on_old_timeline = true;
    }

    fn restart_server(&mut self) {
        let server = &mut self.own.server;
        if server.role == Role::Primary {
            server.role = Role::Standby;
            server.commits_wait = false;
        }
    }

    pub(super) fn reboot_server(&mut self) {
        self.restart_server();
        if self.has_mutant(Mutant::MarkIsNotSynced) && self.own.server.record.is_mark() {
            self.own.server.record = Record::Paired;
        }
    }
}
