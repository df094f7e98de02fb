//! The thread that sends alerts. It keeps a connection to the daemon, creates a [`Sender`] while
//! the configuration has an alert command, and lets it work at regular intervals.

use super::{board::Board, configuration, failed_start::StartWatch, sender::Sender};
use crate::ui::{Common, output};
use cman_client::{
    Error, Events,
    ipc::{Event, event::ShutdownEvent},
};
use cman_io::systemd::Systemd;
use cman_tool_support::Failure;
use std::{
    thread,
    time::{Duration, Instant},
};

/// The time between two rounds of the sender, and between two attempts to reach the daemon.
const INTERVAL: Duration = Duration::from_secs(2);

/// The same without an alert command. It is well within `WatchdogSec` of `cman-notify.service`.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// Why a wait for the daemon's events has ended.
enum Wakeup {
    Timeout,
    Reconfigured,
    /// The node has left the cluster cleanly.
    Left,
}

/// Sends alerts for as long as the process runs.
pub(crate) fn run(common: &Common) {
    // The sender outlives the daemon, whose death it has to report.
    let mut sender = None;
    let mut start_watch = StartWatch::default();
    let mut logged = String::new();
    // While this thread hangs, no other node sends alerts, so systemd then restarts the program.
    let systemd = Systemd::connect().unwrap_or_default();
    loop {
        systemd.ping_watchdog();
        match follow(common, &systemd, &mut sender, &mut start_watch) {
            // A clean stop is no fault. If the node stays away, the other nodes report that
            // (AL-05).
            Ok(()) => sender = None,
            Err(failure) => {
                if !failure.is_not_running && failure.sentence != logged {
                    output::remark(&format!("alerts: {}", failure.sentence));
                    logged = failure.sentence;
                }
                start_watch.step(common, sender.as_mut());
            }
        }
        thread::sleep(INTERVAL);
    }
}

/// Follows one daemon until it has left the cluster, or cannot be reached.
fn follow(
    common: &Common,
    systemd: &Systemd,
    sender: &mut Option<Sender>,
    start_watch: &mut StartWatch,
) -> Result<(), Failure> {
    let mut events = common.connect()?.subscribe()?;
    // If an alert has said that the daemon cannot start, the same sender must report the recovery.
    if let Some(of_failed_start) = start_watch.finish() {
        *sender = Some(of_failed_start);
    }
    serve(common, systemd, &mut events, sender).or_else(|failure| {
        // A request also fails if the daemon is in the middle of a clean stop. Its remaining events
        // show whether that is the case.
        loop {
            match wait(&mut events, INTERVAL) {
                Ok(Wakeup::Left) => return Ok(()),
                Ok(Wakeup::Reconfigured) => {}
                Ok(Wakeup::Timeout) | Err(_) => return Err(failure),
            }
        }
    })
}

/// Drives the sender, and replaces it when its settings change. Returns when the node has left the
/// cluster.
fn serve(
    common: &Common,
    systemd: &Systemd,
    events: &mut Events,
    sender: &mut Option<Sender>,
) -> Result<(), Failure> {
    // The board is the connection through which the senders of all nodes coordinate. It is open
    // only while there is a sender.
    let mut board = None;
    loop {
        let config = configuration(&mut common.connect_admin()?)?;
        if config.alert.as_ref() != sender.as_ref().map(Sender::config) {
            *sender = config.alert.map(Sender::new);
        }
        if sender.is_none() {
            board = None;
        } else if board.is_none() {
            board = Some(Board::open(common)?);
        }

        loop {
            systemd.ping_watchdog();
            if let Some((sender, board)) = sender.as_mut().zip(board.as_mut()) {
                sender.step(board, config.config_version)?;
            }
            // Without an alert command, only a new configuration gives this thread any work.
            let timeout = if sender.is_some() { INTERVAL } else { IDLE_INTERVAL };
            match wait(events, timeout)? {
                Wakeup::Timeout => {}
                Wakeup::Reconfigured => break,
                Wakeup::Left => return Ok(()),
            }
        }
    }
}

fn wait(events: &mut Events, timeout: Duration) -> Result<Wakeup, Error> {
    let began = Instant::now();
    loop {
        let left = Some(timeout.saturating_sub(began.elapsed()));
        let message = match events.next_within(left) {
            Err(Error::TimedOut { .. }) => return Ok(Wakeup::Timeout),
            next => next?.ok_or(Error::Closed)?,
        };
        match message.event {
            Event::Config(_) => return Ok(Wakeup::Reconfigured),
            Event::Shutdown(end) if end.text == ShutdownEvent::LEFT => return Ok(Wakeup::Left),
            _ => {}
        }
    }
}
