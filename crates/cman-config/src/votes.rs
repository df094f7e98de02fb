//! Determines the expected votes, so that at most one part of a divided cluster has quorum.
//!
//! Quorum needs a majority of the expected votes. A quorum disk lends its votes to one part of a
//! divided cluster, so two parts together have at most the votes of all nodes and of the disk. If
//! fewer votes than that sum were expected, both parts could have a majority. So a lower value in
//! the file is raised to the sum. The only exception is the setting `two_node`, which gives each of
//! two nodes quorum on its own.

use crate::{
    cluster_settings::EXPECTED_VOTES_MAX,
    code::Code,
    diagnostic::Findings,
    elements::{Cman, NodeRead},
    quorum_device,
    value::{self, Number, attribute, span_of, tag_span},
};
use roxmltree::Node;

/// How quorum is counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Quorum {
    pub(crate) two_node: bool,
    pub(crate) expected_votes: u32,
    /// The votes of the quorum disk, which `expected_votes` includes.
    pub(crate) disk_votes: u32,
}

/// Decides how votes are counted. `disk` is the element `quorumd`.
pub(crate) fn quorum(
    cman: &Cman<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    disk: Option<Node<'_, '_>>,
    findings: &mut Findings<'_>,
) -> Quorum {
    let sum = nodes.iter().filter_map(|node| node.votes).map(u64::from).sum();
    if cman.two_node
        && let Some(element) = cman.element
    {
        if nodes.len() != 1 {
            check_two_node(cman, element, nodes, findings);
            if disk.is_some() {
                let message = "`two_node` is combined with a quorum disk: either node continues \
                               without the disk, so both may act until one is fenced";
                let help = "remove `two_node` and `expected_votes` if the disk should decide, or \
                            remove `<quorumd>`";
                let span = span_of(element, "two_node");
                findings.report(Code::TwoNodeDisk, span, message, help);
            }
            return Quorum { two_node: true, expected_votes: 1, disk_votes: 0 };
        }
        let message = "`two_node` is ignored, because a single node is quorate anyway";
        let help = "remove `two_node` until there are two nodes again";
        findings.report(Code::TwoNodeAlone, span_of(element, "two_node"), message, help);
    }

    let disk = disk.map(|disk| Disk { element: disk, votes: disk_votes(disk, nodes, findings) });
    let expected_votes = expected_votes(cman, nodes, sum, disk.as_ref(), findings);
    let disk_votes = disk.map_or(0, |disk| disk.votes);
    let disk_votes = u32::try_from(disk_votes).unwrap_or(EXPECTED_VOTES_MAX);
    Quorum { two_node: false, expected_votes, disk_votes }
}

/// A quorum disk, whose votes a program such as qdiskd registers on each node.
struct Disk<'a, 'input> {
    element: Node<'a, 'input>,
    votes: u64,
}

/// The votes of `<quorumd>`. The default is qdiskd's: one less than the number of nodes if each
/// node has one vote, and otherwise none.
fn disk_votes(disk: Node<'_, '_>, nodes: &[NodeRead<'_, '_>], findings: &mut Findings<'_>) -> u64 {
    let Some(given) = value::optional(disk, "votes", findings) else {
        // The element can also describe a quorum device on another machine. One that only decides
        // even splits needs a single vote.
        if quorum_device::splits_evenly(disk) {
            return 1;
        }
        let equal = nodes.iter().all(|node| node.votes == Some(1));
        return if equal { u64::try_from(nodes.len()).unwrap_or(0).saturating_sub(1) } else { 0 };
    };
    let help =
        "write the votes that the disk has, such as votes=\"1\" with an even number of nodes";
    Number::new(0..=u64::from(EXPECTED_VOTES_MAX), help).read(&given, findings).unwrap_or(0)
}

/// Returns the expected votes of the file, raised if necessary to the votes of the nodes (`sum`)
/// and of the disk together.
fn expected_votes(
    cman: &Cman<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    sum: u64,
    disk: Option<&Disk<'_, '_>>,
    findings: &mut Findings<'_>,
) -> u32 {
    // Without nodes there is nothing to count; that is reported elsewhere, as are unreadable votes.
    let Some(first) = nodes.first() else { return 1 };
    if nodes.iter().any(|node| node.votes.is_none()) {
        return 1;
    }
    if sum == 0 {
        let message = "no node has a vote, so the cluster could never be quorate";
        let help = "write votes=\"1\" for at least one node, or leave `votes` out";
        findings.report(Code::NoVotes, span_of(first.element, "votes"), message, help);
        return 1;
    }

    let all = sum + disk.map_or(0, |disk| disk.votes);
    let all_capped = u32::try_from(all).unwrap_or(EXPECTED_VOTES_MAX).min(EXPECTED_VOTES_MAX);
    let voters = match disk {
        Some(disk) if disk.votes > 0 => {
            format!("the nodes have {sum} votes and the quorum disk {}", disk.votes)
        }
        _ => format!("the nodes have {sum} votes"),
    };

    // Too few expected votes are raised. So many that all voters together are no majority are only
    // reported.
    let given = cman.expected_votes.zip(cman.element);
    match given {
        Some((expected, element)) if u64::from(expected) < all => {
            let message =
                format!("`expected_votes` is {expected}, but {voters}; {all_capped} are used");
            let span = span_of(element, "expected_votes");
            findings.report(Code::ExpectedBelowSum, span, message, raised_help(nodes, all, disk));
            return all_capped;
        }
        Some((expected, element)) if u64::from(expected / 2 + 1) > all => {
            let needed = expected / 2 + 1;
            let message =
                format!("`expected_votes` is {expected}, but {voters}, and quorum needs {needed}");
            let help = format!("write expected_votes=\"{all_capped}\"");
            let span = span_of(element, "expected_votes");
            findings.report(Code::NeverQuorate, span, message, help);
        }
        _ => {}
    }

    // The result is now settled: the file's value, or else the sum. The rest of this function only
    // tells the owner of a quorum disk that the disk's votes are counted, or that they depend on
    // qdiskd. A device on another machine gets neither hint.
    let Some(disk) = disk.filter(|disk| !quorum_device::is_on_network(disk.element)) else {
        return given.map_or(all_capped, |(expected, _)| expected);
    };
    let span = tag_span(disk.element);
    let Some((expected, _)) = given else {
        if disk.votes > 0 {
            let message =
                format!("`expected_votes` is not given; {voters}, and {all_capped} are used");
            let help = raised_help(nodes, all, Some(disk));
            findings.report(Code::ExpectedBelowSum, span, message, help);
        }
        return all_capped;
    };
    let message = "a quorum disk has votes only while a program such as qdiskd runs on the nodes";
    let help = format!("keep its votes in `expected_votes`: {voters}");
    findings.report(Code::NotUsedYet, span, message, help);
    expected
}

/// The advice for too few expected votes.
fn raised_help(nodes: &[NodeRead<'_, '_>], all: u64, disk: Option<&Disk<'_, '_>>) -> String {
    let write = format!("write expected_votes=\"{all}\"");
    match disk {
        Some(disk) if disk.votes > 0 => {
            format!("{write}; if there is no such disk, remove `<quorumd>` as well")
        }
        _ if nodes.len() == 2 => {
            format!("{write}, or leave it out; to let either node run alone, write two_node=\"1\"")
        }
        _ => format!("{write}, or leave it out"),
    }
}

/// `two_node` lets each of two nodes continue alone. With any other number of nodes or votes,
/// separated parts of the cluster could act at the same time.
fn check_two_node(
    cman: &Cman<'_, '_>,
    element: Node<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    findings: &mut Findings<'_>,
) {
    if nodes.len() > 2 {
        let message =
            format!("`two_node` needs exactly 2 nodes, but the cluster has {}", nodes.len());
        let help = if attribute(element, "expected_votes").is_some() {
            "remove `two_node` and `expected_votes`"
        } else {
            "remove `two_node`"
        };
        findings.report(Code::TwoNodeMisused, span_of(element, "two_node"), message, help);
    }

    for node in nodes {
        let Some(votes) = node.votes.filter(|&votes| votes != 1) else { continue };
        let message = format!("`two_node` needs 1 vote per node, but this node has {votes}");
        let help = "remove `votes`, or `two_node`";
        findings.report(Code::TwoNodeMisused, span_of(node.element, "votes"), message, help);
    }

    if nodes.len() == 2
        && let Some(expected) = cman.expected_votes
        && expected != 1
    {
        let message =
            format!("`expected_votes` is {expected}, but `two_node` overrides it; 1 is used");
        let help =
            "write expected_votes=\"1\", or leave it out; remove `two_node` for a quorum disk";
        let span = span_of(element, "expected_votes");
        findings.report(Code::TwoNodeDecides, span, message, help);
    }

    if cman.wait_for_all == Some(false) {
        let message = "without `wait_for_all`, two nodes that start without contact both become \
                       quorate (split brain)";
        let help = "remove wait_for_all=\"0\", unless something else keeps both from acting";
        findings.report(Code::WaitForAllOff, span_of(element, "wait_for_all"), message, help);
    }
}

#[cfg(test)]
mod tests {
    use crate::{Code, Config, parse};

    /// Parses a cluster of `nodes` nodes with one vote each, and returns it with the codes of its
    /// warnings. `cman` has the attributes of `<cman>`, and `disk` is a `<quorumd>` element or
    /// empty.
    fn config(nodes: u32, cman: &str, disk: &str) -> (Config, Vec<Code>) {
        let names: String = (1..=nodes)
            .map(|id| format!("<clusternode name=\"n{id}\" nodeid=\"{id}\"/>"))
            .collect();
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><cman {cman}/>{disk}<clusternodes>{names}\
             </clusternodes></cluster>"
        );
        let parsed = parse("cluster.conf", text.as_bytes()).unwrap();
        (parsed.config, parsed.warnings.iter().map(|problem| problem.code).collect())
    }

    /// Quorum is a majority of the expected votes, or of the present ones if those are more
    ///
    fn is_quorate(votes: u32, expected: u32) -> bool {
        votes > votes.max(expected) / 2
    }

    #[test]
    fn no_two_parts_are_quorate_whatever_the_file_expects() {
        for nodes in 1..=9 {
            for disk in 0..=2 * nodes {
                let element = format!("<quorumd votes=\"{disk}\"/>");
                for given in 0..=nodes + disk + 2 {
                    let cman = match given {
                        0 => String::new(),
                        _ => format!("expected_votes=\"{given}\""),
                    };
                    let expected = config(nodes, &cman, &element).0.expected_votes;
                    assert!(expected >= given.max(nodes + disk));
                    for part in 0..=nodes {
                        let with_disk = is_quorate(part + disk, expected);
                        let others = is_quorate(nodes - part, expected);
                        assert!(!(with_disk && others), "{nodes} nodes, {disk}, {given}: {part}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_disk_with_one_vote_helps_only_even_clusters_and_the_default_helps_all() {
        for nodes in 2..=16 {
            // The expected votes with a disk that has one vote, and with no disk.
            let one = config(nodes, "", "<quorumd votes=\"1\"/>").0.expected_votes;
            let none = config(nodes, "", "").0.expected_votes;
            let half = nodes / 2;
            if nodes % 2 == 0 {
                // Half of the nodes have quorum only with the vote of the disk.
                assert!(is_quorate(half + 1, one) && !is_quorate(half, none));
                let same = |n| is_quorate(n, one) == is_quorate(n, none);
                assert!((0..=nodes).all(same), "without the disk nothing changes");
            } else {
                // With an odd number of nodes, a disk with one vote only does harm. Neither a bare
                // majority without the disk has quorum, nor a minority with the disk.
                assert!(is_quorate(half + 1, none) && !is_quorate(half + 1, one));
            }

            // By default the disk has one vote less than there are nodes. Then a single node with
            // the disk has quorum, but without the disk all nodes are needed.
            let last = config(nodes, "", "<quorumd/>").0.expected_votes;
            assert_eq!(last, 2 * nodes - 1);
            assert!(is_quorate(1 + nodes - 1, last) && is_quorate(nodes, last));
            assert!(!is_quorate(nodes - 1, last));
        }
    }

    #[test]
    fn a_disk_is_warned_about_once_and_only_if_its_votes_are_missing() {
        let disk = "<quorumd interval=\"1\" votes=\"4\"/>";
        // Five nodes and the disk have 9 votes. A file that expects them all gets only the note
        // about qdiskd.
        assert_eq!(config(5, "expected_votes=\"9\"", disk).1, [Code::NotUsedYet]);
        assert_eq!(config(5, "expected_votes=\"5\"", disk).1, [Code::ExpectedBelowSum]);
        assert_eq!(config(5, "", disk).1, [Code::ExpectedBelowSum]);
    }

    #[test]
    fn two_node_decides_where_there_are_two_nodes() {
        let read = |nodes, expected| {
            let cman = format!("two_node=\"1\" expected_votes=\"{expected}\"");
            let (config, codes) = config(nodes, &cman, "");
            ((config.two_node, config.wait_for_all, config.expected_votes), codes)
        };
        // The arguments are the number of nodes, and the expected votes in the file.
        assert_eq!(read(2, 1), ((true, true, 1), vec![]));
        assert_eq!(read(2, 3), ((true, true, 1), vec![Code::TwoNodeDecides]));
        assert_eq!(read(1, 1), ((false, false, 1), vec![Code::TwoNodeAlone]));
        let (with_disk, codes) = config(2, "two_node=\"1\"", "<quorumd votes=\"1\"/>");
        assert_eq!((with_disk.expected_votes, codes), (1, vec![Code::TwoNodeDisk]));
    }
}
