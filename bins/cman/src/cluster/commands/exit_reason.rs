//! The reason why a daemon ends while the tool waits for it.

use crate::ui::Common;
use cman_client::ipc::{Event, EventMessage};
use cman_tool_support::Failure;
use std::{
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::Duration,
};

/// The interval at which a daemon is tried that accepts no clients yet.
const INTERVAL: Duration = Duration::from_millis(10);
/// The time for the last event of a daemon that has closed its other connections.
const LAST_EVENT_LIMIT: Duration = Duration::from_millis(500);

/// Subscribes to the events of the daemon as soon as it accepts clients. Its last event contains
/// the reason for its end.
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

    /// The error for a daemon that has ended.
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

/// Waits for the end of the daemon. Returns false if it accepts no clients.
fn follow(common: &Common, sender: &Sender<String>) -> bool {
    let Ok(events) = common.connect().and_then(|daemon| daemon.subscribe()) else { return false };
    for event in events.map_while(Result::ok) {
        if let EventMessage { event: Event::Shutdown(shutdown), .. } = event {
            // The tool may have ended its wait.
            let _ended = sender.send(shutdown.text);
        }
    }
    true
}
