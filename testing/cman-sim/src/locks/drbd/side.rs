//! DRBD on one machine: its state in the kernel, what it has stored, and the calls of its handler.

use cman_ipc::copies::CopyLink;
use cman_service::drbd::DiskState;

use crate::{clock::Real, locks::defects::DiskPath};

/// How far `drbdadm primary` has got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Promotion {
    Done,
    Waits,
    Refused,
}

/// A running fence-peer handler.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandlerCall {
    pub(super) number: u64,
    pub(super) is_promotion: bool,
    /// Whether the present keeper has received it.
    pub(super) is_delivered: bool,
    /// False once DRBD has been connected again, so that it ignores the answer.
    counts: bool,
}

#[derive(Debug)]
pub(super) struct Side {
    // The kernel.
    pub(super) is_up: bool,
    pub(super) is_primary: bool,
    pub(super) disk: DiskState,
    pub(super) peer_disk: DiskState,
    pub(super) link: CopyLink,
    pub(super) is_frozen: bool,
    /// When it will notice that its connection is dead.
    pub(super) notices_loss_at: Option<Real>,
    pub(super) calls: Vec<HandlerCall>,
    last_call: u64,
    is_promotion_refused: bool,

    // The metadata on the disk.
    /// `Consistent`, `Outdated` or `Inconsistent`.
    pub(super) stored_disk: DiskState,
    has_stored_mark: bool,
    /// Whether it has gone on without its peer since the two were last in sync.
    pub(super) has_own_generation: bool,

    // The machine, and what only the simulator knows.
    disk_path: DiskPath,
    pub(super) hangs_since: Option<Real>,
    pub(super) lacks_write: bool,
    pub(super) may_force: bool,
    pub(super) has_new_acceptance: bool,
}

impl Default for Side {
    fn default() -> Self {
        Self {
            is_up: false,
            is_primary: false,
            disk: DiskState::Missing,
            peer_disk: DiskState::Unknown,
            link: CopyLink::StandAlone,
            is_frozen: false,
            notices_loss_at: None,
            calls: Vec::new(),
            last_call: 0,
            is_promotion_refused: false,
            stored_disk: DiskState::Consistent,
            has_stored_mark: false,
            has_own_generation: false,
            disk_path: DiskPath::Works,
            hangs_since: None,
            lacks_write: false,
            may_force: false,
            has_new_acceptance: false,
        }
    }
}

impl Side {
    /// Everything but the disk is lost.
    pub(super) fn shut_down(&mut self) {
        *self = Self {
            stored_disk: self.stored_disk,
            has_stored_mark: self.has_stored_mark,
            has_own_generation: self.has_own_generation,
            disk_path: self.disk_path,
            hangs_since: self.hangs_since,
            lacks_write: self.lacks_write,
            last_call: self.last_call,
            ..Self::default()
        };
    }

    /// `drbdadm up`. Returns false if the disk does not work.
    pub(super) fn bring_up(&mut self) -> bool {
        if !self.is_up && self.attach() {
            self.is_up = true;
            self.link = CopyLink::Connecting;
        }
        self.is_up
    }

    /// Returns false if the disk does not work.
    pub(super) fn attach(&mut self) -> bool {
        if self.disk_path != DiskPath::Works {
            return false;
        }
        self.disk = self.stored_disk;
        if self.has_stored_mark && self.disk == DiskState::Consistent {
            self.disk = DiskState::UpToDate;
            self.peer_disk = DiskState::Outdated;
        }
        true
    }

    pub(super) fn set_disk_path(&mut self, now: Real, path: DiskPath) {
        self.disk_path = path;
        self.hangs_since = (path == DiskPath::Hangs).then(|| self.hangs_since.unwrap_or(now));
        if path == DiskPath::Fails {
            self.disk = DiskState::Missing;
        }
    }

    pub(super) fn is_hanging(&self) -> bool {
        self.hangs_since.is_some() && self.disk != DiskState::Missing
    }

    /// Changes the state of a disk that is attached, and stores it.
    pub(super) fn set_disk(&mut self, state: DiskState) {
        if self.disk != DiskState::Missing {
            self.disk = state;
            self.stored_disk =
                if state == DiskState::UpToDate { DiskState::Consistent } else { state };
        }
    }

    /// The mark on the disk follows what DRBD believes about the peer's disk.
    pub(super) fn set_peer_disk(&mut self, state: DiskState) {
        self.peer_disk = state;
        if self.disk != DiskState::Missing {
            self.has_stored_mark = self.is_peer_known_behind();
        }
    }

    const fn is_peer_known_behind(&self) -> bool {
        matches!(self.peer_disk, DiskState::Outdated | DiskState::Inconsistent)
    }

    pub(super) fn on_connected(&mut self) {
        self.link = CopyLink::Connected;
        self.is_frozen = false;
        self.calls.iter_mut().for_each(|call| call.counts = false);
    }

    pub(super) fn on_disconnected(&mut self, link: CopyLink) {
        self.link = link;
        self.notices_loss_at = None;
        if self.is_peer_known_behind() {
            return;
        }
        self.set_peer_disk(DiskState::Unknown);
        // A primary without an intact disk calls no handler, and waits for its peer.
        if self.is_primary && self.disk.is_intact() {
            self.is_frozen = true;
            self.call_handler(false);
        }
    }

    fn call_handler(&mut self, is_promotion: bool) {
        self.last_call += 1;
        let number = self.last_call;
        self.calls.push(HandlerCall { number, is_promotion, is_delivered: false, counts: true });
    }

    /// DRBD does not reconnect while this is the case.
    pub(super) fn is_being_promoted(&self) -> bool {
        self.calls.iter().any(|call| call.is_promotion)
    }

    pub(super) fn promote_alone(&mut self) -> Promotion {
        let is_forced = self.disk == DiskState::Outdated && self.may_force;
        let is_usable = matches!(self.disk, DiskState::UpToDate | DiskState::Consistent);
        if is_forced || self.disk == DiskState::UpToDate && self.is_peer_known_behind() {
            self.go_on_alone();
            self.is_primary = true;
            Promotion::Done
        } else if core::mem::take(&mut self.is_promotion_refused) || !is_usable {
            Promotion::Refused
        } else {
            if !self.is_being_promoted() {
                self.call_handler(true);
            }
            Promotion::Waits
        }
    }

    pub(super) fn go_on_alone(&mut self) {
        self.set_disk(DiskState::UpToDate);
        if !self.is_peer_known_behind() {
            self.set_peer_disk(DiskState::Outdated);
        }
        self.has_own_generation |= self.disk == DiskState::UpToDate;
        self.is_frozen = false;
    }

    /// Ends a call of the handler. Returns whether DRBD goes on alone because of it.
    pub(super) fn answer(&mut self, number: u64, may_continue: bool) -> bool {
        let Some(call) = self.calls.extract_if(.., |call| call.number == number).next() else {
            return false;
        };
        self.is_promotion_refused = call.is_promotion && !may_continue;
        if call.counts && may_continue {
            self.go_on_alone();
        }
        call.counts && may_continue
    }

    /// The handler of a primary asks the next keeper, and that of a promotion gives up.
    pub(super) fn forget_keeper(&mut self) {
        self.calls.retain(|call| !call.is_promotion);
        self.calls.iter_mut().for_each(|call| call.is_delivered = false);
    }
}
