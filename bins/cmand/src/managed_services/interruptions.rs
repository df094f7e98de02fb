//! Tells the detectors of interruptions what this daemon knows about quorum and about lost nodes.

use crate::{context::Context, engine::Snapshot};
use cman_config::Config;
use cman_ipc::{
    fencing::Standing,
    services::{InterruptionEvent, ServiceStatus},
};
use cman_node::Status;
use cman_service::{
    interruptions::{Detector, Whereabouts},
    reports::Reports,
};
use cman_types::NodeId;
use std::{collections::BTreeMap, time::Duration};

/// A detector for each service.
#[derive(Debug, Default)]
pub(super) struct Interruptions(BTreeMap<String, Detector>);

impl Interruptions {
    /// Whether an event may become due without a change of the locks.
    pub(super) fn is_pending(&self) -> bool {
        self.0.values().any(Detector::is_pending)
    }

    /// Returns an event for each service that has stopped working since the last call.
    pub(super) fn update(
        &mut self,
        context: &Context,
        snapshot: &Snapshot,
        services: &[ServiceStatus],
    ) -> Vec<InterruptionEvent> {
        let Snapshot { at, status, service_holders, .. } = snapshot;
        let config = context.configuration.config();
        self.0.retain(|name, _| services.iter().any(|service| service.name == *name));
        let mut events = Vec::new();
        for service in services {
            let detector = self.0.entry(service.name.clone()).or_default();
            // The cause is not known before the members have agreed on the fate of the holder.
            let is_undecided = service_holders.is_syncing
                || (service.node.is_none()
                    && Reports::of(&service.name, &service_holders.listed).holder().is_some());
            if !status.quorate {
                detector.on_no_quorum(*at);
            } else if !is_undecided {
                let whereabouts = |node| whereabouts(context, status, &config, node);
                events.extend(detector.update(*at, service, &config, whereabouts));
            }
        }
        events
    }
}

fn whereabouts(context: &Context, status: &Status, config: &Config, id: NodeId) -> Whereabouts {
    if let Some(member) = status.nodes.iter().find(|node| node.id == id && node.member.is_some()) {
        return if member.leaving { Whereabouts::Left } else { Whereabouts::Member };
    }
    if status.fencing.of(id).is_some_and(|node| node.standing == Standing::Left) {
        return Whereabouts::Left;
    }
    match context.events.membership_log().membership(id) {
        Some(last) if last.ended_in_silence() => {
            Whereabouts::Silent(detection_time(status, config))
        }
        _ => Whereabouts::Lost,
    }
}

/// How long a node has been silent when the others install a view without it. Only the coordinator
/// measures that, so it is derived from the timeouts, which all members know.
fn detection_time(status: &Status, config: &Config) -> Duration {
    let members = status.nodes.iter().filter(|node| node.member.is_some());
    let votes: u32 = members.map(|node| node.votes).sum();
    let timing = cman_settings::timing(config);
    if config.voting_witness().is_some() && votes < status.needed {
        timing.view_by_witness(config.device_poll)
    } else {
        timing.token
    }
}
