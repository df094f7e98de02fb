//! `cman service unblock`, which lets systemd start units again that have belonged to a service.
//!
//! Such a unit stays *blocked* on every node, because it may be enabled, and would start on all of
//! them at once (KP-50). This command ends that on one node.
//!
//! The command also releases an instance of PostgreSQL that was one of a replicated pair. Such an
//! instance can start only as a standby, until this command makes it a writable database (PG-09).

use super::composition::names_unit;
use crate::{
    cluster::commands::unit,
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_client::ipc::paths::STANDBY_DROP_IN;
use cman_config::postgresql_unit;
use cman_io::{regular_file, replace_file};
use cman_service::units::{BLOCK_LIST_FILE, Block, BlockList};
use cman_tool_support::Failure;
use cman_verdict::words::listed;
use serde::Serialize;
use std::{fs, path::Path, process::Command};

/// The drop-in that keeps a unit blocked while the package is not installed.
const KEPT_BLOCK: &str = "zz-cman-removed.conf";
const UNIT_DIRECTORY: &str = "/etc/systemd/system";
const KEEPER: &str = "/usr/sbin/cman-services";

#[derive(Serialize)]
struct Unblocked<'a> {
    schema: Schema,
    unblocked: &'a [String],
}

/// Unblocks the `named` units together with the others of their former services, or all units that
/// have left their service if none is named. If the only named unit is that of a former PostgreSQL
/// standby, makes that database writable instead.
pub(crate) fn run(
    cluster: &Cluster,
    named: &[String],
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    if let [name] = named
        && let Some(instance) = former_standby(name)
    {
        return make_ordinary(cluster, &instance, confirm);
    }

    let file = Path::new(BLOCK_LIST_FILE);
    let failed = |error| Failure::new(format!("Cannot change {BLOCK_LIST_FILE}: {error}."), "");
    let old = regular_file::if_exists(fs::read(file)).map_err(failed)?;
    let mut list = BlockList::parse(&String::from_utf8_lossy(old.as_deref().unwrap_or_default()));

    for unit in kept_blocks().filter(|unit| !list.blocks(unit)).collect::<Vec<_>>() {
        list.former.push(Block { owner: unit.clone(), unit });
    }

    let mut owners = Vec::new();
    for name in named {
        if list.current.iter().any(|block| names_unit(name, &block.unit)) {
            return Err(Failure::new(
                format!("{name} belongs to a service that this node may run."),
                "Take it out of the service first, with `cman service set` or `remove`. If this \
                 machine has left its cluster, run `cman reset`.",
            ));
        }
        let blocks = list.former.iter().filter(|block| names_unit(name, &block.unit));
        owners.extend(blocks.map(|block| block.owner.clone()));
    }

    let lifted =
        list.former.extract_if(.., |block| named.is_empty() || owners.contains(&block.owner));
    let units: Vec<_> = lifted.map(|block| block.unit).collect();
    let json = Unblocked { schema: Schema, unblocked: &units };
    if units.is_empty() {
        return Ok(Answer::new("No such unit is blocked on this node.\n", json));
    }

    let names = listed(&units);
    confirm(&format!(
        "From now on, anybody can start {names} on this node, and a boot starts what is enabled. \
         If another node uses the same data, that destroys it."
    ))?;
    replace_file::replace(file, old.as_deref(), list.to_string().as_bytes()).map_err(failed)?;
    for unit in &units {
        let kept = Path::new(UNIT_DIRECTORY).join(format!("{unit}.d")).join(KEPT_BLOCK);
        regular_file::if_exists(fs::remove_file(kept)).map_err(failed)?;
    }
    unit::systemctl(&["daemon-reload"])?;
    Ok(Answer::new(format!("Unblocked on this node: {names}.\n"), json))
}

/// The instance of PostgreSQL with this unit, if it can start only as the standby of a pair.
fn former_standby(unit: &str) -> Option<String> {
    let name = unit.strip_suffix(".service").unwrap_or(unit).strip_prefix("postgresql@")?;
    let instance = name.replacen('-', "/", 1);
    let drop_ins = Path::new(UNIT_DIRECTORY).join(postgresql_unit(&instance) + ".d");
    drop_ins.join(STANDBY_DROP_IN).exists().then_some(instance)
}

/// Makes this node's copy of a former pair an ordinary database (PG-09).
fn make_ordinary(
    cluster: &Cluster,
    instance: &str,
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    // A machine that has left its cluster has no configuration.
    let file = cluster.configuration().ok().map(|current| current.config);
    let parsed = file.and_then(|file| cman_config::parse(file.name(), file.bytes()).ok());
    let mut services = parsed.iter().flat_map(|parsed| &parsed.config.services);
    if let Some(service) = services.find(|service| service.postgresql() == Some(instance)) {
        return Err(Failure::new(
            format!("PostgreSQL {instance} belongs to the service {}.", service.name),
            "Remove the service first. If this machine has left its cluster, run `cman reset`.",
        ));
    }

    confirm(&format!(
        "PostgreSQL {instance} becomes an ordinary, writable database on this node. This copy may \
         lack commits that the other node has."
    ))?;
    let status = Command::new(KEEPER).args(["make-ordinary", instance]).status();
    if !status.map_err(|error| Failure::of(format!("Cannot run {KEEPER}: {error}.")))?.success() {
        return Err(Failure::new(format!("PostgreSQL {instance} could not be released."), ""));
    }
    let units = [postgresql_unit(instance)];
    let text = format!("PostgreSQL {instance} is an ordinary database on this node.\n");
    Ok(Answer::new(text, Unblocked { schema: Schema, unblocked: &units }))
}

/// The units that an earlier removal of the package has left blocked.
fn kept_blocks() -> impl Iterator<Item = String> {
    let entries = fs::read_dir(UNIT_DIRECTORY).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.path().join(KEPT_BLOCK).exists())
        .filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".d")?.to_owned()))
}

/// Marks all blocks as ones that an operator may lift, because this machine is leaving its cluster.
pub(crate) fn retire_all() -> Result<(), Failure> {
    let Ok(old) = fs::read_to_string(BLOCK_LIST_FILE) else { return Ok(()) };
    // The empty list stands for a node without services. `after` adds the old blocks to it as
    // `former` ones, which are the kind that `run` may lift.
    let list = BlockList::default().after(&BlockList::parse(&old));
    replace_file::replace(Path::new(BLOCK_LIST_FILE), None, list.to_string().as_bytes())
        .map_err(|error| Failure::of(format!("Cannot change {BLOCK_LIST_FILE}: {error}.")))
}

/// The blocks of this machine.
pub(crate) fn read() -> BlockList {
    BlockList::parse(&fs::read_to_string(BLOCK_LIST_FILE).unwrap_or_default())
}
