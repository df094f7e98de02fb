//! Stores the [`Doubts`] about fence methods, and shares them among the members (FR-23).

use super::{claim, target::Target};
use cman_client::{
    Connection, Error, LockSession,
    locks::{LockChange, LockName, RequestId},
};
use cman_config::FenceMethod;
use cman_io::replace_file;
use cman_reports::{Content, Topic};
use cman_types::{NodeId, hash::fnv_1a};
use cman_verdict::failover::doubts::{Doubts, Findings, MethodId};
use serde::{Deserialize, Serialize};
use std::{
    fmt::Write,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The name of the file, both in the state directory and in the run directory.
const FILE: &str = "fence-doubts";

pub(super) fn method_id(target: &Target, method: &FenceMethod) -> MethodId {
    let mut text = target.node.id.to_string();
    for device in method.devices.iter().flatten() {
        // Writing to a string cannot fail.
        let _ = write!(text, " {}", device.agent());
        for option in device.options() {
            let _ = write!(text, " {}={}", option.name, option.shown_value());
        }
    }
    MethodId(fnv_1a(text.as_bytes()))
}

/// What a node publishes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct FindingsReport(Findings);

impl Content for FindingsReport {
    const TOPIC: Topic = Topic::FenceDoubts;
}

/// Reads what the fence service of this machine has stored.
pub(crate) fn read(run_dir: &Path) -> Doubts {
    let read = |file: PathBuf| serde_json::from_slice(&fs::read(file).ok()?).ok();
    read(run_dir.join(FILE)).or_else(|| read(lasting_file(run_dir)?)).unwrap_or_default()
}

/// Writes the file twice. The copy in the run directory works even if the disk is full, and the one
/// in the state directory outlasts a reboot.
fn write(doubts: &Doubts, run_dir: &Path) -> io::Result<()> {
    let content = serde_json::to_vec(doubts)?;
    let current = replace_file::write(&run_dir.join(FILE), &content, 0o600);
    let lasting = lasting_file(run_dir).ok_or_else(|| io::Error::other("no daemon answers"))?;
    replace_file::write(&lasting, &content, 0o600).and(current)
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
    published: Option<(FindingsReport, RequestId)>,
    stored: Doubts,
}

impl Exchange {
    /// `stored` is what [`read`] has returned.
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
        let findings = FindingsReport(doubts.of_node(own));
        if self.published.as_ref().is_none_or(|(published, _)| *published != findings) {
            let request = self.session.request(findings.to_message(lock.clone()))?;
            if let Some((_, former)) = self.published.replace((findings, request)) {
                self.session.release(former)?;
            }
        }

        for (node, FindingsReport(findings)) in
            FindingsReport::all(&daemon.locks_below(lock.as_str())?)
        {
            if node != own {
                doubts.adopt(node, findings);
            }
        }
        Ok(())
    }

    /// Writes the doubts if they have changed. After an error, the next call tries again.
    pub(crate) fn store(&mut self, doubts: Doubts) -> io::Result<()> {
        if doubts != self.stored {
            write(&doubts, &self.run_dir)?;
            self.stored = doubts;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_file_of_a_release_opens() {
        let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/releases/0.8.0");
        let reason = read(&samples).about(MethodId(u64::MAX)).cloned();
        assert_eq!(reason.unwrap(), "bmc has reported it as off while it was running");
    }
}
