//! Feeds a stream with frames that no correct member would send. It must not panic, and its memory
//! and its output must stay bounded.
//!
//! A *stream* is one member's part in ordering the messages of a view. Data frames carry *units* of
//! messages. In sequence frames, the coordinator (member 0) gives sequence numbers to *runs* of
//! units.

use super::*;
use crate::stream_limits::{RECEIVE_WINDOW, STORE_BYTES_MAX, UNITS_AHEAD_MAX};
use cman_wire::frame::OrderRecord;

/// Probabilities for [`Prng::chance`] are in parts per million.
const PERCENT: u64 = 10_000;

/// Plausible numbers, and numbers at the limits of the stream and of the integer types.
const NUMBERS: [u64; 14] = [
    0,
    1,
    2,
    3,
    5,
    100,
    RECEIVE_WINDOW,
    RECEIVE_WINDOW + 1,
    UNITS_AHEAD_MAX,
    1 << 32,
    u64::MAX / 2,
    u64::MAX - 2,
    u64::MAX - 1,
    u64::MAX,
];

/// Generates random frames.
struct Nonsense(Prng);

impl Nonsense {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.0.below(bound as u64)).unwrap()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn number(&mut self) -> u64 {
        self.pick(&NUMBERS)
    }

    /// The index of a member. Only 0 to 2 exist.
    fn index(&mut self) -> u16 {
        self.pick(&[0, 1, 2, 3, u16::MAX])
    }

    fn run(&mut self) -> Run {
        let count = self.pick(&[0, 1, 1, 1, 2, 7, u32::MAX]);
        Run { sender: self.index(), from: self.number(), count }
    }

    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(6)).map(|_| item(self)).collect()
    }

    fn payload(&mut self) -> Bytes {
        let size = self.pick(&[0, 1, 3, 20, 1300, 70_000]);
        // Bytes below 8 are valid as the flags and as the length of a message, so the payload gets
        // past the first checks of the parser.
        let bytes = self.0.next_u64().to_le_bytes().map(|byte| byte % 8);
        bytes.into_iter().cycle().take(size).collect::<Vec<_>>().into()
    }

    fn frame(&mut self) -> Frame {
        let mut view = view();
        if self.0.chance(5 * PERCENT) {
            // The frame belongs to another view.
            view.epoch = Epoch(9);
        }

        match self.below(4) {
            0 => Frame::Data(Data {
                view,
                sender: self.index(),
                unit: self.number(),
                payload: self.payload(),
            }),
            1 => Frame::Sequence(Sequence {
                view,
                first: self.number(),
                stable: self.number(),
                flow_limit: self.number(),
                runs: self.list(Self::run),
            }),
            2 => {
                let units = self.list(|this| (this.index(), this.number(), this.number()));
                let records = self.0.chance(50 * PERCENT).then(|| (self.number(), self.number()));
                Frame::RepairRequest(RepairRequest { view, units, records })
            }
            _ => Frame::Ack(Ack { view, held: self.number(), sent: self.number() }),
        }
    }

    /// A list of what is still to be delivered at the end of the view.
    fn plan(&mut self) -> Vec<OrderRecord> {
        self.list(|this| OrderRecord { first: this.number(), run: this.run() })
    }
}

/// Flushes the stream, and checks that its output and its memory are bounded.
fn flush(stream: &mut Stream, now: Instant) {
    stream.flush(now);
    let outputs = core::iter::from_fn(|| stream.poll_frame()).count();
    // Both bounds are generous. They only have to catch growth without a limit.
    assert!(outputs < 20_000, "{outputs} outputs");
    assert!(stream.stats().held_bytes <= STORE_BYTES_MAX + MIB);
}

#[test]
fn random_frames_cause_no_panic_in_any_phase() {
    for seed in 0..100 {
        let mut nonsense = Nonsense(Prng::new(seed));
        let me = u16::try_from(seed % 3).unwrap();
        let mut stream = open(me, 3);
        let mut now = Instant::ZERO;

        for _ in 0..100 {
            now += MS * u32::try_from(nonsense.below(20)).unwrap();
            let message = Message { safe: nonsense.0.chance(30 * PERCENT), ..agreed("good") };
            assert_eq!(stream.send(message), Ok(()));

            for _ in 0..nonsense.below(5) {
                let from = nonsense.index();
                let frame = nonsense.frame();
                receive(&mut stream, now, from, &frame);
            }

            // Now and then, take a step of a view change. Member 77 does not exist.
            if nonsense.0.chance(PERCENT) {
                stream.freeze();
            }
            if nonsense.0.chance(PERCENT) {
                let plan = nonsense.plan();
                stream.recover(now, &[0, 1, 2, 77], &plan);
            }

            flush(&mut stream, now);
            // The getters must not panic either.
            let _ = (stream.lagging(now), stream.missing(), stream.holdings());
        }

        let closed = stream.close(&nonsense.plan(), nonsense.number());
        // No frame may add to the 100 messages that were queued above.
        assert!(closed.queue.len() <= 100);
    }
}

/// The sender sends 180 MB, both to the coordinator and to an ordinary member. The helper `flush`
/// checks the memory.
#[test]
fn a_sender_that_ignores_flow_control_does_not_exhaust_the_memory() {
    for me in [0, 1] {
        let mut stream = open(me, 3);
        let payload = Bytes::from(vec![0; 60_000]);
        for unit in 1..3000 {
            let data = Data { view: view(), sender: 2, unit, payload: payload.clone() };
            stream.on_data(Instant::ZERO, 2, &data);
            flush(&mut stream, Instant::ZERO);
        }
    }
}

#[test]
fn a_member_that_keeps_requesting_everything_gets_a_limited_response() {
    let mut stream = open(0, 2);
    for _ in 0..4000 {
        assert_eq!(stream.send(of_size(1200)), Ok(()));
    }
    stream.flush(Instant::ZERO);
    while stream.poll_frame().is_some() {}

    // Each request asks 40 times for all data of member 0.
    let units = vec![(0, 1, u64::MAX); 40];
    let request = RepairRequest { view: view(), units, records: Some((1, u64::MAX)) };
    for _ in 0..100 {
        stream.on_repair_request(Instant::ZERO, 1, &request);
    }
    let answers = core::iter::from_fn(|| stream.poll_frame()).count();
    // The member is answered, but only up to its quota of about 500 units at a time.
    assert!((100..1000).contains(&answers), "{answers} frames");
}
