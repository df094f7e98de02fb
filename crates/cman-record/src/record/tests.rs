//! Tests that every kind of record is decoded as it was encoded. The values in the samples are
//! arbitrary. A *record* is one input or output of a node, saved for a replay.

use super::*;
use cman_node::{
    BarrierChange, BarrierName, BarrierOptions, BarrierRequest, ClusterConfig, ConfigFile,
    FenceRequest, FenceStep, GroupRequest, Links, NodeConfig, PortRequest, Timing, VoteRules,
};
use cman_types::{ConfigId, Epoch, MemberId, Salt, ViewId, VoteChange, VoteOptions, VoteVersion};
use cman_wire::{WireError, field::read_all};
use core::time::Duration;
use proptest::prelude::*;

pub(crate) fn config() -> NodeConfig {
    let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let options =
        VoteOptions { tie_breakers: vec![two], last_man_standing: Some(Duration::from_secs(10)) };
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
    };
    let addresses = [(two, "10.0.0.2:5405".parse().unwrap())].into();
    NodeConfig {
        cluster,
        port: 5405,
        multicast: true,
        addresses,
        votes_only: Default::default(),
        needs_quick_views: true,
        has_tie_breaker: true,
        fenceable: Default::default(),
        unfencing: Default::default(),
        names: [(NodeId::MIN, "n1".to_owned())].into_iter().collect(),
        stop_times: Default::default(),
        works: Default::default(),
    }
}

/// The parameters of a node, with which the other tests of this crate begin their recordings.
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
        wire_version: 1,
        epoch_ceiling: Some(Epoch(48)),
        wall_seconds: 9,
        promised_until: Instant::from_nanos(1_000_000),
        vote_state: "7/2 removed=2-3,9-9".parse().unwrap(),
        abstains: true,
        config_content: "<cluster/>".into(),
        config_agreed: true,
        inherited_locks: Vec::new(),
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
    let id = ConfigId { version: 7, hash: 8 };
    let coordinator = MemberId { node, incarnation: Incarnation(7), salt: Salt([5; 16]) };
    let ring = ViewId { epoch: Epoch(9), coordinator };
    let commands = [
        Command::Leave { remove: true },
        Command::Kill { node, because: "abc".into() },
        Command::SetDirty,
        Command::Resolved { node, address: "[fd77::1]:5405".parse().unwrap() },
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
        Command::AcceptConfig(Box::new(config())),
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

/// One of each kind of record, and of each kind of request.
fn samples() -> Vec<Record<'static>> {
    let node = NodeId::new(3).unwrap();
    let session = Session(258);
    let votes = VoteVersion { epoch: Epoch(257), proposer: Some(node) };
    let address = "[fd77::1]:5405".parse().unwrap();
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

    let time = [0, 0, 0, 0, 0, 0, 0, 5];
    let length = [0, 0, 0, 9];
    let kind_and_field = [2, 0, 0, 0, 0, 0, 0, 0, 7];
    assert_eq!(bytes, [&time[..], &length, &kind_and_field].concat());
}

#[test]
fn the_constant_check_is_the_first_byte_of_that_record() {
    assert_eq!(bytes_of(&Record::Check { sum: 0 })[0], CHECK);
}

#[test]
fn truncated_and_invalid_records_are_refused() {
    let read = |bytes: &[u8]| read_all::<Record<'_>>(bytes).map(|_| ());

    // Every prefix of a record is refused, and so is a record with an extra byte.
    for record in samples() {
        let bytes = bytes_of(&record);
        for length in 0..bytes.len() {
            assert!(read(&bytes[..length]).is_err(), "{record:?}");
        }
        assert_eq!(read(&[&bytes[..], b"x"].concat()), Err(WireError::Trailing));
    }

    let unknown_kind = 200;
    assert_eq!(read(&[unknown_kind]), Err(WireError::Value("Record<'a>")));
}

proptest! {
    /// The first byte is the kind of the record, and the valid kinds are 1 to 19.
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
