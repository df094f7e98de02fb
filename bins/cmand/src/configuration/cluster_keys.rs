//! The keys with which this node encrypts cluster traffic, and how a new key reaches the other
//! nodes.
//!
//! A key is rotated by switching to a new configuration, which carries its key with it. Members
//! switch at slightly different moments, and some nodes are absent. So a node encrypts ("seals")
//! with its *current* key, but accepts several keys for a while. A rotation has these
//! steps:
//!
//! 1. A tool, or [`ClusterKeys::stage`], *stages* the new key in a file beside the key file.
//! 2. [`ClusterKeys::seal_proposal`] packs that key together with the proposed configuration.
//! 3. Each member calls [`ClusterKeys::open`] and [`ClusterKeys::prepare`], and then accepts the
//!    key.
//! 4. [`ClusterKeys::switch`] makes the new key the current one.
//! 5. [`ClusterKeys::retire_others`] deletes the earlier keys when no node needs them any more.
//!
//! Configurations are sealed separately from the datagrams that carry them. They may hold passwords
//! of fence devices, which would otherwise end up in the daemon's debug recordings, where all
//! messages appear decrypted.

use super::{
    envelope,
    key_file::{self, KeyFileError, find_key, path_of},
    lineage::Lineage,
};
use cman_config::{Config, Parsed};
use cman_crypto::{ClusterCipher, ClusterKey, KeyFile};
use cman_io::lock::Lock;
use cman_node::ConfigFile;
use cman_node_config::identity;
use cman_types::{ConfigId, NodeId};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// A sealed configuration that uses encryption begins with a line about its key, which has this
/// prefix. The line holds either the key or a check value.
const KEY_LINE_PREFIX: &[u8] = b"cman-key-";
/// The prefix of a line with a check value, which identifies a key without revealing it.
const CHECK_LINE_PREFIX: &[u8] = b"cman-key-check ";
/// Enough room for either kind of line.
const KEY_LINE_CAPACITY: usize = 128;

/// Key ids are divided into at most this many shares, one for each node. See [`new_id`].
const ID_SHARES_MAX: usize = 16;

/// The text of the warning at the start, and of the alarm.
pub(crate) const ENCRYPTION_IS_OFF: &str =
    "encryption is off: anyone who can send to this network can impersonate any node";

/// The keys of this node, in memory and in its key file.
#[derive(Debug)]
pub(crate) struct ClusterKeys {
    /// The key file from the command line, which takes precedence over the configured one.
    overridden: Option<PathBuf>,
    cipher: ClusterCipher,
    state: Lock<State>,
}

#[derive(Debug)]
struct State {
    /// The path of the key file.
    path: PathBuf,
    /// The content of the key file, or `None` if encryption is off.
    file: Option<KeyFile>,
    /// The ids of keys that this node accepts although it started without encryption, because other
    /// nodes may be encrypting (CF-07).
    extra_ids: Vec<Option<u8>>,
    /// The configuration that was prepared last, until the node switches to it.
    next: Option<PreparedKeys>,
    /// The file with the staged key, if the last proposal of this node carried a new key.
    staged_path: Option<PathBuf>,
    /// Whether there is anything to retire: the node accepts more than the current key and the key
    /// of `next`.
    accepts_others: bool,
}

/// What [`State::path`] and [`State::file`] become if the node switches to `configuration`.
#[derive(Debug)]
struct PreparedKeys {
    configuration: ConfigId,
    path: PathBuf,
    file: Option<KeyFile>,
}

impl State {
    fn current_key(&self) -> Option<&ClusterKey> {
        self.file.as_ref().map(KeyFile::current)
    }

    /// All keys in the key file.
    fn keys(&self) -> Vec<ClusterKey> {
        self.file.as_ref().map(KeyFile::keys).unwrap_or_default()
    }

    /// Replaces the prepared configuration. An earlier one has not come into force, so its key must
    /// be retired later, unless that is the current key.
    fn set_next(&mut self, configuration: ConfigId, path: PathBuf, file: Option<KeyFile>) {
        if let Some(replaced) = self.next.replace(PreparedKeys { configuration, path, file }) {
            self.accepts_others |=
                replaced.file.as_ref().map(KeyFile::current) != self.current_key();
        }
    }
}

/// What a received configuration says about its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CarriedKey {
    /// The configuration does not use encryption.
    None,
    Key(ClusterKey),
    /// Only the check value of the key. Encryption is still off, so the key itself cannot be sent
    /// safely, and each member must already have it in its key file.
    Check(String),
}

impl CarriedKey {
    /// The id of the configuration that arrived with this key. An id covers the key too.
    pub(crate) fn identify(&self, parsed: &Parsed) -> ConfigId {
        match self {
            Self::None => identity(parsed, None),
            Self::Key(key) => identity(parsed, Some(&key.check_text())),
            Self::Check(check) => identity(parsed, Some(check)),
        }
    }
}

impl ClusterKeys {
    /// Reads the keys with which the node starts.
    ///
    /// `config` is the configuration that the node starts with. `newer` is the operator's file if
    /// it has a higher version, to which the cluster may have switched while this node was off.
    /// `earlier` has the versions before `config`, which other nodes may still use.
    pub(crate) fn read(
        overridden: Option<PathBuf>,
        config: &Config,
        newer: Option<&Config>,
        earlier: &[Config],
    ) -> Result<Self, KeyFileError> {
        let key_path = |config| path_of(overridden.as_deref(), config);
        let mut path = key_path(config);
        let file = if config.encryption {
            match (key_file::read(&path), newer) {
                // The key file of `config` is gone, so the node can only follow the newer version.
                (Err(error), Some(newer)) if error.is_missing() && !newer.encryption => None,
                (Err(error), Some(newer)) if error.is_missing() => {
                    path = key_path(newer);
                    Some(key_file::read(&path)?)
                }
                (file, _) => Some(file?),
            }
        } else {
            None
        };

        // These are the keys that the node accepts.
        let mut keys = file.as_ref().map(KeyFile::keys).unwrap_or_default();
        let mut extra_ids = Vec::new();
        if !config.encryption {
            // Other nodes may encrypt all the same: either they have switched to the newer version,
            // or they have missed the version that turned encryption off.
            keys = match newer.filter(|newer| newer.encryption) {
                Some(newer) => keys_of_newer(&key_path(newer)),
                None => {
                    let encrypted = earlier.iter().find(|earlier| earlier.encryption);
                    let file =
                        encrypted.and_then(|earlier| key_file::read(&key_path(earlier)).ok());
                    file.as_ref().map(KeyFile::keys).unwrap_or_default()
                }
            };
            extra_ids.extend(keys.iter().map(|key| Some(key.id())));
        }

        let accepts_others = keys.len() > 1 || !extra_ids.is_empty();
        let state = State { path, file, extra_ids, next: None, staged_path: None, accepts_others };
        let cipher = ClusterCipher::new(&config.cluster_name, &keys);
        Ok(Self { overridden, cipher, state: state.into() })
    }

    /// The cipher of the node. It has each key that the node accepts.
    pub(crate) fn cipher(&self) -> ClusterCipher {
        self.cipher.clone()
    }

    /// The ids of the keys that the node accepts, beginning with the current key. The id `None`
    /// stands for unencrypted traffic.
    pub(crate) fn ids(&self) -> Vec<Option<u8>> {
        let state = self.state.lock();
        let mut ids = match &state.file {
            Some(file) => file.keys().iter().map(|key| Some(key.id())).collect(),
            None => vec![None],
        };
        ids.extend(&state.extra_ids);
        ids
    }

    /// Seals the configuration in force, so that each key in the key file opens it.
    pub(crate) fn seal(&self, content: &[u8]) -> Result<Vec<u8>, getrandom::Error> {
        let state = self.state.lock();
        self.seal_for(&state.keys(), state.current_key(), content)
    }

    /// Seals the configuration in force, so that only the current key opens it.
    pub(crate) fn seal_for_present_key(&self, content: &[u8]) -> Result<Vec<u8>, getrandom::Error> {
        let state = self.state.lock();
        self.seal_for(state.current_key().cloned().as_slice(), state.current_key(), content)
    }

    /// The id that a configuration has together with the current key.
    pub(crate) fn identify(&self, parsed: &Parsed) -> ConfigId {
        let key = self.state.lock().current_key().map(ClusterKey::check_text);
        identity(parsed, key.as_deref())
    }

    /// Seals a configuration that this node proposes, together with its key and its *lineage*, the
    /// list of the versions that led to it.
    pub(crate) fn seal_proposal(
        &self,
        parsed: &Parsed,
        content: &[u8],
        lineage: &Lineage,
        proposer: NodeId,
    ) -> Result<ConfigFile, String> {
        let key = self.key_to_propose(&parsed.config, content, proposer)?;
        let content = &lineage.attached_to(content);
        let state = self.state.lock();
        let sealed = self.seal_for(&state.keys(), key.as_ref(), content);
        let sealed = sealed.map_err(|error| format!("no random numbers: {error}"))?;
        let id = identity(parsed, key.map(|key| key.check_text()).as_deref());
        Ok(ConfigFile { id, content: sealed.into() })
    }

    /// Chooses the key of a proposed configuration. In order of preference, that is a key staged
    /// for this content, the key in a newly configured key file, or the current key.
    fn key_to_propose(
        &self,
        config: &Config,
        content: &[u8],
        proposer: NodeId,
    ) -> Result<Option<ClusterKey>, String> {
        if !config.encryption {
            return Ok(None);
        }
        let path = path_of(self.overridden.as_deref(), config);
        let staged_path = KeyFile::next_path(&path, content);
        let staged_key = find_key(&staged_path)?;
        let mut state = self.state.lock();
        state.staged_path = if staged_key.is_some() { Some(staged_path) } else { None };

        let current = state.current_key();
        let key = match (staged_key, current) {
            (Some(staged), _) => staged,
            (None, Some(current)) if path == state.path => current.clone(),
            (None, current) => find_key(&path)?
                .or_else(|| current.cloned())
                .ok_or_else(|| format!("there is no key file {}", path.display()))?,
        };
        let Some(current) = current else { return Ok(Some(key)) };

        // Only a key with another secret gets a new id. Equality includes the id, so the keys are
        // compared under the same id.
        let key = key.with_id(current.id());
        if key == *current {
            return Ok(Some(key));
        }
        Ok(Some(key.with_id(new_id(current, &state.keys(), config, proposer))))
    }

    /// Seals a configuration and its `key`, so that each of `opening_keys` opens the result. The
    /// caller must hold the lock of `state`, so that these keys stay in the cipher.
    fn seal_for(
        &self,
        opening_keys: &[ClusterKey],
        key: Option<&ClusterKey>,
        content: &[u8],
    ) -> Result<Vec<u8>, getrandom::Error> {
        let mut plain =
            zeroize::Zeroizing::new(Vec::with_capacity(content.len() + KEY_LINE_CAPACITY));
        match (key, opening_keys.first()) {
            (Some(key), Some(_)) => plain.extend_from_slice(key.to_file_text().as_bytes()),
            // Encryption is still off, so anyone could read the key. Send only its check value.
            (Some(key), None) => {
                plain.extend_from_slice(CHECK_LINE_PREFIX);
                plain.extend_from_slice(key.check_text().as_bytes());
                plain.push(b'\n');
            }
            (None, _) => {}
        }
        plain.extend_from_slice(content);

        let ids: Vec<u8> = opening_keys.iter().map(ClusterKey::id).collect();
        envelope::seal(&self.cipher, &ids, &plain)
    }

    /// Opens a configuration. Returns `None` if it was sealed with another key, or is damaged.
    pub(crate) fn open(&self, sealed: &[u8]) -> Option<(CarriedKey, Vec<u8>)> {
        let plain = envelope::open(&self.cipher, sealed)?;
        if !plain.starts_with(KEY_LINE_PREFIX) {
            return Some((CarriedKey::None, plain.to_vec()));
        }

        let end = plain.iter().position(|byte| *byte == b'\n')?;
        let (line, content) = plain.split_at(end);
        let key = match line.strip_prefix(CHECK_LINE_PREFIX) {
            Some(check) => CarriedKey::Check(String::from_utf8(check.to_vec()).ok()?),
            None => CarriedKey::Key(ClusterKey::parse(line).ok()?),
        };
        Some((key, content.get(1..)?.to_vec()))
    }

    /// Stores the key of a configuration that this node may switch to, and accepts that key from
    /// now on. Returns the id of the key, or the reason why the configuration must be refused.
    pub(crate) fn prepare(
        &self,
        config: &Config,
        configuration: ConfigId,
        key: CarriedKey,
    ) -> Result<Option<u8>, String> {
        let path = path_of(self.overridden.as_deref(), config);
        let mut state = self.state.lock();
        let key = match key {
            _ if !config.encryption => {
                state.set_next(configuration, path, None);
                return Ok(None);
            }
            CarriedKey::Key(key) => key,
            CarriedKey::Check(check) => {
                let file = key_file::read(&path).map_err(|error| error.to_string())?;
                let key = file.current().clone();
                if key.check_text() != check {
                    return Err(format!("{} has another key", path.display()));
                }
                key
            }
            CarriedKey::None => return Err("it arrived without its key".to_owned()),
        };

        // Accept the new key in addition to the known keys.
        let id = key.id();
        let mut file = match &state.file {
            Some(file) if file.current().id() == id && *file.current() != key => {
                return Err("its new key has the same number as the current key".to_owned());
            }
            Some(file) => file.clone(),
            None => KeyFile::new(key.clone()),
        };
        file.accept(key.clone());
        self.cipher.set_keys(&file.keys());

        // In the key file in use, the current key must stay current until the switch. A file at a
        // new path is read only with the new configuration, so it is written as it will be after
        // the switch.
        let mut switched = file.clone();
        switched.switch_to(id);
        let is_same_file = path == state.path && state.file.is_some();
        let wanted = if is_same_file { &file } else { &switched };
        match key_file::read(&path) {
            // Never overwrite an unrelated key at the new path.
            Ok(found) if !is_same_file && *found.current() != key => {
                return Err(format!("{} has another key", path.display()));
            }
            Ok(found) if found == *wanted => {}
            _ => key_file::write(&path, wanted).map_err(|error| {
                format!("its key cannot be written to {}: {error}", path.display())
            })?,
        }
        if is_same_file {
            state.file = Some(file);
        }
        state.set_next(configuration, path, Some(switched));
        Ok(Some(id))
    }

    /// Makes the key of the prepared configuration `id` the current one, after the node has
    /// switched to that configuration. Returns whether the node has a new key now.
    pub(crate) fn switch(&self, id: ConfigId) -> io::Result<bool> {
        let mut state = self.state.lock();
        let Some(next) = state.next.take_if(|next| next.configuration == id) else {
            return Ok(false);
        };
        let is_new = next.file.as_ref().map(KeyFile::current) != state.current_key();
        state.accepts_others |= is_new;
        state.path = next.path;
        state.file = next.file;

        let Some(file) = &state.file else { return Ok(false) };
        if is_new {
            let written = key_file::write(&state.path, file);
            // The tool that staged the key takes the removal of its file as the sign of success.
            if let Some(staged_path) = state.staged_path.take() {
                let _already_gone = fs::remove_file(staged_path);
            }
            written?;
        }
        Ok(is_new)
    }

    /// The key file, if the node encrypts.
    pub(crate) fn path(&self) -> Option<PathBuf> {
        let state = self.state.lock();
        state.file.is_some().then(|| state.path.clone())
    }

    /// Checks whether another program has changed the key file so that the node could not rejoin
    /// after a restart, and returns the text of the alarm. This blocks on the disk, but does not
    /// hold the lock meanwhile.
    pub(crate) fn file_problem(&self) -> Option<String> {
        let in_use = || {
            let state = self.state.lock();
            Some((state.path.clone(), state.current_key()?.clone()))
        };
        let (path, key) = in_use()?;
        let what = match key_file::read(&path) {
            Ok(found) if *found.current() == key => return None,
            Ok(_) => "has another key than the cluster uses, perhaps an earlier one".to_owned(),
            Err(KeyFileError::Read { source, .. }) => format!("cannot be read: {source}"),
            Err(KeyFileError::Exposed { mode, .. }) => format!("has mode {mode:04o}, not 0600"),
            Err(KeyFileError::Invalid { .. }) => "is damaged".to_owned(),
        };
        let problem = format!(
            "this node could not rejoin after a restart: its key file {} {what}; copy the file \
             from another member, with mode 0600",
            path.display()
        );

        // If a rotation has changed the key in the meantime, the comparison above means nothing.
        if in_use()? != (path, key) {
            return None;
        }
        Some(problem)
    }

    /// Returns the key in the key file if another program has replaced the current key. Fails if
    /// the file no longer holds a valid key. This blocks on the disk.
    pub(crate) fn replacement(&self) -> Result<Option<ClusterKey>, KeyFileError> {
        // The lock keeps a rotation from writing the file meanwhile.
        let state = self.state.lock();
        let Some(current) = state.current_key() else { return Ok(None) };
        match key_file::read(&state.path) {
            Ok(found) => Ok(Some(found.current().clone()).filter(|found| found != current)),
            Err(error @ KeyFileError::Invalid { .. }) => Err(error),
            // `file_problem` reports these.
            Err(KeyFileError::Read { .. } | KeyFileError::Exposed { .. }) => Ok(None),
        }
    }

    /// Writes the keys in use into the key file again.
    pub(crate) fn restore_file(&self) -> io::Result<()> {
        let state = self.state.lock();
        state.file.as_ref().map_or(Ok(()), |file| key_file::write(&state.path, file))
    }

    /// Stages a new key, which the proposal of the configuration `content` will carry. Returns the
    /// path of the staged file, or `None` if encryption is off.
    pub(crate) fn stage(&self, key: ClusterKey, content: &[u8]) -> io::Result<Option<PathBuf>> {
        let Some(path) = self.path() else { return Ok(None) };
        let staged_path = KeyFile::next_path(&path, content);
        key_file::write(&staged_path, &KeyFile::new(key))?;
        Ok(Some(staged_path))
    }

    /// Whether earlier keys are still accepted.
    pub(crate) fn accepts_others(&self) -> bool {
        self.state.lock().accepts_others
    }

    /// Wipes all keys except the current key and the key of the prepared configuration, to which
    /// the members may still switch.
    pub(crate) fn retire_others(&self) -> io::Result<()> {
        let State { path, file, extra_ids, next, accepts_others, .. } = &mut *self.state.lock();
        *accepts_others = false;
        extra_ids.clear();

        let next_file = next.as_mut().and_then(|next| next.file.as_mut());
        let files = file.iter().chain(next_file.as_deref());
        let needed: Vec<ClusterKey> = files.map(|file| file.current().clone()).collect();
        for file in file.iter_mut().chain(next_file) {
            file.retain(&needed);
        }
        self.cipher.set_keys(&needed);
        file.as_ref().map_or(Ok(()), |file| key_file::write(path, file))
    }
}

/// Chooses the id of a new key.
///
/// Two partitions may each rotate the key. When they meet, they can accept each other's keys only
/// if the ids differ. So the ids are divided among the nodes by their remainder: with three
/// nodes, one has the share 1, 4, 7 and so on. A proposer prefers the next unused id of its own
/// share.
fn new_id(current: &ClusterKey, known: &[ClusterKey], config: &Config, proposer: NodeId) -> u8 {
    let shares = config.nodes.len().clamp(1, ID_SHARES_MAX);
    let share = config.nodes.iter().filter(|node| node.id <= proposer).count() % shares;
    let following = (1..=u8::MAX).map(|step| current.id().wrapping_add(step));
    let is_used = |id: u8| known.iter().any(|key| key.id() == id);
    // `false` sorts first, so an unused id wins, and among those one of the proposer's share.
    following.min_by_key(|&id| (is_used(id), usize::from(id) % shares != share)).unwrap_or_default()
}

/// Reads the key file of a newer configuration that turns encryption on. A failure is only a
/// warning, because the node can still reach members that do not encrypt.
fn keys_of_newer(path: &Path) -> Vec<ClusterKey> {
    let keys = key_file::read(path).map(|file| file.keys());
    keys.unwrap_or_else(|error| {
        tracing::warn!(
            "the cluster may encrypt by now, as the newer configuration file does, but {error}"
        );
        Vec::new()
    })
}

#[cfg(test)]
mod tests;
