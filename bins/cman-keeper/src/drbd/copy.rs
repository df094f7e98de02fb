//! Does the I/O for this node's *copy* of the DRBD resource of one service.
//!
//! The decisions are made in [`cman_service::drbd`]. This module reads the state of the resource,
//! and answers the fence-peer handler, which DRBD runs to ask whether it may go on without its
//! peer.

use super::{Caller, Resource};
use crate::{
    inbox::{Message, Outbox},
    log,
};
use cman_io::waker::Waker;
use cman_service::{
    Input,
    drbd::{Chore, DrbdAction, DrbdInput},
};
use std::{collections::BTreeMap, io, thread};

/// Carries out the [`DrbdAction`]s of one service.
#[derive(Debug)]
pub(crate) struct CopyIo {
    /// The number that identifies the service in messages to the main thread.
    slot: u64,
    resource: String,
    /// The fence-peer handlers that are waiting for an answer, by the number of their call.
    callers: BTreeMap<u64, Caller>,
}

impl CopyIo {
    pub(crate) fn new(slot: u64, resource: &str) -> Self {
        Self { slot, resource: resource.to_owned(), callers: BTreeMap::new() }
    }

    /// Keeps a handler waiting until the call with this number is answered.
    pub(crate) fn hold(&mut self, call: u64, caller: Caller) {
        self.callers.insert(call, caller);
    }

    pub(crate) fn perform(&mut self, action: DrbdAction, outbox: &Outbox) {
        match action {
            DrbdAction::Read(chore) => {
                if let Err(error) = self.read(chore, outbox.clone()) {
                    let input = DrbdInput::Read(Err(format!("cannot start a thread: {error}")));
                    outbox.send(Message::Copy { slot: self.slot, input: Input::Drbd(input) });
                }
            }
            DrbdAction::Answer { call, may_continue } => {
                if let Some(caller) = self.callers.remove(&call) {
                    caller.answer(may_continue);
                }
            }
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
            let send = |input| outbox.send(Message::Copy { slot, input: Input::Drbd(input) });
            match chore {
                // This checks the settings, and brings the resource up if it is down.
                Some(Chore::Examine) => send(DrbdInput::Examined(resource.prepare())),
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
            send(DrbdInput::Read(resource.state()));
        };
        thread::Builder::new().spawn(report).map(drop)
    }
}
