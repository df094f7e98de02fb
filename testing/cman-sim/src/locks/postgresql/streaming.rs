//! How the WAL, the write-ahead log, gets from one simulated server to the other.
//!
//! A *receiver* is a standby that connects to its partner, the *sender*. That may be a standby too,
//! so two servers can stream from each other. What the receiver has flushed reaches the sender one
//! step of the simulation later, so under load it is always a little behind.

use cman_service::postgresql::Follower;
use core::time::Duration;

use super::{
    Database,
    instance::{Data, Downstream, Instance, Phase, bytes_in},
    wal::{SEGMENT_BYTES, Timelines},
};
use crate::{
    fencing::Machines,
    world::{Cable, World},
};

const STREAM_BYTES_PER_SECOND: u64 = 40 << 20;
/// `wal_retrieve_retry_interval`, as cman sets it.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);
/// The keepalives of cman's connections end a silent one after this time.
pub(super) const RECEIVER_TIMEOUT: Duration = Duration::from_secs(15);
/// `wal_sender_timeout`
const SENDER_TIMEOUT: Duration = Duration::from_secs(60);

impl Database {
    /// Whether the two machines run, and can exchange packets on the port of PostgreSQL.
    pub(super) fn has_path(&self, world: &World, machines: &Machines) -> bool {
        let [first, second] = self.hosts;
        let is_up = |host| machines.runs(world, host) && world.hosts[host].cable == Cable::Works;
        !self.is_cut
            && world.network.connects(first, second)
            && world.network.connects(second, first)
            && self.hosts.into_iter().all(is_up)
    }

    /// Lets the server of `host` connect to its partner, receive WAL, or lose the connection.
    pub(super) fn stream_to(
        &mut self,
        host: usize,
        elapsed: Duration,
        world: &mut World,
        has_path: bool,
    ) {
        let partner = self.partner(host);
        let now = world.hosts[host].clock.local(world.now);
        let sender_now = world.hosts[partner].clock.local(world.now);
        let Ok([own, other]) = self.instances.get_disjoint_mut([host, partner]) else { return };

        // Each end gives a silent connection up by its own clock.
        if let Some(server) = &mut own.server {
            server.upstream.take_if(|heard_at| now >= *heard_at + RECEIVER_TIMEOUT);
        }
        if let Some(server) = &mut other.server {
            server.downstream.take_if(|known| sender_now >= known.heard_at + SENDER_TIMEOUT);
        }
        let wants_wal = !own.is_hanging(now) && asks_for_wal(own);
        if !has_path {
            return;
        }

        let can_follow = own
            .data
            .zip(other.data)
            .is_some_and(|(own, other)| !own.is_damaged && can_follow(&self.timelines, own, other));
        close_if_broken(own, other, can_follow);
        let is_accepted = other.installed.is_some() && other.answering_server(sender_now).is_some();
        let is_stalled = own.is_hanging(now) || other.is_hanging(sender_now);
        let (Some(receiver), Some(data)) = (&mut own.server, &mut own.data) else { return };
        let (Some(sender), Some(source)) = (&mut other.server, other.data) else { return };
        let Some(generation) = receiver.replicates_in else { return };

        if receiver.upstream.is_none() {
            if !wants_wal || now < receiver.connects_at {
                return;
            }
            receiver.connects_at = now + RECONNECT_INTERVAL;
            if !is_accepted || !can_follow {
                return;
            }
            world.log(host, || format!("streams from {:?} to {:?}", data.end, source.end));
        } else if is_stalled {
            return;
        }

        // A position counts only as far as the sender has sent it.
        let sent = source.end.offset;
        let progress =
            Follower { flushed: data.end.offset.min(sent), replayed: receiver.replayed.min(sent) };
        receiver.upstream = Some(now);
        sender.downstream = Some(Downstream { generation, progress, heard_at: sender_now });

        if data.end.offset < sent && now >= own.troubles.stalls_flush_until {
            let reach = data.end.offset + bytes_in(elapsed, STREAM_BYTES_PER_SECOND);
            data.end = self.timelines.truncated(source.end, reach);
        }
    }
}

/// Whether a server turns to its partner, which it does only after replaying all its own WAL.
fn asks_for_wal(instance: &mut Instance) -> bool {
    let (Some(server), Some(data)) = (&mut instance.server, instance.data) else { return false };
    let asks = server.is_standby
        && server.phase != Phase::Stopping
        && server.replicates_in.is_some()
        && !server.is_replay_paused
        && server.replayed == data.end.offset;
    server.has_asked_for_wal |= asks;
    asks
}

/// Whether a receiver with the data `own` can stream from a sender with the data `other`.
pub(super) fn can_follow(timelines: &Timelines, own: Data, other: Data) -> bool {
    if timelines.contains(other.end, own.end) {
        return own.end.offset >= other.oldest;
    }
    // A receiver that is ahead can connect too, if the sender has begun its last segment.
    timelines.contains(own.end, other.end)
        && timelines.have_same_number(own.end, other.end)
        && own.end.offset / SEGMENT_BYTES == other.end.offset / SEGMENT_BYTES
}

/// While packets get through, one end learns at once that the other has closed the connection.
fn close_if_broken(receiver: &mut Instance, sender: &mut Instance, can_follow: bool) {
    let is_open = can_follow
        && receiver.server.as_ref().is_some_and(|server| server.upstream.is_some())
        && sender.server.as_ref().is_some_and(|server| server.downstream.is_some());
    if is_open {
        return;
    }
    if let Some(server) = &mut receiver.server {
        server.upstream = None;
    }
    if let Some(server) = &mut sender.server {
        server.downstream = None;
    }
}
