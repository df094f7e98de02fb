//! `cman restore`, which sets up this machine as a node from a backup of the configuration and the
//! cluster key.
//!
//! The backup may be out of date, and the old cluster may still be running somewhere. So the
//! restored node has no vote at first, and cannot get quorum by itself.

use super::{backup, earlier_cluster, init, join, keygen::directory_of, start, unit};
use crate::{
    cluster::options::Start,
    config::{files::cannot_write, node_addresses},
    ui::{Answer, Common},
};
use cman_config::{EditableFile, mark};
use cman_tool_support::Failure;
use std::{fs, path::Path};

const NO_VOTE: &str = "This node has no vote until a majority admits it, or until all nodes are \
    running. If you are certain that the others are powered off, run `cman node confirm-off` with \
    their names.";

/// Stores the files of a backup, and starts a node without a vote. `confirm` asks the operator
/// before the first change.
pub(crate) fn run(
    common: &Common,
    path: &Path,
    start: &Start,
    confirm: impl FnOnce(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let mut files = backup::read_file_or_pipe(path)?;
    let stored = EditableFile::read(&path.to_string_lossy(), &files.config)?;

    // An announced maintenance, during which the cluster tolerates more, is recorded in the
    // configuration. One from the time of the backup must not come back (MT-05).
    let bytes = cman_edit::without_maintenance(&stored)?;
    if bytes != stored.bytes() {
        common.tell("The backup was made during a maintenance. The maintenance is not restored.");
    }

    // The new machines may have other addresses. This edit does not raise the version, so that the
    // backup cannot overrule a cluster that is still running.
    let moved =
        node_addresses::of_restored_cluster(&cman_config::parse(stored.name(), &bytes)?.config);
    let bytes =
        cman_edit::with_node_addresses(&EditableFile::read(stored.name(), &bytes)?, &moved)?;
    for (name, address) in &moved {
        common.tell(&format!("{name} gets the address {address}, to which its name now resolves."));
    }

    // The file gets a mark that says that the cluster already exists. A node that starts with a
    // marked file and without stored state does not vote.
    files.config = mark::marked(&bytes).into();
    let config = cman_config::parse(&path.to_string_lossy(), &files.config)?.config;

    // This machine must have no configuration, no running daemon, and no state at all from a
    // cluster with this name.
    let file = start.files.config();
    init::refuse_present(file)?;
    start::refuse_second(common)?;
    earlier_cluster::refuse(&start.files, &config.cluster_name, |_| true)?;
    let own = &init::find_own(&config, start.name.as_ref())?.name;
    let nodes: Vec<&str> = config.nodes.iter().map(|node| &*node.name).collect();
    confirm(&format!(
        "Restore only if the old cluster {} is gone for good. If it is still running on machines \
         other than {}, two clusters will run at once and can corrupt shared data.",
        config.cluster_name,
        nodes.join(", ")
    ))?;

    fs::create_dir_all(directory_of(file)).map_err(|error| cannot_write(file, &error))?;
    common.tell(&join::store(&start.files, &config, &files)?);
    unit::enable(common, start);
    start::start_and_wait(common, start).map_err(|failure| {
        failure.then("The files have been written. Continue with `cman start`.")
    })?;
    Ok(backup::answer(&format!("{own} runs with"), &config, NO_VOTE))
}
