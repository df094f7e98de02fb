//! Writes the configuration in force to the state directory, and to the files that other programs
//! read.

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
use std::{io, path::Path};

/// The configuration in force survives a restart from now on, and other programs read it. `switch`:
/// what changed, if this is the first attempt. A removed node keeps the files that name it: a
/// quorum may need its votes after a restart.
pub(super) async fn write_files(context: &Context, switch: Option<&ActiveConfig>) {
    if context.configuration.config().node(context.startup.own_node.id).is_none() {
        return;
    }
    // Without agreement it is a file that was copied, and stays one.
    if context.configuration.state().is_agreed() {
        store_agreed(context, switch.map(|active| active.earlier)).await;
    }
    // What the cluster never agreed on may contain a change that an operator wants to repeat.
    let known = switch.filter(|active| active.earlier_agreed);
    write_operators_file(context, known.map(|active| active.earlier_content.clone())).await;
    context.write_corosync_file().await;
}

/// The next start need not wait for promises by an earlier token that have ended.
pub(super) async fn lower_longest_token(context: &Context, longest_token: &mut LongestToken) {
    if longest_token.get() == token_of(&context.configuration.config()) {
        return;
    }
    let Ok(snapshot) = context.engine.status().await else { return };
    let (in_use, promised_for) =
        (snapshot.status.token_in_use, snapshot.status.patience.promised_for);
    let Some(token) = longest_token.lower(in_use, promised_for) else { return };
    let storage = context.configuration.storage().clone();
    // A longer token on disk costs time at the next start, but is safe.
    let _stays = in_thread(move || storage.store_longest_token(token)).await;
}

/// `earlier`: the version before it.
async fn store_agreed(context: &Context, earlier: Option<u64>) {
    let storage = context.configuration.storage().clone();
    let content = context.configuration.state().file_content();
    let lineage = context.configuration.state().lineage().clone();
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

/// A newer file stays: it waits to be proposed. `earlier`: what the cluster agreed on before.
async fn write_operators_file(context: &Context, earlier: Option<Vec<u8>>) {
    let path = context.configuration.path().to_owned();
    let version = context.configuration.version();
    let content = context.configuration.state().file_content();
    let written = in_thread({
        let (path, storage) = (path.clone(), context.configuration.storage().clone());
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
    let problem = written.await.err().map(|error| {
        format!(
            "version {version} of the configuration is in force, but cannot be written to {}, \
             which other programs read: {error}",
            path.display()
        )
    });
    let problem = problem.inspect(|problem| tracing::warn!("{problem}"));
    context.configuration.state().set_file_problem(problem);
}

fn write_unless_newer(
    path: &Path,
    version: u64,
    content: &[u8],
    earlier: Option<&[u8]>,
    overruled: Option<&[u8]>,
) -> io::Result<()> {
    let Some(found) = regular_file::if_exists(regular_file::read(path, u64::MAX))? else {
        return replace_file::replace(path, None, content);
    };
    if mark::is_same_file(&found, content) {
        // A file that is read-only is still right without the mark, so that is no alarm.
        if mark::is_marked(content)
            && found != content
            && let Err(error) = replace_file::replace(path, Some(&found), content)
        {
            tracing::info!("{} is not marked as a file of a cluster: {error}", path.display());
        }
        return Ok(());
    }
    let found_version = cman_config::parse("", &found).map(|found| found.config.config_version);
    let is_found = |file: Option<&[u8]>| file.is_some_and(|it| mark::is_same_file(it, &found));
    if found_version.as_ref().is_ok_and(|found| *found > version) && !is_found(overruled) {
        return Ok(());
    }
    if !is_found(earlier) {
        keep_replaced(path, version, &found, content)?;
    }
    replace_file::replace_config(path, Some(&found), content, cman_config::has_secrets(content))
}

/// This node never ran with the file: it may contain a change that an operator wants to repeat.
fn keep_replaced(path: &Path, version: u64, found: &[u8], content: &[u8]) -> io::Result<()> {
    let differences = difference_text(found, content);
    if differences.is_empty() {
        return Ok(());
    }
    let kept = replace_file::keep(path)?;
    tracing::warn!(
        "{} is replaced by version {version}, which is in force; the former text is kept in {}; \
         changes: {differences}",
        path.display(),
        kept.display()
    );
    Ok(())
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
        let has_group_root = fs::metadata(&path).unwrap().gid() == 0;
        let private = if has_group_root { 0o600 } else { 0o640 };

        for (attribute, mode) in [("login", 0o644), ("passwd", private), ("login", private)] {
            let content = format!("<cluster><fencedevice {attribute}=\"a\"/></cluster>");
            write_unless_newer(&path, 2, content.as_bytes(), None, None).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
        }
    }
}
