//! Installs the files that make an instance one of a pair, and removes them again (PG-02).
//!
//! Nothing that differs between the two nodes is in `/etc/postgresql`, so an operator may copy that
//! directory from one node to the other at any time.

use super::{
    Result, cannot,
    instance::{Instance, Places, TOOL_TIMEOUT},
    owner::{self, USER},
    record,
    server::{self, Postmaster, STANDBY_SIGNAL},
};
use crate::child::Stream;
use cman_io::{regular_file, replace_file};
use cman_service::postgresql::{
    RecordState, Replication,
    settings::{self, LIMITS, ROLE, Values},
};
use std::{
    fs, io,
    net::{IpAddr, ToSocketAddrs},
    os::unix::fs::{MetadataExt, chown},
    path::Path,
};

/// PostgreSQL reads the files in the order of their names, and the record comes last.
const SETTINGS_FILE: &str = "1-settings.conf";
const FLOORS_FILE: &str = "2-floors.conf";
const PASSWORD_FILE: &str = "password";
const NOTICE: &str = "# Written by cman-services: see cman-postgresql-pair(7).\n";

/// How the programs of this instance reach the partner.
pub(super) fn connection(
    instance: &Instance,
    places: &Places,
    replication: &Replication,
) -> String {
    let password_file = instance.own_directory.join(PASSWORD_FILE);
    settings::connection(replication, places.port, &password_file.to_string_lossy())
}

pub(super) fn own_settings(
    instance: &Instance,
    places: &Places,
    replication: &Replication,
) -> Values {
    settings::own(replication.generation, &connection(instance, places, replication))
}

/// Writes a file unless it has this content already, and returns whether it has changed.
fn update(path: &Path, content: &[u8], mode: u32) -> io::Result<bool> {
    if regular_file::if_exists(fs::read(path))?.as_deref() == Some(content) {
        return Ok(false);
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    replace_file::write(path, content, mode).map(|()| true)
}

pub(super) fn write_password(instance: &Instance, replication: &Replication) -> Result<()> {
    let path = instance.own_directory.join(PASSWORD_FILE);
    let line = format!("*:*:*:{ROLE}:{}\n", replication.password);
    let write = || {
        update(&path, line.as_bytes(), 0o600)?;
        chown(&path, Some(instance.owner.user), Some(instance.owner.group))
    };
    write().map_err(cannot("write", &path))
}

/// Brings all files up to date, and has a running server read them.
pub(super) fn install(
    instance: &Instance,
    places: &Places,
    replication: &Replication,
) -> Result<()> {
    // The drop-in comes first, so that no start finds the settings without it.
    let drop_in = instance.drop_in();
    if update(&drop_in, drop_in_text(instance, places).as_bytes(), 0o644)
        .map_err(cannot("write", &drop_in))?
    {
        server::systemctl(&["daemon-reload"])?;
    }
    write_password(instance, replication)?;

    let path = instance.own_directory.join(SETTINGS_FILE);
    let text =
        NOTICE.to_owned() + &settings::file_text(&own_settings(instance, places, replication));
    let mut has_changed = update(&path, text.as_bytes(), 0o644).map_err(cannot("write", &path))?;

    let path = &instance.include_file;
    let text = format!("{NOTICE}include_dir '{}'\n", instance.own_directory.display());
    let include = || update(path, text.as_bytes(), 0o644);
    has_changed |= instance.owner.act(include).map_err(cannot("write", path))?;

    let result = addresses(replication).and_then(|all| set_access_rules(instance, places, &all));
    if (has_changed || result == Ok(true))
        && let Some(server) = Postmaster::find(instance, places)
    {
        server.reload();
    }
    result.map(drop)
}

fn drop_in_text(instance: &Instance, places: &Places) -> String {
    let usable = [RecordState::Alone, RecordState::Pairing, RecordState::Paired];
    let condition =
        |state| format!("ConditionPathExists=|{}\n", record::file(instance, state).display());
    format!(
        "{NOTICE}\
         # The server starts only as a standby, and only on a complete copy.\n\
         [Unit]\n\
         {}\
         RequiresMountsFor={}\n\
         # At a shutdown, cman hands the database over before systemd stops it.\n\
         Before=cman-services.service\n\
         [Service]\n\
         ExecStartPre=/usr/bin/setpriv --reuid={USER} --regid={USER} --clear-groups \
         /usr/bin/touch \"{}\"\n",
        usable.map(condition).concat(),
        instance.own_directory.display(),
        places.data.join(STANDBY_SIGNAL).display()
    )
}

/// The addresses of both nodes.
fn addresses(replication: &Replication) -> Result<Vec<IpAddr>> {
    let mut all = Vec::new();
    for host in &replication.hosts {
        let any_port = 0;
        let found = (host.as_str(), any_port).to_socket_addrs();
        let found = found.map_err(|error| format!("cannot resolve {host}: {error}"))?;
        all.extend(found.map(|address| address.ip()));
    }
    all.sort_unstable();
    all.dedup();
    Ok(all)
}

/// Admits the replication role from exactly these addresses. Returns whether the file has changed.
fn set_access_rules(instance: &Instance, places: &Places, addresses: &[IpAddr]) -> Result<bool> {
    let edit = || {
        let path = fs::canonicalize(&places.access_rules)?;
        let text = settings::with_access_rules(&fs::read(&path)?, addresses);
        update(&path, &text, fs::metadata(&path)?.mode() & 0o777)
    };
    instance.owner.act(edit).map_err(cannot("change", &places.access_rules))
}

/// The limits, such as `max_connections`, with which the WAL of this copy was last written.
pub(super) fn limits_of_wal(
    instance: &Instance,
    places: &Places,
) -> Result<Vec<(&'static str, u64)>> {
    let mut command = instance.tool("pg_controldata");
    let output = owner::run(command.arg(&places.data), Stream::Output, TOOL_TIMEOUT, None)?;
    let value = |label: &str| {
        let rest = output.lines().find_map(|line| line.strip_prefix(label))?;
        rest.trim_start_matches([':', ' ']).parse().ok()
    };
    Ok(LIMITS.iter().filter_map(|&(name, label)| Some((name, value(label)?))).collect())
}

/// Raises the settings that are too low for a standby, and returns a warning for each that the
/// operator should know of. Every start is one as a standby, which refuses limits below those of
/// its WAL.
pub(super) fn set_floors(instance: &Instance, places: &Places) -> Result<Vec<String>> {
    let path = instance.own_directory.join(FLOORS_FILE);
    let old = regular_file::if_exists(fs::read_to_string(&path)).map_err(cannot("read", &path))?;
    let old = old.unwrap_or_default();

    let mut floors = Values::new();
    let mut warnings = Vec::new();
    for (name, needed) in limits_of_wal(instance, places)? {
        if configured_number(instance, name, &old)? < needed {
            floors.insert(name.to_owned(), needed.to_string());
            warnings.push(format!(
                "`{name}` stays at {needed}, because a standby cannot have less than the primary \
                 had; set it so in postgresql.conf"
            ));
        }
    }
    // The old WAL lets a standby that has been away catch up, and a former primary be rewound.
    let keep_size = "wal_keep_size";
    if configured_number(instance, keep_size, &old)? == 0 {
        floors.insert(keep_size.to_owned(), "1GB".to_owned());
    }

    let text = settings::file_text(&floors);
    if update(&path, text.as_bytes(), 0o644).map_err(cannot("write", &path))?
        && let Some(server) = Postmaster::find(instance, places)
    {
        server.reload();
    }
    Ok(warnings)
}

/// The operator's value of a setting. `floors` is the text of the file that may be hiding it.
fn configured_number(instance: &Instance, name: &str, floors: &str) -> Result<u64> {
    if !floors.lines().any(|line| line.starts_with(name)) {
        return instance.number(name);
    }
    // PostgreSQL skips a file whose name does not end in `.conf`.
    let path = instance.own_directory.join(FLOORS_FILE);
    let hidden = path.with_extension("hidden");
    fs::rename(&path, &hidden).map_err(cannot("rename", &path))?;
    let value = instance.number(name);
    fs::rename(&hidden, &path).map_err(cannot("rename", &hidden))?;
    value
}

pub(super) fn remove_drop_in(instance: &Instance) -> Result<()> {
    let drop_in = instance.drop_in();
    regular_file::if_exists(fs::remove_file(&drop_in)).map_err(cannot("remove", &drop_in))?;
    if let Some(directory) = drop_in.parent() {
        let _has_others = fs::remove_dir(directory);
    }
    server::systemctl(&["daemon-reload"])
}

/// Removes all that [`install`] has written, and the record.
pub(super) fn uninstall(instance: &Instance, places: &Places) -> Result<()> {
    let path = &instance.include_file;
    let remove = || regular_file::if_exists(fs::remove_file(path));
    instance.owner.act(remove).map_err(cannot("remove", path))?;
    // A running server forgets the settings before its record stops clearing them.
    set_access_rules(instance, places, &[])?;
    if let Some(server) = Postmaster::find(instance, places) {
        server.reload();
    }

    remove_own_files(instance)
}

/// Removes the files that are outside of the instance's directories.
pub(super) fn remove_own_files(instance: &Instance) -> Result<()> {
    remove_drop_in(instance)?;
    let directory = &instance.own_directory;
    regular_file::if_exists(fs::remove_dir_all(directory)).map_err(cannot("remove", directory))?;
    Ok(())
}
