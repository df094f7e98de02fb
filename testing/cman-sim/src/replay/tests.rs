//! Tests of the replay of recordings. Two nodes run on a perfect network, and the inputs and
//! outputs of the first are recorded as the daemon would record them. The tests replay that
//! recording, either as it is or after altering it.

use super::*;
use crate::cipher::{SimCipher, TAG};
use cman_node::{
    ClientRequest, ClusterConfig, Command, Destination, GroupRequest, Lane, NodeConfig,
    PortRequest, Session, Setup, Transmit,
};
use cman_record::{Recorder, RecordingCipher, recorder::append_check};
use cman_types::{GroupName, NodeId, Salt, VoteChange, VoteVersion};
use core::time::Duration;

const STEP: Duration = Duration::from_millis(5);

/// Whether a recording has the outputs of the node, besides its inputs.
const WITH_OUTPUTS: bool = true;
const WITHOUT_OUTPUTS: bool = false;

/// What the closure of [`altered`] returns for an entry.
const DROP: bool = true;
const KEEP: bool = false;

/// The sizes of the parts of a recording, in bytes.
const FILE_HEADER_SIZE: usize = 8;
const RECORD_HEADER_SIZE: usize = 12;
const CHECKSUM_RECORD_SIZE: usize = 17;

fn setup(me: u8) -> Setup {
    let cluster = ClusterConfig::plain(2, Duration::from_secs(1));
    let node = NodeId::new(u32::from(me)).unwrap();
    let setup = Setup::plain(node, NodeConfig::plain(cluster));
    Setup { salt: Salt([me; 16]), seed: u64::from(me), ..setup }
}

/// The recorded node and its neighbour.
struct Pair {
    now: Instant,
    recorder: Arc<Mutex<Recorder>>,
    nodes: [Node; 2],
}

impl Pair {
    fn new(outputs: bool) -> Self {
        let now = Instant::from_nanos(1_000_000_000);
        let cipher = || SimCipher { key: 9, ledger: Arc::default() };
        let header = RecordingHeader { release: "1".into(), outputs, setup: setup(1) };
        let recorder = Arc::new(Mutex::new(Recorder::new(now, &header, None)));
        let recording = RecordingCipher::new(Box::new(cipher()), Arc::clone(&recorder));
        let first = Node::new(now, setup(1), Box::new(recording));
        let second = Node::new(now, setup(2), Box::new(cipher()));
        Self { now, recorder, nodes: [first, second] }
    }

    fn record(&self, record: &Record<'_>) {
        self.recorder.lock().unwrap().record(self.now, record);
    }

    /// Runs one iteration of the daemon's loop for a node, and returns the datagrams that it sends.
    fn run_once(&mut self, index: usize, inbox: &[Transmit]) -> Vec<Transmit> {
        let now = self.now;
        let recorded = index == 0;
        let source = SocketAddr::from(([10, 0, 0, if recorded { 2 } else { 1 }], 5405));
        for Transmit { to, lane, bytes, .. } in inbox {
            let lane = *lane;
            let source = lane.address_of(source);
            let multicast = *to == Destination::Multicast;
            if recorded {
                let size = u32::try_from(bytes.len()).unwrap();
                let head = cman_record::record::clear_header_of(bytes);
                self.record(&Record::Datagram { link: 0, lane, multicast, size, source, head });
            }
            self.nodes[index].handle_datagram(now, 0, source, multicast, &mut bytes.clone());
        }

        let due = self.nodes[index].poll_timeout().is_some_and(|due| due <= now);
        if recorded {
            self.record(&Record::Drained);
        }
        self.nodes[index].handle_drained(now);
        if due {
            if recorded {
                self.record(&Record::Timeout);
            }
            self.nodes[index].handle_timeout(now);
        }
        self.take_outputs(index)
    }

    fn take_outputs(&mut self, index: usize) -> Vec<Transmit> {
        let mut sent = Vec::new();
        while let Some(transmit) = self.nodes[index].poll_transmit() {
            if index == 0 {
                self.record(&Record::transmit(&transmit));
            }
            sent.push(transmit);
        }
        while let Some(event) = self.nodes[index].poll_event() {
            if index == 0 {
                self.record(&Record::event(&event));
            }
        }
        if index == 0 {
            let node = &self.nodes[0];
            self.record(&Record::Turn { due: node.poll_timeout(), lease: node.lease_deadline() });
        }
        sent
    }

    /// Runs both nodes. What one node sends in a step, the other receives in the next.
    fn run(&mut self, steps: u32) {
        let mut inboxes = [Vec::new(), Vec::new()];
        for _ in 0..steps {
            self.now += STEP;
            let [first, second] = core::mem::take(&mut inboxes);
            // The datagrams of node 1 become the inbox of node 0, and the other way round.
            inboxes = [self.run_once(1, &second), self.run_once(0, &first)];
        }
    }

    fn client_request(&mut self, request: impl Into<ClientRequest>) {
        let request = request.into();
        self.record(&Record::request(Session(1), &request));
        let result = self.nodes[0].handle_client(self.now, Session(1), request);
        self.record(&Record::answer(&result));
    }

    fn command(&mut self, command: Command) {
        self.record(&Record::Command(command.clone()));
        let result = self.nodes[0].handle_command(self.now, command);
        self.record(&Record::answer(&result));
    }

    fn bytes(&self) -> Vec<u8> {
        self.recorder.lock().unwrap().chunks(self.now).concat()
    }
}

/// Records a node that does everything for which there is a kind of record.
fn sample_recording(outputs: bool) -> Vec<u8> {
    let mut pair = Pair::new(outputs);
    // In these 6 s, the nodes form a cluster.
    pair.run(1200);

    let group = GroupName::new(b"editors").unwrap();
    pair.client_request(GroupRequest::Join { group: group.clone(), pid: 4711 });
    // The second join is refused, so that the recording has a refusal too.
    pair.client_request(GroupRequest::Join { group: group.clone(), pid: 4711 });
    for safe in [false, true] {
        let payload = vec![b'x'; 5000].into();
        pair.client_request(GroupRequest::Send { group: group.clone(), payload, safe });
    }

    pair.client_request(PortRequest::Bind { port: 11 });
    for to in [None, NodeId::new(1), NodeId::new(2)] {
        pair.client_request(PortRequest::Send { to, port: 11, payload: "to a port".into() });
    }
    pair.run(20);

    // The node learns that its votes are stored on disk, and gets commands. Node 9 does not exist.
    let stored = VoteVersion::default();
    pair.record(&Record::Stored(stored));
    pair.nodes[0].handle_stored(pair.now, stored);
    pair.command(Command::Kill { node: NodeId::new(9).unwrap(), because: String::new() });
    change_votes(&mut pair);

    pair.client_request(GroupRequest::Leave { group });
    pair.record(&Record::Close(Session(1)));
    pair.nodes[0].close_session(pair.now, Session(1));

    // The node receives two invalid datagrams: one of a usual length, and one that is too short.
    for bytes in [vec![0xff; 200], b"short".to_vec()] {
        let transmit = Transmit {
            to: Destination::Multicast,
            lane: Lane::Data,
            links: cman_node::LinkSet::ALL,
            bytes,
        };
        pair.run_once(0, &[transmit]);
    }
    pair.run(20);

    pair.command(Command::Leave { remove: false });
    pair.run(40);
    pair.recorder.lock().unwrap().finish(pair.now);
    pair.bytes()
}

/// Changes votes, and lets a quorum device come and go.
fn change_votes(pair: &mut Pair) {
    let node = NodeId::new(1).unwrap();
    pair.command(Command::ChangeVotes { ticket: 1, change: VoteChange::Votes { node, votes: 2 } });
    pair.command(Command::ChangeVotes { ticket: 2, change: VoteChange::Expected { votes: 0 } });
    pair.command(Command::DeviceRegister { name: b"disk".to_vec(), votes: 1 });
    pair.command(Command::DevicePoll { available: true, ring: None });
    pair.run(20);
    pair.command(Command::DevicePoll { available: false, ring: None });
    pair.command(Command::DeviceUnregister);
}

/// Copies a recording, and gives the copy a valid checksum. `change` sees each entry first, and may
/// append other records to the copy. It returns [`DROP`] to leave the entry itself out, or else
/// [`KEEP`].
fn altered(recording: &[u8], mut change: impl FnMut(&Entry<'_>, &mut Vec<u8>) -> bool) -> Vec<u8> {
    let mut reader = Reader::new(recording).unwrap();
    let mut bytes = recording[..FILE_HEADER_SIZE].to_vec();
    while let Some(entry) = reader.next().unwrap() {
        if !change(&entry, &mut bytes) {
            entry.record.append(entry.at, &mut bytes);
        }
    }
    append_check(Instant::ZERO, &mut bytes);
    bytes
}

#[test]
fn a_recording_replays_to_the_same_outputs() {
    let recording = sample_recording(WITH_OUTPUTS);
    let (summary, result) = replay(&*recording);

    assert!(result.is_ok(), "{}", result.unwrap_err());
    // The exact counts do not matter, as long as the replay is not trivial.
    assert!(summary.compared > 500, "{summary:?}");
    assert!(summary.inputs > 500, "{summary:?}");
    assert!(summary.ended && summary.outputs, "{summary:?}");
    assert_eq!((summary.node, summary.cluster.as_str()), (1, "alpha"));

    // The helper with which the other tests alter a recording loses no record.
    assert_eq!(altered(&recording, |_, _| KEEP).len(), size_with_one_checksum(&recording));
}

/// The size that a recording has with a single checksum at its end.
fn size_with_one_checksum(recording: &[u8]) -> usize {
    let mut reader = Reader::new(recording).unwrap();
    let mut size = FILE_HEADER_SIZE + CHECKSUM_RECORD_SIZE;
    while let Some(entry) = reader.next().unwrap() {
        size += RECORD_HEADER_SIZE + entry.bytes.len();
    }
    size
}

/// The name of a kind of record.
fn kind(record: &Record<'_>) -> String {
    let text = format!("{record:?}");
    text.split([' ', '(']).next().unwrap_or_default().to_owned()
}

#[test]
fn the_sample_recording_has_each_kind_of_record() {
    let recording = sample_recording(WITH_OUTPUTS);
    let mut reader = Reader::new(&*recording).unwrap();
    let mut kinds = std::collections::BTreeSet::new();
    while let Some(entry) = reader.next().unwrap() {
        kinds.insert(kind(&entry.record));
    }
    let expected = "Answer Close Command Datagram Drained End Event Message Opened \
                    PortMessage Request Sealed Setup Stored Timeout Transmit Turn";
    assert_eq!(kinds.into_iter().collect::<Vec<_>>().join(" "), expected);
}

#[test]
fn without_outputs_there_is_nothing_to_compare() {
    let (summary, result) = replay(&*sample_recording(WITHOUT_OUTPUTS));
    assert!(result.is_ok(), "{}", result.unwrap_err());
    assert_eq!((summary.compared, summary.outputs), (0, false));
    assert!(summary.inputs > 500);
}

#[test]
fn a_missing_or_doubled_output_is_a_difference() {
    /// This many records at the beginning are taken for the start of the node, and left alone.
    const STARTUP_RECORDS: u64 = 50;
    /// The replay may notice a change only at a later record, but not later than this.
    const RECORDS_LATE_MAX: u64 = 200;

    let recording = sample_recording(WITH_OUTPUTS);
    let mut reader = Reader::new(&*recording).unwrap();

    // Find the last record of each kind of output, except `Turn`, which ends an iteration of the
    // daemon's loop.
    let mut last_of = std::collections::BTreeMap::new();
    while let Some(entry) = reader.next().unwrap() {
        let ends_iteration = matches!(entry.record, Record::Turn { .. });
        if entry.record.is_output() && !ends_iteration && entry.number > STARTUP_RECORDS {
            last_of.insert(kind(&entry.record), entry.number);
        }
    }
    // The kinds are `Answer`, `Sealed`, `Transmit`, `Message`, `PortMessage` and `Event`.
    assert_eq!(last_of.len(), 6);

    for number in last_of.into_values() {
        let without =
            altered(&recording, |entry, _| if entry.number == number { DROP } else { KEEP });
        let twice = altered(&recording, |entry, bytes| {
            if entry.number == number {
                entry.record.append(entry.at, bytes);
            }
            KEEP
        });
        for altered_recording in [without, twice] {
            let (summary, result) = replay(&*altered_recording);
            let Err(Stop::Differs(difference)) = result else { panic!("{number}: {result:?}") };

            assert!(difference.record >= number && difference.record <= number + RECORDS_LATE_MAX);
            assert_eq!(summary.records, difference.record);
        }
    }
}

#[test]
fn other_client_request_is_a_difference() {
    let recording = sample_recording(WITH_OUTPUTS);
    let altered_recording = altered(&recording, |entry, bytes| match entry.record.clone() {
        Record::Request { session, request } => {
            let ClientRequest::Group(GroupRequest::Send { group, safe, .. }) = request.as_ref()
            else {
                return KEEP;
            };
            let group = group.clone();
            let payload = "something else".into();
            let other = GroupRequest::Send { group, payload, safe: *safe }.into();
            Record::request(session, &other).append(entry.at, bytes);
            DROP
        }
        _ => KEEP,
    });

    let (_, result) = replay(&*altered_recording);
    let text = result.unwrap_err().to_string();
    assert!(text.contains("expected:") && text.contains("came:"), "{text}");
}

#[test]
fn another_lease_is_a_difference() {
    const UNCHANGED_RECORDS: u64 = 1000;

    // All later records of the lease say that it ends a nanosecond later.
    let recording = sample_recording(WITH_OUTPUTS);
    let altered_recording = altered(&recording, |entry, bytes| match &entry.record {
        Record::Turn { due, lease } if entry.number > UNCHANGED_RECORDS => {
            let lease = *lease + Duration::from_nanos(1);
            Record::Turn { due: *due, lease }.append(entry.at, bytes);
            DROP
        }
        _ => KEEP,
    });
    let (summary, result) = replay(&*altered_recording);
    assert!(matches!(result, Err(Stop::Differs(_))), "{result:?}");
    assert!(summary.records > UNCHANGED_RECORDS);
}

#[test]
fn a_recording_whose_first_records_were_dropped_is_not_replayed() {
    let mut pair = Pair::new(WITH_OUTPUTS);
    pair.run(400);

    // Eight requests of 1 MiB overflow the recorder's buffer of 4 MiB, which then drops its oldest
    // records.
    let group = GroupName::new(b"g").unwrap();
    let flood = GroupRequest::Send { group, payload: vec![0; 1 << 20].into(), safe: false }.into();
    let flood = Record::request(Session(1), &flood);
    for _ in 0..8 {
        pair.record(&flood);
    }
    let (summary, result) = replay(&*pair.bytes());
    let Err(Stop::Gap { first: true, .. }) = result else { panic!("{result:?}") };
    assert!(result.unwrap_err().to_string().contains("--record"));
    assert_eq!(summary.inputs, 0);
}

#[test]
fn a_recording_that_stops_early_is_replayed_so_far() {
    let recording = sample_recording(WITH_OUTPUTS);
    // The file is cut off at an arbitrary byte.
    let cut = &recording[..recording.len() * 2 / 3];
    let (summary, result) = replay(cut);
    assert!(matches!(result, Err(Stop::Unreadable(ReadError::Truncated { .. }))), "{result:?}");
    assert!(summary.compared > 100 && !summary.ended, "{summary:?}");
}

/// The recording of a daemon that was killed ends after a complete record, but without `End`.
#[test]
fn a_recording_without_an_end_record_is_replayed() {
    let pair = Pair::new(WITH_OUTPUTS);
    let (summary, result) = replay(&*pair.bytes());
    assert!(result.is_ok() && !summary.ended, "a daemon that was killed");
}

/// A recording must not contain anything that is derived from the cluster's key. So it has the
/// header of a received datagram, but not its authentication tag.
#[test]
fn sealed_bytes_are_not_recorded() {
    let mut pair = Pair::new(WITH_OUTPUTS);
    let mut datagrams = Vec::new();
    for _ in 0..50 {
        pair.now += STEP;
        datagrams.extend(pair.run_once(1, &[]));
    }

    pair.run_once(0, &datagrams);

    let recording = pair.bytes();
    let tag = &datagrams[0].bytes[datagrams[0].bytes.len() - TAG..];
    assert!(!recording.windows(TAG).any(|bytes| bytes == tag));
    let header = &datagrams[0].bytes[..HEADER_SIZE];
    assert!(recording.windows(HEADER_SIZE).any(|bytes| bytes == header));
}
