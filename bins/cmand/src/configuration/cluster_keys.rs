//! The cluster's keys on this node: the cipher of the node, and their distribution.
//!
//! Each configuration travels together with its key, and is sealed: configurations may hold
//! passwords of fence devices, and recordings contain all messages in readable form.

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

/// The first word of a line that identifies a key without containing it.
const CHECK: &[u8] = b"cman-key-check ";

/// So many nodes have ids of their own for new keys.
const ID_SHARES_MAX: usize = 16;

/// A warning at the start, and an alarm.
pub(crate) const ENCRYPTION_IS_OFF: &str =
    "encryption is off: anyone who can send to this network can impersonate any node";

/// See the module.
#[derive(Debug)]
pub(crate) struct ClusterKeys {
    /// The command line may name the key file.
    overridden: Option<PathBuf>,
    cipher: ClusterCipher,
    state: Lock<State>,
}

#[derive(Debug)]
struct State {
    path: PathBuf,
    /// `None` without encryption.
    file: Option<KeyFile>,
    /// Accepted as well, because others may have switched encryption on or off (CF-07).
    others: Vec<Option<u8>>,
    /// What was prepared last: the configuration, and its keys.
    next: Option<(ConfigId, PathBuf, Option<KeyFile>)>,
    /// The file from which the key of the last proposal comes, if it is a new one.
    waiting: Option<PathBuf>,
    /// Whether the node accepts more than the present key and that of `next`.
    accepts_others: bool,
}

impl State {
    /// The present key.
    fn key(&self) -> Option<&ClusterKey> {
        self.file.as_ref().map(KeyFile::current)
    }

    /// All keys in the key file.
    fn keys(&self) -> Vec<ClusterKey> {
        self.file.as_ref().map(KeyFile::keys).unwrap_or_default()
    }

    /// What was prepared before did not come into force, so its key is to be retired.
    fn set_next(&mut self, id: ConfigId, path: PathBuf, file: Option<KeyFile>) {
        if let Some((.., replaced)) = self.next.replace((id, path, file)) {
            self.accepts_others |= replaced.as_ref().map(KeyFile::current) != self.key();
        }
    }
}

/// What a received configuration says about its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CarriedKey {
    /// Nothing: it does not encrypt.
    None,
    Key(ClusterKey),
    /// The members do not encrypt yet, so each has to have the key already.
    Check(String),
}

impl CarriedKey {
    /// The identity of the configuration that came with it.
    pub(crate) fn identify(&self, parsed: &Parsed) -> ConfigId {
        match self {
            Self::None => identity(parsed, None),
            Self::Key(key) => identity(parsed, Some(&key.check_text())),
            Self::Check(check) => identity(parsed, Some(check)),
        }
    }
}

impl ClusterKeys {
    /// Reads the keys with which the node starts. It can also open what nodes seal that switched
    /// encryption on or off as the newer file does, or that missed its end (`earlier` versions).
    ///
    /// # Errors
    /// The key file cannot be used.
    pub(crate) fn read(
        overridden: Option<PathBuf>,
        config: &Config,
        newer: Option<&Config>,
        earlier: &[Config],
    ) -> Result<Self, KeyFileError> {
        let mut path = path_of(overridden.as_deref(), config);
        let file = match (config.encryption.then(|| key_file::read(&path)), newer) {
            // Without the earlier key, the node can only use the newer file.
            (Some(Err(error)), Some(newer)) if error.is_missing() && !newer.encryption => None,
            (Some(Err(error)), Some(newer)) if error.is_missing() => {
                path = path_of(overridden.as_deref(), newer);
                Some(key_file::read(&path)?)
            }
            (file, _) => file.transpose()?,
        };
        let mut keys = file.as_ref().map(KeyFile::keys).unwrap_or_default();
        let mut others = Vec::new();
        if !config.encryption {
            let path_of = |config| path_of(overridden.as_deref(), config);
            keys = match newer.filter(|newer| newer.encryption) {
                Some(newer) => keys_of_newer(&path_of(newer)),
                None => {
                    let encrypted = earlier.iter().find(|earlier| earlier.encryption);
                    let file = encrypted.and_then(|earlier| key_file::read(&path_of(earlier)).ok());
                    file.as_ref().map(KeyFile::keys).unwrap_or_default()
                }
            };
            others.extend(keys.iter().map(|key| Some(key.id())));
        }
        let accepts_others = keys.len() > 1 || !others.is_empty();
        let state = State { path, file, others, next: None, waiting: None, accepts_others };
        let cipher = ClusterCipher::new(&config.cluster_name, &keys);
        Ok(Self { overridden, cipher, state: state.into() })
    }

    /// The cipher of the node. It has each key that the node accepts.
    pub(crate) fn cipher(&self) -> ClusterCipher {
        self.cipher.clone()
    }

    /// The ids of the keys that the node accepts; it seals with the first one.
    pub(crate) fn ids(&self) -> Vec<Option<u8>> {
        let state = self.state.lock();
        let keys = state.file.as_ref().map(KeyFile::keys);
        let mut ids =
            keys.map_or_else(|| vec![None], |keys| keys.iter().map(|key| Some(key.id())).collect());
        ids.extend(&state.others);
        ids
    }

    /// Seals the configuration in force, so that each key in the key file opens it.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub(crate) fn seal(&self, content: &[u8]) -> Result<Vec<u8>, getrandom::Error> {
        let state = self.state.lock();
        self.seal_for(&state.keys(), state.key(), content)
    }

    /// Seals the configuration in force, so that only the present key opens it.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub(crate) fn seal_for_present_key(&self, content: &[u8]) -> Result<Vec<u8>, getrandom::Error> {
        let state = self.state.lock();
        self.seal_for(state.key().cloned().as_slice(), state.key(), content)
    }

    /// The identity of a configuration with the present key.
    pub(crate) fn identify(&self, parsed: &Parsed) -> ConfigId {
        let key = self.state.lock().key().map(ClusterKey::check_text);
        identity(parsed, key.as_deref())
    }

    /// Seals a configuration that this node proposes, with the key that belongs to it.
    ///
    /// # Errors
    /// Why it cannot be proposed.
    pub(crate) fn seal_proposal(
        &self,
        parsed: &Parsed,
        content: &[u8],
        lineage: &Lineage,
        by: NodeId,
    ) -> Result<ConfigFile, String> {
        let key = self.key_to_propose(&parsed.config, content, by)?;
        let content = &lineage.attached_to(content, parsed.config.feature_level);
        let state = self.state.lock();
        let sealed = self.seal_for(&state.keys(), key.as_ref(), content);
        let sealed = sealed.map_err(|error| format!("no random numbers: {error}"))?;
        let id = identity(parsed, key.map(|key| key.check_text()).as_deref());
        Ok(ConfigFile { id, content: sealed.into() })
    }

    /// A key that waits to be proposed; otherwise the present one, unless the configuration names
    /// another file with a key.
    fn key_to_propose(
        &self,
        config: &Config,
        content: &[u8],
        by: NodeId,
    ) -> Result<Option<ClusterKey>, String> {
        if !config.encryption {
            return Ok(None);
        }
        let path = path_of(self.overridden.as_deref(), config);
        let waiting = KeyFile::next_path(&path, content);
        let next = find_key(&waiting)?;
        let mut state = self.state.lock();
        state.waiting = next.is_some().then_some(waiting);
        let present = state.key();
        let key = match (next, present) {
            (Some(next), _) => next,
            (None, Some(present)) if path == state.path => present.clone(),
            (None, present) => find_key(&path)?
                .or_else(|| present.cloned())
                .ok_or_else(|| format!("there is no key file {}", path.display()))?,
        };
        let Some(present) = present else { return Ok(Some(key)) };
        let key = key.with_id(present.id());
        let id =
            if key == *present { present.id() } else { new_id(present, &state.keys(), config, by) };
        Ok(Some(key.with_id(id)))
    }

    /// Seals a configuration and its key for these receivers. The caller holds the lock, which
    /// keeps their keys in the cipher.
    fn seal_for(
        &self,
        receivers: &[ClusterKey],
        key: Option<&ClusterKey>,
        content: &[u8],
    ) -> Result<Vec<u8>, getrandom::Error> {
        let mut plain = zeroize::Zeroizing::new(Vec::with_capacity(content.len() + 128));
        match (key, receivers.first()) {
            (Some(key), Some(_)) => plain.extend_from_slice(key.to_file_text().as_bytes()),
            (Some(key), None) => {
                plain.extend_from_slice(CHECK);
                plain.extend_from_slice(key.check_text().as_bytes());
                plain.push(b'\n');
            }
            (None, _) => {}
        }
        plain.extend_from_slice(content);
        let ids: Vec<u8> = receivers.iter().map(ClusterKey::id).collect();
        envelope::seal(&self.cipher, &ids, &plain)
    }

    /// Opens a configuration. Returns `None` if it was sealed with another key, or is damaged.
    pub(crate) fn open(&self, sealed: &[u8]) -> Option<(CarriedKey, Vec<u8>)> {
        let plain = envelope::open(&self.cipher, sealed)?;
        if !plain.starts_with(b"cman-key-") {
            return Some((CarriedKey::None, plain.to_vec()));
        }
        let end = plain.iter().position(|byte| *byte == b'\n')?;
        let (line, content) = plain.split_at(end);
        let key = match line.strip_prefix(CHECK) {
            Some(check) => CarriedKey::Check(String::from_utf8(check.to_vec()).ok()?),
            None => CarriedKey::Key(ClusterKey::parse(line).ok()?),
        };
        Some((key, content.get(1..)?.to_vec()))
    }

    /// Stores the key of a configuration that this node may switch to. The cipher has it from now
    /// on. Returns its id.
    ///
    /// # Errors
    /// Why the configuration has to be refused.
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
        let mut switched = file.clone();
        switched.switch_to(id);
        let is_same_file = path == state.path && state.file.is_some();
        let wanted = if is_same_file { &file } else { &switched };
        match key_file::read(&path) {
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

    /// The node switched to this configuration, and seals with its key. Returns
    /// whether it is another one.
    ///
    /// # Errors
    /// The key file cannot be written.
    pub(crate) fn switch(&self, id: ConfigId) -> io::Result<bool> {
        let mut state = self.state.lock();
        let Some((_, path, file)) = state.next.take_if(|(next, ..)| *next == id) else {
            return Ok(false);
        };
        let current = |file: &Option<KeyFile>| file.as_ref().map(|file| file.current().clone());
        let is_new = current(&file) != current(&state.file);
        state.accepts_others |= is_new;
        (state.path, state.file) = (path, file);
        let Some(file) = &state.file else { return Ok(false) };
        if is_new {
            let written = key_file::write(&state.path, file);
            // Its absence tells the tool that the key is in use.
            let _none = state.waiting.take().map(fs::remove_file);
            written?;
        }
        Ok(is_new)
    }

    /// The key file, if the node encrypts.
    pub(crate) fn path(&self) -> Option<PathBuf> {
        let state = self.state.lock();
        state.file.is_some().then(|| state.path.clone())
    }

    /// Why the node could not start with its present key, if another program has changed the key
    /// file. This waits for the disk, without the lock.
    pub(crate) fn file_problem(&self) -> Option<String> {
        let in_use = || {
            let state = self.state.lock();
            Some((state.path.clone(), state.key()?.clone()))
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
        // A rotation may have written the file in the meantime.
        (in_use()? == (path, key)).then_some(problem)
    }

    /// The key that another program has written into the key file, if there is one. This waits for
    /// the disk.
    ///
    /// # Errors
    /// What the program has written is no key.
    pub(crate) fn replacement(&self) -> Result<Option<ClusterKey>, KeyFileError> {
        // The lock keeps a rotation from writing the file meanwhile.
        let state = self.state.lock();
        let Some(present) = state.key() else { return Ok(None) };
        match key_file::read(&state.path) {
            Ok(found) => Ok(Some(found.current().clone()).filter(|found| found != present)),
            Err(error @ KeyFileError::Invalid { .. }) => Err(error),
            // `file_problem` reports these.
            Err(KeyFileError::Read { .. } | KeyFileError::Exposed { .. }) => Ok(None),
        }
    }

    /// Writes the keys in use into the key file again.
    ///
    /// # Errors
    /// The key file cannot be written.
    pub(crate) fn restore_file(&self) -> io::Result<()> {
        let state = self.state.lock();
        state.file.as_ref().map_or(Ok(()), |file| key_file::write(&state.path, file))
    }

    /// Lets the proposal of this content take a new key along. Returns the file in which the key
    /// waits, or nothing without encryption.
    ///
    /// # Errors
    /// That file cannot be written.
    pub(crate) fn stage(&self, key: ClusterKey, content: &[u8]) -> io::Result<Option<PathBuf>> {
        let waiting = self.path().map(|path| KeyFile::next_path(&path, content));
        waiting.map(|path| key_file::write(&path, &KeyFile::new(key)).map(|()| path)).transpose()
    }

    /// Whether earlier keys are still accepted.
    pub(crate) fn accepts_others(&self) -> bool {
        self.state.lock().accepts_others
    }

    /// Wipes all keys but the present one and that of the prepared configuration, to which the
    /// members may still switch.
    ///
    /// # Errors
    /// The key file cannot be written.
    pub(crate) fn retire_others(&self) -> io::Result<()> {
        let State { path, file, others, next, accepts_others, .. } = &mut *self.state.lock();
        *accepts_others = false;
        others.clear();
        let next = next.as_mut().and_then(|(.., file)| file.as_mut());
        let files = file.iter().chain(next.as_deref());
        let needed: Vec<ClusterKey> = files.map(|file| file.current().clone()).collect();
        file.iter_mut().chain(next).for_each(|file| file.retain(&needed));
        self.cipher.set_keys(&needed);
        file.as_ref().map_or(Ok(()), |file| key_file::write(path, file))
    }
}

/// The id of a new key. Each node takes it from a share of its own, so that parts of the cluster
/// that rotate apart can accept each other's keys later.
fn new_id(present: &ClusterKey, known: &[ClusterKey], config: &Config, by: NodeId) -> u8 {
    let shares = config.nodes.len().clamp(1, ID_SHARES_MAX);
    let share = config.nodes.iter().filter(|node| node.id <= by).count() % shares;
    let following = (1..=u8::MAX).map(|step| present.id().wrapping_add(step));
    let is_used = |id: u8| known.iter().any(|key| key.id() == id);
    following.min_by_key(|&id| (is_used(id), usize::from(id) % shares != share)).unwrap_or_default()
}

/// The keys that a newer file needs. Without them the node reaches only members without encryption.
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
