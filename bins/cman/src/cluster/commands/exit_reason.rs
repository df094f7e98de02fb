//! Finds out why the daemon has exited while a command was waiting for it.
//!
//! The daemon sends the reason to its subscribers as its last event. A background thread subscribes
//! as early as possible, so that the command can include the reason in its error.

use crate::ui::Common;
use cman_client::ipc::{Event, EventMessage};
use cman_tool_support::Failure;
use std::{
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::Duration,
};

/// The pause between attempts to connect to a daemon that does not accept clients yet.
const INTERVAL: Duration = Duration::from_millis(10);
/// How long the last event may take to arrive after the daemon has closed its other connections.
const LAST_EVENT_LIMIT: Duration = Duration::from_millis(500);

/// Receives the reason from the background thread.
#[derive(Debug)]
pub(super) struct ExitReason(Receiver<String>);

impl ExitReason {
    /// Starts a thread, which ends with the daemon or with this tool.
    pub(super) fn watch(common: &Common) -> Self {
        let (sender, reason) = channel();
        let common = common.clone();
        thread::spawn(move || {
            while !follow(&common, &sender) {
                thread::sleep(INTERVAL);
            }
        });
        Self(reason)
    }

    /// The error for a daemon that has ended. `sentence` says so, and the reason is added as advice
    /// if it arrives in time.
    pub(super) fn failure(&self, sentence: &str) -> Failure {
        match self.0.recv_timeout(LAST_EVENT_LIMIT) {
            Ok(reason) => failure(sentence, &reason),
            Err(_) => Failure::new(sentence, "The daemon's log says why."),
        }
    }
}

/// The error for a daemon that has ended for this reason.
pub(super) fn failure(sentence: &str, reason: &str) -> Failure {
    Failure::new(sentence, format!("The reason: {}.", reason.trim_end_matches('.')))
}

/// Reads events until the daemon exits, and sends the reason. Returns false if it could not
/// subscribe.
fn follow(common: &Common, sender: &Sender<String>) -> bool {
    let Ok(events) = common.connect().and_then(|daemon| daemon.subscribe()) else { return false };
    for event in events.map_while(Result::ok) {
        if let EventMessage { event: Event::Shutdown(shutdown), .. } = event {
            // This fails if the command is no longer waiting.
            let _ended = sender.send(shutdown.text);
        }
    }
    true
}
