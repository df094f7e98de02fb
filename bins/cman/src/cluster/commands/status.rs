//! `cman status`, which shows an overview of the cluster, and `cman check`, which sums it up in one
//! line for monitoring.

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

/// Shows the overview again after each event. If the daemon ends while a person is watching on a
/// terminal, shows the error and waits for the daemon to return.
pub(crate) fn watch(common: &Common) -> Result<(), Failure> {
    // Fail at once if there is no daemon to begin with.
    common.connect()?;
    // Pressing `q` ends the display. Dropping this value restores the settings of the terminal.
    let _terminal_settings = if common.json { None } else { terminal::quit_on_key() };

    loop {
        let repeats = true;
        let Err(failure) = follow::watch(common, repeats, || run(common)) else { return Ok(()) };
        if failure.is_silent() || common.json || Terminal::of_stdout().is_none() {
            return Err(failure);
        }
        // The dialect adapts the advice to the program in use, `cman` or `cman_tool`.
        let failure = common.dialect.failure(failure);
        output::text(&format!("{}{failure}\n", follow::CLEAR_SCREEN))?;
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
        (Err(failure), true) => output::failure(failure, common.json),
        (Err(failure), false) => {
            let why = failure.sentence.lines().next().unwrap_or_default();
            output::text(&format!("UNKNOWN: {why}\n"))?;
        }
    }

    // A silent failure only sets the exit status, which is 0 for a healthy cluster.
    let status = overview.map_or(UNKNOWN, |overview| overview.verdict().health.exit_status());
    Err(Failure::silent(status))
}

/// If systemd has failed to start the daemon, puts the reason into the first line of the error,
/// because monitoring shows only that line.
fn with_reason_of_failed_start(common: &Common, mut failure: Failure) -> Failure {
    if failure.lacks_daemon
        && let Some(start) = unit::pending_start(common)
    {
        failure.sentence = format!("The cluster daemon is not running. {}", start.explanation());
        failure.advice.clear();
    }
    failure
}
