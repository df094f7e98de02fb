//! The part of the PostgreSQL model that replaces a copy by the data of the partner (PG-07).
//!
//! A rewind and a new copy are the same here: both read the partner's data, discard the old data,
//! and install the new. The old server may go on streaming until its data is discarded, so the new
//! data can lack commits that the old had.
//!
//! A real keeper also needs its partner's report that it runs the service alone. That report may be
//! of any age, so the model does not rely on it.

use super::{
    Mutant, Transition, require,
    server::{Record, Role},
};

/// What a keeper does to repair its copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairStep {
    /// It decides on a repair, unless its record says that only this copy has every commit.
    Begin,
    /// It reads the data of the partner, which has to be a primary.
    Fetch,
    /// It stores the record *copying*, stops the server, and discards the old data.
    Discard,
    /// It stores the record *paired*, and starts a standby on the new data.
    Install,
}

impl RepairStep {
    pub(super) const ALL: [Self; 4] = [Self::Begin, Self::Fetch, Self::Discard, Self::Install];
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Repair {
    None,
    Begun,
    Fetched { lacks_commit: bool },
}

impl Repair {
    /// The new data does not get a commit that is acknowledged after it was read.
    pub(super) const fn miss_commit(&mut self) {
        if let Self::Fetched { lacks_commit } = self {
            *lacks_commit = true;
        }
    }
}

impl Transition<'_> {
    pub(super) fn run_repair(&mut self, step: RepairStep) -> Option<()> {
        match (step, self.own.keeper.repair) {
            (RepairStep::Begin, Repair::None) => self.begin_repair()?,
            (RepairStep::Fetch, Repair::Begun) => {
                let source = self.partner.server;
                require(source.role == Role::Primary)?;
                self.own.keeper.repair = Repair::Fetched { lacks_commit: source.lacks_commit };
            }
            (RepairStep::Discard, Repair::Fetched { .. }) => {
                let server = &mut self.own.server;
                server.record = Record::Copying;
                server.role = Role::Down;
                server.lacks_commit = true;
            }
            (RepairStep::Install, Repair::Fetched { lacks_commit }) => {
                let server = &mut self.own.server;
                require(server.role == Role::Down)?;
                server.record = Record::Paired;
                server.role = Role::Standby;
                server.lacks_commit = lacks_commit;
                self.own.keeper.repair = Repair::None;
            }
            _ => return None,
        }
        Some(())
    }

    fn begin_repair(&mut self) -> Option<()> {
        require(!self.own.keeper.is_active() && self.own.server.role != Role::Primary)?;
        require(
            !self.own.server.record.is_mark() || self.has_mutant(Mutant::MarkedCopyIsRepaired),
        )?;
        if !self.has_mutant(Mutant::LockIsKeptDuringRepair) {
            self.release_copy_lock();
        }
        self.own.keeper.repair = Repair::Begun;
        Some(())
    }
}
