//! The part of the PostgreSQL model that describes the daemons: their views, what their tables of
//! locks show of the partner, and the *seizures* of copy locks that they store (LK-22).
//!
//! The *last view* is the newest one that has had quorum. A node that it leaves out keeps its old
//! view, in which the table no longer changes. While its lease lasts, it can even grant itself the
//! locks that are free there.
//!
//! Nodes that meet exchange their state in a *sync*. A node *ends its tenure* when it loses all its
//! locks.

use super::{Clocks, Mutant, TieBreaker, Transition, require};

/// What happens in a daemon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DaemonStep {
    /// It gets quorum together with the tie-breaker, and leaves its partner out.
    LeavePartnerOut,
    /// It forms a view with its partner, and both send their state. If both hold the lock of the
    /// service, this node is the one that has to give way (LK-11).
    Merge,
    /// It enters a view with its partner, which is paused before it enters that view too. The
    /// record of the witness names both.
    MergeAlone,
    /// It receives the partner's state.
    FinishSync,
    /// Its lease ends.
    LoseQuorum,
}

impl DaemonStep {
    pub(super) const ALL: [Self; 5] =
        [Self::LeavePartnerOut, Self::Merge, Self::MergeAlone, Self::FinishSync, Self::LoseQuorum];
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum View {
    None,
    /// The partner is a member, but its state has not arrived. Nothing is granted.
    Syncing {
        /// Whether that state has a seizure of this node's copy lock, or a stronger holder. `None`
        /// if the partner has not sent it.
        ends_tenure: Option<bool>,
        /// Whether the partner was a member of this node's previous view, and so may have gone on
        /// without it.
        has_lost_partner: bool,
    },
    WithPartner(Entries),
    WithoutPartner {
        /// Whether a seizure of the partner's copy lock is stored for this view.
        has_seized: bool,
    },
}

/// What the table of locks shows of the partner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Entries {
    pub(super) token: Token,
    pub(super) holds_service: bool,
}

/// The token with which the table shows the partner holding its own copy lock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Token {
    None,
    Present,
    /// The table is out of date, which its node cannot know.
    Ended,
}

/// Where a node has the seizure of its partner's copy lock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Memory {
    Nowhere,
    NotOnDisk,
    OnDisk,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Daemon {
    pub(super) view: View,
    /// With a witness, this is also whether its last record names the node.
    pub(super) is_in_last_view: bool,
    /// What this node remembers of a seizure that its partner has missed.
    memory: Memory,
    /// Whether the third node has stored a seizure that this node has missed.
    is_seizure_at_third_node: bool,
}

impl Daemon {
    pub(super) const BOOTED: Self = Self {
        view: View::None,
        is_in_last_view: true,
        memory: Memory::Nowhere,
        is_seizure_at_third_node: false,
    };

    pub(super) const fn can_grant(&self) -> bool {
        matches!(self.view, View::WithPartner(_) | View::WithoutPartner { .. })
    }

    pub(super) const fn partner(&self) -> Entries {
        match self.view {
            View::WithPartner(entries) => entries,
            _ => Entries { token: Token::None, holds_service: false },
        }
    }

    /// The partner has lost its copy lock, whether or not this node's table will show that.
    pub(super) const fn outdate_token(&mut self) {
        if let View::WithPartner(Entries { token: token @ Token::Present, .. }) = &mut self.view {
            *token = Token::Ended;
        }
    }
}

impl Transition<'_> {
    pub(super) fn run_daemon(&mut self, step: DaemonStep) -> Option<()> {
        match step {
            DaemonStep::LeavePartnerOut => self.leave_partner_out()?,
            DaemonStep::Merge => {
                require(!self.is_in_one_view())?;
                let are_rivals =
                    self.own.keeper.holds_service() && self.partner.keeper.holds_service();
                let has_missed_seizure = self.partner.daemon.memory != Memory::Nowhere;
                let partner_has_missed_seizure = self.own.daemon.memory != Memory::Nowhere;
                self.begin_sync(Some(has_missed_seizure || are_rivals));
                self.on_partner().begin_sync(Some(partner_has_missed_seizure));
            }
            // A partner that was left out, and misses this view too, waits for the witness for
            // longer than its lease lasts (W-07). That is a merge after a loss of quorum.
            DaemonStep::MergeAlone => {
                require(self.model.tie_breaker == TieBreaker::Witness)?;
                require(self.partner.daemon.is_in_last_view && !self.is_in_one_view())?;
                self.begin_sync(None);
            }
            DaemonStep::FinishSync => {
                let View::Syncing { ends_tenure, .. } = self.own.daemon.view else { return None };
                require(self.own.daemon.is_in_last_view)?;
                self.enter(View::WithPartner(self.entries_of_partner()), ends_tenure?);
            }
            DaemonStep::LoseQuorum => self.end_tenure(),
        }
        Some(())
    }

    /// Whether both nodes are in the last view, so that their messages reach each other.
    fn is_in_one_view(&self) -> bool {
        let is_member = |daemon: Daemon| match daemon.view {
            View::WithPartner(_) | View::Syncing { ends_tenure: Some(_), .. } => {
                daemon.is_in_last_view
            }
            _ => false,
        };
        is_member(self.own.daemon) && is_member(self.partner.daemon)
    }

    fn leave_partner_out(&mut self) -> Option<()> {
        let daemon = self.own.daemon;
        let ends_tenure = match self.model.tie_breaker {
            TieBreaker::ThirdNode => daemon.is_seizure_at_third_node,
            TieBreaker::Witness => {
                require(daemon.is_in_last_view)?;
                // The witness names this node because of a view whose sync has not ended. The state
                // that has not arrived may have had a seizure (LK-22).
                matches!(daemon.view, View::Syncing { has_lost_partner: true, .. })
                    && !self.has_mutant(Mutant::UnfinishedSyncIsIgnored)
            }
        };
        self.enter(View::WithoutPartner { has_seized: false }, ends_tenure);

        self.partner.daemon.is_in_last_view = false;
        if self.model.clocks == Clocks::Run {
            self.on_partner().end_tenure();
            self.partner.daemon.view = View::None;
        }
        Some(())
    }

    /// A third node could only add to what the sync shows, so it is left out of this view.
    fn begin_sync(&mut self, ends_tenure: Option<bool>) {
        let has_lost_partner = match self.own.daemon.view {
            View::None | View::WithoutPartner { .. } => false,
            View::WithPartner(_) => true,
            View::Syncing { has_lost_partner, .. } => {
                has_lost_partner || !self.has_mutant(Mutant::UnsyncedMemberIsNeverLost)
            }
        };
        self.own.daemon.view = View::Syncing { ends_tenure, has_lost_partner };
        self.own.daemon.is_in_last_view = true;
    }

    /// Makes this node a synced member of the last view.
    fn enter(&mut self, view: View, ends_tenure: bool) {
        if ends_tenure {
            self.end_tenure();
        }
        self.own.daemon.view = view;
        self.own.daemon.is_in_last_view = true;

        // A seizure voids only locks from earlier views, so it can have no further effect.
        self.own.daemon.is_seizure_at_third_node = false;
        self.partner.daemon.memory = Memory::Nowhere;
    }

    /// Grants the partner's copy lock to the keeper, which releases it at once.
    pub(super) fn grant_seizure(&mut self) -> Option<()> {
        match self.own.daemon.view {
            View::None | View::Syncing { .. } => None,
            // A member that still holds the service may not have finished its sync (LK-22).
            View::WithPartner(Entries { token, holds_service }) => require(
                token == Token::None
                    && (!holds_service || self.has_mutant(Mutant::HolderOfServiceIsSeized)),
            ),
            View::WithoutPartner { has_seized: true } => Some(()),
            View::WithoutPartner { has_seized: false } => self.store_seizure(),
        }
    }

    /// A seizure that is stored but not granted can only end a tenure, which may happen at any time
    /// anyway. So the model stores and grants it in one step.
    fn store_seizure(&mut self) -> Option<()> {
        // A third node that has moved on to another view stores nothing for this one.
        let has_third_node = self.model.tie_breaker == TieBreaker::ThirdNode;
        require(self.own.daemon.is_in_last_view || !has_third_node)?;
        self.own.daemon.view = View::WithoutPartner { has_seized: true };
        if self.has_mutant(Mutant::SeizureIsForgotten) {
            return Some(());
        }

        let is_written = !self.has_mutant(Mutant::OwnDiskIsNotAwaited);
        self.own.daemon.memory = if is_written { Memory::OnDisk } else { Memory::NotOnDisk };
        self.partner.daemon.is_seizure_at_third_node =
            has_third_node && !self.has_mutant(Mutant::OtherDisksAreNotAwaited);
        Some(())
    }

    pub(super) fn reboot_daemon(&mut self) {
        let daemon = &mut self.own.daemon;
        daemon.view = View::None;
        if daemon.memory == Memory::NotOnDisk {
            daemon.memory = Memory::Nowhere;
        }
    }

    /// Brings this node's table up to date, if the partner's messages reach it.
    pub(super) fn follow_table(&mut self) {
        if self.is_in_one_view() && matches!(self.own.daemon.view, View::WithPartner(_)) {
            self.own.daemon.view = View::WithPartner(self.entries_of_partner());
            self.accept_confirmation();
        }
    }

    fn entries_of_partner(&self) -> Entries {
        let keeper = &self.partner.keeper;
        let token = if keeper.holds_copy_lock() { Token::Present } else { Token::None };
        Entries { token, holds_service: keeper.holds_service() }
    }
}
