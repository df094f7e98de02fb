//! Tests of whole streams, either alone or connected by a network without loss or delay.
//!
//! Member 0 is always the coordinator. Members send their messages in *units*, one per data frame,
//! and the coordinator gives each unit a sequence number in a sequence frame. A message that is
//! sent as *safe* is delivered only when it is *stable*, which means that all members have it. Any
//! other message is called *agreed*, and is delivered as soon as its place in the order is known.

mod bad_peers;

use super::*;
use crate::{
    recovery::plan,
    stream_limits::{REPAIR_BYTES_MAX, WINDOW_BYTES},
};
use bytes::Bytes;
use cman_types::ViewId;
use cman_types::{Epoch, Incarnation, MemberId, NodeId, Salt};
use cman_wire::frame::{Ack, Data, RepairRequest, Run, Sequence};
use core::time::Duration;

const MS: Duration = Duration::from_millis(1);
const MIB: usize = 1 << 20;
const URGENT: bool = true;
const NOT_URGENT: bool = false;
/// A member that is silent for this long counts as dead.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that makes no progress for this long *lags*: the coordinator wants it evicted.
const LAG_TIMEOUT: Duration = Duration::from_secs(4);

fn view() -> ViewId {
    let node = NodeId::new(1).unwrap();
    let coordinator = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
    ViewId { epoch: Epoch(1), coordinator }
}

pub(crate) fn setup(me: u16, members: usize) -> Setup {
    Setup {
        view: view(),
        members,
        me,
        coordinator: 0,
        room: 1300,
        heartbeat_interval: 167 * MS,
        token: TOKEN_TIMEOUT,
        lag_timeout: LAG_TIMEOUT,
        seed: 1,
    }
}

fn open(me: u16, members: usize) -> Stream {
    Stream::open(Instant::ZERO, setup(me, members), Queue::new())
}

fn agreed(text: &str) -> Message {
    Message { payload: Bytes::copy_from_slice(text.as_bytes()), safe: false }
}

fn safe(text: &str) -> Message {
    Message { safe: true, ..agreed(text) }
}

fn of_size(size: usize) -> Message {
    agreed(&"x".repeat(size))
}

/// The streams of all members of a view, and what each has delivered.
struct Cluster {
    now: Instant,
    streams: Vec<Stream>,
    delivered: Vec<Vec<Delivery>>,
    /// How many frames have been sent.
    frames: usize,
    /// Frames from and to these members are lost.
    silent: Vec<u16>,
}

impl Cluster {
    fn new(members: u16) -> Self {
        let count = usize::from(members);
        Self {
            now: Instant::ZERO,
            streams: (0..members).map(|me| open(me, count)).collect(),
            delivered: vec![vec![]; count],
            frames: 0,
            silent: vec![],
        }
    }

    /// Flushes all members, and passes their frames on, until none of them sends any more. No time
    /// passes.
    fn settle(&mut self) {
        loop {
            let mut frames = Vec::new();
            for (me, stream) in (0..).zip(&mut self.streams) {
                stream.flush(self.now);
                while let Some((to, frame)) = stream.poll_frame() {
                    frames.push((me, to, frame));
                }
                let deliveries = core::iter::from_fn(|| stream.poll_delivery());
                self.delivered[usize::from(me)].extend(deliveries);
            }

            if frames.is_empty() {
                return;
            }

            self.frames += frames.len();
            for (from, to, frame) in frames {
                if self.silent.contains(&from) {
                    continue;
                }
                for (me, stream) in (0..).zip(&mut self.streams) {
                    let receives = !self.silent.contains(&me) && to.is_none_or(|to| to == me);
                    if me != from && receives {
                        receive(stream, self.now, from, &frame);
                    }
                }
            }
        }
    }

    /// Lets time pass until no member has a timer left.
    fn run_until_idle(&mut self) {
        self.settle();
        while let Some(due) = self.streams.iter().map(Stream::due).min() {
            if due == Instant::FAR {
                return;
            }
            assert!(due < Instant::ZERO + 60_000 * MS, "never idle");
            self.now = self.now.max(due);
            self.settle();
        }
    }
}

fn receive(stream: &mut Stream, now: Instant, from: u16, frame: &Frame) {
    match frame {
        Frame::Data(data) => stream.on_data(now, from, data),
        Frame::Sequence(order) => stream.on_sequence(now, from, order),
        Frame::RepairRequest(request) => stream.on_repair_request(now, from, request),
        Frame::Ack(ack) => stream.on_ack(now, from, ack),
        other => panic!("not a frame of a stream: {other:?}"),
    }
}

fn texts(deliveries: &[Delivery]) -> Vec<&str> {
    deliveries.iter().map(|delivery| core::str::from_utf8(&delivery.payload).unwrap()).collect()
}

/// Takes all frames of a stream, and returns the sequence frames that go to all members.
fn sequence_frames(stream: &mut Stream) -> Vec<Sequence> {
    let mut sequences = Vec::new();
    while let Some(outgoing) = stream.poll_frame() {
        if let (None, Frame::Sequence(sequence)) = outgoing {
            sequences.push(sequence);
        }
    }
    sequences
}

/// The first sequence frame of a view, in which nothing is stable yet.
fn first_sequence_frame(runs: Vec<Run>) -> Sequence {
    Sequence { view: view(), first: 1, runs, stable: 0, flow_limit: 0 }
}

#[test]
fn a_single_member_delivers_at_once_and_sends_no_frames() {
    let mut cluster = Cluster::new(1);
    for message in [agreed("a"), safe("b"), agreed("c")] {
        assert_eq!(cluster.streams[0].send(message), Ok(()));
    }
    cluster.settle();

    assert_eq!(texts(&cluster.delivered[0]), ["a", "b", "c"]);
    assert_eq!((cluster.frames, cluster.streams[0].due()), (0, Instant::FAR));
    assert_eq!(cluster.streams[0].stats().held_bytes, 0);
}

/// The cluster becomes idle, because nothing is sent once everything is stable.
#[test]
fn all_members_deliver_the_same_and_then_free_everything() {
    for members in 2..6 {
        let mut cluster = Cluster::new(members);
        for round in 0..3 {
            for (me, stream) in cluster.streams.iter_mut().enumerate() {
                let text = format!("{me}-{round}");
                let message = if round == 1 { safe(&text) } else { agreed(&text) };
                assert_eq!(stream.send(message), Ok(()));
            }
            cluster.settle();
        }
        cluster.run_until_idle();

        let first = cluster.delivered[0].clone();
        assert_eq!(first.len(), 3 * usize::from(members));
        assert!(cluster.delivered.iter().all(|delivered| *delivered == first));
        for stream in &cluster.streams {
            assert_eq!((stream.stable(), stream.stats().held_bytes), (first.len() as u64, 0));
        }
    }
}

/// The coordinator sends nothing before its flush. It then numbers the units sender by
/// sender, in the order of arrival, but no unit before the earlier ones of its sender (R-50o).
#[test]
fn a_flush_orders_all_units_that_have_arrived_without_a_gap() {
    let now = Instant::ZERO;
    let mut member = open(1, 3);
    let [first, second] = ["first", "second"].map(|text| {
        assert_eq!(member.send(agreed(text)), Ok(()));
        // The second flush ends the wait for more messages that could share the unit.
        member.flush(now + 10 * MS);
        member.flush(now + 20 * MS);
        let Some((None, Frame::Data(data))) = member.poll_frame() else { panic!("no unit") };
        while member.poll_frame().is_some() {}
        data
    });

    let mut coordinator = open(0, 3);
    coordinator.on_data(now, 1, &second);
    coordinator.flush(now);
    assert_eq!(sequence_frames(&mut coordinator), [], "the first unit is missing");

    // Now a unit of member 2 arrives, then the missing one, and then a message of its own client.
    coordinator.on_data(now, 2, &Data { sender: 2, ..first.clone() });
    coordinator.on_data(now, 1, &first);
    assert_eq!(coordinator.send(agreed("own")), Ok(()));
    assert_eq!(coordinator.poll_frame(), None, "nothing is sent before the flush");

    coordinator.flush(now);
    let run = |sender, count| Run { sender, from: 1, count };
    let expected = first_sequence_frame(vec![run(2, 1), run(1, 2), run(0, 1)]);
    assert_eq!(sequence_frames(&mut coordinator), [expected]);
}

/// The waits double up to the heartbeat interval. The first one is 2 ms, plus 25 ms because
/// nothing has been lost so far.
#[test]
fn the_coordinator_repeats_the_end_of_the_sequence_until_it_is_acknowledged() {
    let mut stream = open(0, 2);
    assert_eq!(stream.send(agreed("a")), Ok(()));
    let mut now = Instant::ZERO;
    let mut sent = Vec::new();
    while now < Instant::ZERO + 700 * MS {
        stream.flush(now);
        sent.extend(sequence_frames(&mut stream).into_iter().map(|order| (now, order)));
        now = stream.due();
    }

    // A repetition has no runs, and names the next free sequence number.
    assert!(sent[1..].iter().all(|(_, order)| order.first == 2 && order.runs.is_empty()));
    let waits = sent.windows(2).map(|pair| (pair[1].0 - pair[0].0).as_millis());
    assert_eq!(waits.collect::<Vec<_>>(), [27, 4, 8, 16, 32, 64, 128, 167, 167]);

    // After the acknowledgement, one last frame reports that the message is stable.
    stream.on_ack(now, 1, &Ack { view: view(), held: 1, sent: 0 });
    stream.flush(now);
    let last = sequence_frames(&mut stream);
    assert_eq!(last.iter().map(|order| order.stable).collect::<Vec<_>>(), [1]);
    assert_eq!(stream.due(), Instant::FAR);
}

/// `send_always` takes messages even if the queue is full. An urgent one overtakes all others,
/// except the one that is partly sent (R-40m).
#[test]
fn urgent_messages_go_before_all_that_wait() {
    let mut cluster = Cluster::new(2);
    cluster.silent = vec![1];
    assert_eq!(cluster.streams[0].send(of_size(7 * MIB)), Ok(()));
    cluster.settle();

    let stream = &mut cluster.streams[0];
    assert!(stream.stats().sent_units > 0 && stream.queue().len() == 1, "partly sent");
    assert_eq!(stream.send(agreed("waits")), Ok(()));
    while stream.send(of_size(64 << 10)) == Ok(()) {}
    stream.send_always(agreed("plain"), NOT_URGENT);
    stream.send_always(agreed("urgent"), URGENT);

    cluster.silent = vec![];
    cluster.run_until_idle();
    let got = texts(&cluster.delivered[1]);
    assert_eq!(got[0].len(), 7 * MIB);
    assert_eq!(got[1..3], ["urgent", "waits"]);
    assert_eq!(got.last(), Some(&"plain"));
}

#[test]
fn an_agreed_message_is_delivered_without_waiting_for_a_timer() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.streams[1].send(agreed("now")), Ok(()));
    cluster.settle();
    assert!(cluster.delivered.iter().all(|delivered| texts(delivered) == ["now"]));
    assert_eq!(cluster.now, Instant::ZERO);
}

/// The acknowledgements that a safe message needs are not delayed (R-54o).
#[test]
fn a_safe_message_is_delivered_without_waiting_for_a_timer() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.streams[1].send(safe("held by all")), Ok(()));
    cluster.settle();
    assert!(cluster.delivered.iter().all(|delivered| texts(delivered) == ["held by all"]));
    assert_eq!(cluster.now, Instant::ZERO);
}

#[test]
fn a_message_of_5_mib_arrives_intact() {
    let mut cluster = Cluster::new(3);
    let payload = Bytes::from((0..5 << 20).map(|n: u32| n.to_le_bytes()[1]).collect::<Vec<_>>());
    let large = Message { payload: payload.clone(), safe: false };
    assert_eq!(cluster.streams[2].send(large), Ok(()));
    assert_eq!(cluster.streams[2].send(agreed("next")), Ok(()));
    cluster.run_until_idle();

    for delivered in &cluster.delivered {
        assert_eq!(delivered.len(), 2);
        assert_eq!(delivered[0].payload, payload);
    }
}

/// The other member acknowledges only one more unit per second, so it is never stuck for the lag
/// timeout. At its first acknowledgement, after 1 s, it gets five lag timeouts to catch up (R-56o).
#[test]
fn a_member_that_only_creeps_forward_lags() {
    let mut stream = open(0, 2);
    // This needs more units than the member acknowledges in the 25 s of the test.
    assert_eq!(stream.send(of_size(100_000)), Ok(()));

    let lags_from = 1000 * MS + 5 * LAG_TIMEOUT;
    for elapsed in (0..250).map(|step| step * 100 * MS) {
        let now = Instant::ZERO + elapsed;
        stream.on_ack(now, 1, &Ack { view: view(), held: elapsed.as_secs(), sent: 0 });
        stream.flush(now);
        assert_eq!(stream.lagging(now).is_empty(), elapsed < lags_from, "{now:?}");
    }
}

/// A flush delivers at most 512 units, and the next one is then due at once.
#[test]
fn a_backlog_is_delivered_in_slices() {
    let now = Instant::ZERO;

    let mut stream = open(1, 2);
    for unit in 1..=1200 {
        stream.on_data(now, 0, &Data { view: view(), sender: 0, unit, payload: Bytes::new() });
    }
    let runs = vec![Run { sender: 0, from: 1, count: 1200 }];
    stream.on_sequence(now, 0, &first_sequence_frame(runs));

    let flushes = [(); 3].map(|()| {
        stream.flush(now);
        (stream.delivered(), stream.due() == now)
    });
    assert_eq!(flushes, [(512, true), (1024, true), (1200, false)]);
}

/// The members store what a silent member lacks, up to a limit, which is the size of the *repair
/// buffer* (R-55o, R-56o).
#[test]
fn a_silent_member_fills_the_repair_buffer_and_catches_up() {
    let mut cluster = Cluster::new(3);
    let large = of_size(1200);
    // Member 1 sends as fast as it can. Returns how much the coordinator stores afterwards.
    let flood = |cluster: &mut Cluster, milliseconds| {
        for _ in 0..milliseconds {
            while cluster.streams[1].send(large.clone()) == Ok(()) {}
            cluster.settle();
            cluster.now += MS;
        }
        cluster.streams[0].stats().held_bytes
    };
    flood(&mut cluster, 10);

    // For the first 50 ms, the sender waits for the silent member, so no more is stored than may be
    // in flight.
    cluster.silent = vec![2];
    assert!(flood(&mut cluster, 45) <= WINDOW_BYTES);

    // It then goes on until the repair buffer is full, which does not make the member lag.
    let held_bytes = flood(&mut cluster, 1500);
    assert!((REPAIR_BYTES_MAX..REPAIR_BYTES_MAX + 2 * WINDOW_BYTES).contains(&held_bytes));
    assert_eq!(cluster.streams[0].lagging(cluster.now), []);

    cluster.silent = vec![];
    cluster.run_until_idle();
    assert_eq!(cluster.delivered[0], cluster.delivered[2]);
    assert_eq!(cluster.streams[0].lagging(cluster.now), []);
}

/// The timeout runs from the first message that the member lacks, so the idle time before that does
/// not count. One small message is enough (R-56o).
#[test]
fn a_member_without_progress_lags() {
    let mut cluster = Cluster::new(3);
    cluster.run_until_idle();
    cluster.silent = vec![2];

    cluster.now += 10_000 * MS;
    assert_eq!(cluster.streams[1].send(agreed("a")), Ok(()));
    let begin = cluster.now;
    while cluster.now < begin + LAG_TIMEOUT + 1000 * MS {
        cluster.settle();
        let lags = !cluster.streams[0].lagging(cluster.now).is_empty();
        assert_eq!(lags, cluster.now >= begin + LAG_TIMEOUT, "{:?}", cluster.now);
        cluster.now += 20 * MS;
    }
}

/// Member 3 is silent from the start, and lags after 4 s. Member 2 is silent only from 1.9 s on,
/// but is reported with it, because it has then been stuck for more than a token timeout (R-56o).
#[test]
fn silent_members_lag_together() {
    let mut cluster = Cluster::new(4);
    cluster.run_until_idle();
    let begin = cluster.now;
    let mut lagging = vec![];
    for (silent, until_ms) in [(vec![3], 1900), (vec![2, 3], 4100)] {
        cluster.silent = silent;
        assert_eq!(cluster.streams[1].send(agreed("a")), Ok(()));
        while lagging.is_empty() && cluster.now < begin + until_ms * MS {
            cluster.settle();
            lagging = cluster.streams[0].lagging(cluster.now);
            cluster.now += 20 * MS;
        }
    }
    assert_eq!(lagging, [3, 2]);
}

/// The coordinator does not run for 20 s, so it cannot know whether member 2 has answered.
#[test]
fn a_stall_of_the_coordinator_makes_no_member_lag() {
    let mut cluster = Cluster::new(3);
    cluster.silent = vec![2];
    assert_eq!(cluster.streams[0].send(agreed("a")), Ok(()));
    cluster.settle();
    cluster.now += 20_000 * MS;
    cluster.settle();
    assert_eq!(cluster.streams[0].lagging(cluster.now), []);
}

/// A stream is frozen at the start of a view change. Other members may still need its units to end
/// the view.
#[test]
fn a_frozen_stream_stores_and_serves_units_but_does_not_deliver_them() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.streams[1].send(agreed("before")), Ok(()));
    cluster.run_until_idle();
    let Cluster { now, mut streams, .. } = cluster;
    streams[0].freeze();

    // The frozen member gets a message of its own, and a unit from member 1. It sends nothing.
    assert_eq!(streams[0].send(agreed("waits")), Ok(()));
    assert_eq!(streams[1].send(agreed("late")), Ok(()));
    streams[1].flush(now);
    let Some((None, Frame::Data(late))) = streams[1].poll_frame() else { panic!("no unit") };
    streams[0].on_data(now, 1, &late);
    streams[0].flush(now);
    assert_eq!((streams[0].poll_frame(), streams[0].due()), (None, Instant::FAR));

    // It has stored the unit, but has delivered only the message from before.
    let units = vec![(late.sender, late.unit, late.unit)];
    let holdings = streams[0].holdings();
    assert_eq!((holdings.delivered, &holdings.units), (1, &units));

    // It answers a request for the unit, but not one for sequence numbers.
    let request = RepairRequest { view: view(), units, records: Some((1, u64::MAX)) };
    streams[0].on_repair_request(now, 2, &request);
    assert_eq!(streams[0].poll_frame(), Some((Some(2), Frame::Data(late))));
    assert_eq!(streams[0].poll_frame(), None);
}

/// Member 1 loses the coordinator, and ends the view alone. It delivers every message that
/// it has sent completely. Those without a sequence number come after the *transitional event*,
/// which tells clients that other members may not have them (P4). A partly sent message stays in
/// the queue for the next view (R-40m, R-42m).
#[test]
fn closing_delivers_sent_messages_and_keeps_a_partly_sent_one() {
    let mut stream = open(1, 2);
    for message in [agreed("agreed"), safe("safe"), agreed("next")] {
        assert_eq!(stream.send(message), Ok(()));
        stream.flush(Instant::ZERO + 10 * MS);
    }

    let large = of_size(7 * MIB);
    // This message is too large to be sent without acknowledgements, so it stays partly sent.
    assert_eq!(stream.send(large.clone()), Ok(()));
    stream.flush(Instant::ZERO + 20 * MS);
    assert_eq!(stream.queue().len(), 1);

    // Only the first message gets a sequence number.
    let order = first_sequence_frame(vec![Run { sender: 1, from: 1, count: 1 }]);
    stream.on_sequence(Instant::ZERO, 0, &order);

    stream.freeze();
    let holdings = stream.holdings();
    let (sequence, stable) = plan(&[(1, &holdings)]);
    stream.recover(Instant::ZERO, &[1], &sequence);
    assert_eq!(stream.missing(), 0);

    let Closed { before, after, mut queue } = stream.close(&sequence, stable);
    assert_eq!(texts(&before), ["agreed"]);
    assert_eq!(texts(&after), ["safe", "next"]);
    // The number 0 means that a message had no sequence number.
    assert_eq!((before[0].number, after[0].number), (1, 0));

    assert_eq!((queue.len(), queue.front()), (1, Some(&large)));
    queue.pop();
    assert_eq!(queue.bytes(), 0);
}
