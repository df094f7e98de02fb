//! Keeps `corosync.conf` in step with `cluster.conf`, which is cman's own configuration.
//!
//! Tools such as pcs and crmsh only know `corosync.conf`. So the daemon generates that file from
//! the configuration in force, and the tools edit it. Their edits are *imported* into
//! `cluster.conf` when the daemon starts, and when it is asked to reload. Until then they stay in
//! `corosync.conf`. To detect edits, the daemon keeps a copy of what it generated.
//!
//! Some settings of corosync have no equivalent in cman. A new cluster is created without them, but
//! an edit that adds such a setting to an existing cluster is refused as a whole.
//!
//! Wherever `replace_file::keep` is called, it saves a backup, such as `corosync.conf.old`.

use crate::{configuration::storage::ConfigStorage, start_error::StartError};
use cman_config::{Config, EditableFile, Parsed};
use cman_edit::{
    Converted, Edited, NotConverted, apply_corosync, from_corosync, is_same_corosync,
    repeat_corosync, to_corosync,
};
use cman_io::{regular_file, replace_file};
use std::{
    fmt::Display,
    fs::{self, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

/// Every user may run the tools that show `corosync.conf`, and it contains no secret.
const PUBLIC_MODE: u32 = 0o644;
/// For the key, and for the copies in the state directory.
const PRIVATE_MODE: u32 = 0o600;
/// Far longer than the key of any cluster manager.
const KEY_BYTES_MAX: u64 = 64 << 10;
/// The first lines of the file.
const HEADER: &str = "\
# cmand writes this file from the configuration of the cluster. After a change here, run
# `corosync-cfgtool -R` on this node.
";

/// The paths of `corosync.conf`, and of the related files in the state directory.
#[derive(Clone, Debug)]
pub(crate) struct CorosyncFile {
    path: PathBuf,
    /// A copy of the last `corosync.conf` that the daemon generated.
    written_copy: PathBuf,
    /// A copy of the `corosync.conf` that existed before the daemon generated one.
    original_copy: PathBuf,
    /// The `cluster.conf` on which the nodes have agreed. A new cluster must start without it.
    agreed_config: PathBuf,
}

/// When an import happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// The daemon is starting. A tool may have set up a different cluster while it was stopped.
    Start,
    /// The daemon is running, so the node stays in its cluster.
    Running,
}

/// The result of an import.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Import {
    /// The content of `cluster.conf` before the import; `None` if there was no such file.
    old: Option<Vec<u8>>,
    /// The content afterwards. It equals `old` if the edit was refused.
    new: Vec<u8>,
    /// One sentence for each setting that has no equivalent in cman.
    pub(crate) unsupported: Vec<String>,
}

impl CorosyncFile {
    pub(crate) fn new(path: &Path, state_dir: &Path) -> Self {
        Self {
            path: path.to_owned(),
            written_copy: state_dir.join("corosync.conf"),
            original_copy: state_dir.join("corosync.conf.first"),
            agreed_config: ConfigStorage::new(state_dir).agreed_path(),
        }
    }

    /// Imports the edits of `corosync.conf` into the `cluster.conf` at `config`, which is created
    /// if it does not exist. Returns `None` if there was nothing to import or to refuse.
    pub(crate) fn import(&self, config: &Path, moment: Moment) -> Result<Option<Import>, String> {
        // `found` is `corosync.conf` as it is now, and `written` is what the daemon last generated.
        // Below, `present` is `cluster.conf`.
        let Some(found) = read(&self.path).map_err(error_text)? else { return Ok(None) };
        let written = read(&self.written_copy).map_err(error_text)?;
        if written.as_ref() == Some(&found) {
            return Ok(None);
        }

        let present = read(config).map_err(error_text)?;
        let edited = self.parse(&found)?;
        // The daemon always writes a version. A file without one comes from a tool that has set up
        // a new cluster while the daemon was stopped.
        let is_replaced_by_new_cluster =
            written.is_some() && moment == Moment::Start && !has_version(&edited);
        let is_new_cluster = present.is_none() || is_replaced_by_new_cluster;
        let (new, unsupported) = match (&present, written) {
            _ if is_new_cluster => {
                let converted = self.convert(&edited)?;
                if present.is_some() {
                    replace_file::keep(config).map_err(error_text)?;
                }
                converted
            }
            (Some(present), Some(written)) => {
                let file = EditableFile::read(&config.to_string_lossy(), present);
                let file = file.map_err(error_text)?;
                let written = self.parse(&written)?;
                let merged = apply_corosync(&file, &written, &edited).map_err(error_text)?;
                let unsupported = self.newly_unsupported(merged.notes);
                // The other nodes refuse an edit with an unsupported setting, so no part of it may
                // come into force here.
                let new = if unsupported.is_empty() { merged.bytes } else { present.clone() };
                (new, unsupported)
            }
            // The daemon has never generated the file, so it is left over from corosync. `write`
            // will back it up and replace it.
            _ => return Ok(None),
        };

        let is_changed = present.as_ref() != Some(&new);
        if is_changed {
            let has_secrets = cman_config::has_secrets(&new);
            let written =
                replace_file::replace_config(config, present.as_deref(), &new, has_secrets);
            written.map_err(|error| format!("cannot write {}: {error}", config.display()))?;
        }
        // What the daemon has generated belongs to the old cluster. The tool's file is the new
        // original.
        if is_new_cluster {
            // The old cluster stays usable until the file of the new one has been written.
            if present.is_some() {
                remove(&self.agreed_config).map_err(error_text)?;
            }
            remove(&self.written_copy).map_err(error_text)?;
            replace_file::write(&self.original_copy, &found, PRIVATE_MODE).map_err(error_text)?;
        }

        if !is_changed && unsupported.is_empty() {
            return Ok(None);
        }
        Ok(Some(Import { old: present, new, unsupported }))
    }

    /// Imports edits before the daemon reads its configuration. An edit that cannot be used is
    /// logged and undone. This fails only if the node is left without a cluster to join.
    pub(crate) fn take_over_at_start(&self, config: &Path) -> Result<(), StartError> {
        let path = self.path.display();
        let no_cluster = |problem| StartError::CorosyncFile {
            config: config.to_owned(),
            corosync_conf: self.path.clone(),
            problem,
        };

        if self.was_removed() {
            let removed = "a tool removed it, as `pcs cluster destroy` does";
            let problem = match self.leave_cluster(config) {
                Ok(()) => removed.to_owned(),
                Err(error) => {
                    format!("{removed}, and the old cluster is still configured: {error}")
                }
            };
            return Err(no_cluster(problem));
        }

        match self.import(config, Moment::Start) {
            Ok(None) => {}
            // `cluster.conf` is unchanged, so the whole edit was refused.
            Ok(Some(Import { old, new, unsupported })) if old.as_ref() == Some(&new) => {
                self.refuse(&format!("is not used: {}", unsupported.join("; ")));
            }
            // The edit was imported. Only a new cluster can have unsupported settings here.
            Ok(Some(Import { unsupported, .. })) => {
                tracing::info!("{path} was taken over into {}", config.display());
                if !unsupported.is_empty() {
                    self.refuse(&format!("was only partly imported: {}", unsupported.join("; ")));
                }
            }
            Err(problem) if config.exists() => self.refuse(&format!("is not used: {problem}")),
            Err(problem) => return Err(no_cluster(problem)),
        }
        Ok(())
    }

    /// Logs why an edit is refused, and undoes it.
    fn refuse(&self, why: &str) {
        let path = self.path.display();
        tracing::warn!("{path} {why}");
        if let Err(error) = self.restore() {
            tracing::warn!("{path} cannot be restored: {error}");
        }
    }

    /// Leaves out the unsupported settings that the original file had already. Some tools, such as
    /// `pvecm`, write those again with every edit, which must not make every edit fail. Each
    /// sentence begins with the name of its setting.
    fn newly_unsupported(&self, mut sentences: Vec<String>) -> Vec<String> {
        let original = read(&self.original_copy).ok().flatten();
        let original = original.and_then(|bytes| from_corosync(&self.parse(&bytes).ok()?).ok());
        let known = original.map(|original| original.not_converted).unwrap_or_default();

        sentences.retain(|sentence| {
            let is_about = |setting: &str| {
                sentence.strip_prefix(setting).is_some_and(|reason| reason.starts_with(' '))
            };
            !known.iter().any(|known| is_about(&known.setting))
        });
        sentences
    }

    /// Whether a tool has taken this machine out of its cluster. Such a tool deletes both
    /// `corosync.conf` and the key, whereas uninstalling the corosync package leaves the key.
    fn was_removed(&self) -> bool {
        let directory = self.path.parent();
        self.written_copy.exists()
            && directory.is_some_and(Path::exists)
            && !self.path.exists()
            && !self.authkey().is_symlink()
            && !self.authkey().exists()
    }

    /// Forgets the cluster. Its `cluster.conf` is kept under another name.
    fn leave_cluster(&self, config: &Path) -> io::Result<()> {
        if config.exists() {
            replace_file::keep(config)?;
            fs::remove_file(config)?;
        }
        remove(&self.agreed_config)?;
        fs::remove_file(&self.written_copy)
    }

    fn parse(&self, bytes: &[u8]) -> Result<EditableFile, String> {
        EditableFile::read(&self.path.to_string_lossy(), bytes).map_err(error_text)
    }

    /// Converts the file for a new cluster, and installs its key. Returns the text of
    /// `cluster.conf`, and the unsupported settings.
    fn convert(&self, edited: &EditableFile) -> Result<(Vec<u8>, Vec<String>), String> {
        // If this node is being added to a cluster, the members have a `cluster.conf` with the same
        // version but with more in it, such as fence devices. So the version is left out. This node
        // then has the oldest version, and receives the members' configuration.
        let lines = edited.text().lines().filter(|line| !is_version(line));
        let edited = self.parse(lines.collect::<Vec<_>>().join("\n").as_bytes())?;

        let Converted { text: new, not_converted } = from_corosync(&edited).map_err(error_text)?;
        let parsed = cman_config::parse(edited.name(), new.as_bytes());
        let Parsed { config, .. } = parsed.map_err(error_text)?;
        self.import_key(&config)?;
        Ok((new.into_bytes(), not_converted.iter().map(unsupported_text).collect()))
    }

    /// A tool that adds a node always sends the key to `authkey`. This copies it to the key file
    /// that the configuration names, if that is another file.
    fn import_key(&self, config: &Config) -> Result<(), String> {
        let sent = self.authkey();
        let elsewhere = config.keyfile.as_ref().filter(|&path| config.encryption && *path != sent);
        let Some(path) = elsewhere.filter(|_| sent.exists()) else { return Ok(()) };

        let cannot_write = |error| format!("cannot write {}: {error}", path.display());
        let key = regular_file::read(&sent, KEY_BYTES_MAX).map_err(error_text)?;
        if has_content(path, &key) {
            return Ok(());
        }

        if path.exists() {
            // The existing key belongs to an earlier cluster.
            replace_file::keep(path).map_err(cannot_write)?;
        }
        replace_file::write(path, &key, PRIVATE_MODE).map_err(cannot_write)
    }

    /// Generates the file from `content`, which is the `cluster.conf` in force. Edits that have not
    /// been imported yet are preserved where possible. `key` is the key file of the cluster. This
    /// fails if a tool changes the file at the same moment.
    pub(crate) fn write(&self, content: &[u8], key: Option<&Path>) -> io::Result<()> {
        if self.path.parent().is_none_or(|directory| !directory.exists()) {
            // No tool that reads it is installed.
            return Ok(());
        }

        // `found` is the file as it is now, `written` is what the daemon generated last time, and
        // `text` is what it generates now.
        let found = read(&self.path)?;
        let written = read(&self.written_copy)?;
        let in_force = EditableFile::read("cluster.conf", content).map_err(io::Error::other)?;
        let text = corosync_text(&in_force, found.as_deref())?;

        let new = match (&found, &written) {
            // No tool has edited the file.
            (Some(found), Some(written)) if found == written => text.clone(),
            // A tool has edited the file, and the configuration is unchanged.
            (Some(found), Some(written))
                if corosync_text(&in_force, Some(written))? == *written =>
            {
                found.clone()
            }
            // The daemon generates the file for the first time.
            (Some(found), None) => {
                replace_file::write(&self.original_copy, found, PRIVATE_MODE)?;
                self.with_pending_edit(&text, None, found)?
            }
            // Both the file and the configuration have changed.
            (Some(found), written) => self.with_pending_edit(&text, written.as_deref(), found)?,
            (None, _) => text.clone(),
        };

        if found.as_ref() != Some(&new) {
            self.replace(found.as_deref(), &new)?;
        }
        if written.as_ref() != Some(&text) {
            replace_file::write(&self.written_copy, &text, PRIVATE_MODE)?;
        }
        key.map_or(Ok(()), |key| self.link_key(key))
    }

    /// Applies a tool's edit, which is the difference between `written` and `found`, to the newly
    /// generated `text`. If that is impossible, this backs up the edited file and returns `text`.
    fn with_pending_edit(
        &self,
        text: &[u8],
        written: Option<&[u8]>,
        found: &[u8],
    ) -> io::Result<Vec<u8>> {
        if let (Ok(new), Ok(edited)) = (self.parse(text), self.parse(found)) {
            if is_same_corosync(&new, &edited) {
                return Ok(text.to_owned());
            }
            let written = written.and_then(|written| self.parse(written).ok());
            let repeat = |written| repeat_corosync(&new, &written, &edited).ok();
            if let Some(Edited { bytes, notes, .. }) = written.and_then(repeat)
                && self.newly_unsupported(notes).is_empty()
            {
                let repeated = String::from_utf8_lossy(&bytes);
                return Ok(with_uuid(&format!("{HEADER}{repeated}"), Some(found)).into_bytes());
            }
        }

        replace_file::keep(&self.path)?;
        Ok(text.to_owned())
    }

    /// Undoes a refused edit: backs up the edited file, and restores what the daemon generated.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let found = read(&self.path)?;
        let written = read(&self.written_copy)?;
        let Some(written) = written.filter(|written| found.as_ref() != Some(written)) else {
            return Ok(());
        };
        if found.is_some() {
            replace_file::keep(&self.path)?;
        }
        self.replace(found.as_deref(), &written)
    }

    fn replace(&self, found: Option<&[u8]>, new: &[u8]) -> io::Result<()> {
        replace_file::replace(&self.path, found, new)?;
        fs::set_permissions(&self.path, Permissions::from_mode(PUBLIC_MODE))
    }

    /// Makes `authkey` a symbolic link to the cluster's key, because the tools copy `authkey` to
    /// each new node.
    fn link_key(&self, key: &Path) -> io::Result<()> {
        let link = self.authkey();
        match fs::read_link(&link) {
            // `authkey` is the cluster's key file itself.
            _ if link == key => Ok(()),
            Ok(found) if found == key => Ok(()),
            Ok(_) => fs::remove_file(&link).and_then(|()| symlink(key, &link)),
            Err(error) if error.kind() == ErrorKind::NotFound => symlink(key, &link),
            // `authkey` is a regular file with a copy of the key, which would be out of date after
            // a key rotation.
            Err(_) if fs::read(key).is_ok_and(|key| has_content(&link, &key)) => {
                fs::remove_file(&link).and_then(|()| symlink(key, &link))
            }
            // It is the key of another cluster manager.
            Err(_) => Ok(()),
        }
    }

    /// The directory with the files that admit users and groups.
    pub(crate) fn users_dir(&self) -> PathBuf {
        self.path.with_file_name("uidgid.d")
    }

    fn authkey(&self) -> PathBuf {
        self.path.with_file_name("authkey")
    }
}

impl Import {
    /// Restores `cluster.conf` after the cluster has refused the new content. This fails if the
    /// file has been changed meanwhile.
    pub(crate) fn revert(&self, config: &Path) -> io::Result<()> {
        match &self.old {
            Some(old) => replace_file::replace(config, Some(&self.new), old),
            None => fs::remove_file(config),
        }
    }
}

/// Removes a file if it exists.
fn remove(path: &Path) -> io::Result<()> {
    regular_file::if_exists(fs::remove_file(path)).map(drop)
}

fn has_content(path: &Path, content: &[u8]) -> bool {
    regular_file::read(path, KEY_BYTES_MAX).is_ok_and(|found| found == content)
}

/// Generates the `corosync.conf` for a configuration. It keeps the `cluster_uuid` of `file`.
fn corosync_text(config: &EditableFile, file: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let converted = to_corosync(config).map_err(io::Error::other)?;
    Ok(with_uuid(&format!("{HEADER}{}", converted.text), file).into_bytes())
}

/// Copies the `cluster_uuid` line from `found`, if it has one. pcs identifies the cluster by it.
fn with_uuid(new: &str, found: Option<&[u8]>) -> String {
    let found = String::from_utf8_lossy(found.unwrap_or_default());
    let uuid = found.lines().find(|line| line.trim_start().starts_with("cluster_uuid"));
    uuid.map_or_else(
        || new.to_owned(),
        |uuid| new.replacen("totem {\n", &format!("totem {{\n    {}\n", uuid.trim()), 1),
    )
}

/// The daemon always writes a `config_version`, and a tool that sets up a new cluster does not. So
/// this tells an edited file from the file of a new cluster.
fn has_version(file: &EditableFile) -> bool {
    file.text().lines().any(is_version)
}

fn is_version(line: &str) -> bool {
    line.trim_start().starts_with("config_version")
}

fn unsupported_text(NotConverted { setting, reason }: &NotConverted) -> String {
    format!("{setting} {reason}")
}

fn error_text(error: impl Display) -> String {
    error.to_string().trim_end().to_owned()
}

/// Reads a file if it exists.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let limit = u64::try_from(cman_config::FILE_SIZE_MAX).unwrap_or(u64::MAX);
    let found = regular_file::if_exists(regular_file::read(path, limit));
    found.map_err(|error| io::Error::other(format!("cannot read {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    const CLUSTER: &str = "<cluster name=\"lab\" config_version=\"7\"><clusternodes>\
                           <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes><fencedevices/>\
                           </cluster>";

    /// A node with `/etc/cluster/cluster.conf`, `/etc/corosync` and a state directory.
    struct Machine {
        dir: TempDir,
        file: CorosyncFile,
    }

    impl Machine {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            for name in ["cluster", "corosync", "state"] {
                fs::create_dir(dir.path().join(name)).unwrap();
            }
            let conf = dir.path().join("corosync/corosync.conf");
            Self { file: CorosyncFile::new(&conf, &dir.path().join("state")), dir }
        }

        /// A node whose daemon has generated `corosync.conf` from [`CLUSTER`].
        fn configured() -> Self {
            let machine = Self::new();
            fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
            machine.file.write(CLUSTER.as_bytes(), None).unwrap();
            machine
        }

        fn path(&self, name: &str) -> PathBuf {
            self.dir.path().join(name)
        }

        fn text(&self, name: &str) -> String {
            fs::read_to_string(self.path(name)).unwrap()
        }

        fn import(&self) -> Result<Option<Import>, String> {
            self.file.import(&self.path("cluster/cluster.conf"), Moment::Start)
        }

        /// Changes `corosync.conf` as a tool does.
        fn edit(&self, old: &str, new: &str) {
            let text = self.text("corosync/corosync.conf");
            assert!(text.contains(old), "{text}");
            fs::write(self.path("corosync/corosync.conf"), text.replace(old, new)).unwrap();
        }
    }

    #[test]
    fn an_edit_is_imported_once() {
        let machine = Machine::configured();
        assert_eq!(machine.import(), Ok(None));

        machine.edit("token: 1800", "token: 2500\n    cluster_uuid: 7f");
        let import = machine.import().unwrap().unwrap();
        let changed = machine.text("cluster/cluster.conf");
        assert!(changed.contains("config_version=\"8\"") && changed.contains("<fencedevices/>"));
        assert!(changed.contains("<totem token=\"2500\"/>"), "{changed}");

        machine.file.write(changed.as_bytes(), None).unwrap();
        assert!(!machine.path("corosync/corosync.conf.old").exists(), "it meant the same");
        assert!(machine.text("corosync/corosync.conf").contains("    cluster_uuid: 7f\n"));
        assert_eq!(machine.import(), Ok(None));

        import.revert(&machine.path("cluster/cluster.conf")).unwrap();
        assert_eq!(machine.text("cluster/cluster.conf"), CLUSTER);
    }

    #[test]
    fn a_refused_change_is_kept_beside_the_file() {
        let machine = Machine::configured();
        machine.edit("token: 1800", "token: 1800\n    consensus: 9000");

        let Import { unsupported, .. } = machine.import().unwrap().unwrap();
        assert_eq!(unsupported, ["totem.consensus is not needed: it follows from the token"]);
        assert_eq!(machine.text("cluster/cluster.conf"), CLUSTER);

        machine.file.restore().unwrap();
        assert!(machine.text("corosync/corosync.conf.old").contains("consensus: 9000"));
        assert_eq!(machine.import(), Ok(None));
    }

    #[test]
    fn a_start_imports_no_part_of_a_refused_edit() {
        let machine = Machine::new();
        let config = machine.path("cluster/cluster.conf");
        fs::write(&config, CLUSTER).unwrap();
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        let written = machine.text("corosync/corosync.conf");

        machine.edit("token: 1800", "token: 2500\n    consensus: 9000");
        machine.file.take_over_at_start(&config).unwrap();
        assert_eq!(machine.text("cluster/cluster.conf"), CLUSTER);
        assert_eq!(machine.text("corosync/corosync.conf"), written);
        assert!(machine.text("corosync/corosync.conf.old").contains("token: 2500"));
    }

    #[test]
    fn an_edit_survives_regeneration_until_it_is_imported() {
        let machine = Machine::configured();
        machine.edit("token: 1800", "token: 2500\n    consensus: 9000");
        let edited = machine.text("corosync/corosync.conf");
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        assert_eq!(machine.text("corosync/corosync.conf"), edited, "the cluster is as before");

        // The cluster gets a second node while a supported edit is still pending.
        machine.edit("\n    consensus: 9000", "");
        let node = "<clusternode name=\"n2\" nodeid=\"2\"/></clusternodes>";
        let next = CLUSTER.replace("\"7\"", "\"8\"").replace("</clusternodes>", node);
        fs::write(machine.path("cluster/cluster.conf"), &next).unwrap();
        machine.file.write(next.as_bytes(), None).unwrap();
        let both = machine.text("corosync/corosync.conf");
        assert!(both.contains("token: 2500") && both.contains("n2"), "{both}");
        machine.import().unwrap().unwrap();
        let imported = machine.text("cluster/cluster.conf");
        assert!(imported.contains("config_version=\"9\"") && imported.contains("2500"));
        assert!(imported.contains("n2"), "{imported}");
    }

    /// `pvecm` keeps a file of its own, and never uses what the daemon writes.
    #[test]
    fn a_tool_may_keep_settings_without_an_equivalent() {
        let machine = Machine::new();
        let file = |nodes: u32| {
            let node = |id| format!("node {{\nname: n{id}\nnodeid: {id}\nring0_addr: n{id}\n}}\n");
            let nodes: String = (1..=nodes).map(node).collect();
            format!(
                "logging {{\ndebug: off\n}}\nnodelist {{\n{nodes}}}\ntotem {{\ncluster_name: a\n\
                 config_version: 1\nip_version: ipv4-6\nlink_mode: passive\nsecauth: on\n}}\n"
            )
        };
        fs::write(machine.path("corosync/corosync.conf"), file(1)).unwrap();
        machine.import().unwrap().unwrap();
        let config = machine.text("cluster/cluster.conf");
        machine.file.write(config.as_bytes(), None).unwrap();

        fs::write(machine.path("corosync/corosync.conf"), file(3)).unwrap();
        assert_eq!(machine.import().unwrap().unwrap().unsupported, [""; 0]);
        assert!(machine.text("cluster/cluster.conf").contains("\"n3\""));
    }

    /// A tool that adds a node sends it a member's `corosync.conf` and `authkey`. Here the
    /// configuration names another path for the key.
    #[test]
    fn a_new_node_receives_file_and_key() {
        let member = Machine::new();
        let key = member.path("cluster/cman.key");
        fs::write(&key, "key").unwrap();
        member.file.write(CLUSTER.as_bytes(), Some(&key)).unwrap();
        assert_eq!(member.text("corosync/authkey"), "key");

        let machine = Machine::new();
        let key = machine.path("cluster/cman.key").display().to_string();
        let sent = member.text("corosync/corosync.conf").replace("/etc/cluster/cman.key", &key);
        fs::write(machine.path("corosync/corosync.conf"), sent).unwrap();
        fs::write(machine.path("corosync/authkey"), "key").unwrap();
        fs::write(&key, "of an earlier cluster").unwrap();
        machine.import().unwrap().unwrap();
        assert_eq!(machine.text("cluster/cman.key"), "key");

        machine.file.write(CLUSTER.as_bytes(), Some(key.as_ref())).unwrap();
        fs::write(&key, "next").unwrap();
        assert_eq!(machine.text("corosync/authkey"), "next", "it follows the key");
        let config = machine.text("cluster/cluster.conf");
        let parsed = cman_config::parse("cluster.conf", config.as_bytes()).unwrap();
        // The member's version 7 was left out, so the new node starts with version 1.
        assert_eq!((parsed.config.config_version, parsed.config.nodes.len()), (1, 1));
    }

    #[test]
    fn the_file_of_another_cluster_manager_is_kept() {
        let machine = Machine::new();
        fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
        fs::write(machine.path("corosync/corosync.conf"), "totem {\n cluster_name: old\n}\n")
            .unwrap();
        assert_eq!(machine.import(), Ok(None));
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        assert!(machine.text("corosync/corosync.conf.old").contains("cluster_name: old"));
    }

    #[test]
    fn no_directory_is_made_for_the_file() {
        let machine = Machine::new();
        fs::remove_dir(machine.path("corosync")).unwrap();
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        assert!(!machine.path("corosync").exists());
    }

    #[test]
    fn a_destroyed_cluster_is_forgotten_at_the_next_start() {
        let machine = Machine::new();
        let config = machine.path("cluster/cluster.conf");
        fs::write(&config, CLUSTER).unwrap();
        fs::write(machine.path("cluster/cman.key"), "key").unwrap();
        let write = |machine: &Machine| {
            let key = machine.path("cluster/cman.key");
            machine.file.write(CLUSTER.as_bytes(), Some(&key)).unwrap();
        };
        write(&machine);

        // The package of corosync is removed, but no tool has removed the key.
        fs::remove_file(machine.path("corosync/corosync.conf")).unwrap();
        machine.file.take_over_at_start(&config).unwrap();
        assert_eq!(machine.text("cluster/cluster.conf"), CLUSTER);
        write(&machine);

        // `pcs cluster destroy` removes both files.
        for name in ["corosync.conf", "authkey"] {
            fs::remove_file(machine.path("corosync").join(name)).unwrap();
        }
        let error = machine.file.take_over_at_start(&config).unwrap_err();
        assert!(error.must_not_join() && error.to_string().contains("destroy"), "{error}");
        assert!(!config.exists());
        assert_eq!(machine.text("cluster/cluster.conf.old"), CLUSTER);

        // The next cluster begins as on a new machine.
        fs::write(&config, CLUSTER).unwrap();
        machine.file.take_over_at_start(&config).unwrap();
        assert!(config.exists());
    }

    #[test]
    fn a_new_cluster_replaces_the_old_one() {
        let machine = Machine::new();
        fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
        fs::write(machine.path("state/cluster.conf"), CLUSTER).unwrap();
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();

        // A tool that sets up a new cluster writes no version.
        machine.edit("    config_version: 7\n", "");
        machine.import().unwrap().unwrap();
        assert!(machine.text("cluster/cluster.conf").contains("config_version=\"1\""));
        assert_eq!(machine.text("cluster/cluster.conf.old"), CLUSTER);
        assert!(!machine.path("state/cluster.conf").exists(), "the cluster has not agreed yet");
    }
}
