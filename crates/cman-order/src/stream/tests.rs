//! A few members and a network without faults.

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

fn view() -> ViewId {
    let node = NodeId::new(1).unwrap();
    let coordinator = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
    ViewId { epoch: Epoch(1), coordinator }
}

pub(crate) fn setup(me: u16, members: usize) -> Setup {
    let (heartbeat_interval, token) = (167 * MS, 2000 * MS);
    Setup {
        view: view(),
        members,
        me,
        coordinator: 0,
        room: 1300,
        heartbeat_interval,
        token,
        lag_timeout: token * 2,
        seed: 1,
    }
}

fn message(text: &str, safe: bool) -> Message {
    Message { payload: Bytes::copy_from_slice(text.as_bytes()), safe }
}

/// Members of a view. Each frame reaches all of them at once.
struct Cluster {
    now: Instant,
    streams: Vec<Stream>,
    delivered: Vec<Vec<Delivery>>,
    frames: usize,
    /// Members that neither send nor receive.
    silent: Vec<u16>,
}

impl Cluster {
    fn new(members: u16) -> Self {
        let count = usize::from(members);
        let open = |me| Stream::open(Instant::ZERO, setup(me, count), Queue::new());
        Self {
            now: Instant::ZERO,
            streams: (0..members).map(open).collect(),
            delivered: vec![vec![]; count],
            frames: 0,
            silent: vec![],
        }
    }

    /// Flushes all members until none of them sends a frame.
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

    /// Lets time pass until all are idle.
    fn run(&mut self) {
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
    deliveries.iter().map(|d| core::str::from_utf8(&d.payload).unwrap()).collect()
}

#[test]
fn alone_everything_is_delivered_at_once() {
    let mut cluster = Cluster::new(1);
    for (text, safe) in [("a", false), ("b", true), ("c", false)] {
        assert_eq!(cluster.streams[0].send(message(text, safe)), Ok(()));
    }
    cluster.settle();
    assert_eq!(texts(&cluster.delivered[0]), ["a", "b", "c"]);
    assert_eq!((cluster.frames, cluster.streams[0].due()), (0, Instant::FAR));
    assert_eq!(cluster.streams[0].stats().held_bytes, 0);
}

/// an idle cluster sends nothing.
#[test]
fn all_deliver_the_same_and_then_are_silent() {
    for members in 2..6 {
        let mut cluster = Cluster::new(members);
        for round in 0..3 {
            for (me, stream) in cluster.streams.iter_mut().enumerate() {
                let text = format!("{me}-{round}");
                assert_eq!(stream.send(message(&text, round == 1)), Ok(()));
            }
            cluster.settle();
        }
        cluster.run();
        let first = cluster.delivered[0].clone();
        assert_eq!(first.len(), 3 * usize::from(members));
        assert!(cluster.delivered.iter().all(|delivered| *delivered == first));
        for stream in &cluster.streams {
            assert_eq!((stream.stable(), stream.stats().held_bytes), (first.len() as u64, 0));
        }
    }
}

/// The order frames that a stream sends.
fn orders(stream: &mut Stream) -> Vec<Sequence> {
    let sent = core::iter::from_fn(|| stream.poll_frame());
    let order = |out| match out {
        (None, Frame::Sequence(order)) => Some(order),
        _ => None,
    };
    sent.filter_map(order).collect()
}

/// nothing is sent while inputs are handled. R-50o: the flush orders each unit that arrived
/// with all earlier units of its sender. The sender whose unit arrived first comes first.
#[test]
fn a_flush_orders_all_that_came() {
    let now = Instant::ZERO;
    let mut other = Stream::open(now, setup(1, 3), Queue::new());
    let mut units = ["first", "second"].map(|text| {
        assert_eq!(other.send(message(text, false)), Ok(()));
        other.flush(now + 10 * MS);
        other.flush(now + 20 * MS);
        let Some((None, Frame::Data(data))) = other.poll_frame() else { panic!("no unit") };
        while other.poll_frame().is_some() {}
        data
    });
    let mut coordinator = Stream::open(now, setup(0, 3), Queue::new());
    let [first, second] = &mut units;
    coordinator.on_data(now, 1, second);
    coordinator.flush(now);
    assert_eq!(orders(&mut coordinator), [], "the one before it is missing");
    let third = Data { sender: 2, ..first.clone() };
    coordinator.on_data(now, 2, &third);
    coordinator.on_data(now, 1, first);
    assert_eq!(coordinator.send(message("own", false)), Ok(()));
    assert_eq!(coordinator.poll_frame(), None, "R-161");
    coordinator.flush(now);
    let run = |sender, count| Run { sender, from: 1, count };
    let runs = vec![run(2, 1), run(1, 2), run(0, 1)];
    let order = Sequence { view: view(), first: 1, runs, stable: 0, flow_limit: 0 };
    assert_eq!(orders(&mut coordinator), [order]);
}

/// the coordinator repeats the end of the sequence at growing intervals until all members
/// hold it. Then it announces once that all is stable. R-173: the first wait has slack.
#[test]
fn the_end_is_repeated_until_all_hold_it() {
    let mut stream = Stream::open(Instant::ZERO, setup(0, 2), Queue::new());
    assert_eq!(stream.send(message("a", false)), Ok(()));
    let (mut now, mut sent) = (Instant::ZERO, Vec::new());
    while now < Instant::ZERO + 700 * MS {
        stream.flush(now);
        sent.extend(orders(&mut stream).into_iter().map(|order| (now, order)));
        now = stream.due();
    }
    assert!(sent[1..].iter().all(|(_, order)| order.first == 2 && order.runs.is_empty()));
    let waits = sent.windows(2).map(|pair| (pair[1].0 - pair[0].0).as_millis());
    assert_eq!(waits.collect::<Vec<_>>(), [27, 4, 8, 16, 32, 64, 128, 167, 167]);
    stream.on_ack(now, 1, &Ack { view: view(), held: 1, sent: 0 });
    stream.flush(now);
    let last = orders(&mut stream);
    assert_eq!(last.iter().map(|order| order.stable).collect::<Vec<_>>(), [1]);
    assert_eq!(stream.due(), Instant::FAR);
}

/// R-40m: messages of services are never refused. An urgent one is sent after a message that is
/// partly sent, and before all that wait.
#[test]
fn urgent_messages_go_before_all_that_wait() {
    let mut cluster = Cluster::new(2);
    cluster.silent = vec![1];
    let sized = |size| Message { payload: Bytes::from(vec![b'x'; size]), safe: false };
    assert_eq!(cluster.streams[0].send(sized(7 << 20)), Ok(()));
    cluster.settle();
    let stream = &mut cluster.streams[0];
    assert!(stream.stats().sent_units > 0 && stream.queue().len() == 1, "partly sent");
    assert_eq!(stream.send(message("waits", false)), Ok(()));
    while stream.send(sized(1 << 16)) == Ok(()) {}
    stream.send_always(message("plain", false), false);
    stream.send_always(message("urgent", false), true);
    cluster.silent = vec![];
    cluster.run();
    let got = texts(&cluster.delivered[1]);
    assert_eq!(
        (got[0].len(), got[1], got[2], got.last()),
        (7 << 20, "urgent", "waits", Some(&"plain"))
    );
}

/// An agreed message takes two hops: its delivery waits for no acknowledgement and no timer.
#[test]
fn agreed_delivery_waits_for_nothing() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.streams[1].send(message("now", false)), Ok(()));
    cluster.settle();
    assert!(cluster.delivered.iter().all(|delivered| texts(delivered) == ["now"]));
    assert_eq!(cluster.now, Instant::ZERO);
}

/// R-54o: safe messages do not wait for the interval between acknowledgements either.
#[test]
fn safe_delivery_waits_for_all_and_for_no_timer() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.streams[1].send(message("held by all", true)), Ok(()));
    cluster.settle();
    assert!(cluster.delivered.iter().all(|delivered| texts(delivered) == ["held by all"]));
    assert_eq!(cluster.now, Instant::ZERO);
}

#[test]
fn a_large_message_goes_over_many_units() {
    let mut cluster = Cluster::new(3);
    let payload = Bytes::from((0..5 << 20).map(|n: u32| n.to_le_bytes()[1]).collect::<Vec<_>>());
    let large = Message { payload: payload.clone(), safe: false };
    assert_eq!(cluster.streams[2].send(large), Ok(()));
    assert_eq!(cluster.streams[2].send(message("next", false)), Ok(()));
    cluster.run();
    for delivered in &cluster.delivered {
        assert_eq!(delivered.len(), 2);
        assert_eq!(delivered[0].payload, payload);
    }
}

/// R-56o: progress does not save a member that falls ten tokens behind.
#[test]
fn a_member_that_only_creeps_forward_lags() {
    let mut stream = Stream::open(Instant::ZERO, setup(0, 2), Queue::new());
    assert_eq!(stream.send(message(&"x".repeat(100_000), false)), Ok(()));
    for step in 0..250 {
        let now = Instant::ZERO + step * 100 * MS;
        stream.on_ack(now, 1, &Ack { view: view(), held: u64::from(step / 10), sent: 0 });
        stream.flush(now);
        assert_eq!(stream.lagging(now).is_empty(), step < 210, "{now:?}");
    }
}

///
#[test]
fn a_backlog_is_delivered_in_slices() {
    let now = Instant::ZERO;
    let mut stream = Stream::open(now, setup(1, 2), Queue::new());
    for unit in 1..=1200 {
        stream.on_data(now, 0, &Data { view: view(), sender: 0, unit, payload: Bytes::new() });
    }
    let runs = vec![Run { sender: 0, from: 1, count: 1200 }];
    stream.on_sequence(
        now,
        0,
        &Sequence { view: view(), first: 1, runs, stable: 0, flow_limit: 0 },
    );
    let flushes = [(); 3].map(|()| {
        stream.flush(now);
        (stream.delivered(), stream.due() == now)
    });
    assert_eq!(flushes, [(512, true), (1024, true), (1200, false)]);
}

/// R-55o, R-56o: a silent member delays the others for 50 ms. Then they store what it lacks, up to
/// the size of the repair buffer. When that is full, they wait for the member.
#[test]
fn a_silent_member_fills_the_repair_buffer_and_catches_up() {
    let mut cluster = Cluster::new(3);
    let large = Message { payload: Bytes::from(vec![1; 1200]), safe: false };
    let flood = |cluster: &mut Cluster, milliseconds| {
        for _ in 0..milliseconds {
            while cluster.streams[1].send(large.clone()) == Ok(()) {}
            cluster.settle();
            cluster.now += MS;
        }
        cluster.streams[0].stats().held_bytes
    };
    flood(&mut cluster, 10);
    cluster.silent = vec![2];
    assert!(flood(&mut cluster, 45) <= WINDOW_BYTES);
    let held_bytes = flood(&mut cluster, 1500);
    assert!((REPAIR_BYTES_MAX..REPAIR_BYTES_MAX + 2 * WINDOW_BYTES).contains(&held_bytes));
    assert_eq!(cluster.streams[0].lagging(cluster.now), []);
    // It wakes up, and catches up.
    cluster.silent = vec![];
    cluster.run();
    assert_eq!(cluster.delivered[0], cluster.delivered[2]);
    assert_eq!(cluster.streams[0].lagging(cluster.now), []);
}

/// R-56o: a member without progress for two tokens lags, even if the repair buffer is nearly empty.
#[test]
fn a_member_without_progress_lags() {
    let mut cluster = Cluster::new(3);
    cluster.run();
    cluster.silent = vec![2];
    cluster.now += 10_000 * MS;
    assert_eq!(cluster.streams[1].send(message("a", false)), Ok(()));
    let begin = cluster.now;
    while cluster.now < begin + 5000 * MS {
        cluster.settle();
        let named = cluster.streams[0].lagging(cluster.now);
        assert_eq!(!named.is_empty(), cluster.now >= begin + 4000 * MS, "{:?}", cluster.now);
        cluster.now += 20 * MS;
    }
}

/// R-56o: with a lagging member go all others without progress for a token.
#[test]
fn silent_members_lag_together() {
    let mut cluster = Cluster::new(4);
    cluster.run();
    let begin = cluster.now;
    let mut named = vec![];
    for (silent, until) in [(vec![3], 1900), (vec![2, 3], 4100)] {
        cluster.silent = silent;
        assert_eq!(cluster.streams[1].send(message("a", false)), Ok(()));
        while named.is_empty() && cluster.now < begin + until * MS {
            cluster.settle();
            named = cluster.streams[0].lagging(cluster.now);
            cluster.now += 20 * MS;
        }
    }
    assert_eq!(named, [3, 2]);
}

/// after its own stall the coordinator removes no member.
#[test]
fn no_member_lags_after_an_own_stall() {
    let mut cluster = Cluster::new(3);
    cluster.silent = vec![2];
    assert_eq!(cluster.streams[0].send(message("a", false)), Ok(()));
    cluster.settle();
    cluster.now += 20_000 * MS;
    cluster.settle();
    assert_eq!(cluster.streams[0].lagging(cluster.now), []);
}

/// a frozen stream delivers nothing, but still stores units and answers requests.
#[test]
fn frozen_streams_serve_but_do_not_deliver() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.streams[1].send(message("before", false)), Ok(()));
    cluster.run();
    let Cluster { now, mut streams, .. } = cluster;
    streams[0].freeze();
    assert_eq!(streams[0].send(message("waits", false)), Ok(()));
    assert_eq!(streams[1].send(message("late", false)), Ok(()));
    streams[1].flush(now);
    let Some((None, Frame::Data(late))) = streams[1].poll_frame() else { panic!("no unit") };
    streams[0].on_data(now, 1, &late);
    streams[0].flush(now);
    assert_eq!((streams[0].poll_frame(), streams[0].due()), (None, Instant::FAR));
    let holdings = streams[0].holdings();
    assert_eq!((holdings.delivered, holdings.units), (1, vec![(1, late.unit, late.unit)]));
    let units = vec![(1, late.unit, late.unit)];
    streams[0].on_repair_request(
        now,
        2,
        &RepairRequest { view: view(), units, records: Some((1, u64::MAX)) },
    );
    assert_eq!(streams[0].poll_frame(), Some((Some(2), Frame::Data(late))));
    assert_eq!(streams[0].poll_frame(), None);
}

/// R-25, R-40m, R-42m, P4: the last member of a view delivers all messages that it sent as a whole.
/// From the first safe message that was not stable, they come after the transition. A partly sent
/// message waits for the next view.
#[test]
fn sent_messages_are_delivered_and_the_rest_waits() {
    let mut stream = Stream::open(Instant::ZERO, setup(1, 2), Queue::new());
    for message in [message("agreed", false), message("safe", true), message("next", false)] {
        assert_eq!(stream.send(message), Ok(()));
        stream.flush(Instant::ZERO + 10 * MS);
    }
    let large = Message { payload: Bytes::from(vec![5; 7 << 20]), safe: false };
    assert_eq!(stream.send(large.clone()), Ok(()));
    stream.flush(Instant::ZERO + 20 * MS);
    assert_eq!(stream.queue().len(), 1);
    let run = Run { sender: 1, from: 1, count: 1 };
    let (first, runs) = (1, vec![run]);
    let order = Sequence { view: view(), first, runs, stable: 0, flow_limit: 0 };
    stream.on_sequence(Instant::ZERO, 0, &order);
    stream.freeze();
    let holdings = stream.holdings();
    let (sequence, stable) = plan(&[(1, &holdings)]);
    stream.recover(Instant::ZERO, &[1], &sequence);
    assert_eq!(stream.missing(), 0);
    let Closed { before, after, mut queue } = stream.close(&sequence, stable);
    assert_eq!(texts(&before), ["agreed"]);
    assert_eq!(texts(&after), ["safe", "next"]);
    assert_eq!((before[0].number, after[0].number), (1, 0));
    assert_eq!((queue.len(), queue.front()), (1, Some(&large)));
    queue.pop();
    assert_eq!(queue.bytes(), 0);
}
