//! Finds the files that `cman reset` deletes.
//!
//! They are selected by name, because the operator may have chosen directories that hold other
//! files too. One file is deliberately not among them: the one that records that local programs
//! still have state from the cluster. A reset does not remove that state, so the file stays until a
//! reboot.

use crate::{
    cluster::{
        commands::keygen::directory_of, invitation::validity::PID_FILE_PREFIX, options::DaemonFiles,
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

/// What the daemon and its helper programs keep in the state directory.
const STATE_FILES: [&str; 15] = [
    "cluster.conf",
    "corosync.conf",
    "state",
    "token",
    "fencing",
    "lineage",
    "interface",
    "history",
    "outages",
    "overlaps",
    "generations",
    "fence-doubts",
    "panic",
    "watchdog-test",
    WITNESS_ADDRESSES,
];
const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";

/// The paths of the files to delete. Each also stands for its copies, such as `NAME.old`.
pub(super) struct Leftovers(Vec<PathBuf>);

impl Leftovers {
    /// Lists the files in the order of their deletion. A file comes before the configuration that
    /// names it, so that a repeated reset still finds it after an interruption.
    ///
    /// `uses_systemd` says that the daemon is the one that the installed units start. Only then are
    /// the files at the fixed paths in `/etc` included.
    pub(super) fn of(common: &Common, files: &DaemonFiles, uses_systemd: bool) -> Self {
        let config = files.config();
        let state_dir = files.state_dir();
        let parse = |path: &Path| cman_config::parse("", &submit::read(path).ok()?).ok();
        let parsed = parse(config).or_else(|| parse(&state_dir.join("cluster.conf")));
        let key = files.key(parsed.as_ref().map(|parsed| &parsed.config));

        let mut all = Vec::from_iter(parsed.iter().flat_map(password_files));
        all.extend([key.to_owned(), config.to_owned()]);
        if uses_systemd {
            // A copy in the state directory shows that the cluster was configured by
            // `corosync.conf`. If that file stayed, the daemon would recreate the cluster from it.
            if state_dir.join("corosync.conf").exists() {
                all.push(COROSYNC_CONF.into());
            }
            // corosync's key file is deleted only if it is just a link to the cluster key.
            let link = Path::new(COROSYNC_CONF).with_file_name("authkey");
            if link.read_link().is_ok_and(|target| target == key) {
                all.push(link);
            }
        }

        all.extend(STATE_FILES.map(|name| state_dir.join(name)));
        // These directories have a file for each service that has failed to stop or to start.
        for directory in ["failed-stops", "failed-starts"] {
            let files_of_services = fs::read_dir(state_dir.join(directory)).into_iter().flatten();
            all.extend(files_of_services.flatten().map(|entry| entry.path()));
        }

        let run_files = [
            REMOVED_FILE,
            WITNESS_KEYS,
            PID_FILE_PREFIX,
            NOTICE_FILE,
            "generations",
            "fence-doubts",
            "accepted-disk",
        ];
        all.extend(run_files.map(|name| common.run_dir.join(name)));
        Self(all)
    }

    /// The files that exist now, including their copies.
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
                paths.filter(|path| is_copy(path, original) && !path.is_dir()).collect();
            copies.sort();
            found.extend(copies);
        }
        Ok(found)
    }
}

/// The files from which fence devices read further options, such as passwords.
fn password_files(parsed: &Parsed) -> BTreeSet<PathBuf> {
    let devices = parsed.config.nodes.iter().flat_map(|node| parsed.fencing.devices(node.id));
    devices.filter_map(|device| device.options_file()).map(PathBuf::from).collect()
}

/// Whether a file is the original, or is named like `NAME.old`, `NAME-12.rec` or `.NAME.12.new`.
fn is_copy(path: &Path, original: &Path) -> bool {
    let name = |path: &Path| Some(path.file_name()?.to_str()?.trim_start_matches('.').to_owned());
    let Some((name, original)) = name(path).zip(name(original)) else { return false };
    name.strip_prefix(&original)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '-', '~']))
}
