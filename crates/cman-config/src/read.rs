//! Converts the tree of elements into a [`Config`], and into a [`Fencing`].
//!
//! Every function reports the values that it cannot read, and reads the others; [`crate::parse`]
//! then refuses the file if anything reported was an error.

use crate::{
    alert,
    cluster_settings::{TOKEN, TOLERANCE},
    code::Code,
    config::{
        CLUSTER_NAME_MAX, Config, MULTICAST_TTL_DEFAULT, NodeConfig, PORT_DEFAULT,
        SHUTDOWN_TIMEOUT_DEFAULT, TOKEN_DEFAULT, Transport, cluster_id_of, usable_name,
    },
    diagnostic::Findings,
    elements::{Cman, NodeRead},
    fencing::Fencing,
    further_links, guard,
    lookalikes::describe,
    maintenance, quorum_device,
    quorum_options::{OtherSettings, QuorumOptions},
    read_fencing, read_services, rules,
    text::shown,
    unused,
    value::{self, Number, child, children},
    votes, witness,
};
use core::time::Duration;
use roxmltree::Node;

/// Reads a whole document. Returns the configuration, the fencing and the votes of the quorum disk,
/// or `None` if a compulsory value is missing or unusable.
pub(crate) fn config(
    root: Node<'_, '_>,
    findings: &mut Findings<'_>,
) -> Option<(Config, Fencing, u32)> {
    if !value::is_named(root, "cluster") {
        report_wrong_root(root, findings);
        return None;
    }
    report_namespace(root, findings);
    unused::check(root, findings);

    let cman = child(root, "cman");
    let name = cluster_name(root, findings);
    let config_version = config_version(root, findings);
    let mut nodes = nodes(root, findings);
    let token = child(root, "totem").and_then(|totem| TOKEN.read(totem, findings));
    let tolerance = TOLERANCE.read(root, findings).map(Duration::from_millis);

    let quorumd = child(root, "quorumd");
    let (shortest_poll, default_poll) = quorum_device::poll_times(quorumd);
    let cman = cman.map(|cman| Cman::read(cman, shortest_poll, findings)).unwrap_or_default();
    rules::check(&cman, &nodes, findings);

    let port = cman.port.unwrap_or(PORT_DEFAULT);
    let links = further_links::links(cman.element, port, &mut nodes, findings);

    let quorum = votes::quorum(&cman, &nodes, quorumd, findings);
    let quorum_device =
        quorumd.and_then(|element| quorum_device::read(element, quorum.disk_votes, findings));
    let others = OtherSettings { two_node: quorum.two_node, disk: quorumd.is_some() };
    let options =
        cman.element.map(|element| QuorumOptions::read(element, &nodes, others, findings));
    let options = options.unwrap_or_default();

    let fencing = read_fencing::fencing(root, &nodes, findings);
    read_fencing::report_unfit(root, &fencing, quorum.two_node, findings);
    let witness = witness::read(root, &fencing, findings);
    let witness_poll = witness.as_ref().map(|witness| witness.poll);

    // An unusable name ends the reading only here, so that the problems above are reported too.
    let name = name?;
    let mut nodes: Vec<NodeConfig> = nodes.iter().filter_map(NodeRead::complete).collect();
    nodes.sort_by_key(|node| node.id);

    // In a `two_node` cluster whose nodes can fence each other, the survivor of a split has to
    // fence its partner before it continues. Without such fencing, both nodes would continue.
    let is_fenced = fencing.automatic.is_some() && fencing.covers(&nodes);
    let is_unfenced_pair = quorum.two_node && !is_fenced;
    let cluster = read_services::Cluster {
        nodes: &nodes,
        fencing: &fencing,
        is_unfenced_pair,
        is_two_node: quorum.two_node,
        has_quorum_device: quorumd.is_some(),
    };
    let services = read_services::read(root, &cluster, findings);
    let guard = guard::read(root, &services, findings);

    let config = Config {
        config_version: config_version?,
        cluster_id: cman.cluster_id.unwrap_or_else(|| cluster_id_of(name)),
        cluster_name: usable_name(name).to_owned(),
        nodes,
        expected_votes: quorum.expected_votes,
        two_node: quorum.two_node,
        survivor_acts: quorum.two_node && is_fenced,
        wait_for_all: cman.wait_for_all.unwrap_or(quorum.two_node),
        auto_tie_breaker: options.auto_tie_breaker,
        last_man_standing: options.last_man_standing,
        expected_votes_tracking: options.expected_votes_tracking,
        port,
        keyfile: cman.keyfile,
        multicast: cman.multicast,
        multicast_ttl: cman.multicast_ttl.unwrap_or(MULTICAST_TTL_DEFAULT),
        further_links: links,
        link_mode: further_links::mode(root, findings),
        dscp: cman.dscp,
        transport: cman.transport.unwrap_or(Transport::Multicast),
        encryption: cman.encryption.unwrap_or(true),
        token: token.map_or(TOKEN_DEFAULT, Duration::from_millis),
        tolerance,
        shutdown_timeout: cman.shutdown_timeout.unwrap_or(SHUTDOWN_TIMEOUT_DEFAULT),
        quorum_device,
        services,
        has_quorumd: quorumd.is_some(),
        witness,
        // A witness, a tie-breaker on shared storage, acts as the quorum device, and has its own
        // period.
        device_poll: witness_poll.or(cman.device_poll).unwrap_or(default_poll),
        guard,
        maintenance: maintenance::read(root, findings),
        alert: alert::read(root, findings),
    };
    witness::check(root, &config, &fencing, findings);
    Some((config, fencing, quorum.disk_votes))
}

fn report_wrong_root(root: Node<'_, '_>, findings: &mut Findings<'_>) {
    let message = format!(
        "the root element is `<{}>`, expected `<cluster>`",
        shown(value::written_name(root))
    );
    let help = "check that this is the right file; cluster.conf(5) begins with an example";
    findings.report(Code::WrongRoot, value::tag_span(root), message, help);
}

/// An XML namespace on the root only gets a warning, because the original cman ignored it.
fn report_namespace(root: Node<'_, '_>, findings: &mut Findings<'_>) {
    if let Some(namespace) = root.tag_name().namespace() {
        let message = format!("the XML namespace \"{}\" means nothing here", shown(namespace));
        let help = "remove `xmlns`, and write `<cluster>` without a prefix";
        findings.report(Code::UnknownAttribute, value::tag_span(root), message, help);
    }
}

/// Returns the full name of the cluster. If it is too long, [`usable_name`] truncates it later.
fn cluster_name<'a>(root: Node<'a, '_>, findings: &mut Findings<'_>) -> Option<&'a str> {
    let attribute =
        value::required(root, "name", "name=\"...\", the name of the cluster", findings)?;
    let name = attribute.value();
    let span = attribute.range_value();
    let found = format!("the cluster name \"{}\"", shown(name));

    let control = name.chars().find(|c| c.is_control());
    if name.trim().is_empty() || control.is_some() {
        let problem = control.map_or_else(|| "is empty".to_owned(), describe);
        let expected = format!("expected 1 to {CLUSTER_NAME_MAX} printable characters");
        let help = "choose a short name such as name=\"alpha\"";
        findings.report(Code::BadClusterName, span, format!("{found} {problem}, {expected}"), help);
        return None;
    }

    if name.len() > CLUSTER_NAME_MAX {
        let used = shown(usable_name(name));
        let message = format!(
            "{found} has {} bytes, expected at most {CLUSTER_NAME_MAX}; \"{used}\" is used",
            name.len()
        );
        let help =
            "write that name; programs written against the C libraries have no room for more";
        findings.report(Code::ValueReplaced, span, message, help);
    } else if let Some(unusual) = name.chars().find(|&c| !c.is_ascii_graphic() || ":/".contains(c))
    {
        let message =
            format!("{found} {}, which some programs cannot cope with", describe(unusual));
        let help = "a GFS2 file system has the name CLUSTER:NAME; use letters, digits, `-` \
                    and `_` in a new cluster";
        findings.report(Code::UnusualClusterName, span, message, help);
    }
    Some(name)
}

fn config_version(root: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<u64> {
    let example = "config_version=\"1\", and increase it with each change";
    let attribute = value::required(root, "config_version", example, findings)?;
    let help = "write config_version=\"1\" in a new file, and increase it with each change";
    if attribute.value().trim() == "0" {
        let message = "`config_version` is \"0\", expected a number from 1; 1 is used";
        findings.report(Code::ValueReplaced, attribute.range_value(), message, help);
        return Some(1);
    }
    Number::new(1..=u64::MAX, help).read(&attribute, findings)
}

fn nodes<'a, 'input>(
    root: Node<'a, 'input>,
    findings: &mut Findings<'_>,
) -> Vec<NodeRead<'a, 'input>> {
    let list = child(root, "clusternodes");
    let elements = list.into_iter().flat_map(|list| children(list, "clusternode"));
    let nodes: Vec<_> = elements.map(|element| NodeRead::read(element, findings)).collect();
    if nodes.is_empty() {
        let span = value::tag_span(list.unwrap_or(root));
        let message = "the cluster has no nodes, expected at least one `<clusternode>`";
        let help = "write `<clusternodes><clusternode name=\"...\" nodeid=\"1\"/></clusternodes>`";
        findings.report(Code::MissingElement, span, message, help);
    }
    nodes
}
