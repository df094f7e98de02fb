//! What a daemon tells the other members about itself, such as its release and the problems of its
//! machine, so that any node can show the status of the whole cluster (AN-01).
//!
//! Such an *announcement* is a list of tagged values. A reader skips the tags that it does not
//! know, so different releases can run in one cluster (AN-02).

use crate::{Waits, outages::SharedOutages, overlaps::SharedOverlaps};
use cman_ipc::problems::Problem;
use cman_types::NodeId;
use cman_wire::{
    Reader,
    field::{Item, Rest},
    record,
    tagged::{Tagged, write_tagged},
};
use std::collections::BTreeSet;

/// A node announces at most this many failed paths. The rest is shown only on the node itself.
const PATHS_MAX: usize = 256;

/// A node announces at most this many problems, and cuts the text of each to this length.
const PROBLEMS_MAX: usize = 8;
const PROBLEM_BYTES_MAX: usize = 400;

/// The tags of the values in an announcement (AN-02).
const RELEASE: u8 = 1;
const DEVICE: u8 = 2;
const FAILED_PATHS: u8 = 3;
const PROBLEMS: u8 = 4;
const PREPARED_FOR: u8 = 5;
const WAITS: u8 = 6;
const OUTAGES: u8 = 7;
const WITHDRAWAL: u8 = 8;
const OVERLAPS: u8 = 9;
const MEMBER_SINCE: u8 = 10;

/// A network link over which the announcing node cannot reach another node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FailedPath {
    /// The node that cannot be reached.
    pub node: NodeId,
    /// The index of the link.
    pub link: u8,
}

record!(FailedPath { node: NodeId, link: u8 });

impl Item<'_> for FailedPath {
    const LIST: &'static str = "failed paths";
    const COUNT_MAX: usize = PATHS_MAX;
}

/// A problem of the node that announces it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnnouncedProblem {
    /// The name of the kind of problem.
    pub code: String,
    /// The description for people.
    pub text: String,
}

record!(AnnouncedProblem { code: String, text: String });

impl Item<'_> for AnnouncedProblem {
    const LIST: &'static str = "problems";
    const COUNT_MAX: usize = PROBLEMS_MAX;
}

impl From<Problem> for AnnouncedProblem {
    fn from(Problem { code, mut text, .. }: Problem) -> Self {
        while text.len() > PROBLEM_BYTES_MAX {
            text.pop();
        }
        Self { code: code.name().to_owned(), text }
    }
}

/// What one node announces.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Announcement {
    /// The release of its daemon.
    pub release: Option<String>,
    /// Its quorum device, if one is registered.
    pub device: Option<DeviceState>,
    /// The members that it cannot reach, and on which links.
    pub failed_paths: BTreeSet<FailedPath>,
    /// The problems of its machine.
    pub problems: Vec<AnnouncedProblem>,
    /// During a maintenance: the version of the configuration that has announced a network outage,
    /// once this node is ready to tolerate that outage (MT-02).
    pub prepared_for: Option<u64>,
    /// The waits that long timeouts still cause on the node, such as those of a maintenance.
    pub waits: Waits,
    /// What it knows about the outages of services.
    pub outages: Option<SharedOutages>,
    /// Why the node is leaving the cluster by its own decision, for example because it cannot stop
    /// a service (LK-16).
    pub withdrawal: Option<String>,
    /// What it knows about services that have run on two nodes at once.
    pub overlaps: Option<SharedOverlaps>,
    /// When it last joined the cluster, in nanoseconds since 1970. A node that has joined later
    /// could not tell.
    pub member_since: Option<u64>,
}

impl Announcement {
    /// The bytes that are sent to the other members.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Some(release) = &self.release {
            write_tagged(RELEASE, release, &mut bytes);
        }
        if let Some(device) = &self.device {
            write_tagged(DEVICE, &Rest(&device.encode()), &mut bytes);
        }
        let paths: Vec<_> = self.failed_paths.iter().copied().take(PATHS_MAX).collect();
        if !paths.is_empty() {
            write_tagged(FAILED_PATHS, &paths, &mut bytes);
        }
        let problems: Vec<_> = self.problems.iter().take(PROBLEMS_MAX).cloned().collect();
        if !problems.is_empty() {
            write_tagged(PROBLEMS, &problems, &mut bytes);
        }
        if let Some(version) = &self.prepared_for {
            write_tagged(PREPARED_FOR, version, &mut bytes);
        }
        if self.waits != Waits::default() {
            write_tagged(WAITS, &self.waits, &mut bytes);
        }
        if let Some(outages) = &self.outages {
            write_tagged(OUTAGES, &Rest(&outages.encode()), &mut bytes);
        }
        if let Some(reason) = &self.withdrawal {
            write_tagged(WITHDRAWAL, reason, &mut bytes);
        }
        if let Some(overlaps) = &self.overlaps {
            write_tagged(OVERLAPS, &Rest(&overlaps.encode()), &mut bytes);
        }
        if let Some(since) = &self.member_since {
            write_tagged(MEMBER_SINCE, since, &mut bytes);
        }
        bytes
    }

    /// Reads an announcement. Damaged values and unknown tags are skipped.
    pub fn decode(bytes: &[u8]) -> Self {
        let values = Tagged::read(&mut Reader::new(bytes)).unwrap_or_default();
        Self {
            release: values.required(RELEASE).ok(),
            device: values.required(DEVICE).ok().and_then(|Rest(bytes)| DeviceState::decode(bytes)),
            failed_paths: values.required(FAILED_PATHS).unwrap_or_default(),
            problems: values.required(PROBLEMS).unwrap_or_default(),
            prepared_for: values.required(PREPARED_FOR).ok(),
            waits: values.required(WAITS).unwrap_or_default(),
            outages: values
                .required(OUTAGES)
                .ok()
                .and_then(|Rest(bytes)| SharedOutages::decode(bytes)),
            member_since: values.required(MEMBER_SINCE).ok(),
            withdrawal: values.required(WITHDRAWAL).ok(),
            overlaps: values
                .required(OVERLAPS)
                .ok()
                .and_then(|Rest(bytes)| SharedOverlaps::decode(bytes)),
        }
    }
}

/// The state of a quorum device that is registered on a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeviceState {
    /// The name under which the device was registered.
    pub name: Vec<u8>,
    /// The votes that it contributes.
    pub votes: u32,
    /// Bits of [`device_flag`](cman_ipc::corosync::device_flag).
    pub flags: u32,
    /// What the program of the device makes known to all nodes.
    pub extra_info: Vec<u8>,
}

impl DeviceState {
    /// Writes the votes (4 bytes), the flags (4), the length of the name (1), the name, and the
    /// extra information.
    pub fn encode(&self) -> Vec<u8> {
        // A device with a longer name cannot be registered.
        let length = u8::try_from(self.name.len()).unwrap_or(u8::MAX);
        [
            &self.votes.to_be_bytes()[..],
            &self.flags.to_be_bytes(),
            &[length],
            &self.name,
            &self.extra_info,
        ]
        .concat()
    }

    /// Returns `None` if the bytes are truncated.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (votes, rest) = bytes.split_first_chunk()?;
        let (flags, rest) = rest.split_first_chunk()?;
        let (&length, rest) = rest.split_first()?;
        let (name, extra_info) = rest.split_at_checked(length.into())?;
        Some(Self {
            name: name.to_vec(),
            votes: u32::from_be_bytes(*votes),
            flags: u32::from_be_bytes(*flags),
            extra_info: extra_info.to_vec(),
        })
    }
}
