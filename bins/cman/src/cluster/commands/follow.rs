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

/// The longest time between two outputs: leases and counters change without an event.
pub(super) const REFRESH: Duration = Duration::from_secs(1);
/// Moves the cursor to the corner and clears the screen.
pub(super) const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Events within this time cause one output.
const TOGETHER: Duration = Duration::from_millis(30);
/// The most events that can delay the output.
const TOGETHER_MAX: usize = 50;

/// Prints one line for each event, until interrupted or until the daemon has left.
pub(crate) fn events(common: &Common) -> Result<(), Failure> {
    each_event(common.connect()?.subscribe()?, |event| {
        if common.json {
            return output::json_line(&render::json::event(&event));
        }
        output::text(&cman_overview::events::line(&event))
    })
}

/// Handles each event. Fails if the daemon ends without having left.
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

/// Discards the events that have arrived.
pub(super) fn skip_waiting(events: &mut Events) -> Result<(), Failure> {
    for _ in 0..TOGETHER_MAX {
        if !matches!(next(events, Some(TOGETHER))?, Next::Event(_)) {
            break;
        }
    }
    Ok(())
}

/// Prints an output. If `repeats`, it is printed again after each event, and on a terminal each
/// second, until the daemon ends.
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
    let mut patience = Some(TOGETHER);
    loop {
        for _ in 0..TOGETHER_MAX {
            match next(&mut events, patience)? {
                Next::Event(_) => patience = Some(TOGETHER),
                Next::Nothing => break,
                Next::End => return Err(Error::Closed.into()),
            }
        }
        if on_terminal {
            output::text(CLEAR_SCREEN)?;
        }
        show()?;
        patience = on_terminal.then_some(REFRESH);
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

/// Returns the next event. `patience` limits the wait; `None` is no limit.
///
/// # Errors
/// A silent failure as soon as the reader closes standard output, even if no event comes.
fn next(events: &mut Events, patience: Option<Duration>) -> Result<Next, Failure> {
    let deadline = patience.map(|patience| Instant::now() + patience);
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
