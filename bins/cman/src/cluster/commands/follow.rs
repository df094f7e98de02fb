//! Follows the events of the daemon, for `cman log --follow`, `cman_tool events`, and outputs that
//! repeat after each event, such as `cman status --watch`.

use crate::{
    cluster::render,
    ui::{Common, output},
};
use cman_client::{
    Error, Events,
    ipc::{Event, EventMessage},
};
use cman_tool_support::Failure;
use std::{
    io::{IsTerminal, stdout},
    os::fd::AsFd,
    time::{Duration, Instant},
};

/// How often a terminal is refreshed without an event, because times and counters keep changing.
pub(super) const REFRESH: Duration = Duration::from_secs(1);
/// Moves the cursor to the corner and clears the screen.
pub(super) const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Events that follow each other within this time form a batch, which causes only one output.
const BATCH_GAP: Duration = Duration::from_millis(30);
/// The largest batch, so that a steady stream of events cannot delay the output for ever.
const BATCH_EVENTS_MAX: usize = 50;

/// Prints one line for each event, until interrupted or until the daemon has left.
pub(crate) fn events(common: &Common) -> Result<(), Failure> {
    each_event(common.connect()?.subscribe()?, |event| {
        if common.json {
            return output::json_line(&render::json::event(&event));
        }
        output::text(&cman_overview::events::line(&event))
    })
}

/// Calls `handle` for each event until the connection closes. That is an error unless the daemon
/// has announced its shutdown.
pub(super) fn each_event(
    mut events: Events,
    mut handle: impl FnMut(EventMessage) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut has_left = false;
    while let Next::Event(event) = next(&mut events, None)? {
        has_left = matches!(event.event, Event::Shutdown(_));
        handle(event)?;
    }
    if has_left { Ok(()) } else { Err(Error::Closed.into()) }
}

/// Discards one batch of events, such as those with which a subscription begins.
pub(super) fn skip_waiting(events: &mut Events) -> Result<(), Failure> {
    for _ in 0..BATCH_EVENTS_MAX {
        if !matches!(next(events, Some(BATCH_GAP))?, Next::Event(_)) {
            break;
        }
    }
    Ok(())
}

/// Calls `show` once. If `repeats` is set, calls it again after each batch of events, and on a
/// terminal also every second, until the daemon ends.
pub(crate) fn watch(
    common: &Common,
    repeats: bool,
    show: impl Fn() -> Result<(), Failure>,
) -> Result<(), Failure> {
    if !repeats {
        return show();
    }

    let on_terminal = stdout().is_terminal() && !common.json;
    let mut events = common.connect()?.subscribe()?;
    let mut timeout = Some(BATCH_GAP);
    loop {
        // Wait for an event, and then for the rest of its batch. The first round waits only
        // briefly, so that the first output appears at once.
        for _ in 0..BATCH_EVENTS_MAX {
            match next(&mut events, timeout)? {
                Next::Event(_) => timeout = Some(BATCH_GAP),
                Next::Nothing => break,
                Next::End => return Err(Error::Closed.into()),
            }
        }
        if on_terminal {
            output::text(CLEAR_SCREEN)?;
        }
        show()?;
        timeout = if on_terminal { Some(REFRESH) } else { None };
    }
}

/// The result of waiting.
enum Next {
    Event(EventMessage),
    /// The daemon closed the connection.
    End,
    /// No event within the given time.
    Nothing,
}

/// Returns the next event, waiting up to `timeout` if one is given. Fails silently as soon as the
/// reader of standard output closes it, even if no event arrives.
fn next(events: &mut Events, timeout: Option<Duration>) -> Result<Next, Failure> {
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    loop {
        match events.next_within(Some(Duration::ZERO)) {
            Ok(Some(event)) => return Ok(Next::Event(event)),
            Ok(None) => return Ok(Next::End),
            Err(Error::TimedOut { .. }) => {}
            Err(error) => return Err(error.into()),
        }

        let left = deadline.map(|end| end.saturating_duration_since(Instant::now()));
        if left == Some(Duration::ZERO) {
            return Ok(Next::Nothing);
        }
        output::wait_for(events.as_fd(), left)?;
    }
}
