//! `cman_tool overview`, `top` and `check`.

use super::follow;
use crate::cluster::{
    cli::{Common, Top},
    output,
};
use crate::terminal;
use cman_cli::{Failure, spelling};
use cman_overview::{
    Health, Overview,
    output::{Json, Terminal, text},
};
use serde_json::json;
use std::thread::sleep;

/// The exit status of `check` if no daemon answers.
const UNKNOWN: u8 = 3;

/// Shows the whole cluster.
pub(crate) fn run(common: &Common) -> Result<(), Failure> {
    let overview = Overview::read(&mut common.connect()?)?;
    if common.json {
        return output::json_line(&json!(Json::new(&overview)));
    }
    output::text(&spelling::respelled(&text(&overview, Terminal::of_stdout())))
}

/// Shows it again after each event. On a terminal, it waits for the daemon to return.
pub(crate) fn top(common: &Common, args: &Top) -> Result<(), Failure> {
    if args.once {
        return run(common);
    }
    common.connect()?;
    let _keys = (!common.json).then(terminal::quit_on_key);
    loop {
        let failure = match follow::watch(common, true, || run(common)) {
            Err(it) if !it.is_silent() && !common.json && Terminal::of_stdout().is_some() => it,
            ended => return ended,
        };
        output::text(&format!(
            "{}{}\n",
            follow::CLEAR_SCREEN,
            spelling::respelled(&failure.to_string())
        ))?;
        sleep(follow::REFRESH);
    }
}

/// One line for monitoring, and the exit status that monitoring programs expect.
pub(crate) fn check(common: &Common) -> Result<(), Failure> {
    let overview = common.connect_monitor().and_then(|mut daemon| Overview::read(&mut daemon));
    let overview = overview.map_err(Failure::from);
    match (&overview, common.json) {
        (Ok(overview), true) => output::json_line(&json!(Json::new(overview)))?,
        (Ok(overview), false) => output::text(&(spelling::respelled(&overview.line()) + "\n"))?,
        (Err(failure), true) => output::failure(failure, true),
        (Err(failure), false) => {
            let why = failure.sentence.lines().next().unwrap_or_default();
            output::text(&format!("UNKNOWN: {why}\n"))?;
        }
    }
    Err(Failure::silent(overview.map_or(UNKNOWN, |overview| match overview.health() {
        Health::Good => 0,
        Health::Warning => 1,
        Health::Critical => 2,
    })))
}
