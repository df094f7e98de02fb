//! `cman key rotate`, which replaces the key that encrypts the traffic of the cluster.
//!
//! The command writes a new key file beside the present one, and submits the configuration with a
//! higher version. The daemon finds the new key, and proposes it together with that configuration,
//! so that all members switch at once. Each daemon then rewrites its own key file.

use super::keygen;
use crate::{
    cluster::options::RotateKey,
    submit,
    ui::{Common, deadline::Deadline, output},
};
use cman_client::{
    RequestConnection, Socket,
    ipc::{
        CorosyncRequest, Reply, Request,
        corosync::KEY_FILE as KEY_FILE_KEY,
        nodes::{NodeState, NodeStatus},
    },
};
use cman_config::{Config, KEY_FILE, Parsed};
use cman_crypto::KeyFile;
use cman_tool_support::Failure;
use std::{
    fs::{self, Metadata},
    path::{Path, PathBuf},
    time::Duration,
};
use zeroize::Zeroizing;

/// This lock file lets only one rotation run on this node at a time, because two would write the
/// same file.
const LOCK: &str = "rotate.lock";
const DAY_S: u64 = 24 * 60 * 60;
/// How long the daemon may take to store the new key after all members have switched.
const STORE_TIMEOUT_S: u64 = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const OTHER_FILE_ADVICE: &str =
    "If the daemon has another key file, name it with -k, or with CMAN_KEYFILE.";

/// The time since the key was stored. If a clock was set back, it is 0.
fn age_in_days(key: &Metadata) -> u64 {
    key.modified().ok().and_then(|at| at.elapsed().ok()).map_or(0, |age| age.as_secs() / DAY_S)
}

/// Asks the daemon which key file it uses. Returns `None` if it does not say, as with an earlier
/// release.
pub(super) fn used_file(common: &Common) -> Option<PathBuf> {
    let daemon = RequestConnection::open(&common.run_dir, Socket::Admin, output::program()).ok()?;
    // "Key" here is an entry of the daemon's key-value store. Its value is a C string.
    let request = CorosyncRequest::KeyGet { key: KEY_FILE_KEY.to_owned() };
    let Ok(Reply::Key(value)) = daemon.request(Request::Corosync(request)) else { return None };
    let path = value.bytes.strip_suffix(b"\0").unwrap_or(&value.bytes);
    Some(String::from_utf8(path.to_vec()).ok()?.into())
}

/// Whether two paths lead to one file.
fn is_same(one: &Path, other: &Path) -> bool {
    one == other
        || fs::canonicalize(one).ok().is_some_and(|path| fs::canonicalize(other).ok() == Some(path))
}

/// Determines the daemon's key file. Fails if the command line has `named` a different one.
fn key_file(common: &Common, named: Option<&Path>, config: &Config) -> Result<PathBuf, Failure> {
    match (used_file(common), named) {
        (Some(used), Some(named)) if !is_same(&used, named) => Err(Failure::new(
            format!("The key file of the daemon is {}, not {}.", used.display(), named.display()),
            "Leave out -k, and unset CMAN_KEYFILE.",
        )),
        (Some(used), _) => Ok(used),
        (None, named) => {
            Ok(named.or(config.keyfile.as_deref()).unwrap_or(KEY_FILE.as_ref()).to_owned())
        }
    }
}

/// Deletes the new keys that interrupted rotations have left beside the `present` key file.
fn remove_leftovers(present: &Path) {
    let name = present.file_name().unwrap_or_default().to_string_lossy();
    let directory = present.parent().and_then(|parent| fs::read_dir(parent).ok());
    for entry in directory.into_iter().flatten().flatten() {
        if KeyFile::is_next(&entry.file_name().to_string_lossy(), &name) {
            let _ignored = fs::remove_file(entry.path());
        }
    }
}

/// The first line of a key file, which holds the key that is used for sending. The file may also
/// have a previous key that is still accepted.
fn first_key(path: &Path) -> Option<Zeroizing<Vec<u8>>> {
    let keys = Zeroizing::new(fs::read(path).ok()?);
    keys.split(|byte| *byte == b'\n').next().map(|line| line.to_vec().into())
}

/// Rotates the key. If another change of the configuration takes effect first, tries again.
pub(crate) fn rotate(common: &Common, args: &RotateKey) -> Result<(), Failure> {
    let _lock = common.cluster(&common.connect_admin()?.status()?).lock(LOCK)?;
    submit::repeat_overtaken(|| rotate_once(common, args), |failure| failure.is_overtaken)
}

fn rotate_once(common: &Common, args: &RotateKey) -> Result<(), Failure> {
    let mut daemon = common.connect_admin()?;
    let (cluster, old) = common.configuration(&mut daemon)?;
    let Parsed { config, .. } = cman_config::parse(old.name(), old.bytes())?;
    if !config.encryption {
        return Err(Failure::new(
            "Encryption is off in this cluster, so it has no key.",
            "Remove encryption=\"off\" from cluster.conf first.",
        ));
    }

    // With `two_node`, each node has quorum alone. Unless fencing ensures that only one of them
    // continues (`survivor_acts`), an absent partner may be rotating its key too.
    let is_absent = |node: &NodeStatus| node.state != NodeState::Member;
    if config.two_node && !config.survivor_acts && daemon.nodes()?.nodes.iter().any(is_absent) {
        return Err(Failure::new(
            "With two_node and no fencing, the key can be changed only while both nodes are \
             members.",
            "Otherwise each node could switch to a different key, and they could no longer \
             communicate.",
        ));
    }

    let present = key_file(common, args.keyfile.as_deref(), &config)?;
    let stored = fs::metadata(&present).map_err(|error| {
        Failure::new(
            format!("There is no key in {}: {error}.", present.display()),
            OTHER_FILE_ADVICE,
        )
    })?;
    if let Some(days) = args.older_than.filter(|days| age_in_days(&stored) < u64::from(*days)) {
        let text = format!("The key is less than {days} days old, so it was not changed.");
        return common.announce(&text);
    }

    let before = first_key(&present);
    remove_leftovers(&present);
    let edited =
        cman_edit::raise_version(&old).map_err(|error| Failure::new(error.to_string(), ""))?;
    // The name of the new key file is derived from the new configuration. That is how the daemon
    // finds it.
    let next = KeyFile::next_path(&present, &edited.bytes);
    keygen::create(&next)?;
    let submitted = cluster.submit(Some(old.bytes()), &edited.bytes);
    if submitted.is_err() {
        let _ignored = fs::remove_file(&next);
    }
    for message in submitted?.messages {
        output::message(&message);
    }

    // Success means that the key has changed, not that it equals the new key. A concurrent rotation
    // on another node may have submitted the same configuration with its own key.
    let has_changed = Deadline::in_seconds(STORE_TIMEOUT_S)
        .wait_until(POLL_INTERVAL, || first_key(&present) != before);
    let _ignored = fs::remove_file(&next);
    if !has_changed {
        let text =
            format!("The key has not changed: the daemon does not use {}.", present.display());
        return Err(Failure::new(text, OTHER_FILE_ADVICE));
    }
    let text =
        "All members use a new key. The previous key is accepted until every node has the new one.";
    common.announce(text)
}
