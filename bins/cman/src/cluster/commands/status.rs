//! `cman status` and `cman check`.

use super::{follow, unit};
use crate::ui::{Common, output, terminal};
use cman_overview::{
    Overview,
    json::Json,
    output::{Terminal, text},
};
use cman_tool_support::Failure;
use std::thread::sleep;

/// The exit status of `check` if no daemon answers.
const UNKNOWN: u8 = 3;

/// Shows the whole cluster.
pub(crate) fn run(common: &Common) -> Result<(), Failure> {
    let overview = Overview::read(&mut common.connect()?)?;
    if common.json {
        return output::json_line(&Json::new(&overview));
    }
    output::text(&text(&overview, Terminal::of_stdout()))
}

/// Shows it again after each event. On a terminal, it waits for the daemon to return.
pub(crate) fn watch(common: &Common) -> Result<(), Failure> {
    common.connect()?;
    let _keys = (!common.json).then(terminal::quit_on_key);
    loop {
        let failure = match follow::watch(common, true, || run(common)) {
            Err(it) if !it.is_silent() && !common.json && Terminal::of_stdout().is_some() => {
                common.dialect.failure(it)
            }
            ended => return ended,
        };
        output::text(&format!("{}{failure}\n", follow::CLEAR_SCREEN,))?;
        sleep(follow::REFRESH);
    }
}

/// One line for monitoring, and the exit status that monitoring programs expect.
pub(crate) fn check(common: &Common) -> Result<(), Failure> {
    let overview = common.connect_monitor().and_then(|mut daemon| Overview::read(&mut daemon));
    let overview = overview.map_err(|error| common.dialect.failure(error.into()));
    let overview = overview.map_err(|failure| with_reason_of_failed_start(common, failure));
    match (&overview, common.json) {
        (Ok(overview), true) => output::json_line(&Json::new(overview))?,
        (Ok(overview), false) => output::text(&(overview.verdict().line() + "\n"))?,
        (Err(failure), true) => output::failure(failure, true),
        (Err(failure), false) => {
            let why = failure.sentence.lines().next().unwrap_or_default();
            output::text(&format!("UNKNOWN: {why}\n"))?;
        }
    }
    Err(Failure::silent(overview.map_or(UNKNOWN, |it| it.verdict().health.exit_status())))
}

/// Monitoring shows only the first line of an error, so the reason has to be part of it.
fn with_reason_of_failed_start(common: &Common, mut failure: Failure) -> Failure {
    if failure.lacks_daemon
        && let Some(start) = unit::pending_start(common)
    {
        failure.sentence = format!("The cluster daemon is not running. {}", start.explanation());
        failure.advice.clear();
    }
    failure
}
