//! Leaves the cluster when this node's state directory blocks the services of the others (FR-20).

use super::shutdown;
use crate::{context::Context, engine::Snapshot};
use cman_config::Config;
use cman_ipc::{
    corosync::{device_flag, device_key},
    fencing::CheckResult,
};
use cman_node::Status;
use cman_types::{Instant, NodeId, lock::LockName};
use cman_witness_log::Report;
use std::{sync::Arc, time::Duration};

/// The pause after an attempt that the programs on this node have refused.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct BlockadeWatch {
    attempted_at: Option<Instant>,
}

impl BlockadeWatch {
    /// Begins to leave if that is due.
    pub(crate) fn check(&mut self, context: &Arc<Context>, snapshot: &Snapshot) {
        let Some(blockade) = &snapshot.status.blockade else { return };
        let config = context.configuration.config();
        let survivor_acts = config.survivor_acts && can_be_fenced(&snapshot.status);
        let helps =
            blockade.leaving_helps(survivor_acts, |node| has_device_vote(context, &config, node));
        // An administrator may be working on a service here, and expects it to stay.
        let is_maintained =
            config.maintenance.is_some() && snapshot.held_locks.iter().any(LockName::is_service);
        let is_paused = self.attempted_at.is_some_and(|at| snapshot.at < at + RETRY_INTERVAL);
        if !helps || is_maintained || is_paused {
            return;
        }
        self.attempted_at = Some(snapshot.at);
        tracing::warn!(
            "a service cannot start on another node, because this node cannot write {}; it leaves \
             the cluster until that directory works again",
            context.startup.state_dir
        );
        tokio::spawn(shutdown::give_way(Arc::clone(context)));
    }
}

/// Whether the fence service of another member has a working method for this node (FR-12).
fn can_be_fenced(status: &Status) -> bool {
    let others = status.nodes.iter().filter(|node| node.id != status.me.node);
    let mut reports = others.filter_map(|node| node.presence.service.as_ref());
    reports.any(|report| CheckResult::from_report(report).can_fence())
}

/// Whether the witness or the quorum device would let a member go on without this node.
fn has_device_vote(context: &Context, config: &Config, node: NodeId) -> bool {
    let flags = context.key_map.number(&device_key::flags(node)).unwrap_or(0);
    let extra_info = context.key_map.device_extra_info(node);
    let report =
        config.witness.as_ref().and_then(|witness| Report::decode(&extra_info, &witness.id));
    let problem = report.and_then(|report| report.problem);
    flags & u64::from(device_flag::CAST_VOTE) != 0
        && !problem.is_some_and(|problem| problem.kind.prevents_takeover())
}
