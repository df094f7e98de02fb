//! The verb `send`: joins a process group, and sends messages as fast as possible or at a fixed
//! rate.
//!
//! The group delivers each message to its sender too, once the message has its place in the total
//! order. The benchmark measures these returning messages. Until a message has returned, it is
//! *unconfirmed*.

use crate::{
    Failure,
    cli::{Send, Until},
    member::Member,
    report::{Measurement, Report},
    stamp::Clock,
};
use cman_client::ipc::GroupMessage;
use cman_types::Span;
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// The number of messages that are sent before the program receives and checks the time.
const BATCH: u64 = 64;

/// Sends until the limit is reached, and waits until all messages have come back.
pub(crate) fn run(run_dir: &Path, options: &Send) -> Result<Report, Failure> {
    let mut sender = Sender::new(Member::join(run_dir, &options.common)?, options);
    while let Some(due) = sender.due() {
        sender.send(due)?;
        sender.receive()?;
        // With a rate, a pause follows, and buffered messages must not wait through it.
        if options.rate.is_some() {
            sender.flush()?;
            sender.receive_until_due()?;
        }
    }

    sender.flush()?;
    while sender.member.unconfirmed() > 0 {
        sender.wait(options.common.patience)?;
    }
    if let Some(stay) = options.stay {
        sender.receive_until(Instant::now() + stay)?;
    }
    Ok(sender.measured.report(Some(sender.sent), &sender.member))
}

struct Sender<'a> {
    member: Member,
    options: &'a Send,
    clock: Clock,
    payload: Vec<u8>,
    sent: u64,
    /// Normally this measures the sender's own messages, from the start of the run. With `--stay`,
    /// it measures the messages of all members, from the first one that arrives.
    measured: Measurement,
    began: Instant,
    /// Since when no measured message has arrived, although some are unconfirmed. `--patience`
    /// counts from here.
    waiting_since: Instant,
}

impl<'a> Sender<'a> {
    fn new(member: Member, options: &'a Send) -> Self {
        let now = Instant::now();
        Self {
            member,
            options,
            clock: Clock::here(),
            payload: vec![b'x'; options.size],
            sent: 0,
            measured: Measurement::new(options.stay.is_none().then_some(now)),
            began: now,
            waiting_since: now,
        }
    }

    /// The number of messages to send now; `None` when the limit is reached.
    fn due(&self) -> Option<u64> {
        let Until { seconds, count } = self.options.common.until;
        let left = count.map_or(u64::MAX, |count| count.saturating_sub(self.sent));
        if left == 0 || seconds.is_some_and(|seconds| self.began.elapsed() >= seconds) {
            return None;
        }
        let due = match self.options.rate {
            None => BATCH,
            Some(rate) => self.due_by_now(rate).saturating_sub(self.sent),
        };
        Some(due.min(left).min(BATCH))
    }

    /// The number of messages that the rate allows until now. The first one is due at once.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "rates and times are positive, and only whole messages are sent"
    )]
    fn due_by_now(&self, rate: f64) -> u64 {
        (self.began.elapsed().as_secs_f64() * rate) as u64 + 1
    }

    fn send(&mut self, count: u64) -> Result<(), Failure> {
        for _ in 0..count {
            if self.member.unconfirmed() == 0 {
                self.waiting_since = Instant::now();
            }
            self.clock.stamp(&mut self.payload);
            // The client refuses to send while too many received messages are unread.
            while !self.member.send(&self.payload, self.options.safe)? {
                self.receive()?;
            }
            self.sent += 1;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        while !self.member.flush()? {
            self.receive()?;
        }
        Ok(())
    }

    /// Processes all received messages.
    fn receive(&mut self) -> Result<(), Failure> {
        while let Some(message) = self.member.next(Some(Duration::ZERO))? {
            self.measure(&message);
        }
        Ok(())
    }

    /// Processes the next message and waits at most `time`. Fails when own messages are missing for
    /// longer than `--patience`.
    fn wait(&mut self, time: Duration) -> Result<(), Failure> {
        let patience = self.options.common.patience;
        let missing = self.member.unconfirmed();
        let changes_before = self.member.changes;
        let silence = if missing == 0 { Duration::ZERO } else { self.waiting_since.elapsed() };
        let left = patience.saturating_sub(silence);

        if let Some(message) = self.member.next(Some(left.min(time)))? {
            self.measure(&message);
            return Ok(());
        }

        // The patience is used up. But if a membership change has just arrived, messages may be
        // queued right behind it, so the next call decides.
        if left.is_zero() && changes_before == self.member.changes {
            return Err(Failure::of(format!(
                "{missing} of {} messages have not come back, and nothing came for {}",
                self.sent,
                Span(patience)
            )));
        }
        Ok(())
    }

    /// Processes messages until the next one is to be sent, or until the time for sending has
    /// passed.
    #[expect(clippy::cast_precision_loss, reason = "2^53 messages are not sent")]
    fn receive_until_due(&mut self) -> Result<(), Failure> {
        let Some(rate) = self.options.rate else { return Ok(()) };
        let Until { seconds, count } = self.options.common.until;
        if count == Some(self.sent) {
            return Ok(());
        }
        let next = Duration::from_secs_f64(self.sent as f64 / rate);
        self.receive_until(self.began + seconds.map_or(next, |seconds| next.min(seconds)))
    }

    /// Processes messages until `end`.
    fn receive_until(&mut self, end: Instant) -> Result<(), Failure> {
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            self.wait(left)?;
        }
    }

    fn measure(&mut self, message: &GroupMessage) {
        if self.options.stay.is_none() && !self.member.is_own(message) {
            return;
        }
        self.measured.add(&message.payload);
        self.waiting_since = self.measured.last;
    }
}
