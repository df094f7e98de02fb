//! Does the I/O for this node's *copy* of the DRBD resource of one service.
//!
//! The decisions are made in [`cman_service::drbd`]. This module reads the state of the resource,
//! answers the fence-peer handler (which DRBD runs to ask whether it may go on without its peer),
//! and makes two kinds of lock requests: for the *copy locks*, by which a node proves that its copy
//! has missed no write, and for *reports*, which only publish the state of the copy to the other
//! nodes.

use super::{Caller, Resource};
use crate::{
    bulletin::Bulletin,
    inbox::{Message, Outbox},
    log,
    slot::Resources,
};
use cman_client::locks::{LockChange, LockEvent, RequestId};
use cman_io::waker::Waker;
use cman_service::drbd::{Chore, CopyLock, DrbdAction, DrbdInput};
use std::{collections::BTreeMap, io, thread};

/// Carries out the [`DrbdAction`]s of one service.
#[derive(Debug)]
pub(crate) struct CopyIo {
    /// The number that identifies the service in messages to the main thread.
    slot: u64,
    resource: String,
    lock_requests: BTreeMap<CopyLock, RequestId>,
    report: Bulletin,
    /// The fence-peer handlers that are waiting for an answer, by the number of their call.
    callers: BTreeMap<u64, Caller>,
}

impl CopyIo {
    pub(crate) fn new(slot: u64, resource: &str) -> Self {
        Self {
            slot,
            resource: resource.to_owned(),
            lock_requests: BTreeMap::new(),
            report: Bulletin::default(),
            callers: BTreeMap::new(),
        }
    }

    /// Forgets all requests, which have ended with the connection to the daemon.
    pub(crate) fn disconnect(&mut self) {
        self.lock_requests.clear();
        self.report = Bulletin::default();
    }

    /// Translates a lock event for the state machine. `None` if it is not about a copy lock.
    pub(crate) fn input_for(&self, event: &LockEvent) -> Option<DrbdInput> {
        let (&lock, _) = self.lock_requests.iter().find(|(_, id)| **id == event.id)?;
        Some(match event.change {
            LockChange::Granted(grant) => DrbdInput::Granted(lock, grant.token),
            _ => DrbdInput::Ended(lock),
        })
    }

    /// Keeps a handler waiting until the call with this number is answered.
    pub(crate) fn hold(&mut self, call: u64, caller: Caller) {
        self.callers.insert(call, caller);
    }

    /// Carries out an action. Errors of the lock session are ignored here, because the main loop
    /// gets them again when it reads the next event.
    pub(crate) fn perform(&mut self, action: DrbdAction, resources: &mut Resources) {
        match (action, &mut resources.session) {
            (DrbdAction::Read(chore), _) => {
                if let Err(error) = self.read(chore, resources.outbox.clone()) {
                    let input = DrbdInput::Read(Err(format!("cannot start a thread: {error}")));
                    resources.outbox.send(Message::Drbd { slot: self.slot, input });
                }
            }
            (DrbdAction::Answer { call, may_continue }, _) => {
                if let Some(caller) = self.callers.remove(&call) {
                    caller.answer(may_continue);
                }
            }
            // A request that fails gets no id, and is not recorded.
            (DrbdAction::Request(lock, terms), Some(session)) => {
                self.lock_requests.extend(session.request(terms).map(|id| (lock, id)));
            }
            (DrbdAction::Release(lock), Some(session)) => {
                if let Some(id) = self.lock_requests.remove(&lock) {
                    drop(session.release(id));
                }
            }
            (DrbdAction::Publish(terms), Some(session)) => {
                self.report.replace(session, terms);
            }
            // No lock can be requested or released while the daemon is disconnected.
            (_, None) => {}
        }
    }

    /// Starts a thread that does the maintenance task `chore`, if there is one, and then reports
    /// the state of the resource.
    fn read(&self, chore: Option<Chore>, outbox: Outbox) -> io::Result<()> {
        let slot = self.slot;
        let name = self.resource.clone();
        let cancel = Waker::new()?;

        let report = move || {
            let resource = Resource { name: &name, cancel: &cancel };
            match chore {
                // This checks the settings, and brings the resource up if it is down.
                Some(Chore::Examine) => {
                    let input = DrbdInput::Examined(resource.prepare());
                    outbox.send(Message::Drbd { slot, input });
                }
                Some(Chore::Disconnect) => match resource.change(&["disconnect"]) {
                    Ok(()) => log(&format!("disconnected {name}, because it has no disk here")),
                    Err(problem) => log(&problem),
                },
                // A failure is not logged: it would repeat every few seconds, and a disconnected
                // copy raises an alarm anyway.
                Some(Chore::Connect) if resource.connect().is_ok() => {
                    log(&format!("{name} was disconnected; it is looking for its peer again"));
                }
                Some(Chore::Connect) | None => {}
            }
            outbox.send(Message::Drbd { slot, input: DrbdInput::Read(resource.state()) });
        };
        thread::Builder::new().spawn(report).map(drop)
    }
}
