//! Configurations in the state directory.
//!
//! | file | content |
//! |---|---|
//! | `cluster.conf` | the configuration with which this node last had quorum |
//! | `cluster.conf.next` | a configuration that this node may switch to |
//! | `cluster.conf.N` | version N, which was in force before |
//! | `cluster.conf.overruled` | a configuration that another part of the cluster has replaced |
//! | `lineage` | the versions that led to `cluster.conf` ([lineage](super::lineage)) |
//! | `token` | the [longest token timeout](super::longest_token) of recent times, in milliseconds |

use super::lineage::Lineage;
use crate::state_dir::file_format::FileFormat;
use cman_config::Parsed;
use cman_io::{regular_file, replace_file};
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

const AGREED: &str = "cluster.conf";
const NEXT: &str = "cluster.conf.next";
const OVERRULED: &str = "cluster.conf.overruled";
const LINEAGE: &str = "lineage";
pub(crate) const TOKEN_FILE: &str = "token";
const TOKEN_FORMAT: FileFormat = FileFormat { head: "cman-token-", version: 2 };
/// Configurations may hold passwords of fence devices.
const MODE: u32 = 0o600;
/// How many earlier versions are kept.
const EARLIER_MAX: usize = 10;
const SIZE_MAX: u64 = cman_config::FILE_SIZE_MAX as u64;

/// The files of one state directory.
#[derive(Clone, Debug)]
pub(crate) struct ConfigStorage(PathBuf);

impl ConfigStorage {
    pub(crate) fn new(state_dir: &Path) -> Self {
        Self(state_dir.to_owned())
    }

    pub(crate) fn agreed_path(&self) -> PathBuf {
        self.0.join(AGREED)
    }

    /// The configuration with which this node last had quorum, if it is readable.
    pub(crate) fn agreed(&self) -> Option<Vec<u8>> {
        self.read(AGREED)
    }

    fn read(&self, name: &str) -> Option<Vec<u8>> {
        let path = self.0.join(name);
        regular_file::if_exists(regular_file::read(&path, SIZE_MAX)).unwrap_or_else(|error| {
            tracing::warn!("cannot read {}: {error}; continuing without it", path.display());
            None
        })
    }

    /// Stores a configuration before this node may switch to it.
    pub(crate) fn store_next(&self, content: &[u8]) -> io::Result<()> {
        replace_file::write(&self.0.join(NEXT), content, MODE)
    }

    pub(crate) fn overruled_path(&self) -> PathBuf {
        self.0.join(OVERRULED)
    }

    pub(crate) fn overruled(&self) -> Option<Vec<u8>> {
        self.read(OVERRULED)
    }

    pub(crate) fn store_overruled(&self, content: &[u8]) -> io::Result<()> {
        replace_file::write(&self.overruled_path(), content, MODE)
    }

    /// The lineage of a configuration, as far as it is stored.
    pub(crate) fn lineage(&self, of: &Parsed) -> Lineage {
        Lineage::of(of, &self.read(LINEAGE).unwrap_or_default())
    }

    pub(crate) fn store_lineage(&self, lineage: &Lineage) -> io::Result<()> {
        replace_file::write(&self.0.join(LINEAGE), lineage.to_string().as_bytes(), MODE)
    }

    /// The stored token timeout, which is how long a member may be silent. A restarted daemon
    /// derives from it how long it must wait until its earlier promises to other nodes have
    /// expired. `None` if the file is missing or unusable.
    pub(crate) fn longest_token(&self) -> Option<Duration> {
        let content = self.read(TOKEN_FILE)?;
        let path = self.0.join(TOKEN_FILE);
        let content = TOKEN_FORMAT.body(&path, &content)?;
        let milliseconds = String::from_utf8_lossy(content).trim().parse().inspect_err(|_| {
            tracing::warn!("{} is not a number; continuing without it", path.display());
        });
        Some(Duration::from_millis(milliseconds.ok()?).min(cman_config::MAINTENANCE_TOKEN_MAX))
    }

    pub(crate) fn store_longest_token(&self, token: Duration) -> io::Result<()> {
        TOKEN_FORMAT.write(&self.0.join(TOKEN_FILE), &format!("{}\n", token.as_millis()))
    }

    /// Stores the configuration that has come into force. If `earlier` gives the version of the
    /// file that it replaces, that file is kept under this number.
    pub(crate) fn store_agreed(&self, content: &[u8], earlier: Option<u64>) -> io::Result<()> {
        let path = self.agreed_path();
        if let Some(version) = earlier {
            let kept = self.0.join(format!("{AGREED}.{version}"));
            // The first configuration of a node may not be stored yet.
            let _none = fs::hard_link(&path, kept);
            self.remove_oldest();
        }
        replace_file::write(&path, content, MODE)?;
        let _gone = fs::remove_file(self.0.join(NEXT));
        Ok(())
    }

    /// The versions that were in force before, the newest first.
    pub(crate) fn earlier(&self) -> Vec<Vec<u8>> {
        let versions = self.earlier_versions().into_iter();
        versions.filter_map(|version| self.read(&format!("{AGREED}.{version}"))).collect()
    }

    fn earlier_versions(&self) -> Vec<u64> {
        let Ok(entries) = fs::read_dir(&self.0) else { return Vec::new() };
        let version = |entry: io::Result<fs::DirEntry>| -> Option<u64> {
            let name = entry.ok()?.file_name().into_string().ok()?;
            name.strip_prefix(AGREED)?.strip_prefix('.')?.parse().ok()
        };
        let mut versions: Vec<u64> = entries.filter_map(version).collect();
        versions.sort_unstable_by(|a, b| b.cmp(a));
        versions
    }

    fn remove_oldest(&self) {
        for old in self.earlier_versions().iter().skip(EARLIER_MAX) {
            let _gone = fs::remove_file(self.0.join(format!("{AGREED}.{old}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_replaces_the_one_before() {
        let dir = tempfile::tempdir().unwrap();
        let storage = ConfigStorage::new(dir.path());
        assert_eq!((storage.agreed(), storage.read(NEXT)), (None, None));
        storage.store_agreed(b"one", None).unwrap();

        storage.store_next(b"two").unwrap();
        assert_eq!(storage.read(NEXT), Some(b"two".to_vec()));
        assert_eq!(storage.agreed(), Some(b"one".to_vec()));

        storage.store_agreed(b"two", Some(1)).unwrap();
        assert_eq!((storage.agreed(), storage.read(NEXT)), (Some(b"two".to_vec()), None));
        assert_eq!(fs::read(dir.path().join("cluster.conf.1")).unwrap(), b"one");
    }

    #[test]
    fn the_longest_token_is_read_unless_it_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let storage = ConfigStorage::new(dir.path());
        assert_eq!(storage.longest_token(), None);
        storage.store_longest_token(Duration::from_millis(1800)).unwrap();
        assert_eq!(storage.longest_token(), Some(Duration::from_millis(1800)));

        // A value that is too large is limited to the longest possible token timeout, 1500 s.
        for (content, expected) in [("", None), ("-1", None), ("999999999", Some(1500))] {
            fs::write(dir.path().join(TOKEN_FILE), content).unwrap();
            assert_eq!(storage.longest_token(), expected.map(Duration::from_secs), "{content}");
        }
    }

    #[test]
    fn the_token_files_of_all_releases_are_read_and_a_later_one_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let storage = ConfigStorage::new(dir.path());
        let path = dir.path().join(TOKEN_FILE);
        let token = Duration::from_millis(700);
        let present = include_str!("../../../../testing/releases/0.2.0/token");
        for stored in [include_str!("../../../../testing/releases/0.1.0/token"), present] {
            fs::write(&path, stored).unwrap();
            assert_eq!(storage.longest_token(), Some(token));
        }

        // A file in the format of a later release is ignored, and moved aside before it is
        // replaced.
        fs::write(&path, "cman-token-3\n9\n").unwrap();
        assert_eq!(storage.longest_token(), None);
        storage.store_longest_token(token).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), present);
        assert_eq!(storage.read("token.unreadable").unwrap(), b"cman-token-3\n9\n");
    }

    /// Stores one version after the other as the daemon does, until the process is killed.
    fn store_versions(dir: &Path) -> ! {
        let storage = ConfigStorage::new(dir);
        for version in 1.. {
            storage.store_next(&content(version)).unwrap();
            storage.store_agreed(&content(version), Some(version - 1)).unwrap();
        }
        unreachable!("the versions do not end")
    }

    fn content(version: u64) -> Vec<u8> {
        format!("{version} ").repeat(5000).into_bytes()
    }

    /// Returns the version of a file, and asserts that the file is complete.
    fn version_of(bytes: &[u8]) -> u64 {
        let text = core::str::from_utf8(bytes).unwrap();
        let version = text.split(' ').next().unwrap().parse().unwrap();
        assert!(bytes == content(version), "half a file of version {version}");
        version
    }

    /// The variable that makes the test below act as its own child process. It names the directory.
    const CHILD_DIR_VARIABLE: &str = "CMAN_TEST_KILLED_IN";

    #[test]
    fn a_kill_at_any_moment_leaves_complete_files() {
        if let Some(dir) = std::env::var_os(CHILD_DIR_VARIABLE) {
            store_versions(Path::new(&dir));
        }

        let name = "configuration::storage::tests::a_kill_at_any_moment_leaves_complete_files";
        let mut reached = 0;
        for round in 0..40 {
            let dir = tempfile::tempdir().unwrap();
            let mut command = std::process::Command::new(std::env::current_exe().unwrap());
            command.args(["--exact", name]).env(CHILD_DIR_VARIABLE, dir.path());
            let mut child = command.stdout(std::process::Stdio::null()).spawn().unwrap();
            let storage = ConfigStorage::new(dir.path());
            while storage.agreed().is_none() {
                assert!(child.try_wait().unwrap().is_none(), "it ended by itself");
            }

            // Each round kills the child at another moment.
            std::thread::sleep(Duration::from_micros(round * 1_970));
            child.kill().unwrap();
            child.wait().unwrap();

            let agreed = version_of(&storage.agreed().unwrap());
            // `version_of` asserts that each file is complete. The kill may have come before the
            // next version was put in force, or before its file was removed.
            let next = storage.read(NEXT).map(|next| version_of(&next));
            assert!(next.is_none_or(|next| next == agreed || next == agreed + 1), "{next:?}");
            let earlier = fs::read(dir.path().join(format!("{AGREED}.{}", agreed - 1)));
            assert!(agreed == 1 || version_of(&earlier.unwrap()) == agreed - 1);
            reached = reached.max(agreed);
        }
        assert!(reached > 3, "all were killed at the first version");
    }

    #[test]
    fn only_the_last_versions_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let storage = ConfigStorage::new(dir.path());
        storage.store_agreed(b"x", None).unwrap();
        for version in 1..=30 {
            storage.store_agreed(b"x", Some(version)).unwrap();
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1 + EARLIER_MAX);
        assert!(dir.path().join("cluster.conf.30").exists());
    }
}
