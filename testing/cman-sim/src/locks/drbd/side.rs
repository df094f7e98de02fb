//! DRBD on one machine: its state in the kernel, and what it has stored on its disk.
//!
//! Before DRBD continues without its peer, it calls a *handler*. That program asks the *keeper*,
//! `cman-services`, for permission. This happens when a side is to be promoted to primary without
//! a connection, and when a primary loses its peer. The primary's writes are then frozen until the
//! answer arrives.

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

/// A call of the handler that has not been answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandlerCall {
    pub(super) number: u64,
    pub(super) is_promotion: bool,
    /// Whether the present keeper has received it.
    pub(super) is_delivered: bool,
    /// Whether the answer still has an effect. DRBD ignores it once it has connected again.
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
    /// Whether writes are suspended until the handler answers.
    pub(super) is_frozen: bool,
    /// When it will notice that its connection is dead.
    pub(super) notices_loss_at: Option<Real>,
    pub(super) calls: Vec<HandlerCall>,
    /// The number of the last call of the handler.
    last_call: u64,
    /// Whether the handler has refused a promotion, and `drbdadm primary` has not reported that
    /// yet.
    is_promotion_refused: bool,

    // The metadata on the disk.
    /// `Consistent`, `Outdated` or `Inconsistent`.
    pub(super) stored_disk: DiskState,
    /// Whether the peer is recorded as outdated. That makes this copy usable alone after a reboot.
    has_stored_outdated_peer: bool,
    /// Whether it has gone on without its peer since the two were last in sync, and so has begun a
    /// new generation of the data.
    pub(super) has_own_generation: bool,

    // The machine, and what only the simulator knows.
    /// Whether requests to the disk work, fail or hang.
    disk_path: DiskPath,
    pub(super) hangs_since: Option<Real>,
    /// Whether the service has acknowledged a write that this copy does not have.
    pub(super) lacks_write: bool,
    /// Whether the keeper allows the promotion of an outdated copy.
    pub(super) may_force: bool,
    /// Whether the operator has accepted this copy, and the keeper has not been told yet.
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
            has_stored_outdated_peer: false,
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
    /// Forgets the state in the kernel, as a power cut or `drbdadm down` does.
    pub(super) fn shut_down(&mut self) {
        *self = Self {
            stored_disk: self.stored_disk,
            has_stored_outdated_peer: self.has_stored_outdated_peer,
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

    /// Attaches the disk, and reads its metadata. Returns false if the disk does not work.
    pub(super) fn attach(&mut self) -> bool {
        if self.disk_path != DiskPath::Works {
            return false;
        }
        self.disk = self.stored_disk;
        if self.has_stored_outdated_peer && self.disk == DiskState::Consistent {
            self.disk = DiskState::UpToDate;
            self.peer_disk = DiskState::Outdated;
        }
        true
    }

    pub(super) fn set_disk_path(&mut self, now: Real, path: DiskPath) {
        self.disk_path = path;
        self.hangs_since =
            if path == DiskPath::Hangs { self.hangs_since.or(Some(now)) } else { None };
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
            // The metadata cannot say `UpToDate`, because the peer may go on while this side is
            // down.
            self.stored_disk =
                if state == DiskState::UpToDate { DiskState::Consistent } else { state };
        }
    }

    /// Changes what DRBD believes about the peer's disk, and stores whether that is behind.
    pub(super) fn set_peer_disk(&mut self, state: DiskState) {
        self.peer_disk = state;
        if self.disk != DiskState::Missing {
            self.has_stored_outdated_peer = self.is_peer_known_behind();
        }
    }

    const fn is_peer_known_behind(&self) -> bool {
        matches!(self.peer_disk, DiskState::Outdated | DiskState::Inconsistent)
    }

    pub(super) fn on_connected(&mut self) {
        self.link = CopyLink::Connected;
        self.is_frozen = false;
        for call in &mut self.calls {
            call.counts = false;
        }
    }

    /// Handles the loss of the connection, whose state becomes `link`. A primary freezes and calls
    /// the handler, unless its peer is known to be behind and so cannot take over.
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
            let is_promotion = false;
            self.call_handler(is_promotion);
        }
    }

    fn call_handler(&mut self, is_promotion: bool) {
        self.last_call += 1;
        let number = self.last_call;
        self.calls.push(HandlerCall { number, is_promotion, is_delivered: false, counts: true });
    }

    /// Whether a promotion is waiting for the handler. DRBD does not reconnect meanwhile.
    pub(super) fn is_being_promoted(&self) -> bool {
        self.calls.iter().any(|call| call.is_promotion)
    }

    /// `drbdadm primary` without a connection. Unless the peer is known to be behind or the
    /// promotion is forced, this calls the handler, and has to be repeated until that has answered.
    pub(super) fn promote_alone(&mut self) -> Promotion {
        let is_forced = self.disk == DiskState::Outdated && self.may_force;
        let is_usable = matches!(self.disk, DiskState::UpToDate | DiskState::Consistent);
        if is_forced || (self.disk == DiskState::UpToDate && self.is_peer_known_behind()) {
            self.go_on_alone();
            self.is_primary = true;
            Promotion::Done
        } else if core::mem::take(&mut self.is_promotion_refused) || !is_usable {
            Promotion::Refused
        } else {
            if !self.is_being_promoted() {
                let is_promotion = true;
                self.call_handler(is_promotion);
            }
            Promotion::Waits
        }
    }

    /// Continues without the peer, which counts as outdated from now on.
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

    /// The keeper has restarted. A handler that was called for a lost peer asks the new keeper. One
    /// that was called for a promotion gives up.
    pub(super) fn forget_keeper(&mut self) {
        self.calls.retain(|call| !call.is_promotion);
        for call in &mut self.calls {
            call.is_delivered = false;
        }
    }
}
