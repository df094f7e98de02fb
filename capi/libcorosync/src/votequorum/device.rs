//! The functions of `libvotequorum` for the *quorum device*: a voter that is not a node, such as
//! `corosync-qdevice`. Its program registers it on each node, and then polls regularly to say
//! whether it votes for that node.
//!
//! The daemon knows the device's name and votes, and whether they count. The details that only
//! corosync's programs need are kept in the daemon's key map, which also shows the devices of the
//! other members.

use super::{Votequorum, layouts::DEVICE_NAME_SIZE, registered_device};
use crate::{
    connection::Connection,
    error::{Error, Result},
    handle::Handle,
    key_requests::{BINARY, UINT8, UINT64},
    pointer::Text,
    ring_id::RingId,
};
use bytes::Bytes;
use cman_client::ipc::{
    ClassicRequest, CorosyncRequest, Request,
    classic::DeviceStatus,
    corosync::{Ring, device_flag, device_key},
};
use cman_types::{Epoch, NodeId};
use rustix::time::{ClockId, clock_gettime};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The registration of a device waits for the first membership for this time, plus three token
/// timeouts.
const FIRST_RING_TIMEOUT: Duration = Duration::from_secs(20);
const RING_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most that a program can add to the state of its device, in bytes:
/// `VOTEQUORUM_QDEVICE_EXTRA_NODEINFO_MAXSIZE`.
pub(super) const EXTRA_INFO_MAX: usize = 4096;

/// Reads the name of a device.
pub(super) fn name(from: Text) -> Result<Bytes> {
    match from.read(DEVICE_NAME_SIZE - 1) {
        Ok([]) | Err(_) => Err(Error::INVALID_PARAM),
        Ok(name) => Ok(Bytes::copy_from_slice(name)),
    }
}

/// The device of a node, as the daemon shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShownDevice {
    /// The name includes a terminating zero.
    pub(super) name: Vec<u8>,
    pub(super) votes: u32,
    pub(super) flags: u32,
}

impl ShownDevice {
    /// The votes that it gives to its node at the moment.
    pub(super) const fn present_votes(&self) -> u32 {
        if self.flags & device_flag::CAST_VOTE == 0 { 0 } else { self.votes }
    }
}

/// The device of a node; `None` if it has none.
pub(super) fn of_node(connection: &Connection, node: NodeId) -> Result<Option<ShownDevice>> {
    let Some(flags) = number(connection, device_key::flags(node))? else { return Ok(None) };
    let name = bytes(connection, device_key::name(node))?.unwrap_or_default();
    let votes = number(connection, device_key::votes(node))?.unwrap_or(0);
    let word = |number| u32::try_from(number).map_err(|_| Error::LIBRARY);
    Ok(Some(ShownDevice { name, votes: word(votes)?, flags: word(flags)? }))
}

/// What the program of the device makes known to all nodes.
pub(super) fn extra_info(connection: &Connection, node: NodeId) -> Result<Vec<u8>> {
    Ok(bytes(connection, device_key::extra_info(node))?.unwrap_or_default())
}

/// The bytes of a value; `None` if there is no such key.
fn bytes(connection: &Connection, key: String) -> Result<Option<Vec<u8>>> {
    Ok(connection.key(key)?.map(|value| value.bytes))
}

/// The number in a key; `None` if there is no such key.
fn number(connection: &Connection, key: impl Into<String>) -> Result<Option<u64>> {
    let Some(mut number) = bytes(connection, key.into())? else { return Ok(None) };
    if number.len() > 8 {
        return Err(Error::INVALID_PARAM);
    }
    // The value is a little-endian number of up to 8 bytes.
    number.resize(8, 0);
    let number = number.try_into().map_err(|_| Error::LIBRARY)?;
    Ok(Some(u64::from_le_bytes(number)))
}

/// Nanoseconds since boot.
fn now_ns() -> u64 {
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    u64::try_from(now.as_nanos()).unwrap_or(u64::MAX)
}

impl Handle<Votequorum> {
    /// Registers the device. It has no votes until it is polled. All nodes of a cluster use one and
    /// the same device.
    pub(super) fn register(&self, name: Bytes) -> Result<()> {
        for node in self.connection.nodes()? {
            let other = of_node(&self.connection, node.id)?;
            if other.is_some_and(|other| other.name.strip_suffix(&[0]) != Some(&*name)) {
                return Err(Error::EXIST);
            }
        }
        self.wait_for_ring()?;
        let votes = self.device_votes()?;
        self.execute(ClassicRequest::DeviceRegister { name, votes })
    }

    /// Waits until the daemon has its first membership, which corosync calls a ring. Before that,
    /// the ring's number is 0. The server of a device refuses such a node, and the device's program
    /// then exits.
    fn wait_for_ring(&self) -> Result<()> {
        let token = number(&self.connection, "runtime.config.totem.token")?.unwrap_or(0);
        let end = Instant::now() + FIRST_RING_TIMEOUT + Duration::from_millis(token) * 3;
        while self.ring()?.epoch == Epoch(0) {
            if Instant::now() >= end {
                return Err(Error::TRY_AGAIN);
            }
            sleep(RING_POLL_INTERVAL);
        }
        Ok(())
    }

    /// The votes of the device. Unless they are configured, it has one less than there are nodes,
    /// so that one node and the device have quorum. With `master_wins`, that must hold whatever the
    /// configuration says.
    fn device_votes(&self) -> Result<u32> {
        let nodes = self.connection.nodes()?;
        let votes = match number(&self.connection, "quorum.device.votes")? {
            Some(votes) => u32::try_from(votes).map_err(|_| Error::INVALID_PARAM)?,
            None => u32::try_from(nodes.len()).unwrap_or(u32::MAX).saturating_sub(1).max(1),
        };
        if number(&self.connection, device_key::MASTER_WINS)? != Some(1) {
            return Ok(votes);
        }
        let all = nodes.iter().fold(0_u32, |sum, node| sum.saturating_add(node.votes));
        // Then both one node with the device and all nodes without it have a majority.
        Ok(votes.max(all.saturating_sub(1)))
    }

    pub(super) fn unregister(&self, name: &[u8]) -> Result<()> {
        if self.device(name)?.alive {
            self.execute(ClassicRequest::DevicePoll { available: false })?;
        }
        self.execute(ClassicRequest::DeviceUnregister)?;
        self.delete(device_key::POLLED)?;
        self.delete(device_key::MASTER_WINS)
    }

    /// Changes what this node makes known about its device.
    pub(super) fn set_extra_info(&self, info: &[u8]) -> Result<()> {
        registered_device(&self.connection)?.ok_or(Error::NOT_EXIST)?;
        let key = device_key::extra_info(self.connection.node()?);
        self.connection.set_key(key, BINARY, info)
    }

    /// Deletes a key that may be missing.
    fn delete(&self, key: &str) -> Result<()> {
        match self.connection.delete_key(key) {
            Err(Error::NOT_EXIST) => Ok(()),
            result => result,
        }
    }

    pub(super) fn rename(&self, name: &[u8], new: Bytes) -> Result<()> {
        let votes = self.device(name)?.votes;
        self.execute(ClassicRequest::DeviceUpdate { name: new, votes })
    }

    /// Renews the vote of the device, or withdraws it. The device must know the current ring.
    pub(super) fn poll(&self, name: &[u8], votes: bool, ring: RingId) -> Result<()> {
        match self.device(name) {
            // If both the name and the ring are wrong, corosync reports the ring.
            Err(Error::INVALID_PARAM) if RingId::of(&self.ring()?) != ring => {
                return Err(Error::MESSAGE_ERROR);
            }
            device => device?,
        };
        self.connection.set_key(device_key::POLLED, UINT64, &now_ns().to_ne_bytes())?;
        let poll = CorosyncRequest::PollDevice { ring: ring.to_ring(), votes };
        let polled = self.connection.execute(Request::Corosync(poll));
        // The daemon answers `TRY_AGAIN` if the ring is out of date. corosync has another number
        // for that.
        polled.map_err(|error| error.replace(Error::TRY_AGAIN, Error::MESSAGE_ERROR))
    }

    fn ring(&self) -> Result<Ring> {
        self.connection.ring(CorosyncRequest::RingGet)
    }

    /// Sets or clears `master_wins`, with which the vote of the device always gives its node
    /// quorum.
    pub(super) fn let_master_win(&self, name: &[u8], allow: bool) -> Result<()> {
        self.device(name)?;
        self.connection.set_key(device_key::MASTER_WINS, UINT8, &[allow.into()])?;
        let name = Bytes::copy_from_slice(name);
        let votes = self.device_votes()?;
        self.execute(ClassicRequest::DeviceUpdate { name, votes })
    }

    /// The registered device. It must have this name.
    fn device(&self, name: &[u8]) -> Result<DeviceStatus> {
        let device = registered_device(&self.connection)?.ok_or(Error::NOT_EXIST)?;
        if device.name == name { Ok(device) } else { Err(Error::INVALID_PARAM) }
    }

    pub(super) fn execute(&self, request: ClassicRequest) -> Result<()> {
        self.connection.execute(Request::Classic(request))
    }
}
