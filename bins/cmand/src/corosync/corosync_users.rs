//! Reads the directory `uidgid.d` beside `corosync.conf`. Packages and pcs put files there that
//! name the users and groups which may use the daemon. Each of them becomes a key such as
//! `uidgid.config.uid.108` in the *key map*, which is the store of settings that cman offers in
//! place of corosync's `cmap`.

use cman_config::{EditableFile, FILE_SIZE_MAX, shown};
use cman_io::{accounts, regular_file};
use std::{collections::BTreeSet, error::Error, fs, path::Path};

/// Returns the keys for all files in the directory. A file or a setting that cannot be used is
/// logged and skipped. This blocks on the disk and on the name service.
pub(crate) fn read(directory: &Path) -> BTreeSet<String> {
    let entries = regular_file::if_exists(fs::read_dir(directory)).unwrap_or_else(|error| {
        tracing::warn!("{} is ignored: {error}", directory.display());
        None
    });

    let readable_entries = entries.into_iter().flatten().flatten();
    let paths = readable_entries.map(|entry| entry.path());
    let mut keys = BTreeSet::new();
    for path in paths.filter(|path| path.is_file()) {
        let settings = settings(&path).unwrap_or_else(|error| {
            tracing::warn!("{} is ignored: {error}", path.display());
            Vec::new()
        });
        for (kind, name) in settings {
            if let Some(id) = id_of(&kind, &name) {
                keys.insert(format!("uidgid.config.{kind}.{id}"));
            } else {
                tracing::warn!(
                    "{}: `{}` is ignored, expected `uid: USER` or `gid: GROUP` with a number or a \
                     name that exists",
                    path.display(),
                    shown(&format!("{kind}: {name}"))
                );
            }
        }
    }
    keys
}

/// The settings of one file, as pairs such as `("uid", "hacluster")`.
fn settings(path: &Path) -> Result<Vec<(String, String)>, Box<dyn Error>> {
    let bytes = regular_file::read(path, u64::try_from(FILE_SIZE_MAX)?)?;
    // Unlike an empty `cluster.conf`, this is no mistake: it just admits nobody.
    if bytes.trim_ascii().is_empty() {
        return Ok(Vec::new());
    }
    Ok(cman_edit::corosync_users(&EditableFile::read(&path.to_string_lossy(), &bytes)?)?)
}

fn id_of(kind: &str, name: &str) -> Option<u32> {
    let look_up = match kind {
        "uid" => accounts::user_id,
        "gid" => accounts::group_id,
        _ => return None,
    };
    // `u32::MAX` is the id of a client without credentials, which must never be admitted.
    name.parse().ok().or_else(|| look_up(name)).filter(|&id| id != u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usable_settings_of_all_files_count() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(&dir.path().join("missing")), BTreeSet::new());
        for (name, text) in [
            ("a", "# A comment.\nuidgid {\n  uid: 108\n  gid: root\n}\nuidgid {\n  uid: 109\n}\n"),
            // Only the last setting is usable. The number before it is `u32::MAX`.
            ("b", "uidgid {\n uid: no such user\n pid: 5\n uid: 4294967295\n gid: 107\n}\n"),
            ("damaged", "uidgid {\n  uid: 110\n"),
            ("other", "totem {\n  uid: 111\n}\n"),
        ] {
            fs::write(dir.path().join(name), text).unwrap();
        }

        let keys = ["gid.0", "gid.107", "uid.108", "uid.109"];
        assert_eq!(read(dir.path()), keys.map(|key| format!("uidgid.config.{key}")).into());
    }

    #[test]
    fn an_empty_file_is_no_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_eq!(settings(file.path()).unwrap(), []);
    }
}
