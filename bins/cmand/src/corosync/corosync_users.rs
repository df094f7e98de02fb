//! `uidgid.d` beside `corosync.conf`. Packages and pcs put files there that admit users and groups.

use cman_config::{EditableFile, FILE_SIZE_MAX, shown};
use cman_io::{accounts, regular_file};
use std::{collections::BTreeSet, error::Error, fs, path::Path};

/// The keys of the key map that the files in this directory stand for. What cannot be used admits
/// no user, and is logged. This waits for the disk and the name service.
pub(crate) fn read(directory: &Path) -> BTreeSet<String> {
    let entries = regular_file::if_exists(fs::read_dir(directory)).unwrap_or_else(|error| {
        tracing::warn!("{} is ignored: {error}", directory.display());
        None
    });
    let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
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
    // A client without credentials has the highest id.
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
