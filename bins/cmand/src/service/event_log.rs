//! Writes the events of the cluster to the log: views, evicted nodes, gained and lost quorum,
//! warnings.

use cman_config::Config;
use cman_node::{Event, MemberChange, RECOUNTED, ViewEvent};
use cman_types::{NodeId, text};
use cman_wire::frame::MembershipReason;

/// Most nodes that one line lists by name.
const LISTED_MAX: usize = 8;

/// Logs an event. Some events concern only the engine thread and are not logged.
pub(super) fn log_event(event: &Event, config: &Config) {
    match event {
        // The log shows the new configuration.
        Event::View(view) if view.is_switch() => {}
        Event::View(view) => {
            if let Some(text) = evictions(view, config) {
                tracing::warn!("{text}");
            }
            tracing::info!("{}", view_text(view, config));
        }
        // The votes suffice, and quorum usually follows at once.
        Event::Quorum { quorate: false, votes, needed, text, .. }
            if votes >= needed && text.starts_with(RECOUNTED) =>
        {
            tracing::debug!("{text}");
        }
        // Lost quorum is a warning, because services on this node must stop.
        Event::Quorum { quorate, text, .. } => log(!quorate, &with_names(text, config)),
        Event::Notice { warning, text, .. } => log(*warning, &with_names(text, config)),
        Event::Device { alive, text } => log(!alive, text),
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
        // After a partition, either side may be the one without quorum.
        let verb = if change.reason == MembershipReason::Parted { "lost" } else { "evicted" };
        format!("node {} was {verb} ({})", change.node, change.evidence)
    };
    let listed: Vec<_> = evicted.iter().take(LISTED_MAX).map(describe).collect();
    let text = match evicted.len().saturating_sub(LISTED_MAX) {
        0 => listed.join("; "),
        more => format!("{}; and {more} more", listed.join("; ")),
    };
    (!evicted.is_empty()).then(|| with_names(&text, config))
}

/// The paragraph about a view. Many members stay ranges of ids.
fn view_text(view: &ViewEvent, config: &Config) -> String {
    let text = with_names(&view.text, config);
    let list =
        text.split_once("members ").and_then(|(head, rest)| Some((head, rest.split_once(';')?)));
    let Some((head, (_, rest))) = list.filter(|_| view.view.members.len() <= LISTED_MAX) else {
        return text;
    };
    let name = |id: NodeId| config.node(id).map_or_else(|| id.to_string(), |it| it.name.clone());
    format!("{head}members {};{rest}", view.view.nodes().map(name).collect::<Vec<_>>().join(", "))
}

/// The node itself has only ids.
pub(super) fn with_names(text: &str, config: &Config) -> String {
    text::with_names(text, |id| Some(&config.node(id)?.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{id, view};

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
        let Event::View(mut view) = view(5, &[id(1, 1), id(2, 1)], &[1]) else { panic!("no view") };
        let change = |&(node, reason): &(u32, MembershipReason)| MemberChange {
            node: NodeId::new(node).unwrap(),
            reason,
            evidence: "detected by node 1".to_owned(),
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
            // Its new incarnation is a member.
            (1, MembershipReason::Restarted),
        ];
        assert_eq!(line(&clean), None);
    }

    #[test]
    fn text_without_configured_nodes_stays() {
        for text in ["this node refuses node 77", "node", "a node at 10.0.0.1", "node 0", ""] {
            assert_eq!(with_names(text, &config()), text);
        }
    }

    #[test]
    fn a_view_names_its_members_and_its_coordinator() {
        let Event::View(mut view) = view(5, &[id(1, 1), id(2, 1)], &[1]) else { panic!("no view") };
        view.text = "view 5 installed: members 1,2; coordinator 1; node 2 joined".to_owned();
        let named = "view 5 installed: members db-1, db-2; coordinator db-1; db-2 joined";
        assert_eq!(view_text(&view, &config()), named);
    }
}
