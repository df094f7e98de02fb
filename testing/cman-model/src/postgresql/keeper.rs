//! The part of the PostgreSQL model that describes the keepers (PG-03 to PG-05), which the
//! [introduction of the model](super) presents.
//!
//! Each node has a cluster lock for its copy of the data, its *copy lock*. A *token* is the number
//! that identifies one grant of that lock. When the partner has seen the copy catch up, the partner
//! confirms the token. The node is then *confirmed* until it loses the lock.
//!
//! To *go alone* is to let commits stop waiting for the partner. A node first *seizes* (takes) the
//! partner's copy lock, so that the partner is no longer confirmed. The node then stores the
//! *mark*, a record that its own copy has every commit. It keeps the mark until it has *paired*
//! again, which means that commits wait for the partner and the partner has caught up.
//!
//! A real keeper needs a reason to release a lock or to go alone, such as a timeout. The model's
//! keeper may do so at any time. And what a real keeper last saw of its partner may be of any age,
//! so the model's keeper pairs without having seen the partner's token.

use super::{
    Mutant, Node, Transition,
    daemon::Token,
    repair::Repair,
    require,
    server::{Record, Role},
};

/// What a keeper does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeeperStep {
    /// It is granted its own copy lock, with a new token (PG-03).
    TakeCopyLock,
    /// It releases that lock, because its copy is not intact, or the partner asks for it (DR-04).
    ReleaseCopyLock,
    /// It sees the partner flush its WAL, and confirms the token that it had noted (PG-04).
    Confirm,
    /// It is granted the lock of the service, which becomes active.
    StartService,
    /// It ends the service, and releases its lock. The server may remain a primary (PG-06).
    StopService,
    /// It is granted the partner's copy lock (DR-07).
    Seize,
    /// It stores the record *alone*, and commits stop waiting (PG-05).
    GoAlone,
    /// It makes its standby a primary (PG-05).
    Promote,
    /// It stores the record *pairing* (PG-04).
    BeginPairing,
    /// It sees the partner flush a position that was read after the checkpoints.
    ReachTarget,
    /// It stores the record *paired*.
    FinishPairing,
    /// It ends, and a new keeper begins. The server keeps running.
    Restart,
}

impl KeeperStep {
    pub(super) const ALL: [Self; 12] = [
        Self::TakeCopyLock,
        Self::ReleaseCopyLock,
        Self::Confirm,
        Self::StartService,
        Self::StopService,
        Self::Seize,
        Self::GoAlone,
        Self::Promote,
        Self::BeginPairing,
        Self::ReachTarget,
        Self::FinishPairing,
        Self::Restart,
    ];
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Service {
    Idle,
    Held,
    /// The keeper has not noticed yet that its lock is lost. It gets no grant before it has.
    Lost,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Keeper {
    service: Service,
    holds_copy_lock: bool,
    is_confirmed: bool,
    /// Whether it confirms the partner's present token, and the partner has not seen that yet.
    confirms: bool,
    /// Whether it has seized the partner's copy lock, and is about to go alone.
    has_seized: bool,
    /// Whether it is pairing, and has seen the partner catch up.
    is_at_target: bool,
    pub(super) repair: Repair,
}

impl Keeper {
    pub(super) const NEW: Self = Self {
        service: Service::Idle,
        holds_copy_lock: false,
        is_confirmed: false,
        confirms: false,
        has_seized: false,
        is_at_target: false,
        repair: Repair::None,
    };

    pub(super) fn is_active(&self) -> bool {
        self.service != Service::Idle
    }

    pub(super) fn holds_service(&self) -> bool {
        self.service == Service::Held
    }

    pub(super) const fn holds_copy_lock(&self) -> bool {
        self.holds_copy_lock
    }
}

impl Node {
    /// Whether the keeper believes that its copy has every commit (PG-04).
    pub(super) fn is_current(&self) -> bool {
        let record = self.server.record;
        record.is_mark() || (record == Record::Paired && self.keeper.is_confirmed)
    }

    fn is_active_primary(&self) -> bool {
        self.keeper.is_active() && self.server.role == Role::Primary
    }

    fn can_get_grant(&self) -> bool {
        self.daemon.can_grant() && self.keeper.service != Service::Lost
    }
}

impl Transition<'_> {
    pub(super) fn run_keeper(&mut self, step: KeeperStep) -> Option<()> {
        // A keeper carries out one task on its server at a time, so a repair keeps it from most
        // steps. But its locks come and go independently of that task, so `StartService` and
        // `Seize` are not excluded here. Their own conditions have to rule out a copy under repair.
        let is_repairing = self.own.keeper.repair != Repair::None;
        match step {
            KeeperStep::ReleaseCopyLock => self.release_copy_lock(),
            KeeperStep::Restart => self.restart_keeper(),
            KeeperStep::StopService => self.stop_service(),
            KeeperStep::StartService => self.start_service()?,
            KeeperStep::Seize => self.seize()?,
            _ if is_repairing => return None,
            KeeperStep::TakeCopyLock => self.take_copy_lock()?,
            KeeperStep::Confirm => self.confirm()?,
            KeeperStep::GoAlone => self.go_alone()?,
            KeeperStep::Promote => self.promote()?,
            KeeperStep::BeginPairing => self.begin_pairing()?,
            KeeperStep::ReachTarget => self.reach_target()?,
            KeeperStep::FinishPairing => {
                require(self.own.keeper.is_at_target)?;
                self.own.keeper.is_at_target = false;
                self.own.server.record = Record::Paired;
            }
        }
        Some(())
    }

    fn take_copy_lock(&mut self) -> Option<()> {
        let has_right_role = self.own.server.role == Role::Standby || self.own.is_active_primary();
        require(has_right_role && self.own.can_get_grant())?;
        self.own.keeper.holds_copy_lock = true;
        Some(())
    }

    /// The token never returns, so nothing that names it has any further effect.
    pub(super) fn release_copy_lock(&mut self) {
        self.own.keeper.holds_copy_lock = false;
        self.own.keeper.is_confirmed &= self.has_mutant(Mutant::ConfirmationOutlivesLock);
        self.partner.keeper.confirms = false;
        self.partner.daemon.outdate_token();
    }

    fn confirm(&mut self) -> Option<()> {
        let is_paired = self.own.server.record == Record::Paired;
        require(is_paired || self.has_mutant(Mutant::ConfirmsWithMark))?;
        require(!self.own.keeper.has_seized || self.has_mutant(Mutant::ConfirmsAfterSeizure))?;
        require(self.own.daemon.partner().token == Token::Present)?;
        if !self.has_mutant(Mutant::ConfirmsWithoutTarget) {
            self.stream_to_partner()?;
        }
        // `confirms` stands for a confirmation that is still on its way. A partner that is already
        // confirmed would learn nothing from another one, so none is recorded.
        self.own.keeper.confirms = !self.partner.keeper.is_confirmed;
        Some(())
    }

    pub(super) fn accept_confirmation(&mut self) {
        self.own.keeper.is_confirmed |= core::mem::take(&mut self.partner.keeper.confirms);
    }

    fn counts_as_current(&self) -> bool {
        self.own.is_current() || self.has_mutant(Mutant::EachStandbyIsCurrent)
    }

    fn start_service(&mut self) -> Option<()> {
        require(self.own.server.role == Role::Standby && self.counts_as_current())?;
        require(self.own.can_get_grant() && !self.own.daemon.partner().holds_service)?;
        self.own.keeper.service = Service::Held;
        Some(())
    }

    fn stop_service(&mut self) {
        let keeper = &mut self.own.keeper;
        keeper.service = Service::Idle;
        keeper.has_seized = false;
        keeper.is_at_target = false;
    }

    fn seize(&mut self) -> Option<()> {
        require(self.own.server.record == Record::Paired && self.own.can_get_grant())?;
        require(self.own.keeper.is_active() || self.has_mutant(Mutant::FormerHolderGoesAlone))?;
        require(self.own.server.role == Role::Primary || self.counts_as_current())?;
        if !self.has_mutant(Mutant::GoesAloneWithoutSeizure) {
            self.grant_seizure()?;
        }

        self.own.keeper.has_seized = true;
        self.own.keeper.confirms = false;
        Some(())
    }

    fn go_alone(&mut self) -> Option<()> {
        // A node that is pairing still has the mark, and has confirmed nobody.
        require(self.own.keeper.has_seized || self.own.server.record == Record::Pairing)?;
        self.own.keeper.has_seized = false;
        self.own.keeper.is_at_target = false;
        self.own.server.record = Record::Alone;
        self.own.server.commits_wait = false;
        Some(())
    }

    fn promote(&mut self) -> Option<()> {
        require(self.own.keeper.is_active() && self.own.server.role == Role::Standby)?;
        require(self.own.server.record == Record::Alone)?;
        self.promote_server();
        Some(())
    }

    fn begin_pairing(&mut self) -> Option<()> {
        require(self.own.is_active_primary() && self.own.server.record == Record::Alone)?;
        self.own.server.record = Record::Pairing;
        Some(())
    }

    fn reach_target(&mut self) -> Option<()> {
        require(self.own.is_active_primary() && self.own.server.record == Record::Pairing)?;
        require(self.own.server.commits_wait || self.has_mutant(Mutant::PairsWithoutCheckpoints))?;
        if !self.has_mutant(Mutant::PairsWithoutTarget) {
            self.stream_to_partner()?;
        }
        self.own.keeper.is_at_target = true;
        Some(())
    }

    /// The daemon takes all locks away (LK-03).
    pub(super) fn end_tenure(&mut self) {
        self.release_copy_lock();
        if self.own.keeper.holds_service() {
            self.own.keeper.service = Service::Lost;
        }
    }

    pub(super) fn restart_keeper(&mut self) {
        self.release_copy_lock();
        self.own.keeper = Keeper::NEW;
    }
}
