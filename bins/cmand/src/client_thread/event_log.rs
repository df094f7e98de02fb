//! Writes the events of the cluster to the log: new views (agreed lists of members), evicted nodes,
//! gained and lost quorum, and warnings.

use cman_config::Config;
use cman_node::{Event, MemberChange, ViewEvent};
use cman_types::Span;
use cman_wire::frame::MembershipReason;

/// The largest number of nodes that one line lists by name.
const LISTED_MAX: usize = 8;

/// Logs an event. Events that are internal to the daemon are not logged.
/// `was_quorate` says whether this node had quorum before the event.
pub(super) fn log_event(event: &Event, was_quorate: bool, config: &Config) {
    match event {
        // This view only switches to a new configuration, which is logged elsewhere.
        Event::View(view) if view.is_switch() => {}
        Event::View(view) => {
            if let Some(text) = evictions(view, config) {
                tracing::warn!("{text}");
            }
            tracing::info!("{}", view.text);
        }
        // The node has enough votes but no quorum yet. Quorum usually follows at once, so this is
        // not worth a warning.
        Event::Quorum { quorate: false, votes, needed, text, .. }
            if votes >= needed && !was_quorate =>
        {
            tracing::debug!("{text}");
        }
        // Lost quorum is a warning, because services on this node must stop.
        Event::Quorum { quorate, text, .. } => log(!quorate, text),
        Event::Notice { warning, text, .. } => log(*warning, text),
        Event::Device { alive, text } => log(!alive, text),
        // A near miss is an interruption that used up more than half of the time that the cluster
        // tolerates. If a pause of this machine caused it, a notice has reported that already.
        Event::NearMiss(near_miss) if !near_miss.was_paused => tracing::warn!(
            "this node could not reach any other node for {}; the tolerance is {}",
            Span(near_miss.length),
            Span(near_miss.tolerance)
        ),
        _ => {}
    }
}

fn log(is_warning: bool, text: &str) {
    if is_warning { tracing::warn!("{text}") } else { tracing::info!("{text}") }
}

/// One sentence about the nodes that were lost, or evicted by an administrator.
fn evictions(view: &ViewEvent, config: &Config) -> Option<String> {
    let is_eviction = |change: &&MemberChange| {
        let by_request = matches!(
            change.reason,
            MembershipReason::Joined
                | MembershipReason::Merged
                | MembershipReason::Left
                | MembershipReason::Removed
        );
        !by_request && view.view.member_of_node(change.node).is_none()
    };
    let evicted: Vec<_> = view.reasons.iter().filter(is_eviction).collect();

    let describe = |change: &&MemberChange| {
        // After a partition, either side may be the one without quorum, so neither can claim to
        // have evicted the other.
        let verb = if change.reason == MembershipReason::Parted { "lost" } else { "evicted" };
        format!("{} was {verb} ({})", config.node_name(change.node), change.evidence)
    };
    let listed: Vec<_> = evicted.iter().take(LISTED_MAX).map(describe).collect();
    let text = match evicted.len().saturating_sub(LISTED_MAX) {
        0 => listed.join("; "),
        more => format!("{}; and {more} more", listed.join("; ")),
    };
    (!evicted.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{id, view};
    use cman_types::NodeId;

    fn config() -> Config {
        let node = |id| format!("<clusternode name=\"db-{id}\" nodeid=\"{id}\"/>");
        let nodes: String = (1..=12).map(node).collect();
        let text = format!(
            "<cluster name=\"alpha\" config_version=\"1\"><clusternodes>{nodes}</clusternodes>\
             </cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    /// The line about a view of nodes 1 and 2 after these changes.
    fn line(changes: &[(u32, MembershipReason)]) -> Option<String> {
        let epoch = 5;
        let incarnation = 1;
        let members = [id(1, incarnation), id(2, incarnation)];
        let stayed = [1];
        let Event::View(mut view) = view(epoch, &members, &stayed) else { panic!("no view") };
        let change = |&(node, reason): &(u32, MembershipReason)| MemberChange {
            node: NodeId::new(node).unwrap(),
            reason,
            evidence: "detected by db-1".to_owned(),
        };
        view.reasons = changes.iter().map(change).collect();
        evictions(&view, &config())
    }

    #[test]
    fn evicted_nodes_are_named() {
        let lost = [(3, MembershipReason::Silent), (4, MembershipReason::Killed)];
        assert_eq!(
            line(&lost).unwrap(),
            "db-3 was evicted (detected by db-1); db-4 was evicted (detected by db-1)"
        );
        let many: Vec<_> = (3..=12).map(|node| (node, MembershipReason::Parted)).collect();
        let line = line(&many).unwrap();
        assert!(line.starts_with("db-3 was lost") && line.ends_with("; and 2 more"));
    }

    #[test]
    fn nodes_that_join_or_leave_cleanly_are_not_evicted() {
        let clean = [
            (2, MembershipReason::Joined),
            (3, MembershipReason::Left),
            (4, MembershipReason::Removed),
            // Node 1 has restarted, and is a member of the view again.
            (1, MembershipReason::Restarted),
        ];
        assert_eq!(line(&clean), None);
    }
}
