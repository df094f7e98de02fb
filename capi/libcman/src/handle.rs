//! What stands behind a `cman_handle_t`: two connections to the daemon, and the program's
//! callbacks.
//!
//! One connection carries requests and their replies, and the other carries events. The functions
//! that wait are `async`, so that the calling thread can be cancelled safely: see
//! [`crate::ffi_call`].

use crate::{
    callbacks::Callbacks,
    error::{self, of_classic},
    guard::lock,
    inbox::{Ignore, Inbox, Taken},
    thread_step::{pause, wait},
};
use cman_classic::{ClassicCall, Errno as ClassicErrno};
use cman_client::{
    Error, EventConnection, Lease, RequestConnection, Socket, environment,
    ipc::{Reply, Request},
    split_connection::{Progress, Wait},
};
use cman_types::NodeId;
use rustix::io::Errno;
use std::{
    ffi::{c_int, c_void},
    os::fd::RawFd,
    path::PathBuf,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicPtr, Ordering},
    },
    time::{Duration, Instant},
};

/// The time limit for the daemon's greeting. A healthy daemon answers at once; programs that wait
/// for a daemon try each second and must not be blocked for long.
pub(crate) const GREETING_LIMIT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Handle {
    socket: Socket,
    run_dir: PathBuf,
    calls: RequestConnection,
    inbox: Inbox,
    /// The shared memory that shows until when this node has quorum. It is opened at its first use.
    lease: Mutex<Option<Lease>>,
    private: AtomicPtr<c_void>,
    callbacks: Mutex<Callbacks>,
    finished: AtomicBool,
}

impl Handle {
    /// Connects to the daemon of this machine.
    pub(crate) fn open(socket: Socket, private: *mut c_void) -> Result<Self, Errno> {
        Self::open_in(environment::run_dir(), socket, private)
    }

    /// Connects to the daemon of this run directory.
    pub(crate) fn open_in(
        run_dir: PathBuf,
        socket: Socket,
        private: *mut c_void,
    ) -> Result<Self, Errno> {
        let program = format!("{} by libcman", environment::program_name());
        let limit = GREETING_LIMIT;
        let start = Instant::now();
        let connected =
            RequestConnection::open_within(&run_dir, socket, &program, limit).and_then(|calls| {
                // The ticket tells the daemon that both connections belong together.
                let ticket = calls.ticket()?;
                let left = limit.saturating_sub(start.elapsed());
                let events =
                    EventConnection::open_within(&run_dir, socket, &program, ticket, left)?;
                Ok((calls, events))
            });
        let (calls, events) = connected.map_err(|error| error::of_connecting(&error))?;
        Ok(Self {
            socket,
            run_dir,
            calls,
            inbox: Inbox::new(events),
            lease: Mutex::default(),
            private: AtomicPtr::new(private),
            callbacks: Mutex::default(),
            finished: AtomicBool::new(false),
        })
    }

    /// Fails for handles of the admin socket, which receive no messages and events.
    pub(crate) fn require_public(&self) -> Result<(), Errno> {
        if self.socket == Socket::Public { Ok(()) } else { Err(Errno::INVAL) }
    }

    /// Sends a request and waits for the reply without a limit. Repeats the request if the daemon
    /// is overloaded.
    pub(crate) async fn exchange(&self, call: &ClassicCall) -> Result<Reply, Errno> {
        loop {
            let error = match self.exchange_once(call.request.clone()).await {
                Ok(reply) => return Ok(reply),
                Err(Error::Refused(error)) => error,
                Err(error) => return Err(error::of_request(&error)),
            };
            match call.kind.retry_pause(error.code) {
                Some(time) => drop(pause(time).await),
                None => return Ok(Reply::Error(error)),
            }
        }
    }

    async fn exchange_once(&self, request: Request) -> Result<Reply, Error> {
        let mut pending = self.calls.begin_request(request)?;
        loop {
            match pending.step()? {
                Progress::Done(reply) => return Ok(reply),
                Progress::Waits(what) => wait(&self.calls, what).await,
            };
        }
    }

    /// Sends a request. Returns an error number if the daemon refuses.
    pub(crate) async fn query(&self, call: &ClassicCall) -> Result<Reply, Errno> {
        match self.exchange(call).await? {
            Reply::Error(error) => Err(of_classic(call.kind.errno(error.code))),
            reply => Ok(reply),
        }
    }

    /// Sends a request for an action. Returns 0, or the error number that the C function returns.
    pub(crate) async fn execute(
        &self,
        call: Result<ClassicCall, ClassicErrno>,
    ) -> Result<c_int, Errno> {
        let call = call.map_err(of_classic)?;
        match self.exchange(&call).await? {
            Reply::Done => Ok(0),
            Reply::Error(error) => {
                call.kind.returned(call.kind.errno(error.code)).map_err(of_classic)
            }
            _ => Err(self.protocol_error()),
        }
    }

    /// [Executes](Self::execute) an action that needs the admin socket.
    pub(crate) async fn execute_admin(
        &self,
        call: Result<ClassicCall, ClassicErrno>,
    ) -> Result<c_int, Errno> {
        if self.socket == Socket::Admin { self.execute(call).await } else { Err(Errno::PERM) }
    }

    /// Handles a reply that does not fit its request. Later replies cannot be trusted either, so
    /// this disconnects, and returns the error for the program.
    pub(crate) fn protocol_error(&self) -> Errno {
        self.disconnect();
        Errno::HOSTDOWN
    }

    /// Sends a request without a reply.
    pub(crate) async fn send(&self, call: ClassicCall) -> Result<(), Errno> {
        let failed = |error| error::of_request(&error);
        let mut pending = self.calls.begin_send(call.request).map_err(failed)?;
        loop {
            match pending.step().map_err(failed)? {
                Progress::Done(()) => return Ok(()),
                Progress::Waits(what) => wait(&self.calls, what).await,
            };
        }
    }

    /// Returns whether this node has quorum according to the page that the daemon publishes; `None`
    /// without a page.
    pub(crate) fn lease_is_quorate(&self) -> Option<bool> {
        let mut lease = lock(&self.lease);
        if lease.is_none() {
            *lease = Lease::open(&self.run_dir).ok();
        }
        lease.as_mut().map(Lease::is_quorate)
    }

    /// Returns whether the connection is closed.
    pub(crate) fn is_gone(&self) -> bool {
        self.calls.is_closed()
    }

    /// The local node.
    pub(crate) fn node(&self) -> Result<NodeId, Errno> {
        self.calls.daemon().session.map(|session| session.node).ok_or(Errno::HOSTDOWN)
    }

    /// Returns the oldest waiting message that is not ignored.
    pub(crate) async fn take(&self, ignore: Ignore) -> Result<Option<Taken>, Errno> {
        loop {
            match self.inbox.take(ignore) {
                Ok(Progress::Done(taken)) => return Ok(taken),
                // Only a part of the message has arrived.
                Ok(Progress::Waits(what)) => wait(&self.inbox, what).await,
                Err(error) => {
                    if error == Errno::HOSTDOWN {
                        // The daemon closes its connections one after the other. Close both here,
                        // so that no later call succeeds.
                        self.calls.close();
                    }
                    return Err(error);
                }
            };
        }
    }

    /// Waits until something arrives or the daemon ends. Returns `false` after a signal.
    pub(crate) async fn wait(&self) -> bool {
        wait(&self.inbox, Wait::Arrival).await
    }

    /// The descriptor for the program.
    pub(crate) fn fd(&self) -> RawFd {
        self.inbox.fd()
    }

    /// The program's private data.
    pub(crate) fn private(&self) -> *mut c_void {
        self.private.load(Ordering::Acquire)
    }

    /// Changes the program's private data.
    pub(crate) fn set_private(&self, private: *mut c_void) {
        self.private.store(private, Ordering::Release);
    }

    /// Locks the callbacks. The lock must not be held while one of them runs.
    pub(crate) fn callbacks(&self) -> MutexGuard<'_, Callbacks> {
        lock(&self.callbacks)
    }

    /// Marks the handle as finished.
    pub(crate) fn finish(&self) {
        self.finished.store(true, Ordering::Release);
    }

    /// Returns whether the program has finished the handle.
    pub(crate) fn is_finished(&self) -> bool {
        self.finished.load(Ordering::Acquire)
    }

    /// Closes both connections. Threads that wait on them wake up.
    pub(crate) fn disconnect(&self) {
        self.calls.close();
        self.inbox.close();
    }
}
