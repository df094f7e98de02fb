//! The part of the DRBD model that describes DRBD 8.4 itself, as listed in the table of
//! `docs/spec/drbd.md`. Where that table is silent, the model follows the driver's source in Linux
//! 6.1.
//!
//! DRBD writes without its peer only if it has the *mark* that the peer is outdated. To get the
//! mark it *calls* the fence-peer handler, which asks the *keeper*, cman's program that runs the
//! service. The exit status 4 means that DRBD may go on alone.
//!
//! While the connection works, both nodes learn of a change at once. In particular, a
//! resynchronization ends on both in one step. A step returns `None` if it is impossible in the
//! current state, and `require` does so if its condition is false. A `Transition` is one step of
//! the node `own`, and `partner` is the other node.

use super::{Node, Power, Transition, assumptions, keeper::Service, properties::Outage, require};

/// An event of DRBD or its machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KernelStep {
    /// The service writes, and DRBD acknowledges the write.
    Write,
    /// Replication is cut. Neither node knows that yet.
    Cut,
    /// This node notices that its peer is gone.
    NoticeCut,
    /// The nodes connect, and compare their data.
    Connect,
    /// This node's disk has caught up.
    FinishResync,
    /// `drbdadm disconnect`, on either node, while this one is primary.
    DisconnectGracefully,
    /// `drbdadm down` and `up` on a secondary that is disconnected.
    DownAndUp,
    /// The handler exits with 4, any time after the keeper has agreed.
    ReceiveAnswer,
    /// The disk fails, and is detached.
    FailDisk,
    /// The disk is attached again, with the data and the mark that it had.
    AttachDisk,
    /// The machine loses power, or is fenced.
    CutPower,
    /// The machine boots, and the resource comes up.
    Boot,
}

impl KernelStep {
    /// The steps that a running machine can take, which are all but `Boot`.
    pub(super) const WHILE_ON: [Self; 11] = [
        Self::Write,
        Self::Cut,
        Self::NoticeCut,
        Self::Connect,
        Self::FinishResync,
        Self::DisconnectGracefully,
        Self::DownAndUp,
        Self::ReceiveAnswer,
        Self::FailDisk,
        Self::AttachDisk,
        Self::CutPower,
    ];
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Role {
    Primary,
    Secondary,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Disk {
    UpToDate,
    /// The data is intact, but DRBD does not know whether the peer has newer data.
    Consistent,
    /// The data is intact, but the peer may have gone on without this copy.
    Outdated,
    /// A resynchronization has begun to overwrite the data.
    Inconsistent,
    Diskless,
}

impl Disk {
    pub(super) const fn is_intact(self) -> bool {
        matches!(self, Self::UpToDate | Self::Consistent | Self::Outdated)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Link {
    Connected,
    /// The node still shows a connection, and the state that the peer's disk had at the cut.
    CutUnnoticed(Disk),
    Alone,
}

/// Why DRBD has called the fence-peer handler.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Reason {
    /// A primary has lost its peer, and holds back its writes until the handler answers.
    FrozenWrites,
    Promotion,
    ForcedPromotion,
}

/// The call of the handler whose answer DRBD would still accept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Call {
    None,
    Waiting(Reason),
    /// DRBD will go on alone when the answer reaches it, even if the service has stopped by then.
    Agreed(Reason),
}

/// DRBD on one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Kernel {
    pub(super) role: Role,
    pub(super) link: Link,
    pub(super) call: Call,
    is_attached: bool,

    // These survive a power cut, and a failure of the disk.
    stored_state: Disk,
    /// The mark that the peer is outdated.
    pub(super) has_mark: bool,
    /// Whether this copy has begun a generation of data (a UUID) that the other one does not have.
    is_ahead: bool,
    /// The truth about the data, which neither DRBD nor a keeper can see.
    pub(super) lacks_write: bool,
}

impl Kernel {
    pub(super) const IN_SYNC: Self = Self {
        role: Role::Secondary,
        link: Link::Connected,
        call: Call::None,
        is_attached: true,
        stored_state: Disk::UpToDate,
        has_mark: false,
        is_ahead: false,
        lacks_write: false,
    };

    pub(super) const fn disk(&self) -> Disk {
        if self.is_attached { self.stored_state } else { Disk::Diskless }
    }

    /// The peer's disk as this node shows it, or `None` if it shows no connection.
    pub(super) const fn peer_disk(&self, peer: &Self) -> Option<Disk> {
        match self.link {
            Link::Connected => Some(peer.disk()),
            Link::CutUnnoticed(disk) => Some(disk),
            Link::Alone => None,
        }
    }

    /// Whether this node shows a connection to a peer that has a disk.
    pub(super) fn has_met(&self, peer: &Self) -> bool {
        self.peer_disk(peer).is_some_and(|disk| disk != Disk::Diskless)
    }

    /// The copy from which this node reads: its own, or else the peer's.
    pub(super) fn copy_in_use<'a>(&'a self, peer: &'a Self) -> Option<&'a Self> {
        if self.disk() == Disk::UpToDate {
            Some(self)
        } else if self.link == Link::Connected && peer.disk() == Disk::UpToDate {
            Some(peer)
        } else {
            None
        }
    }

    /// Whether the copies are in split brain: each has data that the other one lacks.
    pub(super) fn is_split_from(&self, peer: &Self) -> bool {
        self.is_ahead && peer.is_ahead && self.disk().is_intact() && peer.disk().is_intact()
    }

    /// Begins a resynchronization that overwrites this copy.
    pub(super) const fn become_sync_target(&mut self) {
        self.stored_state = Disk::Inconsistent;
        self.has_mark = false;
        self.is_ahead = false;
        self.lacks_write = true;
    }

    /// A disk that comes back is only `Consistent`, unless it has the mark.
    fn close_disk(&mut self) {
        if self.stored_state == Disk::UpToDate && !self.has_mark {
            self.stored_state = Disk::Consistent;
        }
    }

    /// The handler exits with another status than 4. Writes stay frozen, and a promotion fails
    /// unless it is forced.
    pub(super) const fn refuse_call(&mut self) {
        self.call = match self.call {
            Call::Waiting(Reason::ForcedPromotion) => Call::Agreed(Reason::ForcedPromotion),
            Call::Waiting(_) => Call::None,
            other => other,
        };
    }
}

impl Transition<'_> {
    pub(super) fn run_kernel(&mut self, step: KernelStep) -> Option<()> {
        let (own, peer) = (&mut self.own.drbd, &mut self.partner.drbd);
        match step {
            KernelStep::Write => self.write()?,
            KernelStep::Cut => self.cut(),
            KernelStep::NoticeCut => {
                require(matches!(own.link, Link::CutUnnoticed(_)))?;
                own.link = Link::Alone;
                if own.role == Role::Primary && own.disk() == Disk::UpToDate && !own.has_mark {
                    own.call = Call::Waiting(Reason::FrozenWrites);
                }
            }
            KernelStep::Connect => {
                require(self.partner.power == Power::On)?;
                require(own.link == Link::Alone && peer.link == Link::Alone)?;
                // Two primaries refuse to connect.
                require(own.role == Role::Secondary || peer.role == Role::Secondary)?;
                for node in [own, peer] {
                    node.link = Link::Connected;
                    // DRBD ignores the answer to a call from before this connection.
                    node.call = Call::None;
                }
                self.compare_data()?;
            }
            KernelStep::FinishResync => {
                require(own.link == Link::Connected)?;
                require(own.disk() == Disk::Inconsistent && peer.disk() == Disk::UpToDate)?;
                own.stored_state = Disk::UpToDate;
                own.lacks_write = peer.lacks_write;
                peer.is_ahead = false;
            }
            KernelStep::DisconnectGracefully => {
                require(own.link == Link::Connected)?;
                require(own.role == Role::Primary && own.disk() == Disk::UpToDate)?;
                own.link = Link::Alone;
                peer.link = Link::Alone;
                own.has_mark = true;
                if peer.disk() == Disk::UpToDate {
                    peer.stored_state = Disk::Outdated;
                }
            }
            KernelStep::DownAndUp => {
                require(own.link == Link::Alone && own.role == Role::Secondary)?;
                own.call = Call::None;
                own.close_disk();
            }
            KernelStep::ReceiveAnswer => self.receive_answer()?,
            KernelStep::FailDisk => {
                own.is_attached = false;
                own.close_disk();
            }
            KernelStep::AttachDisk => self.attach_disk()?,
            KernelStep::CutPower => {
                self.own.power = Power::Off(Outage::of(self.own, self.partner));
                self.cut();
                let own = &mut self.own.drbd;
                own.role = Role::Secondary;
                own.link = Link::Alone;
                own.call = Call::None;
                own.close_disk();
                self.own.keeper.service = Service::Idle;
                self.restart_keeper();
            }
            KernelStep::Boot => {
                self.own.power = Power::On;
                if self.partner.power != Power::On {
                    self.partner.power = Power::Off(Outage::PartnerBootedSince);
                }
            }
        }
        Some(())
    }

    /// `drbdadm primary`. If it has to call the handler, the promotion ends with the answer.
    pub(super) fn promote(&mut self, reason: Reason) -> Option<()> {
        let (own, peer) = (&mut self.own.drbd, &self.partner.drbd);
        require(own.role == Role::Secondary && own.call == Call::None)?;
        match (own.link, own.disk()) {
            (Link::Connected, _) => {
                // The peer consents even if only one of the two has a usable disk.
                require(peer.role == Role::Secondary && own.copy_in_use(peer).is_some())?;
                own.role = Role::Primary;
            }
            (Link::Alone, Disk::UpToDate) if own.has_mark => own.role = Role::Primary,
            (Link::Alone, Disk::UpToDate | Disk::Consistent) => own.call = Call::Waiting(reason),
            (Link::Alone, Disk::Outdated) if reason == Reason::ForcedPromotion => {
                own.call = Call::Waiting(reason);
            }
            // After an unnoticed cut, the promotion waits in vain for the peer's consent.
            (Link::Alone | Link::CutUnnoticed(_), _) => return None,
        }
        Some(())
    }

    /// Stores what follows from the roles and the disks, as DRBD does at each change of state.
    pub(super) fn update_metadata(&mut self) {
        // The order is swapped, so that each node is paired with its peer's disk.
        let disks = [self.partner.drbd.disk(), self.own.drbd.disk()];
        for (node, peer_disk) in [&mut self.own.drbd, &mut self.partner.drbd].into_iter().zip(disks)
        {
            if node.disk() != Disk::UpToDate {
                continue;
            }
            if node.link == Link::Connected {
                // While connected, a node has the mark only as the source of a resynchronization.
                node.has_mark = peer_disk == Disk::Inconsistent;
            }
            // A primary that may write alone begins a new generation of data.
            node.is_ahead |= node.role == Role::Primary && node.has_mark;
        }
    }

    /// Acknowledges a write of the service, if DRBD would, and records which copy misses it.
    fn write(&mut self) -> Option<()> {
        require(self.own.keeper.service == Service::Running)?;
        let (own, peer) = (&mut self.own.drbd, &mut self.partner.drbd);
        require(own.copy_in_use(peer).is_some())?;

        // `writer` is the copy that gets the write, and `absent` the one that misses it. If both
        // get it, nothing changes. Without the mark, writes freeze when the connection is lost.
        let (writer, absent) = match own.link {
            Link::Connected if !own.is_attached => (peer, own),
            Link::Connected if peer.is_attached => return Some(()),
            // DRBD does not wait for a peer that it knows to have no disk.
            Link::Connected | Link::CutUnnoticed(Disk::Diskless) => (own, peer),
            Link::Alone if own.has_mark => (own, peer),
            Link::Alone | Link::CutUnnoticed(_) => return None,
        };
        writer.is_ahead = true;
        absent.lacks_write = true;
        Some(())
    }

    fn cut(&mut self) {
        let (own, peer) = (&mut self.own.drbd, &mut self.partner.drbd);
        if own.link == Link::Connected {
            own.link = Link::CutUnnoticed(peer.disk());
            peer.link = Link::CutUnnoticed(own.disk());
        }
    }

    /// The handler has allowed DRBD to go on alone. DRBD sets the mark, and completes a promotion
    /// that was waiting for the answer.
    fn receive_answer(&mut self) -> Option<()> {
        let own = &mut self.own.drbd;
        let Call::Agreed(reason) = own.call else { return None };
        own.call = Call::None;
        if own.disk().is_intact() {
            own.stored_state = Disk::UpToDate;
            own.has_mark = true;
            if reason != Reason::FrozenWrites {
                own.role = Role::Primary;
            }
        }
        Some(())
    }

    fn attach_disk(&mut self) -> Option<()> {
        let (own, peer) = (&mut self.own.drbd, &self.partner.drbd);
        require(!own.is_attached)?;
        own.is_attached = true;
        match own.link {
            Link::Connected => {
                // A primary accepts only the generation of data that it has been using.
                let has_primary = own.role == Role::Primary || peer.role == Role::Primary;
                require(!(has_primary && !peer.is_attached && peer.is_ahead))?;
                self.compare_data()
            }
            // A primary without a peer accepts only an `UpToDate` disk.
            Link::Alone => require(own.role == Role::Secondary || own.disk() == Disk::UpToDate),
            Link::CutUnnoticed(_) => None,
        }
    }

    /// The handshake of two connected nodes. Returns `None` if DRBD would drop the connection.
    fn compare_data(&mut self) -> Option<()> {
        let (own, peer) = (&mut *self.own, &mut *self.partner);
        match (own.drbd.is_attached, peer.drbd.is_attached) {
            (true, true) => choose_sync_source(&mut own.drbd, &mut peer.drbd),
            (true, false) => meet_diskless_peer(own, &peer.drbd),
            (false, true) => meet_diskless_peer(peer, &own.drbd),
            (false, false) => Some(()),
        }
    }
}

/// Decides which of two attached disks overwrites the other, if they differ. An intact disk wins
/// over an inconsistent one, and then newer data wins over older.
fn choose_sync_source(first: &mut Kernel, second: &mut Kernel) -> Option<()> {
    require(!first.is_split_from(second))?;
    let rank = |node: &Kernel| (node.disk().is_intact(), node.is_ahead);
    let (source, target) =
        if rank(first) >= rank(second) { (first, second) } else { (second, first) };
    require(source.disk().is_intact())?;
    if rank(source) == rank(target) {
        target.stored_state = Disk::UpToDate;
    } else {
        // DRBD does not overwrite a disk that a primary is using.
        require(target.role == Role::Secondary || target.disk() != Disk::UpToDate)?;
        target.become_sync_target();
    }
    source.stored_state = Disk::UpToDate;
    Some(())
}

/// There is nothing to compare with, so DRBD calls any intact disk `UpToDate`, however old it is.
fn meet_diskless_peer(node: &mut Node, peer: &Kernel) -> Option<()> {
    match peer.role {
        // A primary remembers which generation of data it has been using, and accepts no older one.
        Role::Primary => require(!peer.is_ahead)?,
        Role::Secondary => require(assumptions::keeper_has_noticed_its_disk(&node.keeper))?,
    }
    if node.drbd.disk().is_intact() {
        node.drbd.stored_state = Disk::UpToDate;
    }
    Some(())
}
