//! The files that a cluster leaves on a machine.
//!
//! They are found by their names, because the operator may have chosen directories that hold other
//! files, too. The mark of programs that carry state is not among them: only a boot ends that.

use crate::{
    cluster::{
        commands::keygen::directory_of, invitation::validity::MARK_PREFIX, options::DaemonFiles,
    },
    submit,
    ui::Common,
};
use cman_client::ipc::paths::{REMOVED_FILE, WITNESS_ADDRESSES, WITNESS_KEYS};
use cman_config::Parsed;
use cman_io::{regular_file, replacement::NOTICE_FILE};
use cman_tool_support::Failure;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// What the daemon and the guard keep in the state directory.
const STATE_FILES: [&str; 12] = [
    "cluster.conf",
    "corosync.conf",
    "state",
    "token",
    "fencing",
    "lineage",
    "history",
    "outages",
    "overlaps",
    "panic",
    "watchdog-test",
    WITNESS_ADDRESSES,
];
/// The units of the package name these.
const BLOCK_LIST: &str = "/etc/cluster/blocked-units";
const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";

/// Files, each of which stands for its copies, too.
pub(super) struct Leftovers(Vec<PathBuf>);

impl Leftovers {
    /// The order lets an interrupted reset be repeated: a file comes before the one that leads to
    /// it. `has_units`: whether these are the files of the package's units.
    pub(super) fn of(common: &Common, files: &DaemonFiles, has_units: bool) -> Self {
        let (config, state_dir) = (files.config(), files.state_dir());
        let parse = |path: &Path| cman_config::parse("", &submit::read(path).ok()?).ok();
        let parsed = parse(config).or_else(|| parse(&state_dir.join("cluster.conf")));
        let key = files.key(parsed.as_ref().map(|it| &it.config));
        let mut all = Vec::from_iter(parsed.iter().flat_map(password_files));
        all.extend([key.to_owned(), config.to_owned()]);
        if has_units {
            all.push(BLOCK_LIST.into());
            // The daemon would make a cluster of it again.
            if state_dir.join("corosync.conf").exists() {
                all.push(COROSYNC_CONF.into());
            }
            let link = Path::new(COROSYNC_CONF).with_file_name("authkey");
            all.extend(link.read_link().is_ok_and(|target| target == key).then_some(link));
        }
        all.extend(STATE_FILES.map(|name| state_dir.join(name)));
        // The keeper has a file there for each service that has failed in that way.
        for directory in ["failed-stops", "failed-starts"] {
            let marks = fs::read_dir(state_dir.join(directory)).into_iter().flatten();
            all.extend(marks.flatten().map(|entry| entry.path()));
        }
        let run_files = [REMOVED_FILE, WITNESS_KEYS, MARK_PREFIX, NOTICE_FILE];
        all.extend(run_files.map(|name| common.run_dir.join(name)));
        Self(all)
    }

    /// The units of services, which start only where the cluster permits it.
    pub(super) fn blocked_units(&self) -> Vec<String> {
        let list = self.0.iter().find(|path| *path == Path::new(BLOCK_LIST));
        let list = list.and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default();
        let lines = list.lines().filter(|line| !line.starts_with('#'));
        lines.filter_map(|line| line.split_whitespace().next().map(str::to_owned)).collect()
    }

    /// Those that exist now.
    pub(super) fn find(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut found = Vec::new();
        for original in &self.0 {
            let directory = directory_of(original);
            let entries = regular_file::if_exists(fs::read_dir(directory)).map_err(|error| {
                let sentence = format!("Cannot read {}: {error}.", directory.display());
                Failure::new(sentence, "Run this as root.")
            })?;
            let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
            let mut copies: Vec<_> =
                paths.filter(|it| is_copy(it, original) && !it.is_dir()).collect();
            copies.sort();
            found.extend(copies);
        }
        Ok(found)
    }
}

/// The files with further options of fence devices.
fn password_files(parsed: &Parsed) -> BTreeSet<PathBuf> {
    let devices = parsed.config.nodes.iter().flat_map(|node| parsed.fencing.devices(node.id));
    devices.filter_map(|device| device.options_file()).map(PathBuf::from).collect()
}

/// Whether a file is the original, or is named like `NAME.old`, `NAME-12.rec` or `.NAME.12.new`.
fn is_copy(path: &Path, original: &Path) -> bool {
    let name = |path: &Path| Some(path.file_name()?.to_str()?.trim_start_matches('.').to_owned());
    let Some((name, original)) = name(path).zip(name(original)) else { return false };
    name.strip_prefix(&original).is_some_and(|it| it.is_empty() || it.starts_with(['.', '-', '~']))
}
