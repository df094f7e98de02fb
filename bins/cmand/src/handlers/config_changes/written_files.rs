//! Writes the configuration in force to three places:
//!
//! - the state directory, from which the daemon reads it after a restart;
//! - the *operator's file* `cluster.conf`, which operators edit and other programs read;
//! - `corosync.conf`, for tools that only know corosync.
//!
//! A configuration is *agreed* if the cluster has switched to it, or has had quorum with it.

use crate::{
    blocking::in_thread,
    configuration::{
        ActiveConfig,
        difference_text::difference_text,
        longest_token::{LongestToken, token_of},
    },
    context::Context,
};
use cman_config::mark;
use cman_io::{regular_file, replace_file};
use std::{
    io,
    path::{Path, PathBuf},
};

/// Writes all three files. `switch` describes the change if the node has just switched, and is
/// `None` otherwise.
pub(super) async fn write_files(context: &Context, switch: Option<&ActiveConfig>) {
    // A node that has been removed keeps the files that still name it, because a quorum may need
    // its votes after a restart.
    if context.configuration.config().node(context.startup.own_node.id).is_none() {
        return;
    }

    // A configuration that was merely copied to this node must not count as agreed after a restart.
    if context.configuration.state().is_agreed() {
        store_agreed(context, switch.map(|active| active.earlier)).await;
    }
    // The previous text may be overwritten without a backup only if the cluster had agreed on it.
    let from_agreed = switch.filter(|active| active.earlier_agreed);
    write_operators_file(context, from_agreed.map(|active| active.earlier_content.clone())).await;
    context.write_corosync_file().await;
}

/// This node promises other nodes its support for a time that follows from the *token timeout*,
/// after which a silent member counts as dead. After a reboot it has to wait until such promises
/// have expired, so the state directory keeps the longest timeout that they may be based on. This
/// lowers the stored value once the promises with an earlier, longer timeout have expired.
pub(super) async fn lower_longest_token(context: &Context, longest_token: &mut LongestToken) {
    if longest_token.get() == token_of(&context.configuration.config()) {
        return;
    }
    let Ok(snapshot) = context.engine.status().await else { return };
    let in_use = snapshot.status.token_in_use;
    let promised_for = snapshot.status.patience.promised_for;
    let Some(token) = longest_token.lower(in_use, promised_for) else { return };
    let storage = context.configuration.storage().clone();
    // A failure is ignored. The longer timeout then costs time at the next start, but is safe.
    let _ignored = in_thread(move || storage.store_longest_token(token)).await;
}

/// Writes the configuration to the state directory. `earlier` is the previous version, if the node
/// has just switched.
async fn store_agreed(context: &Context, earlier: Option<u64>) {
    let storage = context.configuration.storage().clone();
    let content = context.configuration.state().file_content();
    let lineage = context.configuration.state().lineage().clone();
    // Without a switch, the file may be up to date already. The *lineage* that is stored with it
    // lists the versions that led to this one.
    let stored = in_thread(move || match earlier {
        None if storage.agreed().as_ref() == Some(&content) => Ok(()),
        _ => storage.store_agreed(&content, earlier).and_then(|()| storage.store_lineage(&lineage)),
    });

    let problem = stored.await.err().map(|error| {
        let version = context.configuration.version();
        format!(
            "version {version} of the configuration is in force, but cannot be stored on this \
             node: {error}; free some space in {}",
            context.startup.state_dir
        )
    });
    let problem = problem.inspect(|problem| tracing::warn!("{problem}"));
    context.configuration.state().set_disk_problem(problem);
}

/// Writes `cluster.conf`. `earlier` is the text on which the cluster had agreed before.
async fn write_operators_file(context: &Context, earlier: Option<Vec<u8>>) {
    let path = context.configuration.path().to_owned();
    let version = context.configuration.version();
    let content = context.configuration.state().file_content();
    let is_switch = earlier.is_some();
    let written = in_thread({
        let path = path.clone();
        let storage = context.configuration.storage().clone();
        move || {
            write_unless_newer(
                &path,
                version,
                &content,
                earlier.as_deref(),
                storage.overruled().as_deref(),
            )
        }
    });

    let written = written.await;
    if let Ok(backup) = &written
        && is_switch
    {
        context.configuration.state().set_replaced_edit(backup.clone());
    }
    let problem = written.err().map(|error| {
        format!(
            "version {version} of the configuration is in force, but cannot be written to {}, \
             which other programs read: {error}",
            path.display()
        )
    });
    let problem = problem.inspect(|problem| tracing::warn!("{problem}"));
    context.configuration.state().set_file_problem(problem);
}

/// Sets a `cluster.conf` aside that is waiting to be proposed, because the operator of this node
/// has made another change. The next start would otherwise undo that change.
pub(super) async fn replace_waiting_edit(context: &Context) {
    let version = context.configuration.version();
    let path = context.configuration.path().to_owned();
    let content = context.configuration.state().file_content();
    let written = in_thread(move || {
        let found = regular_file::read(&path, u64::MAX)?;
        write_unless_newer(&path, version, &content, None, Some(&found))
    });
    if let Err(error) = written.await {
        tracing::warn!("the edited configuration file cannot be replaced: {error}");
    }
}

/// Replaces the file at `path` with `content`, which has this `version`. A file with a higher
/// version stays, because it is waiting to be proposed. The exception is a file with the
/// `overruled` text, which has lost against the configuration of another partition. A file is
/// backed up before it is replaced, unless it has the `earlier` text, on which the cluster had
/// agreed. Returns the path of that backup.
fn write_unless_newer(
    path: &Path,
    version: u64,
    content: &[u8],
    earlier: Option<&[u8]>,
    overruled: Option<&[u8]>,
) -> io::Result<Option<PathBuf>> {
    let Some(found) = regular_file::if_exists(regular_file::read(path, u64::MAX))? else {
        return replace_file::replace(path, None, content).map(|()| None);
    };
    if mark::is_same_file(&found, content) {
        // The texts differ at most in the mark, a comment which shows that a running cluster wrote
        // the file. A read-only file is still correct without it, so a failure raises no alarm.
        if mark::is_marked(content)
            && found != content
            && let Err(error) = replace_file::replace(path, Some(&found), content)
        {
            tracing::info!("{} is not marked as a file of a cluster: {error}", path.display());
        }
        return Ok(None);
    }

    let found_version = cman_config::parse("", &found).map(|found| found.config.config_version);
    let file_equals =
        |text: Option<&[u8]>| text.is_some_and(|text| mark::is_same_file(text, &found));
    if found_version.as_ref().is_ok_and(|found| *found > version) && !file_equals(overruled) {
        return Ok(None);
    }
    let backup = if file_equals(earlier) { None } else { back_up(path, version, &found, content)? };
    replace_file::replace_config(path, Some(&found), content, cman_config::has_secrets(content))?;
    Ok(backup)
}

/// Backs up a file that was never in force, because it may contain a change that the operator wants
/// to make again.
fn back_up(path: &Path, version: u64, found: &[u8], content: &[u8]) -> io::Result<Option<PathBuf>> {
    let differences = difference_text(found, content);
    if differences.is_empty() {
        return Ok(None);
    }

    let kept = replace_file::keep(path)?;
    tracing::warn!(
        "{} is replaced by version {version}, which is in force; the former text is kept in {}; \
         changes: {differences}",
        path.display(),
        kept.display()
    );
    Ok(Some(kept))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs,
        os::unix::fs::{MetadataExt, PermissionsExt},
    };

    #[test]
    fn other_users_read_the_file_until_it_receives_a_password() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.conf");
        fs::write(&path, "<cluster/>").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        // With a password, only the owner and the group may read the file. The group root may not,
        // because every file of root has it by default.
        let has_group_root = fs::metadata(&path).unwrap().gid() == 0;
        let private = if has_group_root { 0o600 } else { 0o640 };
        let version = 2;

        // The file stays private even after the password has been removed again.
        for (attribute, mode) in [("login", 0o644), ("passwd", private), ("login", private)] {
            let content = format!("<cluster><fencedevice {attribute}=\"a\"/></cluster>");
            write_unless_newer(&path, version, content.as_bytes(), None, None).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
        }
    }
}
