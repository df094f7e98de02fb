//! The part of the DRBD model that describes the keepers (DR-03 to DR-07). A *keeper* is the
//! program that runs the service on a node, and it must do so only on a copy that has every write.
//!
//! A keeper proves that with its *copy lock*, a cluster lock that the partner must take away before
//! it may write alone. Each grant of that lock has a new *token*. The partner *confirms* the token
//! when it sees both copies in sync. The other proof is DRBD's *mark* that the peer is outdated.
//! Before DRBD sets that mark by itself, it *calls* a handler, which asks the keeper for
//! permission.
//!
//! A *reading* is one query of DRBD's state. It shows DRBD as it was when the reading began, and
//! may end any time later. A real keeper uses each reading for three decisions. Here each decision
//! has readings of its own, which allows more orders of events with fewer states. For the same
//! reason, a keeper may give up its copy lock, refuse a call or stop the service at any time,
//! without a cause.
//!
//! An operator can *discard* a copy, whose mark then no longer counts, or *accept a loss*, which
//! lets a node start with any intact disk (DR-08).
//!
//! A *mutant* is a deliberate mistake in these rules. A `Transition` is one step of the node `own`,
//! and `partner` is the other node. A step returns `None` if it is impossible, and `require` does
//! so if its condition is false.

use super::{
    Mutant, Transition, assumptions,
    kernel::{Call, Disk, Reason, Role},
    operator::Trust,
    require,
};

/// An event in a keeper.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeeperStep {
    /// It is granted its copy lock, with a new token (DR-04).
    TakeOwnLock,
    /// It loses its copy lock with its quorum, or releases it, for example for the partner.
    LoseOwnLock,
    /// A reading ends that shows that its disk is no longer `UpToDate`, so it releases its copy
    /// lock (DR-04). The beginning of that reading changes nothing, and needs no step.
    NoticeDisk,
    /// It notes the partner's token, and begins a reading that will confirm it (DR-05).
    BeginPartnerReading,
    /// That reading ends, and the keeper publishes the confirmation.
    EndPartnerReading,
    /// It receives the partner's confirmation, which the partner may have withdrawn since.
    SeeConfirmation,
    /// It finds its copy good enough to request the service. Only a mutant relies on that.
    BecomeCandidate,
    /// It is granted the service, and begins the reading that decides on the start (DR-06).
    TakeService,
    /// That reading ends, and the keeper starts the service.
    EndStartReading,
    /// It runs `drbdadm primary` (DR-03).
    Promote,
    /// It checks the promotion, and starts the rest of the service.
    FinishStart,
    /// It stops the service and releases its lock, for a move or after a loss of quorum.
    Stop,
    /// It is granted the partner's copy lock, agrees to the call, and releases the lock (DR-07).
    AgreeToCall,
    /// It refuses the call, or the handler fails.
    RefuseCall,
    /// It restarts, and loses its copy lock. The service and a call of the handler may go on.
    Restart,
}

impl KeeperStep {
    pub(super) const ALL: [Self; 15] = [
        Self::TakeOwnLock,
        Self::LoseOwnLock,
        Self::NoticeDisk,
        Self::BeginPartnerReading,
        Self::EndPartnerReading,
        Self::SeeConfirmation,
        Self::BecomeCandidate,
        Self::TakeService,
        Self::EndStartReading,
        Self::Promote,
        Self::FinishStart,
        Self::Stop,
        Self::AgreeToCall,
        Self::RefuseCall,
        Self::Restart,
    ];
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum CopyLock {
    Free,
    Held,
}

/// How far the partner's confirmation of this node's current token has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Confirmation {
    None,
    BeingRead,
    Published,
    Seen,
}

/// Whether the keeper knows that its disk has stopped being `UpToDate`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum DiskChange {
    /// It knows, or the disk is `UpToDate`.
    None,
    Unread,
}

/// What a reading shows about this node's copy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Finding {
    /// The disk is intact, but not `UpToDate`.
    Intact,
    UpToDate,
    /// It is `UpToDate`, and has the mark.
    Marked,
    /// It is `UpToDate`, and connected to a peer that has a disk.
    Connected,
    MarkedAndConnected,
}

/// Why a keeper has allowed a start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Evidence {
    /// The node is confirmed, or has the mark.
    Current,
    /// The node is connected to a peer that has a disk, so DRBD has compared the two copies.
    Connected,
    /// The operator has accepted a loss of data.
    LossAccepted,
}

/// How far a node has come in starting the service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Service {
    Idle,
    /// It waits for the lock, and will not check again. Only a mutant does that.
    Candidate(Evidence),
    Reading(Finding),
    Starting(Evidence),
    Running,
}

impl Service {
    pub(super) const fn has_lock(self) -> bool {
        !matches!(self, Self::Idle | Self::Candidate(_))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Keeper {
    pub(super) lock: CopyLock,
    pub(super) confirmation: Confirmation,
    pub(super) disk_change: DiskChange,
    pub(super) service: Service,
    /// The operator's permission to start with any intact disk (DR-08).
    pub(super) is_loss_accepted: bool,
}

impl Keeper {
    pub(super) const NEW: Self = Self {
        lock: CopyLock::Free,
        confirmation: Confirmation::None,
        disk_change: DiskChange::None,
        service: Service::Idle,
        is_loss_accepted: false,
    };

    /// Records a change of the disk that the keeper has yet to read.
    pub(super) fn track_disk(&mut self, before: Disk, now: Disk) {
        if now == Disk::UpToDate {
            self.disk_change = DiskChange::None;
        } else if before == Disk::UpToDate {
            self.disk_change = DiskChange::Unread;
        }
    }
}

impl Transition<'_> {
    pub(super) fn run_keeper(&mut self, step: KeeperStep) -> Option<()> {
        match step {
            KeeperStep::TakeOwnLock => {
                // The last reading may be out of date, and still show an `UpToDate` disk.
                let is_unread = self.own.keeper.disk_change != DiskChange::None;
                require(self.own.drbd.disk() == Disk::UpToDate || is_unread)?;
                self.own.keeper.lock = CopyLock::Held;
            }
            KeeperStep::LoseOwnLock => self.end_own_lock(),
            KeeperStep::NoticeDisk => {
                require(self.own.keeper.disk_change == DiskChange::Unread)?;
                self.own.keeper.disk_change = DiskChange::None;
                if !self.has_mutant(Mutant::LockIsKeptWithAnyDisk) {
                    self.end_own_lock();
                }
            }
            KeeperStep::BeginPartnerReading => self.begin_partner_reading()?,
            KeeperStep::EndPartnerReading => {
                let partner = &mut self.partner.keeper;
                require(partner.confirmation == Confirmation::BeingRead)?;
                require(partner.lock == CopyLock::Held)?;
                partner.confirmation = Confirmation::Published;
                // This reading has shown that the two copies are in sync, so there is no loss to
                // accept any more (DR-08).
                self.own.keeper.is_loss_accepted = false;
            }
            KeeperStep::SeeConfirmation => self.see_confirmation()?,
            KeeperStep::BecomeCandidate => {
                require(self.has_mutant(Mutant::NoSecondCheck))?;
                require(self.own.keeper.service == Service::Idle)?;
                self.own.keeper.service = Service::Candidate(self.evidence(self.read_own_copy()?)?);
            }
            KeeperStep::TakeService => {
                require(assumptions::service_lock_is_free(self.own, self.partner))?;
                // The operator has not agreed to lose what this node is going to write (DR-08).
                self.partner.keeper.is_loss_accepted = false;
                self.own.keeper.service = match self.own.keeper.service {
                    Service::Candidate(evidence) => Service::Starting(evidence),
                    _ => Service::Reading(self.read_own_copy()?),
                };
            }
            KeeperStep::EndStartReading => self.end_start_reading()?,
            KeeperStep::Promote => self.run_promotion()?,
            KeeperStep::FinishStart => self.finish_start()?,
            KeeperStep::Stop => self.stop()?,
            KeeperStep::AgreeToCall => self.agree_to_call()?,
            KeeperStep::RefuseCall => self.own.drbd.refuse_call(),
            KeeperStep::Restart => self.restart_keeper(),
        }
        Some(())
    }

    pub(super) fn restart_keeper(&mut self) {
        self.end_own_lock();
        let keeper = &mut self.own.keeper;
        keeper.disk_change = DiskChange::None;
        keeper.is_loss_accepted = false;
        // If this keeper was reading in order to confirm the partner's token, that reading ends
        // without a result.
        if self.partner.keeper.confirmation == Confirmation::BeingRead {
            self.partner.keeper.confirmation = Confirmation::None;
        }
        self.own.trust.withdraw_report();
    }

    /// Ends the copy lock and its token, so any confirmation of that token is worthless from now
    /// on.
    fn end_own_lock(&mut self) {
        let keeper = &mut self.own.keeper;
        keeper.lock = CopyLock::Free;
        keeper.confirmation = match (self.mutant, keeper.confirmation) {
            (Some(Mutant::ConfirmationOutlivesLock), kept @ Confirmation::Seen)
            | (Some(Mutant::ConfirmationNamesNoToken), kept @ Confirmation::Published)
            | (Some(Mutant::DrbdIsReadBeforeToken), kept @ Confirmation::BeingRead) => kept,
            _ => Confirmation::None,
        };
    }

    /// Begins a reading that will confirm the partner's token, if the partner's copy is in sync
    /// (DR-05).
    ///
    /// Noting the token and reading DRBD are one step here. If the token ended between the two, or
    /// was already out of date, the keeper would only confirm a worthless token, which changes
    /// nothing.
    fn begin_partner_reading(&mut self) -> Option<()> {
        let own = &self.own.drbd;
        require(own.peer_disk(&self.partner.drbd) == Some(Disk::UpToDate))?;

        // A primary whose disk has failed may still confirm, because it has been using the peer's
        // data.
        let may_confirm_without_disk = match self.mutant {
            Some(Mutant::DisklessPeerCounts) => true,
            Some(Mutant::UncheckedPrimaryConfirms) => own.role == Role::Primary,
            _ => self.own.keeper.service == Service::Running,
        };
        require(own.disk() == Disk::UpToDate || may_confirm_without_disk)?;

        if self.has_mutant(Mutant::NodeConfirmsItself) {
            require(self.own.keeper.lock == CopyLock::Held)?;
            self.own.keeper.confirmation = Confirmation::Seen;
        } else {
            let partner = &mut self.partner.keeper;
            require(partner.lock == CopyLock::Held && partner.confirmation == Confirmation::None)?;
            partner.confirmation = Confirmation::BeingRead;
        }
        Some(())
    }

    /// Accepts the partner's confirmation (DR-05). The keeper's last reading has to show a
    /// connection to a peer with a disk. That reading may be of any age, so the model can require
    /// it only for a discarded copy, where `Trust` records what the reading showed.
    fn see_confirmation(&mut self) -> Option<()> {
        let counts_diskless_peer = self.has_mutant(Mutant::ConfirmationIsSeenWithDisklessPeer)
            && self.own.drbd.peer_disk(&self.partner.drbd) == Some(Disk::Diskless);
        require(self.own.trust != Trust::Discarded || counts_diskless_peer)?;

        let keeper = &mut self.own.keeper;
        require(keeper.confirmation == Confirmation::Published && keeper.lock == CopyLock::Held)?;
        keeper.confirmation = Confirmation::Seen;
        Some(())
    }

    fn end_start_reading(&mut self) -> Option<()> {
        let Service::Reading(finding) = self.own.keeper.service else { return None };
        self.own.keeper.service = Service::Starting(self.evidence(finding)?);
        Some(())
    }

    /// What a reading shows that begins now. Returns `None` if no rule could allow a start with
    /// this disk. Such a node would release the service again at once, so the model does not grant
    /// it.
    fn read_own_copy(&self) -> Option<Finding> {
        let own = &self.own.drbd;
        // DRBD may still show a connection that is dead. So a real start waits for 15 readings in a
        // row that show it, by which time DRBD would have noticed. This reading stands for the last
        // of them.
        let skips_wait = self.has_mutant(Mutant::ConnectedNodeDoesNotWait)
            || self.has_mutant(Mutant::HandlerAllowsEachPromotion);
        let is_connected = own.has_met(&self.partner.drbd)
            && (assumptions::lasting_connection_is_alive(own) || skips_wait);

        match own.disk() {
            Disk::UpToDate if own.has_mark && is_connected => Some(Finding::MarkedAndConnected),
            Disk::UpToDate if own.has_mark => Some(Finding::Marked),
            Disk::UpToDate if is_connected => Some(Finding::Connected),
            Disk::UpToDate => Some(Finding::UpToDate),
            Disk::Consistent if self.has_mutant(Mutant::ConsistentDiskCounts) => {
                Some(Finding::Marked)
            }
            Disk::Consistent | Disk::Outdated => {
                require(self.own.keeper.is_loss_accepted)?;
                Some(Finding::Intact)
            }
            Disk::Inconsistent | Disk::Diskless => None,
        }
    }

    /// The reason for which the service may start after this finding, if there is one (DR-06). The
    /// mark of a copy that the operator has discarded does not count (DR-08).
    fn evidence(&self, finding: Finding) -> Option<Evidence> {
        let is_confirmed = self.own.keeper.confirmation == Confirmation::Seen;
        let counts_mark =
            self.own.trust == Trust::Trusted || self.has_mutant(Mutant::DiscardedMarkCounts);
        match finding {
            _ if is_confirmed && finding != Finding::Intact => Some(Evidence::Current),
            Finding::Marked | Finding::MarkedAndConnected if counts_mark => Some(Evidence::Current),
            Finding::Connected | Finding::MarkedAndConnected => Some(Evidence::Connected),
            _ if self.own.keeper.is_loss_accepted => Some(Evidence::LossAccepted),
            _ => None,
        }
    }

    fn run_promotion(&mut self) -> Option<()> {
        let Service::Starting(evidence) = self.own.keeper.service else { return None };

        // DRBD promotes an outdated disk only with `--force`.
        if self.own.drbd.disk() != Disk::Outdated {
            return self.promote(Reason::Promotion);
        }
        require(assumptions::only_an_accepted_loss_forces(evidence))?;
        self.promote(Reason::ForcedPromotion)
    }

    /// Starts the rest of the service, if the node's own disk is still `UpToDate` (DR-03). The
    /// evidence was about that disk. If it has failed since, DRBD has promoted the node with the
    /// peer's data.
    fn finish_start(&mut self) -> Option<()> {
        require(matches!(self.own.keeper.service, Service::Starting(_)))?;
        require(self.own.drbd.role == Role::Primary)?;
        require(
            self.own.drbd.disk() == Disk::UpToDate
                || self.has_mutant(Mutant::PromotionIsNotChecked),
        )?;
        self.own.keeper.service = Service::Running;
        // The operator has not agreed to lose what is written from now on (DR-08).
        self.own.keeper.is_loss_accepted = false;
        Some(())
    }

    /// Stops the service. `drbdadm secondary` succeeds only when no promotion is in progress
    /// (DR-03).
    fn stop(&mut self) -> Option<()> {
        let drbd = &mut self.own.drbd;
        drbd.refuse_call();
        drbd.role = Role::Secondary;

        // A call that the keeper has agreed to will still promote the node, unless it was only
        // about the frozen writes of a primary.
        let is_promoting =
            matches!(drbd.call, Call::Agreed(reason) if reason != Reason::FrozenWrites);
        self.own.keeper.service = Service::Idle;
        require(!is_promoting || self.has_mutant(Mutant::StopOnlyReadsRole))
    }

    /// Lets DRBD go on alone (DR-07). That needs the partner's copy lock, and a service that is
    /// starting or running. A call during a promotion means that the connection is gone. So a node
    /// whose only evidence was that connection must refuse.
    fn agree_to_call(&mut self) -> Option<()> {
        let Call::Waiting(reason) = self.own.drbd.call else { return None };
        match self.own.keeper.service {
            Service::Starting(Evidence::Connected) if reason != Reason::FrozenWrites => {
                require(self.has_mutant(Mutant::HandlerAllowsEachPromotion))?;
            }
            Service::Starting(_) | Service::Running => {}
            _ => return None,
        }
        require(
            assumptions::copy_lock_is_free(&self.partner.keeper)
                || self.has_mutant(Mutant::HandlerTakesNoLock),
        )?;
        self.own.drbd.call = Call::Agreed(reason);
        Some(())
    }
}
