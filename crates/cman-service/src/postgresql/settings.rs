//! The settings of PostgreSQL that cman makes, and the values of other settings with which a commit
//! could be lost (PG-01, PG-02).

use super::{RecordState, Replication};
use core::net::IpAddr;
use std::collections::BTreeMap;

/// The role with which each server logs in to the other.
pub const ROLE: &str = "cman_replication";

/// A standby cannot replay the WAL of a primary that has higher values for these. Each comes with
/// its label in the output of `pg_controldata`.
pub const LIMITS: [(&str, &str); 5] = [
    ("max_connections", "max_connections setting"),
    ("max_worker_processes", "max_worker_processes setting"),
    ("max_wal_senders", "max_wal_senders setting"),
    ("max_prepared_transactions", "max_prepared_xacts setting"),
    ("max_locks_per_transaction", "max_locks_per_xact setting"),
];

/// The settings that a record in the state `Alone` clears.
pub const CLEARED_WHILE_ALONE: [&str; 2] = ["synchronous_standby_names", "primary_conninfo"];

/// An operator may override these settings of cman, because no commit depends on their values.
const ADJUSTABLE: [&str; 2] = ["listen_addresses", "wal_retrieve_retry_interval"];

const ON: &[&str] = &["on", "true", "yes", "1"];

/// The operator's settings that could make a failover lose a commit, each with the values that are
/// safe. The first value is the one to advise.
pub const REQUIRED: [(&str, &[&str]); 10] = [
    ("fsync", ON),
    ("full_page_writes", ON),
    ("synchronous_commit", &["on", "true", "yes", "1", "remote_apply"]),
    ("wal_level", &["replica", "logical", "hot_standby", "archive"]),
    ("recovery_min_apply_delay", &["0", "0ms", "0s"]),
    ("recovery_target", &[""]),
    ("recovery_target_lsn", &[""]),
    ("recovery_target_name", &[""]),
    ("recovery_target_time", &[""]),
    ("recovery_target_xid", &[""]),
];

/// The first minor version of each major one in which a server that has just started cannot
/// acknowledge a commit without its synchronous standby. Later major versions all have that fix.
const FIRST_SAFE_VERSIONS: [(u32, u32); 3] = [(15, 13), (16, 9), (17, 5)];

/// The rule of `pg_hba.conf` by which the keeper and the health check log in.
pub const LOCAL_ACCESS_RULE: &str = "local postgres postgres peer";

/// This ends each line of `pg_hba.conf` that cman has written.
const ACCESS_RULE_END: &str = "# written by cman";

/// Values of settings by their names.
pub type Values = BTreeMap<String, String>;

/// The name under which the standby connects. It has the generation in it, so that no other client
/// has it by accident.
#[must_use]
pub fn standby_name(generation: u64) -> String {
    format!("cman_{generation}")
}

/// How a program reaches the partner. Channel binding proves that the other end knows the password
/// too, so no certificate has to be trusted.
#[must_use]
pub fn connection(replication: &Replication, port: u16, password_file: &str) -> String {
    format!(
        "host={} port={port} user={ROLE} dbname=postgres passfile={password_file} sslmode=require \
         channel_binding=require connect_timeout=10 keepalives_idle=5 keepalives_interval=2 \
         keepalives_count=5 tcp_user_timeout=15000",
        replication.partner_host
    )
}

/// The settings that cman makes on both nodes. `connection` comes from [`connection`].
#[must_use]
pub fn own(generation: u64, connection: &str) -> Values {
    let name = standby_name(generation);
    let values = [
        // With `ANY`, a dead connection of the same name cannot hold commits up.
        ("synchronous_standby_names", format!("ANY 1 ({name})")),
        ("primary_conninfo", format!("{connection} application_name={name}")),
        ("primary_slot_name", String::new()),
        // From an archive, a standby could fetch WAL of an earlier promotion that was given up.
        ("restore_command", String::new()),
        ("recovery_target_timeline", "latest".to_owned()),
        ("hot_standby", "on".to_owned()),
        ("wal_log_hints", "on".to_owned()),
        ("listen_addresses", "*".to_owned()),
        ("wal_retrieve_retry_interval", "500".to_owned()),
    ];
    values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The values that [`own`] settings must have while the record has this state.
#[must_use]
pub fn expected(own: &Values, state: RecordState) -> Values {
    let mut values = own.clone();
    values.retain(|name, _| !ADJUSTABLE.contains(&name.as_str()));
    if state == RecordState::Alone {
        values.extend(CLEARED_WHILE_ALONE.map(|name| (name.to_owned(), String::new())));
    }
    values
}

/// The lines of a configuration file.
#[must_use]
pub fn file_text(values: &Values) -> String {
    let line =
        |(name, value): (&String, &String)| format!("{name} = '{}'\n", value.replace('\'', "''"));
    values.iter().map(line).collect()
}

/// Describes the first of the [`REQUIRED`] settings that has an unsafe value.
#[must_use]
pub fn unsafe_setting(values: &Values) -> Option<String> {
    REQUIRED.iter().find_map(|(name, safe)| {
        let value = values.get(*name)?;
        (!safe.contains(&value.to_ascii_lowercase().as_str())).then(|| match safe[0] {
            "" => format!("PostgreSQL has `{name}` set; remove that setting"),
            wanted => format!("PostgreSQL has `{name} = {value}`; set it to `{wanted}`"),
        })
    })
}

/// Describes the first of cman's settings that does not have its `expected` value.
#[must_use]
pub fn overridden_setting(values: &Values, expected: &Values) -> Option<String> {
    let (name, _) = expected.iter().find(|(name, value)| values.get(*name) != Some(value))?;
    Some(format!(
        "cman's value of `{name}` is overridden; run `ALTER SYSTEM RESET {name}`, or remove it \
         from the file that sets it"
    ))
}

/// Refuses a version that could lose a commit. `output` is that of `postgres --version`.
pub fn check_version(output: &str) -> Result<(), String> {
    let version = output.split_whitespace().nth(2).and_then(|word| {
        let (major, minor) = word.split_once('.')?;
        Some((major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
    });
    let (major, minor) = version.ok_or_else(|| format!("`{}` is no release", output.trim()))?;

    let (oldest, _) = FIRST_SAFE_VERSIONS[0];
    match FIRST_SAFE_VERSIONS.iter().find(|(safe_major, _)| *safe_major == major) {
        _ if major < oldest => Err(format!("PostgreSQL {major} is too old; {oldest} is needed")),
        Some((_, safe)) if minor < *safe => Err(format!(
            "PostgreSQL {major}.{minor} can acknowledge a commit without its standby; upgrade to \
             {major}.{safe} or later"
        )),
        _ => Ok(()),
    }
}

/// Returns `pg_hba.conf` with cman's rules for these addresses at its top, in place of any earlier
/// ones. All other lines stay as they are, whatever their encoding.
#[must_use]
pub fn with_access_rules(file: &[u8], addresses: &[IpAddr]) -> Vec<u8> {
    let mut result = Vec::new();
    if !addresses.is_empty() {
        result.extend(format!("{LOCAL_ACCESS_RULE} {ACCESS_RULE_END}\n").bytes());
    }
    for address in addresses {
        let prefix = if address.is_ipv4() { 32 } else { 128 };
        let rule = format!("hostssl replication,postgres {ROLE} {address}/{prefix} scram-sha-256");
        result.extend(format!("{rule} {ACCESS_RULE_END}\n").bytes());
    }
    let is_own = |line: &&[u8]| line.trim_ascii_end().ends_with(ACCESS_RULE_END.as_bytes());
    result
        .extend(file.split_inclusive(|byte| *byte == b'\n').filter(|line| !is_own(line)).flatten());
    result
}
