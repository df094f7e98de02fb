//! The configuration that this node uses now, and the next one that it may switch to.
//!
//! A change has two steps: each member first stores the new version, and later switches to it. A
//! version is *agreed* once the cluster has switched to it, or has had quorum with it. The
//! *operator's file* is the `cluster.conf` that people edit; the state directory has a copy of its
//! own.

use super::{lineage::Lineage, restart_reasons::restart_reasons};
use cman_config::{Config, Fencing, Parsed, mark};
use cman_ipc::problems::{Problem, ProblemCode};
use cman_types::{ConfigId, NodeId};
use std::{net::IpAddr, path::PathBuf, sync::Arc};

#[derive(Debug)]
pub(crate) struct ConfigState {
    /// The path of the operator's file, for messages.
    file: String,
    own_node: NodeId,
    /// The address that the node uses on the cluster's main network.
    own_address: IpAddr,
    /// The configuration with which the daemon started.
    started_with: Config,
    /// The configuration in force. The next five fields also describe this version.
    config: Arc<Config>,
    content_hash: u64,
    fencing: Fencing,
    content: Vec<u8>,
    /// The versions from which it descends.
    lineage: Lineage,
    /// Whether the cluster has agreed on it.
    agreed: bool,
    /// A version that is stored, but not yet in force.
    next: Option<StoredConfig>,
    /// The changes since the start that take effect only after a restart, one clause each.
    restart_reasons: Vec<String>,
    /// Why the configuration in force could not be written to the state directory.
    disk_problem: Option<String>,
    /// Why the operator's file could not be written.
    file_problem: Option<String>,
    /// The backup of an edit of the operator's file that the latest switch has replaced.
    replaced_edit: Option<PathBuf>,
}

/// A configuration that is on disk.
#[derive(Clone, Debug)]
pub(crate) struct StoredConfig {
    pub(crate) id: ConfigId,
    pub(crate) parsed: Parsed,
    pub(crate) content: Vec<u8>,
    pub(crate) lineage: Lineage,
}

/// The result of a switch to a new version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ActiveConfig {
    pub(crate) version: u64,
    /// The version before.
    pub(crate) earlier: u64,
    /// Whether the whole version is in effect without a restart.
    pub(crate) restart_free: bool,
    /// The file of the earlier version, and whether the cluster had agreed on that version.
    pub(crate) earlier_content: Vec<u8>,
    pub(crate) earlier_agreed: bool,
    /// Whether the new version does not descend from the earlier one, whose changes are then lost.
    /// This happens if two partitions have each changed the configuration (CF-15).
    pub(crate) overrules: bool,
    /// One sentence for the log and for clients.
    pub(crate) text: String,
}

impl ConfigState {
    pub(super) fn new(
        file: String,
        own_node: NodeId,
        own_address: IpAddr,
        started_with: Config,
        in_force: &Parsed,
        content: Vec<u8>,
        lineage: Lineage,
    ) -> Self {
        Self {
            file,
            own_node,
            own_address,
            config: Arc::new(started_with.clone()),
            started_with,
            content_hash: in_force.content_hash,
            fencing: in_force.fencing.clone(),
            content,
            lineage,
            agreed: false,
            next: None,
            restart_reasons: Vec::new(),
            disk_problem: None,
            file_problem: None,
            replaced_edit: None,
        }
    }

    pub(super) fn config(&self) -> Arc<Config> {
        Arc::clone(&self.config)
    }

    /// The content of the file in force.
    pub(crate) fn content(&self) -> &[u8] {
        &self.content
    }

    /// The content that the node writes to its files. Once it is agreed, it gets a marker that
    /// tells it from a hand-written file. A node that finds the marker but no stored state then
    /// knows that it has been a member, and has lost its state directory. It must then not vote
    ///
    pub(crate) fn file_content(&self) -> Vec<u8> {
        if self.agreed { mark::marked(&self.content) } else { self.content.clone() }
    }

    pub(crate) const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    pub(crate) const fn fencing(&self) -> &Fencing {
        &self.fencing
    }

    /// Whether the configuration in force has a method to fence `node`.
    pub(crate) fn can_fence(&self, node: NodeId) -> bool {
        !self.fencing.methods(node).is_empty()
    }

    /// Whether fence methods are configured, but automatic fencing is off.
    pub(crate) fn fences_on_request(&self) -> bool {
        let mut nodes = self.config.nodes.iter();
        self.fencing.automatic.is_none() && nodes.any(|node| self.can_fence(node.id))
    }

    /// Whether the cluster agreed on the configuration in force.
    pub(crate) const fn is_agreed(&self) -> bool {
        self.agreed
    }

    /// Records that the cluster has agreed on the configuration in force. Returns true the first
    /// time.
    pub(crate) const fn agree(&mut self) -> bool {
        !std::mem::replace(&mut self.agreed, true)
    }

    /// Whether the file was changed without a new version, so that it cannot come into force.
    pub(crate) fn lacks_new_version(&self, found: &Parsed) -> bool {
        found.config.config_version == self.config.config_version
            && found.content_hash != self.content_hash
    }

    /// The most urgent problem with the configuration, if any needs an operator.
    pub(super) fn alarm(&self) -> Option<Problem> {
        if let Some(text) = self.disk_problem.as_ref().or(self.file_problem.as_ref()) {
            return Some(Problem::new(ProblemCode::ConfigNotStored, text));
        }
        if !self.restart_reasons.is_empty() {
            return Some(Problem::new(ProblemCode::ConfigNeedsRestart, self.restart_text()));
        }
        self.outdated_address()
    }

    /// If the machine no longer has its configured address, the node starts with the address that
    /// its name resolves to. This is the alarm that asks to correct the configuration (CF-17).
    fn outdated_address(&self) -> Option<Problem> {
        let own = self.config.node(self.own_node)?;
        let written = own.written_address()?;

        // There is no alarm if the node uses the written address. Nor is there one if the node
        // started with another written address than the one in force. That came from a newer file
        // of the operator, who has thus made the correction already, and the cluster has yet to
        // agree on it.
        let at_start = self.started_with.node(self.own_node)?.written_address();
        if written == self.own_address || at_start != Some(written) {
            return None;
        }

        let text = format!(
            "{} has moved from {written} to {}, and its next start depends on resolving its name",
            own.name, self.own_address
        );
        let problem = Problem::new(ProblemCode::AddressOutdated, text);
        Some(problem.advising("; correct its `address` with", "cman config edit"))
    }

    /// Whether the configuration in force could not be written.
    pub(crate) const fn is_missing_on_disk(&self) -> bool {
        self.disk_problem.is_some() || self.file_problem.is_some()
    }

    pub(crate) fn set_disk_problem(&mut self, problem: Option<String>) {
        self.disk_problem = problem;
    }

    pub(crate) fn set_file_problem(&mut self, problem: Option<String>) {
        self.file_problem = problem;
    }

    pub(crate) fn set_replaced_edit(&mut self, backup: Option<PathBuf>) {
        self.replaced_edit = backup;
    }

    pub(crate) const fn take_replaced_edit(&mut self) -> Option<PathBuf> {
        self.replaced_edit.take()
    }

    pub(crate) fn store(&mut self, next: StoredConfig) {
        self.next = Some(next);
    }

    /// Puts the stored configuration `id` into force. Returns `None` if no such version is stored.
    pub(crate) fn switch(&mut self, id: ConfigId, agreed: bool) -> Option<ActiveConfig> {
        let StoredConfig { parsed, content, lineage, .. } =
            self.next.take_if(|next| next.id == id)?;
        let version = id.version;
        let earlier = self.config.config_version;
        self.restart_reasons =
            restart_reasons(self.own_node, self.own_address, &self.started_with, &parsed.config);
        self.config = Arc::new(parsed.config);
        self.content_hash = parsed.content_hash;
        self.fencing = parsed.fencing;
        let overrules = lineage.overrules(&self.lineage);
        self.lineage = lineage;
        let earlier_content = std::mem::replace(&mut self.content, content);
        let earlier_agreed = std::mem::replace(&mut self.agreed, agreed);

        let restart_free = self.restart_reasons.is_empty();
        let text = if restart_free {
            format!("version {version} of {} is in force", self.file)
        } else {
            self.restart_text()
        };
        Some(ActiveConfig {
            version,
            earlier,
            restart_free,
            earlier_content,
            earlier_agreed,
            overrules,
            text,
        })
    }

    fn restart_text(&self) -> String {
        format!(
            "version {} of {} is in force, except for changes that need a restart: {}; restart the \
             daemon of this node when services may stop",
            self.config.config_version,
            self.file,
            self.restart_reasons.join("; ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGREED: bool = true;

    fn config(version: u64, inside: &str) -> Parsed {
        let text = format!(
            "<cluster name=\"alpha\" config_version=\"{version}\">{inside}<clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
    }

    /// A node on which version 5 is in force.
    fn state() -> ConfigState {
        let in_force = config(5, "");
        ConfigState::new(
            "cluster.conf".into(),
            NodeId::MIN,
            [10, 0, 0, 1].into(),
            in_force.config.clone(),
            &in_force,
            Vec::new(),
            Lineage::of(&in_force, b""),
        )
    }

    const fn id(version: u64) -> ConfigId {
        ConfigId { version, hash: 1 }
    }

    fn stored(version: u64, inside: &str) -> StoredConfig {
        let parsed = config(version, inside);
        StoredConfig {
            id: id(version),
            lineage: Lineage::of(&parsed, b""),
            parsed,
            content: b"x".to_vec(),
        }
    }

    /// A node switches only to the version that it has stored (CF-04).
    #[test]
    fn a_stored_version_comes_into_force_once() {
        let mut state = state();
        state.store(stored(6, "<totem token=\"700\"/>"));
        assert_eq!(state.switch(id(7), AGREED), None);

        let active = state.switch(id(6), AGREED).unwrap();
        assert_eq!((active.version, active.earlier, active.restart_free), (6, 5, true));
        assert_eq!(active.text, "version 6 of cluster.conf is in force");
        assert_eq!(state.config().token.as_millis(), 700);
        assert_eq!((state.alarm(), state.switch(id(6), AGREED)), (None, None));
    }

    #[test]
    fn what_needs_a_restart_is_an_alarm() {
        let mut state = state();
        let mut renamed = stored(6, "");
        renamed.parsed.config.nodes[0].name = "m1".into();
        state.store(renamed);
        let active = state.switch(id(6), AGREED).unwrap();
        assert!(active.text.contains("the name of this node is m1, was n1"), "{}", active.text);
        assert_eq!(state.alarm().map(|alarm| alarm.text), Some(active.text));

        state.store(stored(7, ""));
        state.switch(id(7), AGREED);
        assert_eq!(state.alarm(), None, "version 7 restores the name that the node started with");
    }

    #[test]
    fn change_without_a_new_version_is_detected() {
        let state = state();
        let changed = |version| config(version, "<cman shutdown_timeout=\"700\"/>");
        assert!(!state.lacks_new_version(&config(5, "")));
        assert!(state.lacks_new_version(&changed(5)));
        assert!(!state.lacks_new_version(&changed(6)));
    }
}
