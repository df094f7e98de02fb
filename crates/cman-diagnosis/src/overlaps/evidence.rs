//! Decides what follows when a node learns that the cluster has gone on without it (FR-22, OU-07).
//!
//! Suppose that a virtual machine is paused. The others count it as fenced, and take its services
//! over. When it resumes, a service runs on two nodes at once, which is called an *overlap*. The
//! node learns that it was counted as fenced either when it merges with the members, or from the
//! *witness*, a log on shared storage. It then records the overlaps, and publishes a *notice* that
//! ends its old work. Usually that work has ended in time, and nothing has to be done.
//!
//! A *run* is one period in which this node ran a service. It has the fencing token of its lock.
//! Tokens grow with the *epoch*, the number of the membership view.

use super::Overlap;
use cman_config::{Config, Fencing};
use cman_replicated::{
    fencing::FenceRecord,
    locks::{Contact, ForeignGrant, Return},
};
use cman_types::{
    NodeId, NodeSet,
    replacement::{FencedNotice, ServiceRun},
};
use cman_witness_log::FencedNodes;

/// What a node knows about itself at that moment.
#[derive(Debug)]
pub struct Evidence<'a> {
    pub own: NodeId,
    /// The configuration in force.
    pub config: &'a Config,
    /// Its fence methods.
    pub fencing: &'a Fencing,
    /// The runs of services with fencing on its machine.
    pub runs: &'a [ServiceRun],
    /// Its wall clock, in seconds since 1970. After a pause this is usually behind.
    pub wall_seconds: u64,
}

/// What the daemon has to do.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Findings {
    /// The daemon publishes this notice, so that all local work with an older token is ended.
    pub notice: Option<FencedNotice>,
    /// The daemon adds these to its log of overlaps.
    pub overlaps: Vec<Overlap>,
    /// The *guard*, which stops the work of a node without quorum, also protects programs that are
    /// not services. If one of them is still running, the daemon adds this overlap with the name of
    /// the program. `None` if this machine cannot have reached the storage.
    pub program_overlap: Option<Overlap>,
}

impl Evidence<'_> {
    /// Judges a merge with members that have had quorum without this node. `news` has this node's
    /// last contact with them, its last fencing, and the locks that they have granted.
    #[must_use]
    pub fn judge_return(&self, news: &Return) -> Findings {
        let notice = news.contact.notice(news.epoch);

        let mut taken_over = Vec::new();
        // A run that had ended before the last contact with the cluster was handed over in the
        // normal way. It is skipped, because the clock stands still during a pause, so that the run
        // could seem to have ended after the takeover.
        for run in self.runs.iter().filter(|run| run.has_outlasted(news.contact.at)) {
            let grant = news.grants.iter().find(|grant| overlaps(run, grant));
            // The successor may be absent now, and then no member reports its grant. So a run also
            // counts as taken over if it is still going on although this node was counted as
            // fenced.
            if grant.is_some() || (news.has_outlived_fencing && run.is_replaced(notice)) {
                taken_over.push((run, grant.map(|grant| grant.node)));
            }
        }

        // If the daemon has restarted since the fencing, `has_outlived_fencing` is false. But a
        // service from before the restart may still be running, and has to be ended.
        let is_still_running = taken_over.iter().any(|(run, _)| run.ended_at.is_none());
        let needs_notice = news.has_outlived_fencing || is_still_running;

        let record = news.last_fencing.as_ref();
        let fenced_at = record.map_or(self.wall_seconds, |record| record.at);
        // A node that was cut off from its storage cannot have damaged any data. It needs no record
        // of an overlap, but still has to end its work.
        let findings = if record.is_some_and(|record| self.was_fenced_at_storage(record)) {
            Findings::default()
        } else {
            self.findings(&taken_over, notice, fenced_at)
        };
        Findings { notice: needs_notice.then_some(notice), ..findings }
    }

    /// The last record of the witness says that this node was fenced by its watchdog, and gives
    /// the vote to `members`. The caller passes each epoch of such a record only once.
    #[must_use]
    pub fn judge_witness(
        &self,
        contact: Contact,
        fenced: &FencedNodes,
        members: &NodeSet,
    ) -> Findings {
        // This node has been a member since the record was written, so the record is out of date.
        if contact.epoch >= fenced.epoch {
            return Findings::default();
        }
        let notice = contact.notice(fenced.epoch);

        // The record does not say who has started a service. If only one member has the vote, that
        // member must be the successor.
        let successor = if members.len() == 1 { members.iter().next() } else { None };
        let replaced = self.runs.iter().filter(|run| run.is_replaced(notice));
        let taken_over: Vec<_> = replaced.map(|run| (run, successor)).collect();
        let findings = self.findings(&taken_over, notice, fenced.at);

        // The notice would end all work whose token is from before the view of the record. But this
        // node has not been in that view. If its clock is behind, its own next views may have lower
        // epochs, and so lower tokens. The notice must not end those future runs, so it covers only
        // the runs so far.
        let next_token = self.runs.iter().map(|run| run.token + 1).max().unwrap_or_default();
        let first_valid_token = notice.first_valid_token.min(next_token);
        Findings { notice: Some(FencedNotice { first_valid_token, ..notice }), ..findings }
    }

    /// The overlaps for the runs that were taken over, each given with its successor if that is
    /// known.
    fn findings(
        &self,
        taken_over: &[(&ServiceRun, Option<NodeId>)],
        notice: FencedNotice,
        fenced_at: u64,
    ) -> Findings {
        // The daemon fills in the name of a program. The overlaps of services are derived from this
        // one.
        let program_overlap = Overlap {
            name: String::new(),
            token: notice.first_valid_token,
            is_cleared: false,
            at: fenced_at,
            old_node: self.own.get(),
            successor: None,
        };
        let mut overlaps = Vec::new();
        for (run, successor) in taken_over {
            if self.may_share_data(&run.service) {
                overlaps.push(Overlap {
                    name: run.service.clone(),
                    successor: successor.map(NodeId::get),
                    ..program_overlap.clone()
                });
            }
        }
        Findings { notice: None, overlaps, program_overlap: Some(program_overlap) }
    }

    /// Whether a fencing has cut this node off from its storage. The devices that can do that are
    /// those that also unfence it.
    fn was_fenced_at_storage(&self, record: &FenceRecord) -> bool {
        let Some(own) = self.fencing.of(self.own) else { return false };
        own.unfence.iter().flatten().any(|device| crate::has_taken_part(device, record))
    }

    /// Whether this node could have written to the data of a successor. With DRBD it has a copy of
    /// its own, and a service that is meant for this node alone has no successor.
    fn may_share_data(&self, name: &str) -> bool {
        let service = self.config.services.iter().find(|service| service.name == name);
        let Some(service) = service else { return true };
        let mut others = self.config.nodes.iter().filter(|node| node.id != self.own);
        !service.has_only_replicated_data() && others.any(|node| service.is_meant_for(node))
    }
}

/// Whether another node got the lock of a service before this run of it had ended.
fn overlaps(run: &ServiceRun, grant: &ForeignGrant) -> bool {
    grant.name.service() == Some(&run.service)
        && grant.token > run.token
        && run.has_outlasted(grant.granted_by)
}
