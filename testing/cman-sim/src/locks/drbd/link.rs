//! The connection between the two copies of a simulated DRBD resource: how it is made and lost, and
//! how a copy catches up afterwards.
//!
//! A *side* is DRBD on one of the two machines, and the *primary* is the side that may write. A
//! side that continues without its peer begins a new *generation* of the data. When the two connect
//! again, its data is copied to the other side. If both have a generation of their own, that is a
//! *split brain*, and they refuse to connect.

use cman_ipc::copies::CopyLink;
use cman_service::drbd::DiskState;
use core::time::Duration;

use super::Mirror;
use crate::{
    clock::nanos,
    fencing::Machines,
    locks::Chance,
    violation::Violation,
    world::{Cable, World},
};

/// The simulated DRBD notices a dead connection within this time. With the settings of
/// `docs/manual/drbd.md`, the real one may take up to 5 s.
const NOTICE_TIME: Duration = Duration::from_millis(2600);
const CONNECT_TIME: Duration = Duration::from_secs(2);
const RESYNC_TIME: Duration = Duration::from_secs(8);
/// After this time, DRBD gives up a peer whose disk does not complete any write.
pub(crate) const HANGING_PEER_TIME: Duration = Duration::from_secs(13);

impl Mirror {
    /// Lets the two sides lose their connection, connect, and resynchronize, each after a random
    /// time.
    pub(super) fn advance_link(
        &mut self,
        world: &mut World,
        machines: &Machines,
        chance: &mut Chance,
    ) {
        let now = world.now;
        let is_one_paused = self.hosts().into_iter().any(|host| machines.is_paused(world, host));
        let has_path = self.has_path(world) && !is_one_paused;
        let are_both = |link| self.sides.iter().all(|side| side.link == link);
        let is_connected = are_both(CopyLink::Connected);
        let is_connecting = are_both(CopyLink::Connecting);
        self.is_flowing = has_path && is_connected;

        // Each side notices a dead connection in its own time, unless the path returns first.
        for host in self.hosts() {
            let side = &mut self.sides[host];
            if self.is_flowing || side.link != CopyLink::Connected {
                side.notices_loss_at = None;
                continue;
            }
            let draw_time = || now + nanos(chance.at_most(NOTICE_TIME));
            if now >= *side.notices_loss_at.get_or_insert_with(draw_time) {
                world.log(host, || "loses its DRBD peer".to_owned());
                side.on_disconnected(CopyLink::Connecting);
            }
        }

        let is_busy = self.sides.iter().any(|side| side.is_being_promoted() || side.is_hanging());
        // Two primaries exist only after a pause, and refuse each other.
        let has_two_primaries = self.sides.iter().all(|side| side.is_primary);
        if !has_path || !is_connecting || is_busy || has_two_primaries {
            self.connects_at = None;
        } else {
            let draw_time = || now + nanos(chance.at_most(CONNECT_TIME));
            if now >= *self.connects_at.get_or_insert_with(draw_time) {
                self.connect(world);
            }
        }

        self.advance_resync(world, chance);
    }

    /// Whether the two sides could replicate.
    fn has_path(&self, world: &World) -> bool {
        let [first, second] = self.hosts();
        let has_network = world.network.connects(first, second)
            && world.network.connects(second, first)
            && self.hosts().iter().all(|host| world.hosts[*host].cable == Cable::Works);
        // A primary drops a standby that has not completed its writes for too long.
        let is_given_up = |host: usize| {
            let own = &self.sides[host];
            let peer = &self.sides[self.partner(host)];
            // Noticing the lost path then takes up to `NOTICE_TIME`.
            let patience = nanos(HANGING_PEER_TIME - NOTICE_TIME);
            peer.is_primary
                && own.is_hanging()
                && own.hangs_since.is_some_and(|since| world.now >= since + patience)
        };
        // Replication has a cable of its own unless it shares the cluster's network.
        !self.is_cut
            && (has_network || !self.shares_network)
            && !self.hosts().into_iter().any(is_given_up)
    }

    /// The handshake, in which the two sides compare the generations of their data.
    fn connect(&mut self, world: &mut World) {
        let has_disk = |host: &usize| self.sides[*host].disk != DiskState::Missing;
        if let Some(diskless) = self.hosts().into_iter().find(|host| !has_disk(host)) {
            let (own, peer) = self.pair(diskless);
            // A primary without a disk accepts only the generation that it has been serving. That
            // generation changes when the primary goes on alone, even if it has not written
            // anything since.
            if own.is_primary && (own.has_own_generation || peer.lacks_write) {
                own.link = CopyLink::StandAlone;
                return;
            }
            // There is nothing to compare with, so DRBD trusts any intact disk.
            if peer.disk.is_intact() {
                peer.set_disk(DiskState::UpToDate);
            }
        } else if self.sides.iter().all(|side| side.has_own_generation) {
            world.log_world("DRBD finds a split brain");
            // cman must prevent this, unless the operator has overruled it by accepting a loss.
            if !self.has_operator_chosen {
                world.fail(Violation::new(
                    "no split brain",
                    &[],
                    "both copies have gone on alone".to_owned(),
                ));
            }
            for side in self.sides.iter_mut() {
                side.link = CopyLink::StandAlone;
            }
            return;
        } else {
            // At most one side has gone on alone. Its peer is inconsistent until it has caught up.
            for host in self.hosts() {
                let (own, peer) = self.pair(host);
                if peer.has_own_generation {
                    own.set_disk(DiskState::Inconsistent);
                } else if own.disk.is_intact() {
                    own.set_disk(DiskState::UpToDate);
                }
            }
        }

        world.log_world("DRBD connects");
        for side in self.sides.iter_mut() {
            side.on_connected();
        }
        self.is_flowing = true;
    }

    /// Lets an inconsistent copy catch up with an up-to-date one.
    fn advance_resync(&mut self, world: &mut World, chance: &mut Chance) {
        let is_target = |host: &usize| {
            self.is_flowing
                && self.sides[*host].disk == DiskState::Inconsistent
                && self.sides[self.partner(*host)].disk == DiskState::UpToDate
        };
        if let Some(host) = self.hosts().into_iter().find(is_target) {
            let draw_time = || world.now + nanos(chance.at_most(RESYNC_TIME));
            if world.now >= *self.synced_at.get_or_insert_with(draw_time) {
                self.finish_resync(world, host);
            }
        } else {
            self.synced_at = None;
        }

        if self.is_flowing {
            for host in self.hosts() {
                let (own, peer) = self.pair(host);
                own.set_peer_disk(peer.disk);
            }
        }
    }

    fn finish_resync(&mut self, world: &mut World, host: usize) {
        world.log(host, || "has caught up with its DRBD peer".to_owned());
        let (target, source) = self.pair(host);
        target.set_disk(DiskState::UpToDate);
        target.lacks_write = source.lacks_write;
        source.has_own_generation = false;
        // An operator's consent to lose the writes that this copy lacked no longer applies.
        self.accepted_copy.take_if(|accepted| *accepted == host);
    }

    /// `drbdadm disconnect`. If one side is primary, the other agrees to be outdated. So the
    /// primary continues without calling its handler, which would ask the cluster for permission.
    pub(crate) fn disconnect(&mut self, host: usize) {
        if core::mem::take(&mut self.is_flowing) {
            for primary in self.hosts() {
                let (own, peer) = self.pair(primary);
                if own.is_primary
                    && own.disk == DiskState::UpToDate
                    && peer.disk == DiskState::UpToDate
                {
                    peer.set_disk(DiskState::Outdated);
                    own.go_on_alone();
                }
            }
            let (_, peer) = self.pair(host);
            peer.on_disconnected(CopyLink::Connecting);
        }
        let side = &mut self.sides[host];
        if side.link == CopyLink::Connected {
            side.on_disconnected(CopyLink::StandAlone);
        }
        side.link = CopyLink::StandAlone;
    }

    /// `drbdadm down` on a secondary.
    pub(crate) fn take_down(&mut self, host: usize) {
        if !self.sides[host].is_primary {
            self.disconnect(host);
            self.sides[host].shut_down();
        }
    }

    /// `drbdadm attach`: takes the disk back if it works again.
    pub(crate) fn attach(&mut self, world: &mut World, host: usize) {
        let is_flowing = self.is_flowing;
        let (side, peer) = self.pair(host);
        if !side.is_up {
            return;
        }
        // While there is a primary, DRBD takes a disk back only if the peer's is up to date, or if
        // the disk has missed no write.
        let has_primary = side.is_primary || (is_flowing && peer.is_primary);
        let is_peer_current = is_flowing && peer.disk == DiskState::UpToDate;
        let may_attach = is_peer_current || !has_primary || !side.lacks_write;
        if side.disk == DiskState::Missing && may_attach && side.attach() {
            if is_flowing {
                self.connect(world);
            } else if side.is_primary && side.disk == DiskState::Consistent {
                side.set_disk(DiskState::UpToDate);
                // Now that it has a disk, the primary asks for permission to go on alone.
                side.on_disconnected(side.link);
            }
        }
    }

    /// `drbdadm connect`
    pub(super) fn reconnect(&mut self, host: usize) {
        let side = &mut self.sides[host];
        if side.is_up && side.link == CopyLink::StandAlone {
            side.link = CopyLink::Connecting;
        }
    }

    /// `drbdadm connect --discard-my-data`, which has an effect only after a split brain.
    pub(crate) fn discard(&mut self, host: usize) {
        if !self.sides[host].is_primary && self.sides.iter().all(|side| side.has_own_generation) {
            self.sides[host].has_own_generation = false;
        }
    }
}
