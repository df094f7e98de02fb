//! Replays a recording of `cmand --record`, and compares every output, byte for byte.
//!
//! The protocol code ([`Node`]) does no I/O of its own, and the recording contains all its inputs.
//! So a new node that gets these inputs must produce the same outputs. If it does not, either the
//! node depends on something that was not recorded, or the code has changed since the recording was
//! made.
//!
//! A received datagram takes two records. `Datagram` has its unencrypted header, and `Opened` has
//! the result of decrypting it. The second is missing if the node dropped the datagram before that.

mod report;
mod show;
mod tape;
#[cfg(test)]
mod tests;

pub use report::{list, report};

use crate::{columns::print_line, decisions};
use cman_node::Node;
use cman_record::{Entry, ReadError, Reader, Record, RecordingHeader};
use cman_types::Instant;
use cman_wire::HEADER_SIZE;
use core::{fmt, net::SocketAddr};
use std::{
    io::Read,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tape::{Tape, TapeCipher};

/// No UDP datagram is longer than this.
const DATAGRAM_BYTES_MAX: usize = 1 << 16;

/// How far a replay came.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    /// The release that wrote the recording.
    pub release: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The id of the recorded node.
    pub node: u32,
    /// Whether outputs are recorded.
    pub outputs: bool,
    /// Records read.
    pub records: u64,
    /// Inputs given to the node.
    pub inputs: u64,
    /// Outputs that were compared, and equal.
    pub compared: u64,
    /// Nanoseconds from the first record to the last.
    pub span_ns: u64,
    /// Whether the recording ends with a clean stop of the node.
    pub ended: bool,
}

/// An output that differs from the recorded one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The number of the record that was expected, from 0.
    pub record: u64,
    /// Its time.
    pub at: Instant,
    /// The recorded output, for people.
    pub expected: String,
    /// The output of the replay, for people.
    pub came: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { record, at, expected, came } = self;
        let at = show::time(*at);
        write!(f, "record {record} at {at} differs\n  expected: {expected}\n  came:     {came}")
    }
}

/// Why a replay stopped before the end of the recording.
#[derive(Debug)]
pub enum Stop {
    /// The recording cannot be read from here on.
    Unreadable(ReadError),
    /// The first record is not the setup, which has the parameters of the node.
    NoSetup,
    /// Records are missing, so the inputs of the node are incomplete.
    Gap {
        /// How many bytes of them.
        bytes: u64,
        /// Whether they are missing from the start.
        first: bool,
    },
    /// An output differs from the recorded one.
    Differs(Box<Difference>),
    /// The node panicked.
    Panicked {
        /// The number of the record.
        record: u64,
        /// Its time.
        at: Instant,
    },
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(f),
            Self::NoSetup => f.write_str("the recording does not begin with a setup"),
            Self::Gap { bytes, first: true } => write!(
                f,
                "this recording cannot be replayed: its first {bytes} bytes of records had to make \
                 room for later ones; look at it with --list, and start cmand with --record FILE \
                 to keep everything"
            ),
            Self::Gap { bytes, first: false } => write!(
                f,
                "{bytes} bytes of records are missing here, because the disk of the recording was \
                 too slow: what follows cannot be replayed"
            ),
            Self::Differs(difference) => difference.fmt(f),
            Self::Panicked { record, at } => {
                write!(f, "the node panicked at record {record} at {}", show::time(*at))
            }
        }
    }
}

/// Replays a recording to its end, or to the first difference. Returns how far it came, and why it
/// stopped early, if it did.
pub fn replay<R: Read>(recording: R) -> (Summary, Result<(), Stop>) {
    let mut summary = Summary::default();
    let result = replay_into(recording, &mut summary);
    (summary, result)
}

fn replay_into<R: Read>(recording: R, summary: &mut Summary) -> Result<(), Stop> {
    let mut reader = Reader::new(recording).map_err(Stop::Unreadable)?;
    let first = reader.next().map_err(Stop::Unreadable)?;
    let Some(Entry { at: begin, record: Record::Setup(header), .. }) = first else {
        return Err(Stop::NoSetup);
    };

    summary.release.clone_from(&header.release);
    summary.cluster.clone_from(&header.setup.cluster_name);
    summary.node = header.setup.me.get();
    summary.outputs = header.outputs;
    summary.records = 1;

    let mut replay = Replay::new(begin, *header);
    while let Some(entry) = reader.next().map_err(Stop::Unreadable)? {
        if let Record::Gap { bytes } = entry.record {
            // Record 0 is the setup, which is always kept.
            return Err(Stop::Gap { bytes, first: entry.number == 1 });
        }

        let Entry { number: record, at, .. } = entry;
        let step = catch_unwind(AssertUnwindSafe(|| replay.step(&entry, summary)));
        // These are the node's reasons for its decisions, if they are being collected.
        for reason in decisions::take() {
            print_line(&format!("{:>16}  {reason}", show::time(Instant::ZERO + at.since(begin))));
        }
        step.map_err(|_| Stop::Panicked { record, at })?
            .map_err(|difference| Stop::Differs(Box::new(difference)))?;

        summary.records += 1;
        summary.span_ns = at.as_nanos().saturating_sub(begin.as_nanos());
        summary.ended = matches!(entry.record, Record::End);
    }
    Ok(())
}

/// The replay of one node.
struct Replay {
    node: Node,
    /// Shared with the node's cipher, which takes decrypted content from here, and leaves here what
    /// the node *seals* (encrypts).
    tape: Arc<Mutex<Tape>>,
    /// Whether the recording contains outputs. If not, the node's outputs are discarded.
    outputs: bool,
    /// A datagram that is held back, because the next record may have its content.
    pending: Option<Pending>,
    /// The node's reply to the last command or request.
    answer: Option<Result<(), String>>,
}

/// A datagram that is about to be given to the node.
struct Pending {
    at: Instant,
    link: u8,
    source: SocketAddr,
    multicast: bool,
    /// Its unencrypted header, followed by zeros in place of the encrypted content.
    bytes: Vec<u8>,
}

type Step = Result<(), Difference>;

impl Replay {
    fn new(now: Instant, header: RecordingHeader) -> Self {
        let RecordingHeader { outputs, setup, .. } = header;
        let tape: Arc<Mutex<Tape>> = Arc::default();
        let cipher = TapeCipher { tape: Arc::clone(&tape) };
        let node = Node::new(now, setup, Box::new(cipher));
        Self { node, tape, outputs, pending: None, answer: None }
    }

    fn tape(&self) -> MutexGuard<'_, Tape> {
        self.tape.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Processes one record: passes an input to the node, or compares an output.
    fn step(&mut self, entry: &Entry<'_>, summary: &mut Summary) -> Step {
        if let Some(pending) = self.pending.take() {
            let opened = if let Record::Opened(plain) = entry.record { Some(plain) } else { None };
            summary.inputs += 1;
            self.deliver_datagram(pending, opened, entry)?;
            // An `Opened` record is used up now. Any other record still has to be processed.
            if opened.is_some() {
                return Ok(());
            }
        }

        if entry.record.is_output() {
            self.compare(entry)?;
            summary.compared += 1;
            return Ok(());
        }
        self.require_no_answer_or_seal(entry)?;
        if self.input(entry) {
            summary.inputs += 1;
        }
        Ok(())
    }

    /// Passes a datagram to the node, which must try to decrypt it exactly if the recorded node
    /// did. `opened` is `None` if that node did not try, and `Some(None)` if it tried and failed.
    fn deliver_datagram(
        &mut self,
        pending: Pending,
        opened: Option<Option<&[u8]>>,
        entry: &Entry<'_>,
    ) -> Step {
        let Pending { at, link, source, multicast, mut bytes } = pending;
        let plaintext = opened.flatten();
        if let Some(plaintext) = plaintext {
            // The content must fit into the buffer, even if the recorded size is wrong.
            bytes.resize(bytes.len().max(HEADER_SIZE + plaintext.len()), 0);
        }

        self.tape().plaintext = plaintext.map(<[u8]>::to_vec);
        self.tape().opened = 0;
        self.node.handle_datagram(at, link, source, multicast, &mut bytes);

        let times = self.tape().opened;
        if times == u32::from(opened.is_some()) {
            return Ok(());
        }
        let came = format!("the datagram before was opened {times} times");
        Err(difference(entry, came))
    }

    /// Passes a recorded input to the node, and returns whether it did so. A datagram is not passed
    /// on yet, but waits in `pending`.
    fn input(&mut self, entry: &Entry<'_>) -> bool {
        let at = entry.at;
        match &entry.record {
            Record::Datagram { link, multicast, size, source, head, .. } => {
                let mut bytes = head.to_vec();
                // The recorded size is not trusted, because the file may be damaged.
                let size = usize::try_from(*size).unwrap_or(0).min(DATAGRAM_BYTES_MAX);
                bytes.resize(size.max(head.len()), 0);
                self.pending = Some(Pending {
                    at,
                    link: *link,
                    source: *source,
                    multicast: *multicast,
                    bytes,
                });
                return false;
            }
            Record::Drained => self.node.handle_drained(at),
            Record::Timeout => self.node.handle_timeout(at),
            Record::Stored(stored) => self.node.handle_stored(at, *stored),
            Record::Command(command) => {
                let answer = self.node.handle_command(at, command.clone());
                self.answer = Some(answer.map_err(|refused| refused.to_string()));
            }
            Record::Close(session) => self.node.close_session(at, *session),
            Record::Request { session, request } => {
                let request = request.clone().into_owned();
                let answer = self.node.handle_client(at, *session, request);
                self.answer = Some(answer.map_err(|refused| refused.to_string()));
            }
            _ => return false,
        }
        true
    }

    /// Compares an output that was recorded with the node's next one of that kind.
    fn compare(&mut self, entry: &Entry<'_>) -> Step {
        match &entry.record {
            Record::Answer(_) => {
                let answer = self.answer.take();
                require_equal(entry, answer.as_ref().map(Record::answer))
            }
            Record::Sealed { .. } => {
                let sealed = self.tape().sealed.pop_front();
                let sealed = sealed.as_ref().map(|(clear, plain)| Record::Sealed { clear, plain });
                require_equal(entry, sealed)
            }
            Record::Transmit { .. } => {
                let transmit = self.node.poll_transmit();
                require_equal(entry, transmit.as_ref().map(Record::transmit))
            }

            // This record ends an iteration of the daemon's loop, in which it took all outputs.
            Record::Turn { .. } => {
                self.require_no_answer_or_seal(entry)?;
                self.require_no_transmit_or_event(entry)?;
                let due = self.node.poll_timeout();
                let lease = self.node.lease_deadline();
                require_equal(entry, Some(Record::Turn { due, lease }))
            }
            _ => {
                let event = self.node.poll_event();
                require_equal(entry, event.as_ref().map(Record::event))
            }
        }
    }

    /// The daemon records an answer or a sealed datagram as soon as the node produces it. So if one
    /// is still waiting at `entry`, the recorded node did not produce it.
    fn require_no_answer_or_seal(&mut self, entry: &Entry<'_>) -> Step {
        let answer = self.answer.take();
        let sealed = self.tape().sealed.pop_front();
        if !self.outputs {
            self.drop_outputs();
            return Ok(());
        }

        let answer = answer.as_ref().map(Record::answer);
        let sealed = sealed.as_ref().map(|(clear, plain)| Record::Sealed { clear, plain });
        match answer.or(sealed) {
            Some(unexpected) => Err(difference(entry, show::record(&unexpected))),
            None => Ok(()),
        }
    }

    /// Requires that the node has no datagram to send and no event to report.
    fn require_no_transmit_or_event(&mut self, entry: &Entry<'_>) -> Step {
        if let Some(transmit) = self.node.poll_transmit() {
            return Err(difference(entry, show::record(&Record::transmit(&transmit))));
        }
        match self.node.poll_event() {
            Some(event) => Err(difference(entry, show::record(&Record::event(&event)))),
            None => Ok(()),
        }
    }

    /// Discards the outputs of the node, which would otherwise pile up.
    fn drop_outputs(&mut self) {
        self.tape().sealed.clear();
        while self.node.poll_transmit().is_some() {}
        while self.node.poll_event().is_some() {}
    }
}

/// Requires the node's output to equal the recorded one, byte for byte.
fn require_equal(entry: &Entry<'_>, actual: Option<Record<'_>>) -> Step {
    let Some(actual) = actual else { return Err(difference(entry, "nothing".to_owned())) };
    if actual.is_written_as(entry.bytes) {
        return Ok(());
    }
    Err(difference(entry, show::record(&actual)))
}

fn difference(entry: &Entry<'_>, came: String) -> Difference {
    let expected = show::record(&entry.record);
    Difference { record: entry.number, at: entry.at, expected, came }
}
