//! The parent process that supervises a program which uses `libsam`.
//!
//! Once the program has started, it must send a heartbeat within each interval, and its policy may
//! also require quorum. If either is missing, the supervisor sends it a warning signal. If that has
//! not helped after another interval, it kills the program.

use super::{
    Policy,
    channel::{Channel, Message},
    cluster::{Keys, Quorum},
    settings::SETTINGS,
};
use crate::{error::Result, guard::lock};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::retry_on_intr,
    process::{Pid, PidfdFlags, WaitOptions, pidfd_open, waitpid},
};
use std::{
    ffi::c_int,
    os::fd::{AsFd, OwnedFd},
    time::Instant,
};

/// How a program ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// It ended while supervision was off: before `sam_start`, or after `sam_stop`.
    Regular,
    /// It ended while it was supervised, which counts as a failure.
    Failure,
    /// It called `sam_mark_failed`, and must not be restarted.
    Final,
}

/// The state of a program, as its supervisor has recorded it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Stopped,
    /// The program has started and waits for quorum.
    Waiting,
    Running,
}

/// The supervision of one instance of a program.
#[derive(Debug)]
pub(super) struct Supervisor<'a> {
    policy: Policy,
    program: Pid,
    /// Readable when the program has ended. `None` if the system has no such descriptors.
    program_fd: Option<OwnedFd>,
    channel: Channel,
    quorum: Option<&'a mut Quorum>,
    keys: Option<&'a Keys>,
    state: State,
    /// The program has received the signal that warns it. Next time it is killed.
    is_warned: bool,
    /// When the program has been silent for too long.
    deadline: Option<Instant>,
    /// The received parts of new data.
    data: Vec<u8>,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(
        policy: Policy,
        program: Pid,
        channel: Channel,
        quorum: Option<&'a mut Quorum>,
        keys: Option<&'a Keys>,
    ) -> Self {
        Self {
            policy,
            program,
            program_fd: pidfd_open(program, PidfdFlags::empty()).ok(),
            channel,
            quorum,
            keys,
            state: State::Stopped,
            is_warned: false,
            deadline: None,
            data: Vec::new(),
        }
    }

    /// Supervises the program until it has ended. Returns how, and its exit status.
    pub(super) fn run(mut self) -> (End, c_int) {
        let end = loop {
            if let Some(end) = self.step() {
                break end;
            }
        };
        (end, self.exit_status())
    }

    /// Waits for the next event and handles it. Returns how the program ended, if it has.
    fn step(&mut self) -> Option<End> {
        let (has_message, has_ended) = self.wait();
        self.follow_quorum();

        // Without quorum, a heartbeat does not count.
        let is_silent = !has_message || self.lacks_quorum();
        if is_silent && self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            self.warn_or_kill();
        }

        // The messages that the program sent before its end are handled first.
        if !has_message {
            return has_ended.then(|| self.kind_of_end());
        }
        match self.channel.next() {
            Some(Message::Failed) => {
                self.signal(libc::SIGKILL);
                Some(End::Final)
            }
            Some(message) => {
                self.handle(message);
                None
            }
            None => Some(self.kind_of_end()),
        }
    }

    fn kind_of_end(&self) -> End {
        if self.state == State::Stopped { End::Regular } else { End::Failure }
    }

    /// Returns whether a message waits, and whether the program has ended.
    fn wait(&self) -> (bool, bool) {
        let left = self.deadline.map(|end| end.saturating_duration_since(Instant::now()));
        let left = left.map(|left| Timespec::try_from(left).unwrap_or_default());
        let quorum = self.quorum.as_ref().and_then(|quorum| quorum.fd());
        let program = self.program_fd.as_ref().map(AsFd::as_fd);
        let mut fds = vec![PollFd::from_borrowed_fd(self.channel.as_fd(), PollFlags::IN)];
        fds.extend(program.map(|program| PollFd::from_borrowed_fd(program, PollFlags::IN)));
        fds.extend(quorum.map(|quorum| PollFd::from_borrowed_fd(quorum, PollFlags::IN)));
        if poll(&mut fds, left.as_ref()).is_err() {
            // A signal has arrived.
            return (false, false);
        }
        let is_ready = |at: usize| fds.get(at).is_some_and(|fd| !fd.revents().is_empty());
        (is_ready(0), program.is_some() && is_ready(1))
    }

    /// Lets a waiting program run when there is quorum. Without quorum it must end.
    fn follow_quorum(&mut self) {
        let Some(quorum) = &mut self.quorum else { return };
        let is_new = quorum.update();
        match (self.state, quorum.is_quorate()) {
            (State::Waiting, Ok(true)) => {
                let result = self.enter(State::Running);
                self.channel.answer(result);
            }
            (State::Waiting, Err(error)) => {
                // The daemon has ended, so the keys cannot be written either.
                self.state = State::Stopped;
                self.channel.answer(Err(error));
            }
            (State::Running, Ok(false) | Err(_)) if is_new => self.warn_or_kill(),
            _ => {}
        }
    }

    /// Warns the program. If it was warned before, kills it.
    fn warn_or_kill(&mut self) {
        if self.is_warned {
            self.signal(libc::SIGKILL);
            self.deadline = None;
        } else {
            self.signal(lock(&SETTINGS).warn_signal);
            self.is_warned = true;
            self.renew_deadline();
        }
    }

    fn handle(&mut self, message: Message) {
        if let Some(keys) = self.keys {
            // Supervision continues without this time, which is only for other programs.
            let _unwritten = keys.write_time();
        }
        // A program that was warned for lack of quorum cannot put off its end by sending messages.
        if !(self.is_warned && self.lacks_quorum()) {
            self.renew_deadline();
        }

        let result = match message {
            Message::Heartbeat | Message::Failed => return,
            Message::Data(part) => return self.data.extend(part),
            Message::Start if self.quorum.is_some() => {
                match self.enter(State::Waiting) {
                    // The answer follows when there is quorum.
                    Ok(()) => self.follow_quorum(),
                    Err(error) => self.channel.answer(Err(error)),
                }
                return;
            }
            Message::Start => self.enter(State::Running),
            Message::Stop => self.enter(State::Stopped),
            Message::WarnSignal(signal) => {
                lock(&SETTINGS).warn_signal = signal;
                Ok(())
            }
            Message::Store => {
                lock(&SETTINGS).data = std::mem::take(&mut self.data);
                Ok(())
            }
        };
        self.channel.answer(result);
    }

    fn lacks_quorum(&self) -> bool {
        self.quorum.as_ref().is_some_and(|quorum| quorum.is_quorate() != Ok(true))
    }

    /// Changes the state, unless it cannot be written to the key map.
    fn enter(&mut self, state: State) -> Result<()> {
        if let Some(keys) = self.keys {
            keys.write_state(match state {
                State::Stopped => "stopped",
                State::Waiting => "waiting for quorum",
                State::Running => "running",
            })?;
        }
        self.state = state;
        // The warning of an earlier run does not count for the next one.
        self.is_warned &= state == State::Running;
        self.renew_deadline();
        Ok(())
    }

    fn renew_deadline(&mut self) {
        let interval = if self.state == State::Running { self.policy.interval } else { None };
        self.deadline = interval.and_then(|interval| Instant::now().checked_add(interval));
    }

    /// Sends a signal. This is safe even if the program has ended, because its process id is not
    /// reused before its exit status has been read.
    fn signal(&self, signal: c_int) {
        // SAFETY: has no effect on the memory of this process.
        let _ended = unsafe { libc::kill(self.program.as_raw_nonzero().get(), signal) };
    }

    /// Waits for the end of the program. Returns its exit status; 0 after a signal.
    fn exit_status(&self) -> c_int {
        let ended = retry_on_intr(|| waitpid(Some(self.program), WaitOptions::empty()));
        // If the program ignores SIGCHLD, the system keeps no exit status.
        ended.ok().flatten().and_then(|(_, status)| status.exit_status()).unwrap_or(0)
    }
}
