//! The state of a DRBD resource on one node, read from `drbdsetup events2 --now --statistics`.

use cman_ipc::copies::CopyLink;
use cman_types::text::one_line;

/// What DRBD knows about the data on a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskState {
    /// DRBD has no reason to doubt it. A secondary stays in this state when it loses its peer, even
    /// if that peer goes on writing.
    UpToDate,
    /// It is intact, but the node has not met its peer since the resource came up.
    Consistent,
    /// It is intact, and known to be out of date.
    Outdated,
    /// It is new, or only partly resynchronized.
    Inconsistent,
    /// The disk has failed, or is not attached.
    Missing,
    /// The disk belongs to a peer that cannot be reached.
    Unknown,
}

impl DiskState {
    fn from_word(word: &str) -> Result<Self, String> {
        Ok(match word {
            "UpToDate" => Self::UpToDate,
            "Consistent" => Self::Consistent,
            "Outdated" => Self::Outdated,
            "Inconsistent" => Self::Inconsistent,
            "Diskless" | "Failed" | "Detaching" | "Attaching" | "Negotiating" => Self::Missing,
            "DUnknown" => Self::Unknown,
            _ => return Err(format!("DRBD reports the unknown disk state {}", one_line(word))),
        })
    }

    /// Whether the disk has the data as it was at one moment, however long ago.
    pub const fn is_intact(self) -> bool {
        matches!(self, Self::UpToDate | Self::Consistent | Self::Outdated)
    }
}

/// Why DRBD holds all writes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suspension {
    /// It has lost its peer, and the fence-peer handler has not agreed to go on.
    AwaitsHandler,
    /// It can reach neither disk.
    NoData,
    /// Somebody has run `drbdadm suspend-io`, and there is no other reason.
    ByOperator,
}

impl Suspension {
    /// DRBD lists all reasons that apply. Returns the most serious one.
    fn from_list(reasons: &str) -> Option<Self> {
        let has = |reason| reasons.split(',').any(|word| word == reason);
        let known = [
            ("no-data", Self::NoData),
            ("fencing", Self::AwaitsHandler),
            ("user", Self::ByOperator),
        ];
        known.into_iter().find(|(reason, _)| has(*reason)).map(|(_, suspension)| suspension)
    }
}

/// A resource that is up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResourceState {
    /// Whether this node may write.
    pub is_primary: bool,
    /// The minor number of its device.
    pub minor: Option<u64>,
    /// This node's disk.
    pub disk: DiskState,
    /// The connection to the peer.
    pub link: CopyLink,
    /// The peer's disk. While there is no connection, this is what DRBD has stored about it.
    pub peer_disk: DiskState,
    /// While this node is the target of a resynchronization: how much of the device is in sync.
    pub synced_percent: Option<u8>,
    /// Why no write completes.
    pub suspension: Option<Suspension>,
    /// Whether a resynchronization is due, but has been paused.
    pub is_resync_paused: bool,
    /// Whether `drbdadm verify` has found differences, which DRBD does not repair by itself.
    pub has_differences: bool,
}

/// One line of the output, such as `exists device name:r0 volume:0 disk:UpToDate`.
#[derive(Clone, Copy)]
struct Line<'a>(&'a str);

impl<'a> Line<'a> {
    fn find(output: &'a str, object: &str) -> Option<Self> {
        let describes = |line: &&str| line.split(' ').take(2).eq(["exists", object]);
        output.lines().find(describes).map(Self)
    }

    fn field(self, name: &str) -> Option<&'a str> {
        self.0.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix(':'))
    }

    fn number(self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }
}

impl ResourceState {
    /// Parses the output for one resource. Returns `None` if the resource is down, and an error if
    /// the output is incomplete or has an unknown state.
    pub fn parse(output: &str) -> Result<Option<Self>, String> {
        let unreadable = || "cannot understand the output of `drbdsetup events2`".to_owned();
        // The output ends with the line `exists -`. Truncated output must not be mistaken for that
        // of a resource that is down.
        Line::find(output, "-").ok_or_else(unreadable)?;
        let Some(resource) = Line::find(output, "resource") else { return Ok(None) };
        let is_primary = match resource.field("role") {
            Some("Primary") => true,
            Some("Secondary") => false,
            _ => return Err(unreadable()),
        };

        let device = Line::find(output, "device");
        let peer = Line::find(output, "peer-device");
        let disk_in = |line: Option<Line<'_>>, name, default| {
            line.and_then(|line| line.field(name)).map_or(Ok(default), DiskState::from_word)
        };

        // DRBD already prints `Connected` while the nodes are still comparing their data. The link
        // counts as connected only once replication has begun.
        let replication = peer.and_then(|line| line.field("replication")).unwrap_or("Off");
        let link = match Line::find(output, "connection").and_then(|line| line.field("connection"))
        {
            None | Some("StandAlone") => CopyLink::StandAlone,
            Some("Connected") if replication != "Off" => CopyLink::Connected,
            Some(_) => CopyLink::Connecting,
        };
        // The endings S and T stand for the source and the target of an operation.
        let is_sync_target = matches!(replication, "SyncTarget" | "PausedSyncT");
        let is_mirroring = matches!(replication, "Established" | "VerifyS" | "VerifyT");

        let disk = disk_in(device, "disk", DiskState::Missing)?;
        let peer_disk = disk_in(peer, "peer-disk", DiskState::Unknown)?;
        let out_of_sync = peer.and_then(|line| line.number("out-of-sync")).unwrap_or(0);
        Ok(Some(Self {
            is_primary,
            minor: device.and_then(|line| line.number("minor")),
            disk,
            link,
            peer_disk,
            synced_percent: if is_sync_target { synced_percent(device, peer) } else { None },
            suspension: resource.field("suspended").and_then(Suspension::from_list),
            is_resync_paused: matches!(replication, "PausedSyncS" | "PausedSyncT"),
            // Blocks are also out of sync during a resynchronization, which is normal.
            has_differences: is_mirroring
                && [disk, peer_disk] == [DiskState::UpToDate; 2]
                && out_of_sync > 0,
        }))
    }

    /// Whether the two nodes are connected, and have compared their disks.
    ///
    /// A connection alone proves nothing: DRBD declares any intact disk up to date when it connects
    /// to a secondary that has no disk, even if the missing disk had newer data.
    pub fn has_met_peer(&self) -> bool {
        self.link == CopyLink::Connected
            && !matches!(self.peer_disk, DiskState::Missing | DiskState::Unknown)
    }

    /// Whether DRBD has stored that the peer's copy is behind this one. That survives a reboot.
    pub const fn is_peer_marked_outdated(&self) -> bool {
        matches!(self.peer_disk, DiskState::Outdated | DiskState::Inconsistent)
    }
}

/// DRBD 8.4 prints no percentage, so it follows from the size and from what is out of sync.
fn synced_percent(device: Option<Line<'_>>, peer: Option<Line<'_>>) -> Option<u8> {
    let size = device?.number("size")?;
    let synced = size.saturating_sub(peer?.number("out-of-sync")?);
    u8::try_from(synced.saturating_mul(100).checked_div(size)?).ok()
}
