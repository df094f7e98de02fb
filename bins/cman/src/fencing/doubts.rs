//! Remembers the fence methods that a check has shown to be unreliable, so that no fencing counts on
//! them (FR-23).
//!
//! A device that reports a running node as off would confirm any fencing without switching anything
//! off. That shows only while the node is running, so the *fence service* of each member looks for
//! it regularly. Any member may have to do the fencing, even after a reboot. So each one publishes
//! its own findings, and stores those of all members.

use super::{claim, target::Target};
use cman_client::{
    Connection, Error, LockSession,
    locks::{LockChange, LockName, RequestId},
};
use cman_config::FenceMethod;
use cman_io::replace_file;
use cman_reports::{Content, Topic};
use cman_types::{NodeId, hash::fnv_1a};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt::Write,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The name of the file, both in the state directory and in the run directory.
const FILE: &str = "fence-doubts";

/// Identifies a method of one node. It changes with the options of the devices, so a doubt does not
/// outlast their correction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct MethodId(u64);

impl MethodId {
    pub(super) fn of(target: &Target, method: &FenceMethod) -> Self {
        let mut text = target.node.id.to_string();
        for device in method.devices.iter().flatten() {
            // Writing to a string cannot fail.
            let _ = write!(text, " {}", device.agent());
            for option in device.options() {
                let _ = write!(text, " {}={}", option.name, option.shown_value());
            }
        }
        Self(fnv_1a(text.as_bytes()))
    }
}

/// The methods that one node doubts, each with the reason.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Findings(BTreeMap<MethodId, String>);

impl Content for Findings {
    const TOPIC: Topic = Topic::FenceDoubts;
}

/// The findings of all nodes, by the id of the node that has made them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Doubts(BTreeMap<u32, Findings>);

impl Doubts {
    /// Reads what the fence service of this machine has stored.
    pub(crate) fn read(run_dir: &Path) -> Self {
        let read = |file: PathBuf| serde_json::from_slice(&fs::read(file).ok()?).ok();
        read(run_dir.join(FILE)).or_else(|| read(lasting_file(run_dir)?)).unwrap_or_default()
    }

    /// Writes the file twice. The copy in the run directory works even if the disk is full, and the
    /// one in the state directory outlasts a reboot.
    fn write(&self, run_dir: &Path) -> io::Result<()> {
        let content = serde_json::to_vec(self)?;
        let current = replace_file::write(&run_dir.join(FILE), &content, 0o600);
        let lasting = lasting_file(run_dir).ok_or_else(|| io::Error::other("no daemon answers"))?;
        replace_file::write(&lasting, &content, 0o600).and(current)
    }

    /// Why a method must not count, if any node doubts it.
    pub(super) fn about(&self, method: MethodId) -> Option<&String> {
        self.0.values().find_map(|findings| findings.0.get(&method))
    }

    /// Records that the node `own` has found a method to be unreliable.
    pub(super) fn raise(&mut self, own: NodeId, method: MethodId, reason: String) {
        self.0.entry(own.get()).or_default().0.insert(method, reason);
    }

    /// Drops the finding of the node `own`, which can no longer tell whether it is true.
    pub(super) fn withdraw(&mut self, own: NodeId, method: MethodId) {
        self.0.entry(own.get()).or_default().0.remove(&method);
    }

    /// Records that a method has proved to be right. The doubt of another node returns if that node
    /// is a member, and still has it.
    pub(super) fn dispel(&mut self, method: MethodId) {
        for findings in self.0.values_mut() {
            findings.0.remove(&method);
        }
    }

    fn of_node(&self, node: NodeId) -> Findings {
        self.0.get(&node.get()).cloned().unwrap_or_default()
    }

    fn without_empty_findings(mut self) -> Self {
        self.0.retain(|_, findings| !findings.0.is_empty());
        self
    }
}

fn lasting_file(run_dir: &Path) -> Option<PathBuf> {
    let status = claim::connect(run_dir).ok()?.status().ok()?;
    Some(Path::new(&status.daemon.state_dir).join(FILE))
}

/// Exchanges the findings with the other members through the table of locks, and stores them.
#[derive(Debug)]
pub(crate) struct Exchange {
    run_dir: PathBuf,
    session: LockSession,
    published: Option<(Findings, RequestId)>,
    stored: Doubts,
}

impl Exchange {
    /// `stored` is what [`Doubts::read`] has returned.
    pub(crate) fn new(run_dir: &Path, session: LockSession, stored: Doubts) -> Self {
        Self { run_dir: run_dir.to_owned(), session, published: None, stored }
    }

    /// Publishes the findings of the node `own`, and adds those of the other members to `doubts`.
    /// The findings of absent nodes stay as they were.
    pub(crate) fn share(
        &mut self,
        daemon: &mut Connection,
        own: NodeId,
        doubts: &mut Doubts,
    ) -> Result<(), Error> {
        let Ok(lock) = LockName::internal(FILE) else { return Ok(()) };
        while let Some(event) = self.session.next_event(Some(Duration::ZERO))? {
            if matches!(event.change, LockChange::Refused(_) | LockChange::Released) {
                self.published.take_if(|(_, request)| *request == event.id);
            }
        }

        // Even an empty list is published, because it tells the others to forget an earlier one.
        let findings = doubts.of_node(own);
        if self.published.as_ref().is_none_or(|(published, _)| *published != findings) {
            let request = self.session.request(findings.to_message(lock.clone()))?;
            if let Some((_, former)) = self.published.replace((findings, request)) {
                self.session.release(former)?;
            }
        }

        for (node, findings) in Findings::all(&daemon.locks_below(lock.as_str())?) {
            if node != own {
                doubts.0.insert(node.get(), findings);
            }
        }
        Ok(())
    }

    /// Writes the doubts if they have changed. After an error, the next call tries again.
    pub(crate) fn store(&mut self, doubts: Doubts) -> io::Result<()> {
        let doubts = doubts.without_empty_findings();
        if doubts != self.stored {
            doubts.write(&self.run_dir)?;
            self.stored = doubts;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_of_any_node_counts_until_the_method_has_proved_right() {
        let [own, other] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let method = MethodId(u64::MAX);
        let mut doubts = Doubts::default();
        doubts.raise(other, method, "it lies".to_owned());

        doubts.withdraw(own, method);
        let mut stored: Doubts =
            serde_json::from_slice(&serde_json::to_vec(&doubts).unwrap()).unwrap();
        assert_eq!(stored.about(method).unwrap(), "it lies");

        stored.dispel(method);
        assert_eq!(stored.about(method), None);
    }
}
