//! Simulates how the daemons store configurations on their disks.
//!
//! A change of configuration has two steps. First each node receives the new file, and either
//! refuses it, or stores it as its *next* configuration and accepts it. When the node later
//! switches to that configuration, it replaces the files from which it would start. Each write
//! takes time, and the disk may fail or hang.
//!
//! A host has up to two configurations on disk: `Host::cluster`, which the daemon has last used,
//! and `Host::file`, which an operator has put there since. The type `Cluster` stands for the
//! content of a configuration, and a configuration is *agreed* once the cluster has switched to it,
//! or has had quorum with it. `index` is always the index of a host.

use cman_node::{Command, ConfigFile, Event};
use cman_node_config::{Arrival, Refusal, check_change};
use cman_types::ConfigId;
use core::time::Duration;
use std::{collections::BTreeMap, rc::Rc};

use super::{ScheduledEvent, World};
use crate::{
    clock::nanos,
    cluster::Cluster,
    disk::{DiskMode, USUAL_LATENCY},
    host::{Host, NextConfig},
};

/// A write of a configuration that takes effect later.
#[derive(Debug)]
pub(super) struct ConfigWrite {
    pub(super) host: usize,
    /// The value of `Host::starts` when the write began. A restart cancels the write.
    starts: u32,
    task: ConfigTask,
}

/// What happens when the disk has finished.
#[derive(Debug)]
enum ConfigTask {
    /// The received configuration is stored, and the node accepts it.
    Store(NextConfig),
    /// The node refuses the received configuration.
    Refuse { id: ConfigId, reason: String },
    /// The disk hangs, so the daemon tries again to store the received configuration.
    Wait { file: ConfigFile, adopts: bool, is_voter: bool },
    /// The configuration in force replaces the files of the host.
    Replace,
}

/// The pause before the daemon tries again to write the configuration in force.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How long an attempt to write takes on a disk that fails or hangs.
const FAULTY_DISK_LATENCY: Duration = Duration::from_millis(20);

impl World {
    /// Builds the file in which nodes send a configuration. In place of real text, it contains the
    /// configuration's index in [`Self::config_files`], and the id of its encryption key.
    pub fn config_file(&mut self, cluster: &Rc<Cluster>, key: Option<u8>) -> ConfigFile {
        let known = self.config_files.iter().position(|known| known == cluster);
        let at = known.unwrap_or_else(|| {
            self.config_files.push(Rc::clone(cluster));
            self.config_files.len() - 1
        });
        let content = key.map_or_else(|| at.to_string(), |key| format!("{at} {key}"));
        ConfigFile { id: cluster.config_id(key), content: content.into() }
    }

    /// All configurations that nodes ever had or proposed.
    #[must_use]
    pub fn config_files(&self) -> &[Rc<Cluster>] {
        &self.config_files
    }

    /// An operator copies a file, and the cluster's keys, to a host whose node is stopped.
    pub fn copy_config(&mut self, index: usize, file: &Rc<Cluster>) {
        // The keys come from a host that runs on this file. If there is none, the host keeps its
        // own.
        let uses_it = |host: &&Host| host.config_agreed && host.cluster == *file;
        let keys = self.hosts.iter().find(uses_it).map(|host| host.keys.clone());
        let host = &mut self.hosts[index];
        host.keys = keys.unwrap_or_else(|| host.keys.clone());
        host.file = Some(Rc::clone(file));
        host.file_is_marked = false;
    }

    /// Like [`Self::copy_config`], but the file has the comment that marks it as written by a
    /// running cluster.
    pub fn copy_marked_config(&mut self, index: usize, file: &Rc<Cluster>) {
        self.copy_config(index, file);
        self.hosts[index].file_is_marked = true;
    }

    /// Stops the node of a host, and reinstalls the machine with an empty disk and a hand-made
    /// file.
    pub fn reinstall(&mut self, index: usize, file: &Rc<Cluster>) {
        self.crash(index);
        let host = &mut self.hosts[index];
        host.disk.lose();
        host.cluster = Rc::clone(file);
        host.file = None;
        host.config_agreed = false;
        host.file_is_marked = false;
    }

    /// Chooses the configuration with which a node starts. That is the one on which its cluster has
    /// agreed. If there is none, or if it does not name the node, the operator's file is used
    /// (CF-07).
    pub(super) fn select_config(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        host.next_config = None;
        host.unwritten_config = None;
        if !host.is_in_agreed_config()
            && let Some(file) = host.file.clone()
        {
            host.config_agreed = false;
            host.cluster = file;
        }
    }

    /// With its first quorum, a node proposes the file with which it started, if that is newer.
    pub(super) fn propose_file(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let key = host.keys[0];
        let Some(running) = &mut host.running else { return };
        let in_force = running.node.config_id().version;
        let file = running.file.take().filter(|file| file.config_version > in_force);
        if let Some(file) = file {
            let file = self.config_file(&file, key);
            // The node refuses the proposal if the file is out of date by now.
            let _outdated = self.command(index, Command::ProposeConfig(file));
        }
    }

    /// Decodes the content that [`Self::config_file`] has built.
    fn read_config(&self, content: &[u8]) -> Option<(&Rc<Cluster>, Option<u8>)> {
        let mut words = core::str::from_utf8(content).ok()?.split(' ');
        let cluster = self.config_files.get(words.next()?.parse::<usize>().ok()?)?;
        Some((cluster, words.next().and_then(|key| key.parse().ok())))
    }

    pub(super) fn handle_config_event(&mut self, index: usize, event: Event) {
        match event {
            Event::ConfigReceived { file, adopts, is_voter } => {
                self.store_config(index, &file, adopts, is_voter);
            }
            Event::ConfigSwitched { id, agreed } => {
                self.log(index, || format!("switches to configuration {}", id.version));
                let host = &mut self.hosts[index];
                let is_next = |next: &mut NextConfig| next.cluster.config_id(next.key) == id;
                if let Some(next) = host.next_config.take_if(is_next) {
                    self.votes.changed |= next.cluster.votes != host.cluster.votes;
                    host.unwritten_config = Some(NextConfig { agreed, ..next });
                    self.write_config(index, ConfigTask::Replace);
                }
            }
            Event::ConfigRefused { id, by, reason } => self
                .log(index, || format!("configuration {}: {by:?} refuses, {reason}", id.version)),
            _ => {}
        }
    }

    /// Decides whether to store or refuse a file that the node of a host has received. `adopts`
    /// means that other nodes already have this configuration in force, and that it is not just a
    /// proposal. `is_voter` means that a quorum may still need the node's votes.
    fn store_config(&mut self, index: usize, file: &ConfigFile, adopts: bool, is_voter: bool) {
        let Some((cluster, key)) = self.read_config(&file.content) else { return };
        let cluster = Rc::clone(cluster);
        let host = &self.hosts[index];
        let id = file.id;
        if let Some(refusal) = self.refusal(index, &cluster, adopts) {
            return self
                .write_config(index, ConfigTask::Refuse { id, reason: refusal.to_string() });
        }

        // A node refuses a configuration that others have in force only if that drops the node, and
        // no quorum needs its votes. Otherwise it accepts that configuration even with a full disk.
        // A mere proposal, in contrast, has to be stored.
        let task = match host.disk.mode() {
            _ if adopts && !is_voter && cluster.position(host.node).is_none() => {
                ConfigTask::Refuse { id, reason: "it does not name this node".to_owned() }
            }
            DiskMode::Fails | DiskMode::ReadOnly if !adopts => {
                ConfigTask::Refuse { id, reason: "its disk is full".to_owned() }
            }
            DiskMode::Works(_) | DiskMode::Fails | DiskMode::ReadOnly => {
                ConfigTask::Store(NextConfig { cluster, key, agreed: false })
            }
            DiskMode::Hangs => ConfigTask::Wait { file: file.clone(), adopts, is_voter },
        };
        self.write_config(index, task);
    }

    /// The reason why the real daemon would refuse the change. Only runs with a real `cluster.conf`
    /// can have one.
    fn refusal(&self, index: usize, new: &Cluster, adopts: bool) -> Option<Refusal> {
        let host = &self.hosts[index];
        let old = host.in_force().parsed()?;
        let new = new.parsed()?;
        let holders = &host.running.as_ref()?.node.service_holders(host.clock.local(self.now));
        let node_addresses = &BTreeMap::new();
        let arrival =
            if adopts { Arrival::Adopted } else { Arrival::Proposed { holders, node_addresses } };
        check_change(&old.config, &new.config, arrival).err()
    }

    fn write_config(&mut self, host: usize, task: ConfigTask) {
        let latency = match self.hosts[host].disk.mode() {
            DiskMode::Works(latency) => latency,
            _ => FAULTY_DISK_LATENCY,
        };
        let write = ConfigWrite { host, starts: self.hosts[host].starts, task };
        self.queue.push(self.now + nanos(latency), ScheduledEvent::ConfigWritten(Box::new(write)));
    }

    pub(super) fn handle_config_written(&mut self, write: ConfigWrite) {
        let ConfigWrite { host: index, starts, task } = write;
        if self.hosts[index].starts != starts || !self.hosts[index].is_alive() {
            return;
        }
        // A stalled daemon gets the result only when it runs again.
        if self.is_stalled(index) {
            let write = ConfigWrite { host: index, starts, task };
            let at = self.now + nanos(USUAL_LATENCY);
            self.queue.push(at, ScheduledEvent::ConfigWritten(Box::new(write)));
            return;
        }

        let command = match task {
            ConfigTask::Store(next) => {
                let host = &mut self.hosts[index];
                let mut config = next.cluster.node_config(host.node, next.key);
                config.needs_quick_views |= self.options.quick_views.includes(index);
                if !host.keys.contains(&next.key) {
                    host.keys.push(next.key);
                }
                host.next_config = Some(next);
                Command::AcceptConfig(Box::new(config))
            }
            ConfigTask::Refuse { id, reason } => Command::RefuseConfig { id, reason },
            ConfigTask::Wait { file, adopts, is_voter } => {
                return self.store_config(index, &file, adopts, is_voter);
            }
            ConfigTask::Replace => return self.replace_files(index),
        };
        // The node refuses the command if it is stopping, which does no harm.
        let _refused = self.command(index, command);
    }

    /// Writes the configuration in force to disk, so that it survives a restart. The operator's
    /// file is kept only if it is newer.
    fn replace_files(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        // A node that the new configuration removes keeps its old files, because its votes may be
        // needed after a restart.
        host.unwritten_config.take_if(|next| next.cluster.position(host.node).is_none());

        if !matches!(host.disk.mode(), DiskMode::Works(_)) {
            let write = ConfigWrite { host: index, starts: host.starts, task: ConfigTask::Replace };
            let at = self.now + nanos(WRITE_RETRY_INTERVAL);
            return self.queue.push(at, ScheduledEvent::ConfigWritten(Box::new(write)));
        }

        let Some(next) = host.unwritten_config.take() else { return };
        // The key of this configuration moves to the front, which makes it the current one.
        host.keys.retain(|key| *key != next.key);
        host.keys.insert(0, next.key);
        host.config_agreed = next.agreed;
        host.cluster = next.cluster;
        host.file.take_if(|file| file.config_version <= host.cluster.config_version);
    }
}
