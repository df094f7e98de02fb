//! What becomes of the two copies when their service has been removed (PG-09).
//!
//! Only an operator can say which copy lives on, so nothing here happens by itself. Until then,
//! both stay standbys.

use super::{
    Result, cannot,
    instance::{Instance, Places, TOOL_TIMEOUT},
    record, renewal,
    server::{self, Postmaster, STANDBY_SIGNAL},
    session::Session,
    setup,
};
use cman_io::{clock, regular_file};
use cman_service::postgresql::{RecordState, settings::ROLE};
use std::{fs, thread, time::Duration};

/// How long the server may take to accept connections, and then to be promoted.
const START_TIME_MAX: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Makes the instance a writable database that cman has nothing to do with.
pub(crate) fn make_ordinary(name: &str) -> Result<()> {
    let layout = Instance::layout(name)?;
    // The operator has dropped the instance already.
    if !layout.config_file.exists() {
        return setup::remove_own_files(&layout);
    }

    let instance = Instance::named(name)?;
    let _lock = instance.lock()?;
    let places = instance.places()?;
    if !instance.drop_in().exists() {
        return setup::uninstall(&instance, &places);
    }
    let record = record::of_database(&instance, &places)?;
    if record.is_some_and(|record| record.state == RecordState::Copying) {
        return Err("its copy is incomplete".to_owned());
    }

    // If the server cannot run with cman's settings, it still has to get its own back. It then
    // recovers as after a crash, which also replays all its WAL.
    if let Err(problem) = promote_for_good(&instance, &places) {
        crate::log(&format!("PostgreSQL {name}: {problem}"));
    }
    server::stop_with_unit(&instance, &places)?;
    setup::uninstall(&instance, &places)?;

    let signal = places.data.join(STANDBY_SIGNAL);
    let remove = || regular_file::if_exists(fs::remove_file(&signal));
    instance.owner.act(remove).map_err(cannot("remove", &signal))?;
    server::start(&instance)?;
    await_server(&instance, &places).map(drop)
}

/// Ends the recovery on a new timeline, and drops the role that could read all data.
fn promote_for_good(instance: &Instance, places: &Places) -> Result<()> {
    // A copy that is writable outside of a service must not count as current for a later one.
    record::remove(instance)?;
    if !Postmaster::find(instance, places).is_some_and(|server| server.is_ready) {
        server::stop_with_unit(instance, places)?;
        server::require_standby(instance, &places.data)?;
        // Without a record, the drop-in would block the start.
        setup::remove_drop_in(instance)?;
        server::start(instance)?;
    }

    let mut session = await_server(instance, places)?;
    let end = clock::now() + START_TIME_MAX;
    while !server::promote(&mut session)? {
        if clock::now() >= end {
            return Err("its promotion has not ended".to_owned());
        }
    }
    let sql = format!(
        "SET synchronous_commit = local;
         SELECT 'DROP OWNED BY {ROLE}', 'DROP ROLE {ROLE}'
         WHERE to_regrole('{ROLE}') IS NOT NULL \\gexec"
    );
    session.query(&sql, TOOL_TIMEOUT).map(drop)
}

fn await_server(instance: &Instance, places: &Places) -> Result<Session> {
    let end = clock::now() + START_TIME_MAX;
    while clock::now() < end {
        if let Some(server) = Postmaster::find(instance, places).filter(|server| server.is_ready) {
            return Session::open(instance, &server);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err("PostgreSQL has not come up yet; see its log in /var/log/postgresql".to_owned())
}

/// Stops the copy that does not live on. Its data stays, and its unit stays blocked.
pub(crate) fn retire(name: &str) -> Result<()> {
    let instance = Instance::named(name)?;
    let _lock = instance.lock()?;
    let places = instance.places()?;
    renewal::delete(&instance, &renewal::incomplete_directory(&places))?;
    // The first copy was not completed, so the instance is still as the operator had it.
    if !instance.drop_in().exists() {
        return setup::uninstall(&instance, &places);
    }

    // An incomplete copy keeps its record, so that nobody can choose it later.
    if record::read(&instance)?.is_some_and(|stored| stored.record.state != RecordState::Copying) {
        record::remove(&instance)?;
    }
    server::stop_with_unit(&instance, &places)
}
