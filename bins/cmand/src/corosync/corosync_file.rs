//! `corosync.conf`, which pcs, crmsh and similar tools show and change.
//!
//! The daemon writes this file from the configuration in force. What a tool changes there is taken
//! over into `cluster.conf` when the daemon starts, and when it is asked to read that file again.
//! Until then the change stays in the file. A copy in the state directory shows whether the file
//! was changed.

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

/// Every user may run the tools that show it. It contains no secret.
const MODE: u32 = 0o644;
const KEY_MODE: u32 = 0o600;
/// Far longer than the key of any cluster manager.
const KEY_BYTES_MAX: u64 = 64 << 10;
/// The first lines of the file.
const HEADER: &str = "\
# cmand writes this file from the configuration of the cluster. After a change here, run
# `corosync-cfgtool -R` on this node.
";

/// The file, and copies in the state directory.
#[derive(Clone, Debug)]
pub(crate) struct CorosyncFile {
    path: PathBuf,
    /// What the daemon wrote there.
    written: PathBuf,
    /// What was there first. Some tools keep its settings without an equivalent.
    first: PathBuf,
    /// What the nodes have agreed on: nothing yet in a new cluster.
    agreed: PathBuf,
}

/// When changes are taken over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// The daemon starts, perhaps in another cluster.
    Start,
    /// The node belongs to a cluster.
    Running,
}

/// A `cluster.conf` with changes that were made in `corosync.conf`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TakenOver {
    /// The content before; `None` if there was no file.
    old: Option<Vec<u8>>,
    new: Vec<u8>,
    /// What has no equivalent, one sentence each. A new cluster does without that, and a change is
    /// refused as a whole.
    pub(crate) lost: Vec<String>,
}

impl CorosyncFile {
    pub(crate) fn new(path: &Path, state_dir: &Path) -> Self {
        let in_state_dir = |name| state_dir.join(name);
        let (written, first) = (in_state_dir("corosync.conf"), in_state_dir("corosync.conf.first"));
        let agreed = ConfigStorage::new(state_dir).agreed_path();
        Self { path: path.to_owned(), written, first, agreed }
    }

    /// Takes changes over into the `cluster.conf` at `config`, or makes that file if there is none.
    /// Returns nothing if nothing was changed.
    ///
    /// # Errors
    /// The files cannot be used. Nothing has changed then.
    pub(crate) fn take_over(
        &self,
        config: &Path,
        moment: Moment,
    ) -> Result<Option<TakenOver>, String> {
        let Some(found) = read(&self.path).map_err(text)? else { return Ok(None) };
        let written = read(&self.written).map_err(text)?;
        if written.as_ref() == Some(&found) {
            return Ok(None);
        }
        let (present, edited) = (read(config).map_err(text)?, self.file(&found)?);
        let is_new_cluster = present.is_none()
            || written.is_some() && moment == Moment::Start && !has_version(&edited);
        let (new, lost) = match (&present, written) {
            _ if is_new_cluster => {
                let converted = self.convert(&edited)?;
                if present.is_some() {
                    replace_file::keep(config).map_err(text)?;
                    remove(&self.agreed).map_err(text)?;
                }
                converted
            }
            (Some(present), Some(written)) => {
                let file = EditableFile::read(&config.to_string_lossy(), present);
                let (file, written) = (file.map_err(text)?, self.file(&written)?);
                let merged = apply_corosync(&file, &written, &edited).map_err(text)?;
                let lost = self.new_losses(merged.notes);
                // The other nodes refuse this change, so no part of it may come into force.
                (if lost.is_empty() { merged.bytes } else { present.clone() }, lost)
            }
            // The file is older than this daemon, and `write` keeps it.
            _ => return Ok(None),
        };
        let is_changed = present.as_ref() != Some(&new);
        if is_changed {
            let has_secrets = cman_config::has_secrets(&new);
            let written =
                replace_file::replace_config(config, present.as_deref(), &new, has_secrets);
            written.map_err(|error| format!("cannot write {}: {error}", config.display()))?;
        }
        if is_new_cluster {
            remove(&self.written).map_err(text)?;
            replace_file::write(&self.first, &found, KEY_MODE).map_err(text)?;
        }
        let taken_over = TakenOver { old: present, new, lost };
        Ok(Some(taken_over).filter(|it| is_changed || !it.lost.is_empty()))
    }

    /// The same before the daemon reads its configuration.
    ///
    /// # Errors
    /// This file cannot be used, and there is no other.
    pub(crate) fn take_over_at_start(&self, config: &Path) -> Result<(), StartError> {
        let path = self.path.display();
        let no_cluster = |problem| {
            let (config, corosync_conf) = (config.to_owned(), self.path.clone());
            StartError::CorosyncFile { config, corosync_conf, problem }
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
        match self.take_over(config, Moment::Start) {
            Ok(None) => {}
            Ok(Some(TakenOver { old, new, lost })) if old.as_ref() == Some(&new) => {
                self.refuse(&format!("is not used: {}", lost.join("; ")));
            }
            Ok(Some(TakenOver { lost, .. })) => {
                tracing::info!("{path} was taken over into {}", config.display());
                if !lost.is_empty() {
                    self.refuse(&format!("was only partly imported: {}", lost.join("; ")));
                }
            }
            Err(problem) if config.exists() => self.refuse(&format!("is not used: {problem}")),
            Err(problem) => return Err(no_cluster(problem)),
        }
        Ok(())
    }

    fn refuse(&self, why: &str) {
        let path = self.path.display();
        tracing::warn!("{path} {why}");
        if let Err(error) = self.restore() {
            tracing::warn!("{path} cannot be restored: {error}");
        }
    }

    /// Those of these losses that the first file did not have.
    fn new_losses(&self, mut losses: Vec<String>) -> Vec<String> {
        let first = read(&self.first).ok().flatten();
        let first = first.and_then(|first| from_corosync(&self.file(&first).ok()?).ok());
        let known = first.map(|first| first.not_converted).unwrap_or_default();
        losses.retain(|loss| {
            let is_of = |setting: &str| {
                loss.strip_prefix(setting).is_some_and(|reason| reason.starts_with(' '))
            };
            !known.iter().any(|known| is_of(&known.setting))
        });
        losses
    }

    /// Whether a tool has taken this machine out of its cluster: it removes this file and the key.
    /// A package that is removed leaves the key.
    fn was_removed(&self) -> bool {
        let directory = self.path.parent();
        self.written.exists()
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
        remove(&self.agreed)?;
        fs::remove_file(&self.written)
    }

    fn file(&self, bytes: &[u8]) -> Result<EditableFile, String> {
        EditableFile::read(&self.path.to_string_lossy(), bytes).map_err(text)
    }

    /// The text of a new `cluster.conf`, and what it lacks. Its key is in place afterwards.
    fn convert(&self, edited: &EditableFile) -> Result<(Vec<u8>, Vec<String>), String> {
        // The cluster may have the same version, with what this file lacks, such as fence devices.
        // A node with the oldest version receives that.
        let lines = edited.text().lines().filter(|line| !is_version(line));
        let edited = self.file(lines.collect::<Vec<_>>().join("\n").as_bytes())?;
        let Converted { text: new, not_converted } = from_corosync(&edited).map_err(text)?;
        let parsed = cman_config::parse(edited.name(), new.as_bytes());
        let Parsed { config, .. } = parsed.map_err(text)?;
        self.take_over_key(&config)?;
        Ok((new.into_bytes(), not_converted.iter().map(loss_text).collect()))
    }

    /// A tool that adds a node sends the key to the usual place, wherever the others have it.
    fn take_over_key(&self, config: &Config) -> Result<(), String> {
        let sent = self.authkey();
        let elsewhere = config.keyfile.as_ref().filter(|&path| config.encryption && *path != sent);
        let Some(path) = elsewhere.filter(|_| sent.exists()) else { return Ok(()) };
        let cannot_write = |error| format!("cannot write {}: {error}", path.display());
        let key = regular_file::read(&sent, KEY_BYTES_MAX).map_err(text)?;
        if has_content(path, &key) {
            return Ok(());
        }
        if path.exists() {
            // It is that of an earlier cluster.
            replace_file::keep(path).map_err(cannot_write)?;
        }
        replace_file::write(path, &key, KEY_MODE).map_err(cannot_write)
    }

    /// Writes the file for the configuration in force. `key` is the key file of the cluster.
    ///
    /// # Errors
    /// The system refuses, or a tool changes the file at this moment.
    pub(crate) fn write(&self, content: &[u8], key: Option<&Path>) -> io::Result<()> {
        if self.path.parent().is_none_or(|directory| !directory.exists()) {
            // No tool that reads it is installed.
            return Ok(());
        }
        let (found, written) = (read(&self.path)?, read(&self.written)?);
        let in_force = EditableFile::read("cluster.conf", content).map_err(io::Error::other)?;
        let text = corosync_text(&in_force, found.as_deref())?;
        let new = match (&found, &written) {
            (Some(found), Some(written)) if found == written => text.clone(),
            // The configuration is as before, so only a tool has changed something.
            (Some(found), Some(written))
                if corosync_text(&in_force, Some(written))? == *written =>
            {
                found.clone()
            }
            (Some(found), None) => {
                replace_file::write(&self.first, found, KEY_MODE)?;
                self.with_change(&text, None, found)?
            }
            (Some(found), written) => self.with_change(&text, written.as_deref(), found)?,
            (None, _) => text.clone(),
        };
        if found.as_ref() != Some(&new) {
            self.replace(found.as_deref(), &new)?;
        }
        if written.as_ref() != Some(&text) {
            replace_file::write(&self.written, &text, KEY_MODE)?;
        }
        key.map_or(Ok(()), |key| self.link_key(key))
    }

    /// The new text of the file, with the change of a tool that has not asked the daemon yet to
    /// read it. What cannot be repeated is kept under another name.
    fn with_change(
        &self,
        text: &[u8],
        written: Option<&[u8]>,
        found: &[u8],
    ) -> io::Result<Vec<u8>> {
        if let (Ok(new), Ok(edited)) = (self.file(text), self.file(found)) {
            if is_same_corosync(&new, &edited) {
                return Ok(text.to_owned());
            }
            let written = written.and_then(|written| self.file(written).ok());
            let repeat = |written| repeat_corosync(&new, &written, &edited).ok();
            if let Some(Edited { bytes, notes, .. }) = written.and_then(repeat)
                && self.new_losses(notes).is_empty()
            {
                let repeated = String::from_utf8_lossy(&bytes);
                return Ok(with_uuid(&format!("{HEADER}{repeated}"), Some(found)).into_bytes());
            }
        }
        replace_file::keep(&self.path)?;
        Ok(text.to_owned())
    }

    /// Replaces a change that was refused with what the daemon wrote. The change is kept under
    /// another name.
    ///
    /// # Errors
    /// The system refuses, or a tool changes the file at this moment.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let (found, written) = (read(&self.path)?, read(&self.written)?);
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
        fs::set_permissions(&self.path, Permissions::from_mode(MODE))
    }

    /// The tools copy this file to a new node.
    fn link_key(&self, key: &Path) -> io::Result<()> {
        let link = self.authkey();
        match fs::read_link(&link) {
            _ if link == key => Ok(()),
            Ok(found) if found == key => Ok(()),
            Ok(_) => fs::remove_file(&link).and_then(|()| symlink(key, &link)),
            Err(error) if error.kind() == ErrorKind::NotFound => symlink(key, &link),
            // A tool sent this copy, which would not follow the next change of the key.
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

impl TakenOver {
    /// Restores the file after the cluster refused the new content.
    ///
    /// # Errors
    /// The system refuses, or the file was changed meanwhile.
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

/// The `corosync.conf` for a configuration, with the id of the cluster that the file has.
fn corosync_text(config: &EditableFile, file: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let converted = to_corosync(config).map_err(io::Error::other)?;
    Ok(with_uuid(&format!("{HEADER}{}", converted.text), file).into_bytes())
}

/// Adds the line with the id by which pcs knows the cluster, if the file has one.
fn with_uuid(new: &str, found: Option<&[u8]>) -> String {
    let found = String::from_utf8_lossy(found.unwrap_or_default());
    let uuid = found.lines().find(|line| line.trim_start().starts_with("cluster_uuid"));
    uuid.map_or_else(
        || new.to_owned(),
        |uuid| new.replacen("totem {\n", &format!("totem {{\n    {}\n", uuid.trim()), 1),
    )
}

/// Whether this is the file that the daemon wrote, perhaps with changes. Tools that make another
/// cluster write none.
fn has_version(file: &EditableFile) -> bool {
    file.text().lines().any(is_version)
}

fn is_version(line: &str) -> bool {
    line.trim_start().starts_with("config_version")
}

fn loss_text(NotConverted { setting, reason }: &NotConverted) -> String {
    format!("{setting} {reason}")
}

fn text(error: impl Display) -> String {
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

        fn path(&self, name: &str) -> PathBuf {
            self.dir.path().join(name)
        }

        fn text(&self, name: &str) -> String {
            fs::read_to_string(self.path(name)).unwrap()
        }

        fn take_over(&self) -> Result<Option<TakenOver>, String> {
            self.file.take_over(&self.path("cluster/cluster.conf"), Moment::Start)
        }

        /// Changes a file as a tool does.
        fn edit(&self, old: &str, new: &str) {
            let text = self.text("corosync/corosync.conf");
            assert!(text.contains(old), "{text}");
            fs::write(self.path("corosync/corosync.conf"), text.replace(old, new)).unwrap();
        }
    }

    #[test]
    fn changes_of_a_tool_are_taken_over_once() {
        let machine = Machine::new();
        fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        assert_eq!(machine.take_over(), Ok(None));
        machine.edit("token: 1800", "token: 2500\n    cluster_uuid: 7f");
        let taken_over = machine.take_over().unwrap().unwrap();
        let changed = machine.text("cluster/cluster.conf");
        assert!(changed.contains("config_version=\"8\"") && changed.contains("<fencedevices/>"));
        assert!(changed.contains("<totem token=\"2500\"/>"), "{changed}");
        machine.file.write(changed.as_bytes(), None).unwrap();
        assert!(!machine.path("corosync/corosync.conf.old").exists(), "it meant the same");
        assert!(machine.text("corosync/corosync.conf").contains("    cluster_uuid: 7f\n"));
        assert_eq!(machine.take_over(), Ok(None));
        taken_over.revert(&machine.path("cluster/cluster.conf")).unwrap();
        assert_eq!(machine.text("cluster/cluster.conf"), CLUSTER);
    }

    #[test]
    fn a_refused_change_is_kept_beside_the_file() {
        let machine = Machine::new();
        fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        machine.edit("token: 1800", "token: 1800\n    consensus: 9000");
        let TakenOver { lost, .. } = machine.take_over().unwrap().unwrap();
        assert_eq!(lost, ["totem.consensus is not needed: it follows from the token"]);
        assert_eq!(machine.text("cluster/cluster.conf"), CLUSTER);
        machine.file.restore().unwrap();
        assert!(machine.text("corosync/corosync.conf.old").contains("consensus: 9000"));
        assert_eq!(machine.take_over(), Ok(None));
    }

    #[test]
    fn a_start_takes_over_no_part_of_a_refused_change() {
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
    fn a_change_waits_until_it_is_taken_over() {
        let machine = Machine::new();
        fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        machine.edit("token: 1800", "token: 2500\n    consensus: 9000");
        let edited = machine.text("corosync/corosync.conf");
        machine.file.write(CLUSTER.as_bytes(), None).unwrap();
        assert_eq!(machine.text("corosync/corosync.conf"), edited, "the cluster is as before");
        machine.edit("\n    consensus: 9000", "");
        let node = "<clusternode name=\"n2\" nodeid=\"2\"/></clusternodes>";
        let next = CLUSTER.replace("\"7\"", "\"8\"").replace("</clusternodes>", node);
        fs::write(machine.path("cluster/cluster.conf"), &next).unwrap();
        machine.file.write(next.as_bytes(), None).unwrap();
        let both = machine.text("corosync/corosync.conf");
        assert!(both.contains("token: 2500") && both.contains("n2"), "{both}");
        machine.take_over().unwrap().unwrap();
        let taken_over = machine.text("cluster/cluster.conf");
        assert!(taken_over.contains("config_version=\"9\"") && taken_over.contains("2500"));
        assert!(taken_over.contains("n2"), "{taken_over}");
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
        machine.take_over().unwrap().unwrap();
        let config = machine.text("cluster/cluster.conf");
        machine.file.write(config.as_bytes(), None).unwrap();
        fs::write(machine.path("corosync/corosync.conf"), file(3)).unwrap();
        assert_eq!(machine.take_over().unwrap().unwrap().lost, [""; 0]);
        assert!(machine.text("cluster/cluster.conf").contains("\"n3\""));
    }

    /// This is what a tool sends to a new node. The members have their key elsewhere.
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
        machine.take_over().unwrap().unwrap();
        assert_eq!(machine.text("cluster/cman.key"), "key");
        machine.file.write(CLUSTER.as_bytes(), Some(key.as_ref())).unwrap();
        fs::write(&key, "next").unwrap();
        assert_eq!(machine.text("corosync/authkey"), "next", "it follows the key");
        let config = machine.text("cluster/cluster.conf");
        let parsed = cman_config::parse("cluster.conf", config.as_bytes()).unwrap();
        assert_eq!((parsed.config.config_version, parsed.config.nodes.len()), (1, 1));
    }

    #[test]
    fn the_file_of_another_cluster_manager_is_kept() {
        let machine = Machine::new();
        fs::write(machine.path("cluster/cluster.conf"), CLUSTER).unwrap();
        fs::write(machine.path("corosync/corosync.conf"), "totem {\n cluster_name: old\n}\n")
            .unwrap();
        assert_eq!(machine.take_over(), Ok(None));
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
    fn a_machine_whose_cluster_was_destroyed_has_none() {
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
        machine.edit("    config_version: 7\n", "");
        machine.take_over().unwrap().unwrap();
        assert!(machine.text("cluster/cluster.conf").contains("config_version=\"1\""));
        assert_eq!(machine.text("cluster/cluster.conf.old"), CLUSTER);
        assert!(!machine.path("state/cluster.conf").exists(), "the cluster has not agreed yet");
    }
}
