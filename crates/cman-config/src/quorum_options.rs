//! The options `auto_tie_breaker` and `last_man_standing`, which change when a part of the cluster
//! has quorum. They have the same meaning as in corosync's votequorum. With the first, the half
//! that has a preferred node wins an even split. With the second, the votes of absent nodes are no
//! longer expected once the membership has been stable for a time, the *window*.

use crate::{
    cluster_settings::LAST_MAN_STANDING_WINDOW,
    code::Code,
    config::Config,
    diagnostic::Findings,
    elements::NodeRead,
    text::shown,
    value::{self, span_of, switch},
};
use cman_types::{NodeId, VoteOptions};
use core::{fmt, time::Duration};
use roxmltree::{Attribute, Node};

/// The default of `last_man_standing_window`.
const WINDOW_DEFAULT: Duration = Duration::from_millis(10_000);

/// The node that breaks a tie between two halves of the cluster. If that node has given up its
/// votes, the next one in the order takes its place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TieBreaker {
    /// The node with the lowest id.
    Lowest,
    /// The node with the highest id.
    Highest,
    /// These nodes, the preferred one first.
    Nodes(Vec<NodeId>),
}

impl fmt::Display for TieBreaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lowest => f.write_str("lowest"),
            Self::Highest => f.write_str("highest"),
            Self::Nodes(nodes) => {
                let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
                f.write_str(&ids.join(" "))
            }
        }
    }
}

impl Config {
    /// Returns these options in the form that the code for counting votes uses.
    #[must_use]
    pub fn vote_options(&self) -> VoteOptions {
        let ascending = self.nodes.iter().map(|node| node.id);
        let tie_breakers = match &self.auto_tie_breaker {
            None => Vec::new(),
            Some(TieBreaker::Lowest) => ascending.collect(),
            Some(TieBreaker::Highest) => ascending.rev().collect(),
            Some(TieBreaker::Nodes(nodes)) => nodes.clone(),
        };
        VoteOptions { tie_breakers, last_man_standing: self.last_man_standing }
    }
}

/// The options of the element `cman`.
#[derive(Default, Debug)]
pub(crate) struct QuorumOptions {
    pub(crate) auto_tie_breaker: Option<TieBreaker>,
    pub(crate) last_man_standing: Option<Duration>,
    pub(crate) expected_votes_tracking: bool,
}

/// The other settings about quorum, with which these options may conflict.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OtherSettings {
    /// One of two nodes may continue alone.
    pub(crate) two_node: bool,
    /// The file has a quorum disk or device.
    pub(crate) disk: bool,
}

impl QuorumOptions {
    pub(crate) fn read(
        cman: Node<'_, '_>,
        nodes: &[NodeRead<'_, '_>],
        others: OtherSettings,
        findings: &mut Findings<'_>,
    ) -> Self {
        Self {
            auto_tie_breaker: tie_breaker(cman, nodes, others, findings),
            last_man_standing: last_man_standing(cman, others, findings),
            expected_votes_tracking: switch(cman, "expected_votes_tracking", findings),
        }
    }
}

/// Whether an option is on. If it is off, its attribute `detail` has no effect, and is reported.
fn is_on(cman: Node<'_, '_>, option: &str, detail: &str, findings: &mut Findings<'_>) -> bool {
    let is_on = switch(cman, option, findings);
    if !is_on && let Some(unused) = value::optional(cman, detail, findings) {
        let message = format!("`{detail}` has no effect without `{option}`");
        let help = format!("add {option}=\"1\", or remove it");
        findings.report(Code::OptionUnused, unused.range_value(), message, help);
    }
    is_on
}

/// Reports that the option `name` is combined with a quorum disk. The disk could give quorum to one
/// part of the cluster while the option gives it to another.
fn exclude_disk(
    cman: Node<'_, '_>,
    name: &str,
    others: OtherSettings,
    findings: &mut Findings<'_>,
) {
    if others.disk {
        let message = format!(
            "`{name}` cannot be combined with a quorum disk: two parts of the cluster could have \
             quorum"
        );
        let help = format!("remove `{name}`, or `<quorumd>`");
        findings.report(Code::OptionsExclude, span_of(cman, name), message, help);
    }
}

/// The tie-breaker, if `auto_tie_breaker` is on.
fn tie_breaker(
    cman: Node<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    others: OtherSettings,
    findings: &mut Findings<'_>,
) -> Option<TieBreaker> {
    const NAME: &str = "auto_tie_breaker";
    const NODE: &str = "auto_tie_breaker_node";
    if !is_on(cman, NAME, NODE, findings) {
        return None;
    }
    if others.two_node {
        let message = "`auto_tie_breaker` cannot be combined with `two_node`, which lets either \
                       node continue alone";
        let help = "remove `two_node` and `expected_votes` if only the tie-breaker should continue \
                    alone, or remove `auto_tie_breaker`";
        findings.report(Code::OptionsExclude, span_of(cman, NAME), message, help);
    }
    exclude_disk(cman, NAME, others, findings);

    let chosen = value::optional(cman, NODE, findings);
    chosen.map_or(Some(TieBreaker::Lowest), |chosen| chosen_nodes(&chosen, nodes, findings))
}

/// The window of `last_man_standing`, if that is on.
fn last_man_standing(
    cman: Node<'_, '_>,
    others: OtherSettings,
    findings: &mut Findings<'_>,
) -> Option<Duration> {
    const NAME: &str = "last_man_standing";
    if !is_on(cman, NAME, LAST_MAN_STANDING_WINDOW.name, findings) {
        return None;
    }
    if others.two_node {
        let message =
            "`last_man_standing` has no effect with `two_node`, where one node is already enough";
        findings.report(Code::OptionUnused, span_of(cman, NAME), message, "remove it");
    }
    exclude_disk(cman, NAME, others, findings);

    let window = LAST_MAN_STANDING_WINDOW.read(cman, findings);
    Some(window.map_or(WINDOW_DEFAULT, Duration::from_millis))
}

/// Parses `auto_tie_breaker_node`.
fn chosen_nodes(
    attribute: &Attribute<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    findings: &mut Findings<'_>,
) -> Option<TieBreaker> {
    let text = attribute.value().trim();
    if text.eq_ignore_ascii_case("lowest") {
        return Some(TieBreaker::Lowest);
    }
    if text.eq_ignore_ascii_case("highest") {
        return Some(TieBreaker::Highest);
    }

    let mut chosen = Vec::new();
    for word in text.split_ascii_whitespace() {
        let id = word.parse().ok().and_then(NodeId::new);
        let id = id.filter(|&id| nodes.iter().any(|node| node.id == Some(id)));
        let Some(id) = id else {
            let message = format!(
                "`auto_tie_breaker_node` has \"{}\", expected \"lowest\", \"highest\" or node ids",
                shown(word)
            );
            let help =
                "write the ids of nodes in this file, separated by spaces, the preferred one first";
            findings.report(Code::TieBreakerUnknown, attribute.range_value(), message, help);
            return None;
        };
        chosen.push(id);
    }
    Some(TieBreaker::Nodes(chosen))
}

#[cfg(test)]
mod tests {
    fn tie_breakers(cman: &str) -> Vec<u32> {
        let nodes = [7, 2, 5].map(|id| format!("<clusternode name=\"n{id}\" nodeid=\"{id}\"/>"));
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><cman {cman}/><clusternodes>{}\
             </clusternodes></cluster>",
            nodes.concat()
        );
        let config = crate::parse("cluster.conf", text.as_bytes()).unwrap().config;
        config.vote_options().tie_breakers.iter().map(|node| node.get()).collect()
    }

    #[test]
    fn tie_breakers_are_in_the_order_of_preference() {
        let none: [u32; 0] = [];
        assert_eq!(tie_breakers(""), none);
        assert_eq!(tie_breakers("auto_tie_breaker=\"0\""), none);
        assert_eq!(tie_breakers("auto_tie_breaker=\"1\""), [2, 5, 7]);
        for (nodes, expected) in
            [("lowest", &[2, 5, 7][..]), ("highest", &[7, 5, 2]), (" 5  2 ", &[5, 2])]
        {
            let cman = format!("auto_tie_breaker=\"1\" auto_tie_breaker_node=\"{nodes}\"");
            assert_eq!(tie_breakers(&cman), expected);
        }
    }
}
