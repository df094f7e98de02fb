//! The functions of `libsam`, as they run in the supervised program.
//!
//! The program calls `initialize` and then `register`, which forks. The parent becomes the
//! supervisor, and forks again after each failure. The child returns to the program, and from then
//! on talks to the supervisor over a [`Channel`]. Between `start` and `stop`, it has to send
//! heartbeats.

use super::{
    Policy,
    channel::{Channel, Message, PART_SIZE_MAX},
    cluster::{Keys, Quorum},
    heartbeats,
    settings::SETTINGS,
    supervisor::{End, Supervisor},
};
use crate::{
    error::{Error, Result},
    guard::lock,
};
use rustix::process::Pid;
use std::{
    ffi::c_int,
    sync::{
        Mutex, OnceLock,
        atomic::{AtomicU8, Ordering},
    },
};

/// The states of the library in this process. It cannot be initialized again after `FINALIZED`.
mod state {
    pub(super) const NEW: u8 = 0;
    /// Not forked yet.
    pub(super) const INITIALIZED: u8 = 1;
    /// This process is the child. Supervision has not started, or is paused.
    pub(super) const REGISTERED: u8 = 2;
    pub(super) const STARTED: u8 = 3;
    pub(super) const FINALIZED: u8 = 4;
}

/// This is not behind a lock, because a program may send heartbeats from a signal handler.
static STATE: AtomicU8 = AtomicU8::new(state::NEW);
static SUPERVISOR: OnceLock<(Channel, Policy)> = OnceLock::new();
/// Held while the program waits for an answer of its supervisor.
static REQUEST_LOCK: Mutex<()> = Mutex::new(());
/// What the program was initialized with, until it forks.
static PREPARED: Mutex<Option<Prepared>> = Mutex::new(None);

#[derive(Debug)]
struct Prepared {
    policy: Policy,
    quorum: Option<Quorum>,
}

/// Fails unless the process is in one of these states.
fn require(states: &[u8]) -> Result<u8> {
    let now = STATE.load(Ordering::Acquire);
    if states.contains(&now) { Ok(now) } else { Err(Error::BAD_HANDLE) }
}

/// From initialization until finalization.
const IN_USE: &[u8] = &[state::INITIALIZED, state::REGISTERED, state::STARTED];

/// Changes the state, unless another thread has changed it.
fn change_state(from: u8, to: u8) -> Result<()> {
    let changed = STATE.compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire);
    changed.map(drop).map_err(|_| Error::BAD_HANDLE)
}

/// Prepares the supervision of this process.
pub(super) fn initialize(interval_ms: c_int, flags: c_int) -> Result<()> {
    require(&[state::NEW])?;
    let policy = Policy::new(interval_ms, flags).ok_or(Error::INVALID_PARAM)?;
    let quorum = policy.needs_quorum.then(Quorum::watch).transpose()?;
    *lock(&PREPARED) = Some(Prepared { policy, quorum });
    change_state(state::NEW, state::INITIALIZED)
}

/// Forks. Returns the number of this instance in the child, and in the parent only an error.
pub(super) fn register() -> Result<u32> {
    require(&[state::INITIALIZED])?;
    let mut prepared = lock(&PREPARED).take().ok_or(Error::BAD_HANDLE)?;
    let registered = supervise(&mut prepared);
    if registered.is_err() {
        // The program may try again.
        *lock(&PREPARED) = Some(prepared);
    }
    registered
}

/// Forks and supervises one child after the other. In a child, this returns its number. The parent
/// exits when the last child has ended. It holds no lock then, because the program's exit handlers
/// run.
fn supervise(Prepared { policy, quorum }: &mut Prepared) -> Result<u32> {
    let keys = policy.writes_keys.then(|| Keys::create(*policy)).transpose()?;
    let mut instance = 0_u32;
    loop {
        instance = instance.saturating_add(1);
        if let Some(keys) = &keys {
            keys.write_state("stopped")?;
        }

        let (ours, theirs) = Channel::pair()?;
        // SAFETY: the child goes on with this thread only, as its program expects.
        let child = unsafe { libc::fork() };
        if child == 0 {
            heartbeats::prepare(policy.interval);
            SUPERVISOR.set((theirs, *policy)).map_err(|_| Error::LIBRARY)?;
            STATE.store(state::REGISTERED, Ordering::Release);
            return Ok(instance);
        }

        drop(theirs);
        let child = Pid::from_raw(child.max(0)).ok_or(Error::LIBRARY)?;
        let supervisor = Supervisor::new(*policy, child, ours, quorum.as_mut(), keys.as_ref());
        let (end, status) = supervisor.run();
        if end == End::Failure && policy.restarts {
            continue;
        }

        if let Some(keys) = &keys {
            // If the daemon has ended, so have the keys.
            let _written = match end {
                End::Regular => keys.delete(),
                End::Failure | End::Final => keys.write_state("failed"),
            };
        }
        // SAFETY: ends the process in the ordinary way. The supervisor has no other purpose.
        unsafe { libc::exit(status) }
    }
}

/// Sends messages to the supervisor and waits for its answer to the last one.
fn request(messages: &[Message]) -> Result<()> {
    let (supervisor, _) = SUPERVISOR.get().ok_or(Error::BAD_HANDLE)?;
    let _one_at_a_time = lock(&REQUEST_LOCK);
    messages.iter().try_for_each(|message| supervisor.send(message))?;
    supervisor.outcome()
}

/// Begins supervision. Waits for quorum if the policy needs it.
pub(super) fn start() -> Result<()> {
    require(&[state::REGISTERED])?;
    request(&[Message::Start])?;
    change_state(state::REGISTERED, state::STARTED)?;
    heartbeats::start(send_heartbeat)
}

/// Pauses supervision.
pub(super) fn stop() -> Result<()> {
    require(&[state::STARTED])?;
    request(&[Message::Stop])?;
    change_state(state::STARTED, state::REGISTERED)
}

/// Ends supervision for good. The supervisor ends with the program.
pub(super) fn finalize() -> Result<()> {
    if require(IN_USE)? == state::STARTED {
        stop()?;
    }
    STATE.store(state::FINALIZED, Ordering::Release);
    // In a process that never forked, nothing is left to watch.
    drop(lock(&PREPARED).take());
    Ok(())
}

/// Shows the supervisor that the program works.
pub(super) fn send_heartbeat() -> Result<()> {
    require(&[state::STARTED])?;
    SUPERVISOR.get().ok_or(Error::BAD_HANDLE)?.0.send(&Message::Heartbeat)
}

/// Sets the function that the library calls regularly; `None` for heartbeats of the program.
pub(super) fn set_health_check(check: Option<heartbeats::Check>) -> Result<()> {
    require(&[state::REGISTERED])?;
    heartbeats::set_check(check)
}

/// Sets the signal that warns the program before it is killed.
pub(super) fn set_warn_signal(signal: c_int) -> Result<()> {
    if require(IN_USE)? != state::INITIALIZED {
        request(&[Message::WarnSignal(signal)])?;
    }
    lock(&SETTINGS).warn_signal = signal;
    Ok(())
}

/// Ends the program, which is not started again.
pub(super) fn mark_failed() -> Result<()> {
    require(&[state::REGISTERED, state::STARTED])?;
    match SUPERVISOR.get() {
        Some((supervisor, policy)) if policy.writes_keys => supervisor.send(&Message::Failed),
        _ => Err(Error::INVALID_PARAM),
    }
}

/// Stores data for the next instance of the program.
pub(super) fn store(data: &[u8]) -> Result<()> {
    if require(IN_USE)? != state::INITIALIZED {
        let parts = data.chunks(PART_SIZE_MAX).map(|part| Message::Data(part.to_vec()));
        request(&parts.chain([Message::Store]).collect::<Vec<_>>())?;
    }
    lock(&SETTINGS).data = data.to_vec();
    Ok(())
}

/// The stored data.
pub(super) fn stored() -> Result<Vec<u8>> {
    require(IN_USE)?;
    Ok(lock(&SETTINGS).data.clone())
}
