//! The client of the simulated PostgreSQL, and the check that no commit is lost after it has been
//! acknowledged (INV-COPY).
//!
//! The client writes to every primary of the database, whether or not that has the service's
//! address. So it also finds a former primary that has been replaced without noticing. The check
//! has no exemption. Only an operator who accepts a loss can make it forget commits.

use super::{Database, instance::Phase, wal::RECORD_BYTES};
use crate::{coverage::CoveragePoint, violation::Violation, world::World};

const INVARIANT: &str = "no acknowledged commit is lost";
/// The client has a limited number of connections. All of them are waiting once this much of the
/// write-ahead log (WAL) is unacknowledged.
const WAITING_BYTES_MAX: u64 = 8 * RECORD_BYTES;

impl Database {
    /// Lets the server of a host acknowledge commits, and gives it a new one, if it is a primary.
    pub(super) fn serve_client(&mut self, world: &mut World, host: usize) {
        let instance = &mut self.instances[host];
        if instance.is_hanging(world.hosts[host].clock.local(world.now)) {
            return;
        }
        let (Some(server), Some(data)) = (&mut instance.server, &mut instance.data) else { return };
        let Some(promised) = self.promised else { return };
        let is_other_database = self.timelines.common_part(data.end, promised).is_none();
        if server.is_standby || server.phase != Phase::Ready || is_other_database {
            return;
        }

        let safe_offset = match server.downstream {
            _ if !server.makes_commits_wait => data.end.offset,
            Some(standby) if Some(standby.generation) == server.replicates_in => {
                standby.progress.flushed
            }
            _ => server.answered,
        };
        if safe_offset > server.answered {
            server.answered = safe_offset;
            self.last_writer = Some(host);
            // A former primary may learn late that its standby had flushed an old commit.
            let commit = self.timelines.truncated(data.end, safe_offset);
            if self.timelines.contains(commit, promised) {
                self.promised = Some(commit);
            } else if !self.timelines.contains(promised, commit) {
                let what = format!("it acknowledges {commit:?}, which lacks {promised:?}");
                world.fail(Violation::new(INVARIANT, &[world.hosts[host].node], what));
            }
        }

        if !self.is_client_idle && data.end.offset - server.answered < WAITING_BYTES_MAX {
            data.write(RECORD_BYTES + core::mem::take(&mut self.bulk_bytes));
        }
    }

    /// Whether the copy of a host lacks a commit that has been acknowledged.
    pub(crate) fn lacks_commit(&self, host: usize) -> bool {
        let Some(promised) = self.promised else { return false };
        let data = self.instances[host].data.filter(|data| !data.is_damaged);
        data.is_none_or(|data| !self.timelines.contains(data.end, promised))
    }

    /// Fails the run if a copy that has just been promoted lacks a commit.
    pub(super) fn check_promotion(&self, world: &mut World, host: usize) {
        world.log(host, || "becomes the primary of PostgreSQL".to_owned());
        world.coverage.count_one(CoveragePoint::Promotions);
        if self.lacks_commit(host) {
            let what = format!("it is promoted without {:?}", self.promised);
            world.fail(Violation::new(INVARIANT, &[world.hosts[host].node], what));
        }
    }

    /// Fails the run if a repair has destroyed the last copy of a commit.
    pub(super) fn check_copies(&self, world: &mut World) {
        if self.hosts.into_iter().all(|host| self.lacks_commit(host)) {
            let what = format!("neither copy has {:?}", self.promised);
            world.fail(Violation::new(INVARIANT, &[], what));
        }
    }

    /// The operator gives up all commits that the copy of a host lacks. The first choice says which
    /// database the client uses.
    pub(super) fn forget_other_commits(&mut self, host: usize) {
        let Some(data) = self.instances[host].data else { return };
        self.promised = match self.promised {
            Some(promised) => self.timelines.common_part(promised, data.end),
            None => Some(data.end),
        };
    }
}
