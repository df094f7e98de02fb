//! Shares the generations of the disks with the other nodes, through the table of locks (KP-48).
//!
//! Each node notes all that it finds there. It publishes a generation only if no other node does,
//! so the table has each one about once, and a node that joins still learns of all of them.

use super::{book_file, renewal};
use crate::{PROGRAM, Result, bulletin::Bulletin, daemon};
use cman_client::{
    Connection, LockSession, Socket,
    locks::{ListedLock, LockName},
};
use cman_reports::Content;
use cman_service::generation::{Book, Generation, GenerationReport};
use cman_types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Once,
    time::Duration,
};

/// The name of the requests that carry the reports.
pub(super) const LOCK: &str = "generations";

#[derive(Debug)]
pub(crate) struct Exchange {
    run_dir: PathBuf,
    own_node: NodeId,
    book: Book,
    writer: book_file::Writer,
    session: LockSession,
    /// What this node publishes, by service and directory.
    published: BTreeMap<(String, String), (Generation, Bulletin)>,
    /// The last version of the configuration that was read, and the names of its services.
    configured: Option<(u64, BTreeSet<String>)>,
}

impl Exchange {
    pub(crate) fn open(run_dir: &Path, own_node: NodeId) -> Result<Self> {
        Ok(Self {
            run_dir: run_dir.to_owned(),
            own_node,
            book: book_file::read(run_dir),
            writer: book_file::Writer::start(run_dir)?,
            session: LockSession::open(run_dir, Socket::Admin, PROGRAM)?,
            published: BTreeMap::new(),
            configured: None,
        })
    }

    /// Notes the reports in the table, and publishes what is missing there.
    pub(crate) fn follow(
        &mut self,
        requests: &[ListedLock],
        daemon: &mut Connection,
    ) -> Result<()> {
        let reports: Vec<_> = GenerationReport::all(requests).collect();
        let mut book = self.book.clone();
        for (_, report) in &reports {
            book.note(&report.service, &report.directory, &report.generation);
        }
        if !book.is_empty() {
            self.retire_removed_services(&mut book, daemon)?;

            // An empty book leaves nothing to renew, so the thread for renewals starts only now.
            // That thread never ends, so the process must start it only once.
            static RENEWAL: Once = Once::new();
            RENEWAL.call_once(|| renewal::start(self.run_dir.clone()));
        }

        let has_changed = book != self.book;
        self.book = book;
        // This comes before the file is written, because the process that has written a mark
        // withdraws its report when it finds the mark there.
        self.publish(&reports)?;
        if has_changed {
            self.writer.write(&self.book);
        }
        Ok(())
    }

    fn retire_removed_services(&mut self, book: &mut Book, daemon: &mut Connection) -> Result<()> {
        // Without quorum, the configuration of this node may lack services that the cluster has.
        let status = daemon.status()?;
        if !status.quorum.quorate {
            return Ok(());
        }
        if self.configured.as_ref().is_none_or(|(version, _)| *version != status.config_version) {
            let config = daemon::configuration(daemon)?.config;
            let names = config.services.into_iter().map(|service| service.name).collect();
            self.configured = Some((config.config_version, names));
        }
        if let Some((_, names)) = &self.configured {
            // The closure selects the services to keep. All others are retired.
            book.retire(|service| names.contains(service));
        }
        Ok(())
    }

    fn publish(&mut self, reports: &[(NodeId, GenerationReport)]) -> Result<()> {
        while self.session.next_event(Some(Duration::ZERO))?.is_some() {}

        let mut former = std::mem::take(&mut self.published);
        for (service, directory, generation) in self.book.entries() {
            let key = (service.to_owned(), directory.to_owned());
            let is_published = former.get(&key).is_some_and(|(known, _)| known == generation);

            // This node does not begin to publish a generation that another node reports. If
            // several have begun at once, only the one with the lowest id goes on. But a node never
            // withdraws in favor of the *writer*, the short-lived process that wrote the mark: the
            // writer's report ends with that process, and the table might then have none.
            let is_left_to = |(node, report): &(NodeId, GenerationReport)| {
                (&*report.service, &*report.directory) == (service, directory)
                    && report.generation == *generation
                    && *node != self.own_node
                    && (!is_published || (*node < self.own_node && !report.is_from_writer))
            };
            if reports.iter().any(is_left_to) {
                continue;
            }

            let mut bulletin =
                former.remove(&key).map(|(_, bulletin)| bulletin).unwrap_or_default();
            if !is_published {
                let (service, directory) = key.clone();
                let generation = generation.clone();
                let report =
                    GenerationReport { service, directory, generation, is_from_writer: false };
                bulletin
                    .replace(&mut self.session, Some(report.to_message(LockName::internal(LOCK)?)));
            }
            self.published.insert(key, (generation.clone(), bulletin));
        }

        for (_, mut bulletin) in former.into_values() {
            bulletin.replace(&mut self.session, None);
        }
        Ok(self.session.finish_sending()?)
    }
}
