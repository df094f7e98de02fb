//! The configuration in force, and its successors (`docs/spec/configuration.md`).
//!
//! The *operator's file* is the `cluster.conf` that people edit. The *agreed* configuration is the
//! version that the cluster has accepted, of which the state directory has a copy. To change it,
//! one node proposes a new version, all members store that version, and then all switch to it.
//!
//! | module | contents |
//! |---|---|
//! | [`config_file`] | reading the operator's file |
//! | [`for_sockets`] | the settings of the UDP sockets |
//! | [`restart_reasons`] | changes that need a restart |
//! | [`difference_text`] | what is different in two configurations, for the log |
//! | [`cluster_keys`], [`key_file`] | the cluster's keys on this node, and their file |
//! | [`envelope`] | the encrypted form in which a configuration is sent |
//! | [`lineage`] | the versions from which a configuration descends |
//! | [`selection`] | the configuration with which a node starts |
//! | [`own_proposal`] | the configuration that this node proposes |
//! | [`longest_token`] | the token timeout that decides how long a restarted node waits |
//! | [`storage`] | configurations in the state directory |
//! | [`in_force`] | the configuration in force, and the one that may follow |

pub(crate) mod cluster_keys;
pub(crate) mod config_file;
pub(crate) mod difference_text;
mod envelope;
pub(crate) mod for_sockets;
mod in_force;
pub(crate) mod key_file;
pub(crate) mod lineage;
pub(crate) mod longest_token;
mod own_proposal;
mod restart_reasons;
pub(crate) mod selection;
pub(crate) mod storage;

pub(crate) use config_file::{ConfigFileError, parse_content};
pub(crate) use in_force::{ActiveConfig, StoredConfig};

use crate::blocking::in_thread;
use cman_config::Config;
use cman_io::lock::{Guard, Lock};
use cman_ipc::problems::{Problem, ProblemCode};
use cman_node::ConfigFile;
use cman_types::{ConfigId, NodeId};
use in_force::ConfigState;
use own_proposal::OwnProposal;
use selection::{ReadFile, Selection};
use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};
use storage::ConfigStorage;
use tokio::sync::mpsc;

/// The configuration, shared by all tasks of the *client thread*, which serves local programs and
/// does the work on files.
#[derive(Debug)]
pub(crate) struct Configuration {
    path: PathBuf,
    storage: ConfigStorage,
    state: Lock<ConfigState>,
    /// This field and the next are the two ends of the queue of [`ConfigTask`]s.
    tasks: mpsc::UnboundedSender<ConfigTask>,
    next_tasks: tokio::sync::Mutex<mpsc::UnboundedReceiver<ConfigTask>>,
    /// The operator's file at the start, until the node proposes it.
    started_file: Lock<Option<ReadFile>>,
    /// Whether the state directory keeps a configuration of this node that was overruled, which
    /// means that a version from another partition has replaced it (CF-15).
    pub(crate) has_overruled: Lock<bool>,
    pub(crate) own_proposal: OwnProposal,
}

/// Work for the client thread, which results from the protocol's decisions on configurations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ConfigTask {
    /// Check and store a configuration that this node may switch to.
    Store {
        file: ConfigFile,
        /// The other nodes already use this configuration, and this node needs it to join them. So
        /// it accepts the file even if it cannot store it.
        adopts: bool,
        /// A quorum may still need the votes of this node. So it adopts the configuration even if
        /// that no longer lists the node.
        is_voter: bool,
    },
    /// The node runs on this configuration now, whether or not a cluster agreed on it.
    Switched { id: ConfigId, agreed: bool },
    /// The member `by` has refused this configuration, so no member switches to it.
    Refused { id: ConfigId, by: NodeId, reason: String },
    /// The node has quorum with the configuration in force.
    Agreed,
    /// The daemon ends: no other task follows.
    End,
}

impl Configuration {
    /// The [`Selection`] is the configuration that was chosen for the start. `started_with` is the
    /// same with the overrides of the command line.
    pub(crate) fn new(
        path: &Path,
        state_dir: &Path,
        own_node: NodeId,
        own_address: IpAddr,
        started_with: &Config,
        Selection { config, content, file, .. }: Selection,
    ) -> Self {
        let (tasks, next_tasks) = mpsc::unbounded_channel();
        let name = path.display().to_string();
        let storage = ConfigStorage::new(state_dir);
        let lineage = storage.lineage(&config);
        Self {
            path: path.to_owned(),
            has_overruled: storage.overruled().is_some().into(),
            storage,
            state: ConfigState::new(
                name,
                own_node,
                own_address,
                started_with.clone(),
                &config,
                content,
                lineage,
            )
            .into(),
            tasks,
            next_tasks: next_tasks.into(),
            started_file: Some(file).into(),
            own_proposal: OwnProposal::default(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn storage(&self) -> &ConfigStorage {
        &self.storage
    }

    /// The configuration in force.
    pub(crate) fn config(&self) -> Arc<Config> {
        self.state().config()
    }

    /// The file in force without its secrets.
    pub(crate) async fn redacted(&self) -> Vec<u8> {
        let content = self.state().content().to_vec();
        let redacted = in_thread(move || {
            let file = cman_config::EditableFile::read("", &content).ok()?;
            let text = cman_config::redact(file.text());
            Some(file.encode(&text).unwrap_or_else(|_| text.into_bytes()))
        });
        redacted.await.unwrap_or_default()
    }

    /// The version in force.
    pub(crate) fn version(&self) -> u64 {
        self.config().config_version
    }

    /// A problem that needs an operator.
    pub(crate) fn alarm(&self) -> Option<Problem> {
        self.state().alarm()
    }

    /// The alarm that tells the operator that changes of this node were lost (CF-15).
    pub(crate) fn overruled_alarm(&self) -> Option<Problem> {
        if !*self.has_overruled.lock() {
            return None;
        }
        let path = self.storage.overruled_path().display().to_string();
        let text = format!(
            "two parts of the cluster had different configurations, and that of this node was \
             overruled: repeat the changes that you need, and delete {path}"
        );
        let problem = Problem::new(ProblemCode::ConfigOverruled, text);
        Some(problem.advising("; see", format!("cman config diff {path}")))
    }

    /// Adds a task. The client thread runs one after the other.
    pub(crate) fn add_task(&self, task: ConfigTask) {
        // Sending cannot fail, because `self` also owns the receiver.
        let _never = self.tasks.send(task);
    }

    pub(crate) async fn next_task(&self) -> Option<ConfigTask> {
        self.next_tasks.lock().await.recv().await
    }

    /// Reads the operator's file. This has no effect on the configuration in force.
    pub(crate) async fn read_file(&self) -> Result<ReadFile, ConfigFileError> {
        let path = self.path.clone();
        in_thread(move || config_file::read_config_file(&path)).await
    }

    /// The operator's file with which the daemon started, if it is newer than what is in force.
    /// Returns it once.
    pub(crate) fn take_started_file(&self) -> Option<ReadFile> {
        let file = self.started_file.lock().take();
        file.filter(|(parsed, _)| parsed.config.config_version > self.version())
    }

    /// The guard must not be held across an `await`.
    pub(crate) fn state(&self) -> Guard<'_, ConfigState> {
        self.state.lock()
    }
}
