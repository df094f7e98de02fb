//! Collects the event histories of the other members, so that an operator can see all of them on
//! one node.
//!
//! The daemon sends a request to all members, and each answers with its latest events, split into
//! parts. These messages use port 0 of the cluster's message service, which is reserved for the
//! daemons (PT-17).

use crate::{
    clients::queue::chunks,
    engine::requests::{
        request::NodeRequestKind, session::NodeSession, session_table::SessionTable,
    },
};
use bytes::Bytes;
use cman_io::{clock, lock::Lock};
use cman_ipc::{DecodeError, Decoder, Message, Reply, encode};
use cman_replicated::PortRequest;
use cman_types::NodeId;
use cman_wire::{
    Reader, WireError,
    field::{Field, Rest, read_all},
    tagged::{Tagged, write_tagged},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until, timeout},
};

/// How long the other members have to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// After a request, the next one waits for as long as that has taken, but no longer than this. So
/// no client can keep the other members busy.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The limit for all answers together. Each member keeps its recent inputs in a buffer for
/// diagnosis, the flight recorder. The answers end up there too, and must not displace more than
/// half of it.
const TOTAL_BYTES_MAX: usize = 2 << 20;
/// The size of a part. Parts are small so that messages of clients can be sent between them.
const PART_BYTES_MAX: usize = 32 << 10;
/// How many requests this node answers at the same time. Each member has at most one open request.
const ANSWERS_MAX: usize = 64;

/// A message between daemons. `number` identifies the request, and is repeated in each part of the
/// answer.
#[derive(PartialEq, Eq, Debug)]
enum DaemonMessage<'a> {
    Request { number: u64, bytes_max: u32 },
    Part { number: u64, last: bool, events: Rest<'a> },
}

const KIND_REQUEST: u8 = 1;
const KIND_PART: u8 = 2;

/// The encoding is the kind in one byte, and then the fields as tagged values, with tags from 1 on
/// (`docs/spec/ports.md`).
impl<'a> Field<'a> for DaemonMessage<'a> {
    const SIZE_MIN: usize = 1;

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Request { number, bytes_max } => {
                out.push(KIND_REQUEST);
                write_tagged(1, number, out);
                write_tagged(2, bytes_max, out);
            }
            Self::Part { number, last, events } => {
                out.push(KIND_PART);
                write_tagged(1, number, out);
                write_tagged(2, last, out);
                write_tagged(3, events, out);
            }
        }
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let kind = input.byte()?;
        let values = Tagged::read(input)?;
        match kind {
            KIND_REQUEST => {
                Ok(Self::Request { number: values.required(1)?, bytes_max: values.required(2)? })
            }
            KIND_PART => Ok(Self::Part {
                number: values.required(1)?,
                last: values.required(2)?,
                events: values.required(3)?,
            }),
            _ => Err(WireError::UnknownKind(kind)),
        }
    }
}

#[derive(Debug)]
pub(crate) struct MemberEvents {
    session: Lock<NodeSession>,
    /// The lock is held until the answers have been collected, so only one request is open at a
    /// time.
    last_round: tokio::sync::Mutex<Option<Round>>,
    answers: Lock<Answers>,
    /// Notified when a member has answered.
    answered: Notify,
    /// Permits to answer requests of others.
    answer_permits: Arc<Semaphore>,
}

/// The encoded events of each member; `None` for one that has not answered in time.
type Histories = Vec<(NodeId, Option<Vec<Bytes>>)>;

/// A request that is over.
#[derive(Debug)]
struct Round {
    began_at: Instant,
    next_at: Instant,
    histories: Histories,
}

/// The answers to the last request.
#[derive(Debug, Default)]
struct Answers {
    number: u64,
    bytes_max: usize,
    members: BTreeMap<NodeId, Answer>,
}

#[derive(Debug, Default)]
struct Answer {
    events: Vec<u8>,
    is_complete: bool,
}

/// A request of another daemon. It counts towards [`ANSWERS_MAX`] until it is dropped.
#[derive(Debug)]
pub(crate) struct EventsRequest {
    from: NodeId,
    number: u64,
    bytes_max: usize,
    _permit: OwnedSemaphorePermit,
}

impl MemberEvents {
    pub(crate) fn new(sessions: &Arc<SessionTable>) -> Self {
        Self {
            session: NodeSession::of_daemon(sessions).into(),
            last_round: Default::default(),
            answers: Default::default(),
            answered: Notify::new(),
            answer_permits: Arc::new(Semaphore::new(ANSWERS_MAX)),
        }
    }

    /// The events that these members remember. Clients that wait together share one request.
    pub(crate) async fn request(&self, members: Vec<NodeId>) -> Histories {
        if members.is_empty() {
            return Vec::new();
        }

        let asked_at = Instant::now();
        let mut last_round = self.last_round.lock().await;
        match &*last_round {
            Some(last) if last.began_at >= asked_at => return last.histories.clone(),
            Some(last) if last.next_at > Instant::now() => sleep_until(last.next_at).await,
            _ => {}
        }

        let began_at = Instant::now();
        let histories = self.collect(members).await;
        let next_at = Instant::now() + began_at.elapsed().min(PAUSE_MAX);
        *last_round = Some(Round { began_at, next_at, histories: histories.clone() });
        histories
    }

    async fn collect(&self, members: Vec<NodeId>) -> Histories {
        // The time serves as a number that differs from those of earlier requests.
        let number = clock::now().as_nanos();
        let bytes_max = TOTAL_BYTES_MAX / members.len();
        let answers = members.into_iter().map(|node| (node, Answer::default())).collect();
        *self.answers.lock() = Answers { number, bytes_max, members: answers };

        let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX);
        let complete = async {
            self.send(None, &DaemonMessage::Request { number, bytes_max }).await;
            while self.answers.lock().members.values().any(|answer| !answer.is_complete) {
                self.answered.notified().await;
            }
        };
        // The result shows who is missing.
        let _too_late = timeout(ANSWER_TIME_MAX, complete).await;
        let answers = std::mem::take(&mut *self.answers.lock()).members.into_iter();
        answers
            .map(|(node, answer)| (node, answer.is_complete.then(|| frames(&answer.events))))
            .collect()
    }

    /// Handles a message of another daemon. If it is a request, the caller has to pass the result
    /// to [`Self::answer`].
    pub(crate) fn on_message(&self, from: NodeId, payload: &[u8]) -> Option<EventsRequest> {
        match read_all(payload) {
            Ok(DaemonMessage::Request { number, bytes_max }) => {
                let permit = Arc::clone(&self.answer_permits).try_acquire_owned().ok()?;
                let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
                Some(EventsRequest { from, number, bytes_max, _permit: permit })
            }
            Ok(DaemonMessage::Part { number, last, events }) => {
                self.answers.lock().add(from, number, last, events.0);
                self.answered.notify_one();
                None
            }
            // A later release may have more messages.
            Err(_) => None,
        }
    }

    /// Sends the latest events that fit, oldest first.
    pub(crate) async fn answer(&self, request: EventsRequest, events: Vec<Bytes>) {
        let EventsRequest { from, number, bytes_max, .. } = request;
        for (events, last) in parts(&events, bytes_max) {
            let part = DaemonMessage::Part { number, last, events: Rest(&events) };
            self.send(Some(from), &part).await;
        }
    }

    /// Sends a message to one member, or to all if `to` is `None`. It is queued like a client's
    /// message, and this returns when the node has accepted it.
    async fn send(&self, to: Option<NodeId>, message: &DaemonMessage<'_>) {
        let mut payload = Vec::new();
        message.write(&mut payload);
        let request = PortRequest::Send { to, port: 0, payload: payload.into() };
        let accepted = {
            let mut session = self.session.lock();
            session.request(NodeRequestKind::Service(request.into()))
        };
        if let Reply::Error(error) = accepted.await {
            tracing::debug!("cannot send a message to other daemons: {}", error.text);
        }
    }
}

impl Answers {
    /// Ignores answers to earlier requests, and what exceeds the limit.
    fn add(&mut self, from: NodeId, number: u64, last: bool, events: &[u8]) {
        if number != self.number {
            return;
        }
        let Some(answer) = self.members.get_mut(&from) else { return };
        if !answer.is_complete && answer.events.len() + events.len() <= self.bytes_max {
            answer.events.extend_from_slice(events);
            answer.is_complete = last;
        }
    }
}

/// Takes the latest events that fit into `bytes_max`, and joins them into parts. The flag is true
/// for the last part.
fn parts(events: &[Bytes], bytes_max: usize) -> Vec<(Vec<u8>, bool)> {
    let mut total_bytes = 0;
    let fits = |event: &&Bytes| {
        total_bytes += event.len();
        total_bytes <= bytes_max
    };
    let count = events.iter().rev().take_while(fits).count();

    let latest = events.iter().skip(events.len() - count).cloned();
    let parts = chunks::split(latest, Bytes::len, PART_BYTES_MAX).into_iter();
    parts.map(|(events, last)| (events.concat(), last)).collect()
}

/// Splits a member's answer into single encoded events. Events that only later releases know are
/// left out.
fn frames(events: &[u8]) -> Vec<Bytes> {
    let mut decoder = Decoder::new();
    decoder.feed(events);
    let messages = std::iter::from_fn(|| match decoder.next_message() {
        // This is the end of the data, or a length is damaged, so the next event cannot be found.
        Ok(None) | Err(DecodeError::TooLong { .. }) => None,
        // The decoder continues after a body that it cannot read.
        message => Some(message.ok().flatten()),
    });
    let events = messages.flatten().filter(|message| matches!(message, Message::Event(_)));
    events.filter_map(|event| encode(&event).ok().map(Bytes::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_ipc::{
        Event, EventMessage,
        event::{PortEvent, ShutdownEvent},
    };

    fn event(event: Event) -> Bytes {
        encode(&Message::Event(EventMessage { at: 1, monotonic_ns: 2, event })).unwrap().into()
    }

    /// An encoded event with a text of this length.
    fn shutdown_event(length: usize) -> Bytes {
        event(Event::Shutdown(ShutdownEvent { text: "x".repeat(length) }))
    }

    #[test]
    fn parts_have_the_latest_events_that_fit() {
        let events = [
            shutdown_event(10),
            shutdown_event(20_000),
            shutdown_event(20_000),
            shutdown_event(40_000),
            shutdown_event(10),
        ];
        // The size of each part, in units of 10,000 bytes.
        let sizes = |bytes_max| {
            let parts = parts(&events, bytes_max);
            assert!(parts.iter().rev().skip(1).all(|(_, last)| !last) && parts.last().unwrap().1);
            let joined: Vec<u8> = parts.iter().flat_map(|(part, _)| part.clone()).collect();
            assert!(events.concat().ends_with(&joined), "oldest first");
            parts.iter().map(|(part, _)| part.len() / 10_000).collect::<Vec<_>>()
        };

        assert_eq!(sizes(usize::MAX), [2, 2, 4, 0]);
        assert_eq!(sizes(70_000), [2, 4, 0]);
        assert_eq!(sizes(10), [0], "an empty answer still has a part");
    }

    #[test]
    fn only_complete_answers_to_the_last_request_count() {
        let node = NodeId::new(2).unwrap();
        let members = BTreeMap::from([(node, Answer::default())]);
        let mut answers = Answers { number: 7, bytes_max: 10, members };
        // Adds a part, and returns the length of node 2's answer and whether it is complete.
        let mut add = |from, number, last, bytes: &[u8]| {
            answers.add(NodeId::new(from).unwrap(), number, last, bytes);
            let answer = &answers.members[&node];
            (answer.events.len(), answer.is_complete)
        };

        let last = true;
        let not_last = false;
        assert_eq!(add(2, 6, last, b"late"), (0, false), "it answers an earlier request");
        assert_eq!(add(3, 7, last, b"who?"), (0, false), "node 3 was not asked");
        assert_eq!(add(2, 7, not_last, b"12345"), (5, false));
        assert_eq!(add(2, 7, last, b"too long"), (5, false), "it exceeds `bytes_max`");
        assert_eq!(add(2, 7, last, b"67890"), (10, true));
    }

    #[test]
    fn damage_ends_the_events_of_a_member() {
        let port =
            event(Event::Port(PortEvent { node: NodeId::new(1).unwrap(), port: 7, bound: true }));
        let joined = [port.clone(), shutdown_event(5)].concat();
        assert_eq!(frames(&joined), [port.clone(), shutdown_event(5)]);
        assert_eq!(frames(&joined[..joined.len() - 1]), [port]);
        assert_eq!(frames(&[0xff; 64]), [""; 0]);
    }

    #[test]
    fn an_event_of_a_later_release_costs_only_itself() {
        let changed = |at: usize| {
            let mut frame = shutdown_event(5).to_vec();
            frame[at] ^= 0x08;
            frame
        };
        // A later release may change the kind or the version of the protocol, which are in the
        // bytes 5 and 6, or make the body longer, whose length begins at byte 0.
        let mut longer = [&*shutdown_event(5), &[0]].concat();
        longer[0] += 1;
        for later in [changed(5), changed(6), longer] {
            assert_eq!(
                frames(&[&*shutdown_event(1), &*later, &*shutdown_event(2)].concat()),
                [shutdown_event(1), shutdown_event(2)]
            );
        }
    }

    #[test]
    fn messages_are_read_as_they_were_written_and_unknown_values_are_skipped() {
        let events = shutdown_event(3);
        let messages = [
            DaemonMessage::Request { number: 7, bytes_max: 1 << 20 },
            DaemonMessage::Part { number: 7, last: true, events: Rest(&events) },
        ];

        for message in messages {
            let mut bytes = Vec::new();
            message.write(&mut bytes);
            assert_eq!(read_all(&bytes).as_ref(), Ok(&message));
            // Append a value of 5 bytes with the unknown tag 9.
            bytes.extend(b"\x09\0\0\0\x05later");
            assert_eq!(read_all(&bytes), Ok(message), "an unknown value is skipped");
        }
    }
}
