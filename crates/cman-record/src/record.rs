//! One record, and how it looks as bytes.

use cman_node::{
    ClientEvent, ClientRequest, Command, Destination, Event, GroupEvent, GroupMessage, Lane,
    LinkSet, PortEvent, Process, Session, Setup,
};
use cman_types::{GroupName, Incarnation, Instant, NodeId, VoteVersion};
use cman_wire::{Field, HEADER_SIZE, choice, record};
use core::{fmt::Display, net::SocketAddr};
use std::borrow::Cow;

/// The parameters that a replay needs. Keys are not among them, so no recording contains a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordingHeader {
    /// The release that made the recording.
    pub release: String,
    /// Whether outputs are recorded as well.
    pub outputs: bool,
    /// The parameters of the node.
    pub setup: Setup,
}

record!(RecordingHeader { release: String, outputs: bool, setup: Setup });

/// What precedes a record.
pub(crate) struct Head {
    /// The time that the node received last.
    pub(crate) at: Instant,
    /// The length of the record.
    pub(crate) length: u32,
}

record!(Head { at: Instant, length: u32 });

/// The number of [`Record::Check`].
pub(crate) const CHECK: u8 = 3;

/// One record. Byte strings are borrowed from the recorded value, or from the recording.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record<'a> {
    /// The parameters of the node; always first.
    Setup(Box<RecordingHeader>),
    /// Records are missing here.
    Gap {
        /// The number of missing bytes.
        bytes: u64,
    },
    /// Ends a chunk.
    Check {
        /// CRC-32 of all bytes since the last check.
        sum: u32,
    },
    /// The node ended cleanly.
    End,
    /// The node received a datagram.
    Datagram {
        /// The link on which it came.
        link: u8,
        /// Its lane.
        lane: Lane,
        /// Whether it was sent to the group address.
        multicast: bool,
        /// Its length.
        size: u32,
        /// The address of its sender.
        source: SocketAddr,
        /// Its clear header, or the whole datagram if it is shorter.
        head: &'a [u8],
    },
    /// The content of the previous datagram; `None` if it did not open.
    Opened(Option<&'a [u8]>),
    /// All sockets are empty.
    Drained,
    /// A timer of the node is due.
    Timeout,
    /// The result of writing the state file.
    Stored(VoteVersion),
    /// The node received a command.
    Command(Command),
    /// A client sent a request.
    Request {
        /// The client.
        session: Session,
        /// The request.
        request: Cow<'a, ClientRequest>,
    },
    /// A client disconnected.
    Close(Session),
    /// The answer to the previous command or request: empty, or the reason of a refusal.
    Answer(String),
    /// The node sealed a datagram.
    Sealed {
        /// The datagram's clear header.
        clear: &'a [u8],
        /// Its content before sealing.
        plain: &'a [u8],
    },
    /// The node sent a datagram.
    Transmit {
        /// Its lane.
        lane: Lane,
        /// Its destination.
        to: Destination,
        /// The links on which it was sent.
        links: LinkSet,
        /// Its clear header.
        clear: &'a [u8],
    },
    /// Members of a group received a message.
    Message {
        /// The clients.
        listeners: Cow<'a, [Session]>,
        /// The process that sent it.
        sender: Process,
        /// The incarnation of the sender's node.
        incarnation: Incarnation,
        /// Its number.
        number: u64,
        /// The group.
        group: Cow<'a, GroupName>,
        /// The content of the message.
        payload: &'a [u8],
    },
    /// A client received a message to its port.
    PortMessage {
        /// The client.
        session: Session,
        /// The node that sent it.
        node: NodeId,
        /// The port that its sender has bound; 0 if none.
        port: u8,
        /// The content of the message.
        payload: &'a [u8],
    },
    /// Any other event.
    Event(String),
    /// All outputs were taken.
    Turn {
        /// When to call the node again.
        due: Option<Instant>,
        /// The end of its lease; zero if it has none.
        lease: Instant,
    },
}

choice!(Record<'a> {
    1 = Setup(header),
    2 = Gap { bytes },
    3 = Check { sum },
    4 = End,
    5 = Datagram { link, lane, multicast, size, source, head },
    6 = Opened(plain),
    7 = Drained,
    8 = Timeout,
    9 = Stored(stored),
    10 = Command(command),
    11 = Request { session, request },
    12 = Close(session),
    13 = Answer(refusal),
    14 = Sealed { clear, plain },
    15 = Transmit { lane, to, links, clear },
    16 = Message { listeners, sender, incarnation, number, group, payload },
    17 = PortMessage { session, node, port, payload },
    18 = Event(text),
    19 = Turn { due, lease },
});

impl<'a> Record<'a> {
    /// A request of a client.
    #[must_use]
    pub const fn request(session: Session, request: &'a ClientRequest) -> Self {
        Self::Request { session, request: Cow::Borrowed(request) }
    }

    /// The result of a command or request.
    #[must_use]
    pub fn answer<E: Display>(answer: &Result<(), E>) -> Self {
        Self::Answer(answer.as_ref().err().map(E::to_string).unwrap_or_default())
    }

    /// An event of the node.
    #[must_use]
    pub fn event(event: &'a Event) -> Self {
        match event {
            Event::Group { listeners, event: message } => {
                Self::group_message(listeners, message).unwrap_or_else(|| Self::other(event))
            }
            Event::Client {
                session,
                event: ClientEvent::Port(PortEvent::Message { node, port, payload }),
            } => Self::PortMessage { session: *session, node: *node, port: *port, payload },
            event => Self::other(event),
        }
    }

    fn other(event: &Event) -> Self {
        Self::Event(format!("{event:?}"))
    }

    fn group_message(listeners: &'a [Session], event: &'a GroupEvent) -> Option<Self> {
        let GroupEvent::Message(message) = event else { return None };
        let GroupMessage { group, sender, incarnation, number, payload } = message;
        Some(Self::Message {
            listeners: Cow::Borrowed(listeners),
            sender: *sender,
            incarnation: *incarnation,
            number: *number,
            group: Cow::Borrowed(group),
            payload,
        })
    }

    /// A datagram that the node sends.
    #[must_use]
    pub fn transmit(transmit: &'a cman_node::Transmit) -> Self {
        let cman_node::Transmit { to, lane, links, bytes } = transmit;
        let (lane, to, links) = (*lane, *to, *links);
        Self::Transmit { lane, to, links, clear: clear_header_of(bytes) }
    }

    /// Whether it is an output of the node, not an input. Outputs are recorded only on request.
    #[must_use]
    pub const fn is_output(&self) -> bool {
        matches!(
            self,
            Self::Answer(_)
                | Self::Sealed { .. }
                | Self::Transmit { .. }
                | Self::Message { .. }
                | Self::PortMessage { .. }
                | Self::Event(_)
                | Self::Turn { .. }
        )
    }

    /// Appends the record to `to`, after its head.
    pub fn append(&self, now: Instant, to: &mut Vec<u8>) {
        let head = to.len();
        Head { at: now, length: 0 }.write(to);
        let begin = to.len();
        self.write(to);
        // A record contains one message at most, which is far below four gigabytes.
        let length = u32::try_from(to.len() - begin).unwrap_or(u32::MAX);
        if let Some(place) = to.get_mut(head..begin).and_then(<[u8]>::last_chunk_mut) {
            *place = length.to_be_bytes();
        }
    }

    /// Whether these are the bytes of the record.
    #[must_use]
    pub fn is_written_as(&self, bytes: &[u8]) -> bool {
        let mut written = Vec::with_capacity(bytes.len());
        self.write(&mut written);
        written == bytes
    }
}

/// The clear header of a datagram, or the whole datagram if it is shorter.
#[must_use]
pub fn clear_header_of(datagram: &[u8]) -> &[u8] {
    datagram.get(..HEADER_SIZE).unwrap_or(datagram)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use cman_node::{
        BarrierChange, BarrierName, BarrierOptions, BarrierRequest, ClusterConfig, ConfigFile,
        FenceRequest, FenceStep, GroupRequest, Links, NodeConfig, PortRequest, Timing, VoteRules,
    };
    use cman_types::{
        ConfigId, Epoch, MemberId, Salt, ViewId, VoteChange, VoteOptions, VoteVersion,
    };
    use cman_wire::{WireError, field::read_all};
    use core::time::Duration;
    use proptest::prelude::*;

    pub(crate) fn config() -> NodeConfig {
        let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let options = VoteOptions {
            tie_breakers: vec![two],
            last_man_standing: Some(Duration::from_secs(10)),
        };
        let rules = VoteRules {
            votes: [(one, 1), (two, 2)].into(),
            expected_votes: 3,
            two_node: false,
            wait_for_all: true,
            options,
        };
        let cluster = ClusterConfig {
            safeguards: cman_node::Safeguards { arbiter: 5, takeover: 6 },
            id: ConfigId { version: 4, hash: 9 },
            rules,
            timing: Timing::new(Duration::from_secs(2)),
            device_poll: Duration::from_secs(10),
            key: Some(1),
            feature_level: cman_types::FeatureLevel(2),
        };
        let addresses = [(two, "10.0.0.2:5405".parse().unwrap())].into();
        NodeConfig {
            cluster,
            port: 5405,
            multicast: true,
            addresses,
            votes_only: Default::default(),
            needs_quick_views: true,
            fenceable: Default::default(),
            unfencing: Default::default(),
            names: [(NodeId::MIN, "n1".to_owned())].into_iter().collect(),
            stop_times: Default::default(),
            works: Default::default(),
        }
    }

    pub(crate) fn sample() -> RecordingHeader {
        let me = NodeId::new(2).unwrap();
        let setup = Setup {
            me,
            incarnation: Incarnation(17),
            salt: Salt([0xab; 16]),
            seed: 5,
            address: "10.0.0.2:5405".parse().unwrap(),
            cluster_name: "alpha beta".into(),
            cluster_id: 3169,
            config: config(),
            wire_versions: (1, 1),
            epoch_ceiling: Some(Epoch(48)),
            wall_seconds: 9,
            promised_until: Instant::from_nanos(1_000_000),
            vote_state: "7/2 removed=2-3,9-9".parse().unwrap(),
            abstains: true,
            config_content: "<cluster/>".into(),
            config_agreed: true,
            inherited_locks: Vec::new(),
            last_seen: Vec::new(),
            machine: 7,
            memory: "memory".into(),
            observe: false,
            keys: vec![Some(1), None],
        };
        RecordingHeader { release: "0.1.0".into(), outputs: true, setup }
    }

    fn name() -> GroupName {
        GroupName::new(b"g").unwrap()
    }

    fn send() -> GroupRequest {
        GroupRequest::Send { group: name(), payload: "abc".into(), safe: true }
    }

    fn request_of(request: impl Into<ClientRequest>) -> Record<'static> {
        Record::Request { session: Session(258), request: Cow::Owned(request.into()) }
    }

    fn barrier() -> BarrierName {
        BarrierName::new(b"b").unwrap()
    }

    fn changed(change: BarrierChange) -> BarrierRequest {
        BarrierRequest::Change { name: barrier(), change }
    }

    /// One of each kind of command.
    fn commands() -> Vec<Record<'static>> {
        let node = NodeId::new(3).unwrap();
        let (config, id) = (Box::new(config()), ConfigId { version: 7, hash: 8 });
        let coordinator = MemberId { node, incarnation: Incarnation(7), salt: Salt([5; 16]) };
        let ring = ViewId { epoch: Epoch(9), coordinator };
        let commands = [
            Command::Leave { remove: true },
            Command::Kill { node, because: "abc".into() },
            Command::SetDirty,
            Command::Resolved { node, address: "[fd00::1]:5405".parse().unwrap() },
            Command::ChangeVotes { ticket: 8, change: VoteChange::Votes { node, votes: 3 } },
            Command::ChangeVotes { ticket: 9, change: VoteChange::Expected { votes: 4 } },
            Command::DeviceRegister { name: b"disk".to_vec(), votes: 2 },
            Command::DeviceUpdate { name: b"other".to_vec(), votes: 1 },
            Command::DeviceUnregister,
            Command::WitnessRegister,
            Command::WitnessVote {
                ring: ring.into(),
                confirmed_at: Instant::from_nanos(78),
                clear_at: Instant::from_nanos(79),
                is_sole: true,
            },
            Command::WitnessShare,
            Command::WitnessStreak { streak: Some(80) },
            Command::WitnessDetach,
            Command::DevicePoll { available: true, ring: None },
            Command::DevicePoll { available: true, ring: Some(ring) },
            Command::DevicePollDated { ring, confirmed_at: Instant::from_nanos(77) },
            Command::ProposeConfig(ConfigFile { id, content: "abc".into() }),
            Command::AcceptConfig(config),
            Command::RefuseConfig { id, reason: "no".into() },
            Command::RetireKeys { version: 7, config_content: "abc".into() },
            Command::SetLinks(Links { numbers: vec![0, 2], passive: true }),
            Command::Announce { value: "abc".into() },
            Command::MeasurePaths,
            Command::RemoveSilent,
            Command::Remembered { number: 3 },
        ];
        commands.map(Record::Command).into()
    }

    const fn transmit(lane: Lane, to: Destination) -> Record<'static> {
        Record::Transmit { lane, to, links: LinkSet::ALL, clear: b"head" }
    }

    /// One of each kind.
    fn samples() -> Vec<Record<'static>> {
        let node = NodeId::new(3).unwrap();
        let session = Session(258);
        let votes = VoteVersion { epoch: Epoch(257), proposer: Some(node) };
        let address = "[fd00::1]:5405".parse().unwrap();
        let mut samples = commands();
        samples.extend([
            Record::Setup(Box::new(sample())),
            Record::Gap { bytes: 1 << 40 },
            Record::Check { sum: 7 },
            Record::End,
            Record::Datagram {
                link: 1,
                lane: Lane::Data,
                multicast: true,
                size: 900,
                source: address,
                head: b"head",
            },
            Record::Opened(None),
            Record::Opened(Some(b"contents")),
            Record::Drained,
            Record::Timeout,
            Record::Stored(votes),
            request_of(GroupRequest::Join { group: name(), pid: 9 }),
            request_of(GroupRequest::Leave { group: name() }),
            request_of(send()),
            request_of(PortRequest::Bind { port: 11 }),
            request_of(PortRequest::Send { to: None, port: 11, payload: "abc".into() }),
            request_of(PortRequest::Send { to: Some(node), port: 0, payload: "".into() }),
            request_of(BarrierRequest::Register {
                name: barrier(),
                nodes: 3,
                options: BarrierOptions { autodelete: true, enabled: false },
            }),
            request_of(changed(BarrierChange::Autodelete(false))),
            request_of(changed(BarrierChange::Enable)),
            request_of(changed(BarrierChange::Nothing)),
            request_of(changed(BarrierChange::Nodes(3))),
            request_of(changed(BarrierChange::Timeout(258))),
            request_of(BarrierRequest::Wait { name: barrier() }),
            request_of(BarrierRequest::Delete { name: barrier() }),
            request_of(FenceRequest {
                node,
                step: FenceStep::Done { at: 1 << 33, agent: "abc".into(), period: None },
            }),
            Record::Close(session),
            Record::Answer("no".into()),
            Record::Sealed { clear: &[9; HEADER_SIZE], plain: b"plain" },
            transmit(Lane::Control, Destination::Multicast),
            transmit(Lane::Data, Destination::Unicast(address)),
            transmit(Lane::Data, Destination::DataPort(address)),
            Record::Message {
                listeners: Cow::Owned(vec![session, Session(3)]),
                sender: Process { node, pid: 9 },
                incarnation: Incarnation(17),
                number: 5,
                group: Cow::Owned(name()),
                payload: b"abc",
            },
            Record::PortMessage { session, node, port: 11, payload: b"abc" },
            Record::Event("Room".into()),
            Record::Turn { due: None, lease: Instant::ZERO },
            Record::Turn { due: Some(Instant::from_nanos(8)), lease: Instant::from_nanos(9) },
        ]);
        samples
    }

    fn bytes_of(record: &Record<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        record.write(&mut bytes);
        bytes
    }

    #[test]
    fn each_kind_is_decoded() {
        for record in samples() {
            let bytes = bytes_of(&record);
            assert!(record.is_written_as(&bytes));
            assert_eq!(read_all(&bytes), Ok(record));
        }
    }

    #[test]
    fn time_and_length_precede_a_record() {
        let mut bytes = Vec::new();
        Record::Gap { bytes: 7 }.append(Instant::from_nanos(5), &mut bytes);
        assert_eq!(bytes, b"\0\0\0\0\0\0\0\x05\0\0\0\x09\x02\0\0\0\0\0\0\0\x07");
        assert_eq!(bytes_of(&Record::Check { sum: 0 })[0], CHECK);
    }

    #[test]
    fn truncated_and_invalid_records_are_refused() {
        let read = |bytes: &[u8]| read_all::<Record<'_>>(bytes).map(|_| ());
        for record in samples() {
            let bytes = bytes_of(&record);
            for length in 0..bytes.len() {
                assert!(read(&bytes[..length]).is_err(), "{record:?}");
            }
            assert_eq!(read(&[&bytes[..], b"x"].concat()), Err(WireError::Trailing));
        }
        assert_eq!(read(&[200]), Err(WireError::Value("Record<'a>")));
    }

    proptest! {
        #[test]
        fn decoded_records_have_the_same_encoding(
            kind in 0_u8..20,
            rest in prop::collection::vec(any::<u8>(), 0..80),
        ) {
            let bytes = [&[kind][..], &rest].concat();
            if let Ok(record) = read_all::<Record<'_>>(&bytes) {
                prop_assert_eq!(bytes_of(&record), bytes);
            }
        }
    }
}
