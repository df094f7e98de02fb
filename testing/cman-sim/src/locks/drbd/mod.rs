//! A simulated DRBD resource: a disk that is mirrored between two hosts. The *primary* runs the
//! service and writes, and the secondary receives the writes.
//!
//! It behaves as the table in `docs/spec/drbd.md` says. Unlike the real DRBD, it also knows which
//! copy lacks a write. So it can check that the service never runs on such a copy, unless an
//! operator has accepted the loss (INV-COPY).
//!
//! | module | contents |
//! |---|---|
//! | `side` | the kernel and the disk of one machine |
//! | `sides` | which host has which side |
//! | `link` | connections, their losses, and resynchronizations |
//! | `keeper` | the I/O of the *keeper*, `cman-services`, for the resource |

mod keeper;
mod link;
mod side;
mod sides;

use cman_ipc::copies::CopyLink;
use cman_service::{drbd::DiskState, units::Activity};

use super::{Chance, defects::DiskPath, system::System};
use crate::{
    clock::Real, coverage::CoveragePoint, fencing::Machines, violation::Violation, world::World,
};
pub(super) use keeper::KeeperCopy;
pub(crate) use link::HANGING_PEER_TIME;
use side::{Promotion, Side};
use sides::Sides;

/// The index of the service that has its data on the resource.
pub(crate) const WORK: usize = 1;
/// That service starts in steps, each of which is a systemd unit. The first step makes DRBD
/// primary, and the second one mounts the file system.
const PROMOTION_STEP: usize = 0;
const MOUNT_STEP: usize = 1;

/// The resource on both machines.
#[derive(Debug)]
pub(crate) struct Mirror {
    sides: Sides,
    /// Whether replication uses the cables of the cluster. Otherwise it has one of its own.
    shares_network: bool,
    /// Whether a fault interrupts the replication, without affecting the cluster's network.
    pub(crate) is_cut: bool,
    /// Whether both sides have the same connection, and packets get through.
    is_flowing: bool,
    /// When the handshake that is in progress ends.
    connects_at: Option<Real>,
    /// When the resynchronization that is in progress ends.
    synced_at: Option<Real>,
    /// The host whose copy an operator has accepted as it is, until it is used or catches up.
    accepted_copy: Option<usize>,
    /// Whether an operator has ever accepted a copy. Only then may a split brain occur.
    has_operator_chosen: bool,
    /// The host that has acknowledged the latest write.
    last_writer: Option<usize>,
}

impl Mirror {
    /// Two copies that are in sync, on machines that have just booted.
    pub(crate) fn new(shares_network: bool) -> Self {
        Self {
            sides: Default::default(),
            shares_network,
            is_cut: false,
            is_flowing: false,
            connects_at: None,
            synced_at: None,
            accepted_copy: None,
            has_operator_chosen: false,
            last_writer: None,
        }
    }

    /// The side of a host, and that of its peer.
    fn pair(&mut self, host: usize) -> (&mut Side, &mut Side) {
        self.sides.pair(host)
    }

    /// The hosts that have a copy, in the order of the service's nodes.
    pub(crate) const fn hosts(&self) -> [usize; 2] {
        self.sides.hosts
    }

    /// The host with the other copy.
    pub(crate) const fn partner(&self, host: usize) -> usize {
        let [first, second] = self.hosts();
        if host == first { second } else { first }
    }

    /// A new machine takes the place of a dead one, if that had a copy.
    pub(crate) fn replace_host(&mut self, dead: usize, new: usize) {
        self.sides.hosts = self.hosts().map(|host| if host == dead { new } else { host });
        self.accepted_copy.take_if(|accepted| *accepted == dead);
    }

    /// Whether DRBD on a host has recorded that its peer is outdated, and its own copy really has
    /// every write.
    pub(crate) fn has_outdated_peer_on_record(&self, host: usize) -> bool {
        let side = &self.sides[host];
        side.disk == DiskState::UpToDate
            && side.peer_disk == DiskState::Outdated
            && !side.lacks_write
    }

    /// Whether both copies are in sync, and DRBD is not still asking a keeper, because of an
    /// earlier interruption, whether it may continue alone.
    pub(crate) fn is_calm(&self) -> bool {
        self.is_in_sync() && self.sides.iter().all(|side| side.calls.is_empty())
    }

    pub(super) fn cut_power(&mut self, host: usize) {
        if let Some(side) = self.sides.get_mut(host) {
            side.shut_down();
            self.is_flowing = false;
        }
    }

    /// Lets DRBD act on both machines, and lets the service write.
    pub(super) fn advance<'a>(
        &mut self,
        world: &mut World,
        machines: &Machines,
        systems: impl Iterator<Item = &'a mut System>,
        chance: &mut Chance,
    ) {
        let mut systems: Vec<_> = systems.collect();
        for host in self.hosts() {
            self.sides[host].set_disk_path(world.now, systems[host].defects.disk_path);
        }
        self.advance_link(world, machines, chance);

        for host in self.hosts() {
            if !machines.runs(world, host) {
                continue;
            }
            self.follow_step(world, host, systems[host]);
            let device = self.device(host);
            let chain = &mut systems[host].units[WORK];
            chain.drbd_device = Some(device);
            // Mounting the file system already writes to it.
            if chain.steps[MOUNT_STEP].is_in_use()
                && self.sides[host].is_primary
                && device == DiskPath::Works
            {
                self.acknowledge_write(world, host);
            }
        }
    }

    /// Runs `drbdadm primary` and `drbdadm secondary` for the first step of the service.
    fn follow_step(&mut self, world: &mut World, host: usize, system: &mut System) {
        let unit = &mut system.units[WORK].steps[PROMOTION_STEP];
        if !unit.is_in_use() {
            self.sides[host].is_primary = false;
        }
        if unit.activity() == Activity::Activating && !self.sides[host].is_primary {
            match self.promote(host) {
                Promotion::Done => world.log(host, || "becomes DRBD's primary".to_owned()),
                Promotion::Waits => {}
                Promotion::Refused => unit.fail(),
            }
        }
        unit.awaits_promotion = !self.sides[host].is_primary;
    }

    fn promote(&mut self, host: usize) -> Promotion {
        let is_flowing = self.is_flowing;
        let (own, peer) = self.pair(host);
        match own.link {
            CopyLink::Connected if !is_flowing || peer.is_primary => Promotion::Waits,
            CopyLink::Connected if own.disk == DiskState::UpToDate => {
                own.is_primary = true;
                Promotion::Done
            }
            CopyLink::Connected => Promotion::Refused,
            CopyLink::Connecting | CopyLink::StandAlone => own.promote_alone(),
        }
    }

    /// Whether requests to the DRBD device of a host complete or hang. A secondary gets no
    /// requests, so its device counts as working.
    fn device(&self, host: usize) -> DiskPath {
        let own = &self.sides[host];
        let peer = &self.sides[self.partner(host)];
        let is_connected = own.link == CopyLink::Connected;
        let has_data =
            own.disk == DiskState::UpToDate || (is_connected && peer.disk == DiskState::UpToDate);
        let waits_for_peer = is_connected && (!self.is_flowing || peer.is_hanging());
        if own.is_primary && (own.is_frozen || own.is_hanging() || !has_data || waits_for_peer) {
            DiskPath::Hangs
        } else {
            DiskPath::Works
        }
    }

    /// The service on a host completes a write. Fails the run if the copy that it uses lacks an
    /// earlier write (INV-COPY).
    fn acknowledge_write(&mut self, world: &mut World, host: usize) {
        // A primary without an up-to-date disk uses the disk of its peer.
        let source =
            if self.sides[host].disk == DiskState::UpToDate { host } else { self.partner(host) };
        let is_accepted = self.accepted_copy.take() == Some(source);
        let is_flowing = self.is_flowing;
        self.last_writer = Some(host);

        let (used, other) = self.pair(source);
        if used.lacks_write && !is_accepted {
            let what = format!("the service is running on the old copy of host {source}");
            world.fail(Violation::new(
                "no acknowledged write is lost",
                &[world.hosts[host].node],
                what,
            ));
        }
        if is_accepted {
            world.coverage.count_one(CoveragePoint::AcceptedLosses);
        }

        // From now on this copy is the valid one. The other copy misses the write unless it is
        // connected and up to date.
        used.lacks_write = false;
        if !is_flowing || other.disk != DiskState::UpToDate {
            used.has_own_generation = true;
            other.lacks_write = true;
        }
    }

    /// A machine that is off gets an empty disk. Any write that only the old disk had is gone, by
    /// the operator's choice.
    pub(crate) fn replace_disk(&mut self, host: usize) {
        if self.hosts().contains(&host) {
            let (own, peer) = self.pair(host);
            *own = Side::default();
            own.stored_disk = DiskState::Inconsistent;
            own.lacks_write = true;
            peer.lacks_write = false;
        }
    }

    /// Whether the disk of a host could serve, at worst after an operator has accepted a loss.
    pub(crate) fn has_intact_copy(&self, host: usize) -> bool {
        self.sides.get(host).is_some_and(|side| side.stored_disk.is_intact())
    }

    pub(crate) fn lacks_write(&self, host: usize) -> bool {
        self.sides[host].lacks_write
    }

    /// Whether both disks are up to date, and connected.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.is_flowing && self.sides.iter().all(|side| side.disk == DiskState::UpToDate)
    }

    /// The host that has acknowledged the latest write, if there was one since the last call.
    pub(crate) const fn take_last_writer(&mut self) -> Option<usize> {
        self.last_writer.take()
    }

    /// The operator agrees to lose what the copy of this host lacks. `None` withdraws that.
    pub(crate) const fn choose_copy(&mut self, host: Option<usize>) {
        self.accepted_copy = host;
    }

    /// Tells the keeper of a host of the choice made with [`Self::choose_copy`]. The keeper learns
    /// of it at its next poll.
    pub(crate) fn accept_loss(&mut self, host: usize) {
        self.has_operator_chosen = true;
        self.sides[host].has_new_acceptance = true;
    }

    /// Sets whether the keeper allows `drbdadm primary --force` on a host.
    pub(super) fn allow_force(&mut self, host: usize, may_force: bool) {
        self.sides[host].may_force = may_force;
    }

    /// The keeper of a host has restarted, and knows nothing of the questions that DRBD has asked
    /// it.
    pub(super) fn forget_keeper(&mut self, host: usize) {
        if let Some(side) = self.sides.get_mut(host) {
            side.forget_keeper();
        }
    }
}
