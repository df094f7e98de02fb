//! Examines an instance before it becomes one of a pair, and changes nothing in it (PG-01).

use super::{
    Result, cannot,
    instance::{Instance, Places, TOOL_TIMEOUT},
    owner,
    reading::ServerState,
    record,
    server::{self, Postmaster},
    session::Session,
};
use crate::child::Stream;
use cman_service::{
    inquiry::Line,
    postgresql::{
        InstanceFacts, RecordState,
        settings::{self, LOCAL_ACCESS_RULE, REQUIRED, Values},
    },
};
use cman_types::hash::fnv_1a;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use std::{
    fs::{self, DirEntry},
    os::unix::fs::MetadataExt,
    path::Path,
    process::Command,
};

/// One sender for the standby, two for a new copy, and one for a connection that has died.
const WAL_SENDERS_MIN: u64 = 4;
/// PostgreSQL keeps the ids below this one for its own objects.
const FIRST_USER_ID: u32 = 16384;

/// Returns the obstacles, the remarks, and the facts that the two nodes have to compare.
pub(crate) fn try_out(name: &str, is_source: bool) -> Result<Vec<Line>> {
    let instance = Instance::named(name)?;
    if instance.include_file.exists() {
        // The configuration can be read only while the directory that it includes exists.
        drop(instance.lock()?);
    }
    let places = instance.places()?;

    let mut problems = setting_problems(&instance)?;
    problems.extend(layout_problem(&instance, &places, is_source));
    problems.extend(server::ensure_unblocked(&instance).err());

    let mut lines = Vec::new();
    if is_source {
        match examine_source(&instance, &places) {
            Ok(remarks) => lines.extend(remarks.into_iter().map(Line::Remark)),
            Err(problem) => problems.push(problem),
        }
    }
    if is_source && instance.setting("archive_mode")? == "on" {
        let remark = "with `archive_mode = on`, a failover can leave a gap in the archive; see \
                      cman-postgresql-pair(7)";
        lines.push(Line::Remark(remark.to_owned()));
    }
    lines.extend(problems.into_iter().map(Line::Obstacle));
    lines.push(Line::Database(facts(&instance, &places)?));
    Ok(lines)
}

fn setting_problems(instance: &Instance) -> Result<Vec<String>> {
    let mut command = instance.tool("postgres");
    let version = owner::run(command.arg("--version"), Stream::Output, TOOL_TIMEOUT, None)?;
    let mut problems = Vec::from_iter(settings::check_version(&version).err());

    let value = |(name, _): (&str, _)| Ok((name.to_owned(), instance.setting(name)?));
    let values = REQUIRED.into_iter().map(value).collect::<Result<Values>>()?;
    problems.extend(settings::unsafe_setting(&values));
    if instance.setting("ssl")? != "on" {
        problems
            .push("PostgreSQL has `ssl = off`; the copies replicate only through TLS".to_owned());
    }
    if instance.number("max_wal_senders")? < WAL_SENDERS_MIN {
        problems.push(format!("`max_wal_senders` has to be at least {WAL_SENDERS_MIN}"));
    }

    let file = &instance.config_file;
    let text = instance.owner.act(|| fs::read(file)).map_err(cannot("read", file))?;
    let includes_directory = |line: &str| {
        let statement = line.split('#').next().unwrap_or_default().trim_start();
        statement.starts_with("include_dir") && statement.contains("conf.d")
    };
    if !String::from_utf8_lossy(&text).lines().any(includes_directory) {
        problems.push(format!("{} has to end with `include_dir = 'conf.d'`", file.display()));
    }
    Ok(problems)
}

/// A new copy is made beside the data directory, and is then renamed into its place.
fn layout_problem(instance: &Instance, places: &Places, is_source: bool) -> Option<String> {
    let data = &places.data;
    let shown = data.display();
    let parent = data.parent()?;
    let is_plain = |c: char| c.is_alphanumeric() || "/ -_.+".contains(c);
    let is_link = |path: &Path| path.symlink_metadata().is_ok_and(|file| file.is_symlink());
    let device = |path: &Path| fs::metadata(path).ok().map(|file| file.dev());
    let is_elsewhere = |path: &Path| device(path).is_some_and(|own| Some(own) != device(parent));
    let may_write = |path: &Path| {
        instance.owner.act(|| Ok(accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS)?)).is_ok()
    };

    let written = [parent, instance.config_file.parent()?, places.access_rules.as_path()];
    let has_tablespace =
        fs::read_dir(data.join("pg_tblspc")).is_ok_and(|mut all| all.next().is_some());
    Some(if !shown.to_string().chars().all(is_plain) {
        format!("the name of {shown} has a special character")
    } else if is_link(data) || is_elsewhere(data) {
        format!("{shown} is a link or a mount point; make the data directory a plain one below it")
    } else if is_link(&data.join("pg_wal")) || is_elsewhere(&data.join("pg_wal")) {
        format!("the WAL of {shown} is in another place; move it into that directory")
    } else if has_tablespace && is_source {
        "the database has a tablespace, which cman cannot copy".to_owned()
    } else {
        let path = written.into_iter().find(|path| !may_write(path))?;
        format!("the user postgres cannot write to {}", path.display())
    })
}

/// Fails unless the instance has a database that can be the first primary. Returns remarks.
fn examine_source(instance: &Instance, places: &Places) -> Result<Vec<String>> {
    places.system_id()?.ok_or("it has no database")?;
    let record = record::of_database(instance, places)?;
    if record.is_some_and(|record| record.state == RecordState::Copying) {
        return Err("its copy is incomplete".to_owned());
    }
    // What an earlier service has left is a standby, or is stopped.
    if instance.drop_in().exists() {
        return Ok(Vec::new());
    }

    let server = Postmaster::find(instance, places).filter(|server| server.is_ready);
    let server =
        server.ok_or_else(|| format!("PostgreSQL is not running; start {}", instance.unit))?;
    let mut session = Session::open(instance, &server)?;
    let any_generation = 0;
    let own = settings::own(any_generation, "");
    let state = ServerState::read(&mut session, any_generation, &own).map_err(|problem| {
        format!("{problem}; cman logs in with the rule `{LOCAL_ACCESS_RULE}` in pg_hba.conf")
    })?;
    if state.is_standby {
        return Err("PostgreSQL is a standby here; name the primary with `--from`".to_owned());
    }
    if state.in_force.get("synchronous_standby_names").is_some_and(|names| !names.is_empty()) {
        return Err(
            "PostgreSQL has synchronous standbys already, which cman would replace".to_owned()
        );
    }

    // `ALTER SYSTEM` takes precedence over cman's file, and a new copy gets its values too.
    let sql = "SELECT name FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf';";
    let altered = session.query(sql, TOOL_TIMEOUT)?;
    let mut expected = settings::expected(&own, RecordState::Paired);
    expected.retain(|name, _| altered.lines().any(|altered| altered == name));
    settings::overridden_setting(&state.in_files, &expected).map_or(Ok(state.warnings()), Err)
}

fn facts(instance: &Instance, places: &Places) -> Result<InstanceFacts> {
    let path = &places.access_rules;
    let rules = instance.owner.act(|| fs::read(path)).map_err(cannot("read", path))?;
    // Files that vanish meanwhile make `du` fail, although it has a result.
    let mut du = Command::new("sh");
    du.args(["-c", "du --summarize --bytes --exclude=pg_wal \"$0\"; true"]).arg(&places.data);
    let size = owner::run(&mut du, Stream::Output, TOOL_TIMEOUT, None)?;
    Ok(InstanceFacts {
        architecture: std::env::consts::ARCH.to_owned(),
        port: places.port,
        data_directory: places.data.display().to_string(),
        data_bytes: size.split_whitespace().next().and_then(|bytes| bytes.parse().ok()),
        has_user_data: has_user_data(places),
        free_bytes: places.free_bytes()?,
        access_rules: fnv_1a(&settings::with_access_rules(&rules, &[])),
    })
}

/// The directories of databases and the files of tables are named by their ids.
fn has_user_data(places: &Places) -> bool {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    let is_users = |entry: &DirEntry| {
        entry.file_name().to_string_lossy().parse().is_ok_and(|id: u32| id >= FIRST_USER_ID)
    };
    entries(&places.data.join("base")).any(|database| {
        is_users(&database) || entries(&database.path()).any(|file| is_users(&file))
    })
}
